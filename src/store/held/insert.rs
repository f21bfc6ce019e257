//! Inserts held messages, merging copies into one row.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use chrono::NaiveDateTime;
use diesel::dsl::case_when;
use diesel::prelude::*;

use super::browse::HeldMessage;
use super::cause::{Cause, add_delta, apply_deltas, limit_causes};
use super::update::{HeldUpdate, update_held};
use crate::outcome::HoldReason;
use crate::store::connection::DbConnection;
use crate::store::schema::held_message as h;
use crate::store::text::{Decoded, truncate_detail};
use crate::store::types::NewHeldMessage;

/// Inserts held messages. A copy of a message that is already held is counted in the existing row.
/// Must run in a transaction.
///
/// Fails with a unique violation if another instance inserts a copy concurrently.
pub fn hold_messages(
    tx: &mut DbConnection,
    consumer: &str,
    messages: Vec<NewHeldMessage>,
) -> QueryResult<()> {
    let mut by_key: BTreeMap<(String, Vec<u8>), NewHeldMessage> = BTreeMap::new();
    let mut seen = HashSet::new();
    for message in messages {
        let key = (message.queue.clone(), message.hold_key.clone());
        // The same message can be delivered twice.
        if !seen.insert((key.clone(), message.message_id.clone(), message.element)) {
            continue;
        }
        by_key.entry(key).and_modify(|first| first.copies += 1).or_insert(message);
    }
    let unclear = HoldReason::Unclear.as_str();
    let known = extract_existing(tx, consumer, &mut by_key)?;
    let mut groups: BTreeMap<(i64, NaiveDateTime), Vec<i64>> = BTreeMap::new();
    for (id, copy) in &known {
        groups.entry((copy.copies, copy.last_held_at)).or_default().push(*id);
    }
    if groups.len() > 1 {
        // Lock all rows in one statement, or two instances with the same messages could deadlock.
        let rows = h::table.filter(h::id.eq_any(groups.values().flatten()));
        diesel::update(rows).set(h::tries.eq(h::tries)).execute(tx)?;
    }
    for ((copies, held_at), ids) in groups {
        // In-doubt rows keep `last_held_at`: it limits which claims an operator's decision covers.
        let last = case_when(h::reason.eq(unclear), h::last_held_at).otherwise(held_at);
        diesel::update(h::table.filter(h::id.eq_any(ids)))
            .set((h::copies.eq(h::copies + copies), h::last_held_at.eq(last)))
            .execute(tx)?;
    }
    let mut in_doubt = Vec::new();
    for (id, copy) in known.into_iter().filter(|(_, copy)| copy.reason == unclear) {
        in_doubt.push((h::table.find(id).select(HeldMessage::as_select()).first(tx)?, copy));
    }
    let mut changes = BTreeMap::new();
    let mut rows: Vec<NewHeldMessage> = by_key.into_values().collect();
    rows.iter_mut().for_each(|row| row.detail = truncate_detail(&row.detail));
    let cause = |row: &NewHeldMessage| {
        Cause::new(consumer, row.event_type.as_deref(), row.reason, &row.detail)
    };
    let causes = limit_causes(tx, consumer, rows.iter().map(cause).collect())?;
    for (row, cause) in rows.iter_mut().zip(causes) {
        row.cause = cause.id;
        add_delta(
            &mut changes,
            cause.id,
            Some((cause, row.first_held_at)),
            1,
            row.body.len() as i64,
        );
    }
    if !rows.is_empty() {
        let texts = rows.iter_mut().flat_map(|row| {
            let event =
                row.event_id.iter_mut().chain(&mut row.event_type).chain(&mut row.ordering_key);
            event.chain([&mut row.message_id, &mut row.detail])
        });
        tx.backend().make_storable(texts.collect())?;
        tx.backend().insert_held(&rows)?;
    }
    apply_deltas(tx, consumer, &changes)?;
    let updates = in_doubt.iter().map(|(row, copy)| HeldUpdate {
        detail: &copy.detail,
        // A dead letter stays a dead letter.
        next_try: row.next_try.and(copy.next_try),
        in_doubt_since: Some(copy.last_held_at),
        ..HeldUpdate::dead_letter(row, HoldReason::Unclear)
    });
    update_held(tx, consumer, &updates.collect::<Vec<_>>())
}

/// Removes the messages that are already held from `set`. Returns each with its row id, and with
/// `copies` set to the number of new copies.
fn extract_existing(
    tx: &mut DbConnection,
    consumer: &str,
    set: &mut BTreeMap<(String, Vec<u8>), NewHeldMessage>,
) -> QueryResult<Vec<(i64, NewHeldMessage)>> {
    let (queues, keys): (BTreeSet<&String>, Vec<&Vec<u8>>) =
        set.keys().map(|(queue, key)| (queue, key)).unzip();
    let found: Vec<(i64, String, Vec<u8>, Decoded)> = h::table
        .filter(h::consumer.eq(consumer))
        // The queue filter lets the database use the index instead of a full scan.
        .filter(h::queue.eq_any(queues))
        .filter(h::hold_key.eq_any(keys))
        .order(h::id)
        .select((h::id, h::queue, h::hold_key, h::message_id))
        .load(tx)?;
    let known = found.into_iter().filter_map(|(id, queue, key, Decoded(message_id))| {
        let message = set.remove(&(queue, key))?;
        let same = i64::from(message.message_id == message_id);
        Some((id, NewHeldMessage { copies: message.copies - same, ..message }))
    });
    Ok(known.collect())
}
