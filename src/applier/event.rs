use std::ops::Deref;

use chrono::{DateTime, SubsecRound, Utc};

use super::error::Error;
use crate::event::{self, MAX_EVENT_TYPE_BYTES, Malformed, Payload, TraceParent, check_key};
use crate::outbox::Emissions;
use crate::store::Emission;

/// The width of the outbox's ordering key column.
pub(super) const MAX_ORDERING_KEY_BYTES: usize = 255;

/// An event passed to an applier. It dereferences to its payload; use `event.payload.name` for a
/// payload field that has the same name as a field of the event.
#[derive(Debug, Clone, Copy)]
pub struct Event<'a, P> {
    /// The idempotency key.
    pub event_id: &'a str,
    /// The event's type.
    pub event_type: &'a str,
    /// When the event happened, according to the producer.
    pub occurred_at: Option<DateTime<Utc>>,
    /// The name of the source queue.
    pub queue: &'a str,
    /// The id of the CMQ message that carried the event.
    pub message_id: &'a str,
    /// The event's data.
    pub payload: P,
    traceparent: Option<TraceParent>,
    /// The default zone for payload times.
    pub(super) time_zone: event::Zone,
    pub(super) emissions: &'a Emissions,
}

/// An event whose payload has not been deserialized.
pub type RawEvent<'a> = Event<'a, &'a Payload>;

impl<P> Deref for Event<'_, P> {
    type Target = P;

    fn deref(&self) -> &P {
        &self.payload
    }
}

impl<'a, P> Event<'a, P> {
    pub(crate) fn with<Q>(self, payload: Q) -> Event<'a, Q> {
        let Self { event_id, event_type, occurred_at, queue, message_id, .. } = self;
        Event {
            event_id,
            event_type,
            occurred_at,
            queue,
            message_id,
            payload,
            traceparent: self.traceparent,
            time_zone: self.time_zone,
            emissions: self.emissions,
        }
    }

    /// Adds a message for a `[[target]]` to the outbox, in the event's transaction. After the
    /// commit it is delivered at least once, always with the same idempotency key. A queue or topic
    /// receives an event of `event_type`; an HTTP target receives the payload.
    ///
    /// Rolling back a nested transaction does not cancel the message, so emit after it succeeds.
    ///
    /// # Errors
    /// The payload cannot be serialized, or the event type is empty or longer than 255 bytes.
    pub fn emit(
        &self,
        target: &str,
        event_type: &str,
        payload: &impl serde::Serialize,
    ) -> Result<(), Error> {
        self.send((target, 0), event_type, None, serde_json::to_string(payload)?)
    }

    /// Like [`Self::emit`], but messages with the same ordering key are sent one at a time, in
    /// transaction order. An empty key means no ordering.
    ///
    /// # Errors
    /// The same as for [`Self::emit`], or the key is longer than 255 bytes.
    pub fn emit_in_order(
        &self,
        ordering_key: impl ToString,
        target: &str,
        event_type: &str,
        payload: &impl serde::Serialize,
    ) -> Result<(), Error> {
        let ordering_key = Some(ordering_key.to_string());
        self.send((target, 0), event_type, ordering_key, serde_json::to_string(payload)?)
    }

    pub(super) fn send(
        &self,
        (target, place): (&str, u16),
        event_type: &str,
        ordering_key: Option<String>,
        payload: String,
    ) -> Result<(), Error> {
        let ordering_key = ordering_key.filter(|key| !key.is_empty());
        let reject =
            |error: Malformed| Error::reject(format!("cannot emit to {target:?}: {error}"));
        check_key("event type", event_type, MAX_EVENT_TYPE_BYTES).map_err(reject)?;
        if let Some(key) = &ordering_key {
            check_key("ordering key", key, MAX_ORDERING_KEY_BYTES).map_err(reject)?;
        }
        let (event_id, target, event_type) =
            (self.event_id.to_owned(), target.to_owned(), event_type.to_owned());
        // Truncate to the database's precision, so that every attempt sends the same time.
        let occurred_at = self.occurred_at.map(|time| time.naive_utc().trunc_subsecs(6));
        self.emissions.add(Emission {
            event_id,
            target,
            event_type,
            emit_index: place,
            ordering_key,
            payload,
            occurred_at,
            traceparent: self.traceparent.map(|parent| parent.to_string()),
        });
        Ok(())
    }
}

impl<'a> RawEvent<'a> {
    pub(crate) fn new(
        event: &'a event::DecodedEvent,
        queue: &'a str,
        message_id: &'a str,
        emissions: &'a Emissions,
    ) -> Self {
        Self {
            event_id: &event.id,
            event_type: &event.event_type,
            occurred_at: event.occurred_at,
            queue,
            message_id,
            payload: &event.payload,
            traceparent: event.traceparent,
            time_zone: event.time_zone,
            emissions,
        }
    }
}
