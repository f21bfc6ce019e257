//! Decodes message bodies into events, without I/O. Any input yields events or [`Malformed`].

mod body;
pub(crate) mod decoded;
pub(crate) mod digest;
pub(crate) mod envelope;
pub(crate) mod json;
mod malformed;
mod payload;
mod pointer;
mod position;
mod time;
pub(crate) mod timestamp;
mod trace;
mod zone;

pub(crate) use decoded::{DecodedEvent, MAX_EVENT_TYPE_BYTES};
pub(crate) use digest::canonical_number;
pub(crate) use digest::{Digest, hex};
pub use envelope::Envelope;
pub(crate) use envelope::check_key;
pub(crate) use envelope::{Content, Decoder, Element, Part};
pub use malformed::Malformed;
pub(crate) use payload::Payload;
pub(crate) use pointer::child_pointer;
pub use pointer::{Pointer, PointerError};
pub(crate) use position::{OrderingKey, Position, Rank};
pub use time::EventTimeSource;
pub(crate) use timestamp::{TimeError, TimeFormat, Timestamp, read_time};
pub use trace::TraceParent;
pub(crate) use trace::{SpanIds, Tracing};
pub use zone::{Zone, ZoneError};
