//! Claims: one row for each event in `processed_event`, inserted in the transaction that applies it.

use chrono::NaiveDateTime;
use diesel::prelude::*;
use diesel::result::QueryResult;
use sha2::{Digest as _, Sha256};

use super::database::{Claimed, Frame};
use super::databases::DbConnection;
use super::schema::processed_event_payload as k;

/// Bytes of a key, and of a digest in a claim.
pub const HASH_BYTES: usize = 16;
/// A hash as the tables keep it.
pub type Hash = [u8; HASH_BYTES];

/// An event's name in the tables: a hash of consumer and event id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct EventKey {
    /// The column `event_key`.
    pub bytes: Hash,
    /// The other half of the hash. Digests are kept XORed with it, so that two ids whose keys are
    /// equal by chance never look like copies of each other, even if their payloads are equal.
    mask: Hash,
}

impl EventKey {
    /// Of an event of `consumer`.
    pub fn new(consumer: &str, event_id: &str) -> Self {
        let mut hash = Sha256::new();
        hash.update(consumer);
        hash.update([0]);
        hash.update(event_id);
        let hash: [u8; 2 * HASH_BYTES] = hash.finalize().into();
        let half = |start: usize| std::array::from_fn(|index| hash[start + index]);
        Self { bytes: half(0), mask: half(HASH_BYTES) }
    }

    /// Of an event that a person has applied again, for this reason: the same reason is the same claim, so that nothing is
    /// applied twice for it. No event id has a NUL.
    pub fn again(consumer: &str, event_id: &str, reason: &str) -> Self {
        Self::new(consumer, &format!("{event_id}\0{reason}"))
    }

    /// The digest of this event as its claim keeps it.
    pub fn seal(&self, digest: &[u8; 32]) -> Hash {
        std::array::from_fn(|index| digest[index] ^ self.mask[index])
    }

    /// The first half of the digest that was sealed.
    pub fn open(&self, sealed: Hash) -> Hash {
        std::array::from_fn(|index| sealed[index] ^ self.mask[index])
    }
}

/// The number by which claims name an event type. It is a hash, so that every instance, and every
/// database that a backup was restored to, has the same.
pub fn event_type_number(consumer: &str, event_type: &str) -> i32 {
    i32::from_be_bytes(std::array::from_fn(|index| {
        EventKey::new(consumer, event_type).bytes[index]
    }))
}

/// The claim of one event.
#[derive(Debug, Clone, Copy)]
pub struct NewClaim<'a> {
    /// Distinct within one call of [`claim`].
    pub key: EventKey,
    /// As by [`EventKey::seal`].
    pub digest: Hash,
    /// The event type's number.
    pub event_type: i32,
    /// The message that brought it.
    pub message_id: &'a str,
    /// When it happened, UTC, by the producer's word.
    pub occurred_at: Option<NaiveDateTime>,
    /// The time that is fixed with the id, UTC; a claim without one is never purged.
    pub event_time: Option<NaiveDateTime>,
    /// When it was claimed, UTC, if that is not now.
    pub processed_at: Option<NaiveDateTime>,
}

/// A claim from before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KnownClaim {
    /// The event's digest, sealed.
    pub digest: Hash,
    /// The time that was fixed with the id, UTC.
    pub event_time: Option<NaiveDateTime>,
    /// Whether its transaction was committed before its end, so that the event may not have taken
    /// effect.
    pub is_unclear: bool,
}

/// What a claim found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Claim {
    /// The row is new: the event is to be applied in this transaction.
    Fresh,
    /// The event was claimed before.
    Known(KnownClaim),
    /// The row was there and vanished again (a purge); the transaction must be redone.
    Vanished,
}

/// A claim as a person reads it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct StoredClaim {
    pub claim: KnownClaim,
    pub event_type: String,
    pub message_id: String,
    pub occurred_at: Option<NaiveDateTime>,
    pub processed_at: NaiveDateTime,
    pub payload: Option<String>,
}

/// A payload beside its event's claim.
#[derive(Insertable)]
#[diesel(table_name = super::schema::processed_event_payload)]
pub struct KeptPayload<'a> {
    event_key: Vec<u8>,
    pub(super) payload: &'a str,
    /// By the database's clock, by which it is forgotten.
    kept_at: NaiveDateTime,
}

/// Claims events; the answers are in the claims' order. Rows are locked in the order of their keys,
/// whatever order they come in, so that two batches cannot wait for each other.
///
/// Only a conflict on the claim's own key counts as known; any other violation is an error.
///
/// Takes one round trip if all are fresh, and another to look at those that are known. MySQL takes two more
/// where [`Frame::expects_known`] is wrong; the answers are the same.
///
/// # Errors
/// The database's.
pub fn claim(
    connection: &mut DbConnection,
    claims: &[NewClaim<'_>],
    frame: &Frame,
) -> QueryResult<Vec<Claim>> {
    let mut sorted = claims.to_vec();
    sorted.sort_unstable_by_key(|claim| claim.key);
    let Claimed { fresh, known } = connection.database().claim(&sorted, frame)?;
    let answer = |claim: &NewClaim<'_>| match known.get(&claim.key) {
        _ if fresh.contains(&claim.key) => Claim::Fresh,
        Some(known) => Claim::Known(*known),
        None => Claim::Vanished,
    };
    Ok(claims.iter().map(answer).collect())
}

/// Keeps payloads beside claims that were made in the same transaction.
///
/// # Errors
/// The database's.
pub fn keep_payloads<'a>(
    tx: &mut DbConnection,
    payloads: impl Iterator<Item = (EventKey, &'a str)>,
) -> QueryResult<()> {
    let kept_at = tx.database().now()?;
    let kept = |(key, payload): (EventKey, &'a str)| KeptPayload {
        event_key: key.bytes.to_vec(),
        payload,
        kept_at,
    };
    tx.database().insert_payloads(&payloads.map(kept).collect::<Vec<_>>())
}

/// Deletes payloads that were kept before a time, UTC, `limit` at most; returns how many.
///
/// # Errors
/// The database's.
pub fn forget_payloads(
    tx: &mut DbConnection,
    before: NaiveDateTime,
    limit: i64,
) -> QueryResult<usize> {
    let old = k::table.filter(k::kept_at.lt(before)).order(k::kept_at).limit(limit);
    let keys: Vec<Vec<u8>> = old.select(k::event_key).load(tx)?;
    diesel::delete(k::table.filter(k::event_key.eq_any(keys))).execute(tx)
}

/// Forgets the claim of an event of which a person says that it took no effect, if it is no younger than `until`, UTC: what came
/// later he cannot mean.
///
/// # Errors
/// The database's.
pub fn forget_claim(
    tx: &mut DbConnection,
    key: &EventKey,
    until: NaiveDateTime,
    frame: &Frame,
) -> QueryResult<()> {
    if tx.database().forget_claim(key, until, frame)? > 0 {
        diesel::delete(k::table.find(key.bytes.as_slice())).execute(tx)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sealed_digest_can_be_read_by_who_knows_the_id() {
        let digest: [u8; 32] = std::array::from_fn(|index| index as u8);
        let (one, other) = (EventKey::new("c", "a"), EventKey::new("c", "b"));
        assert_eq!(one.open(one.seal(&digest)), digest[..HASH_BYTES]);
        assert_ne!(one.seal(&digest), other.seal(&digest), "ids never look like copies");
    }

    #[test]
    fn consumers_do_not_share_keys() {
        assert_ne!(EventKey::new("a", "bc").bytes, EventKey::new("ab", "c").bytes);
        assert_ne!(event_type_number("a", "t"), event_type_number("b", "t"));
    }
}
