//! What is so, in data.

use std::time::{Duration, Instant};

use super::queue::Queue;
use super::{Mind, Source, Work};

/// Within the visibility time-out something is applied, or nothing moves. It counts as this at least and at
/// most.
const PATIENCE: (Duration, Duration) = (Duration::from_secs(20), Duration::from_secs(60));

/// What is asked for health and metrics. Nothing in it is remembered: it is made from what is so.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// Why work that is offered is not being done. Empty: ready.
    pub unready: Vec<Unready>,
    /// By number.
    pub types: Vec<TypeStatus>,
    /// Events of each queue that wait in memory, by its number.
    pub queues: Vec<usize>,
    /// Messages in memory that are neither applied nor held.
    pub memory: usize,
    /// Messages on their way into the table.
    pub parking: usize,
}

/// A reason not to be ready.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unready {
    /// The database cannot be used.
    DatabaseDown,
    /// The database does not answer.
    DatabaseSilent,
    /// Events wait, here or because their type is closed, and none has been applied for a while, for no reason above.
    Stalled,
    /// This queue cannot be polled, or deletes nothing.
    QueueFails(usize),
    /// The table of parked messages has reached its limit.
    TableFull,
    /// A message can be neither applied nor parked.
    ParkingRefused,
    /// Connections are lost that only a restart gives back: see [`Mind::is_stuck`].
    Frozen,
    /// Not every queue has answered yet.
    Beginning,
    /// The service is about to end.
    Draining,
}

/// One event type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TypeStatus {
    /// Its events are parked untried, because the last ones failed or a person said so.
    pub is_closed: bool,
    /// Events that wait in memory.
    pub waiting: usize,
    /// Transactions that have not ended for a whole visibility time-out. Only a restart gives their connections back.
    pub frozen: usize,
}

impl<B: Clone> Mind<B> {
    /// What is so now.
    pub fn status(&self, now: Instant) -> Status {
        let types = self.types.iter().map(|work| TypeStatus {
            is_closed: work.is_closed(),
            waiting: work.messages().count(),
            frozen: work.frozen,
        });
        let waiting = |number: usize| {
            let waiting = self.types.iter().flat_map(Work::messages);
            waiting.filter(|message| message.source == Source::Queue(number)).count()
        };
        Status {
            unready: self.unready(now),
            types: types.collect(),
            queues: (0..self.queues.len()).map(waiting).collect(),
            memory: self.memory.messages,
            parking: self.parking.len(),
        }
    }

    fn unready(&self, now: Instant) -> Vec<Unready> {
        let failing = (0..self.queues.len()).filter(|queue| self.queues[*queue].is_failing(now));
        let reasons = [
            (self.database.is_down(), Unready::DatabaseDown),
            (self.database.is_silent(now), Unready::DatabaseSilent),
            (self.parking.is_full(), Unready::TableFull),
            (self.parking.is_refusing(now), Unready::ParkingRefused),
            (self.is_stuck(now), Unready::Frozen),
            (self.drain_until.is_some(), Unready::Draining),
        ];
        let reasons = reasons.into_iter().filter(|(is_so, _)| *is_so).map(|(_, reason)| reason);
        let mut found: Vec<Unready> = reasons.chain(failing.map(Unready::QueueFails)).collect();
        let patience = self.longest_visibility().clamp(PATIENCE.0, PATIENCE.1);
        let is_beginning = self.queues.iter().any(Queue::is_awaited);
        match found.is_empty() {
            true if is_beginning => found.push(Unready::Beginning),
            true if now >= self.decided_at + patience => found.push(Unready::Stalled),
            _ => {}
        }
        found
    }
}
