//! The result of an attempt to apply an event, and the reasons for holding a message.

/// A message that was received so often without anybody seeing what became of it may be what ends the process.
pub const SUSPECT_DELIVERIES: u32 = 5;

/// How one event of a batch ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// Committed now.
    Applied,
    /// Committed before, with the same payload.
    Duplicate,
    /// No waiting mends it, or nobody can know whether it took effect: it is to be held for a person, for this reason.
    Held(HoldReason),
    /// Its own statements failed, whoever was with it; they may succeed another time.
    Failed,
    /// Rolled back, with others or alone, and may succeed another time.
    Later,
    /// As [`Self::Later`], because another transaction had locked what it wanted.
    Contended,
    /// As [`Self::Later`]; besides, its claim may have been committed without its effect.
    Doubtful,
    /// The connection ended in its transaction, by the event's doing or not. It may have been committed.
    Lost,
    /// Rolled back or never begun: the database cannot be used.
    Down,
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
