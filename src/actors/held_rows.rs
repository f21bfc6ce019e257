//! Writes the rows of held messages and schedules their next attempts.

use std::time::Duration;

use chrono::{NaiveDateTime, TimeDelta};
use diesel::result::QueryResult;

use super::delivery::Delivery;
use crate::config::Held;
use crate::executor::claim_in_doubt;
use crate::outcome::{HoldReason, NextTry};
use crate::scheduler::Message;
use crate::store::{
    DbConnection, HeldMessage, HeldUpdate, NewHeldMessage, Store, TransactionError, hold_messages,
    keep_wakeups, set_position, update_held,
};
use crate::support::backoff::{Backoff, Jitter};
use crate::telemetry::{Observation, Observer};

/// Writes one batch.
pub struct HoldWriter<'a> {
    pub consumer: &'a str,
    pub store: &'a Store,
    pub settings: &'a Held,
    /// Every row gets the same jitter, so that rows with the same backoff share a statement.
    pub jitter: Jitter,
}

impl HoldWriter<'_> {
    pub fn write(
        &self,
        messages: &[(Message<Delivery>, HoldReason)],
    ) -> Result<(), TransactionError> {
        let (held, new): (Vec<_>, Vec<_>) =
            messages.iter().partition(|(message, _)| message.body.held.is_some());
        // Updates and inserts each lock cause counters in sorted order. Combining them in one
        // transaction would break that order and could deadlock.
        if !held.is_empty() {
            self.store.transact_here(|tx| {
                let now = tx.backend().now()?;
                self.write_in_doubt_claims(tx, held.iter().copied(), now)?;
                let updates = held.iter().filter_map(|(message, reason)| {
                    Some(self.update(message, message.body.held.as_deref()?, *reason, now))
                });
                update_held(tx, self.consumer, &updates.collect::<Vec<_>>())?;
                record_ordering(tx, held.iter().map(|(message, _)| message), now)
            })?;
        }
        if new.is_empty() {
            return Ok(());
        }
        self.store.transact_here(|tx| {
            let now = tx.backend().now()?;
            self.write_in_doubt_claims(tx, new.iter().copied(), now)?;
            let rows = new.iter().zip(1 - new.len() as i64..).map(|((message, reason), offset)| {
                let row = self.row(message, *reason, now);
                if message.position.is_none() {
                    return row;
                }
                // Distinct times record the order of arrival. The row is due at once, because its
                // predecessor may have committed since the attempt.
                let at = now + TimeDelta::microseconds(offset);
                NewHeldMessage { first_held_at: at, next_try: row.next_try.map(|_| at), ..row }
            });
            hold_messages(tx, self.consumer, rows.collect())
        })
    }

    fn write_in_doubt_claims<'a>(
        &self,
        tx: &mut DbConnection,
        messages: impl Iterator<Item = &'a (Message<Delivery>, HoldReason)>,
        now: NaiveDateTime,
    ) -> QueryResult<()> {
        for (message, _) in messages.filter(|(_, reason)| *reason == HoldReason::Unclear) {
            let Delivery { event, message, .. } = &message.body;
            if let Ok(event) = event {
                claim_in_doubt(tx, self.consumer, event, &message.msg_id, now)?;
            }
        }
        Ok(())
    }

    fn row(
        &self,
        message: &Message<Delivery>,
        reason: HoldReason,
        now: NaiveDateTime,
    ) -> NewHeldMessage {
        let Message { body: delivery, deliveries, has_failed, is_in_doubt, .. } = message;
        let event = delivery.event.as_ref().ok();
        let failing_since = has_failed.then_some(now);
        let (body, index) = (delivery.stored_body().into_owned(), delivery.element_index());
        let hold_key = delivery.queue.envelope.hold_key(&body, &delivery.message.msg_id, index);
        NewHeldMessage {
            consumer: self.consumer.to_owned(),
            queue: delivery.queue.name.clone(),
            hold_key: hold_key.0.to_vec(),
            element: index.map(u32::cast_signed),
            message_id: delivery.message.msg_id.clone(),
            event_id: event.map(|event| event.id.clone()),
            event_type: event.map(|event| event.event_type.clone()),
            reason: stored_reason(*is_in_doubt, reason).as_str(),
            detail: detail(delivery, reason),
            body,
            enqueued_at: delivery.message.enqueued_at(),
            first_held_at: now,
            last_held_at: now,
            tries: i32::try_from(*deliveries).unwrap_or(i32::MAX),
            next_try: self.next_try(reason, failing_since, now),
            failing_since,
            copies: 1,
            cause: 0,
            ordering_key: message.key().map(ToString::to_string),
            order_rank: message.position.as_ref().and_then(|it| Some(it.rank?.stored())),
        }
    }

    fn update<'a>(
        &self,
        message: &'a Message<Delivery>,
        row: &'a HeldMessage,
        reason: HoldReason,
        now: NaiveDateTime,
    ) -> HeldUpdate<'a> {
        let failing_since = row.failing_since.or(message.has_failed.then_some(now));
        let event = message.body.event.as_ref().ok();
        let stored_reason = stored_reason(message.is_in_doubt, reason);
        let was_unclear = row.reason == HoldReason::Unclear.as_str();
        let is_in_doubt =
            reason == HoldReason::Unclear || stored_reason == HoldReason::Unclear && !was_unclear;
        HeldUpdate {
            message: row,
            event: event.map(|event| (event.id.as_str(), event.event_type.as_str())),
            reason: stored_reason,
            detail: &message.body.detail,
            tries: i32::try_from(message.deliveries).unwrap_or(i32::MAX),
            next_try: self.next_try(reason, failing_since, now),
            failing_since,
            in_doubt_since: is_in_doubt.then_some(now),
        }
    }

    fn next_try(
        &self,
        reason: HoldReason,
        failing_since: Option<NaiveDateTime>,
        now: NaiveDateTime,
    ) -> Option<NaiveDateTime> {
        match reason.next_try() {
            NextTry::AtOnce => Some(now),
            NextTry::ByPerson => None,
            NextTry::AfterPause => {
                let failing_for = failing_since.and_then(|since| (now - since).to_std().ok());
                let delay = retry_delay(
                    self.settings,
                    self.jitter.clone(),
                    failing_for.unwrap_or_default(),
                );
                Some(now + TimeDelta::from_std(delay).unwrap_or_default())
            }
        }
    }
}

