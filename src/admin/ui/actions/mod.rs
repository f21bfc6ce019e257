//! Operator actions. They call the same operations and store functions as the CLI.

pub mod command;
mod handler;
mod runner;

pub use handler::submit;
pub use runner::Outcome;
