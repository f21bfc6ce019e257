//! Handles the results of commands.

use std::time::{Duration, Instant};

use super::failures::SLOW_TRANSACTION;
use super::state::Scheduler;
use super::type_index::MANY_TYPES;
use super::types::{HeldSummary, HoldError, Input, Message, Source, Wake};
use crate::outcome::{HoldReason, Verdict};

/// Delay before the single in-memory retry of a failed message.
const RETRY_DELAY: Duration = Duration::from_millis(500);

impl<B: Clone> Scheduler<B> {
    /// Records an input. Call [`Self::next`] afterwards.
    pub fn handle(&mut self, now: Instant, input: Input<B>) {
        self.now = now;
        match input {
            Input::Polled { queue, messages, visibility } => {
                let known = &mut self.queues[queue].visibility;
                *known = visibility.or(*known);
                self.on_polled(queue, messages);
            }
            Input::Recovered { messages } => self.receive(0, messages),
            Input::PollFailed { queue, wait } => self.on_poll_failed(queue, wait),
            Input::BatchFinished { batch, messages } => self.on_batch_finished(batch, messages),
            Input::Deleted { queue, count } => self.queues[queue].deleted(count),
            Input::NotDeleted { queue, abandoned } => {
                self.queues[queue].on_delete_failed(abandoned, now);
            }
            Input::Held { messages, result } => self.on_held(messages, result),
            Input::Scanned { summary } => self.on_scanned(summary),
            Input::Leased { event_type, count, messages } => {
                self.on_leased(event_type, count, messages);
            }
            Input::Woken { wake, messages, remaining } => {
                remaining.iter().for_each(|key| self.wakeups.recheck(key));
                self.on_woken(&wake, messages);
            }
            Input::Drain { until } => {
                self.drain_until = Some(until);
                self.hold_buffer.lift_limit();
            }
        }
    }

    /// Counts `count` split elements as deleted. Only a message's last element needs a request.
    pub fn skip_deletes(&mut self, queue: usize, count: usize) {
        self.queues[queue].undeleted -= count;
    }

    fn on_polled(&mut self, queue: usize, messages: Vec<Message<B>>) {
        self.queues[queue].on_response(messages.len());
        let messages = messages.into_iter().map(|message| self.replace_original(message)).collect();
        self.receive(self.memory.poll_size(), messages);
    }

    fn on_poll_failed(&mut self, queue: usize, wait: Duration) {
        self.queues[queue].failed(wait, self.now);
        self.receive(self.memory.poll_size(), Vec::new());
    }

    fn on_leased(&mut self, event_type: usize, count: usize, messages: Option<Vec<Message<B>>>) {
        self.database.end();
        if messages.is_none() {
            self.database.mark_down(self.now);
        }
        let messages = messages.unwrap_or_default();
        let type_queue = &mut self.types[event_type];
        type_queue.leasing -= count;
        type_queue.has_due_rows &= !messages.is_empty();
        self.receive(count, messages);
    }

    fn on_woken(&mut self, wake: &Wake, messages: Option<Vec<Message<B>>>) {
        self.database.end();
        self.wakeups.started_at = None;
        if messages.is_none() {
            self.database.mark_down(self.now);
            wake.committed.iter().for_each(|key| self.wakeups.on_commit(key));
        }
        self.receive(wake.count, messages.unwrap_or_default());
    }

    fn receive(&mut self, reserved: usize, messages: Vec<Message<B>>) {
        let bytes = messages.iter().map(|message| message.bytes).sum();
        self.memory.fulfill(reserved, messages.len(), bytes);
        messages.into_iter().for_each(|message| self.admit(message));
        self.spill_overflow_if_cheap();
    }

    fn on_scanned(&mut self, summary: Option<HeldSummary>) {
        self.database.end_scan(summary.is_some(), self.now);
        let Some(summary) = summary else { return };
        self.hold_buffer.table_bytes = summary.bytes;
        for (index, queue) in self.queues.iter_mut().enumerate() {
            queue.paused = summary.paused_queues.contains(&index);
        }
        for (event_type, type_queue) in self.types.iter_mut().enumerate() {
            type_queue.has_due_rows = summary.due.binary_search(&event_type).is_ok();
            type_queue.paused = summary.paused_types.contains(&event_type);
            if summary.held.binary_search(&event_type).is_err() {
                type_queue.reset_if_idle(self.now);
            }
        }
        self.index.due = summary.due;
        for event_type in summary.paused_types {
            self.index.active.insert(event_type);
            self.hold_waiting(event_type, HoldReason::Paused);
        }
    }

