//! Observations of the running service, and their export as metrics and traces.

mod metrics;
mod observation;
mod traces;

pub use metrics::{Metrics, QueueCounts};
pub use observation::{Observation, Observer};
pub use traces::Traces;
