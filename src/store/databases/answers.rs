//! What the databases have in common: answers of one column, and names.

#![allow(dead_code, reason = "each database uses its part")]

use chrono::NaiveDateTime;
use diesel::QueryableByName;
use diesel::sql_types::{BigInt, Integer, Text, Timestamp};

#[derive(QueryableByName)]
pub struct Number {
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
pub struct Sentence {
    #[diesel(sql_type = Text)]
    pub sentence: String,
}

/// Hapax's own tables that it writes to, as a list in SQL.
pub const OWN_TABLES: &str = "('processed_event', 'processed_event_type', 'processed_event_time', 'processed_event_payload',
    'processed_event_open', 'held_message', 'held_cause', 'held_decision', 'hapax_paused', 'hapax_activity', 'hapax_tables',
    'hapax_queue', 'outbox_message')";

/// UTC.
#[derive(QueryableByName)]
pub struct Time {
    #[diesel(sql_type = Timestamp)]
    pub time: NaiveDateTime,
}
