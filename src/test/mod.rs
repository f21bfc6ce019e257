//! Appliers on a real database, for `cargo test`: no queue, no network and no configuration.
//!
//! ```
//! use diesel::prelude::*;
//! use hapax::test::{Verdict, exactly_once, world};
//! use hapax::{Error, Event, Service, Tx};
//!
//! # diesel::table! { account (id) { id -> BigInt, balance -> BigInt, } }
//! # #[derive(serde::Deserialize)] struct Awarded { account_id: i64, points: i64 }
//! # fn award(tx: &mut Tx, event: &Event<Awarded>) -> Result<(), Error> {
//! #     diesel::update(account::table.find(event.account_id))
//! #         .set(account::balance.eq(account::balance + event.points)).execute(tx)?;
//! #     Ok(())
//! # }
//! fn points() -> Service {
//!     Service::new().on("points.awarded", award)
//! }
//!
//! const SCHEMA: &str = "CREATE TABLE account (id BIGINT PRIMARY KEY, balance BIGINT NOT NULL);
//!                       INSERT INTO account VALUES (1, 0)";
//! const EVENT: &str = r#"{"event_id": "evt-1", "event_type": "points.awarded",
//!                         "payload": {"account_id": 1, "points": 10}}"#;
//!
//! let world = world(points(), SCHEMA);
//! assert_eq!(world.deliver(EVENT), Verdict::Applied);
//! assert_eq!(world.deliver(EVENT), Verdict::Duplicate);
//! let balance: i64 = world.query(|db| account::table.find(1).select(account::balance).first(db));
//! assert_eq!(balance, 10);
//!
//! exactly_once(points, SCHEMA, [EVENT]);
//! ```
//!
//! The database is a SQLite file in the folder for temporary files. [`on`] takes another, in which each test has a
//! schema (PostgreSQL) or database (MySQL) of its own.

mod drills;
mod tables;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use diesel::connection::{Connection, InstrumentationEvent, SimpleConnection};
use diesel::result::QueryResult;

use crate::applier::{AnyApplier, Error, RawEvent, Registry, Tx};
use crate::config::Config;
use crate::event::{Content, Envelope, Event, Malformed};
use crate::executor::{self, BatchExecutor, Candidate, apply_batch};
use crate::outbox::OutboxWriter;
use crate::outcome::HoldReason;
use crate::service::Service;
use crate::sql::names_schema;
use crate::store::{
    DatabaseUrl, Failure, OutboxFilter, OutboxMessage, Scratch, Store, list_outgoing, migrate,
    outgoing, overhear,
};
use tables::{Own, State};

/// Longest time that a transaction may take.
const TIME_LIMIT: Duration = Duration::from_secs(60);
const CONNECTIONS: u32 = 2;
const CONSUMER: &str = "test";

/// What became of an event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// Committed now.
    Applied,
    /// Committed before: nothing was changed.
    Duplicate,
    /// Its id was applied with another payload: it would be held for a person.
    Conflict(String),
    /// Refused for good, for this reason: it would be held for a person.
    Held(String),
    /// Rolled back, for this reason: it would be tried again, at last from `held_message`.
    Retried(String),
}

impl std::fmt::Display for Verdict {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Applied => f.write_str("applied"),
            Self::Duplicate => f.write_str("a duplicate"),
            Self::Conflict(reason) => write!(f, "held as a conflict: {reason}"),
            Self::Held(reason) => write!(f, "held for a person: {reason}"),
            Self::Retried(reason) => write!(f, "tried again: {reason}"),
        }
    }
}

impl Verdict {
    fn of((verdict, reason): executor::Reasoned) -> Self {
        match verdict {
            executor::Verdict::Applied => Self::Applied,
            executor::Verdict::Duplicate => Self::Duplicate,
            executor::Verdict::Held(HoldReason::Conflict) => Self::Conflict(reason),
            executor::Verdict::Held(_) => Self::Held(reason),
            _ => Self::Retried(reason),
        }
    }
}

/// Where tests have their databases.
pub struct Home(Config);

/// Tests take place at this URL, as `database.url` of the configuration has it. The user needs the right to create a schema
/// (PostgreSQL) or a database (MySQL).
///
/// # Panics
/// It is no such URL.
#[track_caller]
pub fn on(url: &str) -> Home {
    match url.parse() {
        Ok(url) => Home(Config::new(CONSUMER, url)),
        Err(error) => panic!("{error}"),
    }
}

/// Tests use the appliers of this configuration and read messages as `queue` does, with its
/// envelope and decoder. They run beside the configured database, as with [`on`].
///
/// # Panics
/// The configuration has no such queue.
#[track_caller]
pub fn configured(mut config: Config, queue: &str) -> Home {
    config.queues.retain(|candidate| candidate.name == queue);
    assert!(!config.queues.is_empty(), "the configuration has no queue named {queue:?}");
    Home(config)
}

