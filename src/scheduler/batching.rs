//! Adapts an event type's batch size to the measured cost of its events.

use std::time::Duration;

use super::types::Message;

/// Long enough to amortize the transaction overhead, short enough to keep latency low.
pub const TARGET_BATCH_TIME: Duration = Duration::from_millis(100);
/// Larger batches gain almost no throughput.
pub const MAX_BATCH_EVENTS: usize = 256;
/// Enough samples to ignore the first transactions of a process, which are unusually slow.
const COST_SAMPLES: usize = 8;

/// A batch of one event may exceed this limit.
const MAX_BATCH_BYTES: usize = 4 << 20;
/// A failed batch is split into this many parts.
pub const SPLIT_FACTOR: usize = 4;

/// Collects messages up to the limits of one batch.
pub struct BatchBuilder<B> {
    pub messages: Vec<Message<B>>,
    bytes: usize,
    max_len: usize,
}

impl<B> BatchBuilder<B> {
    pub fn new(max_len: usize) -> Self {
        Self { messages: Vec::new(), bytes: 0, max_len }
    }

    pub fn is_full(&self) -> bool {
        self.messages.len() >= self.max_len
    }

    pub fn fits(&self, message: &Message<B>) -> bool {
        self.messages.is_empty() || !self.is_full() && self.bytes + message.bytes <= MAX_BATCH_BYTES
    }

    pub fn push(&mut self, message: Message<B>) {
        self.bytes += message.bytes;
        self.messages.push(message);
    }
}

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

    /// Replaces the first size, which is one event.
    pub fn start_at(&mut self, size: usize) {
        self.size = size.min(self.max_size);
    }

    pub fn size(&self) -> usize {
        self.size
    }

    /// The lowest recent time per event.
    pub fn event_cost(&self) -> Duration {
        self.costs.into_iter().min().unwrap_or_default()
    }

    /// With `grow_fast`, the size may more than double. Hundreds of busy types would otherwise spend
    /// most of their transactions on warming up.
    pub fn record(&mut self, events: usize, took: Duration, grow_fast: bool) {
        let is_measurable = took >= TARGET_BATCH_TIME / 2;
        self.costs.rotate_left(1);
        self.costs[COST_SAMPLES - 1] =
            if is_measurable { took / events as u32 } else { Duration::ZERO };
        // The cost per event never rises with the batch size, so extrapolating is safe. Growth is
        // still limited to doubling, because a small batch loses less work if an event hangs.
        let ideal =
            events as f64 * TARGET_BATCH_TIME.as_secs_f64() / took.as_secs_f64().max(f64::EPSILON);
        let min_size = if is_measurable { 1 } else { self.size };
        let max_size = if grow_fast { self.max_size } else { self.size * 2 };
        self.size = (ideal as usize).min(self.max_size).clamp(min_size, max_size);
    }
}
