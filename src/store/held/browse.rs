//! Looking at held messages.

use chrono::NaiveDateTime;
use diesel::prelude::*;
use diesel::result::QueryResult;

use super::super::databases::DbConnection;
use super::super::schema::held_message;
use super::text::{Decoded, DecodedOption, storable};

/// A held message.
#[derive(Debug, Clone, PartialEq, Eq, Queryable, Selectable)]
#[diesel(table_name = held_message)]
#[allow(missing_docs)]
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
}

impl HeldMessage {
    /// The index of a split element.
    pub fn element_index(&self) -> Option<u32> {
        self.element.map(i32::cast_unsigned)
    }
}

/// A held message without its body, which can be long.
#[derive(Debug, Clone, PartialEq, Eq, Queryable, Selectable)]
#[diesel(table_name = held_message)]
#[allow(missing_docs)]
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
}

/// Which held messages are meant; what is `None` does not matter.
#[derive(Debug, Clone, Default)]
pub struct HeldFilter {
    /// Of this queue.
    pub queue: Option<String>,
    /// Of this event type.
    pub event_type: Option<String>,
    /// Of this cause.
    pub cause: Option<i64>,
    /// Only such as wait for a person.
    pub for_a_person: bool,
    /// Only those with, or only those without, a scheduled retry.
    pub is_retrying: Option<bool>,
    /// For this reason.
    pub reason: Option<&'static str>,
    /// Not such as may have taken effect.
    pub but_unclear: bool,
    /// First held before this time, UTC.
    pub held_before: Option<NaiveDateTime>,
    /// With a greater id.
    pub after_id: Option<i64>,
}

/// Held messages of `consumer`, oldest first, `limit` at most.
///
/// # Errors
/// The database's.
pub fn list_held(
    connection: &mut DbConnection,
    consumer: &str,
    filter: &HeldFilter,
    limit: i64,
) -> QueryResult<Vec<HeldMessage>> {
    chosen(connection, consumer, filter, limit)?.select(HeldMessage::as_select()).load(connection)
}

/// As [`list_held`], without bodies.
///
/// # Errors
/// The database's.
pub fn brief_held(
    connection: &mut DbConnection,
    consumer: &str,
    filter: &HeldFilter,
    limit: i64,
) -> QueryResult<Vec<HeldBrief>> {
    chosen(connection, consumer, filter, limit)?.select(HeldBrief::as_select()).load(connection)
}

type Chosen<'a> = held_message::BoxedQuery<'a, <DbConnection as Connection>::Backend>;

fn chosen<'a>(
    connection: &mut DbConnection,
    consumer: &'a str,
    filter: &'a HeldFilter,
    limit: i64,
) -> QueryResult<Chosen<'a>> {
    use held_message as h;
    let mut query = h::table.into_boxed().filter(h::consumer.eq(consumer)).limit(limit);
    query = match filter.cause {
        // In the order of their index, or the database would look through all messages by id.
        Some(_) => query.order((h::cause, h::id)),
        None => query.order(h::id),
    };
    if let Some(queue) = &filter.queue {
        query = query.filter(h::queue.eq(queue));
    }
    if let Some(event_type) = &filter.event_type {
        query = query.filter(h::event_type.eq(storable(connection, event_type)?));
    }
    if let Some(cause) = filter.cause {
        query = query.filter(h::cause.eq(cause));
    }
    if filter.for_a_person {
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
    if filter.but_unclear {
        query = query.filter(h::reason.ne(super::HoldReason::Unclear.as_str()));
    }
    if let Some(time) = filter.held_before {
        query = query.filter(h::first_held_at.lt(time));
    }
    if let Some(id) = filter.after_id {
        query = query.filter(h::id.gt(id));
    }
    Ok(query)
}

/// A held message of `consumer` by its id.
///
/// # Errors
/// The database's.
pub fn find_held(
    connection: &mut DbConnection,
    consumer: &str,
    id: i64,
) -> QueryResult<Option<HeldMessage>> {
    use held_message as h;
    h::table
        .filter(h::consumer.eq(consumer))
        .filter(h::id.eq(id))
        .select(HeldMessage::as_select())
        .first(connection)
        .optional()
}

/// A held message of `consumer` by its queue and hold key.
pub fn find_by_hold_key(
    connection: &mut DbConnection,
    consumer: &str,
    queue: &str,
    hold_key: &[u8],
) -> QueryResult<Option<HeldMessage>> {
    use held_message as h;
    h::table
        .filter(h::consumer.eq(consumer).and(h::queue.eq(queue)).and(h::hold_key.eq(hold_key)))
        .select(HeldMessage::as_select())
        .first(connection)
        .optional()
}

/// The newest message of a cause.
///
/// # Errors
/// The database's.
pub fn newest_of_cause(
    connection: &mut DbConnection,
    consumer: &str,
    cause: i64,
) -> QueryResult<Option<i64>> {
    use held_message as h;
    h::table
        .filter(h::consumer.eq(consumer))
        .filter(h::cause.eq(cause))
        .order((h::cause.desc(), h::id.desc()))
        .select(h::id)
        .first(connection)
        .optional()
}
