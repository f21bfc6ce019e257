//! Per-target state: waiting messages, ordering, rate limit and circuit breaker.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::time::{Duration, Instant};

use super::types::{Message, Order, Settings};
use crate::outbox::message::Outcome;
use crate::support::backoff::{Backoff, Jitter};
use crate::support::breaker::CircuitBreaker;

/// Maximum number of rows leased at once.
const MAX_PREFETCH: usize = 256;
/// The prefetch size adapts so that sending one leased batch takes a time within this range.
const PREFETCH_DURATION: (Duration, Duration) =
    (Duration::from_millis(500), Duration::from_secs(2));
/// How much unused rate allowance carries over, since the scheduler runs only periodically.
const RATE_LIMIT_BURST: Duration = Duration::from_millis(100);
/// Maximum number of messages queued per ordering key. More could not be sent within their leases.
pub(super) const MAX_FOLLOWERS: usize = 256;
/// Delay between probes of a suspended target.
pub(super) const TARGET_BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(100), Duration::from_secs(10));

pub(super) struct TargetQueue<B> {
    pub(super) settings: Settings,
    /// Sorted by lease expiry.
    pub(super) waiting: VecDeque<Message<B>>,
    /// Messages queued behind the active message of each ordering key.
    pub(super) followers: HashMap<String, VecDeque<Message<B>>>,
    /// The ids of admitted ordered messages whose rows have not been settled yet.
    pub(super) admitted: BTreeSet<i64>,
    pub(super) in_flight: usize,
    /// Whether the table is believed to have due messages.
    pub(super) has_due: bool,
    /// Whether the memory budget could not fit the next due message.
    pub(super) is_full: bool,
    /// The number of rows to lease next.
    prefetch: usize,
    pub(super) leased_at: Instant,
    /// Whether messages arrive faster than they are sent. New messages then go through the table,
    /// so that the oldest are sent first.
    pub(super) is_backlogged: bool,
    /// While the breaker is open, the target gets one message at a time.
    pub(super) breaker: CircuitBreaker,
    /// The earliest time that the rate limit, the breaker and `Retry-After` all allow.
    pub(super) next_request: Instant,
    pub(super) is_paused: bool,
}

impl<B> TargetQueue<B> {
    pub(super) fn new(settings: Settings, jitter: Jitter, now: Instant) -> Self {
        Self {
            settings,
            waiting: VecDeque::new(),
            followers: HashMap::new(),
            admitted: BTreeSet::new(),
            in_flight: 0,
            has_due: false,
            is_full: false,
            prefetch: 1,
            leased_at: now,
            is_backlogged: false,
            breaker: CircuitBreaker::new(TARGET_BACKOFF, jitter),
            next_request: now,
            // Assume a pause until the first scan reports the actual state.
            is_paused: true,
        }
    }

    /// The number of messages that may be sent now, in one request.
    pub(super) fn capacity(&self, now: Instant) -> usize {
        let max_requests = if self.breaker.is_open() { 1 } else { self.settings.max_requests };
        if self.is_paused || now < self.next_request || self.in_flight >= max_requests {
            return 0;
        }
        if self.breaker.is_open() { 1 } else { self.batch_size() }
    }

    fn batch_size(&self) -> usize {
        let rate_limit = self.settings.per_second.map_or(usize::MAX, |rate| rate as usize);
        self.settings.max_batch.min(rate_limit)
    }

    pub(super) fn wants_rows(&self, now: Instant) -> bool {
        let may_send = !self.is_paused && now >= self.next_request;
        self.has_due && !self.is_full && may_send && self.waiting.len() * 2 < self.prefetch
    }

    /// Returns how many rows to lease, based on how long the previous batch lasted.
    pub(super) fn lease(&mut self, now: Instant) -> usize {
        let lasted = now - self.leased_at;
        if lasted < PREFETCH_DURATION.0 {
            self.prefetch *= 2;
        } else if lasted > PREFETCH_DURATION.1 {
            self.prefetch /= 2;
        }
        self.prefetch = self.prefetch.clamp(self.batch_size(), MAX_PREFETCH);
        // Clear the flag before the query, which may miss rows written from now on.
        (self.leased_at, self.has_due) = (now, false);
        self.prefetch
    }

