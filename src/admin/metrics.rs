//! Prometheus metrics. Names and units follow the Prometheus conventions: base units, `_total` for
//! counters (the encoder adds it), labels of few values.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt::{self, Write};
use std::sync::{Mutex, MutexGuard, PoisonError};

use prometheus_client::encoding::text::encode;
use prometheus_client::encoding::{EncodeLabelValue, LabelValueEncoder};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Metric, Registry, Unit};

use chrono::Utc;

use super::history::Counted;
use crate::actors::{ActorState, ActorStatus, View};
use crate::outcome::HoldReason;
use crate::store::HeldCause;
use crate::support::escape;
use crate::telemetry::Observation;

/// A label value. prometheus-client writes strings without escaping them.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Label(String);

impl Label {
    fn new(value: &str) -> Self {
        Self(value.to_owned())
    }
}

impl EncodeLabelValue for Label {
    fn encode(&self, encoder: &mut LabelValueEncoder<'_>) -> fmt::Result {
        encoder.write_str(&escape::label(&self.0))
    }
}

/// Names and values.
type Labels<const N: usize> = [(&'static str, Label); N];
type Counters<const N: usize = 1> = Family<Labels<N>, Counter>;
type Gauges = Family<Labels<1>, Gauge>;
type Histograms = Family<Labels<1>, Histogram>;

/// Each metric stands in one line: its name here, what it is, its name outside, and what it says.
macro_rules! metrics {
    ($($name:ident: $kind:ty = $make:ident($metric:literal, $help:literal);)*) => {
        /// What is counted and measured.
        pub struct Metrics {
            $($name: $kind,)*
            refusals: Mutex<HashMap<String, String>>,
            /// Parts that did not work at some time.
            troubled: Mutex<BTreeSet<String>>,
            registry: Registry,
        }

        impl Metrics {
            /// Metrics at zero.
            pub fn new() -> Self {
                let mut registry = Registry::with_prefix("hapax");
                Self {
                    $($name: $make(&mut registry, $metric, $help),)*
                    refusals: Mutex::default(),
                    troubled: Mutex::default(),
                    registry,
                }
            }
        }
    };
}

metrics! {
    deliveries: Counters = add("deliveries", "Messages received");
    empty_messages: Counters = add("empty_messages", "Messages whose envelope.split array was empty");
    polls: Counters = add("polls", "Receive requests that were answered");
    empty_polls: Counters = add("empty_polls", "Receive requests that brought nothing");
    failed_polls: Counters = add("failed_polls", "Receive requests that failed");
    deleted: Counters = add("deleted_messages", "Messages deleted from the queue");
    not_deleted: Counters = add("undeleted_messages", "Settled messages that could not be deleted");
    failed_deletes: Counters = add("failed_deletes", "Delete requests that failed");
    outcomes: Counters<2> = add("events", "Events by outcome");
    held: Counters<2> = add("held_messages", "Messages held, by reason");
    held_now: Gauges = add("held_messages_now", "Messages that are held, by reason");
    held_oldest_seconds: Gauges = add("held_message_oldest_age_seconds", "Time since the oldest held message was held first, by reason");
    held_again: Counters<2> = add("held_again", "Held messages that were taken and are held again, by reason");
    from_table: Counters = add("held_applied", "Held messages that were applied");
    held_retries: Counters = add("held_retries", "Retries of held messages, by outcome");
    in_flight: Gauges = add("in_flight_messages", "Messages of a queue that wait in memory");
    held_bytes: Gauge = add("held_bytes", "Bytes of held messages");
    purged_claims: Counters = add("purged_claims", "Claims deleted");
    horizon_seconds: Gauges = add("horizon_timestamp_seconds", "The de-duplication horizon, in seconds since 1970");
    batch_events: Histograms = events("batch_events", "Events a transaction");
    commit_seconds: Histograms = seconds("commit_duration", "From the begin of a transaction to its commit");
    settle_seconds: Histograms = seconds("receive_to_commit", "From the receipt of a message to the commit of its event");
    send_seconds: Histograms = seconds("write_to_send", "From the writing of a message of the outbox to the answer of its target");
    failed_sends: Counters = add("failed_sends", "Tries to send a message of the outbox that failed");
    outbox_waiting: Gauges = add("outbox_waiting_messages", "Messages of the outbox that wait to be sent, 10,000 at most");
    outbox_dead: Gauges = add("outbox_dead_messages", "Messages of the outbox that wait for a person, 10,000 at most");
    oldest_age: Gauges = add("oldest_message_age_seconds", "Age of the oldest message of the last poll that brought any");
    in_memory: Gauge = add("messages_in_memory", "Messages in memory that are neither applied nor held");
    waiting: Gauges = add("waiting_events", "Events that wait for a transaction");
    troubles: Gauges = add("trouble", "1 for each part that does not work, as /readyz says");
    closed: Gauges = add("closed_event_type", "1 while events of the type are held untried");
    frozen: Gauges = add("frozen_transactions", "Transactions that do not end; their connections are lost until they do");
    oldest_age_limit: Gauges = add("oldest_message_age_limit_seconds", "Age at which the queue drops a message (max_unacked_seconds)");
    pool_connections: Gauge = add("pool_connections", "Open database connections");
    pool_idle: Gauge = add("pool_idle_connections", "Idle database connections");
    wrong_tokens: Counter = add("wrong_tokens", "Wrong tokens");
    restarts: Counters = add("actor_restarts", "Restarts of an actor");
    running: Gauges = add("actor_running", "1 while an actor runs");
}

impl Metrics {
    /// Tells the age at which a queue drops a message.
    pub fn set_age_limit(&self, queue: &str, seconds: u32) {
        let of = [("queue", Label::new(queue))];
        self.oldest_age_limit.get_or_create(&of).set(seconds.into());
    }

    /// What was counted of a queue.
    pub fn counted(&self, queue: &str) -> Counted {
        let of = [("queue", Label::new(queue))];
        let count = |counters: &Counters| counters.get(&of).map_or(0, |found| found.get());
        Counted {
            received: count(&self.deliveries),
            settled: count(&self.deleted),
            polls: count(&self.polls),
            empty_polls: count(&self.empty_polls),
            oldest_age: self.oldest_age.get(&of).map_or(0, |found| found.get()),
        }
    }

    /// Why the last message to a target could not be sent, until one was.
    pub fn refusal(&self, target: &str) -> Option<String> {
        self.refusals().get(target).cloned()
    }

    fn refusals(&self) -> MutexGuard<'_, HashMap<String, String>> {
        self.refusals.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A function that counts an empty split message of a queue.
    pub fn empty_message_counter(&self) -> impl Fn(&str) + use<> {
        let counters = self.empty_messages.clone();
        move |queue| _ = counters.get_or_create(&[("queue", Label::new(queue))]).inc()
    }

    /// What counts wrong tokens.
    pub fn wrong_tokens(&self) -> Counter {
        self.wrong_tokens.clone()
    }

    /// How many events of a type were applied.
    pub fn applied(&self, event_type: &str) -> u64 {
        let of = [("event_type", Label::new(event_type)), ("outcome", Label::new("applied"))];
        self.outcomes.get(&of).map_or(0, |found| found.get())
    }

    /// Counts what happened.
    pub fn observe(&self, observation: &Observation<'_>) {
        let of = |queue: &str| [("queue", Label::new(queue))];
        match observation {
            Observation::Polled { queue, received, oldest_age } => {
                self.polls.get_or_create(&of(queue)).inc();
                self.deliveries.get_or_create(&of(queue)).inc_by(*received as u64);
                if *received == 0 {
                    self.empty_polls.get_or_create(&of(queue)).inc();
                }
                if let Some(age) = oldest_age {
                    self.oldest_age.get_or_create(&of(queue)).set(age.as_secs() as i64);
                }
            }
            Observation::PollFailed { queue, .. } => {
                _ = self.failed_polls.get_or_create(&of(queue)).inc();
            }
            Observation::Committed { event_type, events, took } => {
                let of = [("event_type", Label::new(event_type))];
                self.batch_events.get_or_create(&of).observe(*events as f64);
                self.commit_seconds.get_or_create(&of).observe(took.as_secs_f64());
            }
            Observation::Applied { event_type, waited, from_table, .. } => {
                let of = [("event_type", Label::new(event_type))];
                if *from_table {
                    self.from_table.get_or_create(&of).inc();
                    self.count_retry("applied");
                }
                self.settle_seconds.get_or_create(&of).observe(waited.as_secs_f64());
                self.count(event_type, "applied");
            }
            Observation::Duplicate { event_type, .. } => self.count(event_type, "duplicate"),
            Observation::Failed { event_type, .. } => self.count(event_type, "failed"),
            Observation::Held { queue, reason, .. } => {
                let of = [("queue", Label::new(queue)), ("reason", Label::new(reason.as_str()))];
                self.held.get_or_create(&of).inc();
            }
            Observation::HeldAgain { queue, reason, .. } => {
                let of = [("queue", Label::new(queue)), ("reason", Label::new(reason.as_str()))];
                self.held_again.get_or_create(&of).inc();
                self.count_retry(if reason.is_for_a_person() {
                    "quarantined"
                } else {
                    "postponed"
                });
            }
            Observation::Deleted { queue, .. } => {
                _ = self.deleted.get_or_create(&of(queue)).inc();
            }
            Observation::NotDeleted { queue, .. } => {
                _ = self.not_deleted.get_or_create(&of(queue)).inc();
            }
            Observation::DeleteFailed { queue, .. } => {
                _ = self.failed_deletes.get_or_create(&of(queue)).inc();
            }
            Observation::Sent { target, waited, .. } => {
                let of = [("target", Label::new(target))];
                self.send_seconds.get_or_create(&of).observe(waited.as_secs_f64());
                self.refusals().remove(*target);
            }
            Observation::NotSent { target, reason, .. } => {
                self.refusals().insert((*target).to_owned(), (*reason).to_owned());
                let of = [("target", Label::new(target))];
                self.failed_sends.get_or_create(&of).inc();
            }
            Observation::OutboxCounted { target, waiting, dead } => {
                let of = [("target", Label::new(target))];
                self.outbox_waiting.get_or_create(&of).set(*waiting as i64);
                self.outbox_dead.get_or_create(&of).set(*dead as i64);
            }
            Observation::HeldCounted { causes } => self.set_held(causes),
            Observation::Purged { event_type, horizon, claims } => {
                let of = [("event_type", Label::new(event_type))];
                self.purged_claims.get_or_create(&of).inc_by(*claims as u64);
                self.horizon_seconds.get_or_create(&of).set(horizon.and_utc().timestamp());
            }
        }
    }

    /// A reason of which nothing is held is told, too, as 0.
    fn set_held(&self, causes: &[HeldCause]) {
        let now = Utc::now().naive_utc();
        for reason in HoldReason::ALL {
            let of = [("reason", Label::new(reason.as_str()))];
            let found = || causes.iter().filter(|cause| cause.reason == reason.as_str());
            self.held_now.get_or_create(&of).set(found().map(|cause| cause.messages).sum());
            let age = found().map(|cause| (now - cause.first_held_at).num_seconds()).max();
            self.held_oldest_seconds.get_or_create(&of).set(age.unwrap_or(0));
        }
        self.held_bytes.set(causes.iter().map(|cause| cause.bytes).sum());
    }

    fn count(&self, event_type: &str, outcome: &'static str) {
        let of = [("event_type", Label::new(event_type)), ("outcome", Label::new(outcome))];
        self.outcomes.get_or_create(&of).inc();
    }

    fn count_retry(&self, outcome: &str) {
        self.held_retries.get_or_create(&[("outcome", Label::new(outcome))]).inc();
    }

    /// Records how many messages of each queue wait in memory.
    pub fn set_in_flight(&self, queues: &[String], view: &View) {
        for (queue, messages) in queues.iter().zip(&view.status.queues) {
            self.in_flight.get_or_create(&[("queue", Label::new(queue))]).set(*messages as i64);
        }
    }

    /// Tells which parts do not work, and that others work again.
    pub fn set_troubles(&self, troubles: &BTreeMap<String, String>) {
        let mut told = self.troubled.lock().unwrap_or_else(PoisonError::into_inner);
        told.extend(troubles.keys().cloned());
        for part in told.iter() {
            let does_not_work = i64::from(troubles.contains_key(part));
            self.troubles.get_or_create(&[("part", Label::new(part))]).set(does_not_work);
        }
    }

    /// The text of `/metrics`, with what is looked up at that time.
    pub fn render(
        &self,
        actors: &[ActorStatus],
        view: Option<&View>,
        event_types: &[String],
        pool: (u32, u32),
    ) -> String {
        if let Some(View { status, .. }) = view {
            self.in_memory.set(status.memory as i64);
            for (event_type, seen) in event_types.iter().zip(&status.types) {
                let of = [("event_type", Label::new(event_type))];
                self.waiting.get_or_create(&of).set(seen.waiting as i64);
                self.closed.get_or_create(&of).set(i64::from(seen.is_closed));
                self.frozen.get_or_create(&of).set(seen.frozen as i64);
            }
        }
        for ActorStatus { name, state, restarts, .. } in actors {
            let of = [("actor", Label::new(name))];
            let counter = self.restarts.get_or_create(&of);
            counter.inc_by(restarts.saturating_sub(counter.get()));
            let running = i64::from(*state == ActorState::Running);
            self.running.get_or_create(&of).set(running);
        }
        self.pool_connections.set(i64::from(pool.0));
        self.pool_idle.set(i64::from(pool.1));
        let mut text = String::new();
        encode(&mut text, &self.registry).expect("a String can always be written to");
        text
    }
}

fn add<M: Metric + Clone + Default>(registry: &mut Registry, name: &str, help: &str) -> M {
    let metric = M::default();
    registry.register(name, help, metric.clone());
    metric
}

fn events(registry: &mut Registry, name: &str, help: &str) -> Histograms {
    let empty = || Histogram::new(exponential_buckets(1.0, 2.0, 10));
    let metric = Histograms::new_with_constructor(empty);
    registry.register(name, help, metric.clone());
    metric
}

fn seconds(registry: &mut Registry, name: &str, help: &str) -> Histograms {
    let empty = || Histogram::new(exponential_buckets(0.001, 2.0, 16));
    let metric = Histograms::new_with_constructor(empty);
    registry.register_with_unit(name, help, Unit::Seconds, metric.clone());
    metric
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_metric_is_documented_and_no_other() {
        let registry = format!("{:?}", Metrics::new().registry);
        let names: Vec<&str> =
            registry.split("name: \"").skip(1).filter_map(|rest| rest.split('"').next()).collect();
        let page = include_str!("../../docs/operating.md");
        let rows = page.lines().filter(|line| line.starts_with("| `hapax_"));
        let cells = rows.filter_map(|line| line.split('|').nth(1));
        let documented: Vec<String> = cells
            .flat_map(|cell| cell.split(", "))
            .map(|name| name.trim().replace('`', ""))
            .collect();
        for name in &names {
            let forms = ["", "_total", "_seconds"].map(|end| format!("hapax_{name}{end}"));
            assert!(forms.iter().any(|form| documented.contains(form)), "{name}");
        }
        assert_eq!(documented.len(), names.len());
    }
}
