use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::{Duration, Instant};

use super::auth::Authenticator;
use super::history::History;
use crate::actors::{ActorState, StatusHandle, SupervisorHandle};
use crate::config::{Admin, Config};
use crate::ops::Operations;
use crate::store::{DbConnection, Store, TransactionError};
use crate::support::sync::lock;
use crate::telemetry::Metrics;

/// Database connections used by the admin server: one for reads and one for operator actions.
pub const ADMIN_CONNECTIONS: u32 = 2;
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(2);

pub struct RuntimeHandles {
    pub supervisor: SupervisorHandle,
    pub router: StatusHandle,
    /// The event types that have an applier, in the Router's order.
    pub event_types: Vec<String>,
    /// A separate pool, so that page loads never take a connection from the appliers.
    pub read_store: Store,
    /// Runs operator actions on a connection of its own.
    pub ops: Arc<Operations>,
}

impl RuntimeHandles {
    pub(super) async fn read<T: Send + 'static>(
        &self,
        query: impl FnOnce(&mut DbConnection, &str) -> diesel::QueryResult<T> + Send + 'static,
    ) -> Result<T, TransactionError> {
        let consumer = self.ops.consumer.clone();
        self.read_store.read(STATEMENT_TIMEOUT, move |tx| query(tx, &consumer)).await
    }
}

#[derive(Clone)]
pub(super) enum ServiceState {
    Starting { component: String, reason: String },
    Running(Arc<RuntimeHandles>),
}

impl ServiceState {
    /// Maps each unhealthy component to its error.
    pub async fn health_issues(&self) -> BTreeMap<String, String> {
        let runtime = match self.clone() {
            Self::Running(runtime) => runtime,
            Self::Starting { component, reason } => return [(component, reason)].into(),
        };
        let mut issues = match runtime.router.snapshot().await {
            Some(router) => router.health_issues,
            None => [("router".to_owned(), "status request timed out".to_owned())].into(),
        };
        for actor in runtime.supervisor.statuses() {
            if let (ActorState::BackingOff, Some(exit_reason)) = (actor.state, actor.last_ending) {
                issues.insert(actor.name, exit_reason);
            }
        }
        issues
    }
}

/// Publishes the service's state to the admin server. Clones share the state.
#[derive(Clone)]
pub struct StateHandle(Arc<RwLock<ServiceState>>);

impl StateHandle {
    pub fn new() -> Self {
        let state =
            ServiceState::Starting { component: "service".into(), reason: "starting".into() };
        Self(Arc::new(RwLock::new(state)))
    }

    pub fn set_waiting(&self, component: &str, reason: &str) {
        self.set(ServiceState::Starting { component: component.into(), reason: reason.into() });
    }

    pub fn set_running(&self, runtime: RuntimeHandles) {
        self.set(ServiceState::Running(Arc::new(runtime)));
    }

    pub async fn health_issues(&self) -> BTreeMap<String, String> {
        self.get().health_issues().await
    }

    fn set(&self, state: ServiceState) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = state;
    }

    pub(super) fn get(&self) -> ServiceState {
        self.0.read().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// The names and metrics that are available before the service has started.
pub struct ServiceInfo {
    pub metrics: Arc<Metrics>,
    pub consumer: String,
    /// The database URL without its password.
    pub database: String,
    pub queues: Vec<String>,
    pub targets: Vec<String>,
}

impl ServiceInfo {
    pub fn new(config: &Config, metrics: Arc<Metrics>) -> Self {
        let queues = config.queues.iter().map(|queue| queue.name.clone()).collect();
        let (consumer, database) = (config.consumer.clone(), config.database.url.to_string());
        Self { metrics, consumer, database, queues, targets: config.target_names() }
    }
}

pub(super) struct AppState {
    pub info: ServiceInfo,
    pub auth: Authenticator,
    pub service: StateHandle,
    /// Paths that accept a POST, and so cannot be the redirect target of a login.
    pub form_paths: Vec<&'static str>,
    /// Indexed like `info.queues`.
    histories: Mutex<Vec<History>>,
}

impl AppState {
    pub fn new(
        config: &Admin,
        info: ServiceInfo,
        service: StateHandle,
        form_paths: Vec<&'static str>,
    ) -> Self {
        let histories = Mutex::new(vec![History::default(); info.queues.len()]);
        let auth = Authenticator::new(config, info.metrics.auth_failures());
        Self { info, auth, service, form_paths, histories }
    }

    pub fn histories(&self) -> MutexGuard<'_, Vec<History>> {
        lock(&self.histories)
    }

    pub fn sample_queues(&self) {
        let now = Instant::now();
        for (history, queue) in self.histories().iter_mut().zip(&self.info.queues) {
            history.add(now, self.info.metrics.queue_counts(queue));
        }
    }
}
