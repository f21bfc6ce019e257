//! Keeps what is parked, in `held_message`. Beside it only the Appliers take out what they applied, and the Purger what is
//! too old.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use actix::prelude::*;
use chrono::{NaiveDateTime, TimeDelta, Utc};
use diesel::result::QueryResult;
use tokio::time::Instant;

use super::delivery::Delivery;
use super::router::{Happened, Router};
use crate::config::{Held, Queue};
use crate::executor::claim_in_doubt;
use crate::outcome::{HoldReason, NextTry};
use crate::scheduler::{
    EventType, Input, LOOK_TIME_LIMIT, Message as Waiting, ParkError, Source, Table,
};
use crate::store::{
    DbConnection, Due, ErrorClass, Frame, HeldCause, HeldMessage, NewHeldMessage, Renewal, Store,
    TransactionError, look, park, renew, take,
};
use crate::telemetry::{Observation, Observer};

/// Its transactions run on threads that may block, and the Router is told what came of them.
pub struct HeldStore {
    /// Whose messages.
    pub consumer: String,
    /// The database.
    pub store: Store,
    /// By number.
    pub queues: Vec<Arc<Queue>>,
    /// Names of the event types that have an applier here, by number.
    pub event_types: Vec<String>,
    /// When to try again.
    pub settings: Held,
    /// What the last look that worked saw, of whichever actors.
    pub seen: Seen,
    /// Who asks.
    pub router: Addr<Router>,
    /// Who is told what happens.
    pub observer: Observer,
}

/// What the table had. It outlives the actors: the next ones go on with it if they cannot look at once.
pub type Seen = Arc<Mutex<Option<Table>>>;

impl HeldStore {
    /// Holds messages. The answer is [`Input::Parked`].
    pub fn park(self: &Arc<Self>, mut messages: Vec<(Waiting<Delivery>, HoldReason)>) {
        self.answer(move |keeper| {
            for (message, reason) in &mut messages {
                let is_over = message.body.given_up_at.is_some_and(|end| Instant::now() >= end);
                if *reason == HoldReason::Failing && is_over {
                    *reason = HoldReason::GivenUp;
                }
            }
            let (result, said) = match keeper.write(&messages) {
                Ok(()) => {
                    messages.iter().for_each(|held| tell(&keeper.observer, held));
                    (Ok(()), String::new())
                }
                Err(error) => (Err(park_error(&error)), error.to_string()),
            };
            Happened::and_said(Input::Parked { messages, result }, said)
        });
    }

    /// Takes up to `count` due messages, which may be in memory for `lease`. The answer is [`Input::Taken`].
    pub fn take(self: &Arc<Self>, event_type: usize, count: usize, lease: Duration) {
        self.answer(move |keeper| {
            let (messages, said) = match keeper.due(event_type, count, lease) {
                Ok(messages) => (Some(messages), String::new()),
                Err(error) => (unless_down(&error), error.to_string()),
            };
            Happened::and_said(Input::Taken { event_type, count, messages }, said)
        });
    }

    /// Sees what is due; `is_probe` finds out whether the database can be written to. The answer is [`Input::Looked`].
    pub fn look(self: &Arc<Self>, is_probe: bool) {
        self.answer(move |keeper| {
            let looked = keeper.ask(is_probe);
            let mut seen = keeper.seen.lock().unwrap_or_else(PoisonError::into_inner);
            let (table, said) = match looked {
                Ok(due) => {
                    (keeper.observer)(&Observation::HeldCounted { causes: &due.causes });
                    (seen.insert(keeper.seen(&due)).clone().into(), String::new())
                }
                // What was seen last still holds, above all what is paused. Before that is known nothing may begin.
                Err(error) => {
                    let seen = seen.clone().filter(|_| unless_down::<()>(&error).is_some());
                    (seen, error.to_string())
                }
            };
            Happened::and_said(Input::Looked { table }, said)
        });
    }

    fn answer(self: &Arc<Self>, work: impl FnOnce(&Self) -> Happened + Send + 'static) {
        let keeper = self.clone();
        tokio::task::spawn_blocking(move || keeper.router.do_send(work(&keeper)));
    }

