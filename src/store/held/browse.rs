use chrono::NaiveDateTime;
use diesel::prelude::*;

use crate::outcome::HoldReason;
use crate::store::connection::{DbConnection, MultiBackend};
use crate::store::schema::held_message as h;
use crate::store::skip_scan::unknown_names;
use crate::store::text::{Decoded, DecodedOption, storable, storable_option};

#[derive(Debug, Clone, PartialEq, Eq, Queryable, Selectable)]
#[diesel(table_name = h)]
pub struct HeldMessage {
    pub id: i64,
    pub queue: String,
    #[diesel(deserialize_as = Decoded)]
    pub message_id: String,
    #[diesel(deserialize_as = DecodedOption)]
    pub event_id: Option<String>,
    #[diesel(deserialize_as = DecodedOption)]
    pub event_type: Option<String>,
    pub reason: String,
    #[diesel(deserialize_as = Decoded)]
    pub detail: String,
    pub body: Vec<u8>,
    pub copies: i64,
    pub enqueued_at: Option<NaiveDateTime>,
    pub first_held_at: NaiveDateTime,
    pub last_held_at: NaiveDateTime,
    pub tries: i32,
    pub next_try: Option<NaiveDateTime>,
    pub failing_since: Option<NaiveDateTime>,
    pub cause: i64,
    pub element: Option<i32>,
    #[diesel(deserialize_as = DecodedOption)]
    pub ordering_key: Option<String>,
}

impl HeldMessage {
    pub fn element_index(&self) -> Option<u32> {
        self.element.map(i32::cast_unsigned)
    }
}

/// A held message without its potentially large body.
#[derive(Debug, Clone, PartialEq, Eq, Queryable, Selectable)]
#[diesel(table_name = h)]
pub struct HeldBrief {
    pub id: i64,
    pub queue: String,
    #[diesel(deserialize_as = DecodedOption)]
    pub event_id: Option<String>,
    #[diesel(deserialize_as = DecodedOption)]
    pub event_type: Option<String>,
    pub reason: String,
    #[diesel(deserialize_as = Decoded)]
    pub detail: String,
    pub copies: i64,
    pub first_held_at: NaiveDateTime,
    pub last_held_at: NaiveDateTime,
    pub next_try: Option<NaiveDateTime>,
    #[diesel(deserialize_as = DecodedOption)]
    pub ordering_key: Option<String>,
}

/// Selects held messages. The default matches every message.
#[derive(Debug, Clone, Default)]
pub struct HeldFilter {
    pub queue: Option<String>,
    pub event_type: Option<String>,
    pub cause: Option<i64>,
    pub ordering_key: Option<String>,
    pub only_dead_letters: bool,
    /// Filters by whether a retry is scheduled.
    pub is_retrying: Option<bool>,
    pub reason: Option<&'static str>,
    pub exclude_in_doubt: bool,
    /// An upper bound on `first_held_at`.
    pub held_before: Option<NaiveDateTime>,
    pub after_id: Option<i64>,
}

/// Up to `limit` held messages, oldest first.
pub fn list_held(
    tx: &mut DbConnection,
    consumer: &str,
    filter: &HeldFilter,
    limit: i64,
) -> QueryResult<Vec<HeldMessage>> {
    filtered(tx, consumer, filter, limit)?.select(HeldMessage::as_select()).load(tx)
}

pub fn list_held_brief(
    tx: &mut DbConnection,
    consumer: &str,
    filter: &HeldFilter,
    limit: i64,
) -> QueryResult<Vec<HeldBrief>> {
    filtered(tx, consumer, filter, limit)?.select(HeldBrief::as_select()).load(tx)
}

type HeldQuery<'a> = h::BoxedQuery<'a, MultiBackend>;

