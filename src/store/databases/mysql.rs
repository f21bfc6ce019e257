//! All that MySQL and MariaDB do differently.

mod block;
mod connect;
mod literal;
mod packet;
mod script;
mod sql_mode;
mod time;
mod types;

use std::collections::{HashMap, HashSet};
use std::fmt::Write;

use chrono::NaiveDateTime;
use diesel::connection::{AnsiTransactionManager, SimpleConnection, TransactionManager};
use diesel::mysql::Mysql;
use diesel::prelude::*;
use diesel::query_builder::{AstPass, Query, QueryFragment, QueryId};
use diesel::result::{ConnectionError, DatabaseErrorKind, Error, QueryResult};
use diesel::sql_types::{BigInt, Binary, Integer, Nullable, Text, Timestamp};
use diesel_migrations::{EmbeddedMigrations, embed_migrations};

use super::answers::{DueRow, Number, OWN_TABLES, Sentence, Time};
use super::{DbConnection, Kind};
use crate::event::{Zone, hex};
use crate::sql::{Dialect, Statement};
use crate::store::bound::Bound;
use crate::store::claim::{EventKey, Hash, KeptPayload, KnownClaim, NewClaim, StoredClaim};
use crate::store::database::{
    Claimed, Column, Database, DatedClaim, ErrorClass, Frame, NotCommitted,
};
use crate::store::held::NewHeldMessage;
use crate::store::outbox::NewOutboxMessage;
use crate::store::schema::{held_message, processed_event_payload};
use crate::store::session::at_primary;
use crate::store::time_zone::ZoneSample;
use crate::store::value::Value;

/// MySQL and MariaDB.
pub const KIND: Kind = Kind {
    feature: "mysql",
    dialect: Dialect::Mysql,
    has_time_types: true,
    reads_time_offsets: false,
    counts_upserts_twice: true,
    procedures_commit: true,
    has_one_writer: false,
    is_server: true,
    needs_name: true,
    parameters: &["unix_socket", "ssl_mode", "ssl_ca", "ssl_cert", "ssl_key"],
    target,
    beside,
    // MySQL assigns an unknown user a random authentication plugin, which 8.4 may have disabled.
    refuses_user: |text| text.contains("Access denied") || text.contains("' is not loaded"),
    open: |url| open(url).map(DbConnection::Mysql),
};

const MIGRATIONS: EmbeddedMigrations = embed_migrations!("migrations/mysql");

/// For the client library, `localhost` is a socket, whatever port stands behind it.
fn target(url: &str) -> String {
    let url = match url.strip_prefix("mariadb:") {
        Some(rest) => format!("mysql:{rest}"),
        None => url.to_owned(),
    };
    match url::Url::parse(&url) {
        Ok(mut parsed) if parsed.host_str() == Some("localhost") && parsed.port().is_some() => {
            _ = parsed.set_host(Some("127.0.0.1"));
            parsed.into()
        }
        _ => url,
    }
}

fn open(url: &str) -> Result<MysqlConnection, ConnectionError> {
    let mut connection = connect::connect(url)?;
    sql_mode::disable_oracle_parser(&mut connection)
        .map_err(ConnectionError::CouldntSetupConfiguration)?;
    match reads_at_replica(&mut connection) {
        Ok(false) => Ok(connection),
        Ok(true) => {
            let reason = "a proxy sends what reads within a transaction to a replica, which lags behind: switch that off \
                          there (TencentDB's has an option for it)";
            Err(ConnectionError::BadConnection(reason.to_owned()))
        }
        Err(error) => Err(ConnectionError::CouldntSetupConfiguration(error)),
    }
}

/// Whether reads within a transaction lead to a replica, and the rest does not.
fn reads_at_replica(connection: &mut MysqlConnection) -> QueryResult<bool> {
    let sql = diesel::sql_query(
        "SELECT CAST(CAST(@@global.read_only AS CHAR) NOT IN ('0', 'OFF') AS SIGNED) AS number",
    );
    let read: Number = at_primary(connection, |connection| sql.get_result(connection))?;
    Ok(read.number > 0 && connection.verify("").is_ok())
}

/// Another database of the server's.
fn beside(url: &str, name: &str) -> String {
    let (path, query) =
        url.split_once('?').map_or((url, None), |(path, query)| (path, Some(query)));
    let server = path.rsplit_once('/').map_or(path, |(server, _)| server);
    let query = query.map(|query| format!("?{query}")).unwrap_or_default();
    format!("{server}/{name}{query}")
}

/// The lock under which tables are changed is the server's, so it is named after the database.
const MIGRATION_LOCK: &str = "CONCAT('hapax ', LEFT(SHA2(DATABASE(), 256), 32))";
/// Longest wait for another instance's migrations, in seconds: millions of claims may have to be carried.
const MIGRATION_LOCK_SECONDS: u32 = 3_600;

/// Longest wait for a lock, in seconds: whoever waits holds claims that others wait for.
const LOCK_SECONDS: u32 = 1;

/// Some errors are known by their text alone.
const LANGUAGE: &str = "lc_messages = 'en_US'";

const RELEASE_LOCKS: &str = "SELECT RELEASE_ALL_LOCKS()";