    fn write(&self, messages: &[(Waiting<Delivery>, HoldReason)]) -> Result<(), TransactionError> {
        let (held, new): (Vec<_>, Vec<_>) =
            messages.iter().partition(|(message, _)| message.body.held.is_some());
        // Each counts causes in their order, so that nobody waits in a circle; both in one would not.
        if !held.is_empty() {
            self.store.transact_here(|tx| {
                let now = tx.database().now()?;
                self.claim_doubts(tx, held.iter().copied(), now)?;
                let renewals = held.iter().filter_map(|(message, reason)| {
                    Some(self.renewal(message, message.body.held.as_deref()?, *reason, now))
                });
                renew(tx, &self.consumer, &renewals.collect::<Vec<_>>())
            })?;
        }
        if new.is_empty() {
            return Ok(());
        }
        self.store.transact_here(|tx| {
            let now = tx.database().now()?;
            self.claim_doubts(tx, new.iter().copied(), now)?;
            let rows = new.iter().map(|(message, reason)| self.row(message, *reason, now));
            park(tx, &self.consumer, rows.collect())
        })
    }

    fn claim_doubts<'a>(
        &self,
        tx: &mut DbConnection,
        messages: impl Iterator<Item = &'a (Waiting<Delivery>, HoldReason)>,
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
        message: &Waiting<Delivery>,
        reason: HoldReason,
        now: NaiveDateTime,
    ) -> NewHeldMessage {
        let Waiting { body: delivery, deliveries, has_failed, is_doubtful, .. } = message;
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
            reason: written(*is_doubtful, reason).as_str(),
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

    fn renewal<'a>(
        &self,
        message: &'a Waiting<Delivery>,
        row: &'a HeldMessage,
        reason: HoldReason,
        now: NaiveDateTime,
    ) -> Renewal<'a> {
        let failing_since = row.failing_since.or(message.has_failed.then_some(now));
        let event = message.body.event.as_ref().ok();
        let written = written(message.is_doubtful, reason);
        let was_unclear = row.reason == HoldReason::Unclear.as_str();
        let is_in_doubt =
            reason == HoldReason::Unclear || written == HoldReason::Unclear && !was_unclear;
        Renewal {
            message: row,
            event: event.map(|event| (event.id.as_str(), event.event_type.as_str())),
            reason: written,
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
                let pause = pause(&self.settings, failing_for.unwrap_or_default());
                Some(now + TimeDelta::from_std(pause).unwrap_or_default())
            }
        }
    }

    /// Rows of queues that are not configured here are left to those who know them.
    fn due(
        &self,
        event_type: usize,
        count: usize,
        lease: Duration,
    ) -> Result<Vec<Waiting<Delivery>>, TransactionError> {
        let name = self.event_types[event_type].as_str();
        let (now, rows) = self.store.transact_here(|tx| {
            let count = i64::try_from(count).unwrap_or(i64::MAX);
            let lease = TimeDelta::from_std(lease).unwrap_or_default();
            let rows = take(tx, &self.consumer, name, &self.queue_names(), count, lease)?;
            Ok((tx.database().now()?, rows))
        })?;
        let received_at = Instant::now();
        // By the clock that is behind: one that is ahead for a moment would give them all up.
        let now = now.min(Utc::now().naive_utc());
        let message = |row: HeldMessage| {
            let queue = self.queues.iter().find(|queue| queue.name == row.queue)?.clone();
            let (tries, failing_since) = (row.tries, row.failing_since);
            let given_up_at = failing_since.map(|since| {
                let failing_for = (now - since).to_std().unwrap_or_default();
                let left = self.settings.give_up_after.saturating_sub(failing_for);
                received_at + left
            });
            let delivery = Delivery::taken(queue, row, received_at, given_up_at);
            let event_type = match &delivery.event {
                // Not always the one that was asked for: the envelope may have changed.
                Ok(event) => {
                    let number = self.event_types.iter().position(|name| *name == event.event_type);
                    number.map_or(EventType::Unknown, EventType::Known)
                }
                Err(_) => EventType::Malformed,
            };
            let message =
                delivery.into_message(Source::Table, event_type, tries.unsigned_abs(), lease);
            Some(Waiting { has_failed: failing_since.is_some(), ..message })
        };
        Ok(rows.into_iter().filter_map(message).collect())
    }

    fn ask(&self, is_probe: bool) -> Result<Due, TransactionError> {
        let mut frame = Frame::new(LOOK_TIME_LIMIT);
        if is_probe {
            frame.claims.push(crate::store::EventKey::new("", "a look"));
            frame.number = rand::random();
        }
        self.store.transact_with(frame, |tx: &mut DbConnection, _: &mut Frame| {
            if is_probe {
                let write = "UPDATE hapax_tables SET version = version";
                diesel::RunQueryDsl::execute(diesel::sql_query(write), tx)?;
            }
            look(tx, &self.consumer, &self.queue_names(), &self.event_types)
        })
    }

    fn seen(&self, due: &Due) -> Table {
        let is_held = |name: &str| {
            let is_of = |cause: &HeldCause| cause.event_type.as_deref() == Some(name);
            due.causes.iter().any(|cause| is_of(cause) && cause.goes_on())
        };
        let is_paused = |subject: String| due.paused.contains(&subject);
        let (queues, types) = (self.queue_names(), self.event_types.iter().map(String::as_str));
        let types: Vec<&str> = types.collect();
        let bytes: i64 = due.causes.iter().map(|cause| cause.bytes).sum();
        Table {
            due: numbers(&types, |name| due.event_types.iter().any(|due| due == name)),
            held: numbers(&types, is_held),
            bytes: bytes.try_into().unwrap_or(0),
            paused_types: numbers(&types, |name| is_paused(format!("type/{name}"))),
            paused_queues: numbers(&queues, |name| is_paused(format!("queue/{name}"))),
        }
    }
}

