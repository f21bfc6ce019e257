//! The scheduler's settings, inputs and commands. Queues and event types are identified by index.

use std::time::{Duration, Instant};

use crate::event::{OrderingKey, Position};
use crate::outcome::{HoldReason, SUSPECT_DELIVERIES, Verdict};

#[derive(Debug, Clone)]
pub struct Settings {
    pub queues: usize,
    /// Number of event types that have an applier in this process.
    pub event_types: usize,
    /// Event types that need one transaction per event.
    pub unbatched_types: Vec<usize>,
    /// Size of the connection pool: 1 on SQLite.
    pub connections: usize,
    /// The visibility timeout to assume until a poll reveals the real one.
    pub visibility: Duration,
    /// Maximum number of messages in memory, including those requested but not yet received.
    pub max_messages: usize,
    pub max_bytes: usize,
    /// Maximum total size of the messages in the held table.
    pub max_held_bytes: u64,
    /// How long a hold or lease query may run before its connection is considered hung.
    pub query_timeout: Duration,
    pub jitter_seed: u64,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            queues: 1,
            event_types: 1,
            unbatched_types: Vec::new(),
            connections: 8,
            visibility: Duration::from_secs(30),
            max_messages: 4_096,
            max_bytes: 64 << 20,
            max_held_bytes: 10 << 30,
            query_timeout: Duration::from_secs(120),
            jitter_seed: 0,
        }
    }
}

/// A message with the metadata needed to schedule it.
#[derive(Debug, Clone)]
pub struct Message<B> {
    pub source: Source,
    pub event_type: EventType,
    /// Hash of the event ID, used to keep copies of an event out of concurrent transactions.
    pub event_hash: u64,
    /// Set if the event has an ordering key.
    pub position: Option<Position>,
    /// Hash of the queue's message ID, which is stable across redeliveries.
    pub message_hash: u64,
    /// Size charged to the memory budget.
    pub bytes: usize,
    /// When the visibility timeout or lease expires, and the source may deliver the message again.
    pub visible_at: Instant,
    /// Deliveries without a recorded outcome, including this one. Starts at the queue's dequeue
    /// count; for a held message, each lease adds one to the stored count.
    pub deliveries: u32,
    /// Whether an earlier failure was traced to this message. Always false on receipt from a queue.
    pub has_failed: bool,
    /// Whether an earlier transaction ended prematurely. If so, the event's claim does not prove
    /// that it took effect.
    pub is_in_doubt: bool,
    /// Opaque to the scheduler.
    pub body: B,
}

impl<B> Message<B> {
    pub fn key(&self) -> Option<&OrderingKey> {
        self.position.as_ref().map(|position| &position.key)
    }

    /// Whether the event needs a transaction of its own. An ordered event that failed before is
    /// still batched, because it has usually just arrived ahead of its predecessor.
    pub fn runs_alone(&self) -> bool {
        let is_risky = if self.position.is_some() { self.is_in_doubt } else { self.has_failed };
        is_risky || self.deliveries >= SUSPECT_DELIVERIES
    }

    /// Whether both are deliveries of the same message.
    pub fn is_same(&self, other: &Self) -> bool {
        self.source == other.source && self.message_hash == other.message_hash
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    Queue(usize),
    /// The `held_message` table.
    Table,
}

/// Selects the applier for a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EventType {
    Known(usize),
    /// This instance has no applier for the type. Another instance may have one.
    Unknown,
    /// The message is deleted without being applied.
    Ignored,
    /// The body is not a valid event.
    Malformed,
}

