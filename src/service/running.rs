//! Runs a service on a dedicated thread with its own actix system.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::watch;

use super::error::ServiceError;
use super::startup::{Plan, Started, metrics, serve_admin, start_components};
use crate::actors::SupervisorHandle;
use crate::admin::{AdminServer, StateHandle};

/// How long shutdown waits for the remaining spans to be exported.
const TRACE_FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// A handle to a service that is running or waiting for its database. Cheap to clone.
///
/// Call [`Self::drain`] for a graceful shutdown. Dropping the last handle stops the service
/// immediately, and the queues later redeliver the messages that were in flight.
#[derive(Clone)]
#[must_use = "the service stops when this handle is dropped"]
pub struct RunningService {
    /// A message requests a drain. Closing the channel stops the service immediately.
    shutdown_tx: UnboundedSender<()>,
    phase: watch::Receiver<Phase>,
    state: StateHandle,
}

#[derive(Clone)]
enum Phase {
    Starting,
    Started(SupervisorHandle, Option<SocketAddr>),
    Stopped(Result<(), ServiceError>),
}

impl RunningService {
    pub(super) fn start(plan: Plan) -> Self {
        let (shutdown_tx, shutdown_rx) = unbounded_channel();
        let (sender, phase) = watch::channel(Phase::Starting);
        let state = StateHandle::new();
        let shared_state = state.clone();
        let run = move || {
            actix::System::new().block_on(async {
                let result = run_service(plan, shutdown_rx, &sender, shared_state).await;
                sender.send_replace(Phase::Stopped(result));
            });
        };
        let thread = std::thread::Builder::new().name("hapax".to_owned());
        thread.spawn(run).expect("cannot spawn the service thread");
        Self { shutdown_tx, phase, state }
    }

    /// Waits until the service has started consuming events, or has been stopped. Waits
    /// indefinitely while the database is unreachable.
    ///
    /// # Errors
    /// Returns the error that stopped the service, such as missing credentials, failed database
    /// authentication or a failed migration.
    pub async fn ready(&self) -> Result<(), ServiceError> {
        match self.wait_for_phase(|phase| !matches!(phase, Phase::Starting)).await {
            Phase::Stopped(Err(error)) => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns the current health issues as a map from component to description, as reported by
    /// `/readyz`. The map is empty while the service is healthy. Requires a tokio runtime.
    pub async fn troubles(&self) -> BTreeMap<String, String> {
        match &*self.phase.borrow() {
            Phase::Stopped(Ok(())) => return service_issue("the service has stopped".to_owned()),
            Phase::Stopped(Err(error)) => return service_issue(error.to_string()),
            _ => {}
        }
        self.state.health_issues().await
    }

    /// Shuts down gracefully: stops polling, then waits until all received messages are settled or
    /// the drain timeout expires.
    pub async fn drain(&self) {
        self.request_drain();
        _ = self.ended().await;
    }

    pub(crate) fn request_drain(&self) {
        // Sending fails only if the service has already stopped.
        _ = self.shutdown_tx.send(());
    }

    /// The blocking version of [`Self::drain`], for programs without an async runtime.
    ///
    /// # Panics
    /// Panics if called from within a tokio runtime.
    pub fn blocking_drain(&self) {
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        runtime.expect("cannot create a tokio runtime").block_on(self.drain());
    }

    /// Waits for the service to stop, without asking it to.
    ///
    /// # Errors
    /// Fails if the service could not start, or if its actors reached their restart limit.
    pub async fn ended(&self) -> Result<(), ServiceError> {
        match self.wait_for_phase(|phase| matches!(phase, Phase::Stopped(_))).await {
            Phase::Stopped(result) => result,
            _ => Ok(()),
        }
    }

    /// Returns the admin server's address. Returns `None` if no admin server is configured, before
    /// the service is [ready](Self::ready), and after it has stopped.
    pub fn admin_address(&self) -> Option<SocketAddr> {
        match &*self.phase.borrow() {
            Phase::Started(_, address) => *address,
            _ => None,
        }
    }

    /// Returns the supervisor handle. Panics unless the service is running.
    #[doc(hidden)]
    pub fn board(&self) -> SupervisorHandle {
        match &*self.phase.borrow() {
            Phase::Started(supervisor, _) => supervisor.clone(),
            _ => panic!("the service is not running"),
        }
    }

    async fn wait_for_phase(&self, is_wanted: impl Fn(&Phase) -> bool) -> Phase {
        let mut phase = self.phase.clone();
        let found = phase.wait_for(|phase| is_wanted(phase)).await.map(|phase| phase.clone());
        let panicked = "the service thread panicked; see the log".to_owned();
        found.unwrap_or(Phase::Stopped(Err(ServiceError::GivenUp(panicked))))
    }
}

fn service_issue(reason: String) -> BTreeMap<String, String> {
    BTreeMap::from([("service".to_owned(), reason)])
}

/// Runs the service from startup to shutdown. The admin server runs throughout, and releases its
/// address before this function returns, because a reloaded service may need the address.
async fn run_service(
    plan: Plan,
    mut shutdown_rx: UnboundedReceiver<()>,
    phase: &watch::Sender<Phase>,
    state: StateHandle,
) -> Result<(), ServiceError> {
    let metrics = Arc::new(metrics(&plan.config));
    let admin = serve_admin(&plan.config, &metrics, &state)?;
    let address = admin.as_ref().map(AdminServer::address);
    let result = tokio::select! {
        _ = shutdown_rx.recv() => Ok(()),
        started = start_components(plan, metrics, state) => match started {
            Ok(started) => {
                phase.send_replace(Phase::Started(started.actors.supervisor(), address));
                run(started, shutdown_rx).await
            }
            Err(error) => Err(error),
        },
    };
    if let Some(admin) = admin {
        admin.stop().await;
    }
    result
}

async fn run(
    mut started: Started,
    mut shutdown_rx: UnboundedReceiver<()>,
) -> Result<(), ServiceError> {
    let supervisor = started.actors.supervisor();
    tokio::select! {
        request = shutdown_rx.recv() => {
            if request.is_none() {
                started.drain_timeout = Duration::ZERO;
            }
            drain(started).await;
            Ok(())
        }
        reason = supervisor.escalated() => {
            tracing::error!(reason, "restart limit reached; stopping the service");
            drain(started).await;
            Err(ServiceError::GivenUp(reason))
        }
    }
}

async fn drain(Started { actors, exporter, drain_timeout }: Started) {
    let seconds = drain_timeout.as_secs();
    match actors.drain(drain_timeout).await {
        0 => tracing::info!("drained all messages"),
        left => tracing::warn!(
            left,
            "drain timed out after {seconds} s; the queue will redeliver the remaining messages; \
             if they expire first, rewind the queue if possible (applied events are skipped)"
        ),
    }
    // The exporter exits once it has sent the spans that the stopped actors left behind.
    if let Some(exporter) = exporter {
        _ = tokio::time::timeout(TRACE_FLUSH_TIMEOUT, exporter).await;
    }
}
