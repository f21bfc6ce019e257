//! Executes the scheduler's commands on `held_message`: hold, lease and scan.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::prelude::*;
use chrono::{NaiveDateTime, TimeDelta, Utc};
use diesel::result::QueryResult;
use tokio::time::Instant;

use super::delivery::Delivery;
use super::messages::Completion;
use crate::config::{Held, Queue};
use crate::executor::claim_in_doubt;
use crate::outcome::{HoldReason, NextTry};
use crate::scheduler::{EventType, HeldSummary, HoldError, Input, Message, SCAN_TIMEOUT, Source};
use crate::store::{
    DbConnection, ErrorClass, HeldCause, HeldMessage, HeldScan, HeldUpdate, NewHeldMessage, Store,
    TransactionError, TxContext, hold_messages, lease_due_held, scan_held, update_held,
};
use crate::support::backoff::{Backoff, Jitter};
use crate::support::sync::lock;
use crate::telemetry::{Observation, Observer};

/// Runs each command on a blocking thread and sends the result to the Router.
pub struct HeldStore {
    pub consumer: String,
    pub store: Store,
    pub queues: Vec<Arc<Queue>>,
    /// The event types that have an applier in this process, by index.
    pub event_types: Vec<String>,
    pub settings: Held,
    pub last_summary: LastSummary,
    pub router: Recipient<Completion>,
    pub observer: Observer,
}

/// The last successful scan. Survives actor restarts, in case the next scan fails.
pub type LastSummary = Arc<Mutex<Option<HeldSummary>>>;

impl HeldStore {
    /// Completed by [`Input::Held`].
    pub fn hold(self: &Arc<Self>, mut messages: Vec<(Message<Delivery>, HoldReason)>) {
        self.spawn(move |this| {
            for (message, reason) in &mut messages {
                let is_exhausted =
                    message.body.retry_deadline.is_some_and(|end| Instant::now() >= end);
                if *reason == HoldReason::Failing && is_exhausted {
                    *reason = HoldReason::GivenUp;
                }
            }
            let (result, error_message) = match this.write(&messages) {
                Ok(()) => {
                    messages.iter().for_each(|held| report(&this.observer, held));
                    (Ok(()), String::new())
                }
                Err(error) => (Err(hold_error(&error)), error.to_string()),
            };
            Completion::new(Input::Held { messages, result }, error_message)
        });
    }

    /// Completed by [`Input::Leased`].
    pub fn lease(self: &Arc<Self>, event_type: usize, count: usize, lease: Duration) {
        self.spawn(move |this| {
            let (messages, error_message) = match this.lease_due(event_type, count, lease) {
                Ok(messages) => (Some(messages), String::new()),
                Err(error) => (empty_unless_outage(&error), error.to_string()),
            };
            Completion::new(Input::Leased { event_type, count, messages }, error_message)
        });
    }

    /// Completed by [`Input::Scanned`]. A probe also checks that the database accepts writes.
    pub fn scan(self: &Arc<Self>, is_probe: bool) {
        self.spawn(move |this| {
            let result = this.query_due(is_probe);
            let mut last_summary = lock(&this.last_summary);
            let (summary, error_message) = match result {
                Ok(due) => {
                    (this.observer)(&Observation::HeldCounted { causes: &due.causes });
                    (last_summary.insert(this.summarize(&due)).clone().into(), String::new())
                }
                // The scan failed. Reuse the last summary to keep pauses in effect. If there is no
                // summary, report an outage so that no work starts.
                Err(error) => {
                    let last_summary = last_summary
                        .clone()
                        .filter(|_| empty_unless_outage::<()>(&error).is_some());
                    (last_summary, error.to_string())
                }
            };
            Completion::new(Input::Scanned { summary }, error_message)
        });
    }

    fn spawn(self: &Arc<Self>, work: impl FnOnce(&Self) -> Completion + Send + 'static) {
        let this = self.clone();
        tokio::task::spawn_blocking(move || this.router.do_send(work(&this)));
    }

