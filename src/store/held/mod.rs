//! `held_message`: messages that wait for a retry or for operator action.

mod browse;
mod cause;
mod decision;
mod insert;
mod schedule;
mod update;

pub use browse::{
    HeldBrief, HeldFilter, HeldMessage, brief_held, find_by_hold_key, find_held, list_held,
    newest_of_cause, unknown_queues, with_copies,
};
pub use cause::{HeldCause, assign_causes, held_causes};
pub use decision::{Decision, HeldDecision, Operator, decide, decisions};
pub use insert::park;
pub use schedule::{
    Due, bring_back_held, compare_again, look, reset_retry_deadlines, schedule_some, take,
};
pub use update::{Locked, Renewal, lock, release, renew};
