use std::time::{Duration, Instant};

use schemars::JsonSchema;
use serde::Serialize;

use super::command::{Command, Preconditions};
use crate::admin::ui::components::PAGE_SIZE;
use crate::admin::ui::texts::{Texts, fill};
use crate::event::Payload;
use crate::executor::{Correction, HeldSource};
use crate::ops::{DiscardOutcome, Operations, ReapplyOutcome, RetryOutcome};
use crate::outbox::LONGEST_LEASE;
use crate::store::{
    AuditAction, HeldMessage, Operator, PauseSubject, discard_outgoing, find_held, find_outgoing,
    pause, paused_targets, record_audit, resume, retry_outgoing, schedule_cause_retries,
};

/// A bulk action starts no further messages after this time.
const TIME_BUDGET: Duration = Duration::from_secs(10);
/// Messages scheduled per transaction by "retry all".
const SCHEDULE_BATCH: i64 = 1_000;

/// The result of an action on one object. A failed action also has HTTP status 200.
#[derive(Serialize, JsonSchema)]
pub struct Outcome {
    /// The message ID, if the action concerned a message.
    pub id: Option<i64>,
    /// Whether the action succeeded.
    pub is_done: bool,
    /// A human-readable description of the result.
    pub text: String,
}

impl Outcome {
    pub fn done(text: &str) -> Self {
        Self { id: None, is_done: true, text: text.to_owned() }
    }

    pub fn failed(text: String) -> Self {
        Self { id: None, is_done: false, text }
    }
}

pub struct Runner<'a> {
    pub t: &'static Texts,
    pub ops: &'a Operations,
    /// The event types that have an applier in this instance.
    pub event_types: &'a [String],
    pub preconditions: Preconditions,
    pub operator: Operator<'a>,
}

