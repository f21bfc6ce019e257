//! A connection of the pool, and the transactions on it.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use diesel::Connection;
use diesel::connection::{InstrumentationEvent, TransactionManager};
use diesel::migration::Result as MigrationResult;
use diesel::r2d2::R2D2Connection;
use diesel::result::{ConnectionError, Error, QueryResult};

use super::database::{ErrorClass, Frame, NotCommitted, class_of_own};
use super::databases::{Connection as _, DbConnection};
use super::url::DatabaseUrl;

/// Keeps count of the transactions on a connection.
pub(super) type Manager = <DbConnection as Connection>::TransactionManager;

/// A connection that was used so recently is not asked whether it still works: the BEGIN that follows
/// finds out by itself.
const TRUSTED_FOR: Duration = Duration::from_secs(1);

/// A pooled connection.
pub struct Session {
    connection: DbConnection,
    /// By what the database tells that the connection still leads where it led at first.
    place: String,
    /// The SQL value of the time zone that each transaction sets.
    zone: String,
    used_at: Instant,
    /// Whether it has worked, and was given out without being asked again.
    is_trusted: bool,
    was_used: bool,
    is_spoilt: bool,
}

/// Why a transaction did not take place.
#[derive(Debug)]
pub enum Abort<R> {
    /// The database refused something.
    Database(Error),
    /// Whoever used the transaction wants none of it.
    Refused(R),
}

impl<R> From<Error> for Abort<R> {
    fn from(error: Error) -> Self {
        Self::Database(error)
    }
}

/// A database error, with what it means.
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
pub struct DatabaseError {
    /// What is to be done about it.
    pub class: ErrorClass,
    /// The error.
    #[source]
    pub error: Error,
}

/// As [`Abort`], with what a database error means.
#[derive(Debug)]
pub enum Aborted<R> {
    /// The database refused something, or did not commit.
    Database(DatabaseError),
    /// Whoever used the transaction wanted none of it.
    Refused(R),
}

impl Session {
    /// Connects.
    pub(super) fn open(url: &DatabaseUrl) -> Result<Self, ConnectionError> {
        let mut connection = url.open()?;
        let database = connection.database();
        let place = database
            .mark_place(&url.target())
            .and_then(|place| database.verify(&place).map(|()| place))
            .map_err(ConnectionError::CouldntSetupConfiguration)?;
        let zone = database
            .zone_setting(url.time_zone().unwrap_or_default())
            .map_err(ConnectionError::CouldntSetupConfiguration)?;
        let (used_at, is_trusted, was_used) = (Instant::now(), false, false);
        Ok(Self { connection, place, zone, used_at, is_trusted, was_used, is_spoilt: false })
    }

    /// Whether it can still be used.
    pub(super) fn check(&mut self) -> QueryResult<()> {
        let is_recent = self.used_at.elapsed() < TRUSTED_FOR;
        // A new connection that cannot begin is no old one that died: others would end in the same way.
        self.is_trusted = is_recent && self.was_used;
        match is_recent {
            true => Ok(()),
            false => self.connection.database().verify(&self.place),
        }
    }

    /// Whether it must not be used again. One that saw a panic still has its transaction open.
    pub(super) fn is_broken(&mut self) -> bool {
        (self.used_at, self.was_used) = (Instant::now(), true);
        self.is_spoilt || std::thread::panicking() || self.connection.is_broken()
    }

    /// Begins a transaction, for [`Self::finish`] to end. `None`: the connection has died since it was used
    /// last, and another is to be taken.
    ///
    /// # Errors
    /// The database's.
    pub(super) fn begin(&mut self, frame: &Frame) -> Option<Result<(), DatabaseError>> {
        let Err(error) = self.connection.database().begin(&mut self.place, &self.zone, frame)
        else {
            return Some(Ok(()));
        };
        self.is_spoilt = true;
        let error = self.classified(error);
        match self.is_trusted && matches!(error.class, ErrorClass::Lost | ErrorClass::Down) {
            true => None,
            false => Some(Err(error)),
        }
    }