/// What the user may not do in hapax's own tables. Rights come from many places, so the server is asked by statements that find no
/// row.
fn missing_right(connection: &mut MysqlConnection) -> QueryResult<Option<String>> {
    let own: Vec<Setting> = diesel::sql_query(format!(
        "SELECT table_name AS `Variable_name`, MIN(column_name) AS `Value` FROM information_schema.columns
         WHERE table_schema = DATABASE() AND table_name IN {OWN_TABLES} GROUP BY table_name"
    ))
    .load(connection)?;
    for Setting { name, value } in own {
        for sql in [
            format!("INSERT INTO {name} SELECT * FROM {name} WHERE 1 = 0"),
            format!("UPDATE {name} SET `{value}` = `{value}` WHERE 1 = 0"),
            format!("DELETE FROM {name} WHERE 1 = 0"),
        ] {
            // What else is wrong is told elsewhere.
            if let Err(error) = connection.batch_execute(&sql)
                && error.to_string().contains("command denied")
            {
                return Ok(Some(format!(
                    "{error}: GRANT SELECT, INSERT, UPDATE, DELETE ON the database's tables"
                )));
            }
        }
    }
    Ok(None)
}

/// Their names and engines.
fn tables_without_transactions(connection: &mut MysqlConnection) -> QueryResult<Vec<Setting>> {
    diesel::sql_query(
        "SELECT t.table_name AS `Variable_name`, t.engine AS `Value`
         FROM information_schema.tables t JOIN information_schema.engines e ON t.engine = e.engine
         WHERE t.table_schema = DATABASE() AND t.table_type = 'BASE TABLE' AND e.transactions <> 'YES'",
    )
    .load(connection)
}

impl Database for MysqlConnection {
    /// Returns the end of the SET statement in [`Self::begin`]: this connection's `sql_mode`, then
    /// the release of `GET_LOCK` locks if the server supports it (MySQL 5.7.5, MariaDB 10.5.2).
    fn mark_place(&mut self, _: &str) -> QueryResult<String> {
        self.batch_execute(&format!("SET SESSION {LANGUAGE}"))?;
        let mode = sql_mode::configure(self)?;
        Ok(match self.batch_execute(RELEASE_LOCKS) {
            Ok(()) => format!("{mode}; {RELEASE_LOCKS}"),
            Err(_) => mode,
        })
    }

    /// A user with the right to write to a replica is refused, too: what is written there is lost. Asked in a
    /// transaction, and with a statement that fails: a proxy that splits reads from writes would send a plain question
    /// to a replica.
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

    /// MySQL ends a transaction at a deadlock, and commits it at a statement like CREATE TABLE, also within a
    /// procedure. Without autocommit, what an applier does after that is not committed one by one; and the
    /// savepoint is gone, so that the commit fails. The row in `processed_event_open` tells others of claims
    /// that were committed so. Without notes (in which line of a procedure an error arose, on MariaDB) the last condition is the
    /// error. It also makes each commit a write, so that one that found only duplicates
    /// waits for a replica as that of their claims did.
    fn begin(&mut self, place: &mut String, zone: &str, frame: &Frame) -> QueryResult<()> {
        let limit = frame.statement_timeout;
        let (seconds, millis) = (limit.as_secs_f64(), limit.as_millis());
        let idle = frame.longest_pause().as_secs();
        // The comments are for MariaDB and for MySQL only, which limit a statement's time in different words
        // (MySQL that of SELECT alone, so the waits for rows and tables are limited, too), and how long a session may stand still
        // (MySQL also between transactions, where the pool notices).
        let mut sql = format!(
            "SET NAMES utf8mb4; SET SESSION autocommit = 0, time_zone = {zone},
                 foreign_key_checks = 1, unique_checks = 1, sql_notes = 0, {LANGUAGE}, @hapax_error = 0, innodb_lock_wait_timeout = {LOCK_SECONDS}
                 /*M!100101 , max_statement_time = {seconds} */
                 /*M!100301 , idle_transaction_timeout = {idle} */
                 /*!50708 , max_execution_time = {millis}, lock_wait_timeout = {LOCK_SECONDS}, wait_timeout = {idle} */,
                 {place};
             SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED;
             START TRANSACTION READ WRITE; SAVEPOINT hapax"
        );
        if !frame.claims.is_empty() {
            let number = frame.number;
            _ = write!(sql, "; INSERT INTO processed_event_open VALUES ({number}, x'");
            frame.claims.iter().for_each(|key| push_hex(&mut sql, &key.bytes));
            sql.push_str("')");
        }
        AnsiTransactionManager::begin_transaction_sql(self, &sql)
    }

    /// The commit finds out, and claims that were committed too early are marked.
    fn has_ended(&mut self) -> bool {
        false
    }

    fn commit(&mut self, _: &str, frame: &Frame) -> QueryResult<()> {
        let mut sql = "RELEASE SAVEPOINT hapax; ".to_owned();
        if !frame.claims.is_empty() {
            _ = write!(sql, "DELETE FROM processed_event_open WHERE id = {}; ", frame.number);
        }
        push_dated(&mut sql, &frame.dated);
        if let Some(condition) = &frame.condition {
            // A subquery that finds two rows is an error.
            _ = write!(
                sql,
                "SELECT (SELECT 1 UNION ALL SELECT 2 FROM DUAL WHERE NOT EXISTS ({condition})); "
            );
        }
        sql.push_str("COMMIT");
        self.batch_execute(&sql).map_err(|error| match error.to_string() {
            text if text.starts_with("SAVEPOINT hapax does not exist") => {
                NotCommitted::EndedWithin.into_error()
            }
            text if text.starts_with("Subquery returns more than 1 row") => {
                NotCommitted::RulesChanged.into_error()
            }
            _ => error,
        })?;
        // diesel did not see this COMMIT.
        *<AnsiTransactionManager as TransactionManager<Self>>::transaction_manager_status_mut(
            self,
        ) = Default::default();
        Ok(())
    }

