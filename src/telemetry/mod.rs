//! Observations of the running service, and their export as metrics and traces.

mod metrics;
mod observation;
mod traces;

pub use metrics::{Metrics, QueueCounts};
pub use observation::{Observation, Observer, OnSkipped, SkippedEvent};
pub use traces::Traces;
