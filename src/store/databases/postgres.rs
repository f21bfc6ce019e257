//! All that PostgreSQL does differently.

mod block;
mod literal;
mod script;
mod text;
mod time;
mod types;

use std::collections::{HashMap, HashSet};
use std::path::Path;
use std::time::{Duration, Instant};

use chrono::NaiveDateTime;
use diesel::connection::{AnsiTransactionManager, CacheSize, SimpleConnection, TransactionManager};
use diesel::deserialize::{FromSql, FromSqlRow};
use diesel::expression::AsExpression;
use diesel::pg::{Pg, PgValue};
use diesel::prelude::*;
use diesel::query_builder::{AstPass, Query, QueryFragment, QueryId};
use diesel::result::{ConnectionError, DatabaseErrorKind, Error, QueryResult};
use diesel::serialize::{IsNull, Output, ToSql};
use diesel::sql_types::{
    Array, BigInt, Binary, Bool, Integer, Nullable, Text, Timestamp, Uuid as SqlUuid,
};
use diesel_migrations::{EmbeddedMigrations, embed_migrations};

use super::answers::{DueRow, Number, OWN_TABLES, Sentence, Time};
use super::{DbConnection, Kind};
use crate::event::Zone;
use crate::sql::{Dialect, Statement};
use crate::store::bound::Bound;
use crate::store::claim::{EventKey, Hash, KeptPayload, KnownClaim, NewClaim, StoredClaim};
use crate::store::database::{
    Claimed, Column, Database, DatedClaim, ErrorClass, Frame, NotCommitted,
};
use crate::store::held::NewHeldMessage;
use crate::store::held::text::unescape;
use crate::store::outbox::{Emission, NewOutboxMessage};
use crate::store::schema::{held_message, processed_event_payload};
use crate::store::time_zone::ZoneSample;
use crate::store::value::Value;

/// Where the URL does not say otherwise, a server that has gone without a word is noticed within half a minute.
const TIME_LIMITS: &[(&str, u32)] = &[
    ("connect_timeout", 10),
    ("keepalives_idle", 10),
    ("keepalives_interval", 5),
    ("keepalives_count", 3),
    ("tcp_user_timeout", 30_000),
];

/// PostgreSQL.
pub const KIND: Kind = Kind {
    feature: "postgres",
    dialect: Dialect::Postgres,
    has_time_types: true,
    reads_time_offsets: true,
    counts_upserts_twice: false,
    procedures_commit: false,
    has_one_writer: false,
    is_server: true,
    needs_name: false,
    parameters: PARAMETERS,
    target: str::to_owned,
    beside,
    refuses_user: |text| text.contains("authentication failed"),
    open: |url| open(url).map(DbConnection::Postgres),
};

/// PostgreSQL's manual, "Parameter Key Words", as far as a service has a use for them.
const PARAMETERS: &[&str] = &[
    "application_name",
    "channel_binding",
    "connect_timeout",
    "host",
    "hostaddr",
    "keepalives",
    "keepalives_count",
    "keepalives_idle",
    "keepalives_interval",
    "load_balance_hosts",
    "options",
    "password",
    "passfile",
    "port",
    "sslcert",
    "sslcrl",
    "sslkey",
    "sslmode",
    "sslnegotiation",
    "sslpassword",
    "sslrootcert",
    "sslsni",
    "ssl_max_protocol_version",
    "ssl_min_protocol_version",
    "target_session_attrs",
    "tcp_user_timeout",
    "user",
];

/// Where distributions keep the server's socket; the bundled client library looks in /tmp.
const SOCKET_FOLDER: &str = "/var/run/postgresql";
/// Where distributions keep the system's certificate roots; the bundled TLS library knows none of them.
const SYSTEM_ROOTS: [&str; 3] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
];

const SYSTEM: &str = "sslrootcert=system";

const MIGRATIONS: EmbeddedMigrations = embed_migrations!("migrations/postgres");

/// A schema, and its name as `application_name`.
fn beside(url: &str, name: &str) -> String {
    let separator = if url.contains('?') { '&' } else { '?' };
    format!("{url}{separator}options=-csearch_path%3D{name}&application_name={name}")
}

