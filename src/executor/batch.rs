//! Runs transactions until every event in a batch has an outcome.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::batch_executor::BatchExecutor;
use super::failure::{EventOutcome, Rollback, database_failure};
use super::input::{Candidate, KeyedCandidate};
use super::transaction::Transaction;
use crate::outcome::{HoldReason, Verdict};
use crate::store::{
    Aborted, DeadlineGuard, NotCommitted, TransactionError, TxContext, check_deadline,
};
use crate::support::failpoint::{FailPoint, reach};
use crate::support::panic_text;

/// Applies a batch in one transaction and returns an outcome for each event, in order. Blocks.
///
/// Events that cause a failure are removed, and the rest are retried without them. If a failure
/// cannot be attributed to an event, it is reported as transient for the whole batch.
///
/// `time_limit` covers all attempts together. A single event cannot be split, so for it the limit
/// applies to each statement instead.
pub fn apply_batch(
    executor: &BatchExecutor,
    batch: &[Candidate<'_>],
    time_limit: Duration,
) -> Vec<EventOutcome> {
    let deadline = Instant::now() + time_limit;
    let _guard = DeadlineGuard::new((batch.len() > 1).then_some(deadline));
    let mut statement_timeout = time_limit;
    let mut verdicts: Vec<Option<EventOutcome>> = vec![None; batch.len()];
    loop {
        let pending: Vec<usize> =
            (0..batch.len()).filter(|index| verdicts[*index].is_none()).collect();
        if pending.is_empty() {
            return verdicts.into_iter().flatten().collect();
        }
        let candidates: Vec<Candidate<'_>> = pending.iter().map(|index| batch[*index]).collect();
        let is_alone = candidates.len() == 1;
        let outcomes: Vec<Option<EventOutcome>> =
            match try_batch(executor, &candidates, statement_timeout) {
                Ok(outcomes) => outcomes.into_iter().map(Some).collect(),
                Err(Rollback::Events(failed)) => {
                    let rest = failed.outcome_for_rest(check_deadline().is_err());
                    candidates
                        .iter()
                        .map(|candidate| failed.verdict(candidate).or_else(|| rest.clone()))
                        .collect()
                }
                Err(Rollback::Batch((verdict, reason))) => {
                    let verdict = match verdict {
                        // Another attempt could repeat the event's effect.
                        Verdict::InDoubt if is_alone => Verdict::Held(HoldReason::Unclear),
                        // Any event in the batch could have caused the failure.
                        Verdict::Held(_) | Verdict::Failed if !is_alone => Verdict::Transient,
                        verdict => verdict,
                    };
                    vec![Some((verdict, reason)); candidates.len()]
                }
            };
        pending.into_iter().zip(outcomes).for_each(|(index, verdict)| verdicts[index] = verdict);
        // The minimum leaves time for hapax's own statements. Zero would disable the timeout.
        statement_timeout = deadline.saturating_duration_since(Instant::now()).max(time_limit / 4);
    }
}

/// Runs one transaction. A panic unwinds through the session guard, so the pool discards the
/// connection.
fn try_batch<'a>(
    executor: &BatchExecutor,
    batch: &[Candidate<'a>],
    statement_timeout: Duration,
) -> Result<Vec<EventOutcome>, Rollback<'a>> {
    let distinct = KeyedCandidate::first_per_id(&executor.consumer, batch);
    let mut context = TxContext::new(statement_timeout);
    context.claims = distinct.iter().map(|keyed| keyed.key).collect();
    context.number = rand::random();
    context.expects_duplicates = executor.saw_duplicates.load(Ordering::Relaxed);
    let policy = executor.policy().map_err(|error| match error {
        TransactionError::Store(error) => (Verdict::Unavailable, error.to_string()),
        TransactionError::Database(error) => database_failure(&error),
    })?;
    let transaction = Transaction { executor, policy };
    let attempt = AssertUnwindSafe(|| {
        executor
            .store
            .transact_framed(context, |tx, context| transaction.run(tx, context, batch, &distinct))
    });
    let verdict = match catch_unwind(attempt) {
        Ok(Ok(Ok(_))) if reach(FailPoint::AfterCommit) => {
            (Verdict::Transient, "a drill simulated a lost commit response".to_owned())
        }
        Ok(Ok(Ok((verdicts, outgoing)))) => {
            executor.outbox.committed(outgoing);
            return Ok(verdicts);
        }
        Ok(Ok(Err(Aborted::Refused(rollback)))) => return Err(rollback),
        Ok(Ok(Err(Aborted::Database(error))))
            if NotCommitted::RetentionChanged.matches(&error.error) && executor.reload_policy() =>
        {
            return try_batch(executor, batch, statement_timeout);
        }
        Ok(Ok(Err(Aborted::Database(error)))) => database_failure(&error),
        Ok(Err(error)) => (Verdict::Unavailable, error.to_string()),
        Err(panic) => {
            let reason = format!("the applier panicked: {}", panic_text(panic.as_ref()));
            (Verdict::Transient, reason)
        }
    };
    Err(verdict.into())
}
