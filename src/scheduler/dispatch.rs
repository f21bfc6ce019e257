//! Chooses the next command.

use std::time::{Duration, Instant};

use super::polling::Poller;
use super::state::{Batch, Scheduler};
use super::type_index::MANY_TYPES;
use super::type_queue::Group;
use super::types::{Command, Wake};

/// A batch's timeout is the longest visibility timeout divided by this.
const BATCH_TIMEOUT_DIVISOR: u32 = 10;
/// A single event gets a longer timeout, so that slow statements can succeed.
const SINGLE_TIMEOUT_DIVISOR: u32 = 2;
/// With many busy types, measuring each one on a single event would cost too many transactions.
const FIRST_BATCH_WITH_MANY_TYPES: usize = 16;

impl<B: Clone> Scheduler<B> {
    /// Returns the next command. Call repeatedly until it returns `None`.
    pub fn next(&mut self, now: Instant) -> Option<Command<B>> {
        self.now = now;
        self.run_timers();
        self.advance_lanes();
        self.delete()
            .or_else(|| self.scan())
            .or_else(|| self.flush_holds())
            .or_else(|| self.wake())
            .or_else(|| self.lease())
            .or_else(|| self.apply())
            .or_else(|| self.poll())
    }

    fn delete(&mut self) -> Option<Command<B>> {
        let (queue, messages) = self.settled.pop_first()?;
        self.memory.release(messages.len(), messages.iter().map(|message| message.bytes).sum());
        self.queues[queue].undeleted += messages.len();
        Some(Command::Delete { queue, messages })
    }

    fn scan(&mut self) -> Option<Command<B>> {
        self.database.try_begin_scan(self.now).then_some(Command::ScanHeld)
    }

    fn flush_holds(&mut self) -> Option<Command<B>> {
        if !self.database.has_free_connection() {
            return None;
        }
        let messages = self.hold_buffer.next_batch(self.now)?;
        self.database.begin();
        Some(Command::Hold { messages })
    }

    fn lease(&mut self) -> Option<Command<B>> {
        if !self.database.has_free_connection() || self.drain_until.is_some() {
            return None;
        }
        let connections = self.settings.connections;
        let due = self.index.due.iter().copied();
        let event_type = due
            .filter(|index| self.types[*index].wants_lease(connections, self.now))
            .min_by_key(|index| self.types[*index].leased_at)?;
        let type_queue = &mut self.types[event_type];
        let count = type_queue.lease_size(connections).min(self.memory.max_lease_size());
        let fits = |count: &usize| self.memory.can_lease(*count);
        let count = Some(count).filter(fits).or_else(|| Some(1).filter(fits))?;
        type_queue.leasing += count;
        type_queue.leased_at = self.now;
        self.memory.reserve(count);
        self.database.begin();
        Some(Command::LeaseHeld { event_type, count, lease: self.lease_duration() })
    }

    fn wake(&mut self) -> Option<Command<B>> {
        if !self.database.has_free_connection() {
            return None;
        }
        let count = if self.drain_until.is_some() { 0 } else { self.memory.wake_size() };
        let [committed, rechecks] = self.wakeups.begin(count > 0, self.now)?;
        let active = self.index.active.iter().copied();
        let suspended_types = active.filter(|index| self.types[*index].is_suspended()).collect();
        self.memory.reserve(count);
        self.database.begin();
        let lease = self.lease_duration();
        Some(Command::WakeHeld(Wake { committed, rechecks, suspended_types, count, lease }))
    }

    fn lease_duration(&self) -> Duration {
        2 * self.longest_visibility()
    }

    fn apply(&mut self) -> Option<Command<B>> {
        if !self.database.has_free_connection() {
            return None;
        }
        if self.index.with_work.len() <= MANY_TYPES {
            self.index.refresh(&self.types);
        }
        loop {
            let event_type = self.next_ready_type()?;
            if let Some(command) = self.begin_batch(event_type) {
                return Some(command);
            }
            self.advance_lanes();
        }
    }

    fn begin_batch(&mut self, event_type: usize) -> Option<Command<B>> {
        let type_queue = &mut self.types[event_type];
        if !type_queue.is_measured && self.index.with_work.len() > MANY_TYPES {
            type_queue.sizer.start_at(FIRST_BATCH_WITH_MANY_TYPES);
        }
        let is_serial = type_queue.serial_mode.is_active();
        let Group { messages, was_down, .. } =
            type_queue.begin(&mut self.lanes, self.now, self.database.network_overhead())?;
        self.index.update(event_type, type_queue);
        self.database.begin();
        self.last_batch += 1;
        let (started_at, kept) = (self.now, Some(messages.clone()));
        let batch = Batch { event_type, started_at, is_serial, was_down, messages: kept };
        self.batches.insert(self.last_batch, batch);
        let divisor =
            if messages.len() == 1 { SINGLE_TIMEOUT_DIVISOR } else { BATCH_TIMEOUT_DIVISOR };
        let timeout = self.longest_visibility() / divisor;
        Some(Command::Apply { batch: self.last_batch, event_type, messages, timeout })
    }

    fn poll(&mut self) -> Option<Command<B>> {
        let may_poll = self.drain_until.is_none() && self.database.is_usable();
        if !may_poll {
            return None;
        }
        let has_capacity = self.has_capacity_to_poll();
        // A queue without a backlog may use the reserve, so that a bulk queue cannot starve it.
        let may_use_reserve = |queue: usize| {
            self.queues[queue].is_caught_up()
                && self.queues.iter().any(Poller::has_backlog)
                && self.memory.can_poll_from_reserve()
        };
        let queue = (0..self.queues.len())
            .filter(|queue| {
                self.queues[*queue].wants_poll(self.now) && !self.hold_buffer.blocks(*queue)
            })
            .filter(|queue| has_capacity || may_use_reserve(*queue))
            .min_by_key(|queue| self.queues[*queue].polled_at)?;
        self.queues[queue].begin(self.now);
        let count = self.memory.poll_size();
        self.memory.reserve(count);
        Some(Command::Poll { queue, count })
    }
}
