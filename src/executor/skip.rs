//! Finds the events that an applier's `when` or `unless` excludes.

use std::collections::HashMap;

use super::failure::{EventOutcome, FailedEvents, Rollback};
use super::horizon::Fresh;
use crate::applier::AnyApplier;
use crate::outbox::Emissions;
use crate::outcome::{HoldReason, Verdict};
use crate::store::{Abort, DbConnection};

/// Whether the event was claimed as skipped. Such an event is settled like any other, so its
/// outcome is `Applied`, with the reason for the skip as its text.
pub fn is_skipped((verdict, reason): &EventOutcome) -> bool {
    *verdict == Verdict::Applied && !reason.is_empty()
}

/// Marks the claims of skipped events, and returns the reasons by event id.
pub(super) fn mark_skipped<'a>(
    tx: &mut DbConnection,
    applier: &dyn AnyApplier,
    fresh: &[Fresh<'a, '_>],
) -> Result<HashMap<&'a str, String>, Abort<Rollback<'a>>> {
    let (mut reasons, mut keys, mut failed) = (HashMap::new(), Vec::new(), Vec::new());
    let (emissions, rejected) = (Emissions::default(), Verdict::Held(HoldReason::Rejected));
    for (keyed, _) in fresh {
        let event = keyed.candidate.event;
        match applier.skip_reason(&keyed.candidate.raw_event(&emissions)) {
            Ok(None) => {}
            Ok(Some(reason)) if keyed.candidate.reapply.is_some() => {
                let reason =
                    format!("the applier skips this event ({reason}); change the condition first");
                failed.push((event, (rejected, reason)));
            }
            Ok(Some(reason)) => {
                reasons.insert(event.id.as_str(), reason);
                keys.push(keyed.key);
            }
            Err(reason) => failed.push((event, (rejected, reason))),
        }
    }
    if !failed.is_empty() {
        return Err(Abort::Refused(Rollback::Events(FailedEvents(failed))));
    }
    if !keys.is_empty() {
        tx.backend().mark_skipped(&keys)?;
    }
    Ok(reasons)
}
