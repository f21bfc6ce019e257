//! Reads messages from event files and standard input, with size limits.

mod lines;
mod messages;
mod syntax;

pub use messages::{Message, Messages};
