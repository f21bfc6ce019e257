//! `/metrics`, `/livez`, `/readyz` and `/status`; all else is the [`page`](super::page)'s.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::{Duration, Instant};

use actix_web::dev::ServerHandle;
use actix_web::http::header::{ALLOW, CONTENT_TYPE, WWW_AUTHENTICATE};
use actix_web::{App, HttpRequest, HttpResponse, HttpResponseBuilder, HttpServer, web};
use serde_json::{Value, json};

use super::access::{Access, Denial, Role, is_named_safely};
use super::history::{History, INTERVAL};
use super::{Metrics, page};
use crate::actors::{ActorState, ActorStatus, StatusHandle, SupervisorHandle};
use crate::config::{Admin, Config};
use crate::ops::Operations;
use crate::store::Store;
use crate::support::escape;

/// Longest body of an operator's request: more than a payload of CMQ's greatest size needs, encoded for a form.
const MAX_BODY: usize = 4 << 20;
/// Longest body of anybody else's, who can only log in.
const MAX_LOGIN: usize = 16 << 10;
/// A body that has not come by then does not come.
const BODY_TIMEOUT: Duration = Duration::from_secs(15);
/// Others wait until one of them ends.
const MAX_CONNECTIONS: usize = 256;

/// What the pages tell, looked up when they are asked for.
pub struct RuntimeHandles {
    /// The actors' states.
    pub board: SupervisorHandle,
    /// What the Router sees.
    pub eye: StatusHandle,
    /// The event types that have an applier, in the Router's order.
    pub event_types: Vec<String>,
    /// The database, with a connection of its own for looking: the service's are left alone.
    pub reading: Store,
    /// For what a person decides, with a connection of its own.
    pub ops: Arc<Operations>,
}

/// What there is to see.
pub(super) enum Scene {
    /// The service waits for this part, for this reason.
    Waiting(String, String),
    Running(RuntimeHandles),
}

/// Through which the service is seen from outside. Cheap to clone.
#[derive(Clone)]
pub struct Window(Arc<RwLock<Arc<Scene>>>);

impl Window {
    /// To a service that is starting.
    pub fn new() -> Self {
        let scene = Scene::Waiting("service".to_owned(), "it is starting".to_owned());
        Self(Arc::new(RwLock::new(Arc::new(scene))))
    }

    /// Says what the service waits for before it can begin.
    pub fn waits_for(&self, part: &str, reason: &str) {
        self.set(Scene::Waiting(part.to_owned(), reason.to_owned()));
    }

    /// Shows the running service.
    pub fn show(&self, insight: RuntimeHandles) {
        self.set(Scene::Running(insight));
    }

    /// What does not work, by part, with the reasons.
    pub async fn troubles(&self) -> BTreeMap<String, String> {
        troubles(&self.scene()).await
    }

    fn set(&self, scene: Scene) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(scene);
    }

    pub(super) fn scene(&self) -> Arc<Scene> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// What is served.
pub struct Seen {
    /// What is counted.
    pub metrics: Arc<Metrics>,
    /// Whose events.
    pub consumer: String,
    /// The database, without its password.
    pub database: String,
    /// The queues' names.
    pub queues: Vec<String>,
    /// The names of the outbox's targets.
    pub targets: Vec<String>,
}

pub(super) struct Shared {
    pub seen: Seen,
    pub access: Access,
    window: Window,
    /// By queue.
    histories: Mutex<Vec<History>>,
}

impl Seen {
    /// Of a service with this configuration.
    pub fn new(config: &Config, metrics: Arc<Metrics>) -> Self {
        let queues = config.queues.iter().map(|queue| queue.name.clone()).collect();
        let (consumer, database) = (config.consumer.clone(), config.database.url.to_string());
        Self { metrics, consumer, database, queues, targets: config.target_names() }
    }
}

impl Shared {
    pub fn scene(&self) -> Arc<Scene> {
        self.window.scene()
    }

