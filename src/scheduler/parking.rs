//! What is on its way into the table of parked messages.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::face::{Message, Source};
use crate::outcome::{HoldReason, NextTry, SUSPECT_DELIVERIES};

/// Messages in one set at most.
const MAX_SET: usize = 256;
/// Bytes in one set at most, or one message.
const MAX_SET_BYTES: usize = 4 << 20;
/// So long the first message of a set waits for others, for a set costs little more than one.
const GATHERING_TIME: Duration = Duration::from_millis(50);
/// A set that was refused is divided into so many.
const DIVISOR: usize = 4;
/// Between two tries of messages that could not be stored.
const REFUSED_PAUSE: Duration = Duration::from_secs(1);

/// The state of parking. One set is parked at a time.
pub struct Parking<B> {
    pile: VecDeque<(Message<B>, HoldReason)>,
    /// When the next set begins, even if it is not full.
    due: Instant,
    /// When the set that is on its way began.
    pub began_at: Option<Instant>,
    /// Messages that the next set may have. Few after one was refused, to find out which is to blame.
    set_size: usize,
    /// Bytes in the table, as last seen, with what was added since.
    pub table_bytes: u64,
    max_table_bytes: u64,
    /// What could not be stored alone. One of them is tried now and then; if it works the others follow.
    refused: VecDeque<(Message<B>, HoldReason)>,
    /// Whether the set that is running is such a try.
    is_probing: bool,
    refused_at: Option<Instant>,
}

impl<B> Parking<B> {
    pub fn new(max_table_bytes: u64, now: Instant) -> Self {
        Self {
            pile: VecDeque::new(),
            due: now,
            began_at: None,
            set_size: MAX_SET,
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

    /// Nothing will be held later any more: what waits goes into the table however full that is.
    pub fn lift_limit(&mut self) {
        self.max_table_bytes = u64::MAX;
    }

    pub fn len(&self) -> usize {
        self.pile.len() + self.refused.len()
    }

    /// Whether a queue brings what the table has no room for.
    pub fn blocks(&self, queue: usize) -> bool {
        let is_from =
            |(message, _): &(Message<B>, HoldReason)| message.source == Source::Queue(queue);
        self.is_full() && self.pile.iter().any(is_from)
    }

    /// Whether so much waits that what comes from a queue now would be brought again before it is stored.
    pub fn is_behind(&self) -> bool {
        self.pile.len() >= MAX_SET && !self.is_full()
    }

    /// Lets a message wait for the next set. Somebody has seen what became of it, unless it is a
    /// suspect, or a row that was taken and not tried.
    pub fn push(&mut self, mut message: Message<B>, reason: HoldReason, now: Instant) {
        let is_untried = reason.next_try() == NextTry::AtOnce;
        message.deliveries = match message.source {
            // However often others had received it, it has tries left, and the first of them with others: where a process was
            // killed for another reason, as mostly, all that it had is suspect.
            Source::Queue(_) if reason == HoldReason::Suspect => SUSPECT_DELIVERIES - 2,
            Source::Table if is_untried => message.deliveries.saturating_sub(1),
            _ => 0,
        };
        if self.pile.is_empty() {
            self.due = now + GATHERING_TIME;
        }
        self.pile.push_back((message, reason));
    }

    /// Takes out the next set if it is time for it. While the table is full, what is in it already can be
    /// renewed.
    pub fn next_set(&mut self, now: Instant) -> Option<Vec<(Message<B>, HoldReason)>> {
        let is_time = self.refused_at.is_some_and(|at| now >= at + REFUSED_PAUSE);
        let may_probe = is_time && self.began_at.is_none() && !self.is_full();
        if may_probe && let Some(message) = self.refused.pop_front() {
            (self.began_at, self.is_probing, self.refused_at) = (Some(now), true, Some(now));
            return Some(vec![message]);
        }
        let is_due = self.pile.len() >= self.set_size || (!self.pile.is_empty() && now >= self.due);
        if self.began_at.is_some() || !is_due {
            return None;
        }
        let storable = if self.is_full() { self.bring_rows_forward() } else { self.pile.len() };
        if storable == 0 {
            return None;
        }
        self.began_at = Some(now);
        let mut bytes = 0;
        let fits = |(message, _): &&(Message<B>, HoldReason)| {
            bytes += message.bytes;
            bytes <= MAX_SET_BYTES
        };
        let set = self.pile.iter().take(self.set_size.min(storable)).take_while(fits);
        let count = set.count().max(1);
        Some(self.pile.drain(..count).collect())
    }

    /// Returns how many there are.
    fn bring_rows_forward(&mut self) -> usize {
        let is_new = |(message, _): &(Message<B>, HoldReason)| message.source != Source::Table;
        self.pile.make_contiguous().sort_by_key(is_new);
        self.pile.iter().take_while(|one| !is_new(one)).count()
    }

    /// A set is in the table.
    pub fn succeed(&mut self, bytes: usize) {
        self.began_at = None;
        self.set_size = (self.set_size * 2).min(MAX_SET);
        if std::mem::take(&mut self.is_probing) {
            self.pile.extend(self.refused.drain(..));
        }
        self.table_bytes += bytes as u64;
    }

    /// A set could not be stored. Smaller ones find out which message is to blame.
    pub fn divide(&mut self, messages: Vec<(Message<B>, HoldReason)>) {
        self.set_size = messages.len().div_ceil(DIVISOR);
        self.put_back(messages);
    }

    /// A set comes back to be tried again.
    pub fn put_back(&mut self, messages: Vec<(Message<B>, HoldReason)>) {
        (self.began_at, self.is_probing) = (None, false);
        messages.into_iter().rev().for_each(|message| self.pile.push_front(message));
    }

    /// A single message could not be stored: a lock may go, but not what is wrong with the message.
    pub fn set_aside(&mut self, messages: Vec<(Message<B>, HoldReason)>, now: Instant) {
        (self.began_at, self.is_probing) = (None, false);
        self.refused.extend(messages);
        self.refused_at = Some(now);
    }

    /// Whether a message cannot be stored.
    pub fn is_refusing(&self, now: Instant) -> bool {
        self.refused_at.is_some_and(|at| now < at + REFUSED_PAUSE * 3)
    }

    /// Takes out the message that `is_copy` means, but none that may have taken effect.
    pub fn take_copy(&mut self, is_copy: impl Fn(&Message<B>) -> bool) -> Option<Message<B>> {
        let is_meant = |(old, reason): &(Message<B>, HoldReason)| {
            *reason != HoldReason::Unclear && !old.is_doubtful && is_copy(old)
        };
        let pile = [&mut self.refused, &mut self.pile]
            .into_iter()
            .find_map(|pile| Some((pile.iter().position(&is_meant)?, pile)));
        pile.and_then(|(place, pile)| pile.remove(place)).map(|(message, _)| message)
    }
}
