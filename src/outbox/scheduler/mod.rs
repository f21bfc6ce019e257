//! Decides which outbox messages to send next, and what to do with each result.
//!
//! The scheduler uses no I/O, clock, lock or channel. Every message in memory is leased to this
//! process. A message that cannot be sent within its lease is left in the table for any instance.

mod dispatch;
mod target_queue;
#[cfg(test)]
mod tests;
mod types;

pub use dispatch::RelayScheduler;
pub use types::{Command, Disposition, Input, Leased, Message, Order, Settings};
