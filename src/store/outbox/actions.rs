use chrono::{NaiveDateTime, TimeDelta};
use diesel::prelude::*;
use sha2::{Digest, Sha256};

use super::browse::{OutboxMessage, unknown_targets};
use super::settle::release_followers;
use crate::event::hex;
use crate::store::connection::DbConnection;
use crate::store::held::{Decision, Operator};
use crate::store::paused::paused_targets;
use crate::store::schema::{held_decision as d, outbox_message as o};
use crate::store::text::storable;

/// Makes messages due now and resets their attempt counts. Skips messages due within `lease`,
/// because they may be in flight. Returns the number changed.
pub fn retry_outgoing(
    tx: &mut DbConnection,
    consumer: &str,
    ids: &[i64],
    lease: TimeDelta,
) -> QueryResult<usize> {
    let now = tx.backend().now()?;
    let is_unleased = o::next_try.is_null().or(o::next_try.le(now)).or(o::next_try.gt(now + lease));
    let messages = o::table.filter(o::consumer.eq(consumer)).filter(o::id.eq_any(ids));
    diesel::update(messages.filter(is_unleased))
        .set((o::next_try.eq(now), o::tries.eq(0)))
        .execute(tx)
}

/// Discards messages, records the decisions and unblocks later messages. Returns the count.
///
/// A message can be discarded if it is a dead letter, or if it is not in flight and its target is
/// paused or no longer `declared`. `lease` is used as in [`retry_outgoing`].
pub fn discard_outgoing(
    tx: &mut DbConnection,
    consumer: &str,
    ids: &[i64],
    declared: &[String],
    lease: TimeDelta,
    operator: Operator<'_>,
) -> QueryResult<usize> {
    let now = tx.backend().now()?;
    let chosen = || o::table.filter(o::consumer.eq(consumer)).filter(o::id.eq_any(ids));
    let is_unleased = o::next_try.le(now).or(o::next_try.gt(now + lease));
    let (mut inactive, mut drained) = (unknown_targets(tx, consumer, declared)?, Vec::new());
    for (target, since) in paused_targets(tx, consumer)? {
        // Once a target has been paused for a whole lease, nothing can still be in flight.
        let is_drained = since < now - lease;
        if is_drained { &mut drained } else { &mut inactive }.push(target);
    }
    let is_eligible = o::next_try
        .is_null()
        .or(o::target.eq_any(drained))
        .or(o::target.eq_any(inactive).and(is_unleased));
    // An instance that is leasing one of these rows blocks here, then finds it deleted.
    diesel::update(chosen().filter(is_eligible))
        .set(o::next_try.eq(None::<NaiveDateTime>))
        .execute(tx)?;
    let messages: Vec<(OutboxMessage, String)> = chosen()
        .filter(o::next_try.is_null())
        .select((OutboxMessage::as_select(), o::payload))
        .load(tx)?;
    let ids: Vec<i64> = messages.iter().map(|(message, _)| message.id).collect();
    diesel::delete(o::table.filter(o::id.eq_any(&ids))).execute(tx)?;
    let stopped = messages.iter().filter_map(|(message, _)| {
        Some((message.target.as_str(), message.ordering_key.as_deref()?))
    });
    release_followers(tx, consumer, stopped, lease)?;
    record_outbox_discards(tx, consumer, &messages, operator)?;
    Ok(ids.len())
}

fn record_outbox_discards(
    tx: &mut DbConnection,
    consumer: &str,
    messages: &[(OutboxMessage, String)],
    operator: Operator<'_>,
) -> QueryResult<()> {
    for (message, payload) in messages {
        diesel::insert_into(d::table)
            .values((
                d::held_id.eq(message.id),
                d::consumer.eq(consumer),
                d::queue.eq(&message.target),
                d::message_id.eq(hex(&message.message_key)),
                d::event_id.eq(storable(tx, &message.event_id)?),
                d::event_type.eq(storable(tx, &message.event_type)?),
                d::reason.eq(&message.target),
                d::detail.eq(storable(tx, &message.detail)?),
                d::copies.eq(1),
                d::body_digest.eq(Sha256::digest(payload).as_slice()),
                d::decided_by.eq(storable(tx, operator.name)?),
                d::note.eq(storable(tx, operator.note)?),
                d::decided_at.eq(chrono::Utc::now().naive_utc()),
                d::decision.eq(Decision::OutboxDiscarded.as_str()),
            ))
            .execute(tx)?;
    }
    Ok(())
}
