//! The results of retrying and discarding a held message.

use crate::outcome::HoldReason;

#[derive(Debug, Clone, PartialEq, Eq)]
// RENAME Tried RetryOutcome
pub enum Tried {
    /// The event was applied, and the message is no longer held.
    Applied,
    /// The event had already been applied, and the message is no longer held.
    Duplicate,
    /// The message is still held.
    Held(HoldReason, String),
    /// This process has no applier for the event type. The message is now due for a running
    /// instance that has one.
    HandedOver,
    /// The request is not valid for this message.
    Refused(&'static str),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
// RENAME Settlement DiscardOutcome
pub enum Settlement {
    /// The event was claimed without being applied, so later duplicates are skipped.
    Settled,
    /// The message was deleted without a claim: it is malformed, or its event id was applied with a
    /// different payload.
    // RENAME Dismissed Deleted
    Dismissed,
    /// The message is no longer held, and its event had already been applied or discarded.
    // RENAME DoneBefore AlreadyClaimed
    DoneBefore,
    /// The message was no longer held, and its event has not been applied.
    // RENAME Gone NotHeld
    Gone,
}
