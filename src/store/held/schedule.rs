//! Finds, leases and reschedules held messages for retry.

use std::collections::BTreeSet;
use std::time::Instant;

use chrono::{NaiveDateTime, TimeDelta};
use diesel::prelude::*;

use super::browse::HeldMessage;
use super::cause::{HeldCause, LOOKUP_TIME_BUDGET, held_causes};
use crate::outcome::{HoldReason, SUSPECT_DELIVERIES};
use crate::store::connection::DbConnection;
use crate::store::schema::{hapax_paused as paused, held_cause as c, held_message as h};
use crate::store::text::{Decoded, storable};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HeldScan {
    /// The event types that have due messages.
    pub event_types: Vec<String>,
    pub causes: Vec<HeldCause>,
    /// The paused subjects, such as `queue/NAME` or `type/NAME`.
    pub paused: Vec<String>,
}

fn types_of(causes: &[HeldCause]) -> BTreeSet<&String> {
    causes.iter().filter_map(|cause| cause.event_type.as_ref()).collect()
}

/// Makes messages due now if they are scheduled more than `max_backoff` ahead, as happens after a
/// clock jump. Returns the number changed.
pub fn reset_far_future_held(
    tx: &mut DbConnection,
    consumer: &str,
    max_backoff: TimeDelta,
) -> QueryResult<usize> {
    let now = tx.backend().now()?;
    let causes = held_causes(tx, consumer)?;
    let reschedule = |event_type: &String| {
        let of_type = h::table
            .filter(h::consumer.eq(consumer))
            .filter(h::event_type.eq(storable(tx, event_type)?));
        let late = of_type.filter(h::next_try.gt(now + max_backoff));
        // `failing_since` may come from the same wrong clock.
        let due_now = (h::next_try.eq(now), h::failing_since.eq(None::<NaiveDateTime>));
        diesel::update(late).set(due_now).execute(tx)
    };
    types_of(&causes).into_iter().map(reschedule).sum()
}

/// Restarts the retry deadline of a type's failing messages, because no attempts are made while the
/// type is paused.
pub fn reset_retry_deadlines(
    tx: &mut DbConnection,
    consumer: &str,
    event_type: &str,
) -> QueryResult<usize> {
    let causes: Vec<i64> = c::table
        .filter(c::consumer.eq(consumer))
        .filter(c::event_type.eq(storable(tx, event_type)?))
        .filter(c::reason.eq(HoldReason::Failing.as_str()))
        .select(c::id)
        .load(tx)?;
    let failing = h::table.filter(h::consumer.eq(consumer)).filter(h::cause.eq_any(causes));
    diesel::update(failing).set(h::failing_since.eq(None::<NaiveDateTime>)).execute(tx)
}

/// Finds the event types with due messages. The cost does not depend on how many are held.
pub fn scan_held(
    tx: &mut DbConnection,
    consumer: &str,
    queues: &[&str],
    event_types: &[String],
) -> QueryResult<HeldScan> {
    let now = tx.backend().now()?;
    let causes = held_causes(tx, consumer)?;
    let mut due_types = Vec::new();
    let (held, started) = (types_of(&causes), Instant::now());
    // One query per type, because MariaDB would do a full scan for a combined query.
    for event_type in event_types.iter().filter(|event_type| held.contains(event_type)) {
        // The time budget is spent, so assume the type is due. At worst, nothing is leased.
        if started.elapsed() > LOOKUP_TIME_BUDGET {
            due_types.push(event_type.clone());
            continue;
        }
        let due = h::table
            .filter(h::consumer.eq(consumer))
            .filter(h::event_type.eq(storable(tx, event_type)?))
            .filter(h::queue.eq_any(queues))
            .filter(h::next_try.le(now));
        let first: Option<i64> = due.order(h::next_try).select(h::id).first(tx).optional()?;
        due_types.extend(first.map(|_| event_type.clone()));
    }
    let paused: Vec<Decoded> =
        paused::table.filter(paused::consumer.eq(consumer)).select(paused::subject).load(tx)?;
    Ok(HeldScan {
        event_types: due_types,
        causes,
        paused: paused.into_iter().map(String::from).collect(),
    })
}

/// Limits the suspected poison messages per lease. They run one at a time, but a crash counts as an
/// attempt for all of them.
const MAX_SUSPECTS: i64 = 16;

