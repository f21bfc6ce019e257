//! The circuit breaker for event types, queues, targets and the database.

use std::time::{Duration, Instant};

use super::backoff::{Backoff, Jitter};

/// Closed while a dependency works. Once open, it allows one probe after each backoff delay.
///
/// The caller decides which failures trip the breaker, and supplies the time.
#[derive(Debug, Clone)]
pub struct CircuitBreaker {
    backoff: Backoff,
    jitter: Jitter,
    open: Option<Open>,
}

#[derive(Debug, Clone, Copy)]
struct Open {
    delay: Duration,
    probe_at: Instant,
}

impl CircuitBreaker {
    pub fn new(backoff: Backoff, jitter: Jitter) -> Self {
        Self { backoff, jitter, open: None }
    }

    pub fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// The current backoff delay without jitter, if open.
    pub fn delay(&self) -> Option<Duration> {
        self.open.map(|open| open.delay)
    }

    /// When the next probe is allowed, if open.
    pub fn probe_at(&self) -> Option<Instant> {
        self.open.map(|open| open.probe_at)
    }

    pub fn allows(&self, now: Instant) -> bool {
        self.open.is_none_or(|open| now >= open.probe_at)
    }

    /// Opens the breaker, or doubles its delay. The delay before jitter is at least `min_delay`.
    ///
    /// A failure before the next probe is ignored, because that request was already in flight.
    pub fn trip(&mut self, now: Instant, min_delay: Duration) {
        if self.allows(now) {
            let delay = self.backoff.after(self.delay()).max(min_delay);
            self.open = Some(Open { delay, probe_at: now + self.jitter.apply(delay) });
        }
    }

    pub fn reset(&mut self) {
        self.open = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_failed_probe_doubles_the_delay() {
        let (now, second) = (Instant::now(), Duration::from_secs(1));
        let mut breaker = CircuitBreaker::new(Backoff::new(second, 9 * second), Jitter::seeded(1));
        breaker.trip(now, Duration::ZERO);
        breaker.trip(now + second / 2, Duration::ZERO);
        assert!(!breaker.allows(now + second / 2) && breaker.allows(now + second));
        breaker.trip(now + second, Duration::ZERO);
        assert_eq!(breaker.delay(), Some(2 * second));
        breaker.reset();
        assert!(breaker.allows(now) && !breaker.is_open());
    }
}
