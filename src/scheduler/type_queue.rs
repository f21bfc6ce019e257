//! The messages waiting for one event type, and the rules for starting its next batch.

use std::time::{Duration, Instant};

use super::batching::{
    BatchBuilder, BatchSizer, MAX_BATCH_EVENTS, SPLIT_FACTOR, TARGET_BATCH_TIME,
};
use super::contention::SerialMode;
use super::failures::{FailureTracker, SLOW_TRANSACTION};
use super::fair_queue::FairQueue;
use super::lanes::Lanes;
use super::shards::BusyShards;
use super::types::{Message, Source};
use crate::support::backoff::Jitter;

const LONG_TRANSACTION: Duration = Duration::from_millis(150);
/// Interval between leases while the type is busy or failing.
const LEASE_INTERVAL: Duration = Duration::from_secs(1);
/// A type counts as active for this long after starting a transaction.
const ACTIVITY_WINDOW: Duration = Duration::from_secs(1);

/// Messages that are attempted together, with no others added.
pub struct Group<B> {
    pub messages: Vec<Message<B>>,
    due: Instant,
    /// Whether the previous attempt found the database unavailable.
    pub was_down: bool,
}

/// How long a type's transactions take.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Pace {
    /// Close to the target batch time, or faster.
    Short,
    /// Longer than the target batch time, but other types can afford to wait.
    Long,
    /// Too slow for other types to wait, or still running past the target.
    Slow,
}

pub struct TypeQueue<B> {
    pub waiting: FairQueue<B>,
    pub shards: BusyShards,
    /// Messages whose shard was busy when their turn came.
    pub blocked: Vec<Message<B>>,
    /// Whether the type has had an event with an ordering key.
    pub is_ordered: bool,
    /// Retries. The smallest groups are last and run first, to isolate a failing event quickly.
    groups: Vec<Group<B>>,
    /// Transactions in flight, including hung ones.
    pub running: usize,
    pub hung: usize,
    pub started_at: Instant,
    /// The start of the latest transaction plus the network overhead.
    execution_started_at: Instant,
    pub sizer: BatchSizer,
    /// Maximum number of concurrent full-size batches. More would only compete for database CPU and
    /// row locks.
    max_full_batches: usize,
    /// Duration of the latest transaction, without network overhead.
    last_duration: Duration,
    previous_duration: Duration,
    /// Whether any transaction has finished yet.
    pub is_measured: bool,
    pub failures: FailureTracker,
    pub serial_mode: SerialMode,
    pub paused: bool,
    /// Whether the held table has due rows of this type.
    pub has_due_rows: bool,
    /// Number of rows requested by the lease in flight.
    pub leasing: usize,
    pub leased_at: Instant,
}

impl<B> TypeQueue<B> {
    pub fn new(now: Instant, connections: usize, is_unbatched: bool, jitter: Jitter) -> Self {
        Self {
            waiting: FairQueue::new(),
            shards: BusyShards::default(),
            blocked: Vec::new(),
            is_ordered: false,
            groups: Vec::new(),
            running: 0,
            hung: 0,
            started_at: now,
            execution_started_at: now,
            sizer: BatchSizer::new(if is_unbatched { 1 } else { MAX_BATCH_EVENTS }),
            max_full_batches: (connections / 2).max(2),
            last_duration: Duration::ZERO,
            is_measured: false,
            previous_duration: Duration::ZERO,
            failures: FailureTracker::new(jitter),
            serial_mode: SerialMode::default(),
            paused: false,
            has_due_rows: false,
            leasing: 0,
            leased_at: now,
        }
    }

    /// Whether new events are held without an attempt.
    pub fn is_suspended(&self) -> bool {
        self.paused || self.failures.is_tripped()
    }

    pub fn is_failing(&self) -> bool {
        self.failures.is_tripped() && !self.paused
    }

    /// Whether one event may be attempted although the circuit breaker is open.
    pub fn is_probe_due(&self, now: Instant) -> bool {
        let is_due = self.failures.probe_at().is_some_and(|at| now >= at);
        is_due && !self.paused && self.running == self.hung
    }

    pub fn was_slow(&self) -> bool {
        self.last_duration > SLOW_TRANSACTION
    }

    /// Whether the latest transaction has run past the target time, and so may be blocked.
    fn is_overdue(&self, now: Instant) -> bool {
        self.running > 0 && now >= self.execution_started_at + TARGET_BATCH_TIME
    }

