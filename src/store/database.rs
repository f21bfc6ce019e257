//! What the databases do differently, as one list of functions. Each database has a room of its own that
//! implements it; [`databases`](super::databases) lists them.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use chrono::NaiveDateTime;
use diesel::QueryableByName;
use diesel::result::{DatabaseErrorKind, Error, QueryResult};
use diesel::sql_types::{Nullable, Text};
use diesel_migrations::EmbeddedMigrations;

use super::claim::{EventKey, KeptPayload, KnownClaim, NewClaim, StoredClaim};
use super::held::NewHeldMessage;
use super::outbox::NewOutboxMessage;
use super::script::Scripts;
use super::time_zone::ZoneSample;
use super::value::Value;
use crate::event::Zone;
use crate::sql::Statement;

/// A connection to a database of some kind.
pub trait Database: Scripts {
    /// Sets up what tells later whether the connection still leads where it led at first; the answer
    /// is given to [`Self::begin`] and [`Self::commit`]. `path` is what the connection was opened with.
    fn mark_place(&mut self, path: &str) -> QueryResult<String>;

    /// Whether the server answers and takes writes: a connection that outlived a failover may lead to
    /// a server that is a replica now.
    fn verify(&mut self, place: &str) -> QueryResult<()>;

    /// Begins a transaction, and puts back what earlier events may have left in the session: all in one
    /// round trip. `zone` comes from [`Self::zone_setting`].
    fn begin(&mut self, place: &mut String, zone: &str, frame: &Frame) -> QueryResult<()>;

    /// The SQL value that selects a session time zone. Fails if the server cannot use the zone.
    fn zone_setting(&mut self, _: Zone) -> QueryResult<String> {
        Ok(String::new())
    }

    /// Offsets of the server's default zone over the coming year; none if sessions have no zone.
    /// May change the zone of the current transaction.
    fn sample_default_zone(&mut self) -> QueryResult<Vec<ZoneSample>> {
        Ok(Vec::new())
    }

    /// Whether the transaction was ended by somebody else, as far as that can be told without a round trip. Called once,
    /// before the commit: it may use up what [`Self::begin`] left to tell it by.
    fn has_ended(&mut self) -> bool;

    /// Commits, in one round trip, if the transaction is still the one that began and `frame` allows it.
    fn commit(&mut self, place: &str, frame: &Frame) -> QueryResult<()>;

