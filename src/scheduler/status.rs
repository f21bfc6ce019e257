//! Snapshots of the scheduler for health checks and metrics.

use std::time::{Duration, Instant};

use super::polling::Poller;
use super::state::Scheduler;
use super::type_queue::TypeQueue;
use super::types::Source;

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
    pub waiting: usize,
    /// Transactions running for longer than a visibility timeout. Each occupies a connection.
    pub hung: usize,
}

impl<B: Clone> Scheduler<B> {
    pub fn status(&self, now: Instant) -> Status {
        let types = self.types.iter().map(|type_queue| TypeStatus {
            is_suspended: type_queue.is_suspended(),
            waiting: type_queue.messages().count(),
            hung: type_queue.hung,
        });
        let waiting = |index: usize| {
            let waiting = self.types.iter().flat_map(TypeQueue::messages);
            waiting.filter(|message| message.source == Source::Queue(index)).count()
        };
        Status {
            unready: self.unready(now),
            types: types.collect(),
            queues: (0..self.queues.len()).map(waiting).collect(),
            in_memory: self.memory.messages,
            hold_buffer: self.hold_buffer.len(),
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
