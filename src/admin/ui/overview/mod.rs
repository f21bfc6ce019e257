//! The overview page: health issues, queues, event types and targets.

mod issues;
mod snapshot;
mod summary;
mod tables;
mod view;

pub use snapshot::Snapshot;
pub use summary::TargetSummary;
pub use view::show;
