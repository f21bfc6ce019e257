//! Wakes and leases held events by ordering key.
//!
//! A wakeup runs after the predecessor's commit, and finds the successor in one of three states:
//!
//! - Waiting for its backoff. The wakeup makes the row due.
//! - Leased. The wakeup sets `woken`, and the row becomes due if the attempt in flight fails.
//! - Not stored yet. A new row is always due at once, so it needs no wakeup.

use chrono::{NaiveDateTime, TimeDelta};
use diesel::dsl::case_when;
use diesel::prelude::*;

use super::browse::HeldMessage;
use crate::event::{OrderingKey, Position, Rank};
use crate::outcome::SUSPECT_DELIVERIES;
use crate::store::connection::DbConnection;
use crate::store::schema::held_message as h;
use crate::store::text::{DecodedOption, storable};

/// Limits one wakeup. The lowest ranks go first, and their commits wake the rest.
const MAX_WOKEN_ROWS: i64 = 20_000;

fn stored(tx: &mut DbConnection, texts: &[impl AsRef<str>]) -> QueryResult<Vec<String>> {
    let mut texts: Vec<String> = texts.iter().map(|text| text.as_ref().to_owned()).collect();
    tx.backend().make_storable(texts.iter_mut().collect())?;
    Ok(texts)
}

/// Those of `keys` that have a held event other than a dead letter.
pub fn keys_with_retries(
    tx: &mut DbConnection,
    consumer: &str,
    keys: &[OrderingKey],
) -> QueryResult<Vec<OrderingKey>> {
    let found: Vec<DecodedOption> = h::table
        .filter(h::consumer.eq(consumer))
        .filter(h::ordering_key.eq_any(stored(tx, keys)?))
        .filter(h::next_try.is_not_null())
        .select(h::ordering_key)
        .distinct()
        .load(tx)?;
    Ok(found.into_iter().filter_map(|key| key.0.map(Into::into)).collect())
}

/// Makes the held events of `keys` due. Dead letters and leases are left unchanged.
pub fn wake_keys(tx: &mut DbConnection, consumer: &str, keys: &[OrderingKey]) -> QueryResult<()> {
    let now = tx.backend().now()?;
    let is_not_leased = h::tries.eq(0);
    let ids: Vec<i64> = h::table
        .filter(h::consumer.eq(consumer))
        .filter(h::ordering_key.eq_any(stored(tx, keys)?))
        .filter(h::next_try.gt(now))
        .filter(is_not_leased.or(h::woken.eq(0)))
        .order(h::order_rank)
        .limit(MAX_WOKEN_ROWS)
        .select(h::id)
        .load(tx)?;
    if ids.is_empty() {
        return Ok(());
    }
    let next_try = case_when(h::tries.gt(0), h::next_try).otherwise(now);
    let rows = h::table.filter(h::id.eq_any(ids)).filter(h::next_try.is_not_null());
    diesel::update(rows).set((h::woken.eq(1), h::next_try.eq(next_try))).execute(tx).map(drop)
}

/// Cancels the backoff of rows that were woken during their attempt. Must run in the transaction
/// that stores the attempt's result.
pub fn keep_wakeups(tx: &mut DbConnection, ids: &[i64], now: NaiveDateTime) -> QueryResult<()> {
    if ids.is_empty() {
        return Ok(());
    }
    let rows = h::table.filter(h::id.eq_any(ids)).filter(h::woken.eq(1));
    diesel::update(rows.filter(h::next_try.gt(now))).set(h::next_try.eq(now)).execute(tx).map(drop)
}

/// Stores the key of a row that was held before its applier had this `ordering_key`.
pub fn set_position(tx: &mut DbConnection, id: i64, position: &Position) -> QueryResult<()> {
    let key = h::ordering_key.eq(storable(tx, &position.key)?);
    let rank = h::order_rank.eq(position.rank.map(Rank::stored));
    // The row could not be woken without its key, so it may have missed a wakeup.
    diesel::update(h::table.find(id)).set((key, rank, h::woken.eq(1))).execute(tx).map(drop)
}

pub struct KeyLease<'a> {
    pub keys: &'a [OrderingKey],
    pub event_types: &'a [&'a str],
    pub queues: &'a [&'a str],
    pub limit: i64,
    pub lease: TimeDelta,
}

/// Leases the due events of whole keys where possible, lowest rank first. Suspected poison
/// messages are left to [`lease_due_held`](super::lease_due_held), which isolates them.
pub fn lease_by_key(
    tx: &mut DbConnection,
    consumer: &str,
    request: &KeyLease<'_>,
) -> QueryResult<Vec<HeldMessage>> {
    let now = tx.backend().now()?;
    let ids: Vec<i64> = h::table
        .filter(h::consumer.eq(consumer))
        .filter(h::ordering_key.eq_any(stored(tx, request.keys)?))
        .filter(h::event_type.eq_any(stored(tx, request.event_types)?))
        .filter(h::queue.eq_any(request.queues))
        .filter(h::next_try.le(now))
        .filter(h::tries.lt(SUSPECT_DELIVERIES.cast_signed()))
        .order((h::ordering_key, h::order_rank, h::first_held_at))
        .limit(request.limit)
        .select(h::id)
        .load(tx)?;
    if ids.is_empty() {
        return Ok(Vec::new());
    }
    // Lock the rows and check again, because another instance may be leasing them.
    let due = || h::table.filter(h::id.eq_any(&ids)).filter(h::next_try.le(now));
    diesel::update(due()).set(h::tries.eq(h::tries)).execute(tx)?;
    let mut rows: Vec<HeldMessage> =
        due().order(h::first_held_at).select(HeldMessage::as_select()).load(tx)?;
    if !rows.is_empty() {
        let ids: Vec<i64> = rows.iter().map(|row| row.id).collect();
        tx.backend().lease_held(&ids, request.lease.num_seconds())?;
    }
    rows.iter_mut().for_each(|row| row.tries += 1);
    Ok(rows)
}
