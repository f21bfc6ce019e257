//! All that SQLite does differently.

mod script;
mod types;

use chrono::{DateTime, NaiveDateTime, TimeDelta, Utc};
use diesel::connection::{AnsiTransactionManager, SimpleConnection};
use diesel::prelude::*;
use diesel::result::{ConnectionError, DatabaseErrorKind, Error, QueryResult};
use diesel::sql_types::{BigInt, Binary, Integer, Nullable, Text};
use diesel_migrations::{EmbeddedMigrations, embed_migrations};

use super::answers::{Number, Sentence};
use super::{DbConnection, Kind};
use crate::sql::{Dialect, Statement};
use crate::store::bound::Bound;
use crate::store::claim::{EventKey, Hash, KeptPayload, KnownClaim, NewClaim, StoredClaim};
use crate::store::database::{
    Claimed, Column, Database, DatedClaim, ErrorClass, Frame, NotCommitted,
};
use crate::store::held::NewHeldMessage;
use crate::store::outbox::NewOutboxMessage;
use crate::store::schema::held_message::{self, self as h};
use crate::store::schema::{outbox_message as o, processed_event_payload};
use crate::store::value::Value;

/// How long SQLite waits for another process's write, in milliseconds. Within this process writes
/// take turns before they come here.
const BUSY_TIMEOUT_MILLIS: u32 = 5_000;

/// SQLite, bundled.
pub const KIND: Kind = Kind {
    feature: "sqlite",
    dialect: Dialect::Sqlite,
    has_time_types: false,
    reads_time_offsets: false,
    counts_upserts_twice: false,
    procedures_commit: false,
    has_one_writer: true,
    is_server: false,
    needs_name: false,
    parameters: &[],
    target: |url| path(url).to_owned(),
    beside: |url, name| format!("{url}.{name}"),
    refuses_user: |_| false,
    open: |path| open(path).map(DbConnection::Sqlite),
};

const MIGRATIONS: EmbeddedMigrations = embed_migrations!("migrations/sqlite");

fn path(url: &str) -> &str {
    let rest = url.strip_prefix("sqlite:").unwrap_or(url);
    rest.strip_prefix("//").unwrap_or(rest)
}

fn open(path: &str) -> Result<SqliteConnection, ConnectionError> {
    let mut connection = SqliteConnection::establish(path)?;
    connection
        .batch_execute(&format!(
            "PRAGMA busy_timeout = {BUSY_TIMEOUT_MILLIS};
             PRAGMA journal_mode = WAL;
             PRAGMA synchronous = FULL;
             PRAGMA foreign_keys = ON;"
        ))
        .map_err(ConnectionError::CouldntSetupConfiguration)?;
    Ok(connection)
}

diesel::table! {
    processed_event (id) {
        id -> BigInt,
        event_key -> Binary,
        digest -> Binary,
        event_type -> Integer,
        processed_at -> BigInt,
        occurred_at -> Nullable<BigInt>,
        event_time -> Nullable<BigInt>,
        message_id -> Text,
    }
}

use processed_event as p;

impl Database for SqliteConnection {
    /// Which file it is: a backup that is moved into its place is another one, and what is written to the
    /// removed file is lost.
    fn mark_place(&mut self, path: &str) -> QueryResult<String> {
        Ok(format!("{} {path}", file_id(path)))
    }

    fn verify(&mut self, place: &str) -> QueryResult<()> {
        let (id, path) = place.split_once(' ').unwrap_or(("", place));
        match file_id(path) == id {
            true => Ok(()),
            false => Err(NotCommitted::Moved.into_error()),
        }
    }

    /// Takes the write lock at the start: a transaction that reads first and writes later would fail at the
    /// write when another one came in between. The savepoint tells whether it is still the same at the
    /// end.
    fn begin(&mut self, place: &mut String, _: &str, frame: &Frame) -> QueryResult<()> {
        self.verify(place)?;
        let begin = if frame.only_reads { "BEGIN" } else { "BEGIN IMMEDIATE" };
        AnsiTransactionManager::begin_transaction_sql(self, &format!("{begin}; SAVEPOINT hapax"))
    }

    fn has_ended(&mut self) -> bool {
        self.batch_execute("RELEASE hapax; SAVEPOINT hapax").is_err()
    }

