//! Prometheus metrics. Names and units follow the Prometheus conventions: base units, `_total` for
//! counters (the encoder adds it) and low-cardinality labels.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt::{self, Write};
use std::sync::{Mutex, MutexGuard};

use prometheus_client::encoding::text::encode;
use prometheus_client::encoding::{EncodeLabelValue, LabelValueEncoder};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Metric, Registry, Unit};

use chrono::Utc;

use super::observation::{Observation, SkippedEvent};
use crate::outcome::HoldReason;
use crate::scheduler::Status;
use crate::store::HeldCause;
use crate::support::escape;
use crate::support::sync::lock;

/// A queue's counters since the service started.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct QueueCounts {
    pub received: u64,
    /// Messages deleted from the queue after being settled or held.
    pub settled: u64,
    /// Successful polls, including empty ones.
    pub polls: u64,
    pub empty_polls: u64,
    /// Age in seconds of the oldest message in the last non-empty poll.
    pub oldest_age: i64,
}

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

type Labels<const N: usize> = [(&'static str, Label); N];
type Counters<const N: usize = 1> = Family<Labels<N>, Counter>;
type Gauges = Family<Labels<1>, Gauge>;
type Histograms = Family<Labels<1>, Histogram>;

/// Declares `Metrics`. Each entry has the form `field: Type = register_fn(name, help)`.
macro_rules! metrics {
    ($($name:ident: $kind:ty = $make:ident($metric:literal, $help:literal);)*) => {
        pub struct Metrics {
            $($name: $kind,)*
            send_errors: Mutex<HashMap<String, String>>,
            /// Components that have ever been unhealthy. Their gauges return to 0 on recovery.
            reported_components: Mutex<BTreeSet<String>>,
            registry: Registry,
        }

        impl Metrics {
            pub fn new() -> Self {
                let mut registry = Registry::with_prefix("hapax");
                Self {
                    $($name: $make(&mut registry, $metric, $help),)*
                    send_errors: Mutex::default(),
                    reported_components: Mutex::default(),
                    registry,
                }
            }
        }
    };
}

metrics! {
    deliveries: Counters = add("deliveries", "Messages received");
    empty_messages: Counters = add("empty_messages",
        "Messages whose envelope.split array was empty");
    polls: Counters = add("polls", "Successful receive requests");
    empty_polls: Counters = add("empty_polls", "Receive requests that returned no messages");
    failed_polls: Counters = add("failed_polls", "Receive requests that failed");
    deleted: Counters = add("deleted_messages", "Messages deleted from the queue");
    not_deleted: Counters = add("undeleted_messages", "Settled messages that could not be deleted");
    failed_deletes: Counters = add("failed_deletes", "Delete requests that failed");
    outcomes: Counters<2> = add("events", "Events by outcome");
    held: Counters<2> = add("held_messages", "Messages held, by reason");
    held_now: Gauges = add("held_messages_now", "Messages currently held, by reason");
    held_oldest_seconds: Gauges = add("held_message_oldest_age_seconds",
        "Time since the oldest held message was first held, by reason");
    held_again: Counters<2> = add("held_again",
        "Held messages that were loaded for a retry and held again, by reason");
    from_table: Counters = add("held_applied", "Held messages that were applied");
    held_retries: Counters = add("held_retries", "Retries of held messages, by outcome");
    in_flight: Gauges = add("in_flight_messages", "Messages waiting in memory, by queue");
    held_bytes: Gauge = add("held_bytes", "Total size of held messages in bytes");
    purged_claims: Counters = add("purged_claims", "Claims purged after their retention period");
    horizon_seconds: Gauges = add("horizon_timestamp_seconds",
        "Start of the deduplication window, as a Unix timestamp");
    batch_events: Histograms = size_histogram("batch_events", "Events per transaction");
    commit_seconds: Histograms = time_histogram("commit_duration",
        "Time from the start of a transaction to its commit");
    settle_seconds: Histograms = time_histogram("receive_to_commit",
        "Time from receiving a message to committing its event");
    send_seconds: Histograms = time_histogram("write_to_send",
        "Time from writing an outbox message to its acceptance by the target");
    failed_sends: Counters = add("failed_sends", "Failed attempts to send an outbox message");
    outbox_waiting: Gauges = add("outbox_waiting_messages",
        "Outbox messages waiting to be sent, capped at 10,000");
    outbox_dead: Gauges = add("outbox_dead_messages",
        "Outbox dead letters, which need operator action, capped at 10,000");
    oldest_age: Gauges = add("oldest_message_age_seconds",
        "Age of the oldest message in the last non-empty poll");
    in_memory: Gauge = add("messages_in_memory",
        "Messages in memory that are neither applied nor held");
    waiting: Gauges = add("waiting_events", "Events waiting for a transaction");
    health_issues: Gauges = add("trouble",
        "1 while /readyz reports a health issue for the component");
    suspended: Gauges = add("closed_event_type",
        "1 while the event type is suspended (circuit breaker open) or paused");
    blocked: Gauges = add("blocked_event_type",
        "1 while the event type's ordered events keep failing and none succeeds");
    hung: Gauges = add("frozen_transactions",
        "Hung transactions, each of which occupies a connection until it ends");
    oldest_age_limit: Gauges = add("oldest_message_age_limit_seconds",
        "Age at which the queue expires a message (max_unacked)");
    pool_connections: Gauge = add("pool_connections", "Open database connections");
    pool_idle: Gauge = add("pool_idle_connections", "Idle database connections");
    auth_failures: Counter = add("wrong_tokens",
        "Authentication failures caused by an invalid token");
    restarts: Counters = add("actor_restarts", "Actor restarts");
    running: Gauges = add("actor_running", "1 while the actor is running");
}

impl Metrics {
    pub fn set_age_limit(&self, queue: &str, seconds: u32) {
        let labels = [("queue", Label::new(queue))];
        self.oldest_age_limit.get_or_create(&labels).set(seconds.into());
    }

    pub fn queue_counts(&self, queue: &str) -> QueueCounts {
        let labels = [("queue", Label::new(queue))];
        let count = |counters: &Counters| counters.get(&labels).map_or(0, |metric| metric.get());
        QueueCounts {
            received: count(&self.deliveries),
            settled: count(&self.deleted),
            polls: count(&self.polls),
            empty_polls: count(&self.empty_polls),
            oldest_age: self.oldest_age.get(&labels).map_or(0, |metric| metric.get()),
        }
    }

    /// The last error from sending to `target`. A successful send clears it.
    pub fn send_error(&self, target: &str) -> Option<String> {
        self.send_errors().get(target).cloned()
    }

    fn send_errors(&self) -> MutexGuard<'_, HashMap<String, String>> {
        lock(&self.send_errors)
    }

    pub fn empty_message_counter(&self) -> impl Fn(&str) + use<> {
        let counters = self.empty_messages.clone();
        move |queue| _ = counters.get_or_create(&[("queue", Label::new(queue))]).inc()
    }

    pub fn count_skipped(&self, event: &SkippedEvent<'_>) {
        self.count(event.event_type, "skipped");
        if event.from_table {
            self.count_retry("skipped");
        }
    }

    pub fn auth_failures(&self) -> Counter {
        self.auth_failures.clone()
    }

    pub fn applied(&self, event_type: &str) -> u64 {
        let labels = [("event_type", Label::new(event_type)), ("outcome", Label::new("applied"))];
        self.outcomes.get(&labels).map_or(0, |metric| metric.get())
    }

    pub fn observe(&self, observation: &Observation<'_>) {
        let labels = |queue: &str| [("queue", Label::new(queue))];
        match observation {
            Observation::Polled { queue, received, oldest_age } => {
                self.polls.get_or_create(&labels(queue)).inc();
                self.deliveries.get_or_create(&labels(queue)).inc_by(*received as u64);
                if *received == 0 {
                    self.empty_polls.get_or_create(&labels(queue)).inc();
                }
                if let Some(age) = oldest_age {
                    self.oldest_age.get_or_create(&labels(queue)).set(age.as_secs() as i64);
                }
            }
            Observation::PollFailed { queue, .. } => {
                _ = self.failed_polls.get_or_create(&labels(queue)).inc();
            }
            Observation::Committed { event_type, events, took } => {
                let labels = [("event_type", Label::new(event_type))];
                self.batch_events.get_or_create(&labels).observe(*events as f64);
                self.commit_seconds.get_or_create(&labels).observe(took.as_secs_f64());
            }
            Observation::Applied { event_type, waited, from_table, .. } => {
                let labels = [("event_type", Label::new(event_type))];
                if *from_table {
                    self.from_table.get_or_create(&labels).inc();
                    self.count_retry("applied");
                }
                self.settle_seconds.get_or_create(&labels).observe(waited.as_secs_f64());
                self.count(event_type, "applied");
            }
            Observation::Duplicate { event_type, .. } => self.count(event_type, "duplicate"),
            Observation::Failed { event_type, .. } => self.count(event_type, "failed"),
            Observation::Held { queue, reason, .. } => {
                let labels =
                    [("queue", Label::new(queue)), ("reason", Label::new(reason.as_str()))];
                self.held.get_or_create(&labels).inc();
            }
            Observation::HeldAgain { queue, reason, .. } => {
                let labels =
                    [("queue", Label::new(queue)), ("reason", Label::new(reason.as_str()))];
                self.held_again.get_or_create(&labels).inc();
                self.count_retry(if reason.is_for_a_person() {
                    "quarantined"
                } else {
                    "postponed"
                });
            }
            Observation::Deleted { queue, .. } => {
                _ = self.deleted.get_or_create(&labels(queue)).inc();
            }
            Observation::NotDeleted { queue, .. } => {
                _ = self.not_deleted.get_or_create(&labels(queue)).inc();
            }
            Observation::DeleteFailed { queue, .. } => {
                _ = self.failed_deletes.get_or_create(&labels(queue)).inc();
            }
            Observation::Sent { target, waited, .. } => {
                let labels = [("target", Label::new(target))];
                self.send_seconds.get_or_create(&labels).observe(waited.as_secs_f64());
                self.send_errors().remove(*target);
            }
            Observation::NotSent { target, reason, .. } => {
                self.send_errors().insert((*target).to_owned(), (*reason).to_owned());
                let labels = [("target", Label::new(target))];
                self.failed_sends.get_or_create(&labels).inc();
            }
            Observation::OutboxCounted { target, waiting, dead } => {
                let labels = [("target", Label::new(target))];
                self.outbox_waiting.get_or_create(&labels).set(*waiting as i64);
                self.outbox_dead.get_or_create(&labels).set(*dead as i64);
            }
            Observation::HeldCounted { causes } => self.set_held(causes),
            Observation::Purged { event_type, horizon, claims } => {
                let labels = [("event_type", Label::new(event_type))];
                self.purged_claims.get_or_create(&labels).inc_by(*claims as u64);
                self.horizon_seconds.get_or_create(&labels).set(horizon.and_utc().timestamp());
            }
        }
    }

    /// Reports 0 for reasons that have no held messages.
    fn set_held(&self, causes: &[HeldCause]) {
        let now = Utc::now().naive_utc();
        for reason in HoldReason::ALL {
            let labels = [("reason", Label::new(reason.as_str()))];
            let matching = || causes.iter().filter(|cause| cause.reason == reason.as_str());
            self.held_now.get_or_create(&labels).set(matching().map(|cause| cause.messages).sum());
            let age = matching().map(|cause| (now - cause.first_held_at).num_seconds()).max();
            self.held_oldest_seconds.get_or_create(&labels).set(age.unwrap_or(0));
        }
        self.held_bytes.set(causes.iter().map(|cause| cause.bytes).sum());
    }

    fn count(&self, event_type: &str, outcome: &'static str) {
        let labels = [("event_type", Label::new(event_type)), ("outcome", Label::new(outcome))];
        self.outcomes.get_or_create(&labels).inc();
    }

    fn count_retry(&self, outcome: &str) {
        self.held_retries.get_or_create(&[("outcome", Label::new(outcome))]).inc();
    }

    /// `queues` and `event_types` must be in the scheduler's order.
    pub fn set_scheduler(&self, queues: &[String], event_types: &[String], status: &Status) {
        self.in_memory.set(status.in_memory as i64);
        for (queue, messages) in queues.iter().zip(&status.queues) {
            self.in_flight.get_or_create(&[("queue", Label::new(queue))]).set(*messages as i64);
        }
        for (event_type, status) in event_types.iter().zip(&status.types) {
            let labels = [("event_type", Label::new(event_type))];
            self.waiting.get_or_create(&labels).set(status.waiting as i64);
            self.suspended.get_or_create(&labels).set(i64::from(status.is_suspended));
            self.blocked.get_or_create(&labels).set(i64::from(status.is_blocked));
            self.hung.get_or_create(&labels).set(status.hung as i64);
        }
    }

    pub fn set_health_issues(&self, health_issues: &BTreeMap<String, String>) {
        let mut reported = lock(&self.reported_components);
        reported.extend(health_issues.keys().cloned());
        for component in reported.iter() {
            let is_unhealthy = i64::from(health_issues.contains_key(component));
            self.health_issues.get_or_create(&[("part", Label::new(component))]).set(is_unhealthy);
        }
    }

    pub fn set_actor(&self, name: &str, restarts: u64, is_running: bool) {
        let labels = [("actor", Label::new(name))];
        let counter = self.restarts.get_or_create(&labels);
        counter.inc_by(restarts.saturating_sub(counter.get()));
        self.running.get_or_create(&labels).set(is_running.into());
    }

    pub fn set_pool(&self, (open, idle): (u32, u32)) {
        self.pool_connections.set(open.into());
        self.pool_idle.set(idle.into());
    }

    pub fn render(&self) -> String {
        let mut text = String::new();
        encode(&mut text, &self.registry).expect("writing to a String cannot fail");
        text
    }
}

fn add<M: Metric + Clone + Default>(registry: &mut Registry, name: &str, help: &str) -> M {
    let metric = M::default();
    registry.register(name, help, metric.clone());
    metric
}

fn size_histogram(registry: &mut Registry, name: &str, help: &str) -> Histograms {
    let empty = || Histogram::new(exponential_buckets(1.0, 2.0, 10));
    let metric = Histograms::new_with_constructor(empty);
    registry.register(name, help, metric.clone());
    metric
}

fn time_histogram(registry: &mut Registry, name: &str, help: &str) -> Histograms {
    let empty = || Histogram::new(exponential_buckets(0.001, 2.0, 16));
    let metric = Histograms::new_with_constructor(empty);
    registry.register_with_unit(name, help, Unit::Seconds, metric.clone());
    metric
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_docs_list_exactly_the_registered_metrics() {
        let registry = format!("{:?}", Metrics::new().registry);
        let names: Vec<&str> =
            registry.split("name: \"").skip(1).filter_map(|rest| rest.split('"').next()).collect();
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/monitoring.md");
        let page = std::fs::read_to_string(path).unwrap();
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
