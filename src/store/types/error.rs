use diesel::result::{DatabaseErrorKind, Error};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorClass {
    /// Retrying cannot help: an invalid value, or a CHECK or NOT NULL violation.
    Permanent,
    /// A retry may succeed: a timeout, or a row or table that does not exist yet.
    Transient,
    /// A deadlock or lock timeout.
    Contended,
    /// The transaction ended prematurely, and its changes may have been committed.
    InDoubt,
    /// The connection was lost. The database may still be reachable on another one.
    ConnectionLost,
    /// The database cannot apply any event.
    Unavailable,
}

/// Why hapax could not commit a transaction although no statement reported an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NotCommitted {
    /// An applier committed or rolled back, or ignored an error that ended the transaction.
    #[error(
        "the transaction ended before hapax could commit it: the applier ignored a database \
         error, or ran a statement that commits or rolls back"
    )]
    EndedByApplier,
    /// An applier ignored an error that left the transaction in the aborted state.
    #[error(
        "the applier ignored a database error, so nothing was committed; return every database \
         error from the applier"
    )]
    ErrorIgnored,
    #[error(
        "the applier left a nested transaction open; use diesel's `transaction` method, which \
         always closes it"
    )]
    NestedLeftOpen,
    /// The event type's horizon or event time source changed concurrently.
    #[error("the event type's retention policy changed during the transaction")]
    RetentionChanged,
    /// The SQLite file is no longer the one that the connection opened.
    #[error("the database file was replaced or removed while it was in use")]
    FileReplaced,
    #[error("the batch exceeded its time limit")]
    TimedOut,
}

impl NotCommitted {
    pub fn into_error(self) -> Error {
        Error::QueryBuilderError(Box::new(self))
    }

    pub fn matches(self, error: &Error) -> bool {
        Self::in_error(error) == Some(self)
    }

    fn in_error(error: &Error) -> Option<Self> {
        match error {
            Error::QueryBuilderError(inner) => inner.downcast_ref::<Self>().copied(),
            _ => None,
        }
    }

    fn class(self) -> ErrorClass {
        match self {
            Self::EndedByApplier => ErrorClass::InDoubt,
            Self::ErrorIgnored | Self::NestedLeftOpen | Self::RetentionChanged | Self::TimedOut => {
                ErrorClass::Transient
            }
            Self::FileReplaced => ErrorClass::ConnectionLost,
        }
    }
}

pub fn classify_common(error: &Error) -> Option<ErrorClass> {
    if let Some(reason) = NotCommitted::in_error(error) {
        return Some(reason.class());
    }
    match error {
        // Use the error kind, because later statements may have cleared the error code.
        Error::DatabaseError(DatabaseErrorKind::SerializationFailure, _) => {
            Some(ErrorClass::Contended)
        }
        Error::DatabaseError(..) => None,
        Error::BrokenTransactionManager
        | Error::RollbackErrorOnCommit { .. }
        | Error::AlreadyInTransaction
        | Error::NotInTransaction => Some(ErrorClass::ConnectionLost),
        Error::InvalidCString(_) | Error::SerializationError(_) | Error::NotFound => {
            Some(ErrorClass::Permanent)
        }
        _ => Some(ErrorClass::Transient),
    }
}

/// Returned by a transaction's closure to roll back.
#[derive(Debug)]
pub enum Abort<R> {
    Database(Error),
    Refused(R),
}

impl<R> From<Error> for Abort<R> {
    fn from(error: Error) -> Self {
        Self::Database(error)
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{error}")]
pub struct DatabaseError {
    pub class: ErrorClass,
    #[source]
    pub error: Error,
}

/// Why a transaction was rolled back. Like [`Abort`], but database errors are classified.
#[derive(Debug)]
pub enum Aborted<R> {
    Database(DatabaseError),
    Refused(R),
}
