use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

/// Retry delays that start at `initial` and double up to `max`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backoff {
    pub initial: Duration,
    pub max: Duration,
}

impl Backoff {
    pub const fn new(initial: Duration, max: Duration) -> Self {
        Self { initial, max }
    }

    /// The delay after `earlier_failures + 1` consecutive failures.
    pub fn nth(self, earlier_failures: u32) -> Duration {
        self.clamp(self.initial.saturating_mul(2u32.saturating_pow(earlier_failures)))
    }

    /// The delay that follows `previous`, or the initial delay.
    pub fn after(self, previous: Option<Duration>) -> Duration {
        self.clamp(previous.unwrap_or_default().saturating_mul(2))
    }

    /// Limits `delay` to the range of this backoff. `max` wins if it is below `initial`.
    pub fn clamp(self, delay: Duration) -> Duration {
        delay.max(self.initial).min(self.max)
    }
}

/// Randomizes delays, so that processes that failed together do not retry together.
#[derive(Debug, Clone)]
pub struct Jitter(SmallRng);

impl Jitter {
    pub fn random() -> Self {
        Self::seeded(rand::random())
    }

    /// A repeatable sequence, which keeps simulations deterministic.
    pub fn seeded(seed: u64) -> Self {
        Self(SmallRng::seed_from_u64(seed))
    }

    /// Shortens `delay` by up to 20%. Never lengthens it, so documented maximums hold.
    pub fn apply(&mut self, delay: Duration) -> Duration {
        delay - delay.mul_f64(self.0.random_range(0.0..0.2))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn delays_double_up_to_the_maximum() {
        let backoff = Backoff::new(SECOND, 5 * SECOND);
        assert_eq!([0, 1, 2, 3, u32::MAX].map(|n| backoff.nth(n).as_secs()), [1, 2, 4, 5, 5]);
        let previous = [None, Some(SECOND), Some(Duration::MAX)];
        assert_eq!(previous.map(|delay| backoff.after(delay).as_secs()), [1, 2, 5]);
    }

    #[test]
    fn jitter_spreads_delays_below_the_nominal_value() {
        let mut jitter = Jitter::seeded(1);
        let mut delays: Vec<_> = (0..1_000).map(|_| jitter.apply(SECOND).as_millis()).collect();
        delays.sort_unstable();
        assert!((800..810).contains(&delays[0]) && (990..=1_000).contains(&delays[999]));
    }
}
