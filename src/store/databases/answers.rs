//! What the databases have in common: answers of one column, and names.

#![allow(dead_code, reason = "each database uses its part")]

use chrono::NaiveDateTime;
use diesel::QueryableByName;
use diesel::sql_types::{BigInt, Integer, Text, Timestamp};

use crate::store::script::Holds;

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

#[derive(QueryableByName)]
pub struct ColumnOf {
    #[diesel(sql_type = Text)]
    pub of_table: String,
    /// `text`, `number`, `whole` or `integer`; anything else is none of these.
    #[diesel(sql_type = Text)]
    pub holds: String,
}

impl ColumnOf {
    pub fn read(self) -> (String, Option<Holds>) {
        let column = match self.holds.as_str() {
            "text" => Some(Holds::Text),
            "number" => Some(Holds::Number),
            "whole" => Some(Holds::Whole),
            "integer" => Some(Holds::Integer),
            _ => None,
        };
        (self.of_table, column)
    }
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
