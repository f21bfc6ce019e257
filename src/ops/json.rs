//! The JSON form of messages and events, shared by the CLI and the admin API.
//!
//! Field names and schema names are released. Doc comments become descriptions in `/openapi.json`.

use base64::prelude::{BASE64_STANDARD, Engine};
use chrono::NaiveDateTime;
use schemars::JsonSchema;
use serde::Serialize;

use super::comparison::HeldComparison;
use super::record::{event_state, format_time};
use crate::event::{Digest, hex};
use crate::executor::short_digest;
use crate::outcome::HoldReason;
use crate::store;

/// Serializes with sorted keys.
pub fn to_value(value: impl Serialize) -> serde_json::Value {
    serde_json::to_value(value).expect("all map keys are strings")
}

#[derive(Serialize, JsonSchema)]
pub struct Id(#[schemars(range(min = 0, max = i64::MAX))] pub i64);

/// A 64-bit integer, written as a string because JavaScript and jq keep only 53 bits.
#[derive(Serialize, JsonSchema)]
pub struct CauseId(#[schemars(pattern("^-?[0-9]{1,19}$"))] String);

/// Why a message is held. Run `hapax explain REASON` for advice.
#[derive(Serialize, JsonSchema)]
#[schemars(extend("enum" = HoldReason::ALL.map(HoldReason::as_str)))]
struct Reason(String);

#[derive(Serialize, JsonSchema)]
#[schemars(inline, extend("format" = "date-time"))]
struct Timestamp(String);

fn timestamp(at: NaiveDateTime) -> Timestamp {
    Timestamp(format_time(at))
}

/// A group of messages that are held because of the same error.
#[derive(Serialize, JsonSchema)]
pub struct HeldCause {
    id: CauseId,
    event_type: Option<String>,
    reason: Reason,
    /// The error text that the messages share.
    cause: String,
    messages: i64,
    bytes: i64,
    first_held_at: Timestamp,
    last_held_at: Timestamp,
}

impl From<&store::HeldCause> for HeldCause {
    fn from(row: &store::HeldCause) -> Self {
        Self {
            id: CauseId(row.id.to_string()),
            event_type: row.event_type.clone(),
            reason: Reason(row.reason.clone()),
            cause: row.cause.clone(),
            messages: row.messages,
            bytes: row.bytes,
            first_held_at: timestamp(row.first_held_at),
            last_held_at: timestamp(row.last_held_at),
        }
    }
}

#[derive(Serialize, JsonSchema)]
pub struct HeldBrief {
    id: Id,
    queue: String,
    /// Null if the body is not a valid event.
    event_id: Option<String>,
    event_type: Option<String>,
    /// The value of the applier's `ordering_key`, if any.
    ordering_key: Option<String>,
    reason: Reason,
    detail: String,
    /// The number of copies received.
    copies: i64,
    first_held_at: Timestamp,
    last_held_at: Timestamp,
    /// The time of the next attempt. Null for a dead letter.
    next_try: Option<Timestamp>,
    #[schemars(extend("enum" = ["retrying", "quarantined"]))]
    state: &'static str,
    #[schemars(extend("deprecated" = true))]
    next_retry_at: Option<Timestamp>,
}

/// Builds a [`HeldBrief`] from either of the two row types that have its columns.
macro_rules! brief {
    ($row:ident) => {
        HeldBrief {
            id: Id($row.id),
            queue: $row.queue.clone(),
            event_id: $row.event_id.clone(),
            event_type: $row.event_type.clone(),
            ordering_key: $row.ordering_key.clone(),
            reason: Reason($row.reason.clone()),
            detail: $row.detail.clone(),
            copies: $row.copies,
            first_held_at: timestamp($row.first_held_at),
            last_held_at: timestamp($row.last_held_at),
            next_try: $row.next_try.map(timestamp),
            state: if $row.next_try.is_some() { "retrying" } else { "quarantined" },
            next_retry_at: $row.next_try.map(timestamp),
        }
    };
}

impl From<&store::HeldBrief> for HeldBrief {
    fn from(row: &store::HeldBrief) -> Self {
        brief!(row)
    }
}

#[derive(Serialize, JsonSchema)]
pub struct HeldMessage {
    #[serde(flatten)]
    brief: HeldBrief,
    /// The ID assigned by the queue.
    message_id: String,
    /// The index of a split element. Null for a whole message.
    element: Option<i32>,
    cause: CauseId,
    tries: i32,
    #[schemars(extend("deprecated" = true))]
    attempts: i32,
    enqueued_at: Option<Timestamp>,
    failing_since: Option<Timestamp>,
    #[schemars(pattern("^[0-9a-f]{64}$"))]
    body_sha256: String,
}

impl From<&store::HeldMessage> for HeldMessage {
    fn from(row: &store::HeldMessage) -> Self {
        Self {
            brief: brief!(row),
            message_id: row.message_id.clone(),
            element: row.element,
            cause: CauseId(row.cause.to_string()),
            tries: row.tries,
            attempts: row.tries,
            enqueued_at: row.enqueued_at.map(timestamp),
            failing_since: row.failing_since.map(timestamp),
            body_sha256: Digest::of_bytes(&row.body).to_string(),
        }
    }
}

/// A held message with its body.
#[derive(Serialize, JsonSchema)]
pub struct HeldExport {
    #[serde(flatten)]
    message: HeldMessage,
    #[serde(flatten)]
    body: Body,
}

#[derive(Serialize, JsonSchema)]
enum Body {
    #[serde(rename = "body")]
    Text(String),
    /// Used when the body is not valid UTF-8.
    #[serde(rename = "body_base64")]
    Base64(String),
}

impl From<&store::HeldMessage> for HeldExport {
    fn from(row: &store::HeldMessage) -> Self {
        let body = match std::str::from_utf8(&row.body) {
            Ok(text) => Body::Text(text.to_owned()),
            Err(_) => Body::Base64(BASE64_STANDARD.encode(&row.body)),
        };
        Self { message: row.into(), body }
    }
}

/// A held message compared with the applied version of its event.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "HeldBeside")]
pub struct Comparison {
    held: HeldMessage,
    incoming: Incoming,
    applied: Option<Claim>,
    /// The first 200 payload differences. Empty if the applied payload was not stored.
    differences: Vec<Difference>,
}

#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
enum Incoming {
    Event {
        event_id: String,
        event_type: String,
        occurred_at: Option<Timestamp>,
        #[schemars(pattern("^[0-9a-f]{32}$"))]
        digest: String,
        /// JSON text, as received.
        payload: String,
    },
    Malformed {
        /// Why the body is not a valid event.
        no_event: String,
    },
}

#[derive(Serialize, JsonSchema)]
struct Difference {
    /// A JSON Pointer into the payload.
    pointer: String,
    applied: Option<String>,
    incoming: Option<String>,
}

impl From<&HeldComparison> for Comparison {
    fn from(comparison: &HeldComparison) -> Self {
        let incoming = match &comparison.event {
            Ok(event) => Incoming::Event {
                event_id: event.id.clone(),
                event_type: event.event_type.clone(),
                occurred_at: event.occurred_at.map(|at| timestamp(at.naive_utc())),
                digest: short_digest(&event.digest.0),
                payload: event.payload.as_str().to_owned(),
            },
            Err(reason) => Incoming::Malformed { no_event: reason.clone() },
        };
        let differences = comparison.differences.iter().cloned().map(|difference| Difference {
            pointer: difference.pointer,
            applied: difference.applied,
            incoming: difference.incoming,
        });
        let claim = comparison.message.event_id.as_deref().zip(comparison.claim());
        Self {
            held: (&comparison.message).into(),
            incoming,
            applied: claim.map(|(id, claim)| Claim::new(id, claim)),
            differences: differences.collect(),
        }
    }
}

/// The deduplication record of an event.
#[derive(Serialize, JsonSchema)]
struct Claim {
    event_id: String,
    event_type: String,
    occurred_at: Option<Timestamp>,
    /// The start of the claim's retention period.
    event_time: Option<Timestamp>,
    message_id: String,
    processed_at: Timestamp,
    #[schemars(pattern("^[0-9a-f]{32}$"))]
    digest: String,
    /// Whether the event is in doubt: it may or may not have taken effect.
    is_unclear: bool,
    /// JSON text. Stored only for the event types in `payloads.keep`.
    payload: Option<String>,
}

impl Claim {
    fn new(event_id: &str, row: &store::StoredClaim) -> Self {
        Self {
            event_id: event_id.to_owned(),
            event_type: row.event_type.clone(),
            occurred_at: row.occurred_at.map(timestamp),
            event_time: row.claim.event_time.map(timestamp),
            message_id: row.message_id.clone(),
            processed_at: timestamp(row.processed_at),
            digest: short_digest(&row.claim.digest),
            is_unclear: row.claim.is_in_doubt,
            payload: row.payload.clone(),
        }
    }
}

/// Everything recorded about an event ID. An ID that was never received is `not applied`.
#[derive(Serialize, JsonSchema)]
pub struct Event {
    event_id: String,
    #[schemars(extend("enum" = [
        "not applied", "unclear", "settled by hand", "applied with a corrected payload", "applied",
        "skipped"
    ]))]
    state: &'static str,
    claim: Option<Claim>,
    /// The claim, if the event was applied. A discarded event also has a claim.
    #[schemars(extend("deprecated" = true))]
    applied: Option<Claim>,
    #[schemars(length(max = store::MAX_INSPECTED_HELD))]
    held: Vec<HeldBrief>,
    decisions: Vec<Decision>,
    /// The decisions that discarded a held message.
    #[schemars(extend("deprecated" = true))]
    discarded: Vec<Decision>,
    /// One entry for each time that an operator reapplied the event.
    again: Vec<Reapplication>,
    /// The event's unsent outbox messages.
    outbox: Vec<OutboxMessage>,
}

