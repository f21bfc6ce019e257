//! What is known of messages and events, as JSON for scripts: the same from the command line and over HTTP.

use base64::prelude::{BASE64_STANDARD, Engine};
use chrono::{DateTime, NaiveDateTime, SecondsFormat};
use serde_json::{Value, json};

use super::{Difference, Operations, differences};
use crate::event::{Digest, Event, hex};
use crate::executor::short_digest;
use crate::outcome::HoldReason;
use crate::store::{
    AuditEntry, DbConnection, EventRecord, HeldBrief, HeldCause, HeldDecision, HeldMessage,
    StoredClaim, inspect,
};

/// A held message beside what was applied of its event.
pub struct Beside {
    /// The message.
    pub message: HeldMessage,
    /// The event in it, or why there is none.
    pub event: Result<Event, String>,
    /// All that the tables know of the event.
    pub record: Option<EventRecord>,
    /// Where the payloads differ, if both are known.
    pub differences: Vec<Difference>,
}

impl Beside {
    /// Looks up what is known of a message's event.
    ///
    /// # Errors
    /// The database's.
    pub fn look(
        tx: &mut DbConnection,
        ops: &Operations,
        message: HeldMessage,
    ) -> diesel::QueryResult<Self> {
        let event = ops.event(&message);
        let id = message.event_id.as_deref();
        let record = id.map(|id| inspect(tx, &ops.consumer, id)).transpose()?;
        let claim = record.as_ref().and_then(|record| record.claim.as_ref());
        let differences = match (&event, claim.and_then(|claim| claim.payload.as_deref())) {
            (Ok(event), Some(kept)) => crate::event::json::parse(kept)
                .map_or_else(|_| Vec::new(), |kept| differences(&kept, &event.payload.json())),
            _ => Vec::new(),
        };
        Ok(Self { message, event, record, differences })
    }

    /// What was applied of the event.
    pub fn claim(&self) -> Option<&StoredClaim> {
        self.record.as_ref()?.claim.as_ref()
    }

    /// One JSON object.
    pub fn json(&self) -> Value {
        let incoming = match &self.event {
            Ok(event) => json!({
                "event_id": event.id,
                "event_type": event.event_type,
                "occurred_at": event.occurred_at.map(time_utc),
                "digest": short_digest(&event.digest.0),
                "payload": event.payload.as_str(),
            }),
            Err(reason) => json!({ "no_event": reason }),
        };
        let difference = |one: &Difference| json!({ "pointer": one.pointer, "applied": one.applied, "incoming": one.incoming });
        json!({
            "held": self.message.json(),
            "incoming": incoming,
            "applied": self.claim().zip(self.message.event_id.as_deref()).map(|(claim, id)| claim_json(id, claim)),
            "differences": self.differences.iter().map(difference).collect::<Vec<_>>(),
        })
    }
}

impl HeldMessage {
    /// Without its body.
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
}

impl HeldMessage {
    /// With its body, in Base64 if it is no text.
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
    /// What there is of it.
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
    /// One JSON object.
    pub fn json(&self) -> Value {
        json!({
            // It has 64 bits, of which JavaScript and jq know 53.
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

/// A claim as JSON.
fn claim_json(event_id: &str, claim: &StoredClaim) -> Value {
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

/// All that is known of an event, as JSON.
pub fn event_json(id: &str, record: &EventRecord) -> Value {
    let decision = |made: &HeldDecision| {
        json!({
            "decision": made.decision,
            "held_id": made.held_id,
            "queue": made.queue,
            "message_id": made.message_id,
            "reason": made.reason,
            "body_sha256": hex(&made.body_digest),
            "decided_by": made.decided_by,
            "note": made.note,
            "decided_at": time(made.decided_at),
            "payload": made.payload,
        })
    };
    let again =
        |one: &AuditEntry| json!({ "at": time(one.done_at), "by": one.done_by, "note": one.note });
    let claim = record.claim.as_ref().map(|claim| claim_json(id, claim));
    let discarded = record
        .decisions
        .iter()
        .filter(|made| !matches!(&*made.decision, "corrected" | "unsent"))
        .map(|made| {
            let mut object = decision(made);
            object["discarded_by"] = made.decided_by.as_str().into();
            object["discarded_at"] = time(made.decided_at).into();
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

/// What an event's claim means: one story for each event id.
pub fn state(record: &EventRecord) -> &'static str {
    let was = |decision: &str| record.decisions.iter().any(|made| made.decision == decision);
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

/// A time of the tables, in RFC 3339.
pub fn time(time: NaiveDateTime) -> String {
    time_utc(time.and_utc())
}

/// As [`time`], of a time with a zone.
pub fn time_utc(time: DateTime<chrono::Utc>) -> String {
    time.to_rfc3339_opts(SecondsFormat::Millis, true)
}

/// As [`time`]; null if there is none.
pub(super) fn json_time(at: Option<NaiveDateTime>) -> Value {
    at.map(time).into()
}
