//! Decides when to poll a queue, and with how many concurrent requests.

use std::time::{Duration, Instant};

use crate::cmq::MAX_BATCH_MESSAGES;
use crate::support::backoff::{Backoff, Jitter};
use crate::support::breaker::CircuitBreaker;

pub const POLL_MESSAGES: usize = MAX_BATCH_MESSAGES;
const MAX_POLLS: usize = 32;
/// Limit on the events expected from one queue's concurrent polls.
const MAX_POLLED_EVENTS: usize = 2_048;
/// A queue whose poll concurrency has grown beyond this has a backlog.
const BACKLOG_POLLS: usize = 4;
/// Minimum interval between polls of an empty queue. Every poll is billed, so this limits the cost
/// when the queue responds at once instead of long-polling.
const EMPTY_POLL_INTERVAL: Duration = Duration::from_millis(200);
const POLL_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(10));

/// Polling stops at this many pending deletes, since further messages would only be redelivered.
const MAX_UNDELETED: usize = 1_024;
/// Deletes that keep failing for this long raise a health issue.
const DELETE_FAILURE_THRESHOLD: Duration = Duration::from_secs(5);
/// Older delete failures are ignored, because another instance may have deleted the messages.
const DELETE_FAILURE_TTL: Duration = Duration::from_secs(60);

pub struct Poller {
    /// Polls in flight.
    pub polls: usize,
    target_polls: usize,
    pub polled_at: Instant,
    pub next_poll: Instant,
    breaker: CircuitBreaker,
    pub paused: bool,
    /// Settled messages that are being deleted. They no longer count against the memory budget.
    pub undeleted: usize,
    /// The first and the latest delete failure since the last success.
    delete_failures: Option<(Instant, Instant)>,
    has_responded: bool,
    /// The visibility timeout, once a message has revealed it.
    pub visibility: Option<Duration>,
}

impl Poller {
    pub fn new(now: Instant, jitter: Jitter) -> Self {
        Self {
            polls: 0,
            target_polls: 1,
            polled_at: now,
            next_poll: now,
            breaker: CircuitBreaker::new(POLL_BACKOFF, jitter),
            paused: false,
            undeleted: 0,
            delete_failures: None,
            has_responded: false,
            visibility: None,
        }
    }

    pub fn wants_poll(&self, now: Instant) -> bool {
        let may_poll = !self.paused && self.undeleted < MAX_UNDELETED;
        may_poll && self.polls < self.target_polls && now >= self.next_poll
    }

    /// Whether recent responses were not full, so that one poll at a time is enough.
    pub fn is_caught_up(&self) -> bool {
        self.target_polls == 1
    }

    pub fn has_backlog(&self) -> bool {
        self.target_polls > BACKLOG_POLLS
    }

    /// Whether polls or deletes keep failing. A single transient poll failure does not count.
    pub fn is_failing(&self, now: Instant) -> bool {
        let deletes_fail = self.delete_failures.is_some_and(|(first, last)| {
            last >= first + DELETE_FAILURE_THRESHOLD && now < last + DELETE_FAILURE_TTL
        });
        let polls_fail = self.breaker.delay().is_some_and(|delay| delay > POLL_BACKOFF.initial);
        !self.paused && (deletes_fail || polls_fail)
    }

    pub fn deleted(&mut self, count: usize) {
        self.undeleted -= count;
        if count > 0 {
            self.delete_failures = None;
        }
    }

    pub fn on_delete_failed(&mut self, abandoned: usize, now: Instant) {
        self.undeleted -= abandoned;
        let before = self.delete_failures.filter(|(_, last)| now < *last + DELETE_FAILURE_TTL);
        self.delete_failures = Some((before.map_or(now, |(first, _)| first), now));
    }

    pub fn is_starting(&self) -> bool {
        !self.paused && !self.has_responded
    }

    pub fn begin(&mut self, now: Instant) {
        self.polls += 1;
        self.polled_at = now;
    }

    /// Adds one concurrent poll after a full response. Otherwise halves the concurrency.
    pub fn on_response(&mut self, messages: usize) {
        self.polls -= 1;
        self.breaker.reset();
        // The first poll is not a long poll, so an immediate empty response is expected.
        let is_first = !std::mem::replace(&mut self.has_responded, true);
        self.target_polls = match messages {
            // Split messages yield more events per poll, so fewer polls fit in memory.
            POLL_MESSAGES.. => {
                (self.target_polls + 1).min(MAX_POLLS).min(MAX_POLLED_EVENTS.div_ceil(messages))
            }
            _ => (self.target_polls / 2).max(1),
        };
        if messages == 0 && !is_first {
            self.next_poll = self.next_poll.max(self.polled_at + EMPTY_POLL_INTERVAL);
        }
    }

    pub fn failed(&mut self, wait: Duration, now: Instant) {
        self.polls -= 1;
        self.target_polls = 1;
        // Concurrent polls that fail together count as one failure.
        if !self.breaker.is_open() || now >= self.next_poll {
            // An error that demands a long wait skips the first backoff step, so that
            // `is_failing` reports it at once.
            let steps = u32::from(wait > POLL_BACKOFF.initial);
            self.breaker.trip(now, POLL_BACKOFF.nth(steps));
            self.next_poll = self.breaker.probe_at().unwrap_or(now);
        }
        self.next_poll = self.next_poll.max(now + wait);
    }
}
