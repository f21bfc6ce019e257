use std::time::Duration;

use chrono::NaiveDateTime;

use super::claim::Hash;
use crate::event::TraceParent;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Emission {
    pub event_id: String,
    pub target: String,
    /// The type of the outgoing message, not of the source event.
    pub event_type: String,
    /// The index among the applier's `[[applier.emit]]` entries for this target. Part of the
    /// message key.
    pub emit_index: u16,
    /// Messages with the same ordering key are sent sequentially.
    pub ordering_key: Option<String>,
    /// JSON text.
    pub payload: String,
    /// The source event's time, as reported by its producer.
    pub occurred_at: Option<NaiveDateTime>,
    /// Copied from the source event.
    pub traceparent: Option<String>,
}

impl Emission {
    pub fn traceparent(&self) -> Option<TraceParent> {
        self.traceparent.as_ref()?.parse().ok()
    }
}

/// A message to be sent once its transaction is committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewOutboxMessage {
    /// The idempotency key, which is the same on every attempt.
    pub key: Hash,
    pub emission: Emission,
    pub created_at: NaiveDateTime,
    /// How long the inserting instance has the exclusive right to send the message.
    pub lease: Duration,
}
