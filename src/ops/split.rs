//! Retries a message that was held before its queue enabled `envelope.split`.

use super::operations::{Operations, hold_reason};
use super::outcome::RetryOutcome;
use crate::event::{Content, Envelope, Part};
use crate::executor::HeldSource;
use crate::outcome::HoldReason;
use crate::store::{
    DbConnection, HeldMessage, NewHeldMessage, delete_held, find_by_hold_key, hold_messages,
    lock_held,
};

/// Limits of one INSERT, well below the databases' limits on parameters and packet size.
const INSERT_ROWS: usize = 256;
const INSERT_BYTES: usize = 1 << 20;

impl Operations {
    /// Replaces the row with one row per element in one transaction, then tries each of them.
    pub(super) fn split_and_retry(
        &self,
        envelope: &Envelope,
        held: HeldSource<'_>,
    ) -> Result<RetryOutcome, String> {
        let message = held.message;
        if held.correction.is_some() {
            return Ok(RetryOutcome::Refused(
                "a correction applies to one event; retry the message without a payload to split \
                 it, then correct the element that remains held",
            ));
        }
        if matches!(hold_reason(message), HoldReason::Unclear | HoldReason::InHand) {
            return Ok(RetryOutcome::Refused(
                "cannot split a message that is in doubt or has a correction pending; resolve it \
                 using the previous envelope settings",
            ));
        }
        let parts = match envelope.decode(&message.body, &message.message_id) {
            Ok(parts) => parts,
            Err(error) => return Ok(RetryOutcome::Held(HoldReason::Malformed, error.0)),
        };
        let rows = parts.into_iter().filter_map(|part| self.element_row(envelope, message, part));
        let rows: Vec<NewHeldMessage> = rows.collect();
        let replaced = self.store.transact_here(|tx| self.replace(tx, message, &rows));
        if !replaced.map_err(|error| error.to_string())? {
            return Ok(RetryOutcome::Refused(
                "the held message has changed in the meantime; list it again",
            ));
        }
        let mut outcomes = Vec::new();
        for row in &rows {
            let find = |tx: &mut _| find_by_hold_key(tx, &self.consumer, &row.queue, &row.hold_key);
            let found = self.store.read_here(find).map_err(|error| error.to_string())?;
            // Skip an element that already has a correction pending.
            if let Some(message) = &found.filter(|row| hold_reason(row) != HoldReason::InHand) {
                outcomes.push(self.retry(HeldSource {
                    message,
                    was_not_applied: false,
                    ..held
                })?);
            }
        }
        Ok(summary(outcomes))
    }

    fn element_row(
        &self,
        envelope: &Envelope,
        whole: &HeldMessage,
        part: Part,
    ) -> Option<NewHeldMessage> {
        let element = part.element?;
        let (event, reason, detail) = match part.content {
            Content::Ignored(_) => return None,
            Content::Malformed(error) => (None, HoldReason::Malformed, error.0),
            Content::Event(event) => {
                let detail = "split from a held message and not tried yet; retry it".to_owned();
                (Some((event.id, event.event_type)), HoldReason::GivenUp, detail)
            }
        };
        let (event_id, event_type) = event.unzip();
        let body = element.excerpt().into_bytes();
        Some(NewHeldMessage {
            consumer: self.consumer.clone(),
            queue: whole.queue.clone(),
            hold_key: envelope.hold_key(&body, &whole.message_id, Some(element.index)).0.to_vec(),
            message_id: whole.message_id.clone(),
            element: Some(element.index.cast_signed()),
            event_id,
            event_type,
            reason: reason.as_str(),
            detail,
            body,
            enqueued_at: whole.enqueued_at,
            first_held_at: whole.first_held_at,
            last_held_at: whole.last_held_at,
            tries: 0,
            next_try: None,
            failing_since: None,
            copies: whole.copies,
            cause: 0,
            ordering_key: None,
            order_rank: None,
        })
    }

    /// Returns false if the row has changed since it was read.
    fn replace(
        &self,
        tx: &mut DbConnection,
        whole: &HeldMessage,
        rows: &[NewHeldMessage],
    ) -> diesel::QueryResult<bool> {
        let locked = lock_held(tx, &[whole])?;
        if locked.reason(whole) != Some(&whole.reason) {
            return Ok(false);
        }
        let largest = rows.iter().map(|row| row.body.len()).max().unwrap_or(1);
        for chunk in rows.chunks((INSERT_BYTES / largest).clamp(1, INSERT_ROWS)) {
            hold_messages(tx, &self.consumer, chunk.to_vec())?;
        }
        delete_held(tx, &self.consumer, &[whole], &locked)?;
        Ok(true)
    }
}

/// The outcome that needs the most attention.
fn summary(outcomes: Vec<RetryOutcome>) -> RetryOutcome {
    let total = outcomes.len();
    let held = outcomes.iter().filter(|outcome| matches!(outcome, RetryOutcome::Held(..))).count();
    let urgency = |outcome: &RetryOutcome| match outcome {
        RetryOutcome::Duplicate | RetryOutcome::Skipped => 0,
        RetryOutcome::Applied => 1,
        RetryOutcome::HandedOver => 2,
        RetryOutcome::Refused(_) => 3,
        RetryOutcome::Held(..) => 4,
    };
    match outcomes.into_iter().max_by_key(urgency).unwrap_or(RetryOutcome::Duplicate) {
        RetryOutcome::Held(reason, detail) => {
            let detail =
                format!("{held} of its {total} events remained held, under new ids: {detail}");
            RetryOutcome::Held(reason, detail)
        }
        outcome => outcome,
    }
}