    /// The file is looked at after the commit, and before anybody relies on it.
    fn commit(&mut self, place: &str, frame: &Frame) -> QueryResult<()> {
        if let Some(condition) = &frame.condition {
            let found: Option<Number> =
                diesel::sql_query(format!("SELECT count(*) AS number FROM ({condition})"))
                    .get_result(self)
                    .optional()?;
            if found.is_none_or(|row| row.number == 0) {
                return Err(NotCommitted::RulesChanged.into_error());
            }
        }
        <AnsiTransactionManager as diesel::connection::TransactionManager<Self>>::commit_transaction(
            self,
        )?;
        self.verify(place)
    }

    fn run_over(&mut self, statement: &Statement, batch: &Value<'_>) -> QueryResult<usize> {
        Bound::new(statement, std::iter::repeat(batch)).execute(self)
    }

    fn class_of(&mut self, error: &Error) -> ErrorClass {
        let Error::DatabaseError(kind, information) = error else { return ErrorClass::Later };
        match kind {
            DatabaseErrorKind::NotNullViolation | DatabaseErrorKind::CheckViolation => {
                ErrorClass::Never
            }
            DatabaseErrorKind::UniqueViolation | DatabaseErrorKind::ForeignKeyViolation => {
                ErrorClass::Later
            }
            _ => class_of_text(information.message()),
        }
    }