/// The envelope of the first queue, or the native one.
fn envelope(config: &Config, registry: &Registry) -> Envelope {
    config.queues_for(registry).into_iter().next().map(|queue| queue.envelope).unwrap_or_default()
}

/// The events of the message with this number, without those of ignored types.
fn decode(envelope: &Envelope, body: &[u8], number: usize) -> Vec<Result<Event, Malformed>> {
    let parts = match envelope.decode(body, &format!("test-{number}")) {
        Ok(parts) => parts.into_iter().map(|part| part.content),
        Err(error) => return vec![Err(error)],
    };
    parts.filter(|part| !matches!(part, Content::Ignored(_))).map(Content::into_event).collect()
}

fn as_bytes(events: impl IntoIterator<Item = impl AsRef<str>>) -> Vec<Vec<u8>> {
    events.into_iter().map(|event| event.as_ref().into()).collect()
}

fn temporary() -> Home {
    on(&format!("sqlite://{}", std::env::temp_dir().join("hapax_test").display()))
}

/// [`Home::world`] on SQLite.
#[track_caller]
pub fn world(service: Service, schema: &str) -> World {
    temporary().world(service, schema)
}

/// [`Home::exactly_once`] on SQLite.
#[track_caller]
pub fn exactly_once<E: AsRef<str>>(
    service: impl Fn() -> Service,
    schema: &str,
    events: impl IntoIterator<Item = E>,
) -> Vec<String> {
    temporary().exactly_once(service, schema, events)
}

/// [`Home::in_any_order`] on SQLite.
#[track_caller]
pub fn in_any_order<E: AsRef<str>>(
    service: impl Fn() -> Service,
    schema: &str,
    events: impl IntoIterator<Item = E>,
) {
    temporary().in_any_order(service, schema, events);
}

/// [`Home::exactly_once`] for the command line: with the appliers of a configuration, and beside its database.
///
/// # Errors
/// What would be the panic's text.
#[cfg(feature = "cli")]
pub(crate) fn drill(
    config: &Config,
    service: &Service,
    schema: &str,
    events: &[impl AsRef<[u8]>],
) -> Result<Vec<String>, String> {
    drills::Drills::new(config, &|| service.clone(), schema, events)?.exactly_once()
}

impl Home {
    /// A database with the service's appliers: its migrations were run, and then the statements of `schema`.
    ///
    /// # Panics
    /// The database cannot be made, or an applier is written for another one.
    #[track_caller]
    pub fn world(&self, service: Service, schema: &str) -> World {
        World::open(&self.0, &service, schema).unwrap_or_else(|error| panic!("{error}"))
    }

    /// Plays what a delivery can go through, with these events (bodies of messages), each time on a
    /// database of its own: alone and in order, again, after a rollback, after a panic, together in one transaction, in pairs,
    /// and with the tables gone. All ways have to leave the same rows. Returns what is no mistake, but seldom meant so, and
    /// prints it: values that come from the clock or a random number.
    ///
    /// `service` is called for each database, so that each begins with appliers that remember nothing.
    ///
    /// # Panics
    /// An event is not applied exactly once; the first difference is shown row by row.
    #[track_caller]
    pub fn exactly_once<E: AsRef<str>>(
        &self,
        service: impl Fn() -> Service,
        schema: &str,
        events: impl IntoIterator<Item = E>,
    ) -> Vec<String> {
        let notes = drills::Drills::new(&self.0, &service, schema, &as_bytes(events))
            .and_then(|mut drills| drills.exactly_once())
            .unwrap_or_else(|report| panic!("{report}"));
        notes.iter().for_each(|note| eprintln!("note: {note}"));
        notes
    }

    /// hapax promises no order. Delivers these events in the reverse one, those again that have to wait for another: the
    /// rows have to be the same.
    ///
    /// # Panics
    /// They are not, or an event is not applied at all.
    #[track_caller]
    pub fn in_any_order<E: AsRef<str>>(
        &self,
        service: impl Fn() -> Service,
        schema: &str,
        events: impl IntoIterator<Item = E>,
    ) {
        drills::Drills::new(&self.0, &service, schema, &as_bytes(events))
            .and_then(|mut drills| drills.in_any_order())
            .unwrap_or_else(|report| panic!("{report}"));
    }
}

