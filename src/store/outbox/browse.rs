use chrono::NaiveDateTime;
use diesel::prelude::*;

use crate::store::connection::DbConnection;
use crate::store::schema::outbox_message as o;
use crate::store::skip_scan::unknown_names;
use crate::store::text::Decoded;
use crate::store::types::Hash;

const MAX_COUNTED: i64 = 10_000;

/// An unsent message, without its potentially large payload.
#[derive(Debug, Clone, PartialEq, Eq, Queryable, Selectable)]
#[diesel(table_name = o)]
pub struct OutboxMessage {
    pub id: i64,
    pub message_key: Vec<u8>,
    pub target: String,
    pub event_id: String,
    pub event_type: String,
    pub ordering_key: Option<String>,
    pub occurred_at: Option<NaiveDateTime>,
    pub created_at: NaiveDateTime,
    pub next_try: Option<NaiveDateTime>,
    pub tries: i32,
    #[diesel(deserialize_as = Decoded)]
    pub detail: String,
    pub traceparent: Option<String>,
}

/// Counts a target's pending messages and its dead letters. Each count is capped at `MAX_COUNTED`,
/// because there can be millions of rows.
pub fn count_outgoing(
    tx: &mut DbConnection,
    consumer: &str,
    target: &str,
) -> QueryResult<(usize, usize)> {
    let of_target = || {
        let messages = o::table.filter(o::consumer.eq(consumer)).filter(o::target.eq(target));
        messages.limit(MAX_COUNTED).select(o::id)
    };
    let waiting: Vec<i64> = of_target().filter(o::next_try.is_not_null()).load(tx)?;
    let dead: Vec<i64> = of_target().filter(o::next_try.is_null()).load(tx)?;
    Ok((waiting.len(), dead.len()))
}

/// Selects outbox messages. A field that is `None` matches every message.
#[derive(Debug, Clone, Default)]
pub struct OutboxFilter {
    pub target: Option<String>,
    pub is_dead_letter: Option<bool>,
    pub after_id: Option<i64>,
}

/// Up to `limit` unsent messages, oldest first.
pub fn list_outgoing(
    tx: &mut DbConnection,
    consumer: &str,
    filter: &OutboxFilter,
    limit: i64,
) -> QueryResult<Vec<OutboxMessage>> {
    let mut query =
        o::table.filter(o::consumer.eq(consumer)).order(o::id).limit(limit).into_boxed();
    if let Some(target) = &filter.target {
        query = query.filter(o::target.eq(target));
    }
    match filter.is_dead_letter {
        Some(true) => query = query.filter(o::next_try.is_null()),
        Some(false) => query = query.filter(o::next_try.is_not_null()),
        None => {}
    }
    if let Some(id) = filter.after_id {
        query = query.filter(o::id.gt(id));
    }
    query.select(OutboxMessage::as_select()).load(tx)
}

pub fn find_outgoing(
    tx: &mut DbConnection,
    consumer: &str,
    id: i64,
) -> QueryResult<Option<(OutboxMessage, String)>> {
    let message = o::table.filter(o::consumer.eq(consumer)).filter(o::id.eq(id));
    message.select((OutboxMessage::as_select(), o::payload)).first(tx).optional()
}

pub fn outgoing_by_key(tx: &mut DbConnection, keys: &[Hash]) -> QueryResult<Vec<OutboxMessage>> {
    let keys: Vec<&[u8]> = keys.iter().map(Hash::as_slice).collect();
    let found = o::table.filter(o::message_key.eq_any(keys)).order(o::id);
    found.select(OutboxMessage::as_select()).load(tx)
}

/// Up to five targets that have outbox messages but are not in `known`.
pub fn unknown_targets(
    tx: &mut DbConnection,
    consumer: &str,
    known: &[String],
) -> QueryResult<Vec<String>> {
    unknown_names(known, |last| {
        let next = o::table.filter(o::consumer.eq(consumer)).filter(o::target.gt(last));
        next.order(o::target).select(o::target).first(tx).optional()
    })
}
