//! Counts an event type's consecutive failures and trips its circuit breaker.

use std::time::{Duration, Instant};

use crate::support::backoff::{Backoff, Jitter};
use crate::support::breaker::CircuitBreaker;

/// Just below the one-second lock timeout, so that a timed-out lock wait counts as slow.
pub const SLOW_TRANSACTION: Duration = Duration::from_millis(900);
/// Consecutive failures that suspend a type. High enough to tolerate a few bad events.
const TRIP_THRESHOLD: u32 = 20;
/// A slow failure counts this many times, because it kept a connection from other types.
const SLOW_FAILURE_WEIGHT: u32 = 7;
const PROBE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(60));
/// Long enough for the messages held when the breaker tripped to reach the table.
const STALE_AFTER: Duration = Duration::from_secs(5);
/// A type is reported as blocked when its ordered events have only failed for this long.
const BLOCKED_AFTER: Duration = Duration::from_secs(60);

pub struct FailureTracker {
    /// When an ordered event first failed its guard since the type's last success.
    waiting_since: Option<Instant>,
    count: u32,
    breaker: CircuitBreaker,
}

impl FailureTracker {
    pub fn new(jitter: Jitter) -> Self {
        Self { waiting_since: None, count: 0, breaker: CircuitBreaker::new(PROBE_BACKOFF, jitter) }
    }

    pub fn is_clear(&self) -> bool {
        self.count == 0
    }

    /// Whether the weighted failure count exceeds the weight of one slow failure.
    pub fn is_recurring(&self) -> bool {
        self.count > SLOW_FAILURE_WEIGHT
    }

    /// Records a failed guard of an ordered event, which never trips the breaker.
    pub fn record_waiting(&mut self, now: Instant) {
        self.waiting_since.get_or_insert(now);
    }

    pub fn is_blocked(&self, now: Instant) -> bool {
        self.waiting_since.is_some_and(|since| now >= since + BLOCKED_AFTER)
    }

    pub fn is_tripped(&self) -> bool {
        self.breaker.is_open()
    }

    pub fn probe_at(&self) -> Option<Instant> {
        self.breaker.probe_at()
    }

    pub fn record(&mut self, took: Duration, now: Instant) {
        self.count += if took > SLOW_TRANSACTION { SLOW_FAILURE_WEIGHT } else { 1 };
        if self.count >= TRIP_THRESHOLD {
            self.trip(took, now);
        }
    }

    /// The backoff starts at `took` or more, so that slow probes do not monopolize a connection.
    pub fn trip(&mut self, took: Duration, now: Instant) {
        self.breaker.trip(now, if self.is_tripped() { Duration::ZERO } else { took });
    }

    pub fn reset(&mut self) {
        self.waiting_since = None;
        self.count = 0;
        self.breaker.reset();
    }

    /// Resets the breaker if a probe is long overdue.
    pub fn reset_if_stale(&mut self, now: Instant) {
        self.waiting_since.take_if(|since| now >= *since + STALE_AFTER);
        if self.probe_at().is_some_and(|at| now >= at + STALE_AFTER) {
            self.reset();
        }
    }
}