    fn write(&self, messages: &[(Message<Delivery>, HoldReason)]) -> Result<(), TransactionError> {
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
                update_held(tx, &self.consumer, &updates.collect::<Vec<_>>())
            })?;
        }
        if new.is_empty() {
            return Ok(());
        }
        self.store.transact_here(|tx| {
            let now = tx.backend().now()?;
            self.write_in_doubt_claims(tx, new.iter().copied(), now)?;
            let rows = new.iter().map(|(message, reason)| self.row(message, *reason, now));
            hold_messages(tx, &self.consumer, rows.collect())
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
                claim_in_doubt(tx, &self.consumer, event, &message.msg_id, now)?;
            }
        }
        Ok(())
    }

    fn queue_names(&self) -> Vec<&str> {
        self.queues.iter().map(|queue| queue.name.as_str()).collect()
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
            consumer: self.consumer.clone(),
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
                let delay = retry_delay(&self.settings, failing_for.unwrap_or_default());
                Some(now + TimeDelta::from_std(delay).unwrap_or_default())
            }
        }
    }

    /// Skips rows from queues that are not configured in this instance.
    fn lease_due(
        &self,
        event_type: usize,
        count: usize,
        lease: Duration,
    ) -> Result<Vec<Message<Delivery>>, TransactionError> {
        let name = self.event_types[event_type].as_str();
        let (now, rows) = self.store.transact_here(|tx| {
            let count = i64::try_from(count).unwrap_or(i64::MAX);
            let lease = TimeDelta::from_std(lease).unwrap_or_default();
            let rows = lease_due_held(tx, &self.consumer, name, &self.queue_names(), count, lease)?;
            Ok((tx.backend().now()?, rows))
        })?;
        let received_at = Instant::now();
        // Use the earlier of database and local time: a fast clock would end retries early.
        let now = now.min(Utc::now().naive_utc());
        let message = |row: HeldMessage| {
            let queue = self.queues.iter().find(|queue| queue.name == row.queue)?.clone();
            let (tries, failing_since) = (row.tries, row.failing_since);
            let retry_deadline = failing_since.map(|since| {
                let failing_for = (now - since).to_std().unwrap_or_default();
                let left = self.settings.give_up_after.saturating_sub(failing_for);
                received_at + left
            });
            let delivery = Delivery::leased(queue, row, received_at, retry_deadline);
            let event_type = match &delivery.event {
                // May differ from the requested type if the envelope settings have changed.
                Ok(event) => {
                    let number = self.event_types.iter().position(|name| *name == event.event_type);
                    number.map_or(EventType::Unknown, EventType::Known)
                }
                Err(_) => EventType::Malformed,
            };
            let message =
                delivery.into_message(Source::Table, event_type, tries.unsigned_abs(), lease);
            Some(Message { has_failed: failing_since.is_some(), ..message })
        };
        Ok(rows.into_iter().filter_map(message).collect())
    }

    fn query_due(&self, is_probe: bool) -> Result<HeldScan, TransactionError> {
        let mut context = TxContext::new(SCAN_TIMEOUT);
        if is_probe {
            context.claims.push(crate::store::EventKey::new("", "a look"));
            context.number = rand::random();
        }
        self.store.transact_with(context, |tx: &mut DbConnection, _: &mut TxContext| {
            if is_probe {
                let write = "UPDATE hapax_tables SET version = version";
                diesel::RunQueryDsl::execute(diesel::sql_query(write), tx)?;
            }
            scan_held(tx, &self.consumer, &self.queue_names(), &self.event_types)
        })
    }

    fn summarize(&self, due: &HeldScan) -> HeldSummary {
        let is_held = |name: &str| {
            let has_type = |cause: &HeldCause| cause.event_type.as_deref() == Some(name);
            due.causes.iter().any(|cause| has_type(cause) && cause.goes_on())
        };
        let is_paused = |subject: String| due.paused.contains(&subject);
        let (queues, types) = (self.queue_names(), self.event_types.iter().map(String::as_str));
        let types: Vec<&str> = types.collect();
        let bytes: i64 = due.causes.iter().map(|cause| cause.bytes).sum();
        HeldSummary {
            due: indexes_where(&types, |name| due.event_types.iter().any(|due| due == name)),
            held: indexes_where(&types, is_held),
            bytes: bytes.try_into().unwrap_or(0),
            paused_types: indexes_where(&types, |name| is_paused(format!("type/{name}"))),
            paused_queues: indexes_where(&queues, |name| is_paused(format!("queue/{name}"))),
        }
    }
}

/// A lost connection does not count as an outage, because an oversized message can cause it.
fn hold_error(error: &TransactionError) -> HoldError {
    match error {
        TransactionError::Database(error) if error.class != ErrorClass::Unavailable => {
            HoldError::Refused
        }
        _ => HoldError::Unavailable,
    }
}

/// Treats any error except an outage as an empty result. An unreadable held table must not block
/// new events.
fn empty_unless_outage<T: Default>(error: &TransactionError) -> Option<T> {
    match error {
        TransactionError::Database(error)
            if !matches!(error.class, ErrorClass::Unavailable | ErrorClass::ConnectionLost) =>
        {
            Some(T::default())
        }
        _ => None,
    }
}

fn indexes_where(names: &[&str], matches: impl Fn(&str) -> bool) -> Vec<usize> {
    let names = names.iter().enumerate();
    names.filter(|(_, name)| matches(name)).map(|(number, _)| number).collect()
}

/// Waiting about as long as the event has been failing doubles the delay with each attempt.
fn retry_delay(settings: &Held, failing_for: Duration) -> Duration {
    let backoff = Backoff::new(settings.first_pause, settings.longest_pause);
    // Clamp again so that jitter never goes below the configured minimum.
    backoff.clamp(Jitter::random().apply(backoff.clamp(failing_for)))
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
                "no applier here for the event type {:?}",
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

fn report(observer: &Observer, (message, reason): &(Message<Delivery>, HoldReason)) {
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
            let found = retry_delay(&Held::default(), Duration::from_secs(failing_for));
            assert!(((delay * 4 / 5).max(1)..=delay).contains(&found.as_secs()), "{found:?}");
        }
    }
}
