//! `held_message`: messages that wait for a retry or for operator action.

mod browse;
mod cause;
mod decision;
mod insert;
mod ordering;
mod schedule;
mod update;

pub use browse::{
    HeldBrief, HeldFilter, HeldMessage, find_by_hold_key, find_held, held_with_copies, list_held,
    list_held_brief, newest_of_cause, unknown_queues,
};
pub use cause::{HeldCause, assign_causes, held_causes};
pub use decision::{Decision, HeldDecision, Operator, decisions, resolve_held};
pub use insert::hold_messages;
pub use ordering::{
    KeyLease, keep_wakeups, keys_with_retries, lease_by_key, set_position, wake_keys,
};
pub use schedule::{
    HeldScan, lease_due_held, recheck_held_copies, reset_far_future_held, reset_retry_deadlines,
    scan_held, schedule_cause_retries,
};
pub use update::{HeldUpdate, LockedHeld, delete_held, lock_held, update_held};
