//! The scheduler's state. Sibling modules implement its behaviour.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::{Duration, Instant};

use super::budget::MemoryBudget;
use super::database::Database;
use super::hold_buffer::HoldBuffer;
use super::lanes::Lanes;
use super::polling::Poller;
use super::type_index::TypeIndex;
use super::type_queue::TypeQueue;
use super::types::{Message, Settings};
use super::wakeups::Wakeups;
use crate::support::backoff::Jitter;

/// Caps the visibility timeout from which other timeouts are derived. The locks and leases of a
/// killed process then last at most twice this long.
const MAX_VISIBILITY: Duration = Duration::from_secs(120);

/// Owns every message in memory. `B` is the message body, which the scheduler never reads.
pub struct Scheduler<B> {
    /// The time passed to the latest call.
    pub(super) now: Instant,
    pub(super) settings: Settings,
    pub(super) queues: Vec<Poller>,
    pub(super) types: Vec<TypeQueue<B>>,
    pub(super) index: TypeIndex,
    pub(super) lanes: Lanes<B>,
    pub(super) wakeups: Wakeups,
    pub(super) database: Database,
    pub(super) memory: MemoryBudget,
    pub(super) hold_buffer: HoldBuffer<B>,
    /// Messages ready to be deleted, by queue index.
    pub(super) settled: BTreeMap<usize, Vec<Message<B>>>,
    /// Maps each in-flight event ID hash to its waiting duplicates, so that an unapplied event is
    /// never in two transactions at once.
    pub(super) in_flight_ids: HashMap<u64, VecDeque<Message<B>>>,
    pub(super) batches: BTreeMap<u64, Batch<B>>,
    pub(super) last_batch: u64,
    pub(super) drain_until: Option<Instant>,
    pub(super) next_tick: Instant,
    /// When an event was last applied or dead-lettered, or the scheduler was last idle.
    pub(super) progress_at: Instant,
}

/// A transaction in flight.
pub(super) struct Batch<B> {
    pub(super) event_type: usize,
    pub(super) started_at: Instant,
    pub(super) is_serial: bool,
    /// Whether the previous attempt found the database unavailable.
    pub(super) was_down: bool,
    /// `None` once the transaction is declared hung and its messages have been rescheduled.
    pub(super) messages: Option<Vec<Message<B>>>,
}

impl<B: Clone> Scheduler<B> {
    pub fn new(settings: Settings, now: Instant) -> Self {
        let mut seed = settings.jitter_seed;
        let mut jitter = || {
            seed = seed.wrapping_add(1);
            Jitter::seeded(seed)
        };
        Self {
            now,
            queues: (0..settings.queues).map(|_| Poller::new(now, jitter())).collect(),
            types: (0..settings.event_types)
                .map(|index| {
                    let is_unbatched = settings.unbatched_types.contains(&index);
                    TypeQueue::new(now, settings.connections, is_unbatched, jitter())
                })
                .collect(),
            database: Database::new(settings.connections, now, jitter()),
            memory: MemoryBudget::new(settings.max_messages, settings.max_bytes),
            hold_buffer: HoldBuffer::new(settings.max_held_bytes, now),
            index: TypeIndex::default(),
            lanes: Lanes::new(),
            wakeups: Wakeups::default(),
            settled: BTreeMap::new(),
            in_flight_ids: HashMap::new(),
            batches: BTreeMap::new(),
            last_batch: 0,
            drain_until: None,
            next_tick: now,
            progress_at: now,
            settings,
        }
    }

    /// A message that waits longer than this may be redelivered.
    pub(super) fn shortest_visibility(&self) -> Duration {
        let known = self.queues.iter().filter_map(|queue| queue.visibility);
        known.min().unwrap_or(self.settings.visibility).min(MAX_VISIBILITY)
    }

    /// Transaction timeouts derive from the longest visibility timeout, so that one queue's short
    /// setting cannot affect the other queues.
    pub(super) fn longest_visibility(&self) -> Duration {
        let known = self.queues.iter().filter_map(|queue| queue.visibility);
        known.max().unwrap_or(self.settings.visibility).min(MAX_VISIBILITY)
    }

    pub(super) fn is_drain_over(&self) -> bool {
        self.drain_until.is_some_and(|until| self.now >= until)
    }

    /// When to call [`Self::next`] again if no input arrives first.
    #[cfg(test)]
    pub fn wake_at(&self) -> Instant {
        self.next_tick
    }

    pub fn is_down(&self) -> bool {
        self.database.is_down()
    }

    /// Whether the connection pool must be replaced: half of it is in hung transactions, or a query
    /// on the held table never returned. False during a drain, which has no time to reconnect.
    pub fn is_stuck(&self, now: Instant) -> bool {
        if self.drain_until.is_some() {
            return false;
        }
        let hung: usize = self.batches.values().filter(|batch| batch.messages.is_none()).count();
        let is_unresponsive = |since: Instant| now >= since + self.settings.query_timeout;
        hung * 2 >= self.settings.connections
            || self.database.hangs(now)
            || self.wakeups.started_at.is_some_and(is_unresponsive)
            || self.hold_buffer.started_at.is_some_and(is_unresponsive)
            || self.types.iter().any(|t| t.leasing > 0 && is_unresponsive(t.leased_at))
    }

    /// Whether no message is in memory, requested or being deleted. A drain is then complete.
    pub fn is_empty(&self) -> bool {
        self.memory.is_empty()
            && (self.wakeups.is_done() || self.is_down())
            && self.queues.iter().all(|queue| queue.undeleted == 0)
    }
}
