//! What a person decided about a held message: a row that remains when the message goes.

use chrono::NaiveDateTime;
use diesel::prelude::*;
use diesel::result::QueryResult;
use sha2::{Digest, Sha256};

use super::super::databases::DbConnection;
use super::super::outbox::OutboxMessage;
use super::super::schema::held_decision as d;
use super::text::{Decoded, DecodedOption, storable, storable_option};
use super::{HeldMessage, lock, release};
use crate::event::hex;

/// What was decided.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision<'a> {
    /// Whatever the event wanted was done by hand: its claim says so, and later copies are duplicates.
    Settled,
    /// Given up without a claim: it is no event, or its id was applied with another payload.
    Dismissed,
    /// Given up for its age, by nobody's decision: a copy that comes later is held, or applied, like a new one.
    Forgotten,
    /// Applied with this payload, JSON text, instead of its own.
    Corrected(&'a str),
    /// A message of the outbox was given up.
    Unsent,
}

impl Decision<'_> {
    /// The value of the column `decision`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Settled => "settled",
            Self::Dismissed => "dismissed",
            Self::Forgotten => "forgotten",
            Self::Corrected(_) => "corrected",
            Self::Unsent => "unsent",
        }
    }
}

/// Who decides, and why.
#[derive(Debug, Clone, Copy)]
pub struct Operator<'a> {
    /// His name, as far as is known.
    pub name: &'a str,
    /// Why, in his words.
    pub note: &'a str,
}

/// A decision as it was written down.
#[derive(Debug, Clone, PartialEq, Eq, Queryable, Selectable)]
#[diesel(table_name = d)]
#[allow(missing_docs)]
pub struct HeldDecision {
    pub held_id: i64,
    pub queue: String,
    #[diesel(deserialize_as = Decoded)]
    pub message_id: String,
    pub reason: String,
    pub body_digest: Vec<u8>,
    #[diesel(deserialize_as = Decoded)]
    pub decided_by: String,
    #[diesel(deserialize_as = Decoded)]
    pub note: String,
    pub decided_at: NaiveDateTime,
    pub decision: String,
    #[diesel(deserialize_as = DecodedOption)]
    pub payload: Option<String>,
}

/// Takes a message out of `held_message` and writes down what was decided about it. Returns whether it was
/// still held. Belongs in a transaction.
///
/// # Errors
/// The database's.
pub fn decide(
    tx: &mut DbConnection,
    consumer: &str,
    message: &HeldMessage,
    person: Operator<'_>,
    decision: Decision<'_>,
) -> QueryResult<bool> {
    let locked = lock(tx, &[message])?;
    if locked.reason(message).is_none() {
        return Ok(false);
    }
    release(tx, consumer, &[message], &locked)?;
    let payload = match decision {
        Decision::Corrected(payload) => Some(payload),
        _ => None,
    };
    diesel::insert_into(d::table)
        .values((
            d::held_id.eq(message.id),
            d::consumer.eq(consumer),
            d::queue.eq(&message.queue),
            d::message_id.eq(storable(tx, &message.message_id)?),
            d::event_id.eq(storable_option(tx, message.event_id.as_deref())?),
            d::event_type.eq(storable_option(tx, message.event_type.as_deref())?),
            d::reason.eq(&message.reason),
            d::detail.eq(storable(tx, &message.detail)?),
            d::copies.eq(message.copies),
            d::body_digest.eq(Sha256::digest(&message.body).as_slice()),
            d::decided_by.eq(storable(tx, person.name)?),
            d::note.eq(storable(tx, person.note)?),
            d::decided_at.eq(chrono::Utc::now().naive_utc()),
            d::decision.eq(decision.as_str()),
            d::payload.eq(storable_option(tx, payload)?),
        ))
        .execute(tx)?;
    Ok(true)
}

/// Writes down that messages of the outbox were given up, where an event's other decisions are found, too.
///
/// # Errors
/// The database's.
pub fn decide_unsent(
    tx: &mut DbConnection,
    consumer: &str,
    messages: &[(OutboxMessage, String)],
    person: Operator<'_>,
) -> QueryResult<()> {
    for (message, payload) in messages {
        diesel::insert_into(d::table)
            .values((
                d::held_id.eq(message.id),
                d::consumer.eq(consumer),
                d::queue.eq(&message.target),
                d::message_id.eq(hex(&message.message_key)),
                d::event_id.eq(storable(tx, &message.event_id)?),
                d::event_type.eq(storable(tx, &message.event_type)?),
                d::reason.eq(&message.target),
                d::detail.eq(storable(tx, &message.detail)?),
                d::copies.eq(1),
                d::body_digest.eq(Sha256::digest(payload).as_slice()),
                d::decided_by.eq(storable(tx, person.name)?),
                d::note.eq(storable(tx, person.note)?),
                d::decided_at.eq(chrono::Utc::now().naive_utc()),
                d::decision.eq(Decision::Unsent.as_str()),
            ))
            .execute(tx)?;
    }
    Ok(())
}

/// What was decided about messages of an event, oldest first.
///
/// # Errors
/// The database's.
pub fn decisions(
    tx: &mut DbConnection,
    consumer: &str,
    event_id: &str,
) -> QueryResult<Vec<HeldDecision>> {
    d::table
        .filter(d::consumer.eq(consumer))
        .filter(d::event_id.eq(storable(tx, event_id)?))
        .order(d::id)
        .select(HeldDecision::as_select())
        .load(tx)
}