    pub fn histories(&self) -> MutexGuard<'_, Vec<History>> {
        self.histories.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a sample to the last hour.
    fn sample(&self) {
        let Seen { metrics, queues, .. } = &self.seen;
        let now = Instant::now();
        for (history, queue) in self.histories().iter_mut().zip(queues) {
            history.add(now, metrics.counted(queue));
        }
    }
}

/// The running server.
pub struct AdminServer {
    address: SocketAddr,
    handle: ServerHandle,
    sampling: tokio::task::JoinHandle<()>,
}

impl AdminServer {
    /// Binds the address and serves in the background of the current actix system.
    ///
    /// # Errors
    /// The address cannot be bound.
    pub fn start(config: &Admin, seen: Seen, window: Window) -> std::io::Result<Self> {
        let listener = TcpListener::bind(config.listen)?;
        let address = listener.local_addr()?;
        let histories = Mutex::new(vec![History::default(); seen.queues.len()]);
        let access = Access::new(config, seen.metrics.wrong_tokens());
        let shared = web::Data::new(Shared { seen, access, window, histories });
        let sampled = shared.clone();
        let app = move || App::new().app_data(shared.clone()).default_service(web::to(answer));
        let server = HttpServer::new(app).workers(1).max_connections(MAX_CONNECTIONS);
        let server = server.disable_signals().listen(listener)?.run();
        let handle = server.handle();
        actix::spawn(server);
        let sampling = actix::spawn(async move {
            loop {
                sampled.sample();
                tokio::time::sleep(INTERVAL).await;
            }
        });
        tracing::info!(%address, "serving the page, /metrics /livez /readyz /status");
        Ok(Self { address, handle, sampling })
    }

    /// The address that was bound.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Stops serving.
    pub async fn stop(self) {
        self.sampling.abort();
        self.handle.stop(false).await;
    }
}

async fn answer(
    request: HttpRequest,
    payload: web::Payload,
    shared: web::Data<Shared>,
) -> HttpResponse {
    let path = request.path();
    let allowed = page::methods(path);
    if !allowed.split(", ").any(|method| method == request.method().as_str()) {
        let mut response = HttpResponse::MethodNotAllowed();
        response.insert_header((ALLOW, allowed));
        return text(response, format!("{path} answers to {allowed}\n"));
    }
    // Whoever probes has no token, and no time for one that is wrong.
    if path == "/livez" {
        return text(HttpResponse::Ok(), "alive\n");
    }
    let visitor = shared.access.visitor(&request).await;
    // A page of another site must not read this one by a name that leads here.
    let is_foreign = shared.access.is_open() && !is_named_safely(&request);
    if path == "/readyz" {
        return ready(&shared, visitor.is_ok() && !is_foreign).await;
    }
    if is_foreign {
        let reason = "name this machine by its number or as localhost, or set admin.token\n";
        return text(HttpResponse::Forbidden(), reason);
    }
    match (path, visitor) {
        ("/metrics", Ok(_)) => metrics(&shared).await,
        ("/status", Ok(_)) => status(&shared).await,
        ("/metrics" | "/status", Err(Denial::TooMany)) => {
            text(HttpResponse::TooManyRequests(), "too many wrong tokens\n")
        }
        ("/metrics" | "/status", Err(_)) => {
            let mut response = HttpResponse::Unauthorized();
            response.insert_header((WWW_AUTHENTICATE, "Bearer"));
            text(response, "a bearer token is needed\n")
        }
        (_, visitor) => {
            let is_operator = visitor.as_ref().is_ok_and(|visitor| visitor.role == Role::Operator);
            match body(payload, if is_operator { MAX_BODY } else { MAX_LOGIN }).await {
                Ok(body) => page::serve(&request, &body, &shared, visitor).await,
                Err(response) if is_operator => response,
                // That he has to log in says more.
                Err(_) => page::serve(&request, &web::Bytes::new(), &shared, visitor).await,
            }
        }
    }
}

