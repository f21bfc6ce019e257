//! Keeps the original payload from being applied while an operator corrects it.

use super::operations::{Operations, hold_reason};
use super::outcome::RetryOutcome;
use crate::event::DecodedEvent;
use crate::outcome::HoldReason;
use crate::store::{
    DbConnection, HeldMessage, HeldUpdate, MAX_INSPECTED_HELD, held_with_copies, lock_held,
    update_held,
};

/// Separates the original hold detail from the error of a failed correction. Stored in
/// `held_message.detail`, so it must not change.
const CORRECTION_FAILED: &str = "; a correction failed: ";

impl Operations {
    /// Marks the message and its duplicates as `in_hand` (correction pending), so that no instance
    /// applies the original payload if the correction fails.
    pub(super) fn mark_correction_pending(&self, message: &HeldMessage) -> Result<(), String> {
        let mark = |tx: &mut DbConnection| {
            let held = held_with_copies(tx, &self.consumer, message, MAX_INSPECTED_HELD as i64)?;
            lock_held(tx, &held.iter().collect::<Vec<_>>())?;
            // Read again under the lock, because the rows may have changed.
            let held = held_with_copies(tx, &self.consumer, message, MAX_INSPECTED_HELD as i64)?;
            let updates = held
                .iter()
                .map(|held| HeldUpdate::dead_letter(held, reason_during_correction(held)));
            update_held(tx, &self.consumer, &updates.collect::<Vec<_>>())
        };
        self.store.transact_here(mark).map_err(|error| error.to_string())
    }

    /// Appends the correction's error to the original hold detail.
    pub(super) fn record_failed_correction(
        &self,
        message: &HeldMessage,
        event: &DecodedEvent,
        reason: HoldReason,
        detail: String,
    ) -> Result<RetryOutcome, String> {
        let pending_reason = reason_during_correction(message);
        let original = message.detail.split(CORRECTION_FAILED).next().unwrap_or_default();
        let combined = format!("{original}{CORRECTION_FAILED}{detail}");
        let pending = HeldMessage { reason: pending_reason.as_str().to_owned(), ..message.clone() };
        // A different payload was applied in the meantime, so nothing is left to correct.
        let is_conflict = reason == HoldReason::Conflict;
        let reason = if is_conflict { reason } else { pending_reason };
        self.update_hold(&pending, event, reason, &combined, false)?;
        if is_conflict {
            self.recheck_duplicates(event, true);
        }
        Ok(RetryOutcome::Held(reason, detail))
    }
}

fn reason_during_correction(message: &HeldMessage) -> HoldReason {
    match hold_reason(message) {
        // These reasons already prevent automatic retries.
        kept @ (HoldReason::Unclear | HoldReason::PastHorizon | HoldReason::Conflict) => kept,
        _ => HoldReason::InHand,
    }
}
