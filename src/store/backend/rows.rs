#![allow(dead_code, reason = "each backend uses only some of these items")]

use chrono::NaiveDateTime;
use diesel::result::{Error, QueryResult};
use diesel::sql_types::{BigInt, Bool, Integer, Text, Timestamp};
use diesel::{Connection, QueryableByName};

use crate::store::types::Hash;

#[derive(QueryableByName)]
pub struct NumberRow {
    #[diesel(sql_type = BigInt)]
    pub number: i64,
}

#[derive(QueryableByName)]
pub struct DueRow {
    #[diesel(sql_type = BigInt)]
    pub id: i64,
    #[diesel(sql_type = Integer)]
    pub tries: i32,
}

#[derive(QueryableByName)]
pub struct TextRow {
    #[diesel(sql_type = Text, column_name = "sentence")]
    pub text: String,
}

pub const OWN_TABLES: &str = "('processed_event', 'processed_event_type', 'processed_event_time', 'processed_event_payload',
    'processed_event_open', 'held_message', 'held_cause', 'held_decision', 'hapax_paused', 'hapax_activity', 'hapax_tables',
    'hapax_queue', 'processed_event_skipped', 'outbox_message')";

#[derive(QueryableByName)]
pub struct TimeRow {
    #[diesel(sql_type = Timestamp)]
    pub time: NaiveDateTime,
}

#[derive(QueryableByName)]
pub struct BoolRow {
    #[diesel(sql_type = Bool)]
    pub yes: bool,
}

/// A row of `SHOW STATUS` or `SHOW VARIABLES`.
#[derive(QueryableByName)]
pub struct Setting {
    #[diesel(sql_type = Text, column_name = "Variable_name")]
    pub name: String,
    #[diesel(sql_type = Text, column_name = "Value")]
    pub value: String,
}

/// Reads inside a transaction, so that a read/write-splitting proxy does not use a lagging replica.
pub fn on_primary<C: Connection, T>(
    connection: &mut C,
    read: impl FnOnce(&mut C) -> QueryResult<T>,
) -> QueryResult<T> {
    connection.transaction(read)
}

pub fn hash(bytes: &[u8]) -> QueryResult<Hash> {
    bytes.try_into().map_err(|error| Error::DeserializationError(Box::new(error)))
}
