//! Rejects events whose claims may already have been purged.

use super::failure::{FailedEvents, Rollback, fail_batch};
use super::input::KeyedCandidate;
use crate::event::EventTimeSource;
use crate::outcome::{HoldReason, Verdict};
use crate::store::{Abort, DatedClaim, NewClaim, RetentionPolicy, TxContext};

/// An event that this transaction has claimed.
pub(super) type Fresh<'a, 'b> = (&'b KeyedCandidate<'a>, &'b NewClaim<'a>);

pub(super) fn time_source<'a>(
    policy: &RetentionPolicy,
) -> Result<Option<EventTimeSource>, Abort<Rollback<'a>>> {
    let Some(text) = &policy.event_time else { return Ok(None) };
    let unknown = |()| {
        let reason = format!(
            "this version of hapax does not support the retention event_time {text:?} that is \
             stored for this event type; upgrade hapax"
        );
        fail_batch((Verdict::Transient, reason))
    };
    text.parse().map(Some).map_err(unknown)
}

/// Rejects events older than the horizon, and sets the condition that must hold at commit.
///
/// The transaction's last statement checks the horizon again. A purge commits the new horizon
/// before it deletes claims, so a claim that succeeded only because of a purge sees the new horizon
/// there. A check before claiming could see the old horizon and then miss the purged row.
pub(super) fn enforce_horizon<'a>(
    context: &mut TxContext,
    policy: &RetentionPolicy,
    fresh: &[Fresh<'a, '_>],
) -> Result<(), Abort<Rollback<'a>>> {
    let (mut oldest, mut too_old) = (None, Vec::new());
    for (keyed, claim) in fresh {
        let Some(event_time) = claim.event_time else { continue };
        let (event_type, key) = (claim.event_type, claim.key);
        context.dated.push(DatedClaim { event_type, key, event_time });
        if let Some(horizon) = policy.horizon.filter(|horizon| event_time < *horizon) {
            let reason = format!(
                "older than the deduplication horizon (event time {event_time}, horizon {horizon} \
                 UTC), so hapax cannot tell whether the event was already applied"
            );
            too_old.push((keyed.candidate.event, (Verdict::Held(HoldReason::PastHorizon), reason)));
        }
        oldest = oldest.into_iter().chain([event_time]).min();
    }
    if !too_old.is_empty() {
        return Err(Abort::Refused(Rollback::Events(FailedEvents(too_old))));
    }
    if let Some((_, claim)) = fresh.first() {
        context.condition = Some(policy.condition(claim.event_type, oldest));
    }
    Ok(())
}
