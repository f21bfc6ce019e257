use super::drills::Drills;
use super::world::{CONSUMER, World};
use crate::config::Config;
use crate::service::Service;

/// The server or directory in which tests create their databases. Returned by [`on`] and
/// [`configured`].
pub struct Home(Config);

/// Runs tests on the database server at `url`, which has the same format as `database.url`.
///
/// The database user needs permission to create a schema (PostgreSQL) or a database (MySQL).
///
/// # Panics
/// Panics if `url` is not a valid database URL.
#[track_caller]
pub fn on(url: &str) -> Home {
    match url.parse() {
        Ok(url) => Home(Config::new(CONSUMER, url)),
        Err(error) => panic!("{error}"),
    }
}

/// Runs tests with the appliers of `config`, and with the envelope and decoder of `queue`.
///
/// Each test gets a temporary database on the configured server, as with [`on`].
///
/// # Panics
/// Panics if the configuration has no such queue.
#[track_caller]
pub fn configured(mut config: Config, queue: &str) -> Home {
    config.queues.retain(|candidate| candidate.name == queue);
    assert!(!config.queues.is_empty(), "the configuration has no queue named {queue:?}");
    Home(config)
}

fn as_bytes(events: impl IntoIterator<Item = impl AsRef<str>>) -> Vec<Vec<u8>> {
    events.into_iter().map(|event| event.as_ref().into()).collect()
}

fn temporary() -> Home {
    on(&format!("sqlite://{}", std::env::temp_dir().join("hapax_test").display()))
}

/// Creates a temporary SQLite database for delivering test events. See [`Home::world`].
#[track_caller]
pub fn world(service: Service, schema: &str) -> World {
    temporary().world(service, schema)
}

/// Checks on SQLite that the events take effect exactly once. See [`Home::exactly_once`].
#[track_caller]
pub fn exactly_once<E: AsRef<str>>(
    service: impl Fn() -> Service,
    schema: &str,
    events: impl IntoIterator<Item = E>,
) -> Vec<String> {
    temporary().exactly_once(service, schema, events)
}

/// Checks on SQLite that reversing the events gives the same rows. See [`Home::in_any_order`].
#[track_caller]
pub fn in_any_order<E: AsRef<str>>(
    service: impl Fn() -> Service,
    schema: &str,
    events: impl IntoIterator<Item = E>,
) {
    temporary().in_any_order(service, schema, events);
}

/// Like [`Home::exactly_once`], but returns the failure report instead of panicking.
pub(crate) fn drill(
    config: &Config,
    service: &Service,
    schema: &str,
    events: &[impl AsRef<[u8]>],
) -> Result<Vec<String>, String> {
    Drills::new(config, &|| service.clone(), schema, events)?.exactly_once()
}

impl Home {
    /// Creates a temporary database for delivering test events. Runs the service's migrations, and
    /// then the SQL statements in `schema`.
    ///
    /// # Panics
    /// Panics if the database cannot be set up, or if an applier requires a different kind of
    /// database.
    #[track_caller]
    pub fn world(&self, service: Service, schema: &str) -> World {
        World::open(&self.0, &service, schema).unwrap_or_else(|error| panic!("{error}"))
    }

    /// Checks that `events`, given as message bodies, take effect exactly once.
    ///
    /// The events must produce the same rows when they are applied:
    ///
    /// - individually and in order, and then redelivered;
    /// - after a rollback and a panic;
    /// - in pairs, and in batches that are as large as possible.
    ///
    /// Appliers must also fail when their tables are missing. Each scenario uses a new database and
    /// calls `service` again, so that no applier state carries over.
    ///
    /// Prints and returns warnings, for example about columns that depend on the clock.
    ///
    /// # Panics
    /// Panics at the first failed check, and shows any rows that differ.
    #[track_caller]
    pub fn exactly_once<E: AsRef<str>>(
        &self,
        service: impl Fn() -> Service,
        schema: &str,
        events: impl IntoIterator<Item = E>,
    ) -> Vec<String> {
        let notes = Drills::new(&self.0, &service, schema, &as_bytes(events))
            .and_then(|mut drills| drills.exactly_once())
            .unwrap_or_else(|report| panic!("{report}"));
        notes.iter().for_each(|note| eprintln!("note: {note}"));
        notes
    }

    /// Checks that `events` produce the same rows when delivered in reverse order.
    ///
    /// hapax does not guarantee delivery order. An event that fails with
    /// [`Error::retry`](crate::Error::retry) is delivered again after the others.
    ///
    /// # Panics
    /// Panics if the rows differ or an event is never applied.
    #[track_caller]
    pub fn in_any_order<E: AsRef<str>>(
        &self,
        service: impl Fn() -> Service,
        schema: &str,
        events: impl IntoIterator<Item = E>,
    ) {
        Drills::new(&self.0, &service, schema, &as_bytes(events))
            .and_then(|mut drills| drills.in_any_order())
            .unwrap_or_else(|report| panic!("{report}"));
    }
}
