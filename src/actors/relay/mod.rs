//! The Relay actor, which sends committed outbox messages to their targets.

mod actor;
mod table;

pub use actor::{Committed, Finish, Relay};
pub use table::OutboxTable;
