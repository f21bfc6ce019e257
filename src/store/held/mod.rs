//! `held_message`: messages that are parked, for a while or for a person.

mod browse;
mod cause;
mod decision;
mod table;
pub(super) mod text;

use chrono::NaiveDateTime;
use diesel::prelude::*;

use super::schema::held_message;

pub use browse::{
    HeldBrief, HeldFilter, HeldMessage, brief_held, find_by_hold_key, find_held, list_held,
    newest_of_cause,
};
pub use cause::{HeldCause, held_causes};
pub use decision::{Decision, HeldDecision, Person, decide, decide_unsent, decisions};
pub(super) use table::count_uncounted;
pub use table::{
    Due, Locked, Renewal, SUSPECT_DELIVERIES, bring_back_held, compare_again, forget_failures,
    lock, look, park, release, renew, schedule_some, take, unknown_queues, with_copies,
};

/// Characters of a reason that are kept. MySQL's TEXT has room for 64 KiB, and a message whose reason did not fit could never be
/// held.
const MAX_DETAIL_CHARS: usize = 4_000;

/// A reason as the tables keep it: PostgreSQL's texts cannot hold NUL.
pub(super) fn shortened(detail: &str) -> String {
    detail.replace('\0', "\u{fffd}").chars().take(MAX_DETAIL_CHARS).collect()
}

/// Why a message is held.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum HoldReason {
    /// The body is no event.
    Malformed,
    /// The event id was applied before with another payload.
    Conflict,
    /// The applier or the schema refused it for good.
    Rejected,
    /// It is older than the de-duplication horizon.
    PastHorizon,
    /// A statement of its applier ended the transaction: whether it took effect is not known.
    Unclear,
    /// A person has corrected its payload, and that has not worked yet: nobody applies it as it is.
    InHand,
    /// It failed for as long as it may.
    GivenUp,
    /// It failed, and is tried again.
    Failing,
    /// No applier here has its event type; another instance may.
    UnknownType,
    /// The last events of its type failed: it was not tried yet.
    TypeClosed,
    /// A person has paused its type: it was not tried yet.
    Paused,
    /// Its type has more events than it can apply in time.
    Crowded,
    /// It was delivered so often that it may be what ends the process.
    Suspect,
    /// The service ended before its turn came.
    Drained,
}

impl HoldReason {
    /// All reasons.
    pub const ALL: [Self; 14] = [
        Self::Malformed,
        Self::Conflict,
        Self::Rejected,
        Self::PastHorizon,
        Self::Unclear,
        Self::InHand,
        Self::GivenUp,
        Self::Failing,
        Self::UnknownType,
        Self::TypeClosed,
        Self::Paused,
        Self::Crowded,
        Self::Suspect,
        Self::Drained,
    ];

    /// The reason of this name in the column `reason`.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|reason| reason.as_str() == name)
    }

    /// When a message that is held for this reason is tried again.
    pub fn next_try(self) -> NextTry {
        match self {
            Self::Rejected | Self::GivenUp => NextTry::ByPerson,
            _ if self.needs_word() => NextTry::ByPerson,
            Self::Failing => NextTry::AfterPause,
            _ => NextTry::AtOnce,
        }
    }

    /// Whether a person has to say more than that it is to be tried again: as it is that changes nothing, or does harm.
    pub fn needs_word(self) -> bool {
        use HoldReason::{Conflict, InHand, Malformed, PastHorizon, Unclear};
        matches!(self, Conflict | InHand | Malformed | PastHorizon | Unclear)
    }

    /// Whether no waiting mends it.
    pub fn is_for_a_person(self) -> bool {
        self.next_try() == NextTry::ByPerson
    }

    /// The value of the column `reason`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Malformed => "malformed",
            Self::Conflict => "conflict",
            Self::Rejected => "rejected",
            Self::PastHorizon => "past_horizon",
            Self::Unclear => "unclear",
            Self::InHand => "in_hand",
            Self::GivenUp => "given_up",
            Self::Failing => "failing",
            Self::UnknownType => "unknown_type",
            Self::TypeClosed => "type_closed",
            Self::Paused => "paused",
            Self::Crowded => "crowded",
            Self::Suspect => "suspect",
            Self::Drained => "drained",
        }
    }
}

/// When a held message is tried again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NextTry {
    /// As soon as somebody takes it.
    AtOnce,
    /// After a pause that grows with the time for which it has failed.
    AfterPause,
    /// When a person says so.
    ByPerson,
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
