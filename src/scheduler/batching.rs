//! Adapts an event type's batch size to the measured cost of its events.

use std::time::Duration;

/// Long enough to amortize the transaction overhead, short enough to keep latency low.
pub const TARGET_BATCH_TIME: Duration = Duration::from_millis(100);
/// Larger batches gain almost no throughput.
pub const MAX_BATCH_EVENTS: usize = 256;
/// Enough samples to ignore the first transactions of a process, which are unusually slow.
const COST_SAMPLES: usize = 8;

pub struct BatchSizer {
    size: usize,
    max_size: usize,
    /// Time per event in recent transactions. Zero means too short to measure.
    costs: [Duration; COST_SAMPLES],
}

impl BatchSizer {
    pub fn new(max_size: usize) -> Self {
        Self { size: 1, max_size, costs: [Duration::ZERO; COST_SAMPLES] }
    }

    pub fn size(&self) -> usize {
        self.size
    }

    /// The lowest recent time per event.
    pub fn event_cost(&self) -> Duration {
        self.costs.into_iter().min().unwrap_or_default()
    }

    pub fn record(&mut self, events: usize, took: Duration) {
        let is_measurable = took >= TARGET_BATCH_TIME / 2;
        self.costs.rotate_left(1);
        self.costs[COST_SAMPLES - 1] =
            if is_measurable { took / events as u32 } else { Duration::ZERO };
        // The cost per event never rises with the batch size, so extrapolating is safe. Growth is
        // still limited to doubling, because a small batch loses less work if an event hangs.
        let ideal =
            events as f64 * TARGET_BATCH_TIME.as_secs_f64() / took.as_secs_f64().max(f64::EPSILON);
        let min_size = if is_measurable { 1 } else { self.size };
        self.size = (ideal as usize).min(self.max_size).clamp(min_size, self.size * 2);
    }
}
