//! Shares the database connections between event types.

use std::time::{Duration, Instant};

use super::polling::Poller;
use super::state::Scheduler;
use super::type_queue::{Pace, TypeQueue};
use super::types::Source;

/// Under a backlog, a batch may wait this long to fill for each type that has work.
const LINGER_PER_TYPE: Duration = Duration::from_millis(6);
const MIN_LINGER: Duration = Duration::from_millis(250);
/// A batch waits to fill for at most the visibility timeout divided by this.
const MAX_LINGER_DIVISOR: u32 = 8;

impl<B: Clone> Scheduler<B> {
    pub(super) fn has_capacity_to_poll(&self) -> bool {
        !self.hold_buffer.is_behind() && !self.wakeups.is_behind() && self.memory.can_poll()
    }

    /// Takes the ready type that has waited longest out of the candidates.
    pub(super) fn next_ready_type(&mut self) -> Option<usize> {
        // Types that have not finished a transaction yet could all be slow.
        let may_measure = self.use_less_than_half(|t| !t.is_measured) || self.types.len() == 1;
        let unmeasured = if may_measure { self.first_ready(false) } else { None };
        let entry = unmeasured.into_iter().chain(self.first_ready(true)).min()?;
        self.index.candidates.iter_mut().for_each(|set| _ = set.remove(&entry));
        Some(entry.1)
    }

    /// Finds the first candidate that may start a batch. Drops earlier ones that are not ready.
    fn first_ready(&mut self, is_measured: bool) -> Option<(Instant, usize)> {
        let (set, mut dropped) = (usize::from(is_measured), Vec::new());
        let found = self.index.candidates[set].iter().copied().find(|&(started_at, index)| {
            let queue = &self.types[index];
            let is_current = (queue.started_at, queue.is_measured) == (started_at, is_measured);
            if is_current && queue.is_ready(self.now) && !self.should_linger(queue) {
                return self.may_have_connection(queue);
            }
            dropped.push((started_at, index));
            false
        });
        dropped.iter().for_each(|entry| _ = self.index.candidates[set].remove(entry));
        found
    }

    /// Whether to wait for more events. A backlog with more types than connections would otherwise
    /// produce tiny batches. Events from a queue without a backlog never wait.
    fn should_linger(&self, queue: &TypeQueue<B>) -> bool {
        let types = self.index.with_work.len();
        let is_live = |(source, _)| matches!(source, Source::Queue(index) if self.queues[index].is_caught_up());
        // At the end of a backlog, all polls wait for messages and no new poll starts.
        let is_flowing =
            |queue: &Poller| queue.has_backlog() && self.now < queue.polled_at + MIN_LINGER;
        if types <= self.settings.connections
            || !self.queues.iter().any(is_flowing)
            || self.drain_until.is_some()
            || !self.has_capacity_to_poll()
            || queue.waiting.sources().any(is_live)
        {
            return false;
        }
        let longest = self.shortest_visibility() / MAX_LINGER_DIVISOR;
        let linger = (LINGER_PER_TYPE * types as u32).min(longest).max(MIN_LINGER);
        !queue.has_accumulated(self.settings.max_messages / types / 2, linger, self.now)
    }

    /// Types with long or slow transactions get half of the pool between them. Types with long
    /// transactions may use more while no type with short transactions is active.
    ///
    /// Any transaction may hang. The last free connection is therefore reserved for a type that has
    /// none, and a type gets only one connection until its first transaction finishes.
    fn may_have_connection(&self, queue: &TypeQueue<B>) -> bool {
        if !queue.is_measured {
            return queue.running == queue.hung;
        }
        if self.types.len() > 1 && queue.running > 0 && self.database.has_last_connection() {
            return false;
        }
        let is_fast = |index: &usize| self.types[*index].is_active_and_fast(self.now);
        match queue.pace(self.now) {
            Pace::Short => true,
            Pace::Long if !self.index.active.iter().any(is_fast) => true,
            _ => self.use_less_than_half(|t| t.pace(self.now) != Pace::Short),
        }
    }

    /// Whether the matching types together occupy less than half of the pool.
    fn use_less_than_half(&self, matches: impl Fn(&TypeQueue<B>) -> bool) -> bool {
        let batches = self.batches.values().filter(|batch| matches(&self.types[batch.event_type]));
        batches.count() < self.settings.connections.div_ceil(2)
    }
}
