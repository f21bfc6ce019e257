//! Event-ID shards. Each shard of an event type has at most one transaction in flight.

use std::collections::HashSet;

use super::types::Message;

/// Virtual shards per event type. With this many, a full batch blocks 0.4% of the other events.
pub const SHARDS: usize = 1 << u16::BITS;

/// The shards of one event type that are owned by a transaction in flight.
#[derive(Default)]
pub struct BusyShards(HashSet<u16>);

/// Events with an ordering key have no shard, because their lane serializes them.
fn shard<B>(message: &Message<B>) -> Option<u16> {
    let hash = message.event_hash;
    message.position.is_none().then_some((hash ^ hash >> 16 ^ hash >> 32 ^ hash >> 48) as u16)
}

impl BusyShards {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn blocks<B>(&self, message: &Message<B>) -> bool {
        shard(message).is_some_and(|shard| self.0.contains(&shard))
    }

    pub fn acquire<B>(&mut self, batch: &[Message<B>]) {
        self.0.extend(batch.iter().filter_map(shard));
    }

    pub fn release<B>(&mut self, batch: &[Message<B>]) {
        for shard in batch.iter().filter_map(shard) {
            self.0.remove(&shard);
        }
    }
}