    fn zone_setting(&mut self, zone: Zone) -> QueryResult<String> {
        time::zone_setting(self, zone)
    }

    fn sample_default_zone(&mut self) -> QueryResult<Vec<ZoneSample>> {
        time::sample_default_zone(self)
    }

    fn run_over(&mut self, statement: &Statement, batch: &Value<'_>) -> QueryResult<usize> {
        Bound::new(statement, std::iter::repeat(batch)).execute(self)
    }

    /// By the error's number, for which the server is asked: many have the SQLSTATE HY000. `SHOW ERRORS` would
    /// tell it without a variable, but MySQL does not prepare that. If the server does not answer, that is the answer.
    ///
    /// MySQL forgets the error with the next statement, so the variable tells it to who asks again.
    fn class_of(&mut self, _: &Error) -> ErrorClass {
        _ = self.batch_execute(
            "GET DIAGNOSTICS @hapax_errors = NUMBER;
             GET DIAGNOSTICS CONDITION 1 @hapax_first_error = MYSQL_ERRNO;
             GET DIAGNOSTICS CONDITION @hapax_errors @hapax_error = MYSQL_ERRNO",
        );
        // After an error in a multi-table UPDATE, 5.7 appends 1105, "Unknown error".
        let number = "IF(@hapax_error = 1105, @hapax_first_error, @hapax_error)";
        diesel::sql_query(format!("SELECT CAST({number} AS SIGNED) AS number"))
            .get_result::<Number>(self)
            .map_or(ErrorClass::Lost, |found| class_of_number(found.number))
    }