impl Runner<'_> {
    /// Blocks the calling thread.
    pub fn run(&self, command: Command) -> Vec<Outcome> {
        // If the message is gone, report failure: its event may have been applied although the
        // operator wanted it corrected or discarded.
        let gone = || Outcome::failed(self.t.result_gone_meanwhile.to_owned());
        match command {
            Command::Pause(subject) => vec![self.pause(&subject)],
            Command::Resume(subject) => {
                vec![self.set_paused(resume, &subject, self.t.result_resumed)]
            }
            Command::RetryHeld { ids, was_not_applied } => self.retry(&ids, was_not_applied),
            Command::CorrectHeld { id, payload, was_not_applied } => {
                self.for_each(&[id], |id| match self.payload(&payload) {
                    Err(outcome) => outcome,
                    Ok(payload) => self.with_held(id, gone(), |message| {
                        let correction =
                            Some(Correction { payload: &payload, operator: self.operator });
                        self.attempt(HeldSource { message, was_not_applied, correction })
                    }),
                })
            }
            Command::DiscardHeld(ids) => self
                .for_each(&ids, |id| self.with_held(id, gone(), |message| self.discard(message))),
            Command::RetryCause { cause, last } => vec![self.retry_all(cause, last)],
            Command::RetryOutbox(ids) => self.for_each(&ids, |id| self.retry_outbox(id)),
            Command::DiscardOutbox(ids) => self.for_each(&ids, |id| self.discard_outbox(id)),
            Command::Reapply { event_id, payload, may_differ } => {
                match payload.map(|payload| self.payload(&payload)).transpose() {
                    Ok(payload) => vec![self.reapply(&event_id, payload, may_differ)],
                    Err(outcome) => vec![outcome],
                }
            }
        }
    }

    fn database_error(&self, error: impl std::fmt::Display) -> Outcome {
        Outcome::failed(fill(self.t.result_database_error, &[&error.to_string()]))
    }

    fn payload(&self, text: &str) -> Result<Payload, Outcome> {
        let refused = |reason: String| Outcome::failed(fill(self.t.result_refused, &[&reason]));
        self.ops.payload(text).map_err(refused)
    }

    /// Rejects unknown names, because pausing a misspelled name would silently have no effect.
    fn pause(&self, subject: &PauseSubject) -> Outcome {
        let Operations { queues, targets, .. } = self.ops;
        let is_known = match subject {
            PauseSubject::Queue(name) => queues.iter().any(|queue| queue.name == *name),
            PauseSubject::Target(name) => targets.contains(name),
            PauseSubject::EventType(name) => self.event_types.contains(name),
        };
        if is_known {
            self.set_paused(pause, subject, self.t.result_paused)
        } else {
            Outcome::failed(fill(self.t.unknown_subject, &[&subject.to_string()]))
        }
    }

    fn set_paused(&self, change: PauseOrResume, subject: &PauseSubject, done: &str) -> Outcome {
        let Operations { store, consumer, .. } = self.ops;
        match store.transact_here(|tx| change(tx, consumer, subject, self.operator)) {
            Ok(true) => Outcome::done(done),
            Ok(false) => Outcome::done(self.t.result_unchanged),
            Err(error) => self.database_error(error),
        }
    }

    /// Runs `action` on each message until the page size or the time budget is reached.
    fn for_each(&self, ids: &[i64], action: impl Fn(i64) -> Outcome) -> Vec<Outcome> {
        let deadline = Instant::now() + TIME_BUDGET;
        let outcome = |(index, id): (usize, &i64)| {
            let outcome = if index >= PAGE_SIZE || Instant::now() >= deadline {
                Outcome::failed(self.t.result_skipped.to_owned())
            } else {
                action(*id)
            };
            Outcome { id: Some(*id), ..outcome }
        };
        ids.iter().enumerate().map(outcome).collect()
    }

    /// Runs `action` on a held message. Returns `gone` if the message is no longer held.
    fn with_held(
        &self,
        id: i64,
        gone: Outcome,
        action: impl Fn(&HeldMessage) -> Outcome,
    ) -> Outcome {
        let Operations { store, consumer, .. } = self.ops;
        match store.transact_here(|tx| find_held(tx, consumer, id)) {
            Ok(Some(message)) if !self.preconditions.matches(&message) => {
                Outcome::failed(self.t.result_stale.to_owned())
            }
            Ok(Some(message)) => action(&message),
            Ok(None) => gone,
            Err(error) => self.database_error(error),
        }
    }

    fn retry(&self, ids: &[i64], was_not_applied: bool) -> Vec<Outcome> {
        let selected: Vec<String> = ids.iter().take(PAGE_SIZE).map(i64::to_string).collect();
        if let Err(error) = self.audit_retry(&format!("message/{}", selected.join(", "))) {
            return vec![self.database_error(error)];
        }
        let attempt =
            |message: &_| self.attempt(HeldSource { message, was_not_applied, correction: None });
        self.for_each(ids, |id| self.with_held(id, Outcome::done(self.t.result_gone), attempt))
    }

    fn audit_retry(&self, subject: &str) -> Result<(), crate::store::TransactionError> {
        let Operations { store, consumer, .. } = self.ops;
        store.transact_here(|tx| {
            record_audit(tx, consumer, self.operator, AuditAction::Retried, subject)
        })
    }

    fn attempt(&self, held: HeldSource<'_>) -> Outcome {
        let (t, is_correction) = (self.t, held.correction.is_some());
        match self.ops.retry(held) {
            Ok(RetryOutcome::Applied) => Outcome::done(t.result_applied),
            Ok(RetryOutcome::Skipped) => Outcome::done(t.state_skipped),
            Ok(RetryOutcome::Duplicate) if is_correction => {
                Outcome::failed(t.result_not_corrected.to_owned())
            }
            Ok(RetryOutcome::Duplicate) => Outcome::done(t.result_duplicate),
            Ok(RetryOutcome::Held(_, detail)) => Outcome::failed(fill(t.result_held, &[&detail])),
            Ok(RetryOutcome::HandedOver) => Outcome::done(t.result_delegated),
            Ok(RetryOutcome::Refused(reason)) => Outcome::failed(fill(t.result_refused, &[reason])),
            Err(error) => self.database_error(error),
        }
    }

    fn discard(&self, message: &HeldMessage) -> Outcome {
        let t = self.t;
        if let Some(reason) = self.ops.discard_blocker(message) {
            return Outcome::failed(fill(t.invalid_event, &[&reason]));
        }
        match self.ops.discard(message, self.operator) {
            Ok(DiscardOutcome::Settled) => Outcome::done(t.result_event_discarded),
            Ok(DiscardOutcome::Deleted) => Outcome::done(t.result_discarded),
            Ok(DiscardOutcome::AlreadyClaimed) => {
                Outcome::failed(t.result_already_claimed.to_owned())
            }
            Ok(DiscardOutcome::NotHeld) => Outcome::failed(t.result_gone_meanwhile.to_owned()),
            Err(error) => self.database_error(error),
        }
    }

    fn retry_outbox(&self, id: i64) -> Outcome {
        let Operations { store, consumer, targets, .. } = self.ops;
        let subject = format!("outbox/{id}");
        let result = store.transact_here(|tx| {
            let scheduled = retry_outgoing(tx, consumer, &[id], LONGEST_LEASE)?;
            if scheduled > 0 {
                record_audit(tx, consumer, self.operator, AuditAction::Retried, &subject)?;
            }
            let target = find_outgoing(tx, consumer, id)?.map(|(message, _)| message.target);
            let paused = paused_targets(tx, consumer)?;
            let is_inactive = |name: &String| !targets.contains(name) || paused.contains_key(name);
            Ok((scheduled, target.filter(is_inactive)))
        });
        match result {
            Ok((0, _)) => Outcome::failed(self.t.result_maybe_sent.to_owned()),
            Ok((_, Some(target))) => {
                Outcome::failed(fill(self.t.result_target_inactive, &[&target]))
            }
            Ok(_) => Outcome::done(self.t.result_send_scheduled),
            Err(error) => self.database_error(error),
        }
    }

    fn discard_outbox(&self, id: i64) -> Outcome {
        let Operations { store, consumer, targets, .. } = self.ops;
        let discarded = store.transact_here(|tx| {
            discard_outgoing(tx, consumer, &[id], targets, LONGEST_LEASE, self.operator)
        });
        match discarded {
            Ok(0) => Outcome::failed(self.t.result_maybe_sent.to_owned()),
            Ok(_) => Outcome::done(self.t.result_outbox_discarded),
            Err(error) => self.database_error(error),
        }
    }

    fn reapply(&self, event_id: &str, payload: Option<Payload>, may_differ: bool) -> Outcome {
        let t = self.t;
        let count =
            self.preconditions.reapply_count.map(|n| usize::try_from(n).unwrap_or(usize::MAX));
        match self.ops.reapply(event_id, payload, may_differ, self.operator, count) {
            Ok(ReapplyOutcome::Applied) => Outcome::done(t.result_applied),
            Ok(ReapplyOutcome::AlreadyReapplied) => Outcome::done(t.result_already_reapplied),
            Ok(ReapplyOutcome::Refused(reason)) => {
                Outcome::failed(fill(t.result_refused, &[&reason]))
            }
            Ok(ReapplyOutcome::ConnectionLost(reason)) => {
                Outcome::failed(fill(t.result_response_lost, &[&reason, self.operator.note]))
            }
            Ok(ReapplyOutcome::InDoubt(reason)) => {
                Outcome::failed(fill(t.result_in_doubt, &[&reason]))
            }
            Err(reason) => self.database_error(reason),
        }
    }

    /// Schedules a cause's messages up to ID `last`, in batches that keep locks short.
    fn retry_all(&self, cause: i64, last: i64) -> Outcome {
        if let Err(error) = self.audit_retry(&format!("cause/{cause}")) {
            return self.database_error(error);
        }
        let Operations { store, consumer, .. } = self.ops;
        let mut after = i64::MIN;
        let mut outcome = self.t.result_unchanged;
        loop {
            let step = |tx: &mut _| {
                schedule_cause_retries(tx, consumer, cause, (after, last), SCHEDULE_BATCH)
            };
            match store.transact_here(step) {
                Ok(Some(id)) => (after, outcome) = (id, self.t.result_scheduled),
                Ok(None) => return Outcome::done(outcome),
                Err(error) => return self.database_error(error),
            }
        }
    }
}

type PauseOrResume = fn(
    &mut crate::store::DbConnection,
    &str,
    &PauseSubject,
    Operator<'_>,
) -> diesel::QueryResult<bool>;
