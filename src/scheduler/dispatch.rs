//! Chooses the next command, and shares database connections between event types.

use std::time::Instant;

use super::polling::Poller;
use super::state::{Batch, Scheduler};
use super::type_queue::{Group, Pace, TypeQueue};
use super::types::Command;

/// A batch's timeout is the longest visibility timeout divided by this.
const BATCH_TIMEOUT_DIVISOR: u32 = 10;
/// A single event gets a longer timeout, so that slow statements can succeed.
const SINGLE_TIMEOUT_DIVISOR: u32 = 2;

impl<B: Clone> Scheduler<B> {
    /// Returns the next command. Call repeatedly until it returns `None`.
    pub fn next(&mut self, now: Instant) -> Option<Command<B>> {
        self.now = now;
        self.run_timers();
        self.delete()
            .or_else(|| self.scan())
            .or_else(|| self.flush_holds())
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
        let types = self.types.iter_mut().enumerate();
        let (event_type, type_queue) = types
            .filter(|(_, t)| t.wants_lease(connections, self.now))
            .min_by_key(|(_, t)| t.leased_at)?;
        let count = type_queue.lease_size(connections).min(self.memory.max_lease_size());
        let fits = |count: &usize| self.memory.can_lease(*count);
        let count = Some(count).filter(fits).or_else(|| Some(1).filter(fits))?;
        type_queue.leasing += count;
        type_queue.leased_at = self.now;
        self.memory.reserve(count);
        self.database.begin();
        Some(Command::LeaseHeld { event_type, count, lease: 2 * self.longest_visibility() })
    }

    /// Starts a batch for the ready type that has waited longest.
    fn apply(&mut self) -> Option<Command<B>> {
        if !self.database.has_free_connection() {
            return None;
        }
        let min_len = self.min_batch_len();
        let is_ready =
            |t: &TypeQueue<B>| t.is_ready(self.now) && t.has_accumulated(min_len, self.now);
        let event_type = (0..self.types.len())
            .filter(|event_type| is_ready(&self.types[*event_type]))
            .filter(|event_type| self.may_have_connection(*event_type))
            .min_by_key(|event_type| self.types[*event_type].started_at)?;
        Some(self.begin_batch(event_type))
    }

    /// How many events a type should accumulate before its next batch. Without a minimum, a backlog
    /// with more types than connections produces tiny batches, and transaction overhead dominates.
    fn min_batch_len(&self) -> usize {
        let types = self.types.iter().filter(|t| t.has_work()).count();
        let is_oversubscribed = types > self.settings.connections;
        if is_oversubscribed && self.queues.iter().any(Poller::has_backlog) {
            self.settings.max_messages / types / 2
        } else {
            0
        }
    }

    /// Shares connections fairly. Types with long or slow transactions get half of the pool between
    /// them; long ones may use more while no type with short transactions is active.
    ///
    /// Any transaction may hang. The last free connection is therefore reserved for a type that has
    /// none, and a type gets only one until its first transaction finishes.
    fn may_have_connection(&self, event_type: usize) -> bool {
        let TypeQueue { running, hung, is_measured, .. } = self.types[event_type];
        if !is_measured {
            // Types that have not finished a transaction yet could all be slow.
            let unmeasured = self.types.iter().filter(|t| !t.is_measured);
            let running_unmeasured: usize = unmeasured.map(|t| t.running).sum();
            return running == hung
                && (running_unmeasured < self.settings.connections.div_ceil(2)
                    || self.types.len() == 1);
        }
        let must_share = self.types.len() > 1 && running > 0;
        if must_share && self.database.has_last_connection() {
            return false;
        }
        let pace = self.types[event_type].pace(self.now);
        let others_active = || self.types.iter().any(|t| t.is_active_and_fast(self.now));
        if pace == Pace::Short || (pace == Pace::Long && !others_active()) {
            return true;
        }
        let not_short = self.types.iter().filter(|t| t.pace(self.now) != Pace::Short);
        let running: usize = not_short.map(|t| t.running).sum();
        running < self.settings.connections.div_ceil(2)
    }

    fn begin_batch(&mut self, event_type: usize) -> Command<B> {
        let type_queue = &mut self.types[event_type];
        let is_serial = type_queue.serial_mode.is_active();
        let Group { messages, was_down, .. } =
            type_queue.begin(self.now, self.database.network_overhead());
        self.database.begin();
        self.last_batch += 1;
        let (started_at, kept) = (self.now, Some(messages.clone()));
        let batch = Batch { event_type, started_at, is_serial, was_down, messages: kept };
        self.batches.insert(self.last_batch, batch);
        let divisor =
            if messages.len() == 1 { SINGLE_TIMEOUT_DIVISOR } else { BATCH_TIMEOUT_DIVISOR };
        let timeout = self.longest_visibility() / divisor;
        Command::Apply { batch: self.last_batch, event_type, messages, timeout }
    }

    fn poll(&mut self) -> Option<Command<B>> {
        let may_poll = self.drain_until.is_none() && self.database.is_usable();
        if !may_poll || self.hold_buffer.is_behind() || !self.memory.can_poll() {
            return None;
        }
        let queue = (0..self.queues.len())
            .filter(|queue| {
                self.queues[*queue].wants_poll(self.now) && !self.hold_buffer.blocks(*queue)
            })
            .min_by_key(|queue| self.queues[*queue].polled_at)?;
        self.queues[queue].begin(self.now);
        let count = self.memory.poll_size();
        self.memory.reserve(count);
        Some(Command::Poll { queue, count })
    }
}