    /// Predicts how long the type's next transaction will occupy a connection.
    pub fn pace(&self, now: Instant) -> Pace {
        // Ignore a single long transaction as an outlier.
        let usual = self.last_duration.min(self.previous_duration);
        if self.was_slow() {
            Pace::Slow
        } else if usual > LONG_TRANSACTION {
            Pace::Long
        } else if self.is_overdue(now) {
            Pace::Slow
        } else {
            Pace::Short
        }
    }

    pub fn is_active_and_fast(&self, now: Instant) -> bool {
        self.pace(now) == Pace::Short && now < self.started_at + ACTIVITY_WINDOW
    }

    /// Whether the type can be left out of periodic checks.
    pub fn is_idle(&self, now: Instant) -> bool {
        !self.has_work()
            && self.running == 0
            && !self.is_suspended()
            && now >= self.started_at + ACTIVITY_WINDOW
    }

    fn batch_size(&self) -> usize {
        if self.is_suspended() { 1 } else { self.sizer.size() }
    }

    /// Whether to lease due rows: at once if few messages are waiting, otherwise periodically.
    pub fn wants_lease(&self, connections: usize, now: Instant) -> bool {
        let ahead = self.waiting.len();
        // Isolating a failure is slow. A crash meanwhile would cost each leased row an attempt.
        let is_isolating = self.groups.iter().any(|group| group.due <= now);
        let has_capacity =
            self.failures.is_clear() && !is_isolating && ahead < 2 * self.lease_size(connections);
        let is_full = self.groups.len() >= self.lease_size(connections);
        let wants = if self.is_suspended() {
            self.is_probe_due(now) && !self.has_work()
        } else {
            has_capacity || now >= self.leased_at + LEASE_INTERVAL && !is_full
        };
        self.has_due_rows && self.leasing == 0 && wants
    }

    /// How many rows to lease: about one batch per connection.
    pub fn lease_size(&self, connections: usize) -> usize {
        if self.is_suspended() {
            1
        } else {
            (self.sizer.size() * connections).min(2 * MAX_BATCH_EVENTS)
        }
    }

    pub fn has_work(&self) -> bool {
        !self.waiting.is_empty() || !self.groups.is_empty() || !self.blocked.is_empty()
    }

    /// Counts the waiting messages by source. A source may appear more than once.
    pub fn sources(&self) -> impl Iterator<Item = (Source, usize)> {
        let others = self.groups.iter().flat_map(|group| &group.messages).chain(&self.blocked);
        self.waiting.sources().chain(others.map(|message| (message.source, 1)))
    }

    /// Whether a batch may start. A partial batch waits until running transactions finish or are
    /// overdue, so that events accumulate while the database is busy.
    pub fn is_ready(&self, now: Instant) -> bool {
        if self.is_suspended() {
            return self.is_probe_due(now) && self.has_work();
        }
        if self.serial_mode.is_active() && self.running > 0 && !self.is_overdue(now) {
            return false;
        }
        let may_be_small = self.running == 0 || self.is_overdue(now);
        let has_batch = if may_be_small {
            !self.waiting.is_empty()
        } else {
            self.waiting.len() >= self.sizer.size() && !self.is_at_full_rate()
        };
        has_batch || self.groups.iter().any(|group| group.due <= now)
    }

    /// Whether enough full-size batches are running to saturate the database. Types with small
    /// batches are exempt, because they may not be CPU-bound.
    fn is_at_full_rate(&self) -> bool {
        self.sizer.size() == MAX_BATCH_EVENTS && self.running - self.hung >= self.max_full_batches
    }

    /// Whether `min_len` events have accumulated, or the linger time has passed.
    pub fn has_accumulated(&self, min_len: usize, linger: Duration, now: Instant) -> bool {
        self.waiting.len() >= min_len.min(self.sizer.size()) || now >= self.started_at + linger
    }

    /// Estimates the database time needed before the newest waiting message can start.
    ///
    /// An overdue transaction raises the estimate only if the database has served a later query
    /// (sent at `responsive_at`), which shows that the delay is specific to this type.
    pub fn load(&self, responsive_at: Instant, now: Instant) -> Duration {
        let cost = if self.failures.is_recurring() {
            self.last_duration / self.sizer.size() as u32
        } else {
            self.sizer.event_cost()
        };
        let hangs = self.is_overdue(now) && responsive_at > self.execution_started_at;
        let hangs_for = if hangs { now - self.execution_started_at } else { Duration::ZERO };
        let cost = cost.max(hangs_for / self.sizer.size() as u32);
        cost.saturating_mul(self.waiting.len().saturating_sub(1) as u32)
    }

