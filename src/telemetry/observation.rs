//! Pipeline notifications for metrics, traces and user-supplied observers.

use std::sync::Arc;
use std::time::Duration;

use chrono::NaiveDateTime;

use crate::event::TraceParent;
use crate::outcome::HoldReason;
use crate::store::{Hash, HeldCause};

/// A notification from the pipeline. `event_id` is the idempotency key, and `message_id` is the ID
/// assigned by the queue. Strings named `reason`, `detail` or `why` are human-readable messages.
#[allow(missing_docs)]
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Observation<'a> {
    /// A poll succeeded. `oldest_age` is the time since its oldest message was enqueued.
    Polled { queue: &'a str, received: usize, oldest_age: Option<Duration> },
    /// A poll failed.
    PollFailed { queue: &'a str, reason: &'a str },
    /// A batch was committed, or contained only events that were already claimed.
    Committed { event_type: &'a str, events: usize, took: Duration },
    /// An event was committed. `waited` is the time it spent in memory, and `took` is the duration
    /// of its transaction. `from_table` is true if the message had been held.
    Applied {
        event_type: &'a str,
        event_id: &'a str,
        message_id: &'a str,
        queue: &'a str,
        waited: Duration,
        took: Duration,
        from_table: bool,
        traceparent: Option<TraceParent>,
    },
    /// The event was already committed, so nothing changed.
    Duplicate { event_type: &'a str, event_id: &'a str, message_id: &'a str },
    /// An attempt failed and was rolled back.
    Failed {
        event_type: &'a str,
        event_id: &'a str,
        message_id: &'a str,
        took: Duration,
        reason: &'a str,
        traceparent: Option<TraceParent>,
    },
    /// The message was written to `held_message`.
    Held { queue: &'a str, message_id: &'a str, reason: HoldReason, detail: &'a str },
    /// A held message was loaded for a retry and is held again, with or without an attempt.
    HeldAgain { queue: &'a str, message_id: &'a str, reason: HoldReason, detail: &'a str },
    /// The message was deleted from the queue.
    Deleted { queue: &'a str, message_id: &'a str },
    /// The message could not be deleted, so the queue will redeliver it.
    NotDeleted { queue: &'a str, message_id: &'a str, why: &'a str },
    /// The current counts of held messages, by cause.
    HeldCounted { causes: &'a [HeldCause] },
    /// Claims of events before the horizon (UTC) were deleted.
    Purged { event_type: &'a str, horizon: NaiveDateTime, claims: usize },
    /// An outbox message was sent. `waited` is the time since it was written, and `key` is its
    /// idempotency key.
    Sent {
        target: &'a str,
        event_id: &'a str,
        key: &'a Hash,
        waited: Duration,
        traceparent: Option<TraceParent>,
    },
    /// An outbox message was rejected by its target or could not be sent.
    NotSent {
        target: &'a str,
        event_id: &'a str,
        key: &'a Hash,
        reason: &'a str,
        traceparent: Option<TraceParent>,
    },
    /// The counts of a target's waiting messages and dead letters, each capped at 10,000.
    OutboxCounted { target: &'a str, waiting: usize, dead: usize },
    /// A delete request failed and will be retried.
    DeleteFailed { queue: &'a str, reason: &'a str },
}

/// A callback for observations. It runs on the actors' threads and must not block.
pub type Observer = Arc<dyn Fn(&Observation<'_>) + Send + Sync>;

/// An event that was claimed as skipped. This is not an [`Observation`], because a new variant
/// would break programs that match on that enum.
pub struct SkippedEvent<'a> {
    pub event_type: &'a str,
    pub event_id: &'a str,
    pub message_id: &'a str,
    pub reason: &'a str,
    pub from_table: bool,
}

pub type OnSkipped = Arc<dyn Fn(&SkippedEvent<'_>) + Send + Sync>;