    /// Runs `work` in the transaction that began: commits when it returns `Ok`, rolls back otherwise. Nothing
    /// is committed that is not what it seems: see [`NotCommitted`]. An error of the commit itself leaves the
    /// outcome unknown. If `work` panics the transaction stays open, which marks the session as broken.
    ///
    /// # Errors
    /// What `work` returned, or the database's own error from COMMIT.
    pub(super) fn finish<T, R>(
        &mut self,
        mut frame: Frame,
        work: impl FnOnce(&mut DbConnection, &mut Frame) -> Result<T, Abort<R>>,
    ) -> Result<T, Aborted<R>> {
        let result = work(&mut self.connection, &mut frame);
        let aborted = match (result, still_open(&mut self.connection)) {
            (Err(Abort::Refused(refusal)), _) => Aborted::Refused(refusal),
            (Ok(value), Ok(())) => match self.connection.database().commit(&self.place, &frame) {
                Ok(()) => return Ok(value),
                Err(error) => Aborted::Database(self.classified(error)),
            },
            (Ok(_), Err(error)) => Aborted::Database(self.classified(error)),
            (Err(Abort::Database(error)), open) => {
                let error = self.classified(error);
                let has_ended = match (open, error.class) {
                    (_, ErrorClass::Down | ErrorClass::Lost) => false,
                    (Err(ended), _) => NotCommitted::EndedWithin.is_in(&ended),
                    // A deadlock has ended it for a reason of its own.
                    (Ok(()), ErrorClass::Contended) => false,
                    (Ok(()), _) => self.connection.database().has_ended_surely(),
                };
                Aborted::Database(match has_ended {
                    true => self.classified(NotCommitted::EndedWithin.into_error()),
                    false => error,
                })
            }
        };
        self.roll_back();
        if !frame.claims.is_empty() && self.connection.database().was_committed(&frame) {
            let ended = self.classified(NotCommitted::EndedWithin.into_error());
            return Err(Aborted::Database(ended));
        }
        Err(aborted)
    }

    fn classified(&mut self, error: Error) -> DatabaseError {
        let class = match class_of_own(&error) {
            Some(class) => class,
            None => self.connection.database().class_of(&error),
        };
        self.is_spoilt |= NotCommitted::Moved.is_in(&error);
        DatabaseError { class, error }
    }

    /// A rollback that fails leaves the connection broken, and the pool discards it.
    fn roll_back(&mut self) {
        while let Ok(1..) = depth(&mut self.connection) {
            if let Err(error) = Manager::rollback_transaction(&mut self.connection) {
                tracing::debug!(%error, "a rollback failed");
                return;
            }
        }
    }
}

/// Notes each statement that is run on the connection from now on, until it is given another instrumentation.
pub fn overhear(tx: &mut DbConnection, heard: &Arc<Mutex<Vec<String>>>) {
    let heard = heard.clone();
    tx.set_instrumentation(move |event: InstrumentationEvent<'_>| {
        if let InstrumentationEvent::StartQuery { query, .. } = event {
            heard.lock().unwrap_or_else(PoisonError::into_inner).push(query.to_string());
        }
    });
}

/// Whether the transaction is still the one that began, and no other is open within it. To be asked after work of others,
/// before anything is written that belongs to it: outside of a transaction each statement is committed by itself.
///
/// # Errors
/// As [`NotCommitted`].
pub fn still_open(connection: &mut DbConnection) -> QueryResult<()> {
    match depth(connection)? {
        2.. => Err(NotCommitted::NestedLeftOpen.into_error()),
        _ if connection.has_ended() => Err(NotCommitted::EndedWithin.into_error()),
        _ => Ok(()),
    }
}

/// Transactions that are open on the connection, one within the other.
pub(super) fn depth<C: Connection>(connection: &mut C) -> QueryResult<u32> {
    let status = C::TransactionManager::transaction_manager_status_mut(connection);
    Ok(status.transaction_depth()?.map_or(0, Into::into))
}

/// Reads in a transaction: outside of one, a proxy that splits reads from writes would ask a replica, which lags behind.
///
/// # Errors
/// The database's.
pub fn at_primary<C: Connection, T>(
    connection: &mut C,
    read: impl FnOnce(&mut C) -> QueryResult<T>,
) -> QueryResult<T> {
    connection.transaction(read)
}

/// Runs `work` while no other instance changes the tables: in a transaction, where the database can create
/// tables in one.
pub fn alone<T>(
    connection: &mut DbConnection,
    work: impl FnOnce(&mut DbConnection) -> MigrationResult<T>,
) -> MigrationResult<T> {
    connection.database().begin_alone()?;
    let broken = connection.database().broken_references()?;
    let mut result = work(connection);
    if result.is_ok() && connection.database().broken_references()? > broken {
        let text = "it leaves rows that refer to others which are gone: foreign keys are not enforced in a migration, nor do \
                    deletes cascade; delete these rows in it, too";
        result = Err(text.into());
    }
    if depth(connection)? > 0 {
        match &result {
            Ok(_) => Manager::commit_transaction(connection)?,
            Err(_) => Manager::rollback_transaction(connection)?,
        }
    }
    result
}
