//! Handles held messages and operator decisions inside a batch's transaction.

use super::batch_executor::BatchExecutor;
use super::dedup::has_payload;
use super::failure::{EventOutcome, FailedEvents, Rollback, fail_batch};
use super::input::{Candidate, Correction, HeldSource, KeyedCandidate, ReapplyRequest};
use crate::event::{DecodedEvent, Digest};
use crate::outcome::{HoldReason, Verdict};
use crate::store::{
    Abort, AuditAction, DbConnection, Decision, HeldDecision, LockedHeld, TxContext, decisions,
    delete_held, find_audit_entries, lock_event_type, lock_held, record_audit, resolve_held,
    revoke_claim,
};

pub const HAS_UNSENT_MESSAGES: &str = "the event has unsent outbox messages; wait until they are \
    sent, or discard them (see `hapax outbox list`)";

/// Deletes the claims of in-doubt events that an operator has confirmed were not applied.
pub(super) fn delete_in_doubt_claims<'a>(
    tx: &mut DbConnection,
    context: &TxContext,
    distinct: &[KeyedCandidate<'a>],
) -> Result<(), Abort<Rollback<'a>>> {
    for KeyedCandidate { key, candidate, .. } in distinct {
        let Some(HeldSource { message, was_not_applied: true, .. }) = candidate.held else {
            continue;
        };
        // Delete only an in-doubt claim, and only while the message is still held.
        match lock_held(tx, &[message])?.reason(message) {
            Some(reason) if reason == HoldReason::Unclear.as_str() => {
                revoke_claim(tx, key, message.last_held_at, context)?;
            }
            Some(_) => {}
            None => return Err(fail_batch((Verdict::Duplicate, String::new()))),
        }
    }
    Ok(())
}

/// Writes the audit entry for a reapplication. Fails if another operator reapplied the event first.
/// Claims cannot detect that race, because each note gets its own claim.
pub(super) fn record_reapply<'a>(
    tx: &mut DbConnection,
    executor: &BatchExecutor,
    event: &DecodedEvent,
    ReapplyRequest { operator, seen_count }: ReapplyRequest<'_>,
) -> Result<(), Abort<Rollback<'a>>> {
    let BatchExecutor { consumer, event_type, .. } = executor;
    lock_event_type(tx, consumer, event_type)?;
    let before = find_audit_entries(tx, consumer, AuditAction::Reapplied, &event.id)?.len();
    if seen_count.is_some_and(|seen_count| seen_count != before) {
        let reason = "the event was reapplied after you inspected it; inspect it again".to_owned();
        return Err(fail_batch((Verdict::Transient, reason)));
    }
    Ok(record_audit(tx, consumer, operator, AuditAction::Reapplied, &event.id)?)
}

/// Locks the batch's held messages. A message fails if its hold reason has changed, because it may
/// now be in doubt or awaiting a correction.
pub(super) fn lock_unchanged<'a>(
    tx: &mut DbConnection,
    batch: &[Candidate<'a>],
) -> Result<LockedHeld, Abort<Rollback<'a>>> {
    let held = batch.iter().filter_map(|candidate| candidate.held);
    let locked = lock_held(tx, &held.map(|held| held.message).collect::<Vec<_>>())?;
    let has_changed = |held: HeldSource<'_>| {
        let reason = locked.reason(held.message);
        held.correction.is_none() && reason.is_some_and(|reason| reason != held.message.reason)
    };
    let is_stale = |candidate: &&Candidate<'a>| candidate.held.is_some_and(has_changed);
    let rejected = Verdict::Held(HoldReason::Rejected);
    let verdict =
        || (rejected, "the held message was changed by another operator or instance".to_owned());
    let failed: Vec<_> =
        batch.iter().filter(is_stale).map(|candidate| (candidate.event, verdict())).collect();
    if failed.is_empty() {
        Ok(locked)
    } else {
        Err(Abort::Refused(Rollback::Events(FailedEvents(failed))))
    }
}

/// Deletes applied and duplicate events from `held_message`, and records corrections.
pub(super) fn release_held(
    tx: &mut DbConnection,
    consumer: &str,
    batch: &[Candidate<'_>],
    verdicts: &[EventOutcome],
    locked: &LockedHeld,
) -> diesel::QueryResult<()> {
    let mut settled = Vec::new();
    for (candidate, (verdict, _)) in batch.iter().zip(verdicts) {
        let Some(HeldSource { message, correction, .. }) = candidate.held else { continue };
        match (verdict, correction) {
            (Verdict::Applied, Some(Correction { payload, operator })) => {
                let decision = Decision::Corrected(payload.as_str());
                resolve_held(tx, consumer, message, operator, decision)?;
            }
            (Verdict::Applied | Verdict::Duplicate, _) => settled.push(message),
            _ => {}
        }
    }
    delete_held(tx, consumer, &settled, locked)
}

/// Whether an operator has applied this payload as a correction, or discarded this exact body.
pub(super) fn was_decided(
    tx: &mut DbConnection,
    consumer: &str,
    Candidate { event, body, held, .. }: &Candidate<'_>,
) -> diesel::QueryResult<bool> {
    let body = held.map_or(*body, |held| &held.message.body);
    let is_match = |record: HeldDecision| match record.payload.as_deref() {
        Some(payload) => has_payload(event, payload),
        None => {
            record.decision == Decision::Discarded.as_str()
                && record.body_digest == Digest::of_bytes(body).0
        }
    };
    Ok(decisions(tx, consumer, &event.id)?.into_iter().any(is_match))
}
