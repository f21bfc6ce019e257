//! The time limit of a whole batch. A server's timeout covers only one statement.
//!
//! The deadline is thread-local, because a batch runs on one thread and Rust appliers get only a
//! diesel connection, which cannot carry it.

use std::cell::Cell;
use std::time::Instant;

use diesel::result::QueryResult;

use super::types::NotCommitted;

thread_local! {
    static DEADLINE: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Sets the current thread's deadline until it is dropped.
pub struct DeadlineGuard {
    previous: Option<Instant>,
}

impl DeadlineGuard {
    pub fn new(deadline: Option<Instant>) -> Self {
        Self { previous: DEADLINE.replace(deadline) }
    }
}

impl Drop for DeadlineGuard {
    fn drop(&mut self) {
        DEADLINE.set(self.previous);
    }
}

/// Fails once the deadline has passed. Call this before starting each piece of an applier's work.
pub fn check_deadline() -> QueryResult<()> {
    match DEADLINE.get() {
        Some(deadline) if Instant::now() >= deadline => Err(NotCommitted::TimedOut.into_error()),
        _ => Ok(()),
    }
}