fn filtered<'a>(
    tx: &mut DbConnection,
    consumer: &'a str,
    filter: &'a HeldFilter,
    limit: i64,
) -> QueryResult<HeldQuery<'a>> {
    let mut query = h::table.into_boxed().filter(h::consumer.eq(consumer)).limit(limit);
    query = match filter.cause {
        // Sort in index order, or the database would scan all messages by id.
        Some(_) => query.order((h::cause, h::id)),
        None => query.order(h::id),
    };
    if let Some(queue) = &filter.queue {
        query = query.filter(h::queue.eq(queue));
    }
    if let Some(event_type) = &filter.event_type {
        query = query.filter(h::event_type.eq(storable(tx, event_type)?));
    }
    if let Some(key) = &filter.ordering_key {
        query = query.filter(h::ordering_key.eq(storable(tx, key)?));
    }
    if let Some(cause) = filter.cause {
        query = query.filter(h::cause.eq(cause));
    }
    if filter.only_dead_letters {
        query = query.filter(h::next_try.is_null());
    }
    query = match filter.is_retrying {
        Some(true) => query.filter(h::next_try.is_not_null()),
        Some(false) => query.filter(h::next_try.is_null()),
        None => query,
    };
    query = match filter.reason {
        // Rows from earlier releases keep the old name.
        Some("given_up" | "retries_exhausted") => {
            query.filter(h::reason.eq("given_up").or(h::reason.eq("retries_exhausted")))
        }
        Some(reason) => query.filter(h::reason.eq(reason)),
        None => query,
    };
    if filter.exclude_in_doubt {
        query = query.filter(h::reason.ne(HoldReason::Unclear.as_str()));
    }
    if let Some(time) = filter.held_before {
        query = query.filter(h::first_held_at.lt(time));
    }
    if let Some(id) = filter.after_id {
        query = query.filter(h::id.gt(id));
    }
    Ok(query)
}

pub fn find_held(
    tx: &mut DbConnection,
    consumer: &str,
    id: i64,
) -> QueryResult<Option<HeldMessage>> {
    h::table
        .filter(h::consumer.eq(consumer))
        .filter(h::id.eq(id))
        .select(HeldMessage::as_select())
        .first(tx)
        .optional()
}

pub fn find_by_hold_key(
    tx: &mut DbConnection,
    consumer: &str,
    queue: &str,
    hold_key: &[u8],
) -> QueryResult<Option<HeldMessage>> {
    h::table
        .filter(h::consumer.eq(consumer).and(h::queue.eq(queue)).and(h::hold_key.eq(hold_key)))
        .select(HeldMessage::as_select())
        .first(tx)
        .optional()
}

pub fn newest_of_cause(
    tx: &mut DbConnection,
    consumer: &str,
    cause: i64,
) -> QueryResult<Option<i64>> {
    h::table
        .filter(h::consumer.eq(consumer))
        .filter(h::cause.eq(cause))
        .order((h::cause.desc(), h::id.desc()))
        .select(h::id)
        .first(tx)
        .optional()
}

/// A held message, followed by others for the same event, up to `limit` in total.
pub fn held_with_copies(
    tx: &mut DbConnection,
    consumer: &str,
    message: &HeldMessage,
    limit: i64,
) -> QueryResult<Vec<HeldMessage>> {
    let event_id = storable_option(tx, message.event_id.as_deref())?;
    let event_type = storable_option(tx, message.event_type.as_deref())?;
    let same_event = h::event_id.eq(event_id).and(h::event_type.eq(event_type));
    h::table
        .filter(h::consumer.eq(consumer))
        .filter(h::id.eq(message.id).or(same_event.assume_not_null()))
        .order((h::id.ne(message.id), h::id))
        .limit(limit)
        .select(HeldMessage::as_select())
        .load(tx)
}

/// Up to five queues that have held messages but are not in `known`.
pub fn unknown_queues(
    tx: &mut DbConnection,
    consumer: &str,
    known: &[String],
) -> QueryResult<Vec<String>> {
    unknown_names(known, |last| {
        let next = h::table.filter(h::consumer.eq(consumer)).filter(h::queue.gt(last));
        next.order(h::queue).select(h::queue).first(tx).optional()
    })
}
