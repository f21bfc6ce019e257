use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use diesel_migrations::EmbeddedMigrations;
use serde::de::DeserializeOwned;

use super::database;
use super::error::ServiceError;
use super::running::RunningService;
use super::startup::Plan;
use crate::actors::UnsettledMessages;
use crate::applier::{Applier, Error, Event, Registry};
use crate::config::{Config, ConfigError, Problem};
use crate::event::Decoder;
use crate::ops::Operations;
use crate::store::{Connection, Store};
use crate::telemetry::{Observer, OnSkipped};

/// Builds a service from appliers, decoders and migrations written in Rust.
///
/// Queues and the database come from a [`Config`]. Pass the service to `hapax::main` to get the
/// full command line, or embed it with [`Self::run`] or [`Self::start`].
#[derive(Clone)]
pub struct Service {
    registry: Registry,
    /// `ordering_key` and `order_by`, by event type.
    orderings: BTreeMap<String, (Option<String>, Option<String>)>,
    observer: Observer,
    on_skipped: OnSkipped,
    migrations: Option<Arc<EmbeddedMigrations>>,
}

impl Default for Service {
    fn default() -> Self {
        Self::new()
    }
}

impl Service {
    /// Creates a service that has only the appliers declared in its configuration.
    pub fn new() -> Self {
        Self {
            registry: Registry::default(),
            orderings: BTreeMap::new(),
            observer: Arc::new(|_| {}),
            on_skipped: Arc::new(|_| {}),
            migrations: None,
        }
    }

    /// Registers a function that applies events of `event_type`.
    ///
    /// The payload is deserialized into `P`. The function runs in the transaction that claims the
    /// event, and may run again after a rollback, so it must make all its changes through the given
    /// connection. See [`Applier`] for details.
    pub fn on<C: Connection, P: DeserializeOwned + 'static>(
        mut self,
        event_type: &str,
        apply: impl Fn(&mut C, &Event<'_, P>) -> Result<(), Error> + Send + Sync + 'static,
    ) -> Self {
        self.registry.on(event_type, apply);
        self
    }

    /// Registers an [`Applier`] for `event_type`. Unlike a function passed to [`Self::on`], an
    /// applier can process a whole batch at once.
    pub fn applier<C: Connection>(mut self, event_type: &str, applier: impl Applier<C>) -> Self {
        self.registry.applier(event_type, applier);
        self
    }

    /// Applies events that have the same value of a payload field, such as `":order_id"`, in the
    /// order received. The order covers all event types that have an ordering key.
    ///
    /// The applier must still check that an event is next, and return [`Error::retry`] if it is
    /// not. The event is then held, and retried as soon as another event of its key commits.
    pub fn ordering_key(mut self, event_type: &str, field: &str) -> Self {
        self.orderings.entry(event_type.to_owned()).or_default().0 = Some(field.to_owned());
        self
    }