fn open(url: &str) -> Result<PgConnection, ConnectionError> {
    let mut url = url.to_owned();
    // They sign for everybody, so the name has to be verified. The client library says so, too, and refuses any other mode.
    if url.contains(SYSTEM) && !url.contains("sslmode=") {
        url.push_str("&sslmode=verify-full");
    }
    if url.contains("sslmode=verify-full")
        && let Some(roots) = SYSTEM_ROOTS.iter().find(|roots| Path::new(roots).exists())
    {
        url = url.replace(SYSTEM, &format!("sslrootcert={roots}"));
    }
    let has_host = url::Url::parse(&url).is_ok_and(|url| url.has_host());
    let mut add = |key: &str, value: &str| {
        if !url.contains(&format!("{key}=")) {
            let separator = if url.contains('?') { '&' } else { '?' };
            url.push_str(&format!("{separator}{key}={value}"));
        }
    };
    TIME_LIMITS.iter().for_each(|(key, value)| add(key, &value.to_string()));
    if !has_host && Path::new(SOCKET_FOLDER).exists() {
        add("host", SOCKET_FOLDER);
    }
    PgConnection::establish(&url)
}

/// What a session may have kept from earlier events (settings, temporary tables, locks) goes, and all
/// that a transaction needs is said in it: a server or role may default to other values.
const CLEAN: &str =
    "RESET ROLE; RESET ALL; SET client_encoding = 'UTF8'; DISCARD TEMP; DISCARD SEQUENCES;
    SELECT pg_advisory_unlock_all()";

/// Where no applier takes part. A plan that was made while a table was empty would read all of it for long after, so it is to find
/// rows by index; what costs so much that it is compiled first, in PostgreSQL's eyes, would be slower by that.
const BY_INDEX: &str = "SET LOCAL enable_seqscan = off; SET LOCAL jit = off;";

/// Longest wait for a lock, in milliseconds: whoever waits holds claims that others wait for. With a single
/// event the server has time to find a deadlock, for which it looks after a second, and ends one of the two;
/// with several it is cheaper to try again soon, though not before the batches of its own type that are ahead have
/// ended: half of eight connections, of about 100 ms each.
const LOCK_MILLIS: u32 = 1_500;
const LOCK_MILLIS_OF_SEVERAL: u32 = 500;

/// COMMIT is preceded by a query that fails where it must not take place: these texts are no numbers.
const RULES_CHANGED: &str = "hapax: the rules changed";
const ENDED: &str = "hapax: the transaction ended";
/// Whether the transaction is still the one that began. Who ends it can begin another in the same breath, of which the client
/// library sees nothing; but what was set for this one alone is gone then.
const IS_OURS: &str = "current_setting('hapax.transaction', true) IS NOT DISTINCT FROM 'ours'";

/// Longest wait for another instance that changes tables, and the pause between two looks.
const LONGEST_MIGRATION: Duration = Duration::from_secs(3_600);
const LOCK_PAUSE: Duration = Duration::from_millis(200);

/// Key of the advisory lock under which tables are changed: "hapax" in ASCII.
const MIGRATION_LOCK_KEY: i64 = 0x68_61_70_61_78;

