use std::collections::{BTreeMap, HashMap, HashSet};

use chrono::NaiveDateTime;
use diesel::prelude::*;

use super::browse::HeldMessage;
use super::cause::{Cause, add_delta, apply_deltas, limit_causes};
use crate::outcome::HoldReason;
use crate::store::connection::DbConnection;
use crate::store::schema::held_message as h;
use crate::store::text::{Decoded, truncate_detail};

/// Held messages that are locked until the transaction ends.
#[derive(Default)]
pub struct LockedHeld {
    /// Maps a row id to its cause id and hold reason.
    rows: HashMap<i64, (i64, String)>,
}

impl LockedHeld {
    /// The current hold reason; `None` if the message is no longer held.
    pub fn reason(&self, message: &HeldMessage) -> Option<&str> {
        self.rows.get(&message.id).map(|(_, reason)| reason.as_str())
    }
}

/// Locks the messages that are still held. Also compares message ids, because a row id can be
/// reused after the database is restored from a backup.
pub fn lock_held(tx: &mut DbConnection, messages: &[&HeldMessage]) -> QueryResult<LockedHeld> {
    if messages.is_empty() {
        return Ok(LockedHeld::default());
    }
    let ids: Vec<i64> = messages.iter().map(|message| message.id).collect();
    let rows = || h::table.filter(h::id.eq_any(&ids));
    diesel::update(rows()).set(h::tries.eq(h::tries)).execute(tx)?;
    let found: Vec<(i64, i64, String, Decoded, Option<i32>)> =
        rows().select((h::id, h::cause, h::reason, h::message_id, h::element)).load(tx)?;
    let expected: HashSet<_> =
        messages.iter().map(|held| (held.id, held.message_id.as_str(), held.element)).collect();
    let same = found.into_iter().filter(|(id, .., message_id, element)| {
        expected.contains(&(*id, message_id.0.as_str(), *element))
    });
    Ok(LockedHeld { rows: same.map(|(id, cause, reason, ..)| (id, (cause, reason))).collect() })
}

/// The new state of a message that remains held.
#[derive(Debug, Clone)]
pub struct HeldUpdate<'a> {
    /// The row as it was when leased.
    pub message: &'a HeldMessage,
    /// The event id and type under the current configuration, if the body can be parsed.
    pub event: Option<(&'a str, &'a str)>,
    pub reason: HoldReason,
    pub detail: &'a str,
    /// The number of attempts with no recorded outcome.
    pub tries: i32,
    /// The time of the next attempt; `None` for a dead letter.
    pub next_try: Option<NaiveDateTime>,
    /// When the event first failed in a transaction of its own.
    pub failing_since: Option<NaiveDateTime>,
    /// Set to now if the attempt ended in doubt. An operator's decision covers only earlier claims.
    pub in_doubt_since: Option<NaiveDateTime>,
}

impl<'a> HeldUpdate<'a> {
    pub fn dead_letter(message: &'a HeldMessage, reason: HoldReason) -> Self {
        Self {
            message,
            event: message.event_id.as_deref().zip(message.event_type.as_deref()),
            reason,
            detail: &message.detail,
            tries: message.tries,
            next_try: None,
            failing_since: message.failing_since,
            in_doubt_since: None,
        }
    }

    fn only_reschedules(&self) -> bool {
        let row = self.message;
        self.tries == 0
            && self.in_doubt_since.is_none()
            && self.reason.as_str() == row.reason
            && self.detail == row.detail
            && self.failing_since == row.failing_since
            && self.event == row.event_id.as_deref().zip(row.event_type.as_deref())
    }
}

/// Updates held messages. Skips a row whose reason was changed concurrently, unless the update
/// marks it as in doubt. Must run in a transaction.
pub fn update_held(
    tx: &mut DbConnection,
    consumer: &str,
    updates: &[HeldUpdate<'_>],
) -> QueryResult<()> {
    if updates.is_empty() {
        return Ok(());
    }
    let messages: Vec<&HeldMessage> = updates.iter().map(|update| update.message).collect();
    let locked = lock_held(tx, &messages)?;
    let mut changes = BTreeMap::new();
    let cause = |update: &HeldUpdate<'_>| {
        let event_type = update.event.map(|(_, event_type)| event_type);
        Cause::new(consumer, event_type, update.reason.as_str(), &truncate_detail(update.detail))
    };
    let causes = limit_causes(tx, consumer, updates.iter().map(cause).collect())?;
    let texts_of = |update: &HeldUpdate<'_>| {
        let (id, event_type) = update.event.unzip();
        (id.map(str::to_owned), event_type.map(str::to_owned), truncate_detail(update.detail))
    };
    let mut texts: Vec<_> = updates.iter().map(texts_of).collect();
    let all = texts
        .iter_mut()
        .flat_map(|(id, event_type, detail)| id.iter_mut().chain(event_type).chain([detail]));
    tx.backend().make_storable(all.collect())?;
    let mut rescheduled: BTreeMap<Option<NaiveDateTime>, Vec<i64>> = BTreeMap::new();
    for ((update, cause), (event_id, event_type, detail)) in updates.iter().zip(causes).zip(texts) {
        let (message, reason) = (update.message, update.reason.as_str());
        let Some((before, current_reason)) = locked.rows.get(&message.id) else { continue };
        // The new reason may already be stored, by an earlier call whose response was lost.
        let has_changed = *current_reason != message.reason && *current_reason != reason;
        if has_changed && update.in_doubt_since.is_none() {
            continue;
        }
        // Rows that only get a new retry time share statements, which saves a round trip per row.
        if !has_changed && cause.id == *before && update.only_reschedules() {
            rescheduled.entry(update.next_try).or_default().push(message.id);
            continue;
        }
        diesel::update(h::table.find(message.id))
            .set((
                h::event_id.eq(event_id),
                h::event_type.eq(event_type),
                h::reason.eq(reason),
                h::detail.eq(&detail),
                h::cause.eq(cause.id),
                h::tries.eq(update.tries),
                h::next_try.eq(update.next_try.filter(|_| !has_changed)),
                h::failing_since.eq(update.failing_since),
                update.in_doubt_since.map(|now| h::last_held_at.eq(now)),
            ))
            .execute(tx)?;
        if cause.id != *before {
            let bytes = message.body.len() as i64;
            add_delta(&mut changes, *before, None, -1, -bytes);
            add_delta(&mut changes, cause.id, Some((cause, message.first_held_at)), 1, bytes);
        }
    }
    for (next_try, ids) in rescheduled {
        let rows = h::table.filter(h::id.eq_any(ids));
        diesel::update(rows).set((h::tries.eq(0), h::next_try.eq(next_try))).execute(tx)?;
    }
    apply_deltas(tx, consumer, &changes)
}

/// Deletes the messages whose events this transaction settles, if they are still held.
pub fn delete_held(
    tx: &mut DbConnection,
    consumer: &str,
    messages: &[&HeldMessage],
    locked: &LockedHeld,
) -> QueryResult<()> {
    let (mut ids, mut changes) = (Vec::with_capacity(messages.len()), BTreeMap::new());
    for message in messages {
        let Some((cause, _)) = locked.rows.get(&message.id) else { continue };
        ids.push(message.id);
        add_delta(&mut changes, *cause, None, -1, -(message.body.len() as i64));
    }
    if !ids.is_empty() {
        diesel::delete(h::table.filter(h::id.eq_any(ids))).execute(tx)?;
    }
    apply_deltas(tx, consumer, &changes)
}
