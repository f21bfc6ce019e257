//! An in-memory CMQ server for development, drills and tests.

mod actions;
pub mod broker;
mod faults;
mod http;
pub mod queue;
mod response;
mod spec;

pub use broker::{Broker, Subscription};
pub use faults::Fault;
pub use http::{Emulator, EmulatorOptions};
pub use spec::{QueueSpec, TopicSpec};
