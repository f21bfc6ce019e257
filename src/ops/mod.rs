//! Operator actions. They use the same transaction and deduplication as a normal delivery.

mod comparison;
mod correct;
mod difference;
mod discard;
pub mod json;
mod operations;
mod outcome;
mod reapply;
mod record;
mod retry;
mod split;
mod unsent;

pub use comparison::HeldComparison;
pub use difference::{Difference, MAX_DIFFERENCES};
pub use operations::Operations;
pub use outcome::{DiscardOutcome, RetryOutcome};
pub use reapply::ReapplyOutcome;
pub use record::{event_state, format_time, format_time_utc};
pub use unsent::unsent_messages;
