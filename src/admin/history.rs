//! The last hour of queue activity, for charts and trends. The history samples the metrics
//! periodically, so it adds no cost per event.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use crate::telemetry::QueueCounts;

pub const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
const SAMPLES_PER_MINUTE: usize = 6;
pub const MINUTES: usize = 60;
/// A queue whose oldest message is younger than this is keeping up, regardless of the trend.
const RECENT_SECONDS: f64 = 30.0;

type Sample = (Instant, QueueCounts);

/// Samples of one queue, newest last.
#[derive(Debug, Clone, Default)]
pub struct History(VecDeque<Sample>);

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Trend {
    /// There are too few samples.
    Unknown,
    /// No poll of the queue succeeded in the last minute.
    Unpolled,
    /// The queue was empty within the last minute, or its messages are recent.
    KeepsUp,
    /// The backlog is shrinking. Holds the estimated time until it is cleared.
    CatchesUp(Duration),
    /// The backlog is not shrinking. Holds the estimated time until messages expire.
    FallsBehind(Duration),
}

impl History {
    pub fn add(&mut self, at: Instant, counts: QueueCounts) {
        self.0.push_back((at, counts));
        if self.0.len() > MINUTES * SAMPLES_PER_MINUTE + 1 {
            self.0.pop_front();
        }
    }

    pub fn newest(&self) -> QueueCounts {
        self.0.back().map_or_else(QueueCounts::default, |(_, counts)| *counts)
    }

    /// Per-second rates for each minute, oldest first. The first may cover less than a minute.
    pub fn rates(&self, counter: impl Fn(&QueueCounts) -> u64) -> Vec<f64> {
        let mut newest_first: Vec<_> = self.0.iter().rev().step_by(SAMPLES_PER_MINUTE).collect();
        if self.0.len() % SAMPLES_PER_MINUTE != 1 {
            newest_first.extend(self.0.front());
        }
        let rate = |pair: &[&Sample]| rate_between(*pair[0], *pair[1], &counter);
        let mut rates: Vec<f64> = newest_first.windows(2).map(rate).collect();
        rates.reverse();
        rates
    }

    /// The per-second rate over the last minute, or since startup if that is shorter.
    pub fn rate(&self, counter: impl Fn(&QueueCounts) -> u64) -> f64 {
        self.last_minute().map_or(0.0, |(newest, before)| rate_between(newest, before, &counter))
    }

    /// The highest per-second rate over any one-minute window.
    pub fn highest_rate(&self, counter: impl Fn(&QueueCounts) -> u64) -> f64 {
        let minute = SAMPLES_PER_MINUTE.min(self.0.len().saturating_sub(1));
        let pairs = self.0.iter().zip(self.0.iter().skip(minute));
        pairs.map(|(before, after)| rate_between(*after, *before, &counter)).fold(0.0, f64::max)
    }

    fn last_minute(&self) -> Option<(Sample, Sample)> {
        let newest = *self.0.back()?;
        let before = self.0.iter().rev().nth(SAMPLES_PER_MINUTE).or(self.0.front())?;
        Some((newest, *before))
    }

    /// `limit` is the age at which the queue expires a message.
    pub fn trend(&self, limit: Duration) -> Trend {
        let Some(((end, now), (start, before))) = self.last_minute() else { return Trend::Unknown };
        let seconds = end.duration_since(start).as_secs_f64();
        if now.polls == before.polls {
            return if self.0.len() > SAMPLES_PER_MINUTE {
                Trend::Unpolled
            } else {
                Trend::Unknown
            };
        }
        let age = now.oldest_age as f64;
        if now.empty_polls > before.empty_polls || age < RECENT_SECONDS || seconds < 1.0 {
            return Trend::KeepsUp;
        }
        let growth = (now.oldest_age - before.oldest_age) as f64 / seconds;
        let after = |seconds: f64| Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX);
        if growth < 0.0 {
            Trend::CatchesUp(after(age / -growth))
        } else {
            Trend::FallsBehind(after((limit.as_secs_f64() - age).max(0.0) / growth.max(1e-9)))
        }
    }
}

fn rate_between(
    (end, now): Sample,
    (start, before): Sample,
    counter: &impl Fn(&QueueCounts) -> u64,
) -> f64 {
    let seconds = end.duration_since(start).as_secs_f64().max(1.0);
    counter(&now).saturating_sub(counter(&before)) as f64 / seconds
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(samples: impl IntoIterator<Item = QueueCounts>) -> History {
        let (mut history, mut at) = (History::default(), Instant::now());
        for counts in samples {
            history.add(at, counts);
            at += SAMPLE_INTERVAL;
        }
        history
    }

    #[test]
    fn rates_are_averaged_per_minute() {
        let counts = |n: u64| QueueCounts { received: n * 100, ..QueueCounts::default() };
        let history = history((0..=12).map(counts));
        assert_eq!(history.rates(|counts| counts.received), [10.0, 10.0]);
        assert_eq!(history.rate(|counts| counts.received), 10.0);
        let short = super::tests::history((0..4).map(counts));
        assert_eq!(short.rates(|counts| counts.received), [10.0]);
        let burst = (0..=30).map(|n| counts(if n < 15 { 0 } else { 6 }));
        assert_eq!(super::tests::history(burst).highest_rate(|counts| counts.received), 10.0);
        let long = super::tests::history((0..1_000).map(counts));
        assert_eq!(long.rates(|counts| counts.received).len(), MINUTES);
    }

    #[test]
    fn the_trend_follows_the_age_of_the_oldest_message() {
        let limit = Duration::from_secs(3_600);
        let minutes = |minutes: u64| Duration::from_secs(60 * minutes);
        for (case, first, last, empty, expected) in [
            ("fresh", 1, 5, 0, Trend::KeepsUp),
            ("empty in between", 900, 900, 1, Trend::KeepsUp),
            ("age falls by 2 s per second", 720, 600, 0, Trend::CatchesUp(minutes(5))),
            ("age grows by 1 s per second", 540, 600, 0, Trend::FallsBehind(minutes(50))),
        ] {
            let counts = |n: i64| QueueCounts {
                polls: n as u64,
                empty_polls: if n == 6 { empty } else { 0 },
                oldest_age: first + (last - first) * n / 6,
                ..QueueCounts::default()
            };
            assert_eq!(history((0..=6).map(counts)).trend(limit), expected, "{case}");
        }
        let unpolled = history([QueueCounts::default(); 7]);
        assert_eq!(unpolled.trend(limit), Trend::Unpolled);
        assert_eq!(History::default().trend(limit), Trend::Unknown);
    }
}
