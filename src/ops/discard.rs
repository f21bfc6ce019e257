//! Discards a held message.

use super::operations::Operations;
use super::outcome::Settlement;
use crate::event::Event;
use crate::executor::{is_of, new_claim};
use crate::outcome::HoldReason;
use crate::store::{
    Abort, Aborted, Claim, DbConnection, Decision, EventKey, Frame, HeldMessage, Operator,
    TransactionError, claim, decide, event_type_number, forget_claim, forgetting_rules, lock,
};

impl Operations {
    /// Returns the reason if this configuration cannot decode the message's event. Discarding the
    /// message would then create no claim, and a later duplicate would be applied.
    // RENAME cannot_settle discard_blocker
    pub fn cannot_settle(&self, message: &HeldMessage) -> Option<String> {
        let knows_queue = self.envelope(message).is_ok();
        self.event(message).err().filter(|_| message.event_id.is_some() || !knows_queue)
    }

    /// Discards a held message and claims its event, so that concurrent and later duplicates are
    /// skipped. Blocks. Fails if the database is unavailable.
    // RENAME settle discard
    pub fn settle(
        &self,
        message: &HeldMessage,
        operator: Operator<'_>,
    ) -> Result<Settlement, TransactionError> {
        let event = self.event(message).ok();
        let key = event.as_ref().map(|event| EventKey::new(&self.consumer, &event.id));
        let mut frame = self.store.frame();
        frame.claims.extend(key);
        frame.number = rand::random();
        frame.expects_known = true;
        let settled = self.store.transact_framed(frame, |tx, frame| {
            let outcome = match event.as_ref().zip(key) {
                Some((event, key)) => self.claim_discarded(tx, frame, message, event, key)?,
                None => Settlement::Dismissed,
            };
            let decision = match outcome {
                Settlement::Settled => Decision::Settled,
                Settlement::Dismissed | Settlement::DoneBefore => Decision::Dismissed,
                Settlement::Gone => return Ok(outcome),
            };
            let was_held = decide(tx, &self.consumer, message, operator, decision)?;
            if !was_held && outcome != Settlement::DoneBefore {
                return Err(Abort::Refused(Settlement::Gone));
            }
            Ok(outcome)
        })?;
        let outcome = match settled {
            Ok(outcome) | Err(Aborted::Refused(outcome)) => outcome,
            Err(Aborted::Database(error)) => return Err(error.into()),
        };
        if let (Settlement::Settled, Some(event)) = (outcome, &event) {
            self.recheck_duplicates(event, false);
        }
        Ok(outcome)
    }

    fn claim_discarded(
        &self,
        tx: &mut DbConnection,
        frame: &Frame,
        message: &HeldMessage,
        event: &Event,
        key: EventKey,
    ) -> diesel::QueryResult<Settlement> {
        match lock(tx, &[message])?.reason(message) {
            Some(reason) if reason == HoldReason::Unclear.as_str() => {
                forget_claim(tx, &key, message.last_held_at, frame)?;
            }
            Some(_) => {}
            // An instance may have applied the event in the meantime. Do not report it as
            // discarded.
            None => {
                let found = tx.database().find_claim(&key)?;
                let is_claimed =
                    found.is_some_and(|found| is_of(event, &key.open(found.claim.digest)));
                return Ok(if is_claimed { Settlement::DoneBefore } else { Settlement::Gone });
            }
        }
        forgetting_rules(tx, &self.consumer, &event.event_type, None)?;
        // Conflicting events can have equal digests and differ only in their time.
        let is_conflict = message.reason == HoldReason::Conflict.as_str();
        let event_type = event_type_number(&self.consumer, &event.event_type);
        let new = new_claim(event, key, event_type, &message.message_id);
        Ok(match claim(tx, &[new], frame)?.as_slice() {
            [Claim::Known(known)] if is_of(event, &key.open(known.digest)) && !is_conflict => {
                Settlement::DoneBefore
            }
            [Claim::Known(_)] => Settlement::Dismissed,
            _ => Settlement::Settled,
        })
    }
}
