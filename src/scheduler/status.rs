//! Snapshots of the scheduler for health checks and metrics.

use std::time::{Duration, Instant};

use super::polling::Poller;
use super::state::Scheduler;
use super::types::{EventType, Source};

/// The service is stalled after one visibility timeout without progress, clamped to this range.
const STALL_TIMEOUT_RANGE: (Duration, Duration) =
    (Duration::from_secs(20), Duration::from_secs(60));

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// Empty when the service is ready.
    pub unready: Vec<Unready>,
    /// By event type index.
    pub types: Vec<TypeStatus>,
    /// Number of events waiting in memory, by queue index.
    pub queues: Vec<usize>,
    /// Messages in memory that are neither applied nor held.
    pub in_memory: usize,
    pub hold_buffer: usize,
    /// Shards with a transaction in flight, over all event types.
    pub busy_shards: usize,
    /// Events that were passed over because their shard was busy.
    pub waiting_for_shard: usize,
    /// Ordering keys with an event in memory.
    pub ordering_keys: usize,
    /// Events in memory that wait behind another event of their key.
    pub waiting_for_key: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unready {
    DatabaseDown,
    DatabaseUnresponsive,
    /// Events are waiting or all types are suspended, and nothing has been applied recently.
    /// Reported only when there is no other reason.
    Stalled,
    /// Polls or deletes keep failing on the queue with this index.
    QueueFailing(usize),
    TableFull,
    /// The database refuses to store a message in the held table.
    HoldRefused,
    /// See [`Scheduler::is_stuck`].
    ConnectionsHung,
    /// Some queue has not responded to a poll yet.
    Starting,
    Draining,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TypeStatus {
    /// The circuit breaker is open, or an operator paused the type.
    pub is_suspended: bool,
    /// Ordered events have failed their guards for a minute, and no event has succeeded since.
    pub is_blocked: bool,
    pub waiting: usize,
    /// Transactions running for longer than a visibility timeout. Each occupies a connection.
    pub hung: usize,
}

impl<B: Clone> Scheduler<B> {
    pub fn status(&self, now: Instant) -> Status {
        let types = self.types.iter().map(|type_queue| TypeStatus {
            is_suspended: type_queue.is_suspended(),
            is_blocked: type_queue.failures.is_blocked(now),
            waiting: 0,
            hung: type_queue.hung,
        });
        let (mut types, mut queues): (Vec<_>, _) = (types.collect(), vec![0; self.queues.len()]);
        let mut count = |event_type: usize, (source, events): (Source, usize)| {
            types[event_type].waiting += events;
            if let Source::Queue(queue) = source {
                queues[queue] += events;
            }
        };
        for &event_type in &self.index.with_work {
            self.types[event_type].sources().for_each(|events| count(event_type, events));
        }
        for message in self.lanes.waiting() {
            if let EventType::Known(event_type) = message.event_type {
                count(event_type, (message.source, 1));
            }
        }
        let active = || self.index.active.iter().map(|index| &self.types[*index]);
        Status {
            unready: self.unready(now),
            types,
            queues,
            in_memory: self.memory.messages,
            hold_buffer: self.hold_buffer.len(),
            busy_shards: active().map(|type_queue| type_queue.shards.len()).sum(),
            waiting_for_shard: active().map(|type_queue| type_queue.blocked.len()).sum(),
            ordering_keys: self.lanes.len(),
            waiting_for_key: self.lanes.waiting().count(),
        }
    }

    fn unready(&self, now: Instant) -> Vec<Unready> {
        let failing = (0..self.queues.len()).filter(|queue| self.queues[*queue].is_failing(now));
        let reasons = [
            (self.database.is_down(), Unready::DatabaseDown),
            (self.database.is_unresponsive(now), Unready::DatabaseUnresponsive),
            (self.hold_buffer.is_full(), Unready::TableFull),
            (self.hold_buffer.is_refusing(now), Unready::HoldRefused),
            (self.is_stuck(now), Unready::ConnectionsHung),
            (self.drain_until.is_some(), Unready::Draining),
        ];
        let reasons = reasons.into_iter().filter(|(applies, _)| *applies).map(|(_, reason)| reason);
        let mut found: Vec<Unready> = reasons.chain(failing.map(Unready::QueueFailing)).collect();
        let timeout = self.longest_visibility().clamp(STALL_TIMEOUT_RANGE.0, STALL_TIMEOUT_RANGE.1);
        let is_starting = self.queues.iter().any(Poller::is_starting);
        if found.is_empty() && is_starting {
            found.push(Unready::Starting);
        } else if found.is_empty() && now >= self.progress_at + timeout {
            found.push(Unready::Stalled);
        }
        found
    }
}
