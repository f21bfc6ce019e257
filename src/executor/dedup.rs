//! Builds claims, and compares events with existing claims.

use std::collections::HashMap;
use std::time::Duration;

use chrono::NaiveDateTime;

use super::failure::EventOutcome;
use super::input::Candidate;
use crate::event::{DecodedEvent, Digest, EventTimeSource, Payload, hex};
use crate::outcome::{HoldReason, Verdict};
use crate::store::{
    DbConnection, EventKey, HASH_BYTES, Hash, KnownClaim, NewClaim, TxContext, claim,
    event_type_number,
};

const CLAIMED_SINCE_HELD: &str = "the event has been claimed since it was held; run `hapax held \
    discard`, and then `hapax apply-again` only if the event still has not taken effect";

/// Builds a claim without an event time. Such a claim is never purged.
pub fn new_claim<'a>(
    event: &DecodedEvent,
    key: EventKey,
    event_type: i32,
    message_id: &'a str,
) -> NewClaim<'a> {
    NewClaim {
        key,
        digest: key.mask_digest(&event.digest.0),
        event_type,
        message_id,
        occurred_at: event.occurred_at.map(|time| time.naive_utc()),
        event_time: None,
        processed_at: None,
    }
}

/// Claims an in-doubt event, in the transaction that holds its message.
///
/// An applier that ends its transaction may have rolled back the claim, so a duplicate would repeat
/// the effect. This claim blocks duplicates until an operator decides. `now` must be the time of
/// the hold (UTC), so that `held retry --not-applied` deletes this claim too.
pub fn claim_in_doubt(
    tx: &mut DbConnection,
    consumer: &str,
    event: &DecodedEvent,
    message_id: &str,
    now: NaiveDateTime,
) -> diesel::QueryResult<()> {
    let key = EventKey::new(consumer, &event.id);
    let event_type = event_type_number(consumer, &event.event_type);
    let new = NewClaim { processed_at: Some(now), ..new_claim(event, key, event_type, message_id) };
    let context = TxContext::new(Duration::ZERO);
    claim(tx, &[new], &context)?;
    // From here on, the held message records that the event is in doubt.
    tx.backend().clear_in_doubt_mark(&key, &context)
}

/// Classifies each event as applied, duplicate, conflicting or in doubt. The first occurrence
/// of a newly claimed id was applied, and later occurrences are compared with it.
pub(super) fn deduplicate(
    consumer: &str,
    batch: &[Candidate<'_>],
    mut known: HashMap<EventKey, KnownClaim>,
    source: Option<EventTimeSource>,
) -> Vec<EventOutcome> {
    let verdict = |candidate: &Candidate<'_>| {
        let event = candidate.event;
        let key = candidate.key(consumer);
        let time = source.and_then(|source| source.time_of(event).ok());
        let event_time = time.map(|time| time.naive_utc());
        let claim =
            KnownClaim { digest: key.mask_digest(&event.digest.0), event_time, is_in_doubt: false };
        match known.get(&key) {
            None => {
                known.insert(key, claim);
                (Verdict::Applied, String::new())
            }
            Some(found) if !is_duplicate(&key, event, &claim, found) => {
                conflict(&key, event, &claim, found)
            }
            // The event was claimed after it was held, so the operator's "not applied" may be
            // stale: a duplicate or a partial attempt may have committed.
            Some(found)
                if candidate.is_in_doubt
                    && !found.is_in_doubt
                    && candidate.held.is_some_and(|held| held.was_not_applied) =>
            {
                (Verdict::Transient, CLAIMED_SINCE_HELD.to_owned())
            }
            Some(found) if found.is_in_doubt || candidate.is_in_doubt => {
                let advice = match candidate.reapply {
                    None => "then run `hapax held retry --not-applied` or `hapax held discard`",
                    Some(_) => "and if it did not, reapply it with a different note",
                };
                let reason = format!(
                    "the event is in doubt because a statement of its applier ended the \
                     transaction; check whether the event took effect, {advice}"
                );
                (Verdict::Held(HoldReason::Unclear), reason)
            }
            Some(_) => (Verdict::Duplicate, String::new()),
        }
    };
    batch.iter().map(verdict).collect()
}

/// Whether the event has the same time, type and payload as the existing claim.
fn is_duplicate(
    key: &EventKey,
    event: &DecodedEvent,
    claim: &KnownClaim,
    known: &KnownClaim,
) -> bool {
    differing_times(claim, known).is_none()
        && matches_digest(event, &key.unmask_digest(known.digest))
}

/// The new and the stored event time, if both are known and they differ.
fn differing_times(
    claim: &KnownClaim,
    known: &KnownClaim,
) -> Option<(NaiveDateTime, NaiveDateTime)> {
    claim.event_time.zip(known.event_time).filter(|(new, stored)| new != stored)
}

/// Whether a claim's unsealed digest matches the event's type and payload. Before schema version 3,
/// the digest also covered the event time if that time was fixed for the event id.
pub fn matches_digest(event: &DecodedEvent, claimed: &Hash) -> bool {
    event.digests().any(|digest| {
        let is_with_time = |time| digest.with_time(time).0.starts_with(claimed);
        digest.0.starts_with(claimed) || event.occurred_at.is_some_and(is_with_time)
    })
}

/// Whether the event's payload equals an operator's corrected payload.
pub fn has_payload(event: &DecodedEvent, corrected: &str) -> bool {
    let ignored = event.ignored_fields.as_deref().unwrap_or_default();
    let digest =
        |payload: Payload| Digest::without(ignored, &event.event_type, &payload.json()).ok();
    Payload::new(corrected).ok().and_then(digest) == Some(event.digest)
}

/// Describes a conflict. One digest covers both type and payload, so they are reported together.
fn conflict(
    key: &EventKey,
    event: &DecodedEvent,
    claim: &KnownClaim,
    known: &KnownClaim,
) -> EventOutcome {
    let applied = key.unmask_digest(known.digest);
    let digests = format!("was {}, now {}", short_digest(&applied), short_digest(&event.digest.0));
    let difference = match differing_times(claim, known) {
        None => format!("type or payload (digest {digests})"),
        Some((new, stored)) if matches_digest(event, &applied) => {
            format!("event time (was {stored}, now {new} UTC)")
        }
        Some((new, stored)) => {
            format!("event time (was {stored}, now {new} UTC) and digest ({digests})")
        }
    };
    let reason = format!("event {:?} was applied before with a different {difference}", event.id);
    (Verdict::Held(HoldReason::Conflict), reason)
}

/// The part of a digest that a claim stores, in hexadecimal.
pub fn short_digest(digest: &[u8]) -> String {
    hex(&digest[..HASH_BYTES])
}
