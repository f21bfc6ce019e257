//! From a message body to an [`Event`]: encoding, strict JSON, envelope, digest. No I/O, and any
//! bytes at all end in an event or in [`Malformed`].

mod body;
mod digest;
mod envelope;
pub mod json;
mod pointer;
mod time;
mod timestamp;
mod trace;
mod zone;

use chrono::{DateTime, Utc};
use serde::de::DeserializeOwned;

#[cfg(feature = "cli")]
pub(crate) use body::decode;
pub(crate) use digest::canonical_number;
pub use digest::{Digest, hex};
pub(crate) use envelope::check_key;
pub use envelope::{Deviations, Envelope, EventIdPointers, Preset};
pub use pointer::{Pointer, PointerError, below};
pub use time::{EventTimeSource, parse_time};
pub use timestamp::{TimeError, TimeFormat, Timestamp, read_time};
pub use trace::{SpanPlace, TraceParent, Tracing};
pub use zone::{Zone, ZoneError};

/// Longest event id, in bytes: it is part of a primary key on every backend.
pub const MAX_EVENT_ID_BYTES: usize = 512;
/// Longest event type, in bytes.
pub const MAX_EVENT_TYPE_BYTES: usize = 255;

/// A business event as it is claimed, compared and applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// The idempotency key: compared byte by byte, 1 to 512 bytes.
    pub id: String,
    /// Selects the applier, 1 to 255 bytes.
    pub event_type: String,
    /// When the event happened, by the producer's word.
    pub occurred_at: Option<DateTime<Utc>>,
    /// The payload.
    pub payload: Payload,
    /// Of event type and payload; equal digests mean the same event.
    pub digest: Digest,
    /// The producer's trace, where the body says it.
    pub traceparent: Option<TraceParent>,
    /// The zone in which payload times without a zone are read.
    pub time_zone: Zone,
}

/// A payload as the JSON text that the producer sent, already known to be strict JSON.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Payload(String);

impl Payload {
    /// The payload in `text`.
    ///
    /// # Errors
    /// It is no strict JSON.
    pub fn new(text: &str) -> Result<Self, Malformed> {
        json::parse(text)?;
        Ok(Self(text.to_owned()))
    }

    /// The JSON text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Reads the payload into a type of the applier's.
    ///
    /// # Errors
    /// The payload does not fit the type.
    pub fn parse<T: DeserializeOwned>(&self) -> Result<T, serde_json::Error> {
        serde_json::from_str(&self.0)
    }

    /// The payload as a tree.
    pub fn json(&self) -> json::Json<'_> {
        json::parse(&self.0).expect("the payload was parsed before")
    }
}

/// Why a body is no event. Says what is wrong and where, never what the body contains.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Malformed(pub String);

impl Malformed {
    fn new(reason: impl Into<String>) -> Self {
        Self(reason.into())
    }
}