/// I/O for the caller to perform. Each command is completed by one [`Input`], except that `Delete`
/// may be completed in parts.
///
/// All commands except `Poll` and `Delete` occupy one database connection. The scheduler never
/// issues more of them than there are connections.
#[derive(Debug)]
pub enum Command<B> {
    /// Receive up to `count` messages. Completed by `Polled` or `PollFailed`.
    Poll { queue: usize, count: usize },
    /// Apply messages in one transaction, which also deletes the held rows of applied and duplicate
    /// events. Completed by `BatchFinished`.
    Apply { batch: u64, event_type: usize, messages: Vec<Message<B>>, timeout: Duration },
    /// Delete messages from their queue. Completed by `Deleted` and `NotDeleted`.
    Delete { queue: usize, messages: Vec<Message<B>> },
    /// Insert or update held rows, scheduled by [`HoldReason::next_try`]. Completed by `Held`.
    Hold { messages: Vec<(Message<B>, HoldReason)> },
    /// Summarize the held table. During an outage, also probe whether the database accepts writes.
    /// Completed by `Scanned`.
    ScanHeld,
    /// Lease up to `count` due rows for at least `lease`. Expiry times are staggered, so that a
    /// message that crashes the process is not leased with the same rows again. Completed by
    /// `Leased`.
    LeaseHeld { event_type: usize, count: usize, lease: Duration },
    /// Completed by `Woken`.
    WakeHeld(Wake),
}

/// Makes the held events of the `committed` keys due. Then leases up to `count` due rows of the
/// `committed` and `rechecks` keys, except those of `suspended_types`.
#[derive(Debug)]
pub struct Wake {
    pub committed: Vec<OrderingKey>,
    pub rechecks: Vec<OrderingKey>,
    pub suspended_types: Vec<usize>,
    pub count: usize,
    pub lease: Duration,
}

/// A command's result or an external event. Messages are always handed back, even from a
/// transaction that failed or panicked.
#[derive(Debug)]
pub enum Input<B> {
    /// A poll succeeded, possibly with no messages. `visibility` is derived from the messages.
    Polled {
        queue: usize,
        messages: Vec<Message<B>>,
        visibility: Option<Duration>,
    },
    /// Messages left unsettled by a restart or reload.
    Recovered {
        messages: Vec<Message<B>>,
    },
    /// A poll failed. The queue must not be polled again for at least `wait`.
    PollFailed {
        queue: usize,
        wait: Duration,
    },
    /// A transaction finished. If a failure cannot be traced to one message, all unsettled messages
    /// have the same verdict.
    BatchFinished {
        batch: u64,
        messages: Vec<(Message<B>, Verdict)>,
    },
    Deleted {
        queue: usize,
        count: usize,
    },
    /// A delete failed. `abandoned` messages have unusable receipt handles; others are retried.
    NotDeleted {
        queue: usize,
        abandoned: usize,
    },
    /// `result` applies to all of the messages.
    Held {
        messages: Vec<(Message<B>, HoldReason)>,
        result: Result<(), HoldError>,
    },
    /// `summary` is `None` if the database is unavailable.
    Scanned {
        summary: Option<HeldSummary>,
    },
    /// `count` is the number requested. `messages` is `None` if the database is unavailable.
    Leased {
        event_type: usize,
        count: usize,
        messages: Option<Vec<Message<B>>>,
    },
    /// `messages` is `None` if the database is unavailable. The `remaining` keys may have more due
    /// rows than were leased.
    Woken {
        wake: Wake,
        messages: Option<Vec<Message<B>>>,
        remaining: Vec<OrderingKey>,
    },
    /// Stop polling, keep applying until `until`, then hold the remaining messages.
    Drain {
        until: Instant,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HoldError {
    /// The database refused to store at least one of the messages.
    Refused,
    Unavailable,
}

/// The state of the held table, and the pauses set by operators.
/// All lists are sorted.
#[derive(Debug, Clone, Default)]
pub struct HeldSummary {
    /// Event types that have due rows.
    pub due: Vec<usize>,
    /// Event types with rows that will be retried automatically.
    pub held: Vec<usize>,
    /// Approximate total size of all rows.
    pub bytes: u64,
    pub paused_types: Vec<usize>,
    pub paused_queues: Vec<usize>,
}
