//! Classifies failures and attributes them to events.

use super::input::Candidate;
use crate::event::DecodedEvent;
use crate::outcome::{HoldReason, Verdict};
use crate::store::{Abort, DatabaseError, ErrorClass};

/// A verdict and, for a failed or skipped event, the reason.
pub type EventOutcome = (Verdict, String);

/// Why nothing was committed.
pub(super) enum Rollback<'a> {
    /// The failure was caused by these events.
    Events(FailedEvents<'a>),
    /// The failure cannot be attributed to particular events.
    Batch(EventOutcome),
}

impl From<EventOutcome> for Rollback<'_> {
    fn from(verdict: EventOutcome) -> Self {
        Self::Batch(verdict)
    }
}

pub(super) struct FailedEvents<'a>(pub Vec<(&'a DecodedEvent, EventOutcome)>);

impl FailedEvents<'_> {
    /// The outcome for the rest of the batch, or `None` to retry the rest immediately.
    pub(super) fn outcome_for_rest(&self, is_timed_out: bool) -> Option<EventOutcome> {
        let ended_transaction =
            |(_, (verdict, _)): &(_, EventOutcome)| *verdict == Verdict::Held(HoldReason::Unclear);
        let verdict = if self.0.iter().any(ended_transaction) {
            Verdict::InDoubt
        } else if is_timed_out {
            Verdict::Transient
        } else {
            return None;
        };
        Some((verdict, "another event in the same batch failed".to_owned()))
    }

    /// Returns the failure if `candidate` is a failed event or a duplicate of a failed event.
    pub(super) fn verdict(&self, candidate: &Candidate<'_>) -> Option<EventOutcome> {
        let Candidate { event, .. } = candidate;
        let is_duplicate =
            |failed: &DecodedEvent| failed.id == event.id && failed.digest == event.digest;
        let found = self.0.iter().find(|(failed, _)| is_duplicate(failed));
        found.map(|(_, verdict)| verdict.clone())
    }
}

pub(super) fn database_failure(error: &DatabaseError) -> EventOutcome {
    (classify(error.class), error.to_string())
}

pub(super) fn classify(class: ErrorClass) -> Verdict {
    match class {
        ErrorClass::Permanent => Verdict::Held(HoldReason::Rejected),
        ErrorClass::Transient => Verdict::Transient,
        ErrorClass::Contended => Verdict::Contended,
        ErrorClass::InDoubt => Verdict::InDoubt,
        ErrorClass::Unavailable => Verdict::Unavailable,
        ErrorClass::ConnectionLost => Verdict::ConnectionLost,
    }
}

pub(super) fn fail_batch<'a>(verdict: EventOutcome) -> Abort<Rollback<'a>> {
    Abort::Refused(Rollback::Batch(verdict))
}

pub(super) fn fail_event(event: &DecodedEvent, verdict: EventOutcome) -> Abort<Rollback<'_>> {
    Abort::Refused(Rollback::Events(FailedEvents(vec![(event, verdict)])))
}
