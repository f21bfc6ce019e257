//! From a transaction to whoever sends its messages.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use chrono::Utc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{Target, message_key};
use crate::store::{Emission, NewOutboxMessage};

/// What the messages that are about to be sent may have in memory, in KiB, all targets together.
const MAX_MEMORY_KIB: usize = 64 << 10;
/// A target has at least so much.
const LEAST_KIB: usize = 2 << 10;

/// Room for one message; it is free again when this is dropped.
pub type Room = OwnedSemaphorePermit;

/// The room for messages that are about to be sent. Each target has its own, so that none takes it from others. Cheap to
/// clone.
#[derive(Clone)]
pub struct Rooms {
    by_target: Arc<HashMap<String, Place>>,
    /// Of each.
    kib: usize,
}

struct Place {
    room: Arc<Semaphore>,
    /// Whether new messages come here directly. Until it is said, they go by the table.
    is_open: AtomicBool,
}

impl Rooms {
    /// Equal parts for all targets.
    pub fn new(targets: &[Target]) -> Self {
        let kib = (MAX_MEMORY_KIB / targets.len().max(1)).max(LEAST_KIB);
        Self::with(targets.iter().map(|target| target.name.clone()), kib)
    }

    fn with(targets: impl Iterator<Item = String>, kib: usize) -> Self {
        let place = || Place { room: Arc::new(Semaphore::new(kib)), is_open: false.into() };
        Self { by_target: Arc::new(targets.map(|name| (name, place())).collect()), kib }
    }

    /// Says whether new messages for a target come here directly.
    pub fn open(&self, target: &str, is_open: bool) {
        if let Some(place) = self.by_target.get(target) {
            place.is_open.store(is_open, Relaxed);
        }
    }

    /// Room for a message of the table of so many bytes, if there is any. One that is larger than all gets all.
    pub fn take(&self, target: &str, bytes: usize) -> Option<Room> {
        let kib = u32::try_from((bytes / 1_024 + 1).min(self.kib)).ok()?;
        self.by_target.get(target)?.room.clone().try_acquire_many_owned(kib).ok()
    }

    /// The same for a message that is being written.
    fn take_for_new(&self, target: &str, bytes: usize) -> Option<Room> {
        let is_open = self.by_target.get(target)?.is_open.load(Relaxed);
        if is_open { self.take(target, bytes) } else { None }
    }
}

/// What the events of one transaction send.
#[derive(Default)]
pub struct Letters {
    /// To be written in the transaction.
    pub rows: Vec<NewOutboxMessage>,
    /// For each row, its room in this process; without one others send it.
    pub rooms: Vec<Option<Room>>,
}

/// Where messages go when they are committed. Cheap to clone.
#[derive(Clone)]
pub struct OutboxWriter {
    /// How long this process may send a message to a target before others do.
    leases: Arc<HashMap<String, Duration>>,
    /// The same for targets that it does not know.
    lease_of_others: Option<Duration>,
    relay: Option<Relay>,
}

#[derive(Clone)]
struct Relay {
    rooms: Rooms,
    tell: Arc<dyn Fn(Letters) + Send + Sync>,
}

impl OutboxWriter {
    /// Messages are left in the table, for a running service.
    pub fn to_table(targets: &[Target]) -> Self {
        let leases = targets.iter().map(|target| (target.name.clone(), target.lease()));
        Self { leases: Arc::new(leases.collect()), lease_of_others: None, relay: None }
    }

    /// Messages to any target are left in the table, for a test to look at.
    pub fn to_test() -> Self {
        Self { lease_of_others: Some(Duration::ZERO), ..Self::to_table(&[]) }
    }

    /// As long as there is room, messages are sent by this process: `tell` gets them.
    pub fn to_relay(
        targets: &[Target],
        rooms: Rooms,
        tell: impl Fn(Letters) + Send + Sync + 'static,
    ) -> Self {
        Self { relay: Some(Relay { rooms, tell: Arc::new(tell) }), ..Self::to_table(targets) }
    }