    /// Runs a statement once, with a batch as its only value; returns the number of rows that it changed.
    fn run_over(&mut self, statement: &Statement, batch: &Value<'_>) -> QueryResult<usize>;

    /// What an error means; it was the last thing that happened on this connection.
    fn class_of(&mut self, error: &Error) -> ErrorClass;

    /// Inserts claims; they are sorted by key.
    fn claim(&mut self, claims: &[NewClaim<'_>], frame: &Frame) -> QueryResult<Claimed>;

    /// The claim of an event, with what a person wants to know of it.
    fn find_claim(&mut self, key: &EventKey) -> QueryResult<Option<StoredClaim>>;

    /// Lets the purge find claims that were carried over from an older table.
    fn date_claims(&mut self, claims: &[DatedClaim]) -> QueryResult<()>;

    /// Deletes the claim of an event, if it is no younger than `until` (UTC), with the marks that its transactions were committed
    /// too early. Returns how many there were.
    fn forget_claim(
        &mut self,
        key: &EventKey,
        until: NaiveDateTime,
        frame: &Frame,
    ) -> QueryResult<usize>;

    /// Deletes the marks that transactions of an event were committed too early, where there are such.
    fn forget_mark(&mut self, _key: &EventKey, _frame: &Frame) -> QueryResult<()> {
        Ok(())
    }

    /// Escapes those texts that hapax's tables cannot store as they are.
    fn make_storable(&mut self, _texts: Vec<&mut String>) -> QueryResult<()> {
        Ok(())
    }

    /// Inserts into `held_message`.
    fn insert_held(&mut self, messages: &[NewHeldMessage]) -> QueryResult<()>;

    /// Inserts payloads beside their claims, in one round trip.
    fn insert_payloads(&mut self, payloads: &[KeptPayload<'_>]) -> QueryResult<()>;

    /// Inserts into `outbox_message`.
    fn insert_outgoing(&mut self, consumer: &str, messages: &[NewOutboxMessage])
    -> QueryResult<()>;

    /// Lets the next queries of the transaction go by indexes, also where the server has no statistics of a table that has grown.
    fn keep_to_indexes(&mut self) -> QueryResult<()> {
        Ok(())
    }

    /// The query for the last message in `outbox_message` before each of these, of the same ordering key: columns `id` and
    /// `behind`.
    fn predecessors(&self, ids: &[i64], only_alive: bool) -> String {
        let alive = if only_alive { "AND b.next_try IS NOT NULL" } else { "" };
        let ids: Vec<String> = ids.iter().map(i64::to_string).collect();
        format!(
            "SELECT id, (SELECT b.id FROM outbox_message b WHERE b.consumer = a.consumer AND b.target = a.target
                             AND b.ordering_key = a.ordering_key AND b.id < a.id {alive}
                         ORDER BY b.id DESC LIMIT 1) AS behind
             FROM outbox_message a WHERE id IN ({})",
            ids.join(", ")
        )
    }

    /// Locks due messages of an event type and these queues, longest due first, but for those that others have locked;
    /// returns their ids and how often each was taken.
    fn lock_due(
        &mut self,
        consumer: &str,
        event_type: &str,
        queues: &[&str],
        limit: i64,
    ) -> QueryResult<Vec<(i64, i32)>>;

    /// Counts a try of each of these held messages, and puts the next one off by `lease` seconds and up to 60 more.
    fn lease_held(&mut self, ids: &[i64], lease: i64) -> QueryResult<()>;

    /// Deletes claims of an event type whose event time is before `horizon`, `limit` at most; returns how
    /// many.
    fn delete_claims(
        &mut self,
        event_type: i32,
        horizon: NaiveDateTime,
        limit: i64,
    ) -> QueryResult<usize>;

    /// The event time that so many claims of an event type exceed; `None` if there are fewer.
    fn event_time_below(
        &mut self,
        event_type: i32,
        claims: i64,
    ) -> QueryResult<Option<NaiveDateTime>>;

    /// The database's own clock, UTC.
    fn now(&mut self) -> QueryResult<NaiveDateTime>;

    /// How many connections the server grants this user at the same time; `None` without a limit.
    fn connection_limit(&mut self) -> QueryResult<Option<i64>>;

    /// Settings of the server by which a promise of hapax's would not hold, one sentence each.
    fn concerns(&mut self) -> QueryResult<Vec<String>>;

    /// What of the user's tables is seldom meant so, one sentence each.
    #[cfg_attr(not(feature = "cli"), allow(dead_code, reason = "only `check` reports them"))]
    fn notes(&mut self) -> QueryResult<Vec<String>> {
        Ok(Vec::new())
    }

    /// Why what a transaction does could stay though it is rolled back, if it could.
    fn lasting(&mut self) -> QueryResult<Option<String>> {
        Ok(None)
    }

    /// Whether the transaction was ended within, for who can spend a round trip to know it.
    fn has_ended_surely(&mut self) -> bool {
        self.has_ended()
    }

    /// Whether a transaction that claims events was committed, though it was rolled back in the end: by a statement within it.
    fn was_committed(&mut self, _: &Frame) -> bool {
        false
    }

    /// Schemas of the server, where a statement can name one.
    fn schemas(&mut self) -> QueryResult<Vec<String>> {
        Ok(Vec::new())
    }

    /// Locks out other instances that want to change the tables, until the transaction that this begins ends; or until
    /// the connection does, where tables cannot be created in a transaction.
    fn begin_alone(&mut self) -> QueryResult<()>;

    /// Rows that refer to others which are not there, where that is not refused while tables are changed.
    fn broken_references(&mut self) -> QueryResult<i64> {
        Ok(0)
    }

    /// Whether there is a table of this name where hapax's own are.
    fn has_table(&mut self, name: &str) -> QueryResult<bool>;

    /// Those of hapax's own tables.
    fn migrations(&self) -> EmbeddedMigrations;

    /// The columns of all tables, in their order.
    fn columns(&mut self) -> QueryResult<Vec<Column>>;

    /// Makes a schema, database or file beside the user's own.
    fn create_place(&mut self, name: &str) -> QueryResult<()>;

    /// Whether this connection leads into it: a proxy can ignore what says so.
    fn is_in_place(&mut self, _name: &str) -> QueryResult<bool> {
        Ok(true)
    }

    /// Removes it, with all that is in it. `target` is what the client library was given for it.
    fn remove_place(&mut self, name: &str, target: &str) -> QueryResult<()>;

    /// Ends all other sessions in it; returns how many there were.
    fn end_sessions(&mut self, name: &str) -> QueryResult<usize>;
}

/// A column of a table.
#[derive(QueryableByName)]
pub struct Column {
    /// The table's name.
    #[diesel(sql_type = Text)]
    pub table_name: String,
    /// Its own.
    #[diesel(sql_type = Text)]
    pub name: String,
    /// An expression that shows its value as text.
    #[diesel(sql_type = Text)]
    pub as_text: String,
    /// The column, as `table.name`, for which the database gives the numbers that are in this one.
    #[diesel(sql_type = Nullable<Text>)]
    pub numbered_as: Option<String>,
}

/// What became of claims.
#[derive(Debug, Default)]
pub struct Claimed {
    /// Claimed now.
    pub fresh: HashSet<EventKey>,
    /// Claimed before. A key in neither has a claim that vanished meanwhile, by a purge.
    pub known: HashMap<EventKey, KnownClaim>,
}

/// See [`Frame::longest_pause`].
const LONGEST_PAUSE: Duration = Duration::from_secs(20);

/// What a transaction says at its begin and its end, beside its work.
#[derive(Debug, Default)]
pub struct Frame {
    /// Longest time that a statement may take; SQLite has no such limit.
    pub statement_timeout: Duration,
    /// The events that it wants to claim.
    pub claims: Vec<EventKey>,
    /// Tells it from others that are under way.
    pub number: i64,
    /// A guess at whether some of them were claimed before.
    pub expects_known: bool,
    /// What it claimed that has an event time; to be set before it ends.
    pub dated: Vec<DatedClaim>,
    /// Whether nothing is written: then nobody waits for the one who writes, where one does at a time.
    pub only_reads: bool,
    /// A query that has to find a row at the end, or nothing is committed.
    pub condition: Option<String>,
}

/// A claim that can be forgotten one day.
#[derive(Debug, Clone, Copy)]
pub struct DatedClaim {
    /// The event type's number.
    pub event_type: i32,
    /// The event's.
    pub key: EventKey,
    /// The event's own time, UTC.
    pub event_time: NaiveDateTime,
}

impl Frame {
    /// Of a transaction that claims nothing.
    pub fn new(statement_timeout: Duration) -> Self {
        Self { statement_timeout, ..Self::default() }
    }

    /// Longest time between two statements; then the server ends the transaction. Who stands still, or has gone without a
    /// word, has locks that others wait for. SQLite cannot do that.
    pub fn longest_pause(&self) -> Duration {
        self.statement_timeout.max(LONGEST_PAUSE)
    }
}

/// What to do about a database error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorClass {
    /// No waiting mends it: a value that does not fit, a check, a missing value.
    Never,
    /// It may go away: a time-out, what another event or a person has yet to add.
    Later,
    /// Another transaction had locked what this one wanted: a deadlock, or a wait that took too long.
    Contended,
    /// The transaction ended before hapax could end it: what was done in it may be committed.
    Ended,
    /// The connection is lost. Whether the database can be used is to be asked on another one.
    Lost,
    /// The database cannot be used, whichever event it is.
    Down,
}

/// A transaction was not committed, though no statement of it failed, or is not what it seems.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NotCommitted {
    /// An applier ended it by a statement, or swallowed an error that did.
    #[error(
        "the transaction ended before hapax could commit it, by a database error that the applier did \
         not return or by a statement that commits or rolls back"
    )]
    EndedWithin,
    /// An applier swallowed an error, and nothing can be committed after that.
    #[error(
        "the applier went on after a database error that it did not return, so nothing was committed"
    )]
    Swallowed,
    /// An applier opened a nested one and did not end it.
    #[error(
        "the applier left a nested transaction open; diesel's `transaction` ends it in every case"
    )]
    NestedLeftOpen,
    /// Somebody changed from when on events of the type may be applied.
    #[error("the rules by which events of the type are forgotten have changed meanwhile")]
    RulesChanged,
    /// The database is not where it was when the connection was opened.
    #[error("the database file was replaced or removed while it was in use")]
    Moved,
}