/// Reads a body, for whose length and time whoever sends it has no say.
async fn body(payload: web::Payload, limit: usize) -> Result<web::Bytes, HttpResponse> {
    match tokio::time::timeout(BODY_TIMEOUT, payload.to_bytes_limited(limit)).await {
        Ok(Ok(Ok(body))) => Ok(body),
        Ok(Ok(Err(error))) => Err(text(HttpResponse::BadRequest(), format!("{error}\n"))),
        Ok(Err(_)) => {
            let reason = format!("the body has more than {limit} bytes\n");
            Err(text(HttpResponse::PayloadTooLarge(), reason))
        }
        Err(_) => Err(text(HttpResponse::RequestTimeout(), "the body did not come in time\n")),
    }
}

fn text(mut response: HttpResponseBuilder, text: impl AsRef<str>) -> HttpResponse {
    response.content_type("text/plain; charset=utf-8").body(escape::lines(text.as_ref()))
}

pub(super) fn json_response(mut response: HttpResponseBuilder, value: &Value) -> HttpResponse {
    response.content_type("application/json").body(escape::lines(&value.to_string()))
}

async fn metrics(shared: &Shared) -> HttpResponse {
    let (metrics, scene) = (&shared.seen.metrics, shared.scene());
    let Scene::Running(RuntimeHandles { board, eye, event_types, .. }) = &*scene else {
        return text(HttpResponse::ServiceUnavailable(), "the service has not begun\n");
    };
    metrics.set_troubles(&troubles(&scene).await);
    let view = eye.look().await;
    if let Some(view) = &view {
        metrics.set_in_flight(&shared.seen.queues, view);
    }
    let rendered = metrics.render(&board.statuses(), view.as_ref(), event_types, eye.connections());
    let openmetrics = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    HttpResponse::Ok().insert_header((CONTENT_TYPE, openmetrics)).body(rendered)
}

/// What does not work, with the reasons.
pub(super) async fn troubles(scene: &Scene) -> BTreeMap<String, String> {
    let RuntimeHandles { board, eye, .. } = match scene {
        Scene::Running(insight) => insight,
        Scene::Waiting(part, reason) => return BTreeMap::from([(part.clone(), reason.clone())]),
    };
    let mut troubles = match eye.look().await {
        Some(view) => view.troubles,
        None => BTreeMap::from([("router".to_owned(), "it does not answer".to_owned())]),
    };
    for ActorStatus { name, state, last_ending, .. } in board.statuses() {
        if let (ActorState::BackingOff, Some(ending)) = (state, last_ending) {
            troubles.insert(name, ending);
        }
    }
    troubles
}

/// Whether all is ready; to those who may know also which part is not, and why.
async fn ready(shared: &Shared, is_known: bool) -> HttpResponse {
    let troubles = troubles(&shared.scene()).await;
    if troubles.is_empty() {
        return text(HttpResponse::Ok(), "ready\n");
    }
    if !is_known {
        let unsaid = "not ready; with a token, the reasons are told\n";
        return text(HttpResponse::ServiceUnavailable(), unsaid);
    }
    let lines = troubles.iter().map(|(part, reason)| format!("{part}: {reason}\n"));
    text(HttpResponse::ServiceUnavailable(), lines.collect::<String>())
}

async fn status(shared: &Shared) -> HttpResponse {
    let scene = shared.scene();
    let troubles = troubles(&scene).await;
    let Scene::Running(insight) = &*scene else {
        return json_response(HttpResponse::Ok(), &json!({ "troubles": troubles }));
    };
    let (connections, idle) = insight.eye.connections();
    let view = insight.eye.look().await;
    let memory = view.as_ref().map(|view| view.status.memory);
    let queues = shared.seen.queues.iter().zip(view.iter().flat_map(|view| &view.status.queues));
    let queues: Vec<_> =
        queues.map(|(queue, messages)| json!({ "queue": queue, "in_flight": messages })).collect();
    let closed = view.map(|view| {
        let types = insight.event_types.iter().zip(view.status.types);
        types.filter(|(_, seen)| seen.is_closed).map(|(name, _)| name).collect::<Vec<_>>()
    });
    json_response(
        HttpResponse::Ok(),
        &json!({
            "actors": insight.board.statuses(),
            "messages_in_memory": memory,
            "queues": queues,
            "closed_event_types": closed,
            "pool": { "connections": connections, "idle": idle },
            "troubles": troubles,
        }),
    )
}
