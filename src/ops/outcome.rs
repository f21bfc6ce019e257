use crate::outcome::HoldReason;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RetryOutcome {
    /// The event was applied, and the message is no longer held.
    Applied,
    /// The applier's condition skipped the event, and the message is no longer held.
    Skipped,
    /// The event had already been applied, and the message is no longer held.
    Duplicate,
    Held(HoldReason, String),
    /// This process has no applier for the event type, so the retry is left to other instances.
    HandedOver,
    /// The request is not valid for this message.
    Refused(&'static str),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiscardOutcome {
    /// The event was claimed without being applied, so later duplicates are skipped.
    Settled,
    /// The message was deleted without a claim: it is malformed, or its event id was applied with a
    /// different payload.
    Deleted,
    /// The message is no longer held, and its event had already been applied or discarded.
    AlreadyClaimed,
    /// The message was no longer held, and its event has not been applied.
    NotHeld,
}