    /// Sorts the waiting events of one [ordering key](Self::ordering_key) by a number or time, such
    /// as `":version"` or `":occurred_at"`.
    pub fn order_by(mut self, event_type: &str, field: &str) -> Self {
        self.orderings.entry(event_type.to_owned()).or_default().1 = Some(field.to_owned());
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

    /// Sets the application's migrations, as produced by diesel's `embed_migrations!`.
    ///
    /// Pending migrations run at startup and with the `migrate` command. They are recorded in
    /// diesel's standard history table, separately from hapax's own migrations.
    pub fn migrations(self, migrations: EmbeddedMigrations) -> Self {
        Self { migrations: Some(Arc::new(migrations)), ..self }
    }

    /// Calls `observer` with each [`Observation`](crate::Observation), replacing any earlier
    /// observer. A panic in the observer is logged and does not stop the service.
    pub fn observe(mut self, observer: Observer) -> Self {
        self.observer = Arc::new(move |observation| {
            if catch_unwind(AssertUnwindSafe(|| observer(observation))).is_err() {
                tracing::error!("the observer panicked");
            }
        });
        self
    }

    pub(crate) fn on_skipped(self, on_skipped: OnSkipped) -> Self {
        Self { on_skipped, ..self }
    }

    /// Combines the Rust appliers with those declared in the configuration.
    pub(crate) fn registry(&self, config: &Config) -> Result<Registry, ServiceError> {
        let mut registry = self.registry.clone();
        for (event_type, (key, order_by)) in &self.orderings {
            let ordered = registry.order(event_type, key.as_deref(), order_by.as_deref());
            ordered.map_err(|(method, reason)| {
                let problem = Problem::new(format!("Service::{method}({event_type:?})"), reason);
                ConfigError::new(config.places.clone(), vec![problem])
            })?;
        }
        for applier in &config.appliers {
            registry.insert(applier.event_type(), applier.clone());
        }
        if let [event_type, ..] = registry.duplicate_types() {
            return Err(ServiceError::Twice(event_type.clone()));
        }
        let found = &config.database.url;
        let mismatch = registry.iter().find_map(|(event_type, applier)| {
            let wanted = applier.database()?.feature;
            (wanted != found.kind().feature).then(|| (event_type.to_owned(), wanted))
        });
        match mismatch {
            None => Ok(registry),
            Some((event_type, wanted)) => {
                Err(ServiceError::OtherDatabase { event_type, wanted, found: found.to_string() })
            }
        }
    }

    /// Like [`Self::registry`], with the additional checks required to run the service.
    pub(crate) fn validated_registry(&self, config: &Config) -> Result<Registry, ServiceError> {
        let registry = self.registry(config)?;
        if registry.is_empty() {
            return Err(ServiceError::NoApplier);
        }
        match unknown_types(config, &registry) {
            problems if problems.is_empty() => Ok(registry),
            problems => Err(ConfigError::new(config.places.clone(), problems).into()),
        }
    }

    pub(crate) fn ops(&self, config: &Config, store: Store) -> Result<Operations, ServiceError> {
        Ok(Operations::new(&self.registry(config)?, config, store))
    }

    /// Runs the service until SIGTERM or SIGINT, then drains it.
    ///
    /// Blocks the calling thread, and must be called outside any async runtime.
    ///
    /// # Errors
    /// Fails if the service cannot start, or if its actors reach their restart limit.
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

    /// Starts the service on its own thread and returns immediately.
    ///
    /// Works with any async runtime or none, and installs no signal handlers. A program can run
    /// several services.
    ///
    /// # Errors
    /// Fails if the configuration is invalid or does not match the appliers. Later startup errors
    /// are returned by [`RunningService::ready`].
    pub fn start(self, config: Config) -> Result<RunningService, ServiceError> {
        self.start_with(config, UnsettledMessages::default())
    }

    /// Like [`Self::start`], but takes over the messages that a stopped service had received.
    pub(crate) fn start_with(
        self,
        config: Config,
        received: UnsettledMessages,
    ) -> Result<RunningService, ServiceError> {
        let problems = config.problems();
        if !problems.is_empty() {
            return Err(ConfigError::new(config.places, problems).into());
        }
        let registry = self.validated_registry(&config)?;
        for note in config.warnings().iter().chain(&config.envelope_warnings(&registry)) {
            tracing::warn!("{}", config.places.tell(note));
        }
        let Self { observer, on_skipped, migrations, .. } = self;
        Ok(RunningService::start(Plan {
            config,
            registry,
            observer,
            on_skipped,
            migrations,
            received,
        }))
    }

    /// Runs the application's pending migrations and returns their names. Blocks.
    pub(crate) fn migrate(&self, store: &Store) -> Result<Vec<String>, ServiceError> {
        database::migrate_application(store, self.migrations.as_deref())
    }

    /// Returns the names of the application's pending migrations. Blocks.
    pub(crate) fn pending_migrations(&self, store: &Store) -> Vec<String> {
        let Some(migrations) = &self.migrations else { return Vec::new() };
        let pending = store
            .run_alone(|connection| crate::store::pending_user_migrations(connection, migrations));
        pending.ok().and_then(Result::ok).unwrap_or_default()
    }
}

/// Finds settings that name an event type without an applier, which usually means a typo.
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
