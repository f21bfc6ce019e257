//! The steps inside a batch's transaction.

use std::collections::HashMap;
use std::sync::atomic::Ordering;

use super::batch_executor::BatchExecutor;
use super::dedup::{deduplicate, new_claim};
use super::failure::{EventOutcome, FailedEvents, Rollback, classify, fail_batch, fail_event};
use super::horizon::{Fresh, enforce_horizon, time_source};
use super::input::{Candidate, KeyedCandidate};
use super::overrides::{
    HAS_UNSENT_MESSAGES, delete_in_doubt_claims, lock_unchanged, record_reapply, release_held,
    was_decided,
};
use super::skip::mark_skipped;
use crate::applier::{Cause, Error, RawEvent};
use crate::event::{EventTimeSource, Malformed};
use crate::outbox::{Emissions, OutboxBatch};
use crate::outcome::{HoldReason, Verdict};
use crate::store::{
    Abort, Claim, DbConnection, ErrorClass, Failure, Hash, NewClaim, NotCommitted, RetentionPolicy,
    TxContext, claim, ensure_transaction_open, event_type_number, outgoing_by_key, store_payloads,
};
use crate::support::failpoint::{FailPoint, reach};

pub(super) struct Transaction<'a> {
    pub(super) executor: &'a BatchExecutor,
    pub(super) policy: RetentionPolicy,
}

