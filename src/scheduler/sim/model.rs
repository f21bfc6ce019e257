//! The parameters of a simulation, and the types shared by its parts.

use std::time::{Duration, Instant};

use crate::event::Position;
use crate::scheduler::types::{EventType, Message, Source};

pub const MESSAGE_BYTES: usize = 1_000;

pub type Event = u32;

#[derive(Clone)]
pub struct Plan {
    pub seed: u64,
    pub instances: usize,
    pub queues: usize,
    pub connections: usize,
    /// Round-trip time to the database.
    pub round_trip: Duration,
    pub visibility: Duration,
    /// The age at which a queue expires a message.
    pub retention: Duration,
    pub types: Vec<Workload>,
    pub faults: Faults,
    /// How old the backlog is at the start.
    pub backlog_age: Duration,
    pub max_messages: usize,
}

/// An event type and its producer. Fault frequencies mean one event in N; 0 disables the fault.
#[derive(Clone, Default)]
pub struct Workload {
    pub backlog: usize,
    /// Events sent per second.
    pub rate: f64,
    /// Time that each statement spends waiting, in addition to its CPU time.
    pub statement: Duration,
    pub fault: TableFault,
    /// Start and end of the table fault, in seconds.
    pub fault_period: (f64, f64),
    /// Frequency of events that fail permanently.
    pub rejected: u32,
    /// Frequency of events that crash the process.
    pub crashing: u32,
    /// Frequency of events that wait one second for a row lock and then fail.
    pub stuck: u32,
    /// Frequency of events whose first transaction never finishes.
    pub hanging: u32,
    /// Whether concurrent transactions deadlock, which aborts one of them after a second.
    pub has_hot_rows: bool,
    /// Frequency of events that arrive too early, and how long they keep failing.
    pub early: (u32, Duration),
}

#[derive(Clone, Copy, PartialEq, Default)]
pub enum TableFault {
    #[default]
    None,
    /// Each statement waits for a second, then fails.
    Locked,
    /// Each statement fails at once.
    Missing,
}

/// Frequencies mean one operation in N; 0 disables the fault.
#[derive(Clone, Copy, Default)]
pub struct Faults {
    pub lost_delete: u32,
    pub lost_commit_response: u32,
    pub failed_poll: u32,
    pub delivered_twice: u32,
    pub crash_interval: Option<Duration>,
    /// Start and end of a database outage, in seconds.
    pub down: (f64, f64),
}

pub struct EventRecord {
    pub position: Option<Position>,
    /// The event fails its guard until this other event is applied.
    pub predecessor: Option<Event>,
    pub event_type: usize,
    pub sent_at: Instant,
    pub received_at: Option<Instant>,
    pub deliveries: u32,
    pub is_deleted: bool,
    pub is_rejected: bool,
    pub crashes: bool,
    pub is_stuck: bool,
    /// Cleared by the first attempt.
    pub hangs: bool,
    /// Attempts before this time fail.
    pub applicable_at: Instant,
}

/// Identifies one run of an instance. Responses addressed to an earlier run are dropped.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Address {
    pub instance: usize,
    pub generation: u32,
}

pub fn new_message(
    event: Event,
    event_type: usize,
    source: Source,
    visible_at: Instant,
) -> Message<Event> {
    Message {
        source,
        event_type: EventType::Known(event_type),
        position: None,
        event_hash: u64::from(event),
        message_hash: u64::from(event),
        bytes: MESSAGE_BYTES,
        visible_at,
        deliveries: 1,
        has_failed: false,
        is_in_doubt: false,
        body: event,
    }
}
