//! The actors that move messages from CMQ into the database.
//!
//! ```text
//! CMQ ──> Receiver (per queue) ──> Router <──> Applier (per event type) ──> database
//! CMQ <── Acker (per queue) <───────┘ └──> HeldStore <──> held_message
//! ```
//!
//! The Router owns the [`Scheduler`](crate::scheduler::Scheduler), and with it every message in
//! memory. The Receivers, Appliers and Ackers execute its commands and report the results. If any
//! actor exits, the supervisor restarts all of them with the messages that were still unsettled.

// The event pipeline.
mod acker;
mod applier;
mod receiver;
mod router;

// Background actors.
mod purger;
mod relay;

// Supporting code.
mod delivery;
mod health;
mod held_rows;
mod held_store;
mod messages;
mod routes;
mod supervisor;
mod unsettled;
mod wiring;

pub use purger::{Purge, Purged};
pub use supervisor::{ActorState, SupervisorHandle};
#[cfg(feature = "internals")]
pub use supervisor::{ActorStatus, InjectedFault};
pub use unsettled::UnsettledMessages;
pub use wiring::{ActorDependencies, Actors, RELAY_CONNECTIONS, StatusHandle};