    /// Whether a request for the next message could outlast the message's lease.
    pub(super) fn is_late(&self, now: Instant) -> bool {
        let deadline = now + self.settings.timeout;
        self.waiting.front().is_some_and(|message| deadline > message.leased_until)
    }

    /// Removes a message that must go back to the table. Runs for suspended targets too, to free
    /// their memory.
    pub(super) fn pop_unsendable(&mut self, now: Instant) -> Option<Message<B>> {
        if self.is_paused || self.is_late(now) { self.waiting.pop_front() } else { None }
    }

    pub(super) fn enqueue(&mut self, message: Message<B>) {
        let is_before = |other: &Message<B>| other.leased_until <= message.leased_until;
        self.waiting.insert(self.waiting.partition_point(is_before), message);
    }

    /// Removes the messages for the next request, and charges them to the rate limit.
    pub(super) fn start_request(&mut self, count: usize, now: Instant) -> Vec<Message<B>> {
        let count = count.min(self.waiting.len());
        let messages: Vec<_> = self.waiting.drain(..count).collect();
        if let Some(per_second) = self.settings.per_second {
            let cost = Duration::from_secs(1) * messages.len() as u32 / per_second;
            let earliest = now.checked_sub(RATE_LIMIT_BURST).unwrap_or(now);
            self.next_request = self.next_request.max(earliest) + cost;
        }
        self.in_flight += usize::from(!messages.is_empty());
        messages
    }

    /// Postpones an ordered message and returns the messages queued behind it. Later messages with
    /// its ordering key are postponed as they are leased.
    pub(super) fn postpone(&mut self, Order { key, id, .. }: &Order) -> VecDeque<Message<B>> {
        let followers = self.followers.remove(key).unwrap_or_default();
        let orders = followers.iter().flat_map(|follower| &follower.order);
        for id in orders.map(|order| &order.id).chain([id]) {
            self.admitted.remove(id);
        }
        followers
    }

    /// Queues a message. Returns it instead if its predecessor is not in memory or the queue for
    /// its ordering key is full.
    pub(super) fn admit(&mut self, message: Message<B>) -> Option<Message<B>> {
        let Some(Order { key, id, predecessor }) = &message.order else {
            self.enqueue(message);
            return None;
        };
        if predecessor.is_some_and(|id| !self.admitted.contains(&id)) {
            return Some(message);
        }
        if let Some(followers) = self.followers.get_mut(key) {
            if followers.len() >= MAX_FOLLOWERS {
                return Some(message);
            }
            self.admitted.insert(*id);
            followers.push_back(message);
            return None;
        }
        self.admitted.insert(*id);
        self.followers.insert(key.clone(), VecDeque::new());
        self.enqueue(message);
        None
    }

    /// Lets the next message with this ordering key proceed.
    pub(super) fn release(&mut self, key: &str) {
        let mut followers = self.followers.remove(key).unwrap_or_default();
        if let Some(next) = followers.pop_front() {
            self.followers.insert(key.to_owned(), followers);
            self.enqueue(next);
        }
    }

    /// Records a completed request. A failed request counts once, however many messages it carried.
    pub(super) fn finish_request<'a>(
        &mut self,
        outcomes: impl Iterator<Item = &'a Outcome>,
        now: Instant,
    ) {
        self.in_flight -= 1;
        let mut longest_wait = None;
        for outcome in outcomes {
            match outcome {
                // A request that started before the last failure does not prove recovery.
                Outcome::Sent if now >= self.next_request => self.breaker.reset(),
                Outcome::Transient { wait, is_target_wide: true, .. } => {
                    longest_wait = longest_wait.max(Some(*wait));
                }
                _ => {}
            }
        }
        if let Some(wait) = longest_wait {
            self.fail(wait, now);
        }
    }

    /// Suspends the target. Concurrent requests that fail count as one failure.
    fn fail(&mut self, wait: Duration, now: Instant) {
        if !self.breaker.is_open() || self.in_flight == 0 {
            self.breaker.trip(now, Duration::ZERO);
        }
        // `wait` bypasses the breaker, because jitter must not shorten `Retry-After`.
        let probe_at = self.breaker.probe_at().unwrap_or(now);
        self.next_request = self.next_request.max(probe_at).max(now + wait);
    }
}