    /// Removes the next batch and counts it as running. Due retries go first. Returns `None` if
    /// every message must wait for its shard or lane.
    pub fn begin(
        &mut self,
        lanes: &mut Lanes<B>,
        now: Instant,
        network_overhead: Duration,
    ) -> Option<Group<B>> {
        let group = self.take_retry(now).or_else(|| self.take_waiting(lanes, now))?;
        self.shards.acquire(&group.messages);
        self.running += 1;
        self.started_at = now;
        self.execution_started_at = now + network_overhead;
        Some(group)
    }

    fn take_retry(&mut self, now: Instant) -> Option<Group<B>> {
        let is_free = |message: &Message<B>| !self.shards.blocks(message);
        let can_start = |group: &Group<B>| group.due <= now && group.messages.iter().any(is_free);
        let index = self.groups.iter().rposition(can_start)?;
        let group = &mut self.groups[index];
        let messages = group.messages.extract_if(.., |message| is_free(message)).collect();
        let taken = Group { messages, ..*group };
        if group.messages.is_empty() {
            self.groups.remove(index);
        }
        Some(taken)
    }

    fn take_waiting(&mut self, lanes: &mut Lanes<B>, now: Instant) -> Option<Group<B>> {
        let mut batch = BatchBuilder::new(self.batch_size());
        while !batch.is_full()
            && let Some(message) = self.waiting.pop_front()
        {
            if self.shards.blocks(&message) {
                self.blocked.push(message);
            } else if batch.fits(&message) {
                lanes.fill(&mut batch, message);
            } else {
                self.waiting.push_front(message);
                break;
            }
        }
        let messages = batch.messages;
        (!messages.is_empty()).then_some(Group { messages, due: now, was_down: false })
    }

    /// Frees a batch's shards. The messages that waited for them go first in the next batch.
    pub fn release_shards(&mut self, batch: &[Message<B>]) {
        self.shards.release(batch);
        let freed: Vec<_> =
            self.blocked.extract_if(.., |message| !self.shards.blocks(message)).collect();
        freed.into_iter().rev().for_each(|message| self.waiting.push_front(message));
    }

    pub fn push_group(&mut self, messages: Vec<Message<B>>, due: Instant) {
        self.groups.push(Group { messages, due, was_down: false });
    }

    pub fn requeue(&mut self, messages: Vec<Message<B>>, now: Instant) {
        self.groups.push(Group { messages, due: now, was_down: true });
    }

    /// Splits a failed batch to isolate the failing event.
    pub fn split_batch(&mut self, mut messages: Vec<Message<B>>, batch_len: usize, now: Instant) {
        let size = batch_len.div_ceil(SPLIT_FACTOR);
        while !messages.is_empty() {
            let rest = messages.split_off(messages.len().min(size));
            self.push_group(messages, now);
            messages = rest;
        }
    }

    pub fn remove_where(
        &mut self,
        mut matches: impl FnMut(&Message<B>) -> bool,
    ) -> Vec<Message<B>> {
        let mut taken: Vec<_> = self.waiting.remove_where(&mut matches);
        taken.extend(self.blocked.extract_if(.., |message| matches(message)));
        for group in &mut self.groups {
            taken.extend(group.messages.extract_if(.., |message| matches(message)));
        }
        self.groups.retain(|group| !group.messages.is_empty());
        taken
    }

    pub fn enter_serial_mode(&mut self, now: Instant) {
        // The other transactions in the conflict will finish soon; do not treat them as overdue.
        self.execution_started_at = now;
        self.serial_mode.enter();
    }

    pub fn record_duration(&mut self, took: Duration) {
        self.is_measured = true;
        self.previous_duration = std::mem::replace(&mut self.last_duration, took);
        self.serial_mode.on_transaction_finished();
    }

    /// Resets a stale circuit breaker when the type has no held messages left to use as a probe.
    pub fn reset_if_idle(&mut self, now: Instant) {
        if self.running == self.hung && !self.has_work() {
            self.failures.reset_if_stale(now);
        }
    }

    pub fn record_failure(&mut self, now: Instant) {
        self.failures.record(self.last_duration, now);
    }

    pub fn trip(&mut self, now: Instant) {
        self.failures.trip(self.last_duration, now);
    }
}
