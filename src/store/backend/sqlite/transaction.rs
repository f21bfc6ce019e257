use diesel::connection::{AnsiTransactionManager, SimpleConnection};
use diesel::prelude::*;
use diesel::result::{DatabaseErrorKind, Error};

use crate::store::backend::rows::NumberRow;
use crate::store::backend::traits::TransactionOps;
use crate::store::types::{ErrorClass, NotCommitted, TxContext};

impl TransactionOps for SqliteConnection {
    /// Records the file's identity. If a backup is moved over the file, writes through this
    /// connection would go to the unlinked file and be lost.
    fn init_session(&mut self, path: &str) -> QueryResult<String> {
        Ok(format!("{} {path}", file_id(path)))
    }

    fn verify(&mut self, session_state: &str) -> QueryResult<()> {
        let (id, path) = session_state.split_once(' ').unwrap_or(("", session_state));
        if file_id(path) == id { Ok(()) } else { Err(NotCommitted::FileReplaced.into_error()) }
    }

    /// Takes the write lock immediately, because upgrading a read transaction fails after a
    /// concurrent write. The savepoint shows later whether this transaction is still open.
    fn begin(
        &mut self,
        session_state: &mut String,
        _: &str,
        context: &TxContext,
    ) -> QueryResult<()> {
        self.verify(session_state)?;
        let begin = if context.read_only { "BEGIN" } else { "BEGIN IMMEDIATE" };
        AnsiTransactionManager::begin_transaction_sql(self, &format!("{begin}; SAVEPOINT hapax"))
    }

    fn has_ended(&mut self) -> bool {
        self.batch_execute("RELEASE hapax; SAVEPOINT hapax").is_err()
    }

    /// Checks the file's identity after the commit, before any message is acknowledged.
    fn commit(&mut self, session_state: &str, context: &TxContext) -> QueryResult<()> {
        if let Some(condition) = &context.condition {
            let found: Option<NumberRow> =
                diesel::sql_query(format!("SELECT count(*) AS number FROM ({condition})"))
                    .get_result(self)
                    .optional()?;
            if found.is_none_or(|row| row.number == 0) {
                return Err(NotCommitted::RetentionChanged.into_error());
            }
        }
        <AnsiTransactionManager as diesel::connection::TransactionManager<Self>>::commit_transaction(
            self,
        )?;
        self.verify(session_state)
    }

    fn classify(&mut self, error: &Error) -> ErrorClass {
        let Error::DatabaseError(kind, information) = error else { return ErrorClass::Transient };
        match kind {
            DatabaseErrorKind::NotNullViolation | DatabaseErrorKind::CheckViolation => {
                ErrorClass::Permanent
            }
            DatabaseErrorKind::UniqueViolation | DatabaseErrorKind::ForeignKeyViolation => {
                ErrorClass::Transient
            }
            _ => classify_message(information.message()),
        }
    }
}

/// The device and inode, or an empty string if the file is missing.
fn file_id(path: &str) -> String {
    use std::os::unix::fs::MetadataExt;
    std::fs::metadata(path).map_or(String::new(), |file| format!("{}:{}", file.dev(), file.ino()))
}

/// Matches the messages of `sqlite3ErrStr`, because diesel exposes no error code. Compares whole
/// messages, because a user's trigger can raise arbitrary text.
fn classify_message(text: &str) -> ErrorClass {
    match text {
        "database or disk is full"
        | "disk I/O error"
        | "unable to open database file"
        | "attempt to write a readonly database"
        | "database disk image is malformed"
        | "file is not a database" => ErrorClass::Unavailable,
        // Type errors for row ids and STRICT tables.
        "datatype mismatch" => ErrorClass::Permanent,
        text if text.starts_with("cannot store ") && text.contains(" value in ") => {
            ErrorClass::Permanent
        }
        _ => ErrorClass::Transient,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_exact_sqlite_messages_count_as_an_outage() {
        for (text, expected) in [
            ("database is locked", ErrorClass::Transient),
            ("disk I/O error", ErrorClass::Unavailable),
            ("no such table: account", ErrorClass::Transient),
            ("the disk is full", ErrorClass::Transient),
            ("order 7: disk I/O error", ErrorClass::Transient),
        ] {
            assert_eq!(classify_message(text), expected, "{text}");
        }
    }
}
