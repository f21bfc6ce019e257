//! What the tables say of an event.

use diesel::prelude::*;
use diesel::result::QueryResult;

use super::activity::{Action, AuditEntry, deeds_with};
use super::claim::{EventKey, StoredClaim};
use super::databases::DbConnection;
use super::held::text::storable;
use super::held::{HeldBrief, HeldDecision, decisions};
use super::schema::held_message as h;

/// Held messages of an event that are told.
pub const MAX_HELD: usize = 50;

/// All that the tables know of an event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EventRecord {
    /// Its claim, if it was applied or settled; the digest is the event's own, not sealed.
    pub claim: Option<StoredClaim>,
    /// Messages of it that are held: the first [`MAX_HELD`], for a producer can give all its events the same id.
    pub held: Vec<HeldBrief>,
    /// What was decided about messages of it.
    pub decisions: Vec<HeldDecision>,
    /// When, by whom and why it was applied again.
    pub again: Vec<AuditEntry>,
}

/// What is known of an event of `consumer`.
///
/// # Errors
/// The database's.
pub fn inspect(tx: &mut DbConnection, consumer: &str, event_id: &str) -> QueryResult<EventRecord> {
    let key = EventKey::new(consumer, event_id);
    let mut claim = tx.database().find_claim(&key)?;
    if let Some(StoredClaim { claim, .. }) = &mut claim {
        claim.digest = key.open(claim.digest);
    }
    let held = h::table
        .filter(h::consumer.eq(consumer))
        .filter(h::event_id.eq(storable(tx, event_id)?))
        .order(h::id)
        .limit(MAX_HELD as i64)
        .select(HeldBrief::as_select())
        .load(tx)?;
    let again = deeds_with(tx, consumer, Action::AppliedAgain, event_id)?;
    Ok(EventRecord { claim, held, decisions: decisions(tx, consumer, event_id)?, again })
}