/// The test's tables are in a place of their own: SQL that names a schema, or goes to another one, would change the real
/// ones.
///
/// Returns the schemas that are there.
fn refuse_schemas(
    config: &Config,
    home: &DatabaseUrl,
    schema: &str,
) -> Result<Vec<String>, String> {
    let schemas = Store::new(home.clone(), 1).run_alone(|home| home.database().schemas());
    let mut schemas =
        schemas.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
    // It is read-only, and hapax itself looks up column types there.
    schemas.retain(|name| name != "information_schema");
    let refuse = |what: &str, name: &str| {
        Err(format!(
            "{what} names the schema {name}, so a drill would change its tables; leave the name out, and say in \
             database.url where they are"
        ))
    };
    for applier in &config.appliers {
        let is_named = |name: &&String| applier.statements().any(|one| one.names_schema(name));
        if let Some(name) = schemas.iter().find(is_named) {
            return refuse(&format!("a statement for {:?}", applier.event_type()), name);
        }
    }
    if let Some(name) = schemas.iter().find(|name| names_schema(schema, name)) {
        return refuse("the SQL that makes the tables", name);
    }
    let goes_away = |line: &str| {
        let line = line.trim_start().to_lowercase();
        line.contains("search_path") || line.starts_with("use ")
    };
    match schema.lines().find(|line| !schemas.is_empty() && goes_away(line)) {
        Some(line) => Err(format!("the SQL that makes the tables leads to others: {line}")),
        None => Ok(schemas),
    }
}

/// Sees that the SQL of an applier in Rust names no schema, as above.
struct Confined(Arc<dyn AnyApplier>, Vec<String>);

