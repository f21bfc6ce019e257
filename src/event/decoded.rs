use std::sync::Arc;

use chrono::{DateTime, Utc};

use super::digest::Digest;
use super::payload::Payload;
use super::pointer::Pointer;
use super::trace::TraceParent;
use super::zone::Zone;

/// The id is indexed, so it must fit the key size limit of every backend.
pub const MAX_EVENT_ID_BYTES: usize = 512;
pub const MAX_EVENT_TYPE_BYTES: usize = 255;

/// An event that owns its data. Appliers get a borrowed view of it, `hapax::Event`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DecodedEvent {
    /// The idempotency key: compared byte by byte, 1 to 512 bytes.
    pub id: String,
    /// The event type (1 to 255 bytes), which selects the applier.
    pub event_type: String,
    /// When the event happened, according to the producer.
    pub occurred_at: Option<DateTime<Utc>>,
    pub payload: Payload,
    /// Distinguishes a duplicate from a conflicting event with the same id.
    pub digest: Digest,
    /// The payload fields that `digest` leaves out.
    pub ignored_fields: Option<Arc<[Pointer]>>,
    pub traceparent: Option<TraceParent>,
    /// The default zone for payload times.
    pub time_zone: Zone,
}

impl DecodedEvent {
    /// The current digest, plus one for each earlier version of the `envelope.ignore` list.
    pub fn digests(&self) -> impl Iterator<Item = Digest> {
        let ignored = self.ignored_fields.as_deref().unwrap_or_default();
        let earlier = (0..ignored.len()).filter_map(|count| {
            Digest::without(&ignored[..count], &self.event_type, &self.payload.json()).ok()
        });
        std::iter::once(self.digest).chain(earlier)
    }
}