impl Database for PgConnection {
    /// The name of a statement that only this session has prepared. Behind a proxy that gives each
    /// transaction another session, and knows nothing of prepared statements, one event type would run
    /// another's SQL; a transaction that begins by executing this statement cannot. Who had the session before has to notice,
    /// too, and its statements have the names that this connection will give its own.
    fn mark_place(&mut self, _: &str) -> QueryResult<String> {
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

    /// Fails on a standby, whatever the role's own default is.
    fn verify(&mut self, _: &str) -> QueryResult<()> {
        self.batch_execute("BEGIN READ WRITE; COMMIT")
    }

    fn begin(&mut self, place: &mut String, zone: &str, frame: &Frame) -> QueryResult<()> {
        let begun = AnsiTransactionManager::begin_transaction_sql(self, &begin(place, zone, frame));
        match begun {
            Err(error) if !place.is_empty() && is_unknown_statement(&error) => {
                self.batch_execute("ROLLBACK")?;
                tracing::info!(
                    "a proxy gives each transaction another session; from now on statements do not \
                     stay prepared on this connection"
                );
                self.set_prepared_statement_cache_size(CacheSize::Disabled);
                place.clear();
                AnsiTransactionManager::begin_transaction_sql(self, &begin(place, zone, frame))
            }
            begun => begun,
        }
    }

    /// The client library knows, and diesel asks it; the rest the commit finds out.
    fn has_ended(&mut self) -> bool {
        false
    }

    /// What a transaction sets for its session stays if it is committed, and only then.
    fn was_committed(&mut self, frame: &Frame) -> bool {
        let number = frame.number;
        let ask = diesel::sql_query(format!(
            "SELECT current_setting('hapax.committed', true) IS NOT DISTINCT FROM '{number}' AS yes"
        ));
        ask.get_result::<Answer>(self).is_ok_and(|answer| answer.yes)
    }

    /// An error ends PostgreSQL's transaction, but its COMMIT then answers with success (a ROLLBACK). The
    /// query in front of it fails in a transaction that has ended so.
    fn commit(&mut self, _: &str, frame: &Frame) -> QueryResult<()> {
        let changed = frame
            .condition
            .as_ref()
            .map(|condition| format!("WHEN NOT EXISTS ({condition}) THEN '{RULES_CHANGED}'"));
        let commit = format!(
            "SELECT CAST(CASE WHEN NOT ({IS_OURS}) THEN '{ENDED}' {} ELSE '1' END AS integer); COMMIT",
            changed.unwrap_or_default()
        );
        self.batch_execute(&commit).map_err(|error| match sqlstate(&error).as_deref() {
            Some("25P02") => NotCommitted::Swallowed.into_error(),
            Some("22P02") if error.to_string().contains(RULES_CHANGED) => {
                NotCommitted::RulesChanged.into_error()
            }
            Some("22P02") if error.to_string().contains(ENDED) => {
                NotCommitted::EndedWithin.into_error()
            }
            _ => error,
        })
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

    fn class_of(&mut self, error: &Error) -> ErrorClass {
        if is_unknown_statement(error) {
            self.set_prepared_statement_cache_size(CacheSize::Disabled);
        }
        match error {
            Error::DatabaseError(DatabaseErrorKind::ClosedConnection, _)
            | Error::DatabaseError(DatabaseErrorKind::UnableToSendCommand, _) => ErrorClass::Lost,
            _ => class_of_state(sqlstate(error).as_deref()),
        }
    }

    fn claim(&mut self, claims: &[NewClaim<'_>], _: &Frame) -> QueryResult<Claimed> {
        let keys: HashMap<Hash, EventKey> =
            claims.iter().map(|claim| (claim.key.bytes, claim.key)).collect();
        let mut insert = InsertClaims::of(claims);
        self.make_storable(insert.message_ids.iter_mut().collect())?;
        let inserted: Vec<Uuid> = insert.load(self)?;
        let fresh: HashSet<EventKey> = inserted.iter().map(|uuid| keys[&uuid.0]).collect();
        let rest: Vec<Uuid> = claims
            .iter()
            .filter(|claim| !fresh.contains(&claim.key))
            .map(|claim| Uuid(claim.key.bytes))
            .collect();
        if rest.is_empty() {
            return Ok(Claimed { fresh, known: HashMap::new() });
        }
        let found: Vec<(Uuid, Uuid, Option<NaiveDateTime>)> = LookUp { keys: rest }.load(self)?;
        let known = found.into_iter().map(|(key, digest, event_time)| {
            (keys[&key.0], KnownClaim { digest: digest.0, event_time, is_unclear: false })
        });
        Ok(Claimed { fresh, known: known.collect() })
    }

    fn find_claim(&mut self, key: &EventKey) -> QueryResult<Option<StoredClaim>> {
        let found: Option<Row> = diesel::sql_query(
            "SELECT digest, p.event_time, t.event_type, message_id, occurred_at, processed_at, payload
             FROM processed_event p JOIN processed_event_type t ON t.id = p.event_type
             LEFT JOIN processed_event_payload k ON k.event_key = $2 WHERE p.event_key = $1",
        )
        .bind::<SqlUuid, _>(Uuid(key.bytes))
        .bind::<Binary, _>(key.bytes.as_slice())
        .get_result(self)
        .optional()?;
        Ok(found.map(|row| StoredClaim {
            claim: KnownClaim {
                digest: row.digest.0,
                event_time: row.event_time,
                is_unclear: false,
            },
            event_type: unescape(row.event_type),
            message_id: unescape(row.message_id),
            occurred_at: row.occurred_at,
            processed_at: row.processed_at,
            payload: row.payload,
        }))
    }

    /// Nothing to do: an index has them.
    fn date_claims(&mut self, _: &[DatedClaim]) -> QueryResult<()> {
        Ok(())
    }

    fn forget_claim(
        &mut self,
        key: &EventKey,
        until: NaiveDateTime,
        _: &Frame,
    ) -> QueryResult<usize> {
        diesel::sql_query("DELETE FROM processed_event WHERE event_key = $1 AND processed_at <= $2")
            .bind::<SqlUuid, _>(Uuid(key.bytes))
            .bind::<Timestamp, _>(until)
            .execute(self)
    }

    fn make_storable(&mut self, texts: Vec<&mut String>) -> QueryResult<()> {
        text::make_storable(self, texts)
    }

    fn insert_held(&mut self, messages: &[NewHeldMessage]) -> QueryResult<()> {
        diesel::insert_into(held_message::table).values(messages).execute(self).map(drop)
    }

    fn insert_payloads(&mut self, payloads: &[KeptPayload<'_>]) -> QueryResult<()> {
        diesel::insert_into(processed_event_payload::table).values(payloads).execute(self).map(drop)
    }

    /// Of any number by the same text, which a multi-row INSERT would not be.
    fn insert_outgoing(
        &mut self,
        consumer: &str,
        messages: &[NewOutboxMessage],
    ) -> QueryResult<()> {
        InsertOutgoing::of(consumer, messages).execute(self).map(drop)
    }

    fn keep_to_indexes(&mut self) -> QueryResult<()> {
        self.batch_execute("SET LOCAL enable_sort = off")
    }

    fn lock_due(
        &mut self,
        consumer: &str,
        event_type: &str,
        queues: &[&str],
        limit: i64,
    ) -> QueryResult<Vec<(i64, i32)>> {
        let rows: Vec<DueRow> = diesel::sql_query(
            "SELECT id, tries FROM held_message
             WHERE consumer = $1 AND event_type = $2
                 AND next_try <= statement_timestamp() AT TIME ZONE 'UTC' AND queue = ANY ($3)
             ORDER BY next_try LIMIT $4 FOR UPDATE SKIP LOCKED",
        )
        .bind::<Text, _>(consumer)
        .bind::<Text, _>(event_type)
        .bind::<Array<Text>, _>(queues)
        .bind::<BigInt, _>(limit)
        .load(self)?;
        Ok(rows.into_iter().map(|row| (row.id, row.tries)).collect())
    }

    fn lease_held(&mut self, ids: &[i64], lease: i64) -> QueryResult<()> {
        diesel::sql_query(
            "UPDATE held_message SET tries = tries + 1,
                 next_try = (clock_timestamp() AT TIME ZONE 'UTC')
                     + ($2 + id % 60) * interval '1 second'
             WHERE id = ANY ($1)",
        )
        .bind::<Array<BigInt>, _>(ids)
        .bind::<BigInt, _>(lease)
        .execute(self)
        .map(drop)
    }

    fn delete_claims(
        &mut self,
        event_type: i32,
        horizon: NaiveDateTime,
        limit: i64,
    ) -> QueryResult<usize> {
        diesel::sql_query(
            "WITH old AS (SELECT event_key FROM processed_event
                 WHERE event_type = $1 AND event_time < $2 ORDER BY event_time LIMIT $3
                 FOR UPDATE SKIP LOCKED),
             payloads AS (DELETE FROM processed_event_payload
                 WHERE event_key IN (SELECT uuid_send(event_key) FROM old))
             DELETE FROM processed_event WHERE event_key IN (SELECT event_key FROM old)",
        )
        .bind::<Integer, _>(event_type)
        .bind::<Timestamp, _>(horizon)
        .bind::<BigInt, _>(limit)
        .execute(self)
    }

    fn event_time_below(
        &mut self,
        event_type: i32,
        claims: i64,
    ) -> QueryResult<Option<NaiveDateTime>> {
        let found: Option<Time> = diesel::sql_query(
            "SELECT event_time AS time FROM processed_event
             WHERE event_type = $1 AND event_time IS NOT NULL
             ORDER BY event_time DESC OFFSET $2 LIMIT 1",
        )
        .bind::<Integer, _>(event_type)
        .bind::<BigInt, _>(claims)
        .get_result(self)
        .optional()?;
        Ok(found.map(|row| row.time))
    }

    fn now(&mut self) -> QueryResult<NaiveDateTime> {
        let sql = "SELECT clock_timestamp() AT TIME ZONE 'UTC' AS time";
        Ok(diesel::sql_query(sql).get_result::<Time>(self)?.time)
    }

    fn schemas(&mut self) -> QueryResult<Vec<String>> {
        let sql = "SELECT nspname::text AS sentence FROM pg_namespace WHERE nspname !~ '^pg_|^information_schema$'";
        let found: Vec<Sentence> = diesel::sql_query(sql).load(self)?;
        Ok(found.into_iter().map(|row| row.sentence).collect())
    }

    /// The smallest of the limits of the server, the role and the database.
    fn connection_limit(&mut self) -> QueryResult<Option<i64>> {
        let sql = "SELECT least(
                current_setting('max_connections')::bigint
                    - current_setting('superuser_reserved_connections')::bigint,
                nullif(rolconnlimit, -1),
                nullif(datconnlimit, -1)) AS number
            FROM pg_roles, pg_database
            WHERE rolname = current_user AND datname = current_database()";
        Ok(Some(diesel::sql_query(sql).get_result::<Number>(self)?.number))
    }

    fn concerns(&mut self) -> QueryResult<Vec<String>> {
        let sql =
            "SELECT name || ' is off: a crash of the server can lose what was deleted from the \
                   queue already' AS sentence
            FROM pg_settings WHERE name IN ('synchronous_commit', 'fsync') AND setting = 'off'";
        let mut found: Vec<Sentence> = diesel::sql_query(sql).load(self)?;
        let rights = format!("SELECT 'the user ' || current_user || ' needs the right to ' || privilege || ' in the table ' ||
                relname || ': GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA ' || current_schema() AS sentence
            FROM pg_class, unnest(ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE']) AS privilege
            WHERE relnamespace = current_schema()::regnamespace AND relkind = 'r'
                AND relname IN {OWN_TABLES} AND NOT has_table_privilege(pg_class.oid, privilege)
            ORDER BY relname LIMIT 1");
        found.extend(diesel::sql_query(rights).load::<Sentence>(self)?);
        Ok(found.into_iter().map(|row| row.sentence).collect())
    }

    /// Whoever waits has no statement open: CREATE INDEX CONCURRENTLY would wait for that.
    fn begin_alone(&mut self) -> QueryResult<()> {
        let begin = "BEGIN; SET LOCAL idle_in_transaction_session_timeout = 0";
        let lock = format!(
            "SELECT CAST(CAST(pg_try_advisory_xact_lock({MIGRATION_LOCK_KEY}) AS integer) AS bigint) AS number"
        );
        let end = Instant::now() + LONGEST_MIGRATION;
        while Instant::now() < end {
            AnsiTransactionManager::begin_transaction_sql(self, begin)?;
            if diesel::sql_query(&lock).get_result::<Number>(self)?.number == 1 {
                return Ok(());
            }
            <AnsiTransactionManager as TransactionManager<Self>>::rollback_transaction(self)?;
            std::thread::sleep(LOCK_PAUSE);
        }
        let text = format!("another instance has been changing tables for {LONGEST_MIGRATION:?}");
        Err(Error::QueryBuilderError(text.into()))
    }

    fn migrations(&self) -> EmbeddedMigrations {
        MIGRATIONS
    }

    fn columns(&mut self) -> QueryResult<Vec<Column>> {
        let sql = "SELECT c.relname::text AS table_name, a.attname::text AS name,
                format(CASE t.typcategory WHEN 'N' THEN 'coalesce(%I::text, ''NULL'')'
                       ELSE 'quote_nullable(%I::text)' END, a.attname) AS as_text,
                CASE WHEN a.attidentity <> '' OR pg_get_expr(d.adbin, d.adrelid) LIKE 'nextval(%'
                    THEN c.relname || '.' || a.attname ELSE
                    (SELECT r.relname || '.' || k.attname FROM pg_constraint f
                     JOIN pg_class r ON r.oid = f.confrelid
                     JOIN pg_attribute k ON k.attrelid = r.oid AND k.attnum = f.confkey[1]
                     WHERE f.contype = 'f' AND f.conrelid = c.oid AND f.conkey = ARRAY[a.attnum] LIMIT 1)
                END AS numbered_as
            FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
            JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
            JOIN pg_type t ON t.oid = a.atttypid
            LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
            WHERE c.relkind IN ('r', 'p') AND NOT c.relispartition AND n.nspname = current_schema()
            ORDER BY c.relname, a.attnum";
        diesel::sql_query(sql).load(self)
    }

    fn create_place(&mut self, name: &str) -> QueryResult<()> {
        self.batch_execute(&format!("CREATE SCHEMA {name}"))
    }

    fn is_in_place(&mut self, name: &str) -> QueryResult<bool> {
        let sql = "SELECT current_schema()::text AS sentence";
        Ok(diesel::sql_query(sql).get_result::<Sentence>(self)?.sentence == name)
    }

    fn remove_place(&mut self, name: &str, _: &str) -> QueryResult<()> {
        self.batch_execute(&format!("DROP SCHEMA {name} CASCADE"))
    }

    fn end_sessions(&mut self, name: &str) -> QueryResult<usize> {
        diesel::sql_query(format!(
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity
             WHERE application_name = '{name}' AND pid <> pg_backend_pid()"
        ))
        .execute(self)
    }

    fn has_table(&mut self, name: &str) -> QueryResult<bool> {
        // Not by to_regclass, which may answer from a cache that is older than the lock that was waited for.
        let sql =
            "SELECT EXISTS (SELECT 1 FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
                       WHERE c.relname = $1 AND n.nspname = ANY (current_schemas(false))) AS yes";
        Ok(diesel::sql_query(sql).bind::<Text, _>(name).get_result::<Answer>(self)?.yes)
    }
}

fn begin(place: &str, zone: &str, frame: &Frame) -> String {
    let millis = frame.statement_timeout.as_millis();
    let lock_millis = if frame.claims.len() > 1 { LOCK_MILLIS_OF_SEVERAL } else { LOCK_MILLIS };
    let prepared = if place.is_empty() { "" } else { "EXECUTE " };
    let own = if frame.claims.is_empty() { BY_INDEX } else { "" };
    format!(
        "BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE; {prepared}{place}; {CLEAN};
         SET TIME ZONE {zone};
         SET LOCAL hapax.transaction = 'ours'; SET hapax.committed = '{}'; {own}
         SET LOCAL statement_timeout = {millis}; SET LOCAL lock_timeout = {lock_millis};
         SET LOCAL idle_in_transaction_session_timeout = {}",
        frame.number,
        frame.longest_pause().as_millis()
    )
}

/// A statement is not prepared, or another is by its name: this is not the session in which it was.
fn is_unknown_statement(error: &Error) -> bool {
    matches!(sqlstate(error).as_deref(), Some("26000" | "42P05"))
}

fn sqlstate(error: &Error) -> Option<String> {
    match error {
        Error::DatabaseError(_, information) => {
            let state = information.sqlstate()?;
            let state = state.as_str();
            let is_without = information.constraint_name().is_none();
            let is_row_in_vain =
                state == "23514" && is_without && information.table_name().is_some();
            Some(if is_row_in_vain { NO_PARTITION } else { state }.to_owned())
        }
        _ => None,
    }
}

/// Stands for the SQLSTATE of a violated check where there is none, but a table that has no partition for a row: one may come.
const NO_PARTITION: &str = "HPX04";

/// By SQLSTATE (PostgreSQL's manual, appendix A). What the client library itself says has none: then it
/// could not talk to the server.
fn class_of_state(state: Option<&str>) -> ErrorClass {
    let Some(state) = state else { return ErrorClass::Lost };
    match state {
        // A parent may come, and a row that is there already may go.
        "23503" | "23505" | "23P01" => ErrorClass::Later,
        // Serialization failure, deadlock, lock time-out.
        "40001" | "40P01" | "55P03" => ErrorClass::Contended,
        // A standby.
        "25006" => ErrorClass::Down,
        _ => match &state[..2] {
            // A value does not fit, or a check is violated.
            "22" | "23" => ErrorClass::Never,
            // The connection, or the server shuts down.
            "08" | "57" if state != "57014" => ErrorClass::Lost,
            // Authorization, resources, the system.
            "28" | "53" | "58" => ErrorClass::Down,
            _ => ErrorClass::Later,
        },
    }
}

/// 16 bytes as PostgreSQL's uuid, which is what it keeps and compares fastest.
#[derive(Debug, Clone, Copy, AsExpression, FromSqlRow)]
#[diesel(sql_type = SqlUuid)]
struct Uuid(Hash);

impl ToSql<SqlUuid, Pg> for Uuid {
    fn to_sql<'b>(&'b self, out: &mut Output<'b, '_, Pg>) -> diesel::serialize::Result {
        std::io::Write::write_all(out, &self.0)?;
        Ok(IsNull::No)
    }
}

impl FromSql<SqlUuid, Pg> for Uuid {
    fn from_sql(value: PgValue<'_>) -> diesel::deserialize::Result<Self> {
        Ok(Self(value.as_bytes().try_into()?))
    }
}

#[derive(QueryableByName)]
struct Row {
    #[diesel(sql_type = SqlUuid)]
    digest: Uuid,
    #[diesel(sql_type = Nullable<Timestamp>)]
    event_time: Option<NaiveDateTime>,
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
struct Answer {
    #[diesel(sql_type = Bool)]
    yes: bool,
}

/// One statement for a batch of any size, prepared once: its text does not depend on the size.
struct InsertClaims {
    keys: Vec<Uuid>,
    digests: Vec<Uuid>,
    event_types: Vec<i32>,
    message_ids: Vec<String>,
    occurred_at: Vec<Option<NaiveDateTime>>,
    event_times: Vec<Option<NaiveDateTime>>,
    processed_at: Vec<Option<NaiveDateTime>>,
}

impl InsertClaims {
    fn of(claims: &[NewClaim<'_>]) -> Self {
        Self {
            keys: claims.iter().map(|claim| Uuid(claim.key.bytes)).collect(),
            digests: claims.iter().map(|claim| Uuid(claim.digest)).collect(),
            event_types: claims.iter().map(|claim| claim.event_type).collect(),
            message_ids: claims.iter().map(|claim| claim.message_id.to_owned()).collect(),
            occurred_at: claims.iter().map(|claim| claim.occurred_at).collect(),
            event_times: claims.iter().map(|claim| claim.event_time).collect(),
            processed_at: claims.iter().map(|claim| claim.processed_at).collect(),
        }
    }
}

impl QueryFragment<Pg> for InsertClaims {
    fn walk_ast<'b>(&'b self, mut out: AstPass<'_, 'b, Pg>) -> QueryResult<()> {
        out.push_sql(
            "INSERT INTO processed_event (event_key, digest, event_type, message_id, occurred_at, \
             event_time, processed_at) SELECT k, d, t, m, o, e, \
             coalesce(p, clock_timestamp() AT TIME ZONE 'UTC') FROM unnest(",
        );
        out.push_bind_param::<Array<SqlUuid>, _>(&self.keys)?;
        out.push_sql(", ");
        out.push_bind_param::<Array<SqlUuid>, _>(&self.digests)?;
        out.push_sql(", ");
        out.push_bind_param::<Array<Integer>, _>(&self.event_types)?;
        out.push_sql(", ");
        out.push_bind_param::<Array<Text>, _>(&self.message_ids)?;
        out.push_sql(", ");
        out.push_bind_param::<Array<Nullable<Timestamp>>, _>(&self.occurred_at)?;
        out.push_sql(", ");
        out.push_bind_param::<Array<Nullable<Timestamp>>, _>(&self.event_times)?;
        out.push_sql(", ");
        out.push_bind_param::<Array<Nullable<Timestamp>>, _>(&self.processed_at)?;
        out.push_sql(
            ") AS given (k, d, t, m, o, e, p) ON CONFLICT ON CONSTRAINT processed_event_key DO NOTHING \
             RETURNING event_key",
        );
        Ok(())
    }
}

impl QueryId for InsertClaims {
    type QueryId = Self;
}

impl Query for InsertClaims {
    type SqlType = SqlUuid;
}

impl<C> RunQueryDsl<C> for InsertClaims {}

/// Like [`InsertClaims`].
struct InsertOutgoing<'a> {
    consumer: &'a str,
    keys: Vec<&'a [u8]>,
    targets: Vec<&'a str>,
    event_ids: Vec<&'a str>,
    event_types: Vec<&'a str>,
    ordering_keys: Vec<Option<&'a str>>,
    payloads: Vec<&'a str>,
    occurred_at: Vec<Option<NaiveDateTime>>,
    created_at: Vec<NaiveDateTime>,
    traceparents: Vec<Option<&'a str>>,
    leases: Vec<i64>,
}

impl<'a> InsertOutgoing<'a> {
    fn of(consumer: &'a str, messages: &'a [NewOutboxMessage]) -> Self {
        let emissions = || messages.iter().map(|message| &message.emission);
        let texts = |of: fn(&Emission) -> &str| emissions().map(of).collect();
        Self {
            consumer,
            keys: messages.iter().map(|message| message.key.as_slice()).collect(),
            targets: texts(|emission| &emission.target),
            event_ids: texts(|emission| &emission.event_id),
            event_types: texts(|emission| &emission.event_type),
            ordering_keys: emissions().map(|emission| emission.ordering_key.as_deref()).collect(),
            payloads: texts(|emission| &emission.payload),
            occurred_at: emissions().map(|emission| emission.occurred_at).collect(),
            created_at: messages.iter().map(|message| message.created_at).collect(),
            traceparents: emissions().map(|emission| emission.traceparent.as_deref()).collect(),
            leases: messages.iter().map(|message| message.lease.as_micros() as i64).collect(),
        }
    }
}

impl QueryFragment<Pg> for InsertOutgoing<'_> {
    fn walk_ast<'b>(&'b self, mut out: AstPass<'_, 'b, Pg>) -> QueryResult<()> {
        out.push_sql(
            "INSERT INTO outbox_message (consumer, message_key, target, event_id, event_type, ordering_key, \
             payload, occurred_at, created_at, traceparent, next_try) SELECT ",
        );
        out.push_bind_param::<Text, _>(self.consumer)?;
        out.push_sql(", unnest(");
        out.push_bind_param::<Array<Binary>, _>(&self.keys)?;
        for texts in [&self.targets, &self.event_ids, &self.event_types] {
            out.push_sql("), unnest(");
            out.push_bind_param::<Array<Text>, _>(texts)?;
        }
        out.push_sql("), unnest(");
        out.push_bind_param::<Array<Nullable<Text>>, _>(&self.ordering_keys)?;
        out.push_sql("), unnest(");
        out.push_bind_param::<Array<Text>, _>(&self.payloads)?;
        out.push_sql("), unnest(");
        out.push_bind_param::<Array<Nullable<Timestamp>>, _>(&self.occurred_at)?;
        out.push_sql("), unnest(");
        out.push_bind_param::<Array<Timestamp>, _>(&self.created_at)?;
        out.push_sql("), unnest(");
        out.push_bind_param::<Array<Nullable<Text>>, _>(&self.traceparents)?;
        out.push_sql(
            "), (clock_timestamp() AT TIME ZONE 'UTC') + interval '1 microsecond' * unnest(",
        );
        out.push_bind_param::<Array<BigInt>, _>(&self.leases)?;
        out.push_sql(")");
        Ok(())
    }
}