/// A message that is too long can end the connection, so that is no sign that the database is down.
fn park_error(error: &TransactionError) -> ParkError {
    match error {
        TransactionError::Database(error) if error.class != ErrorClass::Down => ParkError::Refused,
        _ => ParkError::Down,
    }
}

/// A table that cannot be read is no reason to stop applying events.
fn unless_down<T: Default>(error: &TransactionError) -> Option<T> {
    match error {
        TransactionError::Database(error)
            if !matches!(error.class, ErrorClass::Down | ErrorClass::Lost) =>
        {
            Some(T::default())
        }
        _ => None,
    }
}

/// Of those names that are so.
fn numbers(names: &[&str], is_so: impl Fn(&str) -> bool) -> Vec<usize> {
    let names = names.iter().enumerate();
    names.filter(|(_, name)| is_so(name)).map(|(number, _)| number).collect()
}

/// The pause after a failure of an event that has failed for this long: as long as that, so that each is twice the
/// one before.
fn pause(settings: &Held, failing_for: Duration) -> Duration {
    failing_for.clamp(settings.first_pause.min(settings.longest_pause), settings.longest_pause)
}

/// The reason that is written down. Where nobody knows whether an event took effect, the next try has to know that.
fn written(is_doubtful: bool, reason: HoldReason) -> HoldReason {
    use HoldReason::{Conflict, PastHorizon, Rejected};
    match reason {
        Conflict | PastHorizon | Rejected => reason,
        _ if is_doubtful => HoldReason::Unclear,
        _ => reason,
    }
}

fn detail(delivery: &Delivery, reason: HoldReason) -> String {
    let untried = match reason {
        _ if !delivery.detail.is_empty() => return delivery.detail.clone(),
        HoldReason::UnknownType => {
            let event_type = delivery.event.as_ref().map(|event| event.event_type.as_str());
            return format!(
                "no applier here for the event type {:?}",
                event_type.unwrap_or_default()
            );
        }
        HoldReason::TypeClosed => "not tried yet: the last events of its type failed",
        HoldReason::Paused => "not tried yet: its type is paused (`hapax pause` says by whom)",
        HoldReason::Crowded => "not tried yet: its type has more events than it can apply in time",
        HoldReason::Suspect => "it was delivered often, and nobody saw what became of it",
        HoldReason::Drained => "not tried to the end: the service ended",
        HoldReason::Failing => {
            "its transaction did not end: its applier waits for something without a time limit"
        }
        _ => "",
    };
    untried.to_owned()
}

fn tell(observer: &Observer, (message, reason): &(Waiting<Delivery>, HoldReason)) {
    let delivery = &message.body;
    let (queue, message_id) = (delivery.queue.name.as_str(), delivery.message.msg_id.as_str());
    let event_id = delivery.event.as_ref().ok().map(|event| event.id.as_str());
    let is_for_a_person = reason.is_for_a_person();
    let (reason, detail) = (written(message.is_doubtful, *reason), detail(delivery, *reason));
    match is_for_a_person {
        true => {
            tracing::warn!(queue, message_id, event_id, reason = reason.as_str(), detail, "held");
        }
        false => {
            tracing::debug!(queue, message_id, event_id, reason = reason.as_str(), detail, "held");
        }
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
    fn pauses_grow_with_the_time_that_an_event_has_failed() {
        for (failing_for, pause) in [(0, 1), (1, 1), (10, 10), (100, 100), (86_400, 600)] {
            let found = super::pause(&Held::default(), Duration::from_secs(failing_for));
            assert_eq!(found.as_secs(), pause, "{failing_for}");
        }
    }
}
