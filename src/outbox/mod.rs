//! What appliers send besides what they change: written in the transaction of their event, and sent after its commit
//! until the target has it.

mod carrier;
mod http;
mod message;
mod outlet;
pub(crate) mod scheduler;
mod target;

use std::sync::{Mutex, PoisonError};

use sha2::{Digest as _, Sha256};

use crate::store::{Emission, HASH_BYTES, Hash};

pub use carrier::Transport;
pub use message::{Outcome, Outgoing};
pub use outlet::{Letters, OutboxWriter, Room, Rooms};
pub use target::{LONGEST_LEASE, Place, Target};

/// What the events of one transaction send, in the order in which they do.
#[derive(Debug, Default)]
pub struct Emissions(Mutex<Vec<Emission>>);

impl Emissions {
    /// Adds one.
    pub fn add(&self, emission: Emission) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(emission);
    }

    /// All of them.
    pub fn take(&self) -> Vec<Emission> {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// What names a message downstream. It follows from the event alone, so it is the same for every retry, and also where
/// an event is applied again after a backup was restored. `number` counts the event's messages to the target, of each place.
pub fn message_key(
    consumer: &str,
    event_id: &str,
    target: &str,
    (place, number): (u16, u16),
) -> Hash {
    let mut hash = Sha256::new();
    for part in [consumer, event_id, target] {
        hash.update(part);
        hash.update([0]);
    }
    hash.update(place.to_be_bytes());
    hash.update(number.to_be_bytes());
    let hash = hash.finalize();
    std::array::from_fn::<u8, HASH_BYTES, _>(|index| hash[index])
}
