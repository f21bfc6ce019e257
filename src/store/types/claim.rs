use std::collections::{HashMap, HashSet};

use chrono::NaiveDateTime;
use diesel::prelude::*;
use sha2::{Digest as _, Sha256};

pub const HASH_BYTES: usize = 16;
/// A SHA-256 hash, truncated for storage.
pub type Hash = [u8; HASH_BYTES];

/// Identifies an event in the tables: a hash of the consumer name and the event id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct EventKey {
    pub bytes: Hash,
    /// The other half of the hash. Stored digests are XORed with it, so two ids whose keys collide
    /// are never taken for duplicates, even if their payloads are equal.
    mask: Hash,
}

impl EventKey {
    pub fn new(consumer: &str, event_id: &str) -> Self {
        let mut hash = Sha256::new();
        hash.update(consumer);
        hash.update([0]);
        hash.update(event_id);
        let hash: [u8; 2 * HASH_BYTES] = hash.finalize().into();
        let half = |start: usize| std::array::from_fn(|index| hash[start + index]);
        Self { bytes: half(0), mask: half(HASH_BYTES) }
    }

    /// The claim key for reapplying an event. Repeating a `reason` repeats the key, so the command
    /// is idempotent. The NUL separator prevents collisions with real event ids.
    pub fn for_reapply(consumer: &str, event_id: &str, reason: &str) -> Self {
        Self::new(consumer, &format!("{event_id}\0{reason}"))
    }

    pub fn mask_digest(&self, digest: &[u8; 32]) -> Hash {
        std::array::from_fn(|index| digest[index] ^ self.mask[index])
    }

    /// Recovers the first half of the digest from its stored form.
    pub fn unmask_digest(&self, masked: Hash) -> Hash {
        std::array::from_fn(|index| masked[index] ^ self.mask[index])
    }
}

/// The id of an event type in the tables. It is a hash rather than a sequence number, so it is the
/// same on every instance and after a restore from backup.
pub fn event_type_number(consumer: &str, event_type: &str) -> i32 {
    i32::from_be_bytes(std::array::from_fn(|index| {
        EventKey::new(consumer, event_type).bytes[index]
    }))
}

#[derive(Debug, Clone, Copy)]
pub struct NewClaim<'a> {
    /// Must be unique within a batch.
    pub key: EventKey,
    /// From [`EventKey::mask_digest`].
    pub digest: Hash,
    /// From [`event_type_number`].
    pub event_type: i32,
    pub message_id: &'a str,
    /// The time reported by the producer.
    pub occurred_at: Option<NaiveDateTime>,
    /// The time that retention is based on. A claim without one is never purged.
    pub event_time: Option<NaiveDateTime>,
    /// `None` means now.
    pub processed_at: Option<NaiveDateTime>,
}

/// A claim made by an earlier transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KnownClaim {
    /// From [`EventKey::mask_digest`].
    pub digest: Hash,
    /// The time that retention is based on.
    pub event_time: Option<NaiveDateTime>,
    /// The claim's transaction was committed prematurely, so the event may not have taken effect.
    pub is_in_doubt: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Claim {
    /// The row is new, so this transaction must apply the event.
    Fresh,
    Known(KnownClaim),
    /// The row existed but was purged before it could be read. The transaction must be retried.
    Vanished,
}

/// A claim with the details that are shown to operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredClaim {
    pub claim: KnownClaim,
    pub event_type: String,
    pub message_id: String,
    pub occurred_at: Option<NaiveDateTime>,
    pub processed_at: NaiveDateTime,
    pub payload: Option<String>,
}

#[derive(Insertable)]
#[diesel(table_name = crate::store::schema::processed_event_payload)]
pub struct NewPayload<'a> {
    pub event_key: Vec<u8>,
    pub payload: &'a str,
    /// From the database clock, which the purge also uses.
    pub kept_at: NaiveDateTime,
}

#[derive(Debug, Default)]
pub struct ClaimResults {
    /// Claimed by this transaction.
    pub fresh: HashSet<EventKey>,
    /// Claimed earlier. A key in neither collection was purged concurrently.
    pub known: HashMap<EventKey, KnownClaim>,
}

/// A claim that has an event time, and so can be purged.
#[derive(Debug, Clone, Copy)]
pub struct DatedClaim {
    pub event_type: i32,
    pub key: EventKey,
    pub event_time: NaiveDateTime,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_masked_digest_round_trips_and_depends_on_the_event_id() {
        let digest: [u8; 32] = std::array::from_fn(|index| index as u8);
        let (one, other) = (EventKey::new("c", "a"), EventKey::new("c", "b"));
        assert_eq!(one.unmask_digest(one.mask_digest(&digest)), digest[..HASH_BYTES]);
        assert_ne!(
            one.mask_digest(&digest),
            other.mask_digest(&digest),
            "ids never look like copies"
        );
    }

    #[test]
    fn consumers_do_not_share_keys() {
        assert_ne!(EventKey::new("a", "bc").bytes, EventKey::new("ab", "c").bytes);
        assert_ne!(event_type_number("a", "t"), event_type_number("b", "t"));
    }
}
