//! Classifies failures and attributes them to events.

use super::input::Candidate;
use crate::event::Event;
use crate::outcome::{HoldReason, Verdict};
use crate::store::{Abort, DatabaseError, ErrorClass};

/// A verdict and, for a failure, the error message.
// RENAME Reasoned EventOutcome
pub type Reasoned = (Verdict, String);

/// Why nothing was committed.
pub(super) enum Rollback<'a> {
    /// The failure was caused by these events.
    Events(FailedEvents<'a>),
    /// The failure cannot be attributed to particular events.
    Batch(Reasoned),
}

impl From<Reasoned> for Rollback<'_> {
    fn from(verdict: Reasoned) -> Self {
        Self::Batch(verdict)
    }
}

/// The events that caused a rollback, with their outcomes.
pub(super) struct FailedEvents<'a>(pub Vec<(&'a Event, Reasoned)>);

impl FailedEvents<'_> {
    /// The outcome for the rest of the batch, or `None` to retry the rest immediately.
    pub(super) fn outcome_for_rest(&self, is_timed_out: bool) -> Option<Reasoned> {
        let ended_transaction =
            |(_, (verdict, _)): &(_, Reasoned)| *verdict == Verdict::Held(HoldReason::Unclear);
        let verdict = if self.0.iter().any(ended_transaction) {
            Verdict::Doubtful
        } else if is_timed_out {
            Verdict::Later
        } else {
            return None;
        };
        Some((verdict, "another event in the same batch failed".to_owned()))
    }

    /// The outcome for a failed event or a duplicate of one, which would fail in the same way.
    pub(super) fn verdict(&self, candidate: &Candidate<'_>) -> Option<Reasoned> {
        let Candidate { event, .. } = candidate;
        let is_duplicate = |failed: &Event| failed.id == event.id && failed.digest == event.digest;
        let found = self.0.iter().find(|(failed, _)| is_duplicate(failed));
        found.map(|(_, verdict)| verdict.clone())
    }
}

pub(super) fn database_failure(error: &DatabaseError) -> Reasoned {
    (classify(error.class), error.to_string())
}

pub(super) fn classify(class: ErrorClass) -> Verdict {
    match class {
        ErrorClass::Never => Verdict::Held(HoldReason::Rejected),
        ErrorClass::Later => Verdict::Later,
        ErrorClass::Contended => Verdict::Contended,
        ErrorClass::Ended => Verdict::Doubtful,
        ErrorClass::Down => Verdict::Down,
        ErrorClass::Lost => Verdict::Lost,
    }
}

pub(super) fn fail_batch<'a>(verdict: Reasoned) -> Abort<Rollback<'a>> {
    Abort::Refused(Rollback::Batch(verdict))
}

pub(super) fn fail_event(event: &Event, verdict: Reasoned) -> Abort<Rollback<'_>> {
    Abort::Refused(Rollback::Events(FailedEvents(vec![(event, verdict)])))
}