    /// MySQL tells of a statement with many rows only how many it inserted. So they are inserted by one
    /// plain statement, which fails as a whole and leaves nothing if one of them is known; then what is
    /// known is looked up, and the rest inserted. When another transaction is faster with one of them,
    /// the next look-up finds that row, for each statement of a READ COMMITTED transaction sees what is
    /// committed by then. Nothing here turns an error into silence, as INSERT IGNORE and ON DUPLICATE
    /// KEY UPDATE would for every unique key.
    fn claim(&mut self, claims: &[NewClaim<'_>], frame: &Frame) -> QueryResult<Claimed> {
        let mut known = match frame.expects_known {
            true => look_up(self, claims, frame.number)?,
            false => HashMap::new(),
        };
        loop {
            let unknown: Vec<&NewClaim<'_>> =
                claims.iter().filter(|claim| !known.contains_key(&claim.key)).collect();
            let Err(error) = insert(self, &unknown) else {
                let fresh = unknown.iter().map(|claim| claim.key).collect();
                return Ok(Claimed { fresh, known });
            };
            if !is_known_claim(&error) {
                return Err(error);
            }
            let before = known.len();
            known = look_up(self, claims, frame.number)?;
            if known.len() <= before {
                // The row that was in the way is gone again: neither fresh nor known.
                return Ok(Claimed { fresh: HashSet::new(), known });
            }
        }
    }

    fn find_claim(&mut self, key: &EventKey) -> QueryResult<Option<StoredClaim>> {
        let found: Option<Row> = diesel::sql_query(format!(
            "SELECT digest, p.event_time, {IS_UNCLEAR}) AS is_unclear, t.event_type, message_id,
                 occurred_at, processed_at, payload
             FROM processed_event p JOIN processed_event_type t ON t.id = p.event_type
             LEFT JOIN processed_event_payload k ON k.event_key = p.event_key WHERE p.event_key = ?"
        ))
        .bind::<Binary, _>(key.bytes.as_slice())
        .get_result(self)
        .optional()?;
        found
            .map(|row| {
                Ok(StoredClaim {
                    claim: known(&row.digest, row.event_time, row.is_unclear)?,
                    event_type: row.event_type,
                    message_id: row.message_id,
                    occurred_at: row.occurred_at,
                    processed_at: row.processed_at,
                    payload: row.payload,
                })
            })
            .transpose()
    }

    fn date_claims(&mut self, claims: &[DatedClaim]) -> QueryResult<()> {
        let mut sql = String::new();
        push_dated(&mut sql, claims);
        match sql.is_empty() {
            true => Ok(()),
            false => self.batch_execute(&sql),
        }
    }

    /// The mark of the transaction itself stays: it may be ended within, too.
    fn forget_claim(
        &mut self,
        key: &EventKey,
        until: NaiveDateTime,
        frame: &Frame,
    ) -> QueryResult<usize> {
        let hex = hex(&key.bytes);
        let claim = format!("p.event_key = x'{hex}' AND p.processed_at <= '{until}'");
        diesel::sql_query(format!(
            "DELETE t FROM processed_event_time t JOIN processed_event p
                 USING (event_type, event_time, event_key) WHERE {claim}"
        ))
        .execute(self)?;
        let sql = format!("DELETE p FROM processed_event p WHERE {claim}");
        let forgotten = diesel::sql_query(sql).execute(self)?;
        if forgotten > 0 {
            self.forget_mark(key, frame)?;
        }
        Ok(forgotten)
    }

    fn forget_mark(&mut self, key: &EventKey, frame: &Frame) -> QueryResult<()> {
        let hex = hex(&key.bytes);
        let others = format!("id <> {}", frame.number);
        diesel::sql_query(format!(
            "UPDATE processed_event_open SET event_keys = REPLACE(event_keys, x'{hex}', '')
                 WHERE LOCATE(x'{hex}', event_keys) > 0 AND {others}"
        ))
        .execute(self)?;
        // Found apart, for a DELETE would wait for the rows of all transactions that are under way.
        let empty = diesel::sql_query(format!(
            "SELECT id AS number FROM processed_event_open WHERE event_keys = '' AND {others}"
        ));
        for Number { number } in empty.load(self)? {
            let sql = format!("DELETE FROM processed_event_open WHERE id = {number}");
            diesel::sql_query(sql).execute(self)?;
        }
        Ok(())
    }

    fn insert_held(&mut self, messages: &[NewHeldMessage]) -> QueryResult<()> {
        for chunk in packet::chunks(messages, |row| row.body.len() + row.detail.len()) {
            diesel::insert_into(held_message::table).values(chunk).execute(self)?;
        }
        Ok(())
    }

    fn insert_payloads(&mut self, payloads: &[KeptPayload<'_>]) -> QueryResult<()> {
        for chunk in packet::chunks(payloads, |row| row.payload.len()) {
            diesel::insert_into(processed_event_payload::table).values(chunk).execute(self)?;
        }
        Ok(())
    }

    fn insert_outgoing(
        &mut self,
        consumer: &str,
        messages: &[NewOutboxMessage],
    ) -> QueryResult<()> {
        let chunks: Vec<_> = packet::chunks(messages, |row| row.emission.payload.len()).collect();
        if chunks.len() != 1 {
            return chunks.into_iter().try_for_each(|chunk| self.insert_outgoing(consumer, chunk));
        }
        let row = "(?, ?, ?, ?, ?, ?, ?, ?, ?, UTC_TIMESTAMP(6) + INTERVAL ? MICROSECOND, '', ?)";
        let mut query = diesel::sql_query(format!(
            "INSERT INTO outbox_message (message_key, consumer, target, event_id, event_type, ordering_key,
                 payload, occurred_at, created_at, next_try, detail, traceparent) VALUES {}",
            vec![row; messages.len()].join(", ")
        ))
        .into_boxed::<Mysql>();
        for message in messages {
            let emission = &message.emission;
            query = query
                .bind::<Binary, _>(message.key.as_slice())
                .bind::<Text, _>(consumer)
                .bind::<Text, _>(&emission.target)
                .bind::<Text, _>(&emission.event_id)
                .bind::<Text, _>(&emission.event_type)
                .bind::<Nullable<Text>, _>(emission.ordering_key.as_ref())
                .bind::<Text, _>(&emission.payload)
                .bind::<Nullable<Timestamp>, _>(emission.occurred_at)
                .bind::<Timestamp, _>(message.created_at)
                .bind::<BigInt, _>(message.lease.as_micros() as i64)
                .bind::<Nullable<Text>, _>(emission.traceparent.as_ref());
        }
        query.execute(self).map(drop)
    }

    /// It finds a range in its index only where the id is a constant, and reads the whole backlog of a key otherwise: 6.7 s
    /// instead of 0.06 s for 256 among 100,000.
    fn predecessors(&self, ids: &[i64], only_alive: bool) -> String {
        let alive = if only_alive { "AND b.next_try IS NOT NULL" } else { "" };
        let one = |id: &i64| {
            format!(
                "(SELECT {id} AS id, (SELECT b.id FROM outbox_message a JOIN outbox_message b
                      ON b.consumer = a.consumer AND b.target = a.target AND b.ordering_key = a.ordering_key
                  WHERE a.id = {id} AND b.id < {id} {alive} ORDER BY b.id DESC LIMIT 1) AS behind)"
            )
        };
        ids.iter().map(one).collect::<Vec<_>>().join(" UNION ALL ")
    }

    /// SKIP LOCKED is known since MySQL 8.0 and MariaDB 10.6; without it instances wait for each other.
    fn lock_due(
        &mut self,
        consumer: &str,
        event_type: &str,
        queues: &[&str],
        limit: i64,
    ) -> QueryResult<Vec<(i64, i32)>> {
        if queues.is_empty() {
            return Ok(Vec::new());
        }
        let mut due = |lock: &str| {
            let marks = vec!["?"; queues.len()].join(", ");
            let mut query = diesel::sql_query(format!(
                "SELECT id, tries FROM held_message
                 WHERE consumer = ? AND event_type = ? AND queue IN ({marks})
                     AND next_try <= UTC_TIMESTAMP(6) ORDER BY next_try LIMIT ? FOR UPDATE {lock}"
            ))
            .into_boxed::<Mysql>()
            .bind::<Text, _>(consumer)
            .bind::<Text, _>(event_type);
            for queue in queues {
                query = query.bind::<Text, _>(*queue);
            }
            query.bind::<BigInt, _>(limit).load::<DueRow>(self)
        };
        let rows = due("SKIP LOCKED").or_else(|_| due(""))?;
        Ok(rows.into_iter().map(|row| (row.id, row.tries)).collect())
    }

    fn lease_held(&mut self, ids: &[i64], lease: i64) -> QueryResult<()> {
        let list = ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        self.batch_execute(&format!(
            "UPDATE held_message SET tries = tries + 1,
                 next_try = UTC_TIMESTAMP(6) + INTERVAL ({lease} + id % 60) SECOND
             WHERE id IN ({list})"
        ))
    }

    fn delete_claims(
        &mut self,
        event_type: i32,
        horizon: NaiveDateTime,
        limit: i64,
    ) -> QueryResult<usize> {
        let old: Vec<DatedKey> = diesel::sql_query(
            "SELECT event_key, event_time FROM processed_event_time WHERE event_type = ? AND event_time < ?
             ORDER BY event_time LIMIT ? FOR UPDATE",
        )
        .bind::<Integer, _>(event_type)
        .bind::<Timestamp, _>(horizon)
        .bind::<BigInt, _>(limit)
        .load(self)?;
        let Some(DatedKey { event_time: last, .. }) = old.last() else { return Ok(0) };
        let mut keys = String::new();
        for (index, key) in old.iter().enumerate() {
            keys.push_str(if index == 0 { "x'" } else { ", x'" });
            push_hex(&mut keys, &key.event_key);
            keys.push('\'');
        }
        for (table, more) in [
            ("processed_event_payload", String::new()),
            ("processed_event", String::new()),
            (
                "processed_event_time",
                format!(" AND event_type = {event_type} AND event_time <= '{last}'"),
            ),
        ] {
            self.batch_execute(&format!("DELETE FROM {table} WHERE event_key IN ({keys}){more}"))?;
        }
        Ok(old.len())
    }

    fn event_time_below(
        &mut self,
        event_type: i32,
        claims: i64,
    ) -> QueryResult<Option<NaiveDateTime>> {
        let found: Option<Time> = diesel::sql_query(
            "SELECT event_time AS time FROM processed_event_time WHERE event_type = ?
             ORDER BY event_time DESC LIMIT 1 OFFSET ?",
        )
        .bind::<Integer, _>(event_type)
        .bind::<BigInt, _>(claims)
        .get_result(self)
        .optional()?;
        Ok(found.map(|row| row.time))
    }

    fn now(&mut self) -> QueryResult<NaiveDateTime> {
        Ok(diesel::sql_query("SELECT UTC_TIMESTAMP(6) AS time").get_result::<Time>(self)?.time)
    }

    /// `max_user_connections` is 0 where there is no limit to a user's.
    fn connection_limit(&mut self) -> QueryResult<Option<i64>> {
        let sql = "SELECT CAST(
            IF(@@max_user_connections = 0, @@max_connections,
               LEAST(@@max_connections, @@max_user_connections)) AS SIGNED) AS number";
        Ok(Some(diesel::sql_query(sql).get_result::<Number>(self)?.number))
    }

    fn concerns(&mut self) -> QueryResult<Vec<String>> {
        let settings: Vec<Setting> = diesel::sql_query(
            "SHOW VARIABLES WHERE Variable_name IN ('innodb_flush_log_at_trx_commit', 'log_bin', 'sync_binlog',
                 'binlog_format', 'max_allowed_packet', 'version')",
        )
        .load(self)?;
        let settings = settings.into_iter().map(|row| (row.name.to_lowercase(), row.value));
        let mut found = concerns_of(&settings.collect());
        found.extend(missing_right(self)?);
        found.extend(tables_without_transactions(self)?.into_iter().map(|row| {
            let Setting { name, value } = row;
            format!(
                "the table {name} has the engine {value}, which cannot roll back: an event that is tried again \
                 changes it again; ALTER it to InnoDB"
            )
        }));
        Ok(found)
    }

    fn notes(&mut self) -> QueryResult<Vec<String>> {
        let found: Vec<Sentence> = diesel::sql_query(
            "SELECT CONCAT('innodb_buffer_pool_size is ', @@innodb_buffer_pool_size DIV 1048576,
                 ' MiB, and the keys of what was applied have ', index_length DIV 1048576, ' MiB',
                 ': each event waits for the disk; raise it') AS sentence
             FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name = 'processed_event'
                 AND index_length > @@innodb_buffer_pool_size DIV 2",
        )
        .load(self)?;
        let mut notes: Vec<String> = found.into_iter().map(|row| row.sentence).collect();
        let enforces_checks = "SELECT 0 /*!80016 + 1 */ /*M!100201 + 1 */ AS number";
        if diesel::sql_query(enforces_checks).get_result::<Number>(self)?.number == 0 {
            let note = "this server ignores CHECK constraints (MySQL enforces them from 8.0.16); \
                        to enforce a limit, put it in the statement's WHERE clause and set `rows`";
            notes.push(note.to_owned());
        }
        Ok(notes)
    }

    fn lasting(&mut self) -> QueryResult<Option<String>> {
        // A view, a trigger or a function can lead there, too.
        let found = tables_without_transactions(self)?.into_iter().next();
        Ok(found.map(|row| format!("the engine of the table {} cannot roll back", row.name)))
    }

    fn has_ended_surely(&mut self) -> bool {
        self.batch_execute("RELEASE SAVEPOINT hapax").is_err()
    }

    fn schemas(&mut self) -> QueryResult<Vec<String>> {
        let sql = "SELECT schema_name AS sentence FROM information_schema.schemata";
        let found: Vec<Sentence> = diesel::sql_query(sql).load(self)?;
        Ok(found.into_iter().map(|row| row.sentence).collect())
    }

    fn begin_alone(&mut self) -> QueryResult<()> {
        sql_mode::configure(self)?;
        // The lock goes with the session, which says nothing while another one migrates.
        self.batch_execute("SET SESSION wait_timeout = 31536000")?;
        let sql = format!("SELECT GET_LOCK({MIGRATION_LOCK}, {MIGRATION_LOCK_SECONDS}) AS number");
        let ask = diesel::sql_query(sql);
        let answer: Number = at_primary(self, |connection| ask.get_result(connection))?;
        match answer.number {
            1 => Ok(()),
            _ => {
                let text = format!(
                    "another instance has been changing hapax's tables for {MIGRATION_LOCK_SECONDS} s"
                );
                Err(Error::QueryBuilderError(text.into()))
            }
        }
    }

    fn migrations(&self) -> EmbeddedMigrations {
        MIGRATIONS
    }

    fn columns(&mut self) -> QueryResult<Vec<Column>> {
        let sql = "SELECT c.table_name AS table_name, c.column_name AS name,
                CONCAT(CASE WHEN c.numeric_precision IS NOT NULL THEN 'COALESCE(CAST(`'
                            WHEN c.data_type LIKE '%blob' OR c.data_type LIKE '%binary' THEN 'COALESCE(HEX(`'
                            ELSE 'COALESCE(QUOTE(`' END, c.column_name,
                       IF(c.numeric_precision IS NULL, '`), ''NULL'')', '` AS CHAR), ''NULL'')')) AS as_text,
                CASE WHEN c.extra LIKE '%auto_increment%' THEN CONCAT(c.table_name, '.', c.column_name) ELSE
                    (SELECT MIN(CONCAT(k.referenced_table_name, '.', k.referenced_column_name))
                     FROM information_schema.key_column_usage k
                     WHERE k.table_schema = DATABASE() AND k.table_name = c.table_name
                         AND k.column_name = c.column_name AND k.referenced_table_name IS NOT NULL)
                END AS numbered_as
            FROM information_schema.columns c JOIN information_schema.tables t
                ON t.table_schema = c.table_schema AND t.table_name = c.table_name
            WHERE c.table_schema = DATABASE() AND t.table_type = 'BASE TABLE'
            ORDER BY c.table_name, c.ordinal_position";
        diesel::sql_query(sql).load(self)
    }

    fn create_place(&mut self, name: &str) -> QueryResult<()> {
        self.batch_execute(&format!("CREATE DATABASE {name}"))
    }

    fn remove_place(&mut self, name: &str, _: &str) -> QueryResult<()> {
        self.batch_execute(&format!("DROP DATABASE {name}"))
    }

    fn end_sessions(&mut self, name: &str) -> QueryResult<usize> {
        // MySQL's information_schema.processlist fails while a session runs a statement with bytes in it.
        let mut sessions: Vec<ServerSession> = diesel::sql_query("SHOW PROCESSLIST").load(self)?;
        let own: Number = diesel::sql_query("SELECT CAST(CONNECTION_ID() AS SIGNED) AS number")
            .get_result(self)?;
        sessions.retain(|session| {
            session.database.as_deref() == Some(name) && session.id != own.number
        });
        // A session may have ended by itself.
        let mut end =
            |session: &ServerSession| self.batch_execute(&format!("KILL {}", session.id)).is_ok();
        Ok(sessions.iter().filter(|session| end(session)).count())
    }

    fn has_table(&mut self, name: &str) -> QueryResult<bool> {
        let sql = "SELECT COUNT(*) AS number FROM information_schema.tables
                   WHERE table_schema = DATABASE() AND table_name = ?";
        let find = diesel::sql_query(sql).bind::<Text, _>(name);
        Ok(at_primary(self, |connection| find.get_result::<Number>(connection))?.number > 0)
    }
}