    /// In-process, so a statement a row costs no round trip.
    fn claim(&mut self, claims: &[NewClaim<'_>], _: &Frame) -> QueryResult<Claimed> {
        let now = Utc::now().naive_utc();
        let mut claimed = Claimed::default();
        for claim in claims {
            let inserted = diesel::insert_into(p::table)
                .values((
                    p::event_key.eq(claim.key.bytes.as_slice()),
                    p::digest.eq(claim.digest.as_slice()),
                    p::event_type.eq(claim.event_type),
                    p::processed_at.eq(micros(claim.processed_at.unwrap_or(now))),
                    p::occurred_at.eq(claim.occurred_at.map(micros)),
                    p::event_time.eq(claim.event_time.map(micros)),
                    p::message_id.eq(claim.message_id),
                ))
                .on_conflict(p::event_key)
                .do_nothing()
                .execute(self)?;
            if inserted == 1 {
                claimed.fresh.insert(claim.key);
                continue;
            }
            let (digest, event_time): (Vec<u8>, Option<i64>) = p::table
                .filter(p::event_key.eq(claim.key.bytes.as_slice()))
                .select((p::digest, p::event_time))
                .first(self)?;
            claimed.known.insert(claim.key, known(&digest, event_time)?);
        }
        Ok(claimed)
    }

    fn find_claim(&mut self, key: &EventKey) -> QueryResult<Option<StoredClaim>> {
        let found: Option<Row> = diesel::sql_query(
            "SELECT digest, p.event_time, t.event_type, message_id, occurred_at, processed_at, payload
             FROM processed_event p JOIN processed_event_type t ON t.id = p.event_type
             LEFT JOIN processed_event_payload k ON k.event_key = p.event_key WHERE p.event_key = ?",
        )
        .bind::<Binary, _>(key.bytes.as_slice())
        .get_result(self)
        .optional()?;
        found
            .map(|row| {
                Ok(StoredClaim {
                    claim: known(&row.digest, row.event_time)?,
                    event_type: row.event_type,
                    message_id: row.message_id,
                    occurred_at: row.occurred_at.and_then(time),
                    processed_at: time(row.processed_at).unwrap_or_default(),
                    payload: row.payload,
                })
            })
            .transpose()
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
        let claim = p::table.filter(p::event_key.eq(key.bytes.as_slice()));
        diesel::delete(claim.filter(p::processed_at.le(micros(until)))).execute(self)
    }

    fn insert_held(&mut self, messages: &[NewHeldMessage]) -> QueryResult<()> {
        diesel::insert_into(held_message::table).values(messages).execute(self).map(drop)
    }

    fn insert_payloads(&mut self, payloads: &[KeptPayload<'_>]) -> QueryResult<()> {
        diesel::insert_into(processed_event_payload::table).values(payloads).execute(self).map(drop)
    }

    fn insert_outgoing(
        &mut self,
        consumer: &str,
        messages: &[NewOutboxMessage],
    ) -> QueryResult<()> {
        let now = Utc::now().naive_utc();
        for message in messages {
            let emission = &message.emission;
            diesel::insert_into(o::table)
                .values((
                    o::message_key.eq(message.key.as_slice()),
                    o::consumer.eq(consumer),
                    o::target.eq(&emission.target),
                    o::event_id.eq(&emission.event_id),
                    o::event_type.eq(&emission.event_type),
                    o::ordering_key.eq(&emission.ordering_key),
                    o::payload.eq(&emission.payload),
                    o::occurred_at.eq(emission.occurred_at),
                    o::created_at.eq(message.created_at),
                    o::next_try.eq(now + message.lease),
                    o::traceparent.eq(&emission.traceparent),
                ))
                .execute(self)?;
        }
        Ok(())
    }

    fn lock_due(
        &mut self,
        consumer: &str,
        event_type: &str,
        queues: &[&str],
        limit: i64,
    ) -> QueryResult<Vec<(i64, i32)>> {
        h::table
            .filter(h::consumer.eq(consumer))
            .filter(h::event_type.eq(event_type))
            .filter(h::queue.eq_any(queues))
            .filter(h::next_try.le(Utc::now().naive_utc()))
            .order(h::next_try)
            .limit(limit)
            .select((h::id, h::tries))
            .load(self)
    }

    fn lease_held(&mut self, ids: &[i64], lease: i64) -> QueryResult<()> {
        let now = Utc::now().naive_utc();
        for id in ids {
            let until = now + TimeDelta::seconds(lease + id % 60);
            diesel::update(h::table.find(id))
                .set((h::tries.eq(h::tries + 1), h::next_try.eq(until)))
                .execute(self)?;
        }
        Ok(())
    }

    fn delete_claims(
        &mut self,
        event_type: i32,
        horizon: NaiveDateTime,
        limit: i64,
    ) -> QueryResult<usize> {
        let mut delete = |from: &str| {
            diesel::sql_query(format!(
                "DELETE FROM {from} WHERE event_key IN (SELECT event_key FROM processed_event
                     WHERE event_type = ? AND event_time < ? ORDER BY event_time LIMIT ?)"
            ))
            .bind::<Integer, _>(event_type)
            .bind::<BigInt, _>(micros(horizon))
            .bind::<BigInt, _>(limit)
            .execute(self)
        };
        delete("processed_event_payload")?;
        delete("processed_event")
    }

    fn event_time_below(
        &mut self,
        event_type: i32,
        claims: i64,
    ) -> QueryResult<Option<NaiveDateTime>> {
        let found: Option<Option<i64>> = p::table
            .filter(p::event_type.eq(event_type))
            .filter(p::event_time.is_not_null())
            .order(p::event_time.desc())
            .offset(claims)
            .select(p::event_time)
            .first(self)
            .optional()?;
        Ok(found.flatten().and_then(time))
    }

    /// This machine's, for SQLite has none of its own.
    fn now(&mut self) -> QueryResult<NaiveDateTime> {
        Ok(Utc::now().naive_utc())
    }

    fn connection_limit(&mut self) -> QueryResult<Option<i64>> {
        Ok(None)
    }

    fn concerns(&mut self) -> QueryResult<Vec<String>> {
        Ok(Vec::new())
    }

    /// SQLite has no decimals.
    fn notes(&mut self) -> QueryResult<Vec<String>> {
        let sql = "SELECT m.name || '.' || c.name || ' is ' || c.type || ', which SQLite keeps as a binary \
                       fraction: sums of money in it are not exact; keep cents in an INTEGER' AS sentence
            FROM sqlite_master m, pragma_table_info(m.name) c WHERE m.type = 'table'
                AND (upper(c.type) LIKE 'DEC%' OR upper(c.type) LIKE 'NUMERIC%')";
        let found: Vec<Sentence> = diesel::sql_query(sql).load(self)?;
        Ok(found.into_iter().map(|row| row.sentence).collect())
    }

    /// Without foreign keys, which a migration cannot switch off itself within a transaction: where it builds a table anew, the
    /// old one's end would delete the rows that refer to it.
    fn begin_alone(&mut self) -> QueryResult<()> {
        self.batch_execute("PRAGMA foreign_keys = OFF")?;
        AnsiTransactionManager::begin_transaction_sql(self, "BEGIN IMMEDIATE")
    }

    fn broken_references(&mut self) -> QueryResult<i64> {
        let sql = "SELECT count(*) AS number FROM pragma_foreign_key_check";
        Ok(diesel::sql_query(sql).get_result::<Number>(self)?.number)
    }

    fn migrations(&self) -> EmbeddedMigrations {
        MIGRATIONS
    }

    /// A lone INTEGER PRIMARY KEY is numbered by SQLite, unless a value is given.
    fn columns(&mut self) -> QueryResult<Vec<Column>> {
        let sql = "SELECT m.name AS table_name, c.name AS name, 'quote(`' || c.name || '`)' AS as_text,
                CASE WHEN c.pk = 1 AND upper(c.type) = 'INTEGER'
                    AND (SELECT count(*) FROM pragma_table_info(m.name) k WHERE k.pk > 0) = 1 THEN m.name || '.' || c.name ELSE
                    (SELECT f.\"table\" || '.' || coalesce(f.\"to\",
                         (SELECT k.name FROM pragma_table_info(f.\"table\") k WHERE k.pk = 1))
                     FROM pragma_foreign_key_list(m.name) f WHERE f.\"from\" = c.name) END AS numbered_as
            FROM sqlite_master m, pragma_table_info(m.name) c
            WHERE m.type = 'table' AND m.name NOT LIKE 'sqlite\\_%' ESCAPE '\\' ORDER BY m.name, c.cid";
        diesel::sql_query(sql).load(self)
    }

    /// The file is made when it is opened.
    fn create_place(&mut self, _: &str) -> QueryResult<()> {
        Ok(())
    }

    fn remove_place(&mut self, _: &str, path: &str) -> QueryResult<()> {
        for suffix in ["", "-wal", "-shm"] {
            _ = std::fs::remove_file(format!("{path}{suffix}"));
        }
        Ok(())
    }

    fn end_sessions(&mut self, _: &str) -> QueryResult<usize> {
        Ok(0)
    }

    fn has_table(&mut self, name: &str) -> QueryResult<bool> {
        let sql = "SELECT count(*) AS number FROM sqlite_master WHERE type = 'table' AND name = ?";
        Ok(diesel::sql_query(sql).bind::<Text, _>(name).get_result::<Number>(self)?.number > 0)
    }
}

/// Device and inode; nothing where there is no file.
fn file_id(path: &str) -> String {
    use std::os::unix::fs::MetadataExt;
    std::fs::metadata(path).map_or(String::new(), |file| format!("{}:{}", file.dev(), file.ino()))
}

/// By the texts of `sqlite3ErrStr`, for diesel tells no code. Whole texts: a trigger of the user's may raise
/// any other.
fn class_of_text(text: &str) -> ErrorClass {
    match text {
        "database or disk is full"
        | "disk I/O error"
        | "unable to open database file"
        | "attempt to write a readonly database"
        | "database disk image is malformed"
        | "file is not a database" => ErrorClass::Down,
        // Of tables that are STRICT, and of row ids.
        "datatype mismatch" => ErrorClass::Never,
        text if text.starts_with("cannot store ") && text.contains(" value in ") => {
            ErrorClass::Never
        }
        _ => ErrorClass::Later,
    }
}

fn micros(time: NaiveDateTime) -> i64 {
    time.and_utc().timestamp_micros()
}

fn time(micros: i64) -> Option<NaiveDateTime> {
    DateTime::from_timestamp_micros(micros).map(|time| time.naive_utc())
}

fn known(digest: &[u8], event_time: Option<i64>) -> QueryResult<KnownClaim> {
    let digest: Hash =
        digest.try_into().map_err(|error| Error::DeserializationError(Box::new(error)))?;
    Ok(KnownClaim { digest, event_time: event_time.and_then(time), is_unclear: false })
}

#[derive(QueryableByName)]
struct Row {
    #[diesel(sql_type = Binary)]
    digest: Vec<u8>,
    #[diesel(sql_type = Nullable<BigInt>)]
    event_time: Option<i64>,
    #[diesel(sql_type = Text)]
    event_type: String,
    #[diesel(sql_type = Text)]
    message_id: String,
    #[diesel(sql_type = Nullable<BigInt>)]
    occurred_at: Option<i64>,
    #[diesel(sql_type = BigInt)]
    processed_at: i64,
    #[diesel(sql_type = Nullable<Text>)]
    payload: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sqlites_own_texts_are_its_own_trouble() {
        for (text, expected) in [
            ("database is locked", ErrorClass::Later),
            ("disk I/O error", ErrorClass::Down),
            ("no such table: account", ErrorClass::Later),
            ("the disk is full", ErrorClass::Later),
            ("order 7: disk I/O error", ErrorClass::Later),
        ] {
            assert_eq!(class_of_text(text), expected, "{text}");
        }
    }
}
