//! Collects emitted messages and derives their idempotency keys.

use std::sync::Mutex;

use sha2::{Digest as _, Sha256};

use crate::store::{Emission, HASH_BYTES, Hash};
use crate::support::sync::lock;

#[derive(Debug, Default)]
pub struct Emissions(Mutex<Vec<Emission>>);

impl Emissions {
    pub fn add(&self, emission: Emission) {
        lock(&self.0).push(emission);
    }

    pub fn take(&self) -> Vec<Emission> {
        std::mem::take(&mut lock(&self.0))
    }
}

/// A message's idempotency key. It depends only on the event, so it stays the same across retries
/// and when the event is applied again after a restore from backup. `number` counts the event's
/// messages to `target` from the emit at `emit_index`.
pub fn message_key(
    consumer: &str,
    event_id: &str,
    target: &str,
    (emit_index, number): (u16, u16),
) -> Hash {
    let mut hash = Sha256::new();
    for part in [consumer, event_id, target] {
        hash.update(part);
        hash.update([0]);
    }
    hash.update(emit_index.to_be_bytes());
    hash.update(number.to_be_bytes());
    let hash = hash.finalize();
    std::array::from_fn::<u8, HASH_BYTES, _>(|index| hash[index])
}
