//! A pooled connection and the life cycle of its transactions.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use diesel::Connection;
use diesel::connection::{InstrumentationEvent, TransactionManager};
use diesel::migration::Result as MigrationResult;
use diesel::r2d2::R2D2Connection;
use diesel::result::{ConnectionError, Error, QueryResult};

use super::connection::{Connection as _, DbConnection, transaction_depth};
use super::types::{
    Abort, Aborted, DatabaseError, ErrorClass, NotCommitted, TxContext, classify_common,
};
use super::url::DatabaseUrl;
use crate::support::sync::lock;

pub(super) type TxManager = <DbConnection as Connection>::TransactionManager;

/// A connection used within this time skips the health check. If it is dead, BEGIN will fail.
const SKIP_CHECK_WITHIN: Duration = Duration::from_secs(1);

pub struct Session {
    connection: DbConnection,
    /// From the backend's `init_session`.
    session_state: String,
    /// The SQL value of the time zone that each transaction sets.
    zone: String,
    used_at: Instant,
    /// The connection has been used before, and was checked out without a health check.
    skipped_check: bool,
    was_used: bool,
    is_poisoned: bool,
}

impl Session {
    pub(super) fn open(url: &DatabaseUrl) -> Result<Self, ConnectionError> {
        let mut connection = url.open()?;
        let database = connection.backend();
        let session_state = database
            .init_session(&url.connection_string())
            .and_then(|session_state| database.verify(&session_state).map(|()| session_state))
            .map_err(ConnectionError::CouldntSetupConfiguration)?;
        let zone = database
            .zone_setting(url.time_zone().unwrap_or_default())
            .map_err(ConnectionError::CouldntSetupConfiguration)?;
        let (used_at, skipped_check, was_used) = (Instant::now(), false, false);
        Ok(Self {
            connection,
            session_state,
            zone,
            used_at,
            skipped_check,
            was_used,
            is_poisoned: false,
        })
    }

    pub(super) fn check(&mut self) -> QueryResult<()> {
        let is_recent = self.used_at.elapsed() < SKIP_CHECK_WITHIN;
        // If BEGIN fails on a new connection, trying other connections would not help.
        self.skipped_check = is_recent && self.was_used;
        if is_recent { Ok(()) } else { self.connection.backend().verify(&self.session_state) }
    }

    /// Called on return to the pool. A panic breaks the session, because its transaction stays
    /// open.
    pub(super) fn is_broken(&mut self) -> bool {
        (self.used_at, self.was_used) = (Instant::now(), true);
        self.is_poisoned || std::thread::panicking() || self.connection.is_broken()
    }

    /// Begins a transaction that [`Self::finish`] must end. Returns `None` if the connection has
    /// died since its last use, in which case the caller should take another.
    pub(super) fn begin(&mut self, context: &TxContext) -> Option<Result<(), DatabaseError>> {
        let Err(error) =
            self.connection.backend().begin(&mut self.session_state, &self.zone, context)
        else {
            return Some(Ok(()));
        };
        self.is_poisoned = true;
        let error = self.classified(error);
        if self.skipped_check
            && matches!(error.class, ErrorClass::ConnectionLost | ErrorClass::Unavailable)
        {
            None
        } else {
            Some(Err(error))
        }
    }

    /// Runs `work` in the open transaction, then commits on `Ok` and rolls back otherwise. See
    /// [`NotCommitted`] for the checks made before committing. If COMMIT itself fails, the outcome
    /// is unknown.
    pub(super) fn finish<T, R>(
        &mut self,
        mut context: TxContext,
        work: impl FnOnce(&mut DbConnection, &mut TxContext) -> Result<T, Abort<R>>,
    ) -> Result<T, Aborted<R>> {
        let result = work(&mut self.connection, &mut context);
        let aborted = match (result, ensure_transaction_open(&mut self.connection)) {
            (Err(Abort::Refused(refusal)), _) => Aborted::Refused(refusal),
            (Ok(value), Ok(())) => {
                match self.connection.backend().commit(&self.session_state, &context) {
                    Ok(()) => return Ok(value),
                    Err(error) => Aborted::Database(self.classified(error)),
                }
            }
            (Ok(_), Err(error)) => Aborted::Database(self.classified(error)),
            (Err(Abort::Database(error)), open) => {
                let error = self.classified(error);
                let has_ended = match (open, error.class) {
                    (_, ErrorClass::Unavailable | ErrorClass::ConnectionLost) => false,
                    (Err(ended), _) => NotCommitted::EndedByApplier.matches(&ended),
                    // A deadlock rolls the transaction back, so the outcome is not in doubt.
                    (Ok(()), ErrorClass::Contended) => false,
                    (Ok(()), _) => self.connection.backend().has_ended_on_server(),
                };
                Aborted::Database(if has_ended {
                    self.classified(NotCommitted::EndedByApplier.into_error())
                } else {
                    error
                })
            }
        };
        self.roll_back();
        if !context.claims.is_empty() && self.connection.backend().was_committed(&context) {
            let ended = self.classified(NotCommitted::EndedByApplier.into_error());
            return Err(Aborted::Database(ended));
        }
        Err(aborted)
    }

    fn classified(&mut self, error: Error) -> DatabaseError {
        let class = match classify_common(&error) {
            Some(class) => class,
            None => self.connection.backend().classify(&error),
        };
        self.is_poisoned |= NotCommitted::FileReplaced.matches(&error);
        DatabaseError { class, error }
    }

    /// A rollback that fails leaves the connection broken, and the pool discards it.
    fn roll_back(&mut self) {
        while let Ok(1..) = transaction_depth(&mut self.connection) {
            if let Err(error) = TxManager::rollback_transaction(&mut self.connection) {
                tracing::debug!(%error, "a rollback failed");
                return;
            }
        }
    }
}

/// Appends every later statement to `queries`, until the connection's instrumentation is replaced.
pub fn capture_queries(tx: &mut DbConnection, queries: &Arc<Mutex<Vec<String>>>) {
    let queries = queries.clone();
    tx.set_instrumentation(move |event: InstrumentationEvent<'_>| {
        if let InstrumentationEvent::StartQuery { query, .. } = event {
            lock(&queries).push(query.to_string());
        }
    });
}

/// Fails with [`NotCommitted`] if the transaction has ended or a nested one is open. Call this
/// after applier code and before further writes, which could otherwise be autocommitted.
pub fn ensure_transaction_open(connection: &mut DbConnection) -> QueryResult<()> {
    match transaction_depth(connection)? {
        2.. => Err(NotCommitted::NestedLeftOpen.into_error()),
        _ if connection.has_ended() => Err(NotCommitted::EndedByApplier.into_error()),
        _ => Ok(()),
    }
}

/// Runs `work` under the migration lock, in a transaction if the backend has transactional DDL.
pub fn with_migration_lock<T>(
    connection: &mut DbConnection,
    work: impl FnOnce(&mut DbConnection) -> MigrationResult<T>,
) -> MigrationResult<T> {
    connection.backend().acquire_migration_lock()?;
    let broken = connection.backend().foreign_key_violations()?;
    let mut result = work(connection);
    if result.is_ok() && connection.backend().foreign_key_violations()? > broken {
        let text = "the migration leaves rows that violate a foreign key; SQLite does not \
            cascade deletes during migrations, so delete these rows in the migration too";
        result = Err(text.into());
    }
    if transaction_depth(connection)? > 0 {
        match &result {
            Ok(_) => TxManager::commit_transaction(connection)?,
            Err(_) => TxManager::rollback_transaction(connection)?,
        }
    }
    result
}
