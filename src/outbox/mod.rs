//! The transactional outbox. Messages that an applier emits are written in the event's transaction.
//! After the commit they are sent, and retried until the target accepts them.

mod budget;
mod emissions;
mod http;
mod message;
pub(crate) mod scheduler;
mod target;
mod transport;
mod writer;

pub(crate) use budget::{MemoryPermit, TargetBudgets};
pub(crate) use emissions::{Emissions, message_key};
pub(crate) use message::{Outcome, Outgoing};
pub(crate) use target::LONGEST_LEASE;
pub use target::{Place, Target};
pub(crate) use transport::Transport;
pub(crate) use writer::{OutboxBatch, OutboxWriter};
