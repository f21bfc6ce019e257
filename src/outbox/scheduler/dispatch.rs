//! Chooses the next command across all targets, and handles completions.

use std::collections::{HashSet, VecDeque};
use std::time::{Duration, Instant};

use super::target_queue::TargetQueue;
use super::types::{Command, Disposition, Input, Leased, Message, Settings};
use crate::outbox::message::Outcome;
use crate::store::MAX_SETTLED;
use crate::support::backoff::{Backoff, Jitter};

const SCAN_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between full scans. Other scans cover only messages that became due recently.
const FULL_SCAN_INTERVAL: Duration = Duration::from_secs(30);
const FULL_SCAN_RETRY_DELAY: Duration = Duration::from_secs(5);
/// Delay before the next query after a database error.
pub(super) const DATABASE_RETRY_DELAY: Duration = Duration::from_secs(1);
/// A target is backlogged when due rows wait longer than this.
const MAX_LAG: Duration = Duration::from_secs(1);
/// A target is also backlogged when its next message has less than this much lease time to spare.
pub(super) const LEASE_MARGIN: Duration = Duration::from_secs(3);
/// Results are batched for this long, because a transaction costs much more than an extra row.
pub(super) const SETTLE_INTERVAL: Duration = Duration::from_millis(100);
/// Delay between attempts to send one message. Not jittered, so that messages that failed together
/// can be updated by one statement.
const MESSAGE_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(600));
/// A message whose predecessor is not in memory waits for as long as its own age, clamped to this
/// range. The wait ends early once the predecessor is sent.
pub(super) const ORDER_BACKOFF: Backoff =
    Backoff::new(Duration::from_secs(1), Duration::from_secs(600));

pub struct RelayScheduler<B> {
    pub(super) targets: Vec<TargetQueue<B>>,
    to_settle: VecDeque<(usize, Message<B>, Disposition)>,
    pauses: Vec<(usize, String)>,
    /// Whether a `Lease` or `Settle` command is running. If they overlapped, `Settle` could release
    /// rows that were just leased.
    is_writing: bool,
    /// Whether the last write was `Settle`. If so, `Lease` goes next, to avoid starvation.
    has_settled: bool,
    /// Only urgent results are settled before this time.
    next_settle: Instant,
    is_scanning: bool,
    next_scan: Instant,
    next_full_scan: Instant,
    /// No query starts before this time.
    next_query: Instant,
    is_draining: bool,
    /// A message becomes a dead letter once its backoff delays add up to this duration.
    give_up_after: Duration,
}

impl<B> RelayScheduler<B> {
    pub fn new(
        targets: Vec<Settings>,
        give_up_after: Duration,
        jitter: &Jitter,
        now: Instant,
    ) -> Self {
        let target = |settings| TargetQueue::new(settings, jitter.clone(), now);
        Self {
            targets: targets.into_iter().map(target).collect(),
            to_settle: VecDeque::new(),
            pauses: Vec::new(),
            is_writing: false,
            has_settled: false,
            next_settle: now,
            is_scanning: false,
            next_scan: now,
            next_full_scan: now,
            next_query: now,
            is_draining: false,
            give_up_after,
        }
    }

    pub fn is_suspended(&self, target: usize) -> bool {
        self.targets[target].breaker.is_open()
    }

    /// Whether new messages for the target should come straight to the relay.
    pub fn keeps_up(&self, target: usize) -> bool {
        let target = &self.targets[target];
        !target.is_backlogged && !target.is_paused && !target.breaker.is_open()
    }

    /// Whether all requests have completed and all results are written.
    pub fn is_idle(&self) -> bool {
        let in_flight: usize = self.targets.iter().map(|target| target.in_flight).sum();
        in_flight == 0 && self.to_settle.is_empty() && !self.is_writing
    }

    pub fn handle(&mut self, now: Instant, input: Input<B>) {
        match input {
            Input::Committed { target, messages } => {
                messages.into_iter().for_each(|message| self.targets[target].enqueue(message));
                if self.is_draining {
                    self.release_all();
                }
            }
            Input::Written { target } => self.targets[target].has_due = true,
            Input::Scanned { found } => self.on_scanned(found, now),
            Input::Leased { target, leased } => {
                self.is_writing = false;
                match leased {
                    None => {
                        self.targets[target].has_due = true;
                        self.next_query = now + DATABASE_RETRY_DELAY;
                    }
                    Some(Leased { messages, has_more, is_full }) => {
                        let queue = &mut self.targets[target];
                        queue.has_due |= has_more;
                        (queue.is_full, queue.is_backlogged) = (is_full, has_more);
                        self.on_leased(target, messages);
                    }
                }
            }
            Input::Attempted { target, messages } => {
                self.targets[target]
                    .finish_request(messages.iter().map(|(_, outcome)| outcome), now);
                for (message, outcome) in messages {
                    self.on_attempted(target, message, outcome);
                }
            }
            Input::Settled { messages, succeeded } => self.on_settled(messages, succeeded, now),
            Input::Drain => {
                self.is_draining = true;
                self.release_all();
            }
        }
    }

