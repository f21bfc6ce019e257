//! The JSON form of held messages and event records, shared by the CLI and the admin API.

use base64::prelude::{BASE64_STANDARD, Engine};
use chrono::{DateTime, NaiveDateTime, SecondsFormat};
use serde_json::{Value, json};

use crate::event::{Digest, hex};
use crate::executor::short_digest;
use crate::outcome::HoldReason;
use crate::store::{
    AuditEntry, EventRecord, HeldBrief, HeldCause, HeldDecision, HeldMessage, StoredClaim,
};

impl HeldMessage {
    /// The message's metadata, without the body.
    pub fn json(&self) -> Value {
        json!({
            "id": self.id,
            "queue": self.queue,
            "message_id": self.message_id,
            "element": self.element,
            "event_id": self.event_id,
            "event_type": self.event_type,
            "reason": self.reason,
            "detail": self.detail,
            "copies": self.copies,
            "cause": self.cause.to_string(),
            "tries": self.tries,
            "enqueued_at": json_time(self.enqueued_at),
            "first_held_at": time(self.first_held_at),
            "last_held_at": time(self.last_held_at),
            "next_try": json_time(self.next_try),
            "state": held_state(self.next_try),
            "attempts": self.tries,
            "next_retry_at": json_time(self.next_try),
            "failing_since": json_time(self.failing_since),
            "body_sha256": Digest::of_bytes(&self.body).to_string(),
        })
    }

    /// The metadata and the body. A body that is not UTF-8 is encoded as Base64.
    pub fn export(&self) -> Value {
        let mut value = self.json();
        match std::str::from_utf8(&self.body) {
            Ok(text) => value["body"] = text.into(),
            Err(_) => value["body_base64"] = BASE64_STANDARD.encode(&self.body).into(),
        }
        value
    }
}

impl HeldBrief {
    /// The summary used in lists of held messages.
    pub fn json(&self) -> Value {
        json!({
            "id": self.id,
            "queue": self.queue,
            "event_id": self.event_id,
            "event_type": self.event_type,
            "reason": self.reason,
            "detail": self.detail,
            "copies": self.copies,
            "first_held_at": time(self.first_held_at),
            "last_held_at": time(self.last_held_at),
            "next_try": json_time(self.next_try),
            "state": held_state(self.next_try),
            "next_retry_at": json_time(self.next_try),
        })
    }
}

impl HeldCause {
    /// The cause and its totals, as reported by the CLI and the admin API.
    pub fn json(&self) -> Value {
        json!({
            // A string, because JavaScript and jq numbers keep only 53 of the 64 bits.
            "id": self.id.to_string(),
            "event_type": self.event_type,
            "reason": self.reason,
            "cause": self.cause,
            "messages": self.messages,
            "bytes": self.bytes,
            "first_held_at": time(self.first_held_at),
            "last_held_at": time(self.last_held_at),
        })
    }
}

fn held_state(next_try: Option<NaiveDateTime>) -> &'static str {
    if next_try.is_some() { "retrying" } else { "quarantined" }
}

pub(super) fn claim_json(event_id: &str, claim: &StoredClaim) -> Value {
    json!({
        "event_id": event_id,
        "event_type": claim.event_type,
        "occurred_at": json_time(claim.occurred_at),
        "event_time": json_time(claim.claim.event_time),
        "message_id": claim.message_id,
        "processed_at": time(claim.processed_at),
        "digest": short_digest(&claim.claim.digest),
        "is_unclear": claim.claim.is_unclear,
        "payload": claim.payload,
    })
}

/// An event's claim, held messages, operator decisions and reapplications.
pub fn event_json(id: &str, record: &EventRecord) -> Value {
    let decision = |entry: &HeldDecision| {
        json!({
            "decision": entry.decision,
            "held_id": entry.held_id,
            "queue": entry.queue,
            "message_id": entry.message_id,
            "reason": entry.reason,
            "body_sha256": hex(&entry.body_digest),
            "decided_by": entry.decided_by,
            "note": entry.note,
            "decided_at": time(entry.decided_at),
            "payload": entry.payload,
        })
    };
    let again =
        |one: &AuditEntry| json!({ "at": time(one.done_at), "by": one.done_by, "note": one.note });
    let claim = record.claim.as_ref().map(|claim| claim_json(id, claim));
    let discarded = record
        .decisions
        .iter()
        .filter(|entry| !matches!(&*entry.decision, "corrected" | "unsent"))
        .map(|entry| {
            let mut object = decision(entry);
            object["discarded_by"] = entry.decided_by.as_str().into();
            object["discarded_at"] = time(entry.decided_at).into();
            object
        });
    json!({
        "event_id": id,
        "state": state(record),
        "claim": claim,
        // A discarded event also has a claim.
        "applied": claim.as_ref().filter(|_| state(record).starts_with("applied")),
        "discarded": discarded.collect::<Vec<_>>(),
        "held": record.held.iter().map(HeldBrief::json).collect::<Vec<_>>(),
        "decisions": record.decisions.iter().map(decision).collect::<Vec<_>>(),
        "again": record.again.iter().map(again).collect::<Vec<_>>(),
    })
}

/// Summarizes an event's record. The values are part of the JSON output and must not change.
// RENAME state event_state
pub fn state(record: &EventRecord) -> &'static str {
    let was = |decision: &str| record.decisions.iter().any(|entry| entry.decision == decision);
    let unclear = HoldReason::Unclear.as_str();
    match &record.claim {
        None => "not applied",
        Some(_) if record.held.iter().any(|held| held.reason == unclear) => "unclear",
        Some(stored) if stored.claim.is_unclear => "unclear",
        Some(_) if was("settled") => "settled by hand",
        Some(_) if was("corrected") => "applied with a corrected payload",
        Some(_) => "applied",
    }
}

/// Formats a stored UTC timestamp as RFC 3339.
// RENAME time format_time
pub fn time(time: NaiveDateTime) -> String {
    time_utc(time.and_utc())
}

// RENAME time_utc format_time_utc
pub fn time_utc(time: DateTime<chrono::Utc>) -> String {
    time.to_rfc3339_opts(SecondsFormat::Millis, true)
}

pub(super) fn json_time(at: Option<NaiveDateTime>) -> Value {
    at.map(time).into()
}
