//! The decoding pipeline from a message body to events, shared by all commands.
//!
//! The steps are: the program's own decoder, conversion to JSON (`body`), `decode` (`embedded`),
//! `split`, and extraction of each event's fields (`extract`).

mod decoder;
mod embedded;
mod example;
mod extract;
mod pipeline;
mod selector;
mod settings;
mod split;
#[cfg(test)]
mod tests;
mod validate;

pub use decoder::Decoder;
pub(crate) use extract::check_key;
pub use pipeline::{Content, Envelope, Part};
pub use split::Element;
#[cfg(feature = "internals")]
pub use split::MAX_ELEMENTS;