/// The `max_allowed_packet` that MySQL needs. Events are sent one by one.
const MYSQL_PACKET_BYTES: u64 = 4 << 20;
/// MariaDB gets a batch in one statement: up to 4 MiB of bodies, which grow when they are quoted.
const MARIADB_PACKET_BYTES: u64 = 16 << 20;

/// What the server's settings mean for hapax, by their names. A server may lack one: MySQL has taken some away. What each
/// transaction sets for itself, such as the isolation level and `sql_mode`, is no concern.
fn concerns_of(settings: &HashMap<String, String>) -> Vec<String> {
    let setting = |name: &str| settings.get(name).map_or("", String::as_str);
    let has_binary_log = setting("log_bin") == "ON";
    let (flush, sync) = (setting("innodb_flush_log_at_trx_commit"), setting("sync_binlog"));
    let packet = setting("max_allowed_packet");
    let mut found = Vec::new();
    if flush != "1" {
        found.push(format!(
            "innodb_flush_log_at_trx_commit is {flush} and not 1: a crash of the server can lose what was \
             deleted from the queue already"
        ));
    }
    if has_binary_log && sync != "1" {
        found.push(format!(
            "sync_binlog is {sync} and not 1, beside a binary log: a power cut can lose what was deleted \
             from the queue already"
        ));
    }
    if has_binary_log && setting("binlog_format") == "STATEMENT" {
        found.push(
            "binlog_format is STATEMENT: the server refuses whatever a READ COMMITTED transaction writes, \
             and hapax's are such, so no event can be applied; set it to ROW"
                .to_owned(),
        );
    }
    let is_mariadb = setting("version").contains("MariaDB");
    let needed = if is_mariadb { MARIADB_PACKET_BYTES } else { MYSQL_PACKET_BYTES };
    if packet.parse().is_ok_and(|bytes: u64| bytes < needed) {
        found.push(format!(
            "max_allowed_packet is {packet} and less than {needed}: the server refuses larger \
             batches and ends the connection, and their events are tried again in smaller ones"
        ));
    }
    found
}

