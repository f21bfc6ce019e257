//! Assembles the parts, and starts them.

mod database;
mod id_settings;
pub(crate) mod mysql_lint;
mod running;

use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use diesel_migrations::EmbeddedMigrations;
use serde::de::DeserializeOwned;

use crate::actors::{Actors, Parts, Received};
use crate::admin::{AdminServer, Metrics, RuntimeHandles, Seen, Window};
use crate::applier::{Applier, Error, Event, Registry};
use crate::cmq::{Client, CmqError, CredentialProvider, ProviderError};
use crate::config::{Admin, Config, ConfigError, Problem};
use crate::event::Decoder;
use crate::ops::Operations;
use crate::outbox::Transport;
use crate::store::{Connection, Store, StoreError};
use crate::support::http::with_causes;
use crate::telemetry::Observer;
use crate::telemetry::Traces;

#[cfg(feature = "cli")]
pub(crate) use database::{
    Retaining, check_retention, forgotten_queues, forgotten_targets, server_concerns,
};
#[cfg(feature = "cli")]
pub(crate) use id_settings::id_changes;
use running::Begun;
pub use running::RunningService;

/// The service could not be started, or ended by itself.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ServiceError {
    /// The configuration cannot be used.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// Two appliers for one event type.
    #[error("there are two appliers for the event type {0:?}; keep one of them")]
    Twice(String),
    /// An applier takes the connection of one database, and another is configured.
    #[error(
        "the applier for the event type {event_type:?} is written for {wanted}, and database.url is {found}; write it \
         with `&mut hapax::Tx`, which leads to any database, or configure the other"
    )]
    OtherDatabase {
        /// Whose events it applies.
        event_type: String,
        /// The database that it wants, as the crate's feature has it.
        wanted: &'static str,
        /// The configured URL, without a password.
        found: String,
    },
    /// No applier at all.
    #[error(
        "there is no applier, so every message would be held; declare an [[applier]] in the \
         configuration, or add one in Rust"
    )]
    NoApplier,
    /// There are no credentials, or they cannot be read.
    #[error(transparent)]
    Credentials(#[from] ProviderError),
    /// The HTTP client could not be made.
    #[error(transparent)]
    Client(#[from] CmqError),
    /// The database refuses the user or the password.
    #[error("database.url: {0} refuses this user or password: {1}")]
    Refused(String, String),
    /// The database could not be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// hapax's own tables could not be brought up to date.
    #[error("hapax's tables cannot be used: {0}")]
    Migration(String),
    /// The program's own tables could not be brought up to date.
    #[error("the program's own migrations failed: {0}")]
    OwnMigration(String),
    /// Claims would be deleted, or were deleted, against what is configured.
    #[error("retention: {0}")]
    Retention(String),
    /// The admin pages cannot be served.
    #[error("admin.listen: cannot listen on {0}: {1}")]
    Admin(SocketAddr, String),
    /// Traces cannot be sent.
    #[error("traces: {0}")]
    Traces(String),
    /// A part of the service ended again and again.
    #[error("a part of the service ended too often: {0}")]
    GivenUp(String),
}

/// What the configuration says of event types that nothing applies: their names may be misspelt.
pub(crate) fn unknown_types(config: &Config, registry: &Registry) -> Vec<Problem> {
    let kept = config.payloads.keep.iter().map(|kept| ("payloads.keep".to_owned(), kept));
    let rules = config.retention.iter().enumerate();
    let rules =
        rules.map(|(index, rule)| (format!("retention[{index}].event_type"), &rule.event_type));
    let known = registry.event_types();
    let unknown = kept.chain(rules).filter(|(_, event_type)| !known.contains(event_type));
    let problem = |(key, event_type): (String, &String)| {
        let reason = format!(
            "there is no applier for the event type {event_type:?}; correct its name, or remove it"
        );
        Problem::new(key, reason)
    };
    unknown.map(problem).collect()
}

/// What a program applies. Which queues and database it works with, a [`Config`] says.
#[derive(Clone)]
pub struct Service {
    registry: Registry,
    observer: Observer,
    migrations: Option<Arc<EmbeddedMigrations>>,
}

impl Default for Service {
    fn default() -> Self {
        Self::new()
    }
}

impl Service {
    /// A service that applies what its configuration declares.
    pub fn new() -> Self {
        Self { registry: Registry::default(), observer: Arc::new(|_| {}), migrations: None }
    }

    /// Applies the events of a type by a function. It runs in the transaction that also holds the event's claim;
    /// see [`Applier`].
    pub fn on<C: Connection, P: DeserializeOwned + 'static>(
        mut self,
        event_type: &str,
        apply: impl Fn(&mut C, &Event<'_, P>) -> Result<(), Error> + Send + Sync + 'static,
    ) -> Self {
        self.registry.on(event_type, apply);
        self
    }

    /// Applies the events of a type by an [`Applier`].
    pub fn applier<C: Connection>(mut self, event_type: &str, applier: impl Applier<C>) -> Self {
        self.registry.applier(event_type, applier);
        self
    }

    /// Decodes the bodies of a queue with a function, for example to decrypt them or to convert
    /// protobuf to JSON. The queue's `envelope` is applied to the result.
    ///
    /// The function receives the body exactly as the queue delivered it. It must return the same
    /// result for the same body, and must not wait for other services. After an error or a panic
    /// the message is held as `malformed` with its original bytes. A later call for the same queue
    /// replaces the function.
    pub fn decoder(
        mut self,
        queue: &str,
        decode: impl Fn(&[u8]) -> Result<Vec<u8>, Error> + Send + Sync + 'static,
    ) -> Self {
        let decoder = Decoder::new(move |body| decode(body).map_err(|error| error.to_string()));
        self.registry.decoders.insert(queue.to_owned(), decoder);
        self
    }

    /// Brings the program's own tables up to date, by what diesel's `embed_migrations!` made: at each start, and by the
    /// command `migrate`. Their history is where diesel's command line has it, and apart from that of hapax's tables.
    pub fn migrations(self, migrations: EmbeddedMigrations) -> Self {
        Self { migrations: Some(Arc::new(migrations)), ..self }
    }

    /// Lets `observer` see what happens.
    pub fn observe(mut self, observer: Observer) -> Self {
        self.observer = Arc::new(move |observation| {
            // What it does is not the service's business.
            if catch_unwind(AssertUnwindSafe(|| observer(observation))).is_err() {
                tracing::error!("the observer panicked");
            }
        });
        self
    }

    /// All appliers, also those of the configuration.
    pub(crate) fn registry(&self, config: &Config) -> Result<Registry, ServiceError> {
        let mut registry = self.registry.clone();
        for applier in &config.appliers {
            registry.insert(applier.event_type(), applier.clone());
        }
        if let [event_type, ..] = registry.twice() {
            return Err(ServiceError::Twice(event_type.clone()));
        }
        let found = &config.database.url;
        let misplaced = registry.iter().find_map(|(event_type, applier)| {
            let wanted = applier.database()?.feature;
            (wanted != found.kind().feature).then(|| (event_type.to_owned(), wanted))
        });
        match misplaced {
            None => Ok(registry),
            Some((event_type, wanted)) => {
                Err(ServiceError::OtherDatabase { event_type, wanted, found: found.to_string() })
            }
        }
    }

    /// As [`Self::registry`], for a service that is to run with it.
    pub(crate) fn full_registry(&self, config: &Config) -> Result<Registry, ServiceError> {
        let registry = self.registry(config)?;
        if registry.is_empty() {
            return Err(ServiceError::NoApplier);
        }
        match unknown_types(config, &registry) {
            problems if problems.is_empty() => Ok(registry),
            problems => Err(ConfigError::new(config.places.clone(), problems).into()),
        }
    }

    /// What a person needs to settle held messages.
    #[cfg(feature = "cli")]
    pub(crate) fn ops(&self, config: &Config, store: Store) -> Result<Operations, ServiceError> {
        Ok(Operations::new(&self.registry(config)?, config, store))
    }

    /// Runs until SIGTERM or SIGINT, then drains. Blocks; call it outside any async runtime.
    ///
    /// # Errors
    /// The service could not be started, or a part of it ended again and again.
    pub fn run(self, config: Config) -> Result<(), ServiceError> {
        actix::System::new().block_on(async move {
            let running = self.start(config)?;
            tokio::select! {
                signal = crate::support::signals::stop_requested() => {
                    tracing::info!(signal, "stopping");
                    running.drain().await;
                    Ok(())
                }
                end = running.ended() => end,
            }
        })
    }

    /// Starts the service on a thread of its own, whatever runtime the program has, or none; a program can have any number.
    /// Signals are left to the program.
    ///
    /// # Errors
    /// The configuration cannot be used, or does not fit the appliers. What shows later, [`RunningService::ready`] says.
    pub fn start(self, config: Config) -> Result<RunningService, ServiceError> {
        self.start_with(config, Received::default())
    }

    /// As [`Self::start`]; the service goes on with what another one has `received`, who works no more.
    pub(crate) fn start_with(
        self,
        config: Config,
        received: Received,
    ) -> Result<RunningService, ServiceError> {
        let problems = config.problems();
        if !problems.is_empty() {
            return Err(ConfigError::new(config.places, problems).into());
        }
        let registry = self.full_registry(&config)?;
        for note in config.warnings().iter().chain(&config.envelope_warnings(&registry)) {
            tracing::warn!("{}", config.places.tell(note));
        }
        let Self { observer, migrations, .. } = self;
        Ok(RunningService::start(Plan { config, registry, observer, migrations, received }))
    }

    /// Brings the program's own tables up to date; returns the names of the migrations that were run. Blocks.
    pub(crate) fn migrate(&self, store: &Store) -> Result<Vec<String>, ServiceError> {
        database::migrate_own(store, self.migrations.as_deref())
    }

    /// The names of those that are still to be run. Blocks.
    #[cfg(feature = "cli")]
    pub(crate) fn pending(&self, store: &Store) -> Vec<String> {
        let Some(migrations) = &self.migrations else { return Vec::new() };
        let pending =
            store.run_alone(|connection| crate::store::pending_of_user(connection, migrations));
        pending.ok().and_then(Result::ok).unwrap_or_default()
    }
}

/// What is to be started.
struct Plan {
    config: Config,
    registry: Registry,
    observer: Observer,
    migrations: Option<Arc<EmbeddedMigrations>>,
    received: Received,
}

fn serve_admin(
    config: &Config,
    metrics: &Arc<Metrics>,
    window: &Window,
) -> Result<Option<AdminServer>, ServiceError> {
    let serve = |admin: &Admin| {
        AdminServer::start(admin, Seen::new(config, metrics.clone()), window.clone())
            .map_err(|error| ServiceError::Admin(admin.listen, error.to_string()))
    };
    config.admin.as_ref().map(serve).transpose()
}

async fn begin(plan: Plan, metrics: Arc<Metrics>, window: Window) -> Result<Begun, ServiceError> {
    let Plan { mut config, registry, observer, migrations, received } = plan;
    let credentials = CredentialProvider::read(config.credentials.clone()).await?;
    let clients = config.queues.iter();
    let clients = clients
        .map(|queue| Client::new(queue.endpoint.clone(), credentials.clone()))
        .collect::<Result<Vec<_>, _>>()?;
    let carriers = config.targets.iter().map(|target| Transport::new(target, &credentials));
    let carriers = carriers.map(|carrier| carrier.map(Arc::new)).collect::<Result<Vec<_>, _>>()?;
    let event_types = registry.event_types();
    config.database.pool_size =
        database::make_ready(&config, &event_types, migrations, &window).await?;
    say_started(&config, &event_types);
    let (traces, sending) = match &config.traces {
        None => (None, None),
        Some(traces) => {
            let started = Traces::start(traces, &config.consumer);
            let (traces, sending) =
                started.map_err(|error| ServiceError::Traces(with_causes(&error)))?;
            (Some(traces), Some(sending))
        }
    };
    let on_empty = Arc::new(metrics.empty_message_counter());
    let observer: Observer = Arc::new(move |observation| {
        metrics.observe(observation);
        if let Some(traces) = &traces {
            traces.observe(observation);
        }
        observer(observation);
    });
    let drain_timeout = config.drain_timeout;
    let url = &config.database.url;
    let of_page = || Store::with_patience(url.clone(), 1, PAGE_PATIENCE);
    let (reading, ops) = (of_page(), Arc::new(Operations::new(&registry, &config, of_page())));
    let actors =
        Actors::start(Parts { config, registry, clients, carriers, observer, on_empty, received });
    let (board, eye) = (actors.board(), actors.eye());
    window.show(RuntimeHandles { board, eye, event_types, reading, ops });
    Ok(Begun { actors, sending, drain_timeout })
}

fn say_started(config: &Config, event_types: &[String]) {
    let queues: Vec<&str> = config.queues.iter().map(|queue| queue.name.as_str()).collect();
    let (consumer, database) = (&config.consumer, config.database.url.to_string());
    tracing::info!(consumer, database, ?queues, ?event_types, "started");
}

fn metrics(config: &Config) -> Metrics {
    let metrics = Metrics::new();
    for queue in &config.queues {
        metrics.set_age_limit(&queue.name, queue.max_unacked.as_secs() as u32);
    }
    metrics
}

/// Longest wait of the page for a connection.
const PAGE_PATIENCE: Duration = Duration::from_secs(2);
