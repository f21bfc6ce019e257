use crate::executor;
use crate::outcome::HoldReason;

/// The result of delivering an event in a test.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The event was applied and committed, or claimed as skipped. Use
    /// [`World::was_skipped`](super::World::was_skipped) to tell the two apart.
    Applied,
    /// The event had already been applied, so nothing changed.
    Duplicate,
    /// The event id had already been applied with different content. A running service would hold
    /// the message for an operator.
    Conflict(String),
    /// The event cannot be applied, for the given reason. A running service would hold the message.
    Held(String),
    /// The attempt was rolled back, for the given reason. A running service would retry the event.
    Retried(String),
}

impl std::fmt::Display for Verdict {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Applied => f.write_str("applied"),
            Self::Duplicate => f.write_str("a duplicate"),
            Self::Conflict(reason) => write!(f, "held as a conflict: {reason}"),
            Self::Held(reason) => write!(f, "held for an operator: {reason}"),
            Self::Retried(reason) => write!(f, "rolled back for a retry: {reason}"),
        }
    }
}

impl Verdict {
    pub(super) fn of((verdict, reason): executor::EventOutcome) -> Self {
        match verdict {
            executor::Verdict::Applied => Self::Applied,
            executor::Verdict::Duplicate => Self::Duplicate,
            executor::Verdict::Held(HoldReason::Conflict) => Self::Conflict(reason),
            executor::Verdict::Held(_) => Self::Held(reason),
            _ => Self::Retried(reason),
        }
    }
}