    fn on_held(&mut self, messages: Vec<(Message<B>, HoldReason)>, result: Result<(), HoldError>) {
        self.database.end();
        match result {
            Ok(()) => {
                self.database.on_commit();
                let new = messages.iter().filter(|(message, _)| message.source != Source::Table);
                self.hold_buffer.on_stored(new.map(|(message, _)| message.bytes).sum());
                for (message, reason) in messages {
                    if reason == HoldReason::Unclear {
                        self.release_in_doubt(&message);
                    }
                    // The predecessor may have committed before this row became visible.
                    if let (HoldReason::Failing, Some(key)) = (reason, message.key()) {
                        self.wakeups.recheck(key);
                    }
                    self.settle(message);
                }
            }
            Err(HoldError::Refused) => {
                self.database.scan_soon(self.now);
                match messages.len() {
                    1 => self.set_aside(messages),
                    _ => self.hold_buffer.split_batch(messages),
                }
            }
            Err(HoldError::Unavailable) => {
                self.hold_buffer.requeue(messages);
                self.database.mark_down(self.now);
            }
        }
    }

    /// Handles a message that the database refused to store. A leased row is still in the table, so
    /// it stays in memory only if its in-doubt state is unsaved.
    fn set_aside(&mut self, messages: Vec<(Message<B>, HoldReason)>) {
        let (rows, others): (Vec<_>, _) = messages.into_iter().partition(|(message, reason)| {
            message.source == Source::Table
                && *reason != HoldReason::Unclear
                && !message.is_in_doubt
        });
        rows.iter().for_each(|(row, _)| self.memory.release(1, row.bytes));
        self.hold_buffer.set_aside(others, self.now);
    }

    fn on_batch_finished(&mut self, batch: u64, messages: Vec<(Message<B>, Verdict)>) {
        let batch = self.batches.remove(&batch).expect("each batch finishes exactly once");
        let event_type = batch.event_type;
        self.database.end();
        self.types[event_type].running -= 1;
        let Some(attempted) = &batch.messages else {
            self.types[event_type].hung -= 1;
            if messages.iter().any(|(_, verdict)| *verdict == Verdict::Applied) {
                self.progress_at = self.now;
                self.types[event_type].failures.reset();
            }
            return;
        };
        self.types[event_type].release_shards(attempted);
        let batch_len = messages.len();
        let batch_error = messages.iter().map(|(_, v)| *v).find(|v| v.is_database_error());
        let took = (self.now - batch.started_at).saturating_sub(self.database.network_overhead());
        let failed = self.handle_verdicts(event_type, messages, took);
        let type_queue = &mut self.types[event_type];
        match batch_error {
            // If the same batch hits a second outage, one of its events may be the cause.
            Some(Verdict::Unavailable) if !batch.was_down => {
                self.database.mark_down(self.now);
                type_queue.requeue(failed.all(), self.now);
            }
            // The server may have restarted, so do not count this against the events.
            Some(Verdict::ConnectionLost) if batch_len > 1 => {
                self.database.scan_soon(self.now);
                type_queue.split_batch(failed.all(), batch_len, self.now);
            }
            // The conflict may be with another transaction of the same type.
            Some(Verdict::Contended) if !batch.is_serial => {
                type_queue.record_duration(took);
                type_queue.enter_serial_mode(self.now);
                type_queue.split_batch(failed.all(), batch_len, self.now);
            }
            _ => {
                type_queue.record_duration(took);
                type_queue.sizer.record(batch_len, took, self.index.with_work.len() > MANY_TYPES);
                self.handle_failures(event_type, failed, batch_len);
            }
        }
        if self.types[event_type].paused {
            self.hold_waiting(event_type, HoldReason::Paused);
        } else if self.types[event_type].is_suspended() {
            self.hold_waiting(event_type, HoldReason::TypeClosed);
        }
        self.index.update(event_type, &self.types[event_type]);
        self.spill_overflow_if_cheap();
    }