/// By the numbers of MariaDB's `errmsg-utf8.txt` and MySQL's `messages_to_clients.txt`.
fn class_of_number(code: i64) -> ErrorClass {
    match code {
        // Disk, memory, connections, access.
        1021 | 1026 | 1030 | 1037 | 1038 | 1040 | 1041 | 1044 | 1045 | 1114 | 1203 | 1226 => {
            ErrorClass::Down
        }
        // Lock time-out, deadlock, a row that changed since the transaction's snapshot.
        1020 | 1205 | 1213 => ErrorClass::Contended,
        // Read-only, a Galera node that is not ready.
        1047 | 1290 | 1792 | 1836 => ErrorClass::Down,
        // Shutting down, killed, the network.
        1053 | 1152..=1161 | 1927 => ErrorClass::Lost,
        // A value is missing, or a check is violated. 3819 is MySQL's, 4025 MariaDB's.
        1048 | 1364 | 3819 | 4025 => ErrorClass::Never,
        // A value does not fit.
        1264 | 1265 | 1292 | 1365 | 1366 | 1367 | 1406 | 1411 | 1441 | 1690 | 3140 | 3141 => {
            ErrorClass::Never
        }
        // A character is invalid, or missing from the column's character set.
        1300 | 1977 | 3854 | 3988 => ErrorClass::Never,
        // A number, time or geometry is invalid.
        1416 | 1525 | 1916..=1918 | 3020 | 3037 | 3616 | 3617 => ErrorClass::Never,
        // A JSON value is too large, missing or not convertible.
        3150 | 3151 | 3155..=3158 | 3665 | 3666 | 3669 | 3966 | 3967 => ErrorClass::Never,
        // A value does not fit a functional index.
        3751 | 3752 | 3903 | 3904 | 3907 => ErrorClass::Never,
        _ => ErrorClass::Later,
    }
}