#[derive(Serialize, JsonSchema)]
struct Reapplication {
    at: Timestamp,
    by: String,
    note: String,
}

impl Event {
    pub fn new(id: &str, record: &store::EventRecord, unsent: &[store::OutboxMessage]) -> Self {
        let claim = || record.claim.as_ref().map(|claim| Claim::new(id, claim));
        let discards =
            record.decisions.iter().filter(|row| !matches!(&*row.decision, "corrected" | "unsent"));
        let discarded = discards.map(|row| Decision {
            discarded_by: Some(row.decided_by.clone()),
            discarded_at: Some(timestamp(row.decided_at)),
            ..row.into()
        });
        let reapplications = record.reapplications.iter().map(|entry| Reapplication {
            at: timestamp(entry.done_at),
            by: entry.done_by.clone(),
            note: entry.note.clone(),
        });
        Self {
            event_id: id.to_owned(),
            state: event_state(record),
            claim: claim(),
            applied: claim().filter(|_| event_state(record).starts_with("applied")),
            held: record.held.iter().map(Into::into).collect(),
            decisions: record.decisions.iter().map(Into::into).collect(),
            discarded: discarded.collect(),
            again: reapplications.collect(),
            outbox: unsent.iter().map(Into::into).collect(),
        }
    }
}