    /// Returns the next command. Call repeatedly until it returns `None`.
    pub fn next(&mut self, now: Instant) -> Option<Command<B>> {
        if let Some((target, reason)) = self.pauses.pop() {
            return Some(Command::Pause { target, reason });
        }
        self.send(now).or_else(|| {
            if now < self.next_query {
                return None;
            }
            let first = if self.has_settled { self.lease(now) } else { None };
            first
                .or_else(|| self.settle(now))
                .or_else(|| self.scan(now))
                .or_else(|| self.lease(now))
        })
    }

    fn send(&mut self, now: Instant) -> Option<Command<B>> {
        if self.is_draining {
            return None;
        }
        for index in 0..self.targets.len() {
            while let Some(late) = self.targets[index].pop_unsendable(now) {
                self.finish_message(index, late, Disposition::Retry(Duration::ZERO, None));
            }
            let target = &mut self.targets[index];
            target.is_backlogged |= target.is_late(now + LEASE_MARGIN)
                || (target.has_due && now >= target.leased_at + MAX_LAG);
            let messages = target.start_request(target.capacity(now), now);
            if !messages.is_empty() {
                return Some(Command::Send { target: index, messages });
            }
        }
        None
    }

    fn settle(&mut self, now: Instant) -> Option<Command<B>> {
        // Write an ordered message's result at once: later messages may be waiting for it.
        let is_ordered = self.to_settle.front()?.1.order.is_some();
        let is_urgent = self.is_draining || is_ordered || self.to_settle.len() >= MAX_SETTLED;
        if self.is_writing || (now < self.next_settle && !is_urgent) {
            return None;
        }
        (self.is_writing, self.has_settled) = (true, true);
        self.next_settle = now + SETTLE_INTERVAL;
        let count = self.to_settle.len().min(MAX_SETTLED);
        let messages: Vec<_> = self.to_settle.drain(..count).collect();
        // These keys have a failed message, whose backoff must not be cut short.
        let backing_off: HashSet<(usize, &str)> = messages
            .iter()
            .filter(|(.., disposition)| matches!(disposition, Disposition::Retry(_, Some(_))))
            .filter_map(|(target, message, _)| {
                Some((*target, message.order.as_ref()?.key.as_str()))
            })
            .collect();
        let free = messages.iter().filter_map(|(target, message, disposition)| {
            let key = &message.order.as_ref()?.key;
            let queue = &self.targets[*target];
            let unblocks_key = match disposition {
                Disposition::Sent => true,
                Disposition::Dead(_) => !queue.settings.stops_at_dead,
                Disposition::Retry(..) => false,
            };
            let is_free = unblocks_key
                && !queue.followers.contains_key(key)
                && !backing_off.contains(&(*target, key.as_str()));
            is_free.then(|| (*target, key.clone()))
        });
        Some(Command::Settle { free: free.collect(), messages })
    }

    fn scan(&mut self, now: Instant) -> Option<Command<B>> {
        if self.is_scanning || self.is_draining || now < self.next_scan {
            return None;
        }
        (self.is_scanning, self.next_scan) = (true, now + SCAN_INTERVAL);
        let full = now >= self.next_full_scan;
        if full {
            self.next_full_scan = now + FULL_SCAN_INTERVAL;
        }
        Some(Command::Scan { full })
    }

    /// Leases rows for the target that was served least recently.
    fn lease(&mut self, now: Instant) -> Option<Command<B>> {
        if self.is_writing || self.is_draining {
            return None;
        }
        let targets = self.targets.iter_mut().enumerate();
        let (index, target) = targets
            .filter(|(_, target)| target.wants_rows(now))
            .min_by_key(|(_, target)| target.leased_at)?;
        (self.is_writing, self.has_settled) = (true, false);
        Some(Command::Lease { target: index, count: target.lease(now) })
    }

