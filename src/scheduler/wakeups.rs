//! The ordering keys whose held events must be looked up.

use std::collections::BTreeSet;
use std::time::Instant;

use crate::event::OrderingKey;

/// The limit for each of the two key lists of one command.
const MAX_COMMAND_KEYS: usize = 1_024;
/// Polling stops at this many committed keys, and further rechecks are dropped.
const MAX_PENDING_KEYS: usize = 4_096;

#[derive(Default)]
pub struct Wakeups {
    committed: BTreeSet<OrderingKey>,
    rechecks: BTreeSet<OrderingKey>,
    /// When the command in flight started. Only one runs at a time.
    pub started_at: Option<Instant>,
}

impl Wakeups {
    pub fn on_commit(&mut self, key: &OrderingKey) {
        self.committed.insert(key.clone());
    }

    /// Requests a lease of the key's due rows. Dropping a request is safe, because the periodic
    /// scan also finds due rows.
    pub fn recheck(&mut self, key: &OrderingKey) {
        if self.rechecks.len() < MAX_PENDING_KEYS {
            self.rechecks.insert(key.clone());
        }
    }

    pub fn is_behind(&self) -> bool {
        self.committed.len() >= MAX_PENDING_KEYS
    }

    /// Whether every commit has been followed by its wakeup.
    pub fn is_done(&self) -> bool {
        self.committed.is_empty() && self.started_at.is_none()
    }

    /// Takes the committed keys and the rechecks for the next command.
    pub fn begin(&mut self, may_lease: bool, now: Instant) -> Option<[Vec<OrderingKey>; 2]> {
        let has_work = !self.committed.is_empty() || may_lease && !self.rechecks.is_empty();
        if !has_work || self.started_at.is_some() {
            return None;
        }
        self.started_at = Some(now);
        let take = |keys: &mut BTreeSet<OrderingKey>| {
            std::iter::from_fn(|| keys.pop_first()).take(MAX_COMMAND_KEYS).collect()
        };
        let rechecks = if may_lease { take(&mut self.rechecks) } else { Vec::new() };
        Some([take(&mut self.committed), rechecks])
    }
}
