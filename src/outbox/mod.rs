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

pub use budget::{MemoryPermit, TargetBudgets};
pub use emissions::{Emissions, message_key};
pub use message::{Outcome, Outgoing};
pub use target::{LONGEST_LEASE, Place, Target};
pub use transport::Transport;
pub use writer::{OutboxBatch, OutboxWriter};
