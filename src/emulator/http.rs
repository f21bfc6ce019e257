//! The emulator's HTTP server: authentication, long polls and fault injection.

use std::any::Any;
use std::collections::HashMap;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use actix_web::dev::{Server, ServerHandle};
use actix_web::rt::net::TcpStream;
use actix_web::{App, HttpRequest, HttpResponse, HttpServer, web};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::actions::{self, ReceiveRequest};
use super::broker::Broker;
use super::faults::{self, Fault, Faults};
use super::queue::UnixMillis;
use super::response::{ApiError, Fields, success};
use super::spec::{QueueSpec, TopicSpec};
use crate::cmq::signature::{self, Target};
use crate::cmq::{Credentials, DEFAULT_PATH, MAX_BATCH_MESSAGES, MAX_MESSAGE_BYTES, Parameters};
use crate::support::sync::lock;

/// Largest request: a full batch of the largest bodies, each byte percent-encoded.
const MAX_REQUEST_BYTES: usize = 3 * MAX_BATCH_MESSAGES * MAX_MESSAGE_BYTES + (1 << 16);
/// How far a request's `Timestamp` may differ from the server's time.
const MAX_CLOCK_SKEW_SECONDS: u64 = 600;
/// Exceeds the clients' idle timeout, so the server never closes a connection they will reuse.
const KEEP_ALIVE: Duration = Duration::from_secs(75);
const WORKERS: usize = 2;

#[derive(Debug, Clone)]
pub struct EmulatorOptions {
    /// Address to listen on; port 0 picks a free one.
    pub listen: SocketAddr,
    /// Signatures are checked against these credentials. `None` accepts every request.
    pub credentials: Option<Credentials>,
    pub queues: Vec<QueueSpec>,
    pub topics: Vec<TopicSpec>,
}

struct Shared {
    broker: Mutex<Broker>,
    arrivals: Mutex<HashMap<String, Arc<Notify>>>,
    credentials: Mutex<Option<Credentials>>,
    address: String,
    /// Wall-clock start plus a monotonic clock, so that the queues' time never runs backwards.
    started: (UnixMillis, Instant),
    requests: AtomicU64,
    faults: Faults,
}

impl Shared {
    fn now(&self) -> UnixMillis {
        let (wall, monotonic) = self.started;
        wall + monotonic.elapsed().as_millis() as UnixMillis
    }

    fn broker(&self) -> MutexGuard<'_, Broker> {
        lock(&self.broker)
    }

    fn arrivals(&self, queue: &str) -> Arc<Notify> {
        let mut arrivals = lock(&self.arrivals);
        arrivals.entry(queue.to_owned()).or_default().clone()
    }
}

/// A running emulator, served on the actix system it was started in.
pub struct Emulator {
    shared: Arc<Shared>,
    address: SocketAddr,
    handle: ServerHandle,
}

impl Emulator {
    pub fn start(options: EmulatorOptions) -> std::io::Result<Self> {
        let listener = TcpListener::bind(options.listen)?;
        let address = listener.local_addr()?;
        let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let now = wall.as_millis() as UnixMillis;
        let shared = Arc::new(Shared {
            broker: Mutex::new(broker_of(now, options.queues, options.topics)?),
            arrivals: Mutex::default(),
            credentials: Mutex::new(options.credentials),
            address: format!("http://{address}"),
            started: (now, Instant::now()),
            requests: AtomicU64::new(0),
            faults: Faults::default(),
        });
        let server = serve(listener, shared.clone())?;
        let handle = server.handle();
        actix::spawn(server);
        Ok(Self { shared, address, handle })
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn endpoint(&self) -> String {
        self.shared.address.clone()
    }

    pub fn with_broker<T>(&self, f: impl FnOnce(&mut Broker, UnixMillis) -> T) -> T {
        let now = self.shared.now();
        f(&mut self.shared.broker(), now)
    }

    pub fn inject(&self, action: &str, fault: &Fault, times: usize) {
        self.shared.faults.add(action, fault, times);
    }

    pub fn heal(&self) {
        self.shared.faults.clear();
    }

    pub fn requests(&self) -> u64 {
        self.shared.requests.load(Ordering::Relaxed)
    }

    pub fn set_credentials(&self, credentials: Option<Credentials>) {
        let mut current = lock(&self.shared.credentials);
        *current = credentials;
    }

    pub async fn stop(self) {
        self.handle.stop(false).await;
    }
}

fn broker_of(
    now: UnixMillis,
    queues: Vec<QueueSpec>,
    topics: Vec<TopicSpec>,
) -> std::io::Result<Broker> {
    let mut broker = Broker::default();
    let refuse = |what: String| std::io::Error::new(std::io::ErrorKind::InvalidInput, what);
    for QueueSpec { name, attributes } in queues {
        let made = broker.create_queue(now, &name, attributes).map(drop);
        made.map_err(|error| refuse(format!("queue {name}: {error}")))?;
    }
    for TopicSpec { name, subscriptions } in topics {
        broker.create_topic(&name);
        for subscription in subscriptions {
            let queue = subscription.queue.clone();
            let made = broker.subscribe(&name, subscription);
            made.map_err(|error| refuse(format!("topic {name}, queue {queue}: {error}")))?;
        }
    }
    Ok(broker)
}

fn serve(listener: TcpListener, shared: Arc<Shared>) -> std::io::Result<Server> {
    let app = move || {
        App::new()
            .app_data(web::Data::from(shared.clone()))
            .app_data(web::PayloadConfig::new(MAX_REQUEST_BYTES))
            .default_service(web::to(serve_request))
    };
    let server = HttpServer::new(app)
        .workers(WORKERS)
        .keep_alive(KEEP_ALIVE)
        .disable_signals()
        .on_connect(|connection, data| {
            if let Some(peer) = Peer::of(connection) {
                data.insert(peer);
            }
        })
        .listen(listener)?;
    Ok(server.run())
}

/// One official SDK adds a leading slash, and repeats the path in GET requests.
fn is_api(path: &str) -> bool {
    path.replace(DEFAULT_PATH, "").chars().all(|c| c == '/')
}

/// The client's end of a connection.
struct Peer(std::net::TcpStream);

impl Peer {
    fn of(connection: &dyn Any) -> Option<Self> {
        let stream = connection.downcast_ref::<TcpStream>()?;
        Some(Self(stream.as_fd().try_clone_to_owned().ok()?.into()))
    }

