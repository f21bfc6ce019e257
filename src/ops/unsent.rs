//! Messages of the outbox that were not sent yet, as people look at them.

use diesel::result::QueryResult;
use serde_json::{Value, json};

use super::record::{json_time, time};
use crate::event::hex;
use crate::outbox::message_key;
use crate::store::{DbConnection, Hash, OutboxMessage, outgoing_by_key, unknown_targets};

/// So many of an event's messages to one target are looked for: of the first `[[applier.emit]]`, and of each of the next. Their
/// keys follow from its id; what was sent is not in the tables any more.
const MAX_MESSAGES: [u16; 8] = [1_000, 100, 100, 100, 100, 100, 100, 100];

/// Messages of an event that were not sent yet, also to targets that are not `declared` any more.
///
/// # Errors
/// The database's.
pub fn unsent(
    tx: &mut DbConnection,
    consumer: &str,
    event_id: &str,
    declared: &[String],
) -> QueryResult<Vec<OutboxMessage>> {
    let mut found = Vec::new();
    for target in declared.iter().chain(&unknown_targets(tx, consumer, declared)?) {
        let places = (0..).zip(MAX_MESSAGES);
        let places =
            places.flat_map(|(place, count)| (0..count).map(move |number| (place, number)));
        let keys: Vec<Hash> =
            places.map(|place| message_key(consumer, event_id, target, place)).collect();
        found.extend(outgoing_by_key(tx, &keys)?);
    }
    Ok(found)
}

impl OutboxMessage {
    /// Without its payload.
    pub fn json(&self) -> Value {
        json!({
            "id": self.id,
            "target": self.target,
            "key": hex(&self.message_key),
            "event_id": self.event_id,
            "event_type": self.event_type,
            "ordering_key": self.ordering_key,
            "created_at": time(self.created_at),
            "tries": self.tries,
            "next_try": json_time(self.next_try),
            "detail": self.detail,
        })
    }
}
