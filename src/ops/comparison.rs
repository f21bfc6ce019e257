use super::difference::{Difference, differences};
use super::operations::Operations;
use crate::event::DecodedEvent;
use crate::store::{DbConnection, EventRecord, HeldMessage, StoredClaim, inspect};

/// A held message, and the applied event with the same id if there is one.
pub struct HeldComparison {
    pub message: HeldMessage,
    pub event: Result<DecodedEvent, String>,
    /// `None` if the message has no event id.
    pub record: Option<EventRecord>,
    /// Empty unless both payloads are available.
    pub differences: Vec<Difference>,
}

impl HeldComparison {
    pub fn load(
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
}