/// Keeps the wakeups that arrived while these rows were leased.
fn record_ordering<'a>(
    tx: &mut DbConnection,
    messages: impl Iterator<Item = &'a Message<Delivery>>,
    now: NaiveDateTime,
) -> QueryResult<()> {
    let mut ids = Vec::new();
    for (row, position) in messages.filter_map(|it| it.body.held.as_ref().zip(it.position.as_ref()))
    {
        if row.ordering_key.as_deref() != Some(&position.key) {
            set_position(tx, row.id, position)?;
        }
        ids.push(row.id);
    }
    keep_wakeups(tx, &ids, now)
}

/// Waiting about as long as the event has been failing doubles the delay with each attempt.
fn retry_delay(settings: &Held, mut jitter: Jitter, failing_for: Duration) -> Duration {
    // Rounding gives a batch few distinct delays.
    let failing_for = if failing_for.as_secs() > 1 {
        Duration::from_secs(failing_for.as_secs())
    } else {
        failing_for
    };
    let backoff = Backoff::new(settings.first_pause, settings.longest_pause);
    // Clamp again so that jitter never goes below the configured minimum.
    backoff.clamp(jitter.apply(backoff.clamp(failing_for)))
}

/// Stores an in-doubt message as `unclear`, so a retry does not take its claim as proof of success.
fn stored_reason(is_in_doubt: bool, reason: HoldReason) -> HoldReason {
    use HoldReason::{Conflict, PastHorizon, Rejected};
    match reason {
        Conflict | PastHorizon | Rejected => reason,
        _ if is_in_doubt => HoldReason::Unclear,
        _ => reason,
    }
}

fn detail(delivery: &Delivery, reason: HoldReason) -> String {
    let fallback = match reason {
        _ if !delivery.detail.is_empty() => return delivery.detail.clone(),
        HoldReason::UnknownType => {
            let event_type = delivery.event.as_ref().map(|event| event.event_type.as_str());
            return format!(
                "this instance has no applier for the event type {:?}",
                event_type.unwrap_or_default()
            );
        }
        HoldReason::TypeClosed => {
            "not attempted: the event type is suspended after repeated failures"
        }
        HoldReason::Paused => "not attempted: the event type is paused; see `hapax pause`",
        HoldReason::Crowded => {
            "not attempted: events of this type arrive faster than they are applied"
        }
        HoldReason::Suspect => "delivered repeatedly with no outcome; it may be crashing hapax",
        HoldReason::Drained => "the service shut down before the event was applied",
        HoldReason::Failing => "the transaction hung; add timeouts to the applier's blocking calls",
        _ => "",
    };
    fallback.to_owned()
}

pub fn report(observer: &Observer, (message, reason): &(Message<Delivery>, HoldReason)) {
    let delivery = &message.body;
    let (queue, message_id) = (delivery.queue.name.as_str(), delivery.message.msg_id.as_str());
    let event_id = delivery.event.as_ref().ok().map(|event| event.id.as_str());
    let is_dead_letter = reason.is_for_a_person();
    let (reason, detail) = (stored_reason(message.is_in_doubt, *reason), detail(delivery, *reason));
    if is_dead_letter {
        tracing::warn!(queue, message_id, event_id, reason = reason.as_str(), detail, "held");
    } else {
        tracing::debug!(queue, message_id, event_id, reason = reason.as_str(), detail, "held");
    }
    let detail = detail.as_str();
    match delivery.held {
        None => observer(&Observation::Held { queue, message_id, reason, detail }),
        Some(_) => observer(&Observation::HeldAgain { queue, message_id, reason, detail }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_delay_grows_with_the_time_since_the_first_failure() {
        for (failing_for, delay) in [(0, 1), (1, 1), (10, 10), (100, 100), (86_400, 600)] {
            let found =
                retry_delay(&Held::default(), Jitter::seeded(1), Duration::from_secs(failing_for));
            assert!(((delay * 4 / 5).max(1)..=delay).contains(&found.as_secs()), "{found:?}");
        }
    }
}
