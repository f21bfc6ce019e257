//! The connection pool, with blocking and async ways to run a transaction.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use diesel::Connection;
use diesel::connection::CacheSize;
use diesel::result::QueryResult;
use r2d2::{HandleError, ManageConnection, Pool};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::backend::info::BackendInfo;
use super::connection::DbConnection;
use super::session::Session;
use super::time_zone;
use super::types::{Abort, Aborted, DatabaseError, ErrorClass, TxContext};
use super::url::DatabaseUrl;
use crate::event::Zone;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The default timeout. Transactions that apply events set their own.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(30);

/// Limits the attempts of a transaction that keeps failing on lock contention.
const MAX_ATTEMPTS: u32 = 5;

/// The database could not be used at all; nothing was changed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum StoreError {
    /// No connection was available in time.
    #[error("no connection to {url} within {seconds} s: {reason}")]
    Connect {
        /// The database URL, without its password.
        url: String,
        /// The connection timeout.
        seconds: u64,
        /// The last error of the client library.
        reason: String,
    },
    /// A database task panicked, and its connection was discarded.
    #[error("a database task panicked: {0}")]
    Panicked(String),
}

/// A transaction failed, or its outcome is unknown.
#[derive(Debug, thiserror::Error)]
pub enum TransactionError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Database(#[from] DatabaseError),
}

/// A database connection pool. Cheap to clone.
#[derive(Clone)]
pub struct Store {
    pool: Pool<Manager>,
    /// Lets tasks wait for a connection without blocking a thread. SQLite gets a single permit,
    /// because it allows only one writer.
    permits: Arc<Semaphore>,
    url: DatabaseUrl,
    pool_size: u32,
    connect_timeout: Duration,
}

impl Store {
    /// Creates a pool of up to `pool_size` connections, which are opened on demand.
    pub fn new(url: DatabaseUrl, pool_size: u32) -> Self {
        Self::with_patience(url, pool_size, CONNECT_TIMEOUT)
    }

    /// Like [`Self::new`], with a custom connection timeout.
    pub fn with_patience(url: DatabaseUrl, pool_size: u32, connect_timeout: Duration) -> Self {
        let pool = Pool::builder()
            .max_size(pool_size)
            .min_idle(Some(0))
            .connection_timeout(connect_timeout)
            .error_handler(Box::new(LogErrors))
            .build_unchecked(Manager { url: url.clone() });
        let concurrency = concurrency(&url, pool_size);
        let permits = Arc::new(Semaphore::new(concurrency));
        Self { pool, permits, url, pool_size, connect_timeout }
    }

