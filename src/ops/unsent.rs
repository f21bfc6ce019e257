use diesel::result::QueryResult;

use crate::outbox::message_key;
use crate::store::{DbConnection, Hash, OutboxMessage, outgoing_by_key, unknown_targets};

/// How many message keys to look up per target, for each `[[applier.emit]]` in order. The keys are
/// derived from the event id. Sent messages have no row, so a gap does not end the search.
const MAX_MESSAGES: [u16; 8] = [1_000, 100, 100, 100, 100, 100, 100, 100];

/// Returns an event's unsent messages, including those for targets that are no longer configured.
pub fn unsent_messages(
    tx: &mut DbConnection,
    consumer: &str,
    event_id: &str,
    declared: &[String],
) -> QueryResult<Vec<OutboxMessage>> {
    let mut found = Vec::new();
    for target in declared.iter().chain(&unknown_targets(tx, consumer, declared)?) {
        let positions = (0..).zip(MAX_MESSAGES);
        let positions = positions
            .flat_map(|(position, count)| (0..count).map(move |number| (position, number)));
        let keys: Vec<Hash> =
            positions.map(|position| message_key(consumer, event_id, target, position)).collect();
        found.extend(outgoing_by_key(tx, &keys)?);
    }
    Ok(found)
}
