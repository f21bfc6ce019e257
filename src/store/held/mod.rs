//! `held_message`: messages that are parked, for a while or for a person.

mod browse;
mod cause;
mod decision;
mod table;
pub(super) mod text;

use chrono::NaiveDateTime;
use diesel::prelude::*;

use super::schema::held_message;
pub use crate::outcome::{HoldReason, NextTry, SUSPECT_DELIVERIES};

pub use browse::{
    HeldBrief, HeldFilter, HeldMessage, brief_held, find_by_hold_key, find_held, list_held,
    newest_of_cause,
};
pub use cause::{HeldCause, held_causes};
pub use decision::{Decision, HeldDecision, Operator, decide, decide_unsent, decisions};
pub(super) use table::count_uncounted;
pub use table::{
    Due, Locked, Renewal, bring_back_held, compare_again, forget_failures, lock, look, park,
    release, renew, schedule_some, take, unknown_queues, with_copies,
};

/// Characters of a reason that are kept. MySQL's TEXT has room for 64 KiB, and a message whose reason did not fit could never be
/// held.
const MAX_DETAIL_CHARS: usize = 4_000;

/// A reason as the tables keep it: PostgreSQL's texts cannot hold NUL.
pub(super) fn shortened(detail: &str) -> String {
    detail.replace('\0', "\u{fffd}").chars().take(MAX_DETAIL_CHARS).collect()
}

/// A message to be held.
#[derive(Debug, Clone, Insertable)]
#[diesel(table_name = held_message)]
pub struct NewHeldMessage {
    /// Whose.
    pub consumer: String,
    /// The queue it came from.
    pub queue: String,
    /// Equal for copies of the same thing: they fold into one row. 32 bytes.
    pub hold_key: Vec<u8>,
    /// The message's id.
    pub message_id: String,
    /// The index of a split element.
    pub element: Option<i32>,
    /// The event's id, where one could be read.
    pub event_id: Option<String>,
    /// The event's type, where one could be read.
    pub event_type: Option<String>,
    /// As [`HoldReason::as_str`].
    pub reason: &'static str,
    /// The reason in a sentence.
    pub detail: String,
    /// The body, byte by byte as it was received; of a split element, its excerpt.
    pub body: Vec<u8>,
    /// When the producer sent it, UTC.
    pub enqueued_at: Option<NaiveDateTime>,
    /// UTC.
    pub first_held_at: NaiveDateTime,
    /// UTC.
    pub last_held_at: NaiveDateTime,
    /// Deliveries of which nobody saw the end.
    pub tries: i32,
    /// When it is tried again, UTC; without one it waits for a person.
    pub next_try: Option<NaiveDateTime>,
    /// When it first failed alone, UTC.
    pub failing_since: Option<NaiveDateTime>,
    /// Messages of it so far.
    pub copies: i64,
    /// Filled in by [`park`].
    pub cause: i64,
}
