//! Decisions about held and outbox messages. The record remains after the message is deleted.

use chrono::NaiveDateTime;
use diesel::prelude::*;
use sha2::{Digest, Sha256};

use super::browse::HeldMessage;
use super::update::{delete_held, lock_held};
use crate::store::connection::DbConnection;
use crate::store::schema::held_decision as d;
use crate::store::text::{Decoded, DecodedOption, storable, storable_option};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision<'a> {
    /// An operator handled the event manually. It is claimed, so later copies are duplicates.
    Settled,
    /// Discarded without a claim, because the message is malformed or conflicts with a claim.
    Discarded,
    /// Purged after the retention period. A later copy is treated as a new message.
    Purged,
    /// Applied with this JSON payload instead of the original.
    Corrected(&'a str),
    /// An outbox message was discarded.
    OutboxDiscarded,
}

impl Decision<'_> {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Settled => "settled",
            Self::Discarded => "dismissed",
            Self::Purged => "forgotten",
            Self::Corrected(_) => "corrected",
            Self::OutboxDiscarded => "unsent",
        }
    }
}

/// The operator's name and note, for the audit log.
#[derive(Debug, Clone, Copy)]
pub struct Operator<'a> {
    pub name: &'a str,
    pub note: &'a str,
}

#[derive(Debug, Clone, PartialEq, Eq, Queryable, Selectable)]
#[diesel(table_name = d)]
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

/// Deletes a held message and records the decision. Returns `false` if the message was no longer
/// held. Must run in a transaction.
pub fn resolve_held(
    tx: &mut DbConnection,
    consumer: &str,
    message: &HeldMessage,
    operator: Operator<'_>,
    decision: Decision<'_>,
) -> QueryResult<bool> {
    let locked = lock_held(tx, &[message])?;
    if locked.reason(message).is_none() {
        return Ok(false);
    }
    delete_held(tx, consumer, &[message], &locked)?;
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
            d::decided_by.eq(storable(tx, operator.name)?),
            d::note.eq(storable(tx, operator.note)?),
            d::decided_at.eq(chrono::Utc::now().naive_utc()),
            d::decision.eq(decision.as_str()),
            d::payload.eq(storable_option(tx, payload)?),
        ))
        .execute(tx)?;
    Ok(true)
}

/// The decisions about an event's messages, oldest first.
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