/// Leases due messages, most overdue first. Each lease gets up to a minute of jitter, so a message
/// that crashes the process is not leased with the same batch again. Suspected poison messages are
/// leased separately, so their crashes do not count against healthy messages.
pub fn lease_due_held(
    tx: &mut DbConnection,
    consumer: &str,
    event_type: &str,
    queues: &[&str],
    limit: i64,
    lease: TimeDelta,
) -> QueryResult<Vec<HeldMessage>> {
    let is_suspect = |tries: i32| tries.unsigned_abs() >= SUSPECT_DELIVERIES;
    let event_type = &storable(tx, event_type)?;
    // Lock one row first to choose the limit, because locked rows are hidden from other instances.
    let first = tx.backend().lock_due(consumer, event_type, queues, 1)?;
    let leases_suspects = first.iter().any(|(_, tries)| is_suspect(*tries));
    let limit = if leases_suspects { limit.min(MAX_SUSPECTS) } else { limit };
    let mut due = tx.backend().lock_due(consumer, event_type, queues, limit)?;
    due.retain(|(_, tries)| is_suspect(*tries) == leases_suspects);
    let ids: Vec<i64> = due.into_iter().map(|(id, _)| id).collect();
    if ids.is_empty() {
        return Ok(Vec::new());
    }
    tx.backend().lease_held(&ids, lease.num_seconds())?;
    h::table
        .filter(h::id.eq_any(ids))
        .order((h::first_held_at, h::id))
        .select(HeldMessage::as_select())
        .load(tx)
}

/// Makes up to `limit` messages of a cause due now and resets their failure history. Covers ids
/// above `after` and up to `last`, and skips messages that need an operator's decision. Returns the
/// last id visited, or `None` when finished.
pub fn schedule_cause_retries(
    tx: &mut DbConnection,
    consumer: &str,
    cause: i64,
    (after, last): (i64, i64),
    limit: i64,
) -> QueryResult<Option<i64>> {
    let now = tx.backend().now()?;
    let need_decision = HoldReason::ALL.into_iter().filter(|reason| reason.needs_word());
    let need_decision = need_decision.map(HoldReason::as_str);
    let ids: Vec<i64> = h::table
        .filter(h::consumer.eq(consumer))
        .filter(h::cause.eq(cause))
        .filter(h::id.gt(after))
        .filter(h::id.le(last))
        .filter(h::reason.ne_all(need_decision))
        .order((h::cause, h::id))
        .limit(limit)
        .select(h::id)
        .load(tx)?;
    let still_there = h::table.filter(h::id.eq_any(&ids)).filter(h::cause.eq(cause));
    diesel::update(still_there.filter(h::event_type.is_not_null()))
        .set((h::tries.eq(0), h::next_try.eq(now), h::failing_since.eq(None::<NaiveDateTime>)))
        .execute(tx)?;
    Ok(ids.last().copied())
}

/// Schedules an event's other held messages for comparison with the claim that an operator's action
/// has just created. Duplicates are then deleted, and the rest are held as conflicts.
/// `only_corrections` restricts this to messages with a pending correction.
pub fn recheck_held_copies(
    tx: &mut DbConnection,
    consumer: &str,
    event_id: &str,
    event_type: &str,
    only_corrections: bool,
) -> QueryResult<()> {
    let now = tx.backend().now()?;
    // Skip conflicts, which were already compared with the claim.
    let is_eligible = |reason: &HoldReason| {
        if only_corrections {
            *reason == HoldReason::InHand
        } else {
            *reason != HoldReason::Conflict
        }
    };
    let reasons = HoldReason::ALL.into_iter().filter(is_eligible).map(HoldReason::as_str);
    let others = h::table
        .filter(h::consumer.eq(consumer))
        .filter(h::event_id.eq(storable(tx, event_id)?))
        .filter(h::event_type.eq(storable(tx, event_type)?))
        .filter(h::reason.eq_any(reasons));
    // Reset the reason, or an in-doubt message would remain in doubt.
    let reason = h::reason.eq(HoldReason::Failing.as_str());
    let due_now = (h::tries.eq(0), h::next_try.eq(now), h::failing_since.eq(None::<NaiveDateTime>));
    diesel::update(others).set((reason, due_now)).execute(tx).map(drop)
}
