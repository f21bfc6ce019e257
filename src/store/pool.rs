//! The connection pool, and the way from async code to it.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use diesel::Connection;
use diesel::connection::CacheSize;
use diesel::r2d2::{HandleError, ManageConnection, Pool};
use diesel::result::QueryResult;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::database::{ErrorClass, Frame};
use super::databases::{DbConnection, Kind};
use super::session::{Abort, Aborted, DatabaseError, Session};
use super::time_zone;
use super::url::DatabaseUrl;
use crate::event::Zone;

/// Longest wait for a connection, unless somebody has less patience.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest time that a statement may take, but for those that apply events.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(30);

/// So often a transaction begins that meets locks each time.
const MAX_TRIES: u32 = 5;

/// The database could not be used at all; nothing was changed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum StoreError {
    /// No connection could be had.
    #[error("no connection to {url} within {seconds} s: {reason}")]
    Connect {
        /// The database, without a password.
        url: String,
        /// How long it was tried.
        seconds: u64,
        /// The last error of the client library.
        reason: String,
    },
    /// The work on the connection panicked; its connection is discarded.
    #[error("work on the database panicked: {0}")]
    Panicked(String),
}

/// A transaction did not take place, or its outcome is unknown.
#[derive(Debug, thiserror::Error)]
pub enum TransactionError {
    /// The database could not be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The database refused something.
    #[error(transparent)]
    Database(#[from] DatabaseError),
}

/// The pooled database. Cheap to clone.
#[derive(Clone)]
pub struct Store {
    pool: Pool<Manager>,
    /// Work waits here, not in a thread. SQLite has one writer at a time, so its work takes turns.
    turns: Arc<Semaphore>,
    url: DatabaseUrl,
    pool_size: u32,
    connect_timeout: Duration,
}

impl Store {
    /// A pool of so many connections at most. It connects when it is first used.
    pub fn new(url: DatabaseUrl, pool_size: u32) -> Self {
        Self::with_patience(url, pool_size, CONNECT_TIMEOUT)
    }

    /// As [`Self::new`], with the longest wait for a connection.
    pub fn with_patience(url: DatabaseUrl, pool_size: u32, connect_timeout: Duration) -> Self {
        let pool = Pool::builder()
            .max_size(pool_size)
            .min_idle(Some(0))
            .connection_timeout(connect_timeout)
            .error_handler(Box::new(LogErrors))
            .build_unchecked(Manager { url: url.clone() });
        let concurrency = concurrency(&url, pool_size);
        let turns = Arc::new(Semaphore::new(concurrency));
        Self { pool, turns, url, pool_size, connect_timeout }
    }

    /// Which kind of database it is.
    pub fn kind(&self) -> &'static Kind {
        self.url.kind()
    }

    /// A warning if times are likely to be stored in another zone than the user expects. Blocks.
    pub fn time_zone_warning(&self) -> Option<String> {
        match self.url.time_zone() {
            None => time_zone::mismatch_warning(self.default_zone().ok()?),
            Some(zone) if zone == Zone::UTC || self.kind().has_time_types => None,
            Some(zone) => Some(format!(
                "times are bound in {zone}, but CURRENT_TIMESTAMP and datetime('now') are always \
                 UTC on SQLite; add the offset where you use them: datetime('now', '{}')",
                zone.local(chrono::Utc::now()).offset()
            )),
        }
    }

    pub(super) fn default_zone(&self) -> Result<Option<Zone>, TransactionError> {
        Ok(time_zone::identify(&self.read_here(|tx| tx.database().sample_default_zone())?))
    }

    /// How many pieces of work run at the same time.
    pub fn concurrency(&self) -> usize {
        concurrency(&self.url, self.pool_size)
    }

    /// Open and idle connections.
    pub fn connections(&self) -> (u32, u32) {
        let state = self.pool.state();
        (state.connections, state.idle_connections)
    }

    /// Waits for the turn to use a connection. Keep it while using one: it bounds the threads that
    /// block at the same time.
    pub async fn turn(&self) -> OwnedSemaphorePermit {
        self.turns.clone().acquire_owned().await.expect("the semaphore is never closed")
    }

