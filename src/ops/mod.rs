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

pub use comparison::Beside;
pub use difference::{Difference, MAX_DIFFERENCES};
pub use operations::Operations;
pub use outcome::{Settlement, Tried};
pub use reapply::Again;
pub use record::{state, time, time_utc};
pub use unsent::unsent;
