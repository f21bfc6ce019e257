use diesel::connection::{AnsiTransactionManager, CacheSize, SimpleConnection};
use diesel::prelude::*;
use diesel::result::{DatabaseErrorKind, Error};

use super::errors::{classify_sqlstate, is_unknown_statement, sqlstate};
use super::time;
use crate::event::Zone;
use crate::store::backend::rows::BoolRow;
use crate::store::backend::traits::TransactionOps;
use crate::store::types::{ErrorClass, NotCommitted, TxContext};

/// Clears the settings, temporary tables and locks left by earlier events. Each transaction then
/// sets what it needs, because server and role defaults vary.
const RESET_SESSION: &str =
    "RESET ROLE; RESET ALL; SET client_encoding = 'UTF8'; DISCARD TEMP; DISCARD SEQUENCES;
    SELECT pg_advisory_unlock_all()";

/// For transactions that run no applier. A plan cached while a table was empty would keep using a
/// sequential scan as the table grows. JIT is off because high cost estimates would trigger
/// compilation that only slows these queries.
const FORCE_INDEX_SCANS: &str = "SET LOCAL enable_seqscan = off; SET LOCAL jit = off;";

/// Lock timeouts are short, because a waiting transaction holds locks on claims. A single event
/// waits long enough for deadlock detection, which starts after one second. A batch is cheaper to
/// retry early, so it waits only for the batches ahead of it: about four, at 100 ms each.
const LOCK_TIMEOUT_MILLIS: u32 = 1_500;
const BATCH_LOCK_TIMEOUT_MILLIS: u32 = 500;

/// The query before COMMIT aborts the transaction by casting one of these strings to an integer.
const RULES_CHANGED: &str = "hapax: the rules changed";
const ENDED: &str = "hapax: the transaction ended";
/// Tests whether the original transaction is still open. An applier can run `COMMIT; BEGIN` without
/// the client library noticing, but that clears this transaction-local setting.
const IS_OURS: &str = "current_setting('hapax.transaction', true) IS NOT DISTINCT FROM 'ours'";

impl TransactionOps for PgConnection {
    /// Prepares a uniquely named statement and returns its name. Every transaction executes it
    /// first, to detect a transaction-pooling proxy that does not track prepared statements. Behind
    /// such a proxy, one event type could otherwise run another's SQL.
    ///
    /// Also deallocates the statements of the session's previous client, so that client detects the
    /// proxy too and its statement names do not collide with ours.
    fn init_session(&mut self, _: &str) -> QueryResult<String> {
        let name = format!("hapax_{:016x}", rand::random::<u64>());
        self.batch_execute(&format!(
            "DO $$ DECLARE old text; BEGIN
                 FOR old IN SELECT name FROM pg_prepared_statements WHERE name ~ '^(hapax|__diesel)_' LOOP
                     EXECUTE format('DEALLOCATE %I', old);
                 END LOOP;
             END $$;
             PREPARE {name} AS SELECT 1"
        ))?;
        Ok(name)
    }

    /// Fails on a standby. READ WRITE overrides a role's read-only default.
    fn verify(&mut self, _: &str) -> QueryResult<()> {
        self.batch_execute("BEGIN READ WRITE; COMMIT")
    }

    fn begin(
        &mut self,
        session_state: &mut String,
        zone: &str,
        context: &TxContext,
    ) -> QueryResult<()> {
        let begun = AnsiTransactionManager::begin_transaction_sql(
            self,
            &begin_sql(session_state, zone, context),
        );
        match begun {
            Err(error) if !session_state.is_empty() && is_unknown_statement(&error) => {
                self.batch_execute("ROLLBACK")?;
                tracing::info!(
                    "detected a transaction-pooling proxy; disabling the prepared statement \
                     cache on this connection"
                );
                self.set_prepared_statement_cache_size(CacheSize::Disabled);
                session_state.clear();
                AnsiTransactionManager::begin_transaction_sql(
                    self,
                    &begin_sql(session_state, zone, context),
                )
            }
            begun => begun,
        }
    }

    /// diesel already tracks libpq's transaction status. Other cases are detected at commit.
    fn has_ended(&mut self) -> bool {
        false
    }

    /// A session-level SET survives only if its transaction commits.
    fn was_committed(&mut self, context: &TxContext) -> bool {
        let number = context.number;
        let query = diesel::sql_query(format!(
            "SELECT current_setting('hapax.committed', true) IS NOT DISTINCT FROM '{number}' AS yes"
        ));
        query.get_result::<BoolRow>(self).is_ok_and(|row| row.yes)
    }

    /// Runs a query first to detect an aborted transaction, where COMMIT would silently roll back.
    fn commit(&mut self, _: &str, context: &TxContext) -> QueryResult<()> {
        let changed = context
            .condition
            .as_ref()
            .map(|condition| format!("WHEN NOT EXISTS ({condition}) THEN '{RULES_CHANGED}'"));
        let commit = format!(
            "SELECT CAST(CASE WHEN NOT ({IS_OURS}) THEN '{ENDED}' {} ELSE '1' END AS integer); COMMIT",
            changed.unwrap_or_default()
        );
        self.batch_execute(&commit).map_err(|error| match sqlstate(&error).as_deref() {
            Some("25P02") => NotCommitted::ErrorIgnored.into_error(),
            Some("22P02") if error.to_string().contains(RULES_CHANGED) => {
                NotCommitted::RetentionChanged.into_error()
            }
            Some("22P02") if error.to_string().contains(ENDED) => {
                NotCommitted::EndedByApplier.into_error()
            }
            _ => error,
        })
    }

    fn zone_setting(&mut self, zone: Zone) -> QueryResult<String> {
        time::zone_setting(self, zone)
    }

    fn classify(&mut self, error: &Error) -> ErrorClass {
        if is_unknown_statement(error) {
            self.set_prepared_statement_cache_size(CacheSize::Disabled);
        }
        match error {
            Error::DatabaseError(DatabaseErrorKind::ClosedConnection, _)
            | Error::DatabaseError(DatabaseErrorKind::UnableToSendCommand, _) => {
                ErrorClass::ConnectionLost
            }
            _ => classify_sqlstate(sqlstate(error).as_deref()),
        }
    }
}

fn begin_sql(session_state: &str, zone: &str, context: &TxContext) -> String {
    let millis = context.statement_timeout.as_millis();
    let lock_millis =
        if context.claims.len() > 1 { BATCH_LOCK_TIMEOUT_MILLIS } else { LOCK_TIMEOUT_MILLIS };
    let prepared = if session_state.is_empty() { "" } else { "EXECUTE " };
    let planner = if context.claims.is_empty() { FORCE_INDEX_SCANS } else { "" };
    format!(
        "BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE; {prepared}{session_state}; {RESET_SESSION};
         SET TIME ZONE {zone};
         SET LOCAL hapax.transaction = 'ours'; SET hapax.committed = '{}'; {planner}
         SET LOCAL statement_timeout = {millis}; SET LOCAL lock_timeout = {lock_millis};
         SET LOCAL idle_in_transaction_session_timeout = {}",
        context.number,
        context.idle_timeout().as_millis()
    )
}
