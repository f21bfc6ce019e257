//! From a message body to an [`Event`]: encoding, strict JSON, envelope, digest. No I/O, and any
//! bytes at all end in an event or in [`Malformed`].

mod body;
mod digest;
mod envelope;
pub mod json;
mod payload;
mod pointer;
mod time;
mod timestamp;
mod trace;
mod zone;

use std::sync::Arc;

use chrono::{DateTime, Utc};

pub use body::MAX_DECODED_BYTES;
pub(crate) use digest::canonical_number;
pub use digest::{Digest, hex};
pub(crate) use envelope::check_key;
pub use envelope::{Content, Decoder, Element, Envelope, MAX_ELEMENTS, Part};
pub use payload::Payload;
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
    /// The payload fields that `digest` leaves out.
    pub ignored_fields: Option<Arc<[Pointer]>>,
    /// The producer's trace, where the body says it.
    pub traceparent: Option<TraceParent>,
    /// The zone in which payload times without a zone are read.
    pub time_zone: Zone,
}

impl Event {
    /// The digests under which a copy of this event may have been claimed: the current one, and
    /// those from before each field was appended to `envelope.ignore`.
    pub fn digests(&self) -> impl Iterator<Item = Digest> {
        let ignored = self.ignored_fields.as_deref().unwrap_or_default();
        let earlier = (0..ignored.len()).filter_map(|count| {
            Digest::without(&ignored[..count], &self.event_type, &self.payload.json()).ok()
        });
        std::iter::once(self.digest).chain(earlier)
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