impl QueryId for InsertOutgoing<'_> {
    type QueryId = InsertOutgoing<'static>;
}

impl<C> RunQueryDsl<C> for InsertOutgoing<'_> {}

/// A plan that PostgreSQL makes while the table is empty stays in use for long after, and this one has it use the index
/// even then; of a join it would read the whole table. The lock makes COMMIT wait as that of the claim did, so that a duplicate is
/// acknowledged only when its claim is as durable: with a synchronous standby that is away, a claim can
/// be seen that a failover would lose.
struct LookUp {
    keys: Vec<Uuid>,
}

impl QueryFragment<Pg> for LookUp {
    fn walk_ast<'b>(&'b self, mut out: AstPass<'_, 'b, Pg>) -> QueryResult<()> {
        out.push_sql(
            "SELECT event_key, digest, event_time FROM processed_event WHERE event_key = ANY (",
        );
        out.push_bind_param::<Array<SqlUuid>, _>(&self.keys)?;
        out.push_sql(") FOR KEY SHARE");
        Ok(())
    }
}

impl QueryId for LookUp {
    type QueryId = Self;
}

impl Query for LookUp {
    type SqlType = (SqlUuid, SqlUuid, Nullable<Timestamp>);
}

impl<C> RunQueryDsl<C> for LookUp {}
