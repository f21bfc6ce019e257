//! Collects everything that is stored about one event.

use diesel::prelude::*;

use super::audit::{AuditAction, AuditEntry, find_audit_entries};
use super::connection::DbConnection;
use super::held::{HeldBrief, HeldDecision, decisions};
use super::schema::{held_message as h, processed_event_skipped as s};
use super::text::storable;
use super::types::{EventKey, StoredClaim};

/// Limits the held messages returned, because a faulty producer may give all events the same id.
pub const MAX_INSPECTED_HELD: usize = 50;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EventRecord {
    /// Present if the event was applied, skipped or settled. The digest is unmasked.
    pub claim: Option<StoredClaim>,
    /// Whether a condition skipped the event, and no operator has reapplied it since.
    pub is_skipped: bool,
    /// The first [`MAX_INSPECTED_HELD`] held messages with this event id.
    pub held: Vec<HeldBrief>,
    pub decisions: Vec<HeldDecision>,
    pub reapplications: Vec<AuditEntry>,
}

pub fn inspect(tx: &mut DbConnection, consumer: &str, event_id: &str) -> QueryResult<EventRecord> {
    let key = EventKey::new(consumer, event_id);
    let mut claim = tx.backend().find_claim(&key)?;
    if let Some(StoredClaim { claim, .. }) = &mut claim {
        claim.digest = key.unmask_digest(claim.digest);
    }
    let held = h::table
        .filter(h::consumer.eq(consumer))
        .filter(h::event_id.eq(storable(tx, event_id)?))
        .order(h::id)
        .limit(MAX_INSPECTED_HELD as i64)
        .select(HeldBrief::as_select())
        .load(tx)?;
    let again = find_audit_entries(tx, consumer, AuditAction::Reapplied, event_id)?;
    let mark = s::table.find(key.bytes.as_slice()).count();
    let is_skipped = claim.is_some() && again.is_empty() && mark.get_result::<i64>(tx)? > 0;
    Ok(EventRecord {
        is_skipped,
        claim,
        held,
        decisions: decisions(tx, consumer, event_id)?,
        reapplications: again,
    })
}