    /// Runs `work` on a thread that may block.
    ///
    /// # Errors
    /// `work` panicked.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Result<T, StoreError> {
        let turn = self.turn().await;
        let store = self.clone();
        let task = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            work(&store)
        });
        task.await.map_err(|error| StoreError::Panicked(error.to_string()))
    }

    /// Runs `work` in a transaction on a thread that may block.
    ///
    /// # Errors
    /// The database cannot be used, or refused something.
    pub async fn transact<T: Send + 'static>(
        &self,
        work: impl FnMut(&mut DbConnection) -> QueryResult<T> + Send + 'static,
    ) -> Result<T, TransactionError> {
        self.run(move |store| store.transact_here(work)).await?
    }

    /// Runs `work` in a transaction on this thread, and a few times more if it meets the locks of others.
    ///
    /// # Errors
    /// As [`Self::transact`].
    pub fn transact_here<T>(
        &self,
        mut work: impl FnMut(&mut DbConnection) -> QueryResult<T>,
    ) -> Result<T, TransactionError> {
        let mut tries = 1..MAX_TRIES;
        loop {
            match self.transact_with(self.frame(), |tx, _| work(tx)) {
                Err(TransactionError::Database(error))
                    if error.class == ErrorClass::Contended && tries.next().is_some() => {}
                done => return done,
            }
        }
    }

    /// As [`Self::transact_here`], but nothing of it stays.
    ///
    /// # Errors
    /// As [`Self::transact`].
    pub fn rehearse<T>(
        &self,
        work: impl FnOnce(&mut DbConnection) -> QueryResult<T>,
    ) -> Result<T, TransactionError> {
        let work = |tx: &mut DbConnection, _: &mut Frame| -> Result<Infallible, Abort<T>> {
            Err(Abort::Refused(work(tx)?))
        };
        match self.transact_framed(self.frame(), work)? {
            Ok(never) => match never {},
            Err(Aborted::Refused(value)) => Ok(value),
            Err(Aborted::Database(error)) => Err(error.into()),
        }
    }

    /// As [`Self::transact_here`], for work that only reads: it never waits for whoever writes.
    ///
    /// # Errors
    /// As [`Self::transact`].
    pub fn read_here<T>(
        &self,
        work: impl FnOnce(&mut DbConnection) -> QueryResult<T>,
    ) -> Result<T, TransactionError> {
        self.transact_with(Frame { only_reads: true, ..self.frame() }, |tx, _| work(tx))
    }

    /// As [`Self::transact_here`], with what the transaction says at its begin and end.
    ///
    /// # Errors
    /// As [`Self::transact`].
    pub fn transact_with<T>(
        &self,
        frame: Frame,
        work: impl FnOnce(&mut DbConnection, &mut Frame) -> QueryResult<T>,
    ) -> Result<T, TransactionError> {
        let work = |tx: &mut DbConnection, frame: &mut Frame| {
            work(tx, frame).map_err(Abort::<Infallible>::from)
        };
        match self.transact_framed(frame, work)? {
            Ok(value) => Ok(value),
            Err(Aborted::Database(error)) => Err(error.into()),
            Err(Aborted::Refused(never)) => match never {},
        }
    }

    /// Runs `work`, which only reads, on a thread that may block; each statement may take `limit` at most.
    ///
    /// # Errors
    /// As [`Self::transact`].
    pub async fn read<T: Send + 'static>(
        &self,
        limit: Duration,
        work: impl FnOnce(&mut DbConnection) -> QueryResult<T> + Send + 'static,
    ) -> Result<T, TransactionError> {
        let frame = Frame { only_reads: true, ..Frame::new(limit) };
        self.run(move |store| store.transact_with(frame, |tx, _| work(tx))).await?
    }

    /// What a transaction says that claims nothing.
    pub fn frame(&self) -> Frame {
        Frame::new(STATEMENT_TIMEOUT)
    }

    /// As [`Self::transact_with`], for work that may refuse the transaction for a reason of its own.
    ///
    /// # Errors
    /// No connection within the configured time.
    pub fn transact_framed<T, R>(
        &self,
        frame: Frame,
        work: impl FnOnce(&mut DbConnection, &mut Frame) -> Result<T, Abort<R>>,
    ) -> Result<Result<T, Aborted<R>>, StoreError> {
        loop {
            let mut session = self.pool.get().map_err(|error| self.no_connection(error))?;
            match session.begin(&frame) {
                None => {}
                Some(Ok(())) => return Ok(session.finish(frame, work)),
                Some(Err(error)) => return Ok(Err(Aborted::Database(error))),
            }
        }
    }

    /// Whether a connection can be had that can write: a replica cannot, nor a server that takes over just now. Blocks.
    ///
    /// # Errors
    /// Why not, and whether it is for a wrong user or password.
    pub fn try_connection(&self) -> Result<(), (String, bool)> {
        Session::open(&self.url).map(drop).map_err(|error| {
            let reason = error.to_string();
            let is_refused = (self.kind().refuses_user)(&reason);
            (reason, is_refused)
        })
    }

    /// Runs `work` outside of any transaction, on a connection of its own: for what cannot be in one, such
    /// as creating a table on MySQL. Nothing stays prepared on it, for behind a proxy each statement may
    /// go to another session.
    ///
    /// # Errors
    /// No connection.
    pub fn run_alone<T>(&self, work: impl FnOnce(&mut DbConnection) -> T) -> Result<T, StoreError> {
        let mut connection = self.url.open().map_err(|error| self.no_connection(error))?;
        connection.set_prepared_statement_cache_size(CacheSize::Disabled);
        Ok(work(&mut connection))
    }

    fn no_connection(&self, reason: impl std::fmt::Display) -> StoreError {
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
        tracing::debug!(%error, "a database connection could not be made");
    }
}