    /// Settles or holds the messages with a final verdict, and returns the rest.
    fn handle_verdicts(
        &mut self,
        event_type: usize,
        messages: Vec<(Message<B>, Verdict)>,
        took: Duration,
    ) -> FailedEvents<B> {
        // A slow failure counts against the type, even if the event has an ordering key.
        let is_slow = messages.len() == 1 && took > SLOW_TRANSACTION;
        let mut failed = FailedEvents {
            isolated: Vec::new(),
            rolled_back: Vec::new(),
            any_applied: false,
            is_in_doubt: false,
        };
        for (message, verdict) in messages {
            match verdict {
                Verdict::Applied => {
                    self.types[event_type].failures.reset();
                    self.database.on_commit();
                    failed.any_applied = true;
                    self.finish(message);
                }
                Verdict::Duplicate => self.finish(message),
                Verdict::Held(reason) => self.hold(message, reason),
                Verdict::Failed if message.position.is_some() && !is_slow => {
                    self.step_aside(event_type, message);
                }
                Verdict::Failed => failed.isolated.push(message),
                _ => {
                    failed.is_in_doubt |= verdict == Verdict::InDoubt;
                    failed.rolled_back.push(message);
                }
            }
        }
        failed.rolled_back = self.lanes.keep_heads(failed.rolled_back);
        failed
    }

    /// Holds an ordered event whose guard failed, so that the key's other events can proceed.
    fn step_aside(&mut self, event_type: usize, message: Message<B>) {
        if !message.has_failed {
            self.types[event_type].failures.record_waiting(self.now);
        }
        self.progress_at = self.now;
        self.hold(Message { has_failed: true, ..message }, HoldReason::Failing);
    }

    /// Counts failures, and splits a failed batch to isolate the failing event.
    fn handle_failures(&mut self, event_type: usize, failed: FailedEvents<B>, batch_len: usize) {
        let FailedEvents { mut isolated, mut rolled_back, any_applied, is_in_doubt } = failed;
        if batch_len == 1 {
            isolated.append(&mut rolled_back);
        }
        let type_queue = &mut self.types[event_type];
        let is_new = |message: &&Message<B>| !message.has_failed;
        let first_failures = isolated.iter().filter(is_new).count();
        // A partly successful batch shows that the event type itself works.
        if !any_applied {
            (0..first_failures).for_each(|_| type_queue.record_failure(self.now));
        }
        if first_failures == 0
            && type_queue.was_slow()
            && rolled_back.iter().any(|message| !message.has_failed)
        {
            type_queue.record_failure(self.now);
        }
        // Retry in-doubt events singly: repeated splitting could repeat their effects each time.
        type_queue.split_batch(rolled_back, if is_in_doubt { 1 } else { batch_len }, self.now);
        self.retry_or_hold(event_type, isolated);
    }

    /// Retries a first failure once in memory, unless the type is slow or suspended. Holds the
    /// rest.
    fn retry_or_hold(&mut self, event_type: usize, messages: Vec<Message<B>>) {
        let type_queue = &mut self.types[event_type];
        let may_retry = !type_queue.is_suspended() && !type_queue.was_slow();
        let (mut to_retry, mut to_hold) = (Vec::new(), Vec::new());
        for mut message in messages {
            let is_first_failure = !std::mem::replace(&mut message.has_failed, true);
            if is_first_failure && may_retry {
                to_retry.push(message);
            } else {
                to_hold.push(message);
            }
        }
        if !to_retry.is_empty() {
            type_queue.push_group(to_retry, self.now + RETRY_DELAY);
        }
        to_hold.into_iter().for_each(|message| self.hold(message, HoldReason::Failing));
    }
}

/// The messages of a batch that need another attempt.
struct FailedEvents<B> {
    /// Known to have caused their own failure.
    isolated: Vec<Message<B>>,
    /// Rolled back together; the event that caused the failure is unknown.
    rolled_back: Vec<Message<B>>,
    any_applied: bool,
    /// Whether the rolled-back events may have taken effect.
    is_in_doubt: bool,
}

impl<B> FailedEvents<B> {
    fn all(mut self) -> Vec<Message<B>> {
        self.isolated.append(&mut self.rolled_back);
        self.isolated
    }
}
