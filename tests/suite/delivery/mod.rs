//! Every event is applied exactly once, or its message is held.

mod expiry;
mod held;
mod held_text;
mod once;
mod pipeline;
mod retention;
