//! Observations of the running service, and their export as metrics and traces.

mod observation;
mod traces;

pub use observation::{Observation, Observer};
pub use traces::Traces;
