use std::time::Duration;

use super::claim::{DatedClaim, EventKey};

const MIN_IDLE_TIMEOUT: Duration = Duration::from_secs(20);

/// The settings and bookkeeping that a backend needs to begin and commit a transaction.
#[derive(Debug, Default)]
pub struct TxContext {
    /// Ignored by SQLite.
    pub statement_timeout: Duration,
    /// The events that the transaction will try to claim.
    pub claims: Vec<EventKey>,
    /// Unique among concurrent transactions.
    pub number: i64,
    /// A performance hint that some of the events are probably claimed already.
    pub expects_duplicates: bool,
    /// The new claims that have an event time. Must be set before the commit.
    pub dated: Vec<DatedClaim>,
    /// On SQLite, a read-only transaction does not wait for the write lock.
    pub read_only: bool,
    /// A query that must return a row at commit time, or the commit fails.
    pub condition: Option<String>,
}

impl TxContext {
    /// The context of a transaction that claims no events.
    pub fn new(statement_timeout: Duration) -> Self {
        Self { statement_timeout, ..Self::default() }
    }

    /// The idle time after which the server aborts the transaction, so that a hung or disconnected
    /// client does not keep its locks. Ignored by SQLite.
    pub fn idle_timeout(&self) -> Duration {
        self.statement_timeout.max(MIN_IDLE_TIMEOUT)
    }
}