    /// The properties of the database backend.
    pub fn kind(&self) -> &'static BackendInfo {
        self.url.kind()
    }

    /// Returns a warning if times may be stored in an unexpected zone. Blocks.
    pub fn time_zone_warning(&self) -> Option<String> {
        match self.url.time_zone() {
            None => time_zone::mismatch_warning(self.default_zone().ok()?),
            Some(zone) if zone == Zone::UTC || self.kind().has_time_types => None,
            Some(zone) => Some(format!(
                "hapax writes times in {zone}, but CURRENT_TIMESTAMP and datetime('now') are always \
                 UTC on SQLite; add the offset where you use them: datetime('now', '{}')",
                zone.local(chrono::Utc::now()).offset()
            )),
        }
    }

    pub(super) fn default_zone(&self) -> Result<Option<Zone>, TransactionError> {
        Ok(time_zone::identify(&self.read_here(|tx| tx.backend().sample_default_zone())?))
    }

    /// The maximum number of concurrent database tasks.
    pub fn concurrency(&self) -> usize {
        concurrency(&self.url, self.pool_size)
    }

    /// The numbers of open and of idle connections.
    pub fn connections(&self) -> (u32, u32) {
        let state = self.pool.state();
        (state.connections, state.idle_connections)
    }

    /// Waits for a permit. Hold it while using a connection, to limit the number of blocked
    /// threads.
    pub async fn turn(&self) -> OwnedSemaphorePermit {
        self.permits.clone().acquire_owned().await.expect("the semaphore is never closed")
    }

    /// Runs `work` on the blocking thread pool. Fails if `work` panics.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Result<T, StoreError> {
        let permit = self.turn().await;
        let store = self.clone();
        let task = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            work(&store)
        });
        task.await.map_err(|error| StoreError::Panicked(error.to_string()))
    }

    /// Runs [`Self::transact_here`] on the blocking thread pool.
    pub async fn transact<T: Send + 'static>(
        &self,
        work: impl FnMut(&mut DbConnection) -> QueryResult<T> + Send + 'static,
    ) -> Result<T, TransactionError> {
        self.run(move |store| store.transact_here(work)).await?
    }

    /// Runs `work` in a transaction on the current thread. Retries a few times on lock contention.
    pub fn transact_here<T>(
        &self,
        mut work: impl FnMut(&mut DbConnection) -> QueryResult<T>,
    ) -> Result<T, TransactionError> {
        let mut retries = 1..MAX_ATTEMPTS;
        loop {
            match self.transact_with(self.frame(), |tx, _| work(tx)) {
                Err(TransactionError::Database(error))
                    if error.class == ErrorClass::Contended && retries.next().is_some() => {}
                done => return done,
            }
        }
    }

    /// Dry run: runs `work` in a transaction on the current thread, then rolls back.
    pub fn rehearse<T>(
        &self,
        work: impl FnOnce(&mut DbConnection) -> QueryResult<T>,
    ) -> Result<T, TransactionError> {
        let work = |tx: &mut DbConnection, _: &mut TxContext| -> Result<Infallible, Abort<T>> {
            Err(Abort::Refused(work(tx)?))
        };
        match self.transact_framed(self.frame(), work)? {
            Ok(never) => match never {},
            Err(Aborted::Refused(value)) => Ok(value),
            Err(Aborted::Database(error)) => Err(error.into()),
        }
    }

    /// Runs read-only `work` on the current thread, without waiting for SQLite's write lock.
    pub fn read_here<T>(
        &self,
        work: impl FnOnce(&mut DbConnection) -> QueryResult<T>,
    ) -> Result<T, TransactionError> {
        self.transact_with(TxContext { read_only: true, ..self.frame() }, |tx, _| work(tx))
    }

    /// Runs `work` once on the current thread, in a transaction with a custom context.
    pub fn transact_with<T>(
        &self,
        context: TxContext,
        work: impl FnOnce(&mut DbConnection, &mut TxContext) -> QueryResult<T>,
    ) -> Result<T, TransactionError> {
        let work = |tx: &mut DbConnection, context: &mut TxContext| {
            work(tx, context).map_err(Abort::<Infallible>::from)
        };
        match self.transact_framed(context, work)? {
            Ok(value) => Ok(value),
            Err(Aborted::Database(error)) => Err(error.into()),
            Err(Aborted::Refused(never)) => match never {},
        }
    }

    /// Runs read-only `work` on the blocking thread pool, with `limit` as the statement timeout.
    pub async fn read<T: Send + 'static>(
        &self,
        limit: Duration,
        work: impl FnOnce(&mut DbConnection) -> QueryResult<T> + Send + 'static,
    ) -> Result<T, TransactionError> {
        let context = TxContext { read_only: true, ..TxContext::new(limit) };
        self.run(move |store| store.transact_with(context, |tx, _| work(tx))).await?
    }

    /// The default context, for a transaction that claims no events.
    pub fn frame(&self) -> TxContext {
        TxContext::new(STATEMENT_TIMEOUT)
    }

    /// Like [`Self::transact_with`], but `work` can roll back with its own error type. The outer
    /// error means that no connection was available.
    pub fn transact_framed<T, R>(
        &self,
        context: TxContext,
        work: impl FnOnce(&mut DbConnection, &mut TxContext) -> Result<T, Abort<R>>,
    ) -> Result<Result<T, Aborted<R>>, StoreError> {
        loop {
            let mut session = self.pool.get().map_err(|error| self.connect_error(error))?;
            match session.begin(&context) {
                None => {}
                Some(Ok(())) => return Ok(session.finish(context, work)),
                Some(Err(error)) => return Ok(Err(Aborted::Database(error))),
            }
        }
    }

    /// Checks that a writable connection can be opened, which fails on a replica and during a
    /// failover. The error is the message, and whether authentication failed. Blocks.
    pub fn try_connection(&self) -> Result<(), (String, bool)> {
        Session::open(&self.url).map(drop).map_err(|error| {
            let reason = error.to_string();
            let is_auth_failure = (self.kind().is_auth_failure)(&reason);
            (reason, is_auth_failure)
        })
    }

    /// Runs `work` on a dedicated connection outside any transaction, as DDL on MySQL requires.
    /// Disables the statement cache, because a proxy may send each statement to a different
    /// session.
    pub fn run_alone<T>(&self, work: impl FnOnce(&mut DbConnection) -> T) -> Result<T, StoreError> {
        let mut connection = self.url.open().map_err(|error| self.connect_error(error))?;
        connection.set_prepared_statement_cache_size(CacheSize::Disabled);
        Ok(work(&mut connection))
    }

    fn connect_error(&self, reason: impl std::fmt::Display) -> StoreError {
        StoreError::Connect {
            url: self.url.to_string(),
            seconds: self.connect_timeout.as_secs(),
            reason: reason.to_string(),
        }
    }
}

fn concurrency(url: &DatabaseUrl, pool_size: u32) -> usize {
    if url.kind().has_one_writer { 1 } else { pool_size as usize }
}

struct Manager {
    url: DatabaseUrl,
}

impl ManageConnection for Manager {
    type Connection = Session;
    type Error = diesel::r2d2::Error;

    fn connect(&self) -> Result<Session, Self::Error> {
        Session::open(&self.url).map_err(diesel::r2d2::Error::ConnectionError)
    }

    fn is_valid(&self, session: &mut Session) -> Result<(), Self::Error> {
        session.check().map_err(diesel::r2d2::Error::QueryError)
    }

    fn has_broken(&self, session: &mut Session) -> bool {
        session.is_broken()
    }
}

#[derive(Debug)]
struct LogErrors;

impl<E: std::error::Error> HandleError<E> for LogErrors {
    fn handle_error(&self, error: E) {
        tracing::debug!(%error, "cannot connect to the database");
    }
}
