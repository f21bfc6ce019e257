use chrono::NaiveDateTime;
use diesel::prelude::*;

use crate::store::schema::held_message;

#[derive(Debug, Clone, Insertable)]
#[diesel(table_name = held_message)]
pub struct NewHeldMessage {
    pub consumer: String,
    pub queue: String,
    /// 32 bytes. Copies of a message have the same key and share one row.
    pub hold_key: Vec<u8>,
    pub message_id: String,
    pub element: Option<i32>,
    /// `None` if the body has no readable id.
    pub event_id: Option<String>,
    /// `None` if the body has no readable type.
    pub event_type: Option<String>,
    /// From `HoldReason::as_str`.
    pub reason: &'static str,
    pub detail: String,
    /// The body exactly as received, or the excerpt for a split element.
    pub body: Vec<u8>,
    /// When the producer sent the message.
    pub enqueued_at: Option<NaiveDateTime>,
    pub first_held_at: NaiveDateTime,
    pub last_held_at: NaiveDateTime,
    /// The number of attempts with no recorded outcome, for example because of a crash.
    pub tries: i32,
    /// The time of the next attempt; `None` for a dead letter.
    pub next_try: Option<NaiveDateTime>,
    /// When the event first failed in a transaction of its own.
    pub failing_since: Option<NaiveDateTime>,
    pub copies: i64,
    /// Filled in by `hold_messages`.
    pub cause: i64,
    pub ordering_key: Option<String>,
    pub order_rank: Option<i64>,
}