/// `Duplicate entry '…' for key 'processed_event_key'`, with the table in front since MySQL 8.0.19.
fn is_known_claim(error: &Error) -> bool {
    match error {
        Error::DatabaseError(DatabaseErrorKind::UniqueViolation, information) => {
            information.message().ends_with("processed_event_key'")
        }
        _ => false,
    }
}

fn push_hex(sql: &mut String, bytes: &[u8]) {
    sql.push_str(&hex(bytes));
}

/// The statement that inserts into `processed_event_time`; nothing if there is nothing to insert.
fn push_dated(sql: &mut String, claims: &[DatedClaim]) {
    for (index, DatedClaim { event_type, key, event_time }) in claims.iter().enumerate() {
        let begin = if index == 0 { "INSERT INTO processed_event_time VALUES " } else { ", " };
        _ = write!(sql, "{begin}({event_type}, '{}', x'", event_time.format("%F %T%.6f"));
        push_hex(sql, &key.bytes);
        sql.push_str("')");
    }
    if !claims.is_empty() {
        sql.push_str("; ");
    }
}

fn known(
    digest: &[u8],
    event_time: Option<NaiveDateTime>,
    is_unclear: i64,
) -> QueryResult<KnownClaim> {
    Ok(KnownClaim { digest: hash(digest)?, event_time, is_unclear: is_unclear != 0 })
}

fn hash(bytes: &[u8]) -> QueryResult<Hash> {
    bytes.try_into().map_err(|error| Error::DeserializationError(Box::new(error)))
}

/// Whether the claim `p` was committed by a statement within its transaction; a parenthesis is to follow.
const IS_UNCLEAR: &str = "EXISTS (SELECT 1 FROM processed_event_open o
    WHERE LOCATE(p.event_key, o.event_keys) > 0";

fn look_up(
    connection: &mut MysqlConnection,
    claims: &[NewClaim<'_>],
    own_number: i64,
) -> QueryResult<HashMap<EventKey, KnownClaim>> {
    let keys: HashMap<Hash, EventKey> =
        claims.iter().map(|claim| (claim.key.bytes, claim.key)).collect();
    type Found = (Vec<u8>, Vec<u8>, Option<NaiveDateTime>, i64);
    let rows: Vec<Found> = LookUp { claims, own_number }.load(connection)?;
    rows.into_iter()
        .map(|(key, digest, event_time, is_unclear)| {
            Ok((keys[&hash(&key)?], known(&digest, event_time, is_unclear)?))
        })
        .collect()
}

struct LookUp<'a> {
    claims: &'a [NewClaim<'a>],
    /// The transaction sees its own row in `processed_event_open`.
    own_number: i64,
}

