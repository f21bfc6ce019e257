//! When a queue is polled.

use std::time::{Duration, Instant};

use crate::cmq::MAX_BATCH_MESSAGES;

/// Messages that one poll can bring.
pub const POLL_MESSAGES: usize = MAX_BATCH_MESSAGES;
/// Polls of one queue in the air at most.
const MAX_POLLS: usize = 32;
/// The number of events that the polls in flight for one queue may be expected to return.
const MAX_POLLED_EVENTS: usize = 2_048;
/// More polls than this are wanted of a queue that has more than it gives at once.
const BACKLOG_POLLS: usize = 4;
/// Shortest time between two polls of a queue that has nothing. It matters only where the queue
/// answers so at once instead of waiting for a message, for each poll is billed.
const EMPTY_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// First and longest pause after a poll that failed.
const FAILURE_PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(10));

/// A queue that has so many messages that are settled and not deleted is not polled. They come again, so more of it would
/// help nobody.
const MAX_UNDELETED: usize = 1_024;
/// A queue that has deleted nothing for so long, though it was told to, does not answer as it should.
const DELETE_PATIENCE: Duration = Duration::from_secs(5);
/// After this time it is not known any more: others may have deleted what it kept.
const DELETE_MEMORY: Duration = Duration::from_secs(60);

/// The state of one queue.
pub struct Queue {
    /// Polls in the air.
    pub polls: usize,
    /// Polls that there should be.
    wanted: usize,
    pub polled_at: Instant,
    /// No poll before.
    pub next_poll: Instant,
    /// The last pause, while polls fail.
    failing: Option<Duration>,
    pub paused: bool,
    /// Settled messages whose deletion is under way. Their bodies are gone.
    pub undeleted: usize,
    /// The first and the last time that it did not delete what it was told to, since it did.
    kept_at: Option<(Instant, Instant)>,
    /// Whether any poll has been answered.
    has_answered: bool,
    /// Its visibility time-out, once a message told it.
    pub visibility: Option<Duration>,
}

impl Queue {
    pub fn new(now: Instant) -> Self {
        Self {
            polls: 0,
            wanted: 1,
            polled_at: now,
            next_poll: now,
            failing: None,
            paused: false,
            undeleted: 0,
            kept_at: None,
            has_answered: false,
            visibility: None,
        }
    }

    pub fn wants_poll(&self, now: Instant) -> bool {
        let may_poll = !self.paused && self.undeleted < MAX_UNDELETED;
        may_poll && self.polls < self.wanted && now >= self.next_poll
    }

    /// Whether its last answers were full, most of them.
    pub fn has_backlog(&self) -> bool {
        self.wanted > BACKLOG_POLLS
    }

    /// Whether it cannot be polled, or deletes nothing. One poll that fails is chance.
    pub fn is_failing(&self, now: Instant) -> bool {
        let deletes_nothing = self.kept_at.is_some_and(|(first, last)| {
            last >= first + DELETE_PATIENCE && now < last + DELETE_MEMORY
        });
        let fails = self.failing.is_some_and(|pause| pause > FAILURE_PAUSES.0);
        !self.paused && (deletes_nothing || fails)
    }

    pub fn deleted(&mut self, count: usize) {
        self.undeleted -= count;
        if count > 0 {
            self.kept_at = None;
        }
    }

    /// It did not delete, and so many messages are given up.
    pub fn keeps(&mut self, given_up: usize, now: Instant) {
        self.undeleted -= given_up;
        let before = self.kept_at.filter(|(_, last)| now < *last + DELETE_MEMORY);
        self.kept_at = Some((before.map_or(now, |(first, _)| first), now));
    }

    /// Whether nothing is known of it yet.
    pub fn is_awaited(&self) -> bool {
        !self.paused && !self.has_answered
    }

    pub fn begin(&mut self, now: Instant) {
        self.polls += 1;
        self.polled_at = now;
    }

    /// A full answer means that there is more, so one poll more is wanted. Any other halves them,
    /// down to the one that waits for the next message.
    pub fn answered(&mut self, messages: usize) {
        self.polls -= 1;
        self.failing = None;
        // The first poll is answered at once, and says nothing of how soon the next will be.
        let is_first = !std::mem::replace(&mut self.has_answered, true);
        self.wanted = match messages {
            // Split messages yield more events per poll, so fewer polls fit in memory.
            POLL_MESSAGES.. => {
                (self.wanted + 1).min(MAX_POLLS).min(MAX_POLLED_EVENTS.div_ceil(messages))
            }
            _ => (self.wanted / 2).max(1),
        };
        if messages == 0 && !is_first {
            self.next_poll = self.next_poll.max(self.polled_at + EMPTY_POLL_INTERVAL);
        }
    }

    pub fn failed(&mut self, wait: Duration, now: Instant) {
        self.polls -= 1;
        self.wanted = 1;
        // Polls that fail together are one failure.
        if self.failing.is_some() && now < self.next_poll {
            self.next_poll = self.next_poll.max(now + wait);
            return;
        }
        let pause = self.failing.map_or(FAILURE_PAUSES.0, |last| last * 2).min(FAILURE_PAUSES.1);
        // What wants a long wait is no chance.
        let is_chance = wait <= FAILURE_PAUSES.0;
        self.failing = Some(if is_chance { pause } else { pause.max(FAILURE_PAUSES.0 * 2) });
        self.next_poll = now + pause.max(wait);
    }
}
