//! Parsing message bodies into events.

mod envelope;
mod fuzzing;
mod time_formats;