    fn on_leased(&mut self, target: usize, messages: Vec<Message<B>>) {
        for message in messages {
            if let Some(early) = self.targets[target].admit(message) {
                // Whole seconds let one statement update many rows.
                let age = Duration::from_secs(early.age.as_secs());
                let delay = ORDER_BACKOFF.clamp(age);
                self.to_settle.push_back((target, early, Disposition::Retry(delay, None)));
            }
        }
        if self.is_draining {
            self.release_all();
        }
    }

    fn on_scanned(&mut self, found: Option<(Vec<usize>, Vec<usize>)>, now: Instant) {
        self.is_scanning = false;
        let Some((due, paused)) = found else {
            // The scan failed, so a full scan is needed. Wait first, in case it timed out.
            self.next_full_scan = now + FULL_SCAN_RETRY_DELAY;
            self.next_query = now + DATABASE_RETRY_DELAY;
            return;
        };
        for (index, target) in self.targets.iter_mut().enumerate() {
            target.has_due |= due.contains(&index);
            target.is_full = false;
            let was_paused = std::mem::replace(&mut target.is_paused, paused.contains(&index));
            if was_paused && !target.is_paused {
                // Resuming a target overrides an earlier `Retry-After`.
                target.next_request = now;
            }
        }
    }

    fn on_attempted(&mut self, target: usize, message: Message<B>, outcome: Outcome) {
        let disposition = match outcome {
            Outcome::Sent => Disposition::Sent,
            Outcome::Permanent(reason) => Disposition::Dead(reason),
            Outcome::Transient { reason, wait, is_target_wide } => {
                // A target-wide delay is tracked on the target, where an operator can cancel it.
                let own_wait = if is_target_wide { Duration::ZERO } else { wait };
                let failed_for: Duration =
                    (0..message.attempts).map(|n| MESSAGE_BACKOFF.nth(n)).sum();
                if failed_for >= self.give_up_after {
                    Disposition::Dead(reason)
                } else {
                    Disposition::Retry(
                        MESSAGE_BACKOFF.nth(message.attempts).max(own_wait),
                        Some(reason),
                    )
                }
            }
            Outcome::Gone(reason) => {
                if !std::mem::replace(&mut self.targets[target].is_paused, true) {
                    self.pauses.push((target, reason.clone()));
                }
                Disposition::Retry(MESSAGE_BACKOFF.initial, Some(reason))
            }
        };
        self.finish_message(target, message, disposition);
    }

    /// Queues the message's row update, and releases or postpones its followers.
    fn finish_message(&mut self, target: usize, message: Message<B>, disposition: Disposition) {
        let queue = &mut self.targets[target];
        if let Some(order) = &message.order {
            let delay = match &disposition {
                Disposition::Retry(delay, _) => Some(*delay),
                Disposition::Dead(_) if queue.settings.stops_at_dead => Some(ORDER_BACKOFF.initial),
                Disposition::Sent | Disposition::Dead(_) => None,
            };
            match delay {
                None => queue.release(&order.key),
                Some(delay) => {
                    let followers = queue.postpone(order);
                    let wait = |follower| (target, follower, Disposition::Retry(delay, None));
                    // Settle the message first, or a follower could become due before it.
                    self.to_settle.push_back((target, message, disposition));
                    self.to_settle.extend(followers.into_iter().map(wait));
                    return;
                }
            }
        }
        self.to_settle.push_back((target, message, disposition));
    }

    fn on_settled(
        &mut self,
        messages: Vec<(usize, Message<B>, Disposition)>,
        succeeded: bool,
        now: Instant,
    ) {
        self.is_writing = false;
        if !succeeded {
            self.next_query = now + DATABASE_RETRY_DELAY;
            // Settle before leasing again, or sent messages could be leased a second time.
            self.has_settled = false;
            messages.into_iter().rev().for_each(|message| self.to_settle.push_front(message));
            return;
        }
        for (target, message, disposition) in messages {
            let target = &mut self.targets[target];
            target.is_full = false;
            target.has_due |= match disposition {
                Disposition::Retry(delay, _) => delay.is_zero(),
                // The message's followers may have become due.
                Disposition::Sent | Disposition::Dead(_) => message.order.is_some(),
            };
            if let Some(order) = message.order {
                target.admitted.remove(&order.id);
            }
        }
    }

    /// Releases all waiting messages, so that other instances can lease them immediately.
    fn release_all(&mut self) {
        for (index, target) in self.targets.iter_mut().enumerate() {
            let followers = target.followers.values_mut().flat_map(|followers| followers.drain(..));
            let waiting = target.waiting.drain(..).chain(followers);
            let free = |message| (index, message, Disposition::Retry(Duration::ZERO, None));
            self.to_settle.extend(waiting.map(free));
        }
    }
}
