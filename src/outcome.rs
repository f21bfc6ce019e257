//! The result of an attempt to apply an event, and the reasons for holding a message.

/// After this many deliveries without a recorded outcome, a message is suspected of crashing the
/// process.
pub const SUSPECT_DELIVERIES: u32 = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// Committed by this attempt.
    Applied,
    /// Already applied, with the same payload.
    Duplicate,
    /// Must be held as a dead letter, because a retry would be useless or unsafe.
    Held(HoldReason),
    /// The failure was traced to this event's own statements. A retry may succeed.
    Failed,
    /// The transaction was rolled back, possibly because of another event. A retry may succeed.
    Transient,
    /// Rolled back because of a lock conflict with another transaction.
    Contended,
    /// The attempt failed, and the claim may have been committed without the event's effect.
    InDoubt,
    /// The connection closed during the transaction, which may have committed.
    ConnectionLost,
    /// Rolled back or never started, because the database is unavailable.
    Unavailable,
}

impl Verdict {
    /// Whether the database failed the whole transaction, regardless of the events in it.
    pub(crate) fn is_database_error(self) -> bool {
        matches!(self, Self::Unavailable | Self::ConnectionLost | Self::Contended)
    }
}

/// Why a message is held.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum HoldReason {
    /// The body is not a valid event.
    Malformed,
    /// The event ID was already applied with a different payload.
    Conflict,
    /// The applier or a database constraint rejected the event.
    Rejected,
    /// The event is older than the deduplication horizon.
    PastHorizon,
    /// In doubt: an applier statement ended the transaction, so the event may have taken effect.
    Unclear,
    /// Correction pending: an operator's corrected payload has not been applied yet, and the
    /// original must not be.
    InHand,
    /// Retries exhausted: the event kept failing for `held.give_up_after`.
    GivenUp,
    /// The event failed and will be retried.
    Failing,
    /// This instance has no applier for the event type. Another instance may have one.
    UnknownType,
    /// Type suspended: not attempted, because the event type's circuit breaker is open.
    TypeClosed,
    /// Not attempted, because an operator paused the event type.
    Paused,
    /// Overflow: events of this type arrive faster than they can be applied.
    Crowded,
    /// Suspected poison message: delivered so often that it may be crashing the process.
    Suspect,
    /// The service shut down before the event was applied.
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

    /// Parses a value of the `reason` column.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|reason| reason.as_str() == name)
    }

    /// When a message held for this reason is retried.
    pub fn next_try(self) -> NextTry {
        match self {
            Self::Rejected | Self::GivenUp => NextTry::ByPerson,
            _ if self.needs_word() => NextTry::ByPerson,
            Self::Failing => NextTry::AfterPause,
            _ => NextTry::AtOnce,
        }
    }

    /// Whether an operator must decide what to do, because a plain retry is useless or unsafe.
    pub fn needs_word(self) -> bool {
        use HoldReason::{Conflict, InHand, Malformed, PastHorizon, Unclear};
        matches!(self, Conflict | InHand | Malformed | PastHorizon | Unclear)
    }

    /// Whether the message is a dead letter, which needs operator action.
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

/// When a held message is retried.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NextTry {
    /// As soon as an instance can lease it.
    AtOnce,
    /// After a backoff that grows with the time since the first failure.
    AfterPause,
    /// Only at an operator's request.
    ByPerson,
}
