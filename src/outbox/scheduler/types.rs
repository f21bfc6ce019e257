use std::time::{Duration, Instant};

use crate::outbox::message::Outcome;

#[derive(Debug, Clone)]
pub struct Settings {
    pub max_requests: usize,
    pub max_batch: usize,
    pub per_second: Option<u32>,
    pub timeout: Duration,
    /// Whether a dead letter blocks later messages with the same ordering key.
    pub stops_at_dead: bool,
}

#[derive(Debug, Clone)]
pub struct Message<B> {
    pub leased_until: Instant,
    /// The message's age when it was loaded.
    pub age: Duration,
    pub attempts: u32,
    pub order: Option<Order>,
    /// The actor's data, opaque to the scheduler.
    pub body: B,
}

/// A message's position among the messages with the same ordering key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Order {
    pub key: String,
    /// The row id, which increases with each message.
    pub id: i64,
    /// The id of the closest earlier message that is still in the table.
    pub predecessor: Option<i64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Disposition {
    /// Delete the row.
    Sent,
    /// Retry after the delay. Includes the error if an attempt was made.
    Retry(Duration, Option<String>),
    /// Keep the row as a dead letter.
    Dead(String),
}

/// Work for the actor. Every command except [`Command::Pause`] completes with one [`Input`].
#[derive(Debug)]
pub enum Command<B> {
    /// Find targets with due messages. Completes with `Scanned`.
    Scan { full: bool },
    /// Lease up to `count` due messages. Completes with `Leased`.
    Lease { target: usize, count: usize },
    /// Send one request. Completes with `Attempted`.
    Send { target: usize, messages: Vec<Message<B>> },
    /// Update the messages' rows. `free` lists the targets and ordering keys that have nothing left
    /// in memory, so any instance may lease their next messages. Completes with `Settled`.
    Settle { messages: Vec<(usize, Message<B>, Disposition)>, free: Vec<(usize, String)> },
    /// Pause a target that no longer accepts messages.
    Pause { target: usize, reason: String },
}

#[derive(Debug)]
pub enum Input<B> {
    /// This process committed these messages and holds their leases.
    Committed {
        target: usize,
        messages: Vec<Message<B>>,
    },
    /// This process committed messages without leasing them.
    Written {
        target: usize,
    },
    /// The targets with due messages, and the paused targets. `None` after a database error.
    Scanned {
        found: Option<(Vec<usize>, Vec<usize>)>,
    },
    /// `None` after a database error.
    Leased {
        target: usize,
        leased: Option<Leased<B>>,
    },
    Attempted {
        target: usize,
        messages: Vec<(Message<B>, Outcome)>,
    },
    /// The row updates succeeded, or must all be repeated.
    Settled {
        messages: Vec<(usize, Message<B>, Disposition)>,
        succeeded: bool,
    },
    /// Stop sending, and release the leases of waiting messages.
    Drain,
}

#[derive(Debug)]
pub struct Leased<B> {
    pub messages: Vec<Message<B>>,
    /// Whether the table may have more due messages.
    pub has_more: bool,
    /// Whether the memory budget could not fit even the first message.
    pub is_full: bool,
}
