use diesel::result::DatabaseErrorKind::SerializationFailure;
use diesel::result::Error::DatabaseError;

/// An applier's error, which rolls the event back.
///
/// `?` converts any standard error. A database error is classified as permanent or transient; any
/// other error is treated like [`Error::retry`].
#[derive(Debug)]
pub struct Error {
    pub(crate) cause: Cause,
    /// The index of the failing event in its batch, if known.
    pub(crate) event: Option<usize>,
}

#[derive(Debug)]
pub(crate) enum Cause {
    Rejected(String),
    Retry(String),
    Database(diesel::result::Error),
}

impl Error {
    /// A permanent failure: the event is held as a dead letter, without automatic retries.
    pub fn reject(reason: impl Into<String>) -> Self {
        Self { cause: Cause::Rejected(reason.into()), event: None }
    }

    /// A transient failure, for example when an earlier event has not arrived yet. The event is
    /// retried once, and then held and retried with exponential backoff.
    pub fn retry(reason: impl Into<String>) -> Self {
        Self { cause: Cause::Retry(reason.into()), event: None }
    }
}

impl std::fmt::Display for Error {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.cause {
            Cause::Rejected(reason) | Cause::Retry(reason) => f.write_str(reason),
            Cause::Database(error) => error.fmt(f),
        }
    }
}

/// [`Error`] cannot implement `std::error::Error`, because that would conflict with this impl.
impl<E: std::error::Error + 'static> From<E> for Error {
    fn from(error: E) -> Self {
        let error: Box<dyn std::error::Error> = Box::new(error);
        match error.downcast::<diesel::result::Error>() {
            Ok(error) => Self { cause: Cause::Database(*error), event: None },
            Err(error) => {
                let causes = || std::iter::successors(error.source(), |error| error.source());
                let reasons =
                    causes().fold(error.to_string(), |all, cause| format!("{all}: {cause}"));
                // Recognize a wrapped deadlock, or the applier would be blamed for the rollback.
                let is_deadlock = |cause: &(dyn std::error::Error + 'static)| {
                    matches!(cause.downcast_ref(), Some(DatabaseError(SerializationFailure, _)))
                };
                if causes().any(is_deadlock) {
                    let error = DatabaseError(SerializationFailure, Box::new(reasons));
                    Self { cause: Cause::Database(error), event: None }
                } else {
                    Self::retry(reasons)
                }
            }
        }
    }
}

/// Rejects the event unless the condition is true. The reason takes `format!` arguments.
#[macro_export]
macro_rules! ensure {
    ($condition:expr, $($reason:tt)+) => {
        if !$condition {
            return Err($crate::Error::reject(format!($($reason)+)));
        }
    };
}
