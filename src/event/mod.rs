//! Decodes message bodies into events, without I/O. Any input yields events or [`Malformed`].

mod body;
mod decoded;
mod digest;
mod envelope;
pub mod json;
mod malformed;
mod payload;
mod pointer;
mod time;
mod timestamp;
mod trace;
mod zone;

pub use body::MAX_DECODED_BYTES;
pub use decoded::{DecodedEvent, MAX_EVENT_ID_BYTES, MAX_EVENT_TYPE_BYTES};
pub(crate) use digest::canonical_number;
pub use digest::{Digest, hex};
pub(crate) use envelope::check_key;
pub use envelope::{Content, Decoder, Element, Envelope, MAX_ELEMENTS, Part};
pub use malformed::Malformed;
pub use payload::Payload;
pub use pointer::{Pointer, PointerError, child_pointer};
pub use time::{EventTimeSource, parse_time};
pub use timestamp::{TimeError, TimeFormat, Timestamp, read_time};
pub use trace::{SpanIds, TraceParent, Tracing};
pub use zone::{Zone, ZoneError};