impl Transaction<'_> {
    /// Does everything up to the commit. `distinct` has the first candidate for each event id.
    pub(super) fn run<'a>(
        &self,
        tx: &mut DbConnection,
        context: &mut TxContext,
        batch: &[Candidate<'a>],
        distinct: &[KeyedCandidate<'a>],
    ) -> Result<(Vec<EventOutcome>, OutboxBatch), Abort<Rollback<'a>>> {
        let source = time_source(&self.policy)?;
        delete_in_doubt_claims(tx, context, distinct)?;
        let claims = self.claims(distinct, source)?;
        let results = claim(tx, &claims, context)?;
        let mut known = HashMap::with_capacity(distinct.len());
        let mut fresh = Vec::with_capacity(distinct.len());
        for ((keyed, claim), result) in distinct.iter().zip(&claims).zip(results) {
            match result {
                Claim::Known(found) => drop(known.insert(keyed.key, found)),
                Claim::Fresh => fresh.push((keyed, claim)),
                // A purge deleted the claim between the insert and the lookup. Start over.
                Claim::Vanished => return Err(NotCommitted::RetentionChanged.into_error().into()),
            }
        }
        self.executor.saw_duplicates.store(!known.is_empty(), Ordering::Relaxed);
        enforce_horizon(context, &self.policy, &fresh)?;
        let mut skipped = mark_skipped(tx, &*self.executor.applier, &fresh)?;
        // Skipped events keep their payloads too, so that an operator can reapply them.
        if self.executor.keeps_payloads && !fresh.is_empty() {
            store_payloads(
                tx,
                fresh.iter().map(|(it, _)| (it.key, it.candidate.payload().as_str())),
            )?;
        }
        fresh.retain(|(keyed, _)| !skipped.contains_key(keyed.candidate.event.id.as_str()));
        let outgoing = self.apply(tx, &fresh)?;
        let mut verdicts = deduplicate(&self.executor.consumer, batch, known, source);
        for (candidate, (verdict, reason)) in batch.iter().zip(&mut verdicts) {
            if *verdict == Verdict::Applied && !skipped.is_empty() {
                *reason = skipped.remove(candidate.event.id.as_str()).unwrap_or_default();
            }
            if *verdict == Verdict::Held(HoldReason::Conflict)
                && candidate.reapply.is_none()
                && was_decided(tx, &self.executor.consumer, candidate)?
            {
                *verdict = Verdict::Duplicate;
            }
        }
        let locked = lock_unchanged(tx, batch)?;
        release_held(tx, &self.executor.consumer, batch, &verdicts, &locked)?;
        for (candidate, (verdict, _)) in batch.iter().zip(&verdicts) {
            if let (Some(request), Verdict::Applied) = (candidate.reapply, verdict) {
                record_reapply(tx, self.executor, candidate.event, request)?;
            }
        }
        reach(FailPoint::BeforeCommit);
        Ok((verdicts, outgoing))
    }

    fn claims<'a>(
        &self,
        distinct: &[KeyedCandidate<'a>],
        source: Option<EventTimeSource>,
    ) -> Result<Vec<NewClaim<'a>>, Abort<Rollback<'a>>> {
        let BatchExecutor { consumer, event_type, .. } = self.executor;
        let event_type = event_type_number(consumer, event_type);
        let claim = |KeyedCandidate { key, candidate, .. }: &KeyedCandidate<'a>| {
            let event = candidate.event;
            // An operator override may be older than the horizon. Its claim therefore has no event
            // time and is never purged.
            let is_override = candidate.reapply.is_some()
                || candidate.held.is_some_and(|held| held.was_not_applied);
            let source = source.filter(|_| !is_override);
            let event_time = source.map(|source| source.time_of(event)).transpose();
            let rejected = Verdict::Held(HoldReason::Rejected);
            let reject = |error: Malformed| fail_event(event, (rejected, error.0));
            let event_time = event_time.map_err(reject)?.map(|time| time.naive_utc());
            Ok(NewClaim { event_time, ..new_claim(event, *key, event_type, candidate.message_id) })
        };
        distinct.iter().map(claim).collect()
    }

    fn apply<'a>(
        &self,
        tx: &mut DbConnection,
        fresh: &[Fresh<'a, '_>],
    ) -> Result<OutboxBatch, Abort<Rollback<'a>>> {
        if fresh.is_empty() {
            return Ok(OutboxBatch::default());
        }
        let emissions = Emissions::default();
        let events: Vec<RawEvent<'_>> =
            fresh.iter().map(|(keyed, _)| keyed.candidate.raw_event(&emissions)).collect();
        let event_at = |event: usize| fresh[event].0.candidate.event;
        let applied = match self.executor.applier.apply(tx, &events) {
            Err(Error { cause: Cause::Database(error), .. }) => return Err(error.into()),
            applied => applied,
        };
        let is_in_doubt = |failure: &&Failure| failure.class == ErrorClass::InDoubt;
        if let Some(Failure { event, reason, .. }) = applied.iter().flatten().find(is_in_doubt) {
            return Err(fail_event(
                event_at(*event),
                (Verdict::Held(HoldReason::Unclear), reason.clone()),
            ));
        }
        // Check even after an error: the applier may have ended the transaction before it failed.
        ensure_transaction_open(tx)?;
        let failures = match applied {
            Ok(failures) if failures.is_empty() => return self.write_outbox(tx, &emissions, fresh),
            Ok(failures) => failures,
            Err(error) => return Err(fail_batch((Verdict::Transient, error.to_string()))),
        };
        let is_event_error = |class| matches!(class, ErrorClass::Permanent | ErrorClass::Transient);
        match failures.iter().find(|failure| !is_event_error(failure.class)) {
            Some(Failure { class, reason, .. }) => {
                Err(fail_batch((classify(*class), reason.clone())))
            }
            // Changes made before the failure may have been committed.
            None if tx.backend().has_ended_on_server() => {
                Err(NotCommitted::EndedByApplier.into_error().into())
            }
            None => {
                let failed = failures.into_iter().map(|Failure { event, class, reason }| {
                    let verdict = match class {
                        ErrorClass::Permanent => Verdict::Held(HoldReason::Rejected),
                        _ => Verdict::Failed,
                    };
                    (event_at(event), (verdict, reason))
                });
                Err(Abort::Refused(Rollback::Events(FailedEvents(failed.collect()))))
            }
        }
    }

    fn write_outbox<'a>(
        &self,
        tx: &mut DbConnection,
        emissions: &Emissions,
        fresh: &[Fresh<'a, '_>],
    ) -> Result<OutboxBatch, Abort<Rollback<'a>>> {
        let BatchExecutor { consumer, outbox, .. } = self.executor;
        let outgoing =
            outbox.prepare(consumer, emissions.take()).map_err(|(event_id, reason)| {
                let events = fresh.iter().map(|(keyed, _)| keyed.candidate.event);
                match events.into_iter().find(|event| event.id == event_id) {
                    Some(event) => fail_event(event, (Verdict::Failed, reason)),
                    None => fail_batch((Verdict::Transient, reason)),
                }
            })?;
        if outgoing.rows.is_empty() {
            return Ok(outgoing);
        }
        if fresh.iter().any(|(keyed, _)| keyed.candidate.reapply.is_some()) {
            // If two rows had the same key, sending either one would delete both.
            let keys: Vec<Hash> = outgoing.rows.iter().map(|row| row.key).collect();
            if !outgoing_by_key(tx, &keys)?.is_empty() {
                return Err(fail_batch((Verdict::Transient, HAS_UNSENT_MESSAGES.to_owned())));
            }
        }
        tx.backend().insert_outgoing(consumer, &outgoing.rows)?;
        Ok(outgoing)
    }
}
