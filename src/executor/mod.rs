//! Applies a batch of events in one transaction: claim, deduplicate, apply, commit.

mod batch;
mod batch_executor;
mod dedup;
mod failure;
mod horizon;
mod input;
mod overrides;
mod skip;
mod transaction;

pub use crate::outcome::Verdict;
pub use batch::apply_batch;
pub use batch_executor::{BatchExecutor, executors};
pub use dedup::{claim_in_doubt, has_payload, matches_digest, new_claim, short_digest};
pub use failure::EventOutcome;
pub use input::{Candidate, Correction, HeldSource, ReapplyRequest};
pub use overrides::HAS_UNSENT_MESSAGES;
pub use skip::is_skipped;
