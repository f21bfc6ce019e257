use super::operations::{APPLY_TIMEOUT, Operations, hold_reason};
use super::outcome::RetryOutcome;
use crate::event::DecodedEvent;
use crate::executor::{Candidate, HeldSource, apply_batch, claim_in_doubt, is_skipped};
use crate::outcome::{HoldReason, Verdict};
use crate::store::{DbConnection, HeldMessage, HeldUpdate, update_held, wake_keys};

/// How many times to try recording an in-doubt event, not counting lock-conflict retries.
const IN_DOUBT_WRITE_ATTEMPTS: usize = 3;

impl Operations {
    /// Makes one attempt to apply a held message. Blocks. Fails if the database is unavailable.
    pub fn retry(&self, held: HeldSource<'_>) -> Result<RetryOutcome, String> {
        let HeldSource { message, was_not_applied, correction } = held;
        if let (Ok(envelope), None) = (self.envelope(message), message.element)
            && envelope.splits()
        {
            return self.split_and_retry(envelope, held);
        }
        let event = match self.event(message) {
            Ok(event) => event,
            // Leave the row unchanged: another instance may have this queue configured.
            Err(detail) => return Ok(RetryOutcome::Held(HoldReason::Malformed, detail)),
        };
        let Some(executor) = self.executors.get(&event.event_type) else {
            return self.without_applier(held, &event);
        };
        if hold_reason(message) == HoldReason::Unclear && !was_not_applied {
            return Ok(RetryOutcome::Held(HoldReason::Unclear, message.detail.clone()));
        }
        if correction.is_some() {
            self.mark_correction_pending(message)?;
        }
        let candidate = Candidate {
            held: Some(held),
            is_in_doubt: hold_reason(message) == HoldReason::Unclear,
            ..Candidate::new(&event, &message.queue, &message.message_id)
        };
        let (verdict, detail) = apply_batch(executor, &[candidate], APPLY_TIMEOUT).remove(0);
        let reason = match verdict {
            Verdict::Applied => {
                self.recheck_duplicates(&event, false);
                if is_skipped(&(verdict, detail)) {
                    return Ok(RetryOutcome::Skipped);
                }
                let payload = correction.map_or(&event.payload, |it| it.payload).clone();
                if let Some(position) =
                    executor.applier.position(&DecodedEvent { payload, ..event })
                {
                    // If this fails, the successors are still retried after their backoff.
                    let keys = [position.key];
                    _ = self.store.transact_here(|tx| wake_keys(tx, &self.consumer, &keys));
                }
                return Ok(RetryOutcome::Applied);
            }
            Verdict::Duplicate => {
                // The operator's action covers only the messages that were marked for correction.
                self.recheck_duplicates(&event, true);
                return Ok(RetryOutcome::Duplicate);
            }
            Verdict::ConnectionLost | Verdict::Unavailable => return Err(detail),
            Verdict::Held(reason) => reason,
            Verdict::InDoubt => HoldReason::Unclear,
            Verdict::Failed | Verdict::Transient | Verdict::Contended => HoldReason::Failing,
        };
        match correction {
            _ if reason == HoldReason::Unclear => {
                self.record_in_doubt(message, &event, &detail)?;
                Ok(RetryOutcome::Held(reason, detail))
            }
            Some(_) => self.record_failed_correction(message, &event, reason, detail),
            None => self.record_failure(message, &event, reason, detail),
        }
    }

    fn without_applier(
        &self,
        held: HeldSource<'_>,
        event: &DecodedEvent,
    ) -> Result<RetryOutcome, String> {
        let HeldSource { message, was_not_applied, correction } = held;
        match hold_reason(message) {
            _ if was_not_applied || correction.is_some() => Ok(RetryOutcome::Refused(
                "correcting an event or marking it as not applied requires an applier for its \
                 type; add one to the configuration",
            )),
            HoldReason::Unclear => Ok(RetryOutcome::Refused(
                "the event is in doubt; check whether it took effect, then discard it or resend \
                 it with a new event id",
            )),
            HoldReason::InHand => Ok(RetryOutcome::Refused(
                "the event has a correction pending, which requires an applier for its type; add \
                 one to the configuration",
            )),
            _ => self.hand_over(message, event),
        }
    }

    fn record_failure(
        &self,
        message: &HeldMessage,
        event: &DecodedEvent,
        reason: HoldReason,
        detail: String,
    ) -> Result<RetryOutcome, String> {
        let reason = match hold_reason(message) {
            _ if reason == HoldReason::Conflict => reason,
            // Keep these reasons. Otherwise a running instance would trust the in-doubt claim, or
            // apply the uncorrected payload.
            kept @ (HoldReason::Unclear | HoldReason::InHand) => kept,
            _ => reason,
        };
        // Keep a scheduled retry: a running instance may have a newer applier. Update the row
        // anyway if its event id or type now decodes differently.
        let is_same_event = message.event_type.as_ref() == Some(&event.event_type)
            && message.event_id.as_ref() == Some(&event.id);
        let is_applier_error = matches!(reason, HoldReason::Rejected | HoldReason::Failing);
        if message.next_try.is_none() || !is_same_event || !is_applier_error {
            self.update_hold(message, event, reason, &detail, reason == HoldReason::Failing)?;
        }
        Ok(RetryOutcome::Held(reason, detail))
    }

    /// Makes the message due for any instance that has an applier for it.
    fn hand_over(
        &self,
        message: &HeldMessage,
        event: &DecodedEvent,
    ) -> Result<RetryOutcome, String> {
        self.update_hold(message, event, hold_reason(message), &message.detail, true)?;
        Ok(RetryOutcome::HandedOver)
    }

    /// Records that the event is in doubt. The write is retried, because without it a running
    /// instance would apply the event again.
    fn record_in_doubt(
        &self,
        message: &HeldMessage,
        event: &DecodedEvent,
        detail: &str,
    ) -> Result<(), String> {
        let write = |tx: &mut DbConnection| {
            let now = tx.backend().now()?;
            claim_in_doubt(tx, &self.consumer, event, &message.message_id, now)?;
            let update = HeldUpdate {
                event: Some((event.id.as_str(), event.event_type.as_str())),
                detail,
                in_doubt_since: Some(now),
                ..HeldUpdate::dead_letter(message, HoldReason::Unclear)
            };
            update_held(tx, &self.consumer, &[update])
        };
        let mut written = self.store.transact_here(write);
        for _ in 1..IN_DOUBT_WRITE_ATTEMPTS {
            written = written.or_else(|_| self.store.transact_here(write));
        }
        written.map_err(|error| {
            format!(
                "{detail}; the event may have taken effect, and hapax could not record that \
                 ({error}); pause the event type and check your data"
            )
        })
    }
}
