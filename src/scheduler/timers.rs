//! Periodic checks: hung transactions, expired leases and the drain deadline.

use std::time::Duration;

use super::state::Scheduler;
use super::type_queue::TypeQueue;
use super::types::{Message, Source};
use crate::outcome::HoldReason;

/// Interval between timer checks, and so the precision of every delay.
pub const TICK: Duration = Duration::from_millis(50);
/// A tick this late means the process or host was suspended.
const MAX_TICK_DELAY: Duration = Duration::from_secs(2);
/// Lower bound for declaring a transaction hung, since it may be waiting for a connection.
const MIN_HANG_TIMEOUT: Duration = Duration::from_secs(10);
/// Extra time for transactions that are still running at the drain deadline.
const DRAIN_GRACE: Duration = Duration::from_secs(1);

impl<B: Clone> Scheduler<B> {
    pub(super) fn run_timers(&mut self) {
        let late = self.now.saturating_duration_since(self.next_tick);
        if late > MAX_TICK_DELAY {
            self.extend_deadlines(late);
        }
        if self.now >= self.next_tick {
            self.next_tick = self.now + TICK;
            self.on_tick();
        }
    }

    /// Excludes time during which the process was suspended from all running timeouts.
    fn extend_deadlines(&mut self, time: Duration) {
        self.batches.values_mut().for_each(|batch| batch.started_at += time);
        self.types.iter_mut().for_each(|t| t.leased_at += time);
        self.database.extend_deadlines(time);
        self.wakeups.started_at = self.wakeups.started_at.map(|at| at + time);
        self.hold_buffer.started_at = self.hold_buffer.started_at.map(|at| at + time);
    }

    fn on_tick(&mut self) {
        let is_consistent = self.memory.messages > 0 || self.in_flight_ids.is_empty();
        debug_assert!(is_consistent, "an event ID is in flight, but no message is in memory");
        let all_fail = !self.types.is_empty() && self.types.iter().all(TypeQueue::is_failing);
        if self.memory.messages == 0 && !all_fail {
            self.progress_at = self.now;
        }
        self.abandon_hung_batches();
        if self.is_drain_over() {
            (0..self.types.len())
                .for_each(|event_type| self.hold_waiting(event_type, HoldReason::Drained));
        }
        self.return_expired_leases();
        // No input may arrive while memory is full, so check for overflow here too.
        self.spill_overflow();
        self.index.refresh(&self.types);
        self.index.active.retain(|index| !self.types[*index].is_idle(self.now));
    }

    /// Suspends types with hung transactions, before they take more connections. The messages are
    /// held, because their queue may have expired them. If the transaction commits after all, the
    /// retry finds a duplicate.
    fn abandon_hung_batches(&mut self) {
        let now = self.now;
        let timeout = self.longest_visibility().max(MIN_HANG_TIMEOUT);
        let is_grace_over = self.drain_until.is_some_and(|until| now >= until + DRAIN_GRACE);
        let mut hung = Vec::new();
        for batch in self.batches.values_mut() {
            if is_grace_over || now >= batch.started_at + timeout {
                hung.extend(batch.messages.take().map(|messages| (batch.event_type, messages)));
            }
        }
        for (event_type, messages) in hung {
            self.types[event_type].hung += 1;
            self.types[event_type].release_shards(&messages);
            self.types[event_type].trip(now);
            self.hold_waiting(event_type, HoldReason::TypeClosed);
            messages.iter().for_each(|message| self.release(message));
            let is_cause = messages.len() == 1 && !is_grace_over;
            for message in messages {
                match message.source {
                    // The row is retried when its lease expires.
                    Source::Table => self.settle(message),
                    // The batch has one event, so that event caused the hang. Retry with backoff.
                    Source::Queue(_) if is_cause => {
                        let message = Message { has_failed: true, ..message };
                        self.hold_buffer.push(message, HoldReason::Failing, now);
                    }
                    Source::Queue(_) => self.admit(message),
                }
            }
        }
    }

    /// Writes rows with expired leases back to the table, so the expiry is not counted as a crash.
    /// Queue messages stay in memory, because redelivery is not guaranteed.
    fn return_expired_leases(&mut self) {
        let now = self.now;
        let is_over =
            |message: &Message<B>| message.source == Source::Table && now >= message.visible_at;
        let has_rows =
            |index: &usize| self.types[*index].sources().any(|(source, _)| source == Source::Table);
        let types: Vec<usize> = self.index.with_work.iter().copied().filter(has_rows).collect();
        for event_type in types {
            for message in self.types[event_type].remove_where(is_over) {
                self.release(&message);
                self.spill(message);
            }
        }
    }
}