impl NotCommitted {
    /// As diesel's error.
    pub fn into_error(self) -> Error {
        Error::QueryBuilderError(Box::new(self))
    }

    /// Whether diesel's error is this one.
    pub fn is_in(self, error: &Error) -> bool {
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
            Self::EndedWithin => ErrorClass::Ended,
            Self::Swallowed | Self::NestedLeftOpen | Self::RulesChanged => ErrorClass::Later,
            Self::Moved => ErrorClass::Lost,
        }
    }
}

/// What an error means, where no database has to be asked.
pub fn class_of_own(error: &Error) -> Option<ErrorClass> {
    if let Some(surprise) = NotCommitted::in_error(error) {
        return Some(surprise.class());
    }
    match error {
        // Whatever an applier made of it, or the server has forgotten of it by now.
        Error::DatabaseError(DatabaseErrorKind::SerializationFailure, _) => {
            Some(ErrorClass::Contended)
        }
        Error::DatabaseError(..) => None,
        Error::BrokenTransactionManager
        | Error::RollbackErrorOnCommit { .. }
        | Error::AlreadyInTransaction
        | Error::NotInTransaction => Some(ErrorClass::Lost),
        Error::InvalidCString(_) | Error::SerializationError(_) | Error::NotFound => {
            Some(ErrorClass::Never)
        }
        _ => Some(ErrorClass::Later),
    }
}
