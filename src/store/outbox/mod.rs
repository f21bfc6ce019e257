//! `outbox_message`: messages that appliers have emitted and that are not yet sent.

mod actions;
mod browse;
mod lease;
mod settle;

pub use actions::{discard_outgoing, send_again};
pub use browse::{
    OutboxFilter, OutboxMessage, count_outgoing, list_outgoing, outgoing, outgoing_by_key,
    unknown_targets,
};
pub use lease::{
    Lease, Take, Taken, TakenMessage, bring_back_outgoing, due_targets, take_outgoing,
};
pub use settle::{Follower, MAX_SETTLED, Unsent, put_off, release_followers, settle_outgoing};
