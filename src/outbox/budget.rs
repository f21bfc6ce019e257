//! Limits the memory used by messages that are waiting to be sent.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::target::Target;

/// Memory limit for pending messages, across all targets.
const MAX_MEMORY_KIB: usize = 64 << 10;
/// Minimum budget per target.
const MIN_BUDGET_KIB: usize = 2 << 10;

/// Memory reserved for one message, released on drop.
pub type MemoryPermit = OwnedSemaphorePermit;

/// A separate memory budget per target, so that a slow target cannot starve others. Cheap to clone.
#[derive(Clone)]
pub struct TargetBudgets {
    by_target: Arc<HashMap<String, Budget>>,
    kib: usize,
}

struct Budget {
    permits: Arc<Semaphore>,
    /// Whether new messages go straight to the relay. Otherwise the relay reads them from the
    /// table.
    is_direct: AtomicBool,
}

impl TargetBudgets {
    /// Divides the memory limit equally among the targets.
    pub fn new(targets: &[Target]) -> Self {
        let kib = (MAX_MEMORY_KIB / targets.len().max(1)).max(MIN_BUDGET_KIB);
        Self::with(targets.iter().map(|target| target.name.clone()), kib)
    }

    fn with(targets: impl Iterator<Item = String>, kib: usize) -> Self {
        let budget = || Budget { permits: Arc::new(Semaphore::new(kib)), is_direct: false.into() };
        Self { by_target: Arc::new(targets.map(|name| (name, budget())).collect()), kib }
    }

    pub fn set_direct(&self, target: &str, is_direct: bool) {
        if let Some(budget) = self.by_target.get(target) {
            budget.is_direct.store(is_direct, Relaxed);
        }
    }

    /// Reserves memory for a message. A message larger than the budget reserves the whole budget.
    pub fn reserve(&self, target: &str, bytes: usize) -> Option<MemoryPermit> {
        let kib = u32::try_from((bytes / 1_024 + 1).min(self.kib)).ok()?;
        self.by_target.get(target)?.permits.clone().try_acquire_many_owned(kib).ok()
    }

    /// Like [`Self::reserve`], but fails unless new messages go straight to the relay.
    pub(super) fn reserve_direct(&self, target: &str, bytes: usize) -> Option<MemoryPermit> {
        let is_direct = self.by_target.get(target)?.is_direct.load(Relaxed);
        if is_direct { self.reserve(target, bytes) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_messages_get_permits_only_in_direct_mode() {
        let budgets = TargetBudgets::with(["x".to_owned()].into_iter(), 8);
        assert!(budgets.reserve_direct("x", 100).is_none());
        budgets.set_direct("x", true);
        let new: Vec<MemoryPermit> =
            std::iter::from_fn(|| budgets.reserve_direct("x", 100)).collect();
        assert_eq!(new.len(), 8);
        drop(new);
        assert!(budgets.reserve("x", 1 << 20).is_some(), "an oversized message fits");
    }
}
