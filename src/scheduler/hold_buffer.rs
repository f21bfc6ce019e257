//! Batches the messages that are waiting to be written to the held table.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::types::{Message, Source};
use crate::outcome::{HoldReason, NextTry, SUSPECT_DELIVERIES};

const MAX_BATCH_MESSAGES: usize = 256;
/// A batch of one message may exceed this size.
const MAX_BATCH_BYTES: usize = 4 << 20;
/// How long to wait for a batch to fill. Writing a batch costs little more than writing one row.
const LINGER: Duration = Duration::from_millis(50);
/// A refused batch is split into this many parts.
const SPLIT_FACTOR: usize = 4;
/// Interval between attempts to store a refused message.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// At most one batch is written at a time.
pub struct HoldBuffer<B> {
    pending: VecDeque<(Message<B>, HoldReason)>,
    /// When to write the next batch even if it is not full.
    due: Instant,
    /// When the write in flight started.
    pub started_at: Option<Instant>,
    /// Shrinks after a refusal, to isolate the message that caused it.
    batch_size: usize,
    /// The table's size at the last scan, plus the bytes written since.
    pub table_bytes: u64,
    max_table_bytes: u64,
    /// Messages that were refused individually. One is retried periodically as a probe; if that
    /// succeeds, all are retried.
    refused: VecDeque<(Message<B>, HoldReason)>,
    /// Whether the write in flight is a probe.
    is_probing: bool,
    refused_at: Option<Instant>,
}

impl<B> HoldBuffer<B> {
    pub fn new(max_table_bytes: u64, now: Instant) -> Self {
        Self {
            pending: VecDeque::new(),
            due: now,
            started_at: None,
            batch_size: MAX_BATCH_MESSAGES,
            table_bytes: 0,
            max_table_bytes,
            refused: VecDeque::new(),
            is_probing: false,
            refused_at: None,
        }
    }

    pub fn is_full(&self) -> bool {
        self.table_bytes >= self.max_table_bytes
    }

    /// Removes the table's size limit. A drain is the last chance to store pending messages.
    pub fn lift_limit(&mut self) {
        self.max_table_bytes = u64::MAX;
    }

    pub fn len(&self) -> usize {
        self.pending.len() + self.refused.len()
    }

    /// Whether the table is full and a message from `queue` is waiting for space.
    pub fn blocks(&self, queue: usize) -> bool {
        let is_from =
            |(message, _): &(Message<B>, HoldReason)| message.source == Source::Queue(queue);
        self.is_full() && self.pending.iter().any(is_from)
    }

    /// Whether polling should wait, because new messages could be redelivered before being stored.
    pub fn is_behind(&self) -> bool {
        self.pending.len() >= MAX_BATCH_MESSAGES && !self.is_full()
    }

    /// Adds a message and resets its delivery count. Suspected poison messages and unattempted
    /// leased rows keep their count.
    pub fn push(&mut self, mut message: Message<B>, reason: HoldReason, now: Instant) {
        let is_untried = reason.next_try() == NextTry::AtOnce;
        message.deliveries = match message.source {
            // Allow one more attempt in a batch before isolating the message. A crash makes every
            // message in memory a suspect, and most are harmless.
            Source::Queue(_) if reason == HoldReason::Suspect => SUSPECT_DELIVERIES - 2,
            Source::Table if is_untried => message.deliveries.saturating_sub(1),
            _ => 0,
        };
        if self.pending.is_empty() {
            self.due = now + LINGER;
        }
        self.pending.push_back((message, reason));
    }

    /// Removes the next batch if one is due. While the table is full, only existing rows are
    /// written.
    pub fn next_batch(&mut self, now: Instant) -> Option<Vec<(Message<B>, HoldReason)>> {
        let is_probe_due = self.refused_at.is_some_and(|at| now >= at + PROBE_INTERVAL);
        let may_probe = is_probe_due && self.started_at.is_none() && !self.is_full();
        if may_probe && let Some(message) = self.refused.pop_front() {
            (self.started_at, self.is_probing, self.refused_at) = (Some(now), true, Some(now));
            return Some(vec![message]);
        }
        let is_due =
            self.pending.len() >= self.batch_size || (!self.pending.is_empty() && now >= self.due);
        if self.started_at.is_some() || !is_due {
            return None;
        }
        let storable = if self.is_full() { self.bring_rows_forward() } else { self.pending.len() };
        if storable == 0 {
            return None;
        }
        self.started_at = Some(now);
        let mut bytes = 0;
        let fits = |(message, _): &&(Message<B>, HoldReason)| {
            bytes += message.bytes;
            bytes <= MAX_BATCH_BYTES
        };
        let batch = self.pending.iter().take(self.batch_size.min(storable)).take_while(fits);
        let count = batch.count().max(1);
        Some(self.pending.drain(..count).collect())
    }

    /// Moves leased rows to the front and returns their number.
    fn bring_rows_forward(&mut self) -> usize {
        let is_new = |(message, _): &(Message<B>, HoldReason)| message.source != Source::Table;
        self.pending.make_contiguous().sort_by_key(is_new);
        self.pending.iter().take_while(|entry| !is_new(entry)).count()
    }

    pub fn on_stored(&mut self, bytes: usize) {
        self.started_at = None;
        self.batch_size = (self.batch_size * 2).min(MAX_BATCH_MESSAGES);
        if std::mem::take(&mut self.is_probing) {
            self.pending.extend(self.refused.drain(..));
        }
        self.table_bytes += bytes as u64;
    }

    /// Requeues a refused batch, to be written in smaller parts.
    pub fn split_batch(&mut self, messages: Vec<(Message<B>, HoldReason)>) {
        self.batch_size = messages.len().div_ceil(SPLIT_FACTOR);
        self.requeue(messages);
    }

    pub fn requeue(&mut self, messages: Vec<(Message<B>, HoldReason)>) {
        (self.started_at, self.is_probing) = (None, false);
        messages.into_iter().rev().for_each(|message| self.pending.push_front(message));
    }

    /// Keeps refused messages apart, so that a permanent error does not block the others.
    pub fn set_aside(&mut self, messages: Vec<(Message<B>, HoldReason)>, now: Instant) {
        (self.started_at, self.is_probing) = (None, false);
        self.refused.extend(messages);
        self.refused_at = Some(now);
    }

    /// Whether a message was refused recently.
    pub fn is_refusing(&self, now: Instant) -> bool {
        self.refused_at.is_some_and(|at| now < at + PROBE_INTERVAL * 3)
    }

    /// Removes the first matching message that is not in doubt.
    pub fn take_copy(&mut self, is_copy: impl Fn(&Message<B>) -> bool) -> Option<Message<B>> {
        let matches = |(old, reason): &(Message<B>, HoldReason)| {
            *reason != HoldReason::Unclear && !old.is_in_doubt && is_copy(old)
        };
        let pending = [&mut self.refused, &mut self.pending]
            .into_iter()
            .find_map(|pending| Some((pending.iter().position(&matches)?, pending)));
        pending.and_then(|(index, pending)| pending.remove(index)).map(|(message, _)| message)
    }
}
