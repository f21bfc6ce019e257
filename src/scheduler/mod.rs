//! Decides when messages are polled, applied, held and deleted.
//!
//! The scheduler is a state machine with no I/O, clock or locks. The caller passes each [`Input`]
//! to [`Scheduler::handle`] and then executes commands from [`Scheduler::next`] until there are
//! none. It must also call `next` at least once per [`TICK`].
//!
//! A message that cannot be applied promptly is written to `held_message` (the held table). Due
//! rows are leased from that table and scheduled like messages from a queue. A message is
//! *settled* once it is applied, held or ignored, and only then deleted from its queue.

mod admission;
mod batching;
mod budget;
mod completion;
mod contention;
mod database;
mod dispatch;
mod failures;
mod fair_queue;
mod hold_buffer;
mod lanes;
mod polling;
mod shards;
mod sharing;
#[cfg(test)]
mod sim;
mod state;
mod status;
#[cfg(test)]
mod tests;
mod timers;
mod type_index;
mod type_queue;
mod types;
mod wakeups;

pub use database::SCAN_TIMEOUT;
pub use shards::SHARDS;
pub use state::Scheduler;
pub use status::{Status, TypeStatus, Unready};
pub use timers::TICK;
pub use types::{
    Command, EventType, HeldSummary, HoldError, Input, Message, Settings, Source, Wake,
};
