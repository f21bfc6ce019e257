//! Executes the scheduler's commands on `held_message`: hold, lease and scan.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::prelude::*;
use chrono::{NaiveDateTime, TimeDelta, Utc};
use tokio::time::Instant;

use super::delivery::Delivery;
use super::held_rows::{HoldWriter, report};
use super::messages::Completion;
use super::routes::Routes;
use crate::config::{Held, Queue};
use crate::event::OrderingKey;
use crate::outcome::HoldReason;
use crate::scheduler::{HeldSummary, HoldError, Input, Message, SCAN_TIMEOUT, Source, Wake};
use crate::store::{
    DbConnection, ErrorClass, HeldMessage, HeldScan, KeyLease, Store, TransactionError, TxContext,
    keys_with_retries, lease_by_key, lease_due_held, scan_held, wake_keys,
};
use crate::support::backoff::Jitter;
use crate::support::sync::lock;
use crate::telemetry::{Observation, Observer};

/// Runs each command on a blocking thread and sends the result to the Router.
pub struct HeldStore {
    pub consumer: String,
    pub store: Store,
    pub queues: Vec<Arc<Queue>>,
    /// The event types that have an applier in this process, by index.
    pub event_types: Vec<String>,
    pub routes: Arc<Routes>,
    pub settings: Held,
    pub last_summary: LastSummary,
    pub router: Recipient<Completion>,
    pub observer: Observer,
}

/// The last successful scan. Survives actor restarts, in case the next scan fails.
pub type LastSummary = Arc<Mutex<Option<HeldSummary>>>;

impl HeldStore {
    /// Sends the result to the Router as [`Input::Held`].
    pub fn hold(self: &Arc<Self>, mut messages: Vec<(Message<Delivery>, HoldReason)>) {
        self.spawn(move |this| {
            for (message, reason) in &mut messages {
                let is_exhausted =
                    message.body.retry_deadline.is_some_and(|end| Instant::now() >= end);
                if *reason == HoldReason::Failing && is_exhausted {
                    *reason = HoldReason::GivenUp;
                }
            }
            let Self { consumer, store, settings, .. } = this;
            let writer = HoldWriter { consumer, store, settings, jitter: Jitter::random() };
            let (result, error_message) = match writer.write(&messages) {
                Ok(()) => {
                    messages.iter().for_each(|held| report(&this.observer, held));
                    (Ok(()), String::new())
                }
                Err(error) => (Err(hold_error(&error)), error.to_string()),
            };
            Completion::new(Input::Held { messages, result }, error_message)
        });
    }

    /// Sends the result to the Router as [`Input::Leased`].
    pub fn lease(self: &Arc<Self>, event_type: usize, count: usize, lease: Duration) {
        self.spawn(move |this| {
            let (messages, error_message) = match this.lease_due(event_type, count, lease) {
                Ok(messages) => (Some(messages), String::new()),
                Err(error) => (empty_unless_outage(&error), error.to_string()),
            };
            Completion::new(Input::Leased { event_type, count, messages }, error_message)
        });
    }

    /// Sends the result to the Router as [`Input::Scanned`]. A probe also checks that the database accepts writes.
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

    /// Sends the result to the Router as [`Input::Woken`].
    pub fn wake(self: &Arc<Self>, wake: Wake) {
        self.spawn(move |this| {
            let (messages, remaining, error_message) = match this.wake_and_lease(&wake) {
                Ok((messages, remaining)) => (Some(messages), remaining, String::new()),
                Err(error) => {
                    tracing::debug!(%error, "cannot wake held events; they keep their backoff");
                    (empty_unless_outage(&error), Vec::new(), error.to_string())
                }
            };
            Completion::new(Input::Woken { wake, messages, remaining }, error_message)
        });
    }

    fn spawn(self: &Arc<Self>, work: impl FnOnce(&Self) -> Completion + Send + 'static) {
        let this = self.clone();
        tokio::task::spawn_blocking(move || this.router.do_send(work(&this)));
    }

    fn queue_names(&self) -> Vec<&str> {
        self.queues.iter().map(|queue| queue.name.as_str()).collect()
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
        Ok(self.messages(rows, now, lease))
    }

    /// Returns the leased messages, and the keys that may have more due rows.
    fn wake_and_lease(
        &self,
        wake: &Wake,
    ) -> Result<(Vec<Message<Delivery>>, Vec<OrderingKey>), TransactionError> {
        let Self { store, consumer, .. } = self;
        let mut keys = Vec::new();
        if !wake.committed.is_empty() {
            // When events arrive in order, nothing is held and this is the only query.
            keys = store.read_here(|tx| keys_with_retries(tx, consumer, &wake.committed))?;
        }
        if !keys.is_empty() {
            store.transact_here(|tx| wake_keys(tx, consumer, &keys))?;
        }
        keys.extend_from_slice(&wake.rechecks);
        if keys.is_empty() || wake.count == 0 {
            return Ok((Vec::new(), keys));
        }
        let request = KeyLease {
            keys: &keys,
            event_types: &self.routes.ordered_types(&wake.suspended_types),
            queues: &self.queue_names(),
            limit: wake.count as i64,
            lease: TimeDelta::from_std(wake.lease).unwrap_or_default(),
        };
        let (rows, now) = store
            .transact_here(|tx| Ok((lease_by_key(tx, consumer, &request)?, tx.backend().now()?)))?;
        let last = rows.iter().filter_map(|row| row.ordering_key.as_deref()).max();
        keys.retain(|key| rows.len() == wake.count && Some(&**key) >= last);
        Ok((self.messages(rows, now, wake.lease), keys))
    }

    fn messages(
        &self,
        rows: Vec<HeldMessage>,
        now: NaiveDateTime,
        lease: Duration,
    ) -> Vec<Message<Delivery>> {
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
            let message =
                delivery.into_message(Source::Table, &self.routes, tries.unsigned_abs(), lease);
            Some(Message { has_failed: failing_since.is_some(), ..message })
        };
        rows.into_iter().filter_map(message).collect()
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

    fn summarize(&self, scan: &HeldScan) -> HeldSummary {
        let retrying = scan.causes.iter().filter(|cause| cause.goes_on());
        let paused =
            |kind: &'static str| scan.paused.iter().filter_map(move |it| it.strip_prefix(kind));
        let is_paused =
            |index: &usize| paused("queue/").any(|name| name == self.queues[*index].name);
        let bytes: i64 = scan.causes.iter().map(|cause| cause.bytes).sum();
        HeldSummary {
            due: self.routes.indexes(scan.event_types.iter().map(String::as_str)),
            held: self.routes.indexes(retrying.filter_map(|cause| cause.event_type.as_deref())),
            bytes: bytes.try_into().unwrap_or(0),
            paused_types: self.routes.indexes(paused("type/")),
            paused_queues: (0..self.queues.len()).filter(is_paused).collect(),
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
