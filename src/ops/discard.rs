use super::operations::Operations;
use super::outcome::DiscardOutcome;
use crate::event::DecodedEvent;
use crate::executor::{matches_digest, new_claim};
use crate::outcome::HoldReason;
use crate::store::{
    Abort, Aborted, Claim, DbConnection, Decision, EventKey, HeldMessage, Operator,
    TransactionError, TxContext, claim, ensure_retention_policy, event_type_number, lock_held,
    resolve_held, revoke_claim,
};

impl Operations {
    /// Returns the error if this configuration cannot decode the message. Discarding an undecoded
    /// message creates no claim, so a later duplicate would be applied.
    pub fn discard_blocker(&self, message: &HeldMessage) -> Option<String> {
        let knows_queue = self.envelope(message).is_ok();
        self.event(message).err().filter(|_| message.event_id.is_some() || !knows_queue)
    }

    /// Discards a held message and claims its event, so that concurrent and later duplicates are
    /// skipped. Blocks. Fails if the database is unavailable.
    pub fn discard(
        &self,
        message: &HeldMessage,
        operator: Operator<'_>,
    ) -> Result<DiscardOutcome, TransactionError> {
        let event = self.event(message).ok();
        let key = event.as_ref().map(|event| EventKey::new(&self.consumer, &event.id));
        let mut frame = self.store.frame();
        frame.claims.extend(key);
        frame.number = rand::random();
        frame.expects_duplicates = true;
        let settled = self.store.transact_framed(frame, |tx, frame| {
            let outcome = match event.as_ref().zip(key) {
                Some((event, key)) => self.claim_discarded(tx, frame, message, event, key)?,
                None => DiscardOutcome::Deleted,
            };
            let decision = match outcome {
                DiscardOutcome::Settled => Decision::Settled,
                DiscardOutcome::Deleted | DiscardOutcome::AlreadyClaimed => Decision::Discarded,
                DiscardOutcome::NotHeld => return Ok(outcome),
            };
            let was_held = resolve_held(tx, &self.consumer, message, operator, decision)?;
            if !was_held && outcome != DiscardOutcome::AlreadyClaimed {
                return Err(Abort::Refused(DiscardOutcome::NotHeld));
            }
            Ok(outcome)
        })?;
        let outcome = match settled {
            Ok(outcome) | Err(Aborted::Refused(outcome)) => outcome,
            Err(Aborted::Database(error)) => return Err(error.into()),
        };
        if let (DiscardOutcome::Settled, Some(event)) = (outcome, &event) {
            self.recheck_duplicates(event, false);
        }
        Ok(outcome)
    }

    fn claim_discarded(
        &self,
        tx: &mut DbConnection,
        frame: &TxContext,
        message: &HeldMessage,
        event: &DecodedEvent,
        key: EventKey,
    ) -> diesel::QueryResult<DiscardOutcome> {
        match lock_held(tx, &[message])?.reason(message) {
            Some(reason) if reason == HoldReason::Unclear.as_str() => {
                revoke_claim(tx, &key, message.last_held_at, frame)?;
            }
            Some(_) => {}
            // An instance may have applied the event in the meantime. Do not report it as
            // discarded.
            None => {
                let found = tx.backend().find_claim(&key)?;
                let is_claimed = found.is_some_and(|found| {
                    matches_digest(event, &key.unmask_digest(found.claim.digest))
                });
                return Ok(if is_claimed {
                    DiscardOutcome::AlreadyClaimed
                } else {
                    DiscardOutcome::NotHeld
                });
            }
        }
        ensure_retention_policy(tx, &self.consumer, &event.event_type, None)?;
        // Conflicting events can have equal digests and differ only in their time.
        let is_conflict = message.reason == HoldReason::Conflict.as_str();
        let event_type = event_type_number(&self.consumer, &event.event_type);
        let new = new_claim(event, key, event_type, &message.message_id);
        Ok(match claim(tx, &[new], frame)?.as_slice() {
            [Claim::Known(known)]
                if matches_digest(event, &key.unmask_digest(known.digest)) && !is_conflict =>
            {
                DiscardOutcome::AlreadyClaimed
            }
            [Claim::Known(_)] => DiscardOutcome::Deleted,
            _ => DiscardOutcome::Settled,
        })
    }
}
