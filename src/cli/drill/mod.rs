//! `hapax drill`: fault-injection tests against the user's database.

mod command;
mod harness;
mod scenarios;
mod worker;

pub use command::{DrillArgs, drill};
pub use worker::{WorkerArgs, worker};