    /// What is to be written for what events of `consumer` send.
    ///
    /// # Errors
    /// An event sends to a target that there is not: its id, and what to do.
    pub fn letters(
        &self,
        consumer: &str,
        emissions: Vec<Emission>,
    ) -> Result<Letters, (String, String)> {
        let created_at = Utc::now().naive_utc();
        let mut numbers: HashMap<(String, String, u16), u16> = HashMap::new();
        let mut letters = Letters::default();
        for emission in emissions {
            let Emission { event_id, target, place, ordering_key, payload, .. } = &emission;
            let lease = self.leases.get(target).copied().or(self.lease_of_others);
            let Some(lease) = lease else {
                let reason = format!(
                    "it sends a message to {target:?}, and no [[target]] has that name; declare it"
                );
                return Err((emission.event_id, reason));
            };
            // Counted by its place: how many rows the query before it gives may be another the next time.
            let number = numbers.entry((event_id.clone(), target.clone(), *place)).or_default();
            let key = message_key(consumer, event_id, target, (*place, *number));
            let Some(next) = number.checked_add(1) else {
                let reason = format!("it sends more than {} messages to {target:?}", u16::MAX);
                return Err((emission.event_id, reason));
            };
            *number = next;
            // What has an order waits for those before it, which others may have.
            let relay = self.relay.as_ref().filter(|_| ordering_key.is_none());
            let room = relay.and_then(|relay| relay.rooms.take_for_new(target, payload.len()));
            let lease = if room.is_some() { lease } else { Duration::ZERO };
            letters.rooms.push(room);
            letters.rows.push(NewOutboxMessage { key, emission, created_at, lease });
        }
        Ok(letters)
    }

    /// The transaction is committed that wrote these.
    pub fn committed(&self, letters: Letters) {
        if let Some(relay) = self.relay.as_ref().filter(|_| !letters.rows.is_empty()) {
            (relay.tell)(letters);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::Hash;

    fn outlet() -> OutboxWriter {
        let leases = ["x", "y"].map(|name| (name.to_owned(), Duration::ZERO));
        OutboxWriter { leases: Arc::new(leases.into()), lease_of_others: None, relay: None }
    }

    fn emission(event_id: &str, target: &str) -> Emission {
        Emission {
            event_id: event_id.into(),
            target: target.into(),
            event_type: "t".into(),
            place: 0,
            ordering_key: None,
            payload: "{}".into(),
            occurred_at: None,
            traceparent: None,
        }
    }

    #[test]
    fn keys_follow_from_the_event_alone() {
        let keys = |emissions: &[(&str, &str)]| -> Vec<Hash> {
            let emissions = emissions.iter().map(|(event, target)| emission(event, target));
            let letters = outlet().letters("c", emissions.collect()).ok().unwrap();
            letters.rows.iter().map(|row| row.key).collect()
        };
        let batch = [("a", "x"), ("b", "x"), ("a", "x"), ("a", "y")];
        let first = keys(&batch);
        assert_eq!(first, keys(&batch));
        let distinct: std::collections::HashSet<&Hash> = first.iter().collect();
        assert_eq!(distinct.len(), 4, "two messages to one target differ");
        let alone = keys(&[("a", "x"), ("a", "x")]);
        assert_eq!([alone[0], alone[1]], [first[0], first[2]], "whoever else is in the batch");
    }

    #[test]
    fn a_key_does_not_depend_on_what_others_send() {
        let last_key = |emissions: Vec<Emission>| {
            outlet().letters("c", emissions).ok().unwrap().rows.pop().unwrap().key
        };
        let refund = || Emission { place: 1, ..emission("a", "x") };
        let with_warning = last_key(vec![emission("a", "x"), refund()]);
        assert_eq!(with_warning, last_key(vec![refund()]));
        assert_ne!(with_warning, last_key(vec![emission("a", "x")]));
    }

    #[test]
    fn new_messages_get_room_only_while_their_target_is_open() {
        let rooms = Rooms::with(["x".to_owned()].into_iter(), 8);
        assert!(rooms.take_for_new("x", 100).is_none());
        rooms.open("x", true);
        let new: Vec<Room> = std::iter::from_fn(|| rooms.take_for_new("x", 100)).collect();
        assert_eq!(new.len(), 8);
        drop(new);
        assert!(rooms.take("x", 1 << 20).is_some(), "however large it is");
    }

    #[test]
    fn a_target_that_there_is_not_is_named() {
        let refused = outlet().letters("c", vec![emission("a", "x"), emission("b", "z")]);
        let (event_id, reason) = refused.err().unwrap();
        assert_eq!(event_id, "b");
        assert!(reason.contains("no [[target]] has that name"), "{reason}");
    }
}
