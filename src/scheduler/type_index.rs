//! Indexes the event types that need attention, so that idle types cost no scheduling time.

use std::collections::BTreeSet;
use std::time::Instant;

use super::type_queue::TypeQueue;

/// Above this many types with work, passes over all of them run once per tick, not once per input.
pub const MANY_TYPES: usize = 24;

#[derive(Default)]
pub struct TypeIndex {
    /// Types with waiting messages or a recent transaction.
    pub active: BTreeSet<usize>,
    /// Types with waiting messages.
    pub with_work: BTreeSet<usize>,
    /// Types that had due held rows at the last scan.
    pub due: Vec<usize>,
    /// Types that may be ready for a batch, ordered by the start of their last one. The first set
    /// has the types that have not finished a transaction yet. Entries are verified when used.
    pub candidates: [BTreeSet<(Instant, usize)>; 2],
}

impl TypeIndex {
    /// Must be called after any change that could make the type ready for a batch.
    pub fn update<B>(&mut self, event_type: usize, queue: &TypeQueue<B>) {
        if queue.has_work() {
            self.active.insert(event_type);
            self.with_work.insert(event_type);
            self.candidates[usize::from(queue.is_measured)].insert((queue.started_at, event_type));
        } else {
            self.with_work.remove(&event_type);
        }
    }

    /// Makes every type with work a candidate, because time alone can make a type ready.
    pub fn refresh<B>(&mut self, types: &[TypeQueue<B>]) {
        self.with_work.retain(|index| types[*index].has_work());
        for &index in &self.with_work {
            let TypeQueue { is_measured, started_at, .. } = types[index];
            self.candidates[usize::from(is_measured)].insert((started_at, index));
        }
    }
}
