use std::collections::HashMap;

use chrono::{NaiveDateTime, TimeDelta};
use diesel::prelude::*;
use diesel::sql_types::{BigInt, Integer, Nullable};

use super::browse::OutboxMessage;
use crate::store::connection::DbConnection;
use crate::store::schema::outbox_message as o;

/// The allowed error in a locally estimated lease expiry. Less than half of any lease.
const LEASE_SLACK: TimeDelta = TimeDelta::milliseconds(2_900);

#[derive(Debug, Clone, Copy)]
pub struct LeaseRequest<'a> {
    pub consumer: &'a str,
    pub target: &'a str,
    /// A lower bound on the due time. Avoids rescanning deleted rows that the database retains for
    /// a long-running transaction.
    pub from: Option<NaiveDateTime>,
    pub limit: i64,
    pub lease: TimeDelta,
    /// Whether a dead letter blocks later messages with its ordering key.
    pub stops_at_dead: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LeasedBatch {
    pub messages: Vec<LeasedMessage>,
    pub has_more: bool,
    /// The caller had no capacity for even the first due message.
    pub is_full: bool,
    /// The due time of the last leased message, where the next scan can start.
    pub up_to: Option<NaiveDateTime>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeasedMessage {
    pub message: OutboxMessage,
    /// JSON text.
    pub payload: String,
    /// The id of the message that must be sent first.
    pub predecessor: Option<i64>,
}

/// Lets an instance check that it still owns an outbox row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lease {
    /// The instance leased the row, and set `next_try` to this time.
    Until(NaiveDateTime),
    /// The instance inserted the row, and this much of the lease remains. Negative once expired.
    EndsIn(TimeDelta),
}

impl Lease {
    /// The expected range of `next_try` while this instance holds the lease. Another instance's
    /// lease always falls outside this range.
    pub(super) fn next_try(self, now: NaiveDateTime) -> (NaiveDateTime, NaiveDateTime) {
        match self {
            Self::Until(until) => (until, until),
            Self::EndsIn(left) => (now + left - LEASE_SLACK, now + left + LEASE_SLACK),
        }
    }
}

/// The indexes of the `targets` that have due messages. Ignores messages overdue by more than
/// `since`, to avoid rescanning deleted rows retained for a long-running transaction.
pub fn due_targets(
    tx: &mut DbConnection,
    consumer: &str,
    targets: &[&str],
    since: Option<TimeDelta>,
) -> QueryResult<Vec<usize>> {
    let now = tx.backend().now()?;
    let mut due = Vec::new();
    for (index, target) in targets.iter().enumerate() {
        let mut query = o::table
            .filter(o::consumer.eq(consumer))
            .filter(o::target.eq(target))
            .filter(o::next_try.le(now))
            .select(o::id)
            .into_boxed();
        if let Some(since) = since {
            query = query.filter(o::next_try.gt(now - since));
        }
        if query.first::<i64>(tx).optional()?.is_some() {
            due.push(index);
        }
    }
    Ok(due)
}

/// Makes messages due now if they are scheduled more than `max_backoff` ahead, as happens after a
/// clock jump. Returns the number changed.
pub fn reset_far_future_outgoing(
    tx: &mut DbConnection,
    consumer: &str,
    targets: &[String],
    max_backoff: TimeDelta,
) -> QueryResult<usize> {
    let now = tx.backend().now()?;
    let of_targets = o::table.filter(o::consumer.eq(consumer)).filter(o::target.eq_any(targets));
    let late = of_targets.filter(o::next_try.gt(now + max_backoff));
    diesel::update(late).set(o::next_try.eq(now)).execute(tx)
}

/// Leases a target's due messages, most overdue first, while `has_capacity(id, bytes)` is true.
pub fn lease_outgoing(
    tx: &mut DbConnection,
    request: LeaseRequest<'_>,
    mut has_capacity: impl FnMut(i64, usize) -> bool,
) -> QueryResult<LeasedBatch> {
    let now = tx.backend().now()?;
    let mut due = o::table
        .filter(o::consumer.eq(request.consumer))
        .filter(o::target.eq(request.target))
        .filter(o::next_try.le(now))
        .order((o::next_try, o::id))
        .limit(request.limit)
        .select((o::id, o::next_try, diesel::dsl::sql::<Integer>("octet_length(payload)")))
        .into_boxed();
    if let Some(from) = request.from {
        due = due.filter(o::next_try.ge(from));
    }
    let mut found: Vec<(i64, Option<NaiveDateTime>, i32)> = due.load(tx)?;
    let has_more = found.len() as i64 == request.limit;
    let fitting =
        found.iter().take_while(|(id, _, bytes)| has_capacity(*id, *bytes as usize)).count();
    let has_more = has_more || fitting < found.len();
    found.truncate(fitting);
    let ids: Vec<i64> = found.iter().map(|(id, ..)| *id).collect();
    let Some((_, up_to, _)) = found.pop() else {
        return Ok(LeasedBatch { is_full: has_more, has_more, ..LeasedBatch::default() });
    };
    // An instance that selected the same rows blocks here, then finds them no longer due.
    let until = now + request.lease;
    diesel::update(o::table.filter(o::id.eq_any(&ids)).filter(o::next_try.le(now)))
        .set(o::next_try.eq(until))
        .execute(tx)?;
    let leased: Vec<(OutboxMessage, String)> = o::table
        .filter(o::id.eq_any(&ids))
        .filter(o::next_try.eq(until))
        .order(o::id)
        .select((OutboxMessage::as_select(), o::payload))
        .load(tx)?;
    let ordered = leased.iter().filter(|(message, _)| message.ordering_key.is_some());
    let ordered: Vec<i64> = ordered.map(|(message, _)| message.id).collect();
    let behind = predecessors(tx, &ordered, request.stops_at_dead)?;
    let with_predecessor = |(message, payload): (OutboxMessage, String)| LeasedMessage {
        predecessor: behind.get(&message.id).copied().flatten(),
        message,
        payload,
    };
    let messages = leased.into_iter().map(with_predecessor).collect();
    Ok(LeasedBatch { messages, has_more, is_full: false, up_to })
}

#[derive(QueryableByName)]
struct Predecessor {
    #[diesel(sql_type = BigInt)]
    id: i64,
    #[diesel(sql_type = Nullable<BigInt>)]
    behind: Option<i64>,
}

/// Maps each id to the previous message with the same ordering key, if any.
fn predecessors(
    tx: &mut DbConnection,
    ids: &[i64],
    stops_at_dead: bool,
) -> QueryResult<HashMap<i64, Option<i64>>> {
    if ids.is_empty() {
        return Ok(HashMap::new());
    }
    tx.backend().prefer_indexes()?;
    let sql = tx.backend().predecessors_sql(ids, !stops_at_dead);
    let found: Vec<Predecessor> = diesel::sql_query(sql).load(tx)?;
    Ok(found.into_iter().map(|row| (row.id, row.behind)).collect())
}