    /// A message delivered to a disconnected client would be stuck until its visibility timeout.
    fn is_disconnected(&self) -> bool {
        match self.0.peek(&mut [0]) {
            Ok(bytes) => bytes == 0,
            Err(error) => error.kind() != std::io::ErrorKind::WouldBlock,
        }
    }
}

/// API errors use HTTP 200, as in CMQ.
async fn serve_request(
    request: HttpRequest,
    body: web::Bytes,
    shared: web::Data<Shared>,
) -> HttpResponse {
    if !is_api(request.path()) {
        return HttpResponse::NotFound().finish();
    }
    let request_id = shared.requests.fetch_add(1, Ordering::Relaxed).to_string();
    let parameters = match request.method().as_str() {
        "GET" => Parameters::from_urlencoded(request.query_string().as_bytes()),
        _ => Parameters::from_urlencoded(&body),
    };
    let fault = shared.faults.take(parameters.get("Action").unwrap_or(""));
    if let Some(fault) = fault.clone().filter(|fault| !fault.executes_request()) {
        return faults::respond(fault, String::new()).await;
    }
    let response = match handle(&request, &parameters, &shared).await {
        Ok(fields) => success(&request_id, fields),
        Err(refusal) => refusal.to_json(&request_id).to_string(),
    };
    match fault {
        Some(fault) => faults::respond(fault, response).await,
        None => HttpResponse::Ok().content_type("application/json").body(response),
    }
}

async fn handle(
    request: &HttpRequest,
    parameters: &Parameters,
    shared: &Shared,
) -> Result<Fields, ApiError> {
    let method = request.method().as_str();
    if !matches!(method, "GET" | "POST") {
        let text = format!("unexpected http {method} only GET or POST is supported");
        return Err(ApiError::parameters(10410, text));
    }
    let action = parameters.get("Action").ok_or_else(|| ApiError::missing("Action"))?;
    let credentials = lock(&shared.credentials).clone();
    if let Some(credentials) = credentials {
        authenticate(request, parameters, &credentials, shared.now())?;
    }
    let receive = ReceiveRequest::read(&mut shared.broker(), action, parameters)?;
    if let Some(receive) = receive {
        return long_poll(shared, &receive, request.conn_data()).await;
    }
    let now = shared.now();
    let done = actions::perform(&mut shared.broker(), now, action, parameters, &shared.address)?;
    for queue in &done.woken_queues {
        shared.arrivals(queue).notify_waiters();
    }
    Ok(Fields::Other(done.fields))
}

fn authenticate(
    request: &HttpRequest,
    parameters: &Parameters,
    credentials: &Credentials,
    now: UnixMillis,
) -> Result<(), ApiError> {
    if parameters.get("SecretId") != Some(credentials.secret_id.as_str()) {
        return Err(ApiError::authentication("unknown secret id"));
    }
    let timestamp = parameters.get("Timestamp").and_then(|text| text.parse::<u64>().ok());
    if timestamp.is_none_or(|time| time.abs_diff(now / 1_000) > MAX_CLOCK_SKEW_SECONDS) {
        return Err(ApiError::authentication("the timestamp is missing or out of range"));
    }
    if credentials.token() != parameters.get("Token") {
        return Err(ApiError::authentication("invalid token"));
    }
    let host = request.headers().get("host").and_then(|host| host.to_str().ok()).unwrap_or("");
    let is_signed_for = |path| {
        let target = Target { method: request.method().as_str(), host, path };
        signature::verify(target, parameters, credentials.secret_key())
    };
    if is_signed_for(request.path()) || is_signed_for(DEFAULT_PATH) {
        Ok(())
    } else {
        Err(ApiError::authentication("invalid signature"))
    }
}

async fn long_poll(
    shared: &Shared,
    receive: &ReceiveRequest,
    client: Option<&Peer>,
) -> Result<Fields, ApiError> {
    let arrivals = shared.arrivals(&receive.queue);
    let wait = Duration::from_secs(receive.polling_wait_seconds.into());
    let deadline = Instant::now() + wait;
    loop {
        let arrival = arrivals.notified();
        tokio::pin!(arrival);
        // Register before checking the queue, so that no notification is missed.
        arrival.as_mut().enable();
        if client.is_some_and(Peer::is_disconnected) {
            return Err(ApiError::no_message());
        }
        let now = shared.now();
        let next_wake = {
            let mut broker = shared.broker();
            if let Some(fields) = receive.try_receive(&mut broker, now)? {
                return Ok(fields);
            }
            broker.queue(&receive.queue)?.queue.next_wake()
        };
        if Instant::now() >= deadline {
            return Err(ApiError::no_message());
        }
        let until_wake = next_wake.map(|at| Duration::from_millis(at.saturating_sub(now).max(1)));
        let wake = until_wake.map_or(deadline, |wait| deadline.min(Instant::now() + wait));
        tokio::select! {
            () = arrival => {}
            () = tokio::time::sleep_until(wake) => {}
        }
    }
}
