use std::time::Duration;

use chrono::{NaiveDateTime, SecondsFormat};

use crate::event::{SpanIds, TraceParent, Tracing, hex};
use crate::store::{Emission, Hash, NewOutboxMessage, OutboxMessage};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outgoing {
    /// The idempotency key, which is the same for every attempt.
    pub key: Hash,
    pub emission: Emission,
    /// When the row was written (UTC).
    pub created_at: NaiveDateTime,
    /// The trace context to propagate to the target.
    pub traceparent: Option<TraceParent>,
}

impl From<NewOutboxMessage> for Outgoing {
    fn from(NewOutboxMessage { key, emission, created_at, .. }: NewOutboxMessage) -> Self {
        Self { key, emission, created_at, traceparent: None }
    }
}

impl From<(OutboxMessage, String)> for Outgoing {
    fn from((row, payload): (OutboxMessage, String)) -> Self {
        Self {
            key: row.message_key.try_into().unwrap_or_default(),
            emission: Emission {
                event_id: row.event_id,
                target: row.target,
                event_type: row.event_type,
                // Needed only to derive the key, which the row already has.
                emit_index: 0,
                ordering_key: row.ordering_key,
                payload,
                occurred_at: row.occurred_at,
                traceparent: row.traceparent,
            },
            created_at: row.created_at,
            traceparent: None,
        }
    }
}

impl Outgoing {
    /// The idempotency key as 32 hexadecimal digits.
    pub fn id(&self) -> String {
        hex(&self.key)
    }

    /// Joins the event's trace. If hapax records no span, the event's context is passed on
    /// unchanged.
    pub fn trace(&mut self, tracing: Option<&Tracing>) {
        let parent = self.emission.traceparent();
        let of_message =
            |tracing: &Tracing| tracing.of_message(&self.emission.event_id, parent, &self.key);
        let place = tracing.and_then(of_message);
        let own = |SpanIds { trace, span, .. }| TraceParent { trace, span, is_recorded: true };
        self.traceparent = place.map(own).or(parent);
    }

    /// Wraps the message in the native envelope, so that another hapax can apply it exactly once.
    pub fn as_event(&self) -> String {
        let Emission { event_type, payload, occurred_at, .. } = &self.emission;
        let quoted = |text: &str| serde_json::to_string(text).expect("a string always serializes");
        let occurred_at = occurred_at.map_or(String::new(), |time| {
            let time = time.and_utc().to_rfc3339_opts(SecondsFormat::AutoSi, true);
            format!("\"occurred_at\":\"{time}\",")
        });
        let traceparent = self.traceparent;
        let traceparent =
            traceparent.map_or(String::new(), |context| format!("\"traceparent\":\"{context}\","));
        format!(
            "{{\"event_id\":\"{}\",\"event_type\":{},{occurred_at}{traceparent}\"payload\":{payload}}}",
            self.id(),
            quoted(event_type)
        )
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    Sent,
    /// The attempt failed, and a retry may succeed.
    Transient {
        reason: String,
        /// The minimum delay before a retry, as requested by the target.
        wait: Duration,
        /// Whether other messages to this target would fail in the same way.
        is_target_wide: bool,
    },
    /// The target rejected the message, and a retry would not help.
    Permanent(String),
    /// The target no longer accepts any messages (HTTP 410).
    Gone(String),
}