#[derive(Serialize, JsonSchema)]
struct Decision {
    #[schemars(extend("enum" = ["settled", "dismissed", "forgotten", "corrected", "unsent"]))]
    decision: String,
    /// The ID of the held message, or of the outbox message if the decision is `unsent`.
    held_id: Id,
    queue: String,
    message_id: String,
    /// Why the message was held.
    reason: String,
    #[schemars(pattern("^[0-9a-f]{64}$"))]
    body_sha256: String,
    decided_by: String,
    note: String,
    decided_at: Timestamp,
    /// The corrected payload, as JSON text.
    payload: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("deprecated" = true))]
    discarded_by: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("deprecated" = true))]
    discarded_at: Option<Timestamp>,
}

impl From<&store::HeldDecision> for Decision {
    fn from(row: &store::HeldDecision) -> Self {
        Self {
            decision: row.decision.clone(),
            held_id: Id(row.held_id),
            queue: row.queue.clone(),
            message_id: row.message_id.clone(),
            reason: row.reason.clone(),
            body_sha256: hex(&row.body_digest),
            decided_by: row.decided_by.clone(),
            note: row.note.clone(),
            decided_at: timestamp(row.decided_at),
            payload: row.payload.clone(),
            discarded_by: None,
            discarded_at: None,
        }
    }
}

#[derive(Serialize, JsonSchema)]
pub struct OutboxMessage {
    id: Id,
    target: String,
    /// The `Idempotency-Key` sent to the target.
    #[schemars(pattern("^[0-9a-f]{32}$"))]
    key: String,
    event_id: String,
    event_type: String,
    ordering_key: Option<String>,
    created_at: Timestamp,
    tries: i32,
    /// The time of the next attempt. Null for a dead letter.
    next_try: Option<Timestamp>,
    /// The target's last response.
    detail: String,
}

impl From<&store::OutboxMessage> for OutboxMessage {
    fn from(row: &store::OutboxMessage) -> Self {
        Self {
            id: Id(row.id),
            target: row.target.clone(),
            key: hex(&row.message_key),
            event_id: row.event_id.clone(),
            event_type: row.event_type.clone(),
            ordering_key: row.ordering_key.clone(),
            created_at: timestamp(row.created_at),
            tries: row.tries,
            next_try: row.next_try.map(timestamp),
            detail: row.detail.clone(),
        }
    }
}

#[derive(Serialize, JsonSchema)]
pub struct OutboxDetail {
    #[serde(flatten)]
    pub message: OutboxMessage,
    /// JSON text, as sent. It is a string so that clients do not round its numbers.
    pub payload: String,
}
