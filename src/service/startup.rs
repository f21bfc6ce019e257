use std::sync::Arc;
use std::time::Duration;

use diesel_migrations::EmbeddedMigrations;
use tokio::task::JoinHandle;

use super::database;
use super::error::ServiceError;
use crate::actors::{ActorDependencies, Actors, UnsettledMessages};
use crate::admin::{AdminServer, RuntimeHandles, ServiceInfo, StateHandle};
use crate::applier::Registry;
use crate::cmq::{Client, CredentialProvider};
use crate::config::{Admin, Config};
use crate::ops::Operations;
use crate::outbox::Transport;
use crate::store::Store;
use crate::support::http::with_causes;
use crate::telemetry::Metrics;
use crate::telemetry::{Observer, OnSkipped, Traces};

const ADMIN_CONNECTION_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Plan {
    pub(super) config: Config,
    pub(super) registry: Registry,
    pub(super) observer: Observer,
    pub(super) on_skipped: OnSkipped,
    pub(super) migrations: Option<Arc<EmbeddedMigrations>>,
    pub(super) received: UnsettledMessages,
}

pub(super) struct Started {
    pub actors: Actors,
    pub exporter: Option<JoinHandle<()>>,
    pub drain_timeout: Duration,
}

pub(super) fn serve_admin(
    config: &Config,
    metrics: &Arc<Metrics>,
    state: &StateHandle,
) -> Result<Option<AdminServer>, ServiceError> {
    let serve = |admin: &Admin| {
        AdminServer::start(admin, ServiceInfo::new(config, metrics.clone()), state.clone())
            .map_err(|error| ServiceError::Admin(admin.listen, error.to_string()))
    };
    config.admin.as_ref().map(serve).transpose()
}

/// Waits for the database, then starts the trace exporter and the actors.
pub(super) async fn start_components(
    plan: Plan,
    metrics: Arc<Metrics>,
    state: StateHandle,
) -> Result<Started, ServiceError> {
    let Plan { mut config, registry, observer, on_skipped, migrations, received } = plan;
    let credentials = CredentialProvider::read(config.credentials.clone()).await?;
    let clients = config.queues.iter();
    let clients = clients
        .map(|queue| Client::new(queue.endpoint.clone(), credentials.clone()))
        .collect::<Result<Vec<_>, _>>()?;
    let transports = config.targets.iter().map(|target| Transport::new(target, &credentials));
    let transports =
        transports.map(|transport| transport.map(Arc::new)).collect::<Result<Vec<_>, _>>()?;
    let event_types = registry.event_types();
    config.database.pool_size =
        database::prepare(&config, &event_types, migrations, &state).await?;
    log_started(&config, &event_types);
    let (traces, exporter) = match &config.traces {
        None => (None, None),
        Some(traces) => {
            let started = Traces::start(traces, &config.consumer);
            let (traces, exporter) =
                started.map_err(|error| ServiceError::Traces(with_causes(&error)))?;
            (Some(traces), Some(exporter))
        }
    };
    let on_empty = Arc::new(metrics.empty_message_counter());
    let skip_metrics = metrics.clone();
    let on_skipped: OnSkipped = Arc::new(move |event| {
        skip_metrics.count_skipped(event);
        on_skipped(event);
    });
    let observer: Observer = Arc::new(move |observation| {
        metrics.observe(observation);
        if let Some(traces) = &traces {
            traces.observe(observation);
        }
        observer(observation);
    });
    let drain_timeout = config.drain_timeout;
    let url = &config.database.url;
    let admin_store = || Store::with_patience(url.clone(), 1, ADMIN_CONNECTION_TIMEOUT);
    let (reading, ops) =
        (admin_store(), Arc::new(Operations::new(&registry, &config, admin_store())));
    let actors = Actors::start(ActorDependencies {
        config,
        registry,
        clients,
        transports,
        observer,
        on_empty,
        on_skipped,
        received,
    });
    let (supervisor, router) = (actors.supervisor(), actors.status_handle());
    state.set_running(RuntimeHandles { supervisor, router, event_types, read_store: reading, ops });
    Ok(Started { actors, exporter, drain_timeout })
}

fn log_started(config: &Config, event_types: &[String]) {
    let queues: Vec<&str> = config.queues.iter().map(|queue| queue.name.as_str()).collect();
    let (consumer, database) = (&config.consumer, config.database.url.to_string());
    tracing::info!(consumer, database, ?queues, ?event_types, "started");
}

pub(super) fn metrics(config: &Config) -> Metrics {
    let metrics = Metrics::new();
    for queue in &config.queues {
        metrics.set_age_limit(&queue.name, queue.max_unacked.as_secs() as u32);
    }
    metrics
}