impl QueryFragment<Mysql> for LookUp<'_> {
    fn walk_ast<'b>(&'b self, mut out: AstPass<'_, 'b, Mysql>) -> QueryResult<()> {
        out.unsafe_to_cache_prepared();
        out.push_sql("SELECT event_key, digest, event_time, ");
        out.push_sql(IS_UNCLEAR);
        out.push_sql(" AND o.id <> ");
        out.push_bind_param::<BigInt, _>(&self.own_number)?;
        out.push_sql(") FROM processed_event p WHERE event_key IN (");
        for (index, claim) in self.claims.iter().enumerate() {
            out.push_sql(if index == 0 { "" } else { ", " });
            out.push_bind_param::<Binary, _>(claim.key.bytes.as_slice())?;
        }
        out.push_sql(")");
        Ok(())
    }
}

impl QueryId for LookUp<'_> {
    type QueryId = ();
    const HAS_STATIC_QUERY_ID: bool = false;
}

impl Query for LookUp<'_> {
    type SqlType = (Binary, Binary, Nullable<Timestamp>, BigInt);
}

impl<C> RunQueryDsl<C> for LookUp<'_> {}

fn insert(connection: &mut MysqlConnection, claims: &[&NewClaim<'_>]) -> QueryResult<()> {
    match claims.is_empty() {
        true => Ok(()),
        false => InsertClaims(claims).execute(connection).map(drop),
    }
}

/// One plain statement. Its text depends on how many claims there are; it stays prepared, which
/// saves a round trip, for numbers that are powers of two: a lone event, and full batches as they
/// are by default. More of these texts would cost the server memory for each connection.
struct InsertClaims<'a>(&'a [&'a NewClaim<'a>]);

impl QueryFragment<Mysql> for InsertClaims<'_> {
    fn walk_ast<'b>(&'b self, mut out: AstPass<'_, 'b, Mysql>) -> QueryResult<()> {
        if !self.0.len().is_power_of_two() {
            out.unsafe_to_cache_prepared();
        }
        out.push_sql(
            "INSERT INTO processed_event (event_key, digest, event_type, message_id, occurred_at, \
             event_time, processed_at) VALUES ",
        );
        for (index, claim) in self.0.iter().enumerate() {
            out.push_sql(if index == 0 { "(" } else { ", (" });
            out.push_bind_param::<Binary, _>(claim.key.bytes.as_slice())?;
            out.push_sql(", ");
            out.push_bind_param::<Binary, _>(claim.digest.as_slice())?;
            out.push_sql(", ");
            out.push_bind_param::<Integer, _>(&claim.event_type)?;
            out.push_sql(", ");
            out.push_bind_param::<Text, _>(claim.message_id)?;
            out.push_sql(", ");
            out.push_bind_param::<Nullable<Timestamp>, _>(&claim.occurred_at)?;
            out.push_sql(", ");
            out.push_bind_param::<Nullable<Timestamp>, _>(&claim.event_time)?;
            out.push_sql(", coalesce(");
            out.push_bind_param::<Nullable<Timestamp>, _>(&claim.processed_at)?;
            out.push_sql(", UTC_TIMESTAMP(6)))");
        }
        Ok(())
    }
}

impl QueryId for InsertClaims<'_> {
    type QueryId = ();
    const HAS_STATIC_QUERY_ID: bool = false;
}

impl<C> RunQueryDsl<C> for InsertClaims<'_> {}

#[derive(QueryableByName)]
struct Row {
    #[diesel(sql_type = Binary)]
    digest: Vec<u8>,
    #[diesel(sql_type = Nullable<Timestamp>)]
    event_time: Option<NaiveDateTime>,
    #[diesel(sql_type = BigInt)]
    is_unclear: i64,
    #[diesel(sql_type = Text)]
    event_type: String,
    #[diesel(sql_type = Text)]
    message_id: String,
    #[diesel(sql_type = Nullable<Timestamp>)]
    occurred_at: Option<NaiveDateTime>,
    #[diesel(sql_type = Timestamp)]
    processed_at: NaiveDateTime,
    #[diesel(sql_type = Nullable<Text>)]
    payload: Option<String>,
}

#[derive(QueryableByName)]
struct DatedKey {
    #[diesel(sql_type = Binary)]
    event_key: Vec<u8>,
    #[diesel(sql_type = Timestamp)]
    event_time: NaiveDateTime,
}

/// A row of `SHOW STATUS` or `SHOW VARIABLES`.
#[derive(QueryableByName)]
struct Setting {
    #[diesel(sql_type = Text, column_name = "Variable_name")]
    name: String,
    #[diesel(sql_type = Text, column_name = "Value")]
    value: String,
}

/// A row of `SHOW PROCESSLIST`.
#[derive(QueryableByName)]
struct ServerSession {
    #[diesel(sql_type = BigInt, column_name = "Id")]
    id: i64,
    #[diesel(sql_type = Nullable<Text>, column_name = "db")]
    database: Option<String>,
}
