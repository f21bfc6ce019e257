//! `outbox_message`: messages that appliers have emitted and that are not yet sent.

mod actions;
mod browse;
mod lease;
mod settle;

pub use actions::{discard_outgoing, retry_outgoing};
pub use browse::{
    OutboxFilter, OutboxMessage, count_outgoing, find_outgoing, list_outgoing, outgoing_by_key,
    unknown_targets,
};
pub use lease::{
    Lease, LeaseRequest, LeasedBatch, LeasedMessage, due_targets, lease_outgoing,
    reset_far_future_outgoing,
};
pub use settle::{
    Follower, MAX_SETTLED, Unsent, postpone_followers, release_followers, settle_outgoing,
};
