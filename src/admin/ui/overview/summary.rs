//! The JSON form of the overview.

use schemars::JsonSchema;
use serde::Serialize;

use super::snapshot::{QueueState, Snapshot, Tables, TargetState};
use crate::admin::history::Trend;
use crate::admin::monitoring::HealthIssues;
use crate::store::PauseSubject;

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Overview")]
pub struct Summary {
    consumer: String,
    /// Why the service is still starting. Null once it is running.
    waits_for: Option<String>,
    troubles: HealthIssues,
    queues: Vec<Queue>,
    event_types: Vec<EventType>,
    targets: Vec<TargetSummary>,
    /// Null if the database is unavailable.
    held_messages: Option<i64>,
    /// The number of held messages that need operator action.
    held_for_a_person: Option<i64>,
}

#[derive(Serialize, JsonSchema)]
struct Queue {
    name: String,
    is_paused: bool,
    /// Averaged over the last minute.
    received_per_second: f64,
    settled_per_second: f64,
    /// Events waiting in memory.
    waiting: usize,
    oldest_age_seconds: i64,
    /// The age at which the queue expires a message.
    age_limit_seconds: u64,
    #[schemars(extend("enum" = ["unknown", "unpolled", "keeps_up", "catches_up", "falls_behind"]))]
    pace: &'static str,
    /// Estimated time until the backlog clears (`catches_up`) or messages expire (`falls_behind`).
    seconds_left: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
struct EventType {
    event_type: String,
    is_paused: bool,
    /// Whether the type is suspended or paused. Its events are then held without an attempt.
    is_closed: bool,
    /// Whether the type's ordered events have been failing for a minute without any success.
    is_blocked: bool,
    /// Events applied since the service started.
    applied: u64,
    waiting: usize,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Target")]
pub struct TargetSummary {
    name: String,
    /// Messages waiting to be sent.
    waiting: usize,
    /// Dead letters, which need operator action.
    for_a_person: usize,
}

impl From<&TargetState> for TargetSummary {
    fn from(target: &TargetState) -> Self {
        Self { name: target.name.clone(), waiting: target.waiting, for_a_person: target.dead }
    }
}

impl Queue {
    fn new(snapshot: &Snapshot, queue: &QueueState) -> Self {
        let (pace, seconds_left) = match queue.trend(snapshot) {
            Trend::Unknown => ("unknown", None),
            Trend::Unpolled => ("unpolled", None),
            Trend::KeepsUp => ("keeps_up", None),
            Trend::CatchesUp(left) => ("catches_up", Some(left.as_secs())),
            Trend::FallsBehind(left) => ("falls_behind", Some(left.as_secs())),
        };
        Self {
            name: queue.name.clone(),
            is_paused: snapshot.pause(&PauseSubject::Queue(queue.name.clone())).is_some(),
            received_per_second: queue.history.rate(|counts| counts.received),
            settled_per_second: queue.history.rate(|counts| counts.settled),
            waiting: queue.waiting,
            oldest_age_seconds: queue.oldest_age(),
            age_limit_seconds: queue.limit.as_secs(),
            pace,
            seconds_left,
        }
    }
}

impl Summary {
    pub fn new(snapshot: &Snapshot) -> Self {
        let event_types = snapshot.event_types.iter().map(|state| EventType {
            event_type: state.name.clone(),
            is_paused: snapshot.pause(&PauseSubject::EventType(state.name.clone())).is_some(),
            is_closed: state.is_suspended,
            is_blocked: state.is_blocked,
            applied: state.applied,
            waiting: state.waiting,
        });
        let held = |tables: &Tables| tables.causes.iter().map(|cause| cause.messages).sum::<i64>();
        Self {
            consumer: snapshot.consumer.clone(),
            waits_for: snapshot.startup_blocker.clone(),
            troubles: HealthIssues(snapshot.health_issues.clone()),
            queues: snapshot.queues.iter().map(|queue| Queue::new(snapshot, queue)).collect(),
            event_types: event_types.collect(),
            targets: snapshot.targets.iter().map(Into::into).collect(),
            held_messages: snapshot.tables().map(held),
            held_for_a_person: snapshot.tables().map(|_| snapshot.dead_letters()),
        }
    }
}