impl AnyApplier for Confined {
    fn apply(&self, tx: &mut Tx, events: &[RawEvent<'_>]) -> Result<Vec<Failure>, Error> {
        let Self(applier, schemas) = self;
        let heard = Arc::default();
        overhear(tx, &heard);
        let applied = applier.apply(tx, events);
        tx.set_instrumentation(|_: InstrumentationEvent<'_>| {});
        let heard = heard.lock().unwrap_or_else(PoisonError::into_inner);
        // What is bound is shown behind the statement.
        let statements = || heard.iter().filter_map(|sql| sql.split("-- binds").next());
        match schemas.iter().find(|name| statements().any(|sql| names_schema(sql, name))) {
            Some(name) => Err(Error::reject(format!(
                "its applier names the schema {name}, whose tables are the real ones; leave the name out, and say in \
                 database.url where they are"
            ))),
            None => applied,
        }
    }
}

/// A test's own database, with the appliers of a service. It is gone when this is dropped.
pub struct World {
    appliers: BTreeMap<String, Arc<dyn AnyApplier>>,
    envelope: Envelope,
    /// The number of messages delivered, for their ids.
    delivered: AtomicUsize,
    scratch: Scratch,
    home: Store,
    store: Store,
    own: Own,
    /// Of the server, but for such as are named like a table here.
    schemas: Vec<String>,
}

impl World {
    fn open(config: &Config, service: &Service, schema: &str) -> Result<Self, String> {
        let registry = service.registry(config).map_err(|error| error.to_string())?;
        let home = &config.database.url;
        let scratch = Scratch::beside(home, &format!("hapax_test_{:016x}", rand::random::<u64>()));
        // A file is made when it is opened.
        let home = if home.kind().is_server { home } else { &scratch.url };
        let schemas = refuse_schemas(config, home, schema)?;
        let (home, failed) =
            (Store::new(home.clone(), 1), |error| format!("the test's database: {error}"));
        let created = home.run_alone(|home| scratch.create(home));
        created
            .map_err(|error| failed(error.to_string()))?
            .map_err(|error| failed(error.to_string()))?;
        let mut world = Self {
            appliers: registry
                .iter()
                .map(|(name, applier)| (name.to_owned(), applier.clone()))
                .collect(),
            envelope: envelope(config, &registry),
            delivered: AtomicUsize::new(0),
            home,
            store: Store::new(scratch.url.clone(), CONNECTIONS),
            scratch,
            own: Own::default(),
            schemas,
        };
        world.furnish(service, schema).map_err(|error| failed(error.to_string()))?;
        Ok(world)
    }

    fn furnish(
        &mut self,
        service: &Service,
        schema: &str,
    ) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        self.store.run_alone(|db| migrate(db).map(drop))??;
        self.own = Own::of_hapax(&self.store)?;
        service.migrate(&self.store)?;
        if !schema.trim().is_empty() {
            self.store.run_alone(|db| db.batch_execute(schema))??;
        }
        self.own.numbers_given(&self.store)?;
        let tables = self.own.names(&self.store)?;
        self.schemas.retain(|schema| !tables.contains(schema));
        Ok(())
    }

    /// Delivers a message that contains one event. Without [`configured`], the body has the native
    /// envelope: `{"event_id": …, "event_type": …, "payload": …}`.
    ///
    /// # Panics
    /// The message contains no event or several; use [`Self::deliver_bytes`] for those.
    #[track_caller]
    pub fn deliver(&self, body: &str) -> Verdict {
        let mut verdicts = self.deliver_bytes(body.as_bytes());
        assert!(
            verdicts.len() == 1,
            "the message has {} events; use deliver_bytes",
            verdicts.len()
        );
        verdicts.remove(0)
    }

    /// Delivers any message under a new message id. Returns a verdict for each of its events,
    /// except those of ignored types.
    pub fn deliver_bytes(&self, body: &[u8]) -> Vec<Verdict> {
        self.deliver_all(&[body])
    }

    /// Delivers messages at once. Consecutive events of one type are applied in one transaction.
    pub fn deliver_together(&self, bodies: &[&str]) -> Vec<Verdict> {
        self.deliver_all(bodies)
    }

    fn deliver_all(&self, bodies: &[impl AsRef<[u8]>]) -> Vec<Verdict> {
        let number = || self.delivered.fetch_add(1, Ordering::Relaxed);
        let events: Vec<Result<Event, _>> = bodies
            .iter()
            .flat_map(|body| decode(&self.envelope, body.as_ref(), number()))
            .collect();
        let type_of =
            |event: &Result<Event, _>| event.as_ref().ok().map(|event| event.event_type.clone());
        let of_one_type =
            |one: &_, other: &_| type_of(one).is_some() && type_of(one) == type_of(other);
        let verdicts = events.chunk_by(of_one_type).flat_map(|chunk| match chunk {
            [Err(malformed)] => vec![Verdict::Held(malformed.to_string())],
            chunk => {
                let events: Vec<&Event> = chunk.iter().flatten().collect();
                self.apply(&events, |applier| applier)
            }
        });
        verdicts.collect()
    }

    /// Runs a query, or changes something, in a transaction of its own.
    ///
    /// # Panics
    /// The database refuses it.
    #[track_caller]
    pub fn query<T>(&self, query: impl FnOnce(&mut Tx) -> QueryResult<T>) -> T {
        match self.store.transact_with(self.store.frame(), |tx, _| query(tx)) {
            Ok(value) => value,
            Err(error) => panic!("the query failed: {error}"),
        }
    }

    /// The payloads that events have sent to a target by [`Event::emit`](crate::Event::emit), oldest first.
    pub fn sent(&self, target: &str) -> Vec<String> {
        let filter = OutboxFilter { target: Some(target.to_owned()), ..OutboxFilter::default() };
        let sent = self.query(|tx| sent_messages(tx, &filter));
        sent.into_iter().map(|(_, payload)| payload).collect()
    }

    /// Applies events of one type in one transaction, by what `disturb` makes of their applier.
    fn apply(
        &self,
        events: &[&Event],
        disturb: impl FnOnce(Arc<dyn AnyApplier>) -> Arc<dyn AnyApplier>,
    ) -> Vec<Verdict> {
        let event_type = &events[0].event_type;
        let Some(applier) = self.appliers.get(event_type) else {
            let reason = format!("there is no applier for the event type {event_type:?}");
            return vec![Verdict::Held(reason); events.len()];
        };
        let applier = disturb(Arc::new(Confined(applier.clone(), self.schemas.clone())));
        let mut executor = BatchExecutor::new(CONSUMER, event_type, applier, self.store.clone());
        executor.outlet = OutboxWriter::to_test();
        let candidates: Vec<Candidate<'_>> =
            events.iter().map(|event| Candidate::new(event, "test", "test")).collect();
        let verdicts = apply_batch(&executor, &candidates, TIME_LIMIT);
        verdicts.into_iter().map(Verdict::of).collect()
    }

    /// The rows of its tables.
    fn tables(&self) -> Result<State, String> {
        self.own.state(&self.store).map_err(|error| format!("the tables cannot be read: {error}"))
    }

    /// These, and the messages that were sent.
    fn state(&self) -> Result<State, String> {
        let unread = |error| format!("the tables cannot be read: {error}");
        let mut state = self.tables()?;
        let sent = |tx: &mut Tx| sent_messages(tx, &OutboxFilter::default());
        for (message, payload) in self.store.transact_here(sent).map_err(unread)? {
            let OutboxMessage { target, event_type, .. } = message;
            let row = [("to", target), ("type", event_type), ("payload", payload)];
            state.add("(messages sent)", row);
        }
        Ok(state)
    }
}

/// Messages with their payloads.
fn sent_messages(tx: &mut Tx, filter: &OutboxFilter) -> QueryResult<Vec<(OutboxMessage, String)>> {
    let sent = list_outgoing(tx, CONSUMER, filter, i64::MAX)?;
    sent.into_iter().filter_map(|message| outgoing(tx, CONSUMER, message.id).transpose()).collect()
}

impl Drop for World {
    fn drop(&mut self) {
        if let Ok(Err(error)) = self.home.run_alone(|home| self.scratch.remove(home)) {
            eprintln!("the database of a test is left behind: {error}");
        }
    }
}
