use std::sync::{Mutex, MutexGuard, PoisonError};

/// Ignores poisoning, because shared state must remain usable after a panic.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
