//! `hapax_queue`: each queue's last-used event id settings.

use diesel::prelude::*;

use super::connection::DbConnection;
use super::schema::hapax_queue as q;

pub fn recorded_id_settings(
    tx: &mut DbConnection,
    consumer: &str,
    queue: &str,
) -> QueryResult<Option<String>> {
    q::table.find((consumer, queue)).select(q::id_settings).first(tx).optional()
}

/// Records the id settings of a queue, and returns the previous ones.
/// Fails with a unique violation if another instance inserts the queue concurrently.
pub fn record_id_settings(
    tx: &mut DbConnection,
    consumer: &str,
    queue: &str,
    settings: &str,
) -> QueryResult<Option<String>> {
    let previous = recorded_id_settings(tx, consumer, queue)?;
    let values = (q::id_settings.eq(settings), q::recorded_at.eq(tx.backend().now()?));
    match &previous {
        Some(previous) if previous == settings => 0,
        Some(_) => diesel::update(q::table.find((consumer, queue))).set(values).execute(tx)?,
        None => diesel::insert_into(q::table)
            .values((q::consumer.eq(consumer), q::queue.eq(queue), values))
            .execute(tx)?,
    };
    Ok(previous)
}
