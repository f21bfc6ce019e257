//! From received messages to settled ones: the actors and what passes between them.
//!
//! ```text
//! CMQ ──answer──> Receiver[queue] ──messages──> Router ──batch──> Applier[type] ── one transaction
//!                   ▲                               │▲ └─ verdicts ──┘
//!                   └────────── Poll ──────────────┤└── Keeper (no actor): held_message, a source like a queue
//! CMQ <──BatchDelete── Acker[queue] <── settled ───┘
//! ```
//! The Router owns everything that waits, in its [`mind`], which decides what is done next. The others
//! carry out what it says and tell what came of it; each [`Do`](mind::Do) is answered. If
//! one of them ends unexpectedly, all are started anew (see [`supervisor`]), and begin with what was
//! not settled (see `received`).

mod acker;
mod applier;
mod assembly;
mod delivery;
mod keeper;
mod purger;
mod received;
mod receiver;
mod relay;
mod router;
pub mod supervisor;

pub use assembly::{Actors, Parts, RELAY_CONNECTIONS, StatusHandle};
pub use delivery::Delivery;
pub use purger::{Purge, Purged};
pub use received::Received;
pub use router::{Router, View, Watch};
#[doc(hidden)]
pub use supervisor::InjectedFault;
pub use supervisor::{ActorState, ActorStatus, SupervisorHandle};
