use std::fmt::Write;

use diesel::connection::{AnsiTransactionManager, SimpleConnection, TransactionManager};
use diesel::prelude::*;
use diesel::result::{DatabaseErrorKind, Error};

use super::claims::push_event_times;
use super::errors::classify_error_number;
use super::{sql_mode, time};
use crate::event::{Zone, hex};
use crate::store::backend::rows::NumberRow;
use crate::store::backend::traits::TransactionOps;
use crate::store::types::{ErrorClass, NotCommitted, TxContext};

/// Short, because a waiting transaction holds locks on claims that others may need.
const LOCK_TIMEOUT_SECONDS: u32 = 1;

/// Some errors can be recognized only by their English message.
const LANGUAGE: &str = "lc_messages = 'en_US'";

const RELEASE_LOCKS: &str = "SELECT RELEASE_ALL_LOCKS()";

impl TransactionOps for MysqlConnection {
    /// Returns SQL for [`Self::begin`] that restores `sql_mode`. From MySQL 5.7.5 and MariaDB
    /// 10.5.2, the SQL also releases `GET_LOCK` locks.
    fn init_session(&mut self, _: &str) -> QueryResult<String> {
        self.batch_execute(&format!("SET SESSION {LANGUAGE}"))?;
        let mode = sql_mode::configure(self)?;
        Ok(match self.batch_execute(RELEASE_LOCKS) {
            Ok(()) => format!("{mode}; {RELEASE_LOCKS}"),
            Err(_) => mode,
        })
    }

    /// Rejects a replica even if the user may write to it, because those writes would be lost. The
    /// check is a failing statement inside a transaction, because a read/write-splitting proxy
    /// would send a plain query to a replica.
    fn verify(&mut self, _: &str) -> QueryResult<()> {
        let sql = "START TRANSACTION; SELECT (SELECT 1 UNION ALL SELECT 2 FROM DUAL
                       WHERE CAST(@@global.read_only AS CHAR) NOT IN ('0', 'OFF')); COMMIT";
        self.batch_execute(sql).map_err(|error| {
            if !error.to_string().starts_with("Subquery returns more than 1 row") {
                return error;
            }
            _ = self.batch_execute("ROLLBACK");
            let text = "the server is read-only (a replica?)".to_owned();
            Error::DatabaseError(DatabaseErrorKind::ReadOnlyTransaction, Box::new(text))
        })
    }

    /// MySQL rolls back on a deadlock and commits implicitly on DDL, even inside a procedure. With
    /// autocommit off, the applier's later statements stay uncommitted, and the missing savepoint
    /// makes hapax's commit fail.
    ///
    /// The row in `processed_event_open` marks implicitly committed claims as in doubt. It also
    /// makes every commit a write, so a batch of duplicates waits for replication as the original
    /// claims did.
    ///
    /// `sql_notes = 0` suppresses MariaDB's stack trace notes, so the last diagnostic condition is
    /// the error itself.
    fn begin(
        &mut self,
        session_state: &mut String,
        zone: &str,
        context: &TxContext,
    ) -> QueryResult<()> {
        let limit = context.statement_timeout;
        let (seconds, millis) = (limit.as_secs_f64(), limit.as_millis());
        let idle = context.idle_timeout().as_secs();
        // MariaDB and MySQL name their timeouts differently, hence the versioned comments. MySQL's
        // statement timeout covers only SELECT, so lock waits are limited too. Its idle timeout
        // also applies between transactions; the pool replaces those connections.
        let mut sql = format!(
            "SET NAMES utf8mb4; SET SESSION autocommit = 0, time_zone = {zone},
                 foreign_key_checks = 1, unique_checks = 1, sql_notes = 0, {LANGUAGE}, @hapax_error = 0, innodb_lock_wait_timeout = {LOCK_TIMEOUT_SECONDS}
                 /*M!100101 , max_statement_time = {seconds} */
                 /*M!100301 , idle_transaction_timeout = {idle} */
                 /*!50708 , max_execution_time = {millis}, lock_wait_timeout = {LOCK_TIMEOUT_SECONDS}, wait_timeout = {idle} */,
                 {session_state};
             SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED;
             START TRANSACTION READ WRITE; SAVEPOINT hapax"
        );
        if !context.claims.is_empty() {
            let number = context.number;
            _ = write!(sql, "; INSERT INTO processed_event_open VALUES ({number}, x'");
            context.claims.iter().for_each(|key| sql.push_str(&hex(&key.bytes)));
            sql.push_str("')");
        }
        AnsiTransactionManager::begin_transaction_sql(self, &sql)
    }

    /// On MySQL, `commit` detects an ended transaction. Claims committed early are in doubt.
    fn has_ended(&mut self) -> bool {
        false
    }

    fn commit(&mut self, _: &str, context: &TxContext) -> QueryResult<()> {
        let mut sql = "RELEASE SAVEPOINT hapax; ".to_owned();
        if !context.claims.is_empty() {
            _ = write!(sql, "DELETE FROM processed_event_open WHERE id = {}; ", context.number);
        }
        push_event_times(&mut sql, &context.dated);
        if let Some(condition) = &context.condition {
            // Force an error with a two-row subquery if the condition fails.
            _ = write!(
                sql,
                "SELECT (SELECT 1 UNION ALL SELECT 2 FROM DUAL WHERE NOT EXISTS ({condition})); "
            );
        }
        sql.push_str("COMMIT");
        self.batch_execute(&sql).map_err(|error| match error.to_string() {
            text if text.starts_with("SAVEPOINT hapax does not exist") => {
                NotCommitted::EndedByApplier.into_error()
            }
            text if text.starts_with("Subquery returns more than 1 row") => {
                NotCommitted::RetentionChanged.into_error()
            }
            _ => error,
        })?;
        // Reset diesel's transaction state, because the raw COMMIT bypassed it.
        *<AnsiTransactionManager as TransactionManager<Self>>::transaction_manager_status_mut(
            self,
        ) = Default::default();
        Ok(())
    }

    fn zone_setting(&mut self, zone: Zone) -> QueryResult<String> {
        time::zone_setting(self, zone)
    }

    /// Asks the server for the error number, because many errors share SQLSTATE HY000. If that
    /// query fails, the connection is lost.
    ///
    /// Uses a session variable because MySQL cannot prepare `SHOW ERRORS`, and because the next
    /// statement clears the diagnostics, which would break a second call.
    fn classify(&mut self, _: &Error) -> ErrorClass {
        _ = self.batch_execute(
            "GET DIAGNOSTICS @hapax_errors = NUMBER;
             GET DIAGNOSTICS CONDITION 1 @hapax_first_error = MYSQL_ERRNO;
             GET DIAGNOSTICS CONDITION @hapax_errors @hapax_error = MYSQL_ERRNO",
        );
        // After an error in a multi-table UPDATE, 5.7 appends 1105, "Unknown error".
        let number = "IF(@hapax_error = 1105, @hapax_first_error, @hapax_error)";
        diesel::sql_query(format!("SELECT CAST({number} AS SIGNED) AS number"))
            .get_result::<NumberRow>(self)
            .map_or(ErrorClass::ConnectionLost, |found| classify_error_number(found.number))
    }

    fn has_ended_on_server(&mut self) -> bool {
        self.batch_execute("RELEASE SAVEPOINT hapax").is_err()
    }
}
