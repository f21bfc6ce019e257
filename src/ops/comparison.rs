//! Compares a held message with the applied event that has the same id.

use serde_json::{Value, json};

use super::difference::{Difference, differences};
use super::operations::Operations;
use super::record::{claim_json, time_utc};
use crate::event::Event;
use crate::executor::short_digest;
use crate::store::{DbConnection, EventRecord, HeldMessage, StoredClaim, inspect};

/// A held message, and the applied event with the same id if there is one.
// RENAME Beside HeldComparison
pub struct Beside {
    pub message: HeldMessage,
    pub event: Result<Event, String>,
    /// `None` if the message has no event id.
    pub record: Option<EventRecord>,
    /// Empty unless both payloads are available.
    pub differences: Vec<Difference>,
}

impl Beside {
    // RENAME look load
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

    pub fn claim(&self) -> Option<&StoredClaim> {
        self.record.as_ref()?.claim.as_ref()
    }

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
        let difference = |Difference { pointer, applied, incoming }: &Difference| {
            json!({
                "pointer": pointer,
                "applied": applied,
                "incoming": incoming,
            })
        };
        let applied = self.claim().zip(self.message.event_id.as_deref());
        json!({
            "held": self.message.json(),
            "incoming": incoming,
            "applied": applied.map(|(claim, id)| claim_json(id, claim)),
            "differences": self.differences.iter().map(difference).collect::<Vec<_>>(),
        })
    }
}
