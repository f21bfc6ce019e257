//! The configuration as the service uses it. [`Config::load`] reads it from a file, and a program can as well
//! make it by hand; [`Config::problems`] says what no type can.

mod document;
mod envelopes;
mod legacy;
mod read;

use std::collections::{BTreeMap, HashSet};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use reqwest::Url;
use reqwest::header::HeaderMap;
use secrecy::{ExposeSecret, SecretString};
use serde::Deserialize;

use crate::applier::DeclaredApplier;
use crate::cmq::{CredentialSource, Endpoint, is_valid_name};
use crate::event::{Envelope, EventTimeSource, Tracing};
use crate::outbox::Target;
use crate::store::{DatabaseUrl, Store};
use crate::support::bounded::{duration, number, optional_duration};
use crate::support::http::secret_header;

pub use document::{ConfigError, Places, Problem};
pub use read::hash_of;

const DAY: Duration = Duration::from_secs(86_400);
/// Shorter admin tokens get a warning.
const MIN_TOKEN_CHARS: usize = 16;

/// The whole configuration.
#[derive(Debug, Clone)]
pub struct Config {
    /// Name of this consumer, 1 to 64 bytes: claims belong to it, so services that share a database
    /// need different names, and instances of one service the same.
    pub consumer: String,
    /// The database.
    pub database: Database,
    /// Where the CMQ credentials come from.
    pub credentials: CredentialSource,
    /// The queues to consume.
    pub queues: Vec<Queue>,
    /// Appliers declared in SQL.
    pub appliers: Vec<Arc<DeclaredApplier>>,
    /// Where appliers send messages to.
    pub targets: Vec<Target>,
    /// Event types whose events are deleted from their queues unread, on purpose.
    pub ignored_event_types: Vec<String>,
    /// How held messages are tried again, and how many there may be.
    pub held: Held,
    /// How long claims are kept; for ever where an event type has no entry.
    pub retention: Vec<Retention>,
    /// Which payloads are kept once they are applied.
    pub payloads: Payloads,
    /// What the bodies in memory may have in all, in bytes.
    pub max_memory_bytes: usize,
    /// How long a stop waits for what was received.
    pub drain_timeout: Duration,
    /// Metrics, health and status over HTTP; not served without it.
    pub admin: Option<Admin>,
    /// How the actors are watched.
    pub supervision: Supervision,
    /// What is logged.
    pub log: Log,
    /// Where traces are sent to; nowhere without it.
    pub traces: Option<Traces>,
    /// Where in a file all that stands.
    pub places: Places,
    /// What is no mistake, but seldom meant so.
    pub notes: Vec<Problem>,
    /// Files of which it has the text, by `${file:PATH}`, each with a [`hash_of`] that.
    pub secret_files: Vec<(PathBuf, u64)>,
}

/// `[database]`
#[derive(Debug, Clone)]
pub struct Database {
    /// Where it is.
    pub url: DatabaseUrl,
    /// Most connections, 1 to 1,000.
    pub pool_size: u32,
}

/// `[[queue]]`: a queue that is consumed.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Queue {
    /// The queue's name: in tables, metrics and logs, and at the endpoint unless `name_at_endpoint` says
    /// otherwise. Held messages belong to it, so it has to stay the same.
    pub name: String,
    /// The queue's name at the endpoint, where it is another one.
    pub name_at_endpoint: Option<String>,
    /// The region's endpoint.
    pub endpoint: Endpoint,
    /// The queue's maximum unacknowledged time, 30 s to 12 h, as it is set in CMQ: the age at which the queue
    /// drops a message.
    #[serde(default = "usual_max_unacked", deserialize_with = "duration::<30, 43_200, _>")]
    pub max_unacked: Duration,
    /// How far the queue can be rewound, 15 days at most, as it is set in CMQ.
    #[serde(default = "longest_rewind", deserialize_with = "duration::<0, 1_296_000, _>")]
    pub rewind: Duration,
    /// Length of a long poll, 30 s at most. Tencent recommends about 3 s.
    #[serde(default = "usual_polling_wait", deserialize_with = "duration::<0, 30, _>")]
    pub polling_wait: Duration,
    /// Where in a body the event stands.
    #[serde(default)]
    pub envelope: Envelope,
}

/// `[held]`: messages that wait in the table `held_message`.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Held {
    /// The first pause before an event that failed is tried again; each is about twice the one before.
    #[serde(skip)]
    pub first_pause: Duration,
    /// The longest pause.
    #[serde(skip)]
    pub longest_pause: Duration,
    /// An event that has failed for so long is left to a person, 1 s to 365 days.
    #[serde(deserialize_with = "duration::<1, 31_536_000, _>")]
    pub give_up_after: Duration,
    /// Held messages are given up when they are so old, 1 day to 36,500 days; never if not given.
    #[serde(deserialize_with = "optional_duration::<86_400, 3_153_600_000, _>")]
    pub forget_after: Option<Duration>,
    /// What their bodies may have in all, in MiB, 1 to 1,048,576. Beyond it, queues that bring more of them
    /// are not polled, and the service is not ready.
    #[serde(deserialize_with = "number::<1, 1_048_576, _, _>")]
    pub max_mib: u64,
}

/// `[payloads]`: what is kept of applied events, so that a conflicting payload can be compared.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Payloads {
    /// The event types whose payloads are kept beside their claims.
    pub keep: Vec<String>,
    /// They are deleted after this time, 1 day to 36,500 days; never if not given.
    #[serde(deserialize_with = "optional_duration::<86_400, 3_153_600_000, _>")]
    pub forget_after: Option<Duration>,
}

/// `[[retention]]`: how long claims of an event type are kept.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Retention {
    /// The event type.
    pub event_type: String,
    /// Where the time comes from that is fixed with an event's id.
    pub event_time: EventTimeSource,
    /// For how long an event is remembered after it happened, 1 day to 36,500 days. Has to exceed the longest way
    /// on which an event can come back.
    #[serde(deserialize_with = "duration::<86_400, 3_153_600_000, _>")]
    pub keep: Duration,
    /// For how long the producer may send an event again, 36,500 days at most.
    #[serde(deserialize_with = "duration::<0, 3_153_600_000, _>")]
    pub producer_retries: Duration,
    /// For how long a message may be held before it is tried again, 36,500 days at most.
    #[serde(default = "usual_max_held", deserialize_with = "duration::<0, 3_153_600_000, _>")]
    pub max_held: Duration,
}

/// `[admin]`
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Admin {
    /// Address; port 0 picks a free one. Off the loopback a token is needed.
    pub listen: SocketAddr,
    /// Demanded as `Authorization: Bearer TOKEN`, or when a person logs in.
    pub token: Option<SecretString>,
    /// Whoever has it may also decide about held messages, pause and resume; nobody may without it.
    pub operator_token: Option<SecretString>,
}

impl Admin {
    fn warnings(&self) -> Vec<Problem> {
        let [reader, operator] = [&self.token, &self.operator_token]
            .map(|token| token.as_ref().map_or("", ExposeSecret::expose_secret));
        let mut warnings = Vec::new();
        for (key, token) in [("admin.token", reader), ("admin.operator_token", operator)] {
            if (1..MIN_TOKEN_CHARS).contains(&token.chars().count()) {
                let reason = format!(
                    "the token is shorter than {MIN_TOKEN_CHARS} characters and may be guessed; \
                     generate one with `openssl rand -hex 16`"
                );
                warnings.push(Problem::new(key, reason));
            }
        }
        if !reader.is_empty() && reader == operator {
            let reason = "the token equals admin.token, so every reader can discard messages and \
                          pause queues; use two different tokens";
            warnings.push(Problem::new("admin.operator_token", reason));
        }
        warnings
    }
}

/// How actors are watched.
#[derive(Debug, Clone, Copy)]
pub struct Supervision {
    /// An actor without a sign of life for this long is frozen, and started anew.
    pub frozen_after: Duration,
    /// What the database was asked and has not answered for this long, it never will: its connection leads nowhere, and all is
    /// started anew. Longer than the statements of any transaction of hapax's own may take.
    pub silent_after: Duration,
    /// More endings than this within `restart_window` end the service.
    pub max_restarts: usize,
    /// See `max_restarts`.
    pub restart_window: Duration,
}

/// `[log]`
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Log {
    /// What is logged: a level, or directives like `warn,hapax=debug`.
    pub filter: String,
    /// How it is written.
    pub format: LogFormat,
}

/// `[traces]`
#[derive(Debug, Clone, Deserialize)]
#[serde(try_from = "TracesTable")]
pub struct Traces {
    /// Where an OpenTelemetry collector takes them.
    pub endpoint: Url,
    /// Which part of the traces that begin here is recorded, from 0 to 1.
    pub sampling: f64,
    /// What the collector wants besides.
    pub headers: HeaderMap,
}

/// `[traces]` as it is written.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TracesTable {
    endpoint: String,
    #[serde(default = "usual_sampling")]
    sampling: f64,
    #[serde(default)]
    headers: BTreeMap<String, SecretString>,
}

impl TryFrom<TracesTable> for Traces {
    type Error = String;

    fn try_from(TracesTable { endpoint, sampling, headers }: TracesTable) -> Result<Self, String> {
        let mut endpoint = Url::parse(&endpoint).map_err(|error| format!("endpoint: {error}"))?;
        if !matches!(endpoint.scheme(), "http" | "https") || endpoint.host_str().is_none() {
            return Err("endpoint: it must begin with http:// or https://, and a host".into());
        }
        if endpoint.path() == "/" {
            endpoint.set_path("/v1/traces");
        }
        if !(0.0..=1.0).contains(&sampling) {
            return Err(format!("sampling: it must be from 0 to 1, and is {sampling}"));
        }
        let header =
            |(name, value): (String, SecretString)| secret_header(&name, value.expose_secret());
        let headers = headers.into_iter().map(header).collect::<Result<_, _>>()?;
        Ok(Self { endpoint, sampling, headers })
    }
}

impl Traces {
    /// Which traces of a consumer are recorded.
    pub fn tracing(&self, consumer: &str) -> Tracing {
        Tracing::new(consumer, self.sampling)
    }
}

/// One of a hundred shows how things go, and costs next to nothing.
fn usual_sampling() -> f64 {
    0.01
}

/// How log lines are written, always to standard error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Human on a terminal, JSON otherwise.
    #[default]
    Auto,
    /// For reading.
    Human,
    /// One JSON object a line.
    Json,
}

fn usual_pool_size() -> u32 {
    8
}

/// CMQ's own default.
fn usual_max_unacked() -> Duration {
    Duration::from_secs(3_600)
}

fn longest_rewind() -> Duration {
    15 * DAY
}

/// By then a person has looked.
fn usual_max_held() -> Duration {
    30 * DAY
}

fn usual_polling_wait() -> Duration {
    Duration::from_secs(3)
}

impl Default for Held {
    fn default() -> Self {
        Self {
            first_pause: Duration::from_secs(1),
            longest_pause: Duration::from_secs(600),
            give_up_after: DAY,
            forget_after: None,
            max_mib: 10_240,
        }
    }
}

impl Default for Admin {
    fn default() -> Self {
        Self { listen: SocketAddr::from(([127, 0, 0, 1], 9464)), token: None, operator_token: None }
    }
}

impl Default for Supervision {
    fn default() -> Self {
        Self {
            frozen_after: Duration::from_secs(20),
            silent_after: Duration::from_secs(120),
            max_restarts: 10,
            restart_window: Duration::from_secs(900),
        }
    }
}

impl Default for Log {
    fn default() -> Self {
        Self { filter: "info".to_owned(), format: LogFormat::default() }
    }
}

impl Database {
    /// With the usual number of connections.
    pub fn new(url: DatabaseUrl) -> Self {
        Self { url, pool_size: usual_pool_size() }
    }
}

impl Queue {
    /// With the usual settings.
    pub fn new(name: &str, endpoint: Endpoint) -> Self {
        Self {
            name: name.to_owned(),
            name_at_endpoint: None,
            endpoint,
            max_unacked: usual_max_unacked(),
            rewind: longest_rewind(),
            polling_wait: usual_polling_wait(),
            envelope: Envelope::default(),
        }
    }

    /// What the endpoint calls the queue.
    pub fn name_at_endpoint(&self) -> &str {
        self.name_at_endpoint.as_deref().unwrap_or(&self.name)
    }
}

/// `info`, or `hapax::actors=debug`.
fn is_level(word: &str) -> bool {
    let level = word.split_once('=').map_or(word, |(_, level)| level).trim();
    ["error", "warn", "info", "debug", "trace", "off"]
        .contains(&level.to_ascii_lowercase().as_str())
}

impl Config {
    /// A configuration with the usual settings; a service needs at least one queue besides.
    pub fn new(consumer: &str, database: DatabaseUrl) -> Self {
        Self {
            consumer: consumer.to_owned(),
            database: Database::new(database),
            credentials: CredentialSource::default(),
            queues: Vec::new(),
            appliers: Vec::new(),
            targets: Vec::new(),
            ignored_event_types: Vec::new(),
            held: Held::default(),
            retention: Vec::new(),
            payloads: Payloads::default(),
            max_memory_bytes: 64 << 20,
            drain_timeout: Duration::from_secs(30),
            admin: None,
            supervision: Supervision::default(),
            log: Log::default(),
            traces: None,
            places: Places::default(),
            notes: Vec::new(),
            secret_files: Vec::new(),
        }
    }

    /// The database.
    pub fn store(&self) -> Store {
        self.store_with(self.database.pool_size)
    }

    /// The database, with so many connections at most.
    pub fn store_with(&self, connections: u32) -> Store {
        Store::new(self.database.url.clone(), connections)
    }

    /// The names of the outbox's targets.
    pub(crate) fn target_names(&self) -> Vec<String> {
        self.targets.iter().map(|target| target.name.clone()).collect()
    }

    /// A queue by its name.
    pub fn queue(&self, name: &str) -> Option<&Queue> {
        self.queues.iter().find(|queue| queue.name == name)
    }

    /// The notes from reading the file, and warnings about weak admin tokens.
    pub(crate) fn warnings(&self) -> Vec<Problem> {
        self.notes.iter().cloned().chain(self.admin.iter().flat_map(Admin::warnings)).collect()
    }

    /// What does not fit together. Empty: it can be used.
    pub fn problems(&self) -> Vec<Problem> {
        let mut found = Vec::new();
        let mut add = |key: String, reason: &str| found.push(Problem::new(key, reason));
        if !(1..=64).contains(&self.consumer.len()) {
            add("consumer".into(), "it must have 1 to 64 bytes");
        }
        if self.queues.is_empty() {
            add("queue".into(), "there is none; declare at least one [[queue]]");
        }
        let is_open = |admin: &Admin| {
            let token = admin.token.as_ref().map(ExposeSecret::expose_secret);
            !admin.listen.ip().is_loopback() && token.is_none_or(str::is_empty)
        };
        if self.admin.as_ref().is_some_and(is_open) {
            add("admin.token".into(), "it is needed when admin.listen is not on the loopback");
        }
        let of_operators = self.admin.as_ref().and_then(|admin| admin.operator_token.as_ref());
        if of_operators.is_some_and(|token| token.expose_secret().is_empty()) {
            add("admin.operator_token".into(), "it is empty; without the key nobody may act");
        }
        if let Some(word) = self.log.filter.split(',').find(|word| !is_level(word)) {
            let reason = format!(
                "{word:?} is no level (error, warn, info, debug, trace, off), nor one of a part, like hapax=debug"
            );
            add("log.filter".into(), &reason);
        }
        if self.held.forget_after.is_some_and(|after| after <= self.held.give_up_after) {
            let reason = "it is no longer than held.give_up_after, so messages would be deleted that are still being tried; give more";
            add("held.forget_after".into(), reason);
        }
        let (mut names, mut places) = (HashSet::new(), HashSet::new());
        for (index, queue) in self.queues.iter().enumerate() {
            let key = |name: &str| format!("queue[{index}].{name}");
            if !is_valid_name(&queue.name) || !is_valid_name(queue.name_at_endpoint()) {
                let is_first = !is_valid_name(&queue.name);
                let reason =
                    "it must begin with a letter and hold letters, digits and -, 64 at most";
                add(key(if is_first { "name" } else { "name_at_endpoint" }), reason);
            }
            if !names.insert(&queue.name) {
                let reason = "there are two queues of this name; give one of them another, and its name \
                              at the endpoint as name_at_endpoint";
                add(key("name"), reason);
            }
            if !places.insert((queue.name_at_endpoint(), queue.endpoint.to_string())) {
                add(
                    format!("queue[{index}]"),
                    "the queue is declared twice; keep one of the entries",
                );
            }
        }
        let mut names = HashSet::new();
        for (index, target) in self.targets.iter().enumerate() {
            if !names.insert(&target.name) {
                let reason = "there are two targets of this name; give one of them another";
                add(format!("target[{index}].name"), reason);
            }
        }
        let mut types = HashSet::new();
        for (index, applier) in self.appliers.iter().enumerate() {
            if self.ignored_event_types.iter().any(|ignored| ignored == applier.event_type()) {
                let reason =
                    "ignored_event_types has it, too: shall it be applied, or deleted unread?";
                add(format!("applier[{index}].event_type"), reason);
            }
            let is_missing =
                |(_, name): &(usize, &str)| !self.targets.iter().any(|t| t.name == *name);
            for (number, name) in
                applier.sends().map(|(name, _)| name).enumerate().filter(is_missing)
            {
                let reason = format!("there is no [[target]] of the name {name:?}; declare it");
                add(format!("applier[{index}].emit[{number}].target"), &reason);
            }
            if !types.insert(applier.event_type()) {
                let reason = "there are two appliers for this event type; keep one of them";
                add(format!("applier[{index}].event_type"), reason);
            }
        }
        let mut types = HashSet::new();
        for (index, retention) in self.retention.iter().enumerate() {
            if !types.insert(&retention.event_type) {
                let reason = "there are two entries for this event type; keep one of them";
                add(format!("retention[{index}].event_type"), reason);
            }
            if let Some(reason) = self.too_short(retention) {
                add(format!("retention[{index}].keep"), &reason);
            }
        }
        found.extend(self.envelope_errors());
        found
    }

    /// Why a retention is no longer than the way on which an event can come back.
    fn too_short(&self, retention: &Retention) -> Option<String> {
        let longest =
            |of: fn(&Queue) -> Duration| self.queues.iter().map(of).max().unwrap_or_default();
        let parts = [
            (longest(|queue| queue.max_unacked), "the longest max_unacked of a queue"),
            (longest(|queue| queue.rewind), "the longest rewind of a queue"),
            (retention.max_held, "max_held"),
            (retention.producer_retries, "producer_retries"),
        ];
        let way_back: Duration = parts.iter().map(|(part, _)| *part).sum();
        let days = |time: Duration| format!("{:.2}", time.as_secs_f64() / DAY.as_secs_f64());
        let sum = parts.map(|(part, name)| format!("{} ({name})", days(part))).join(" + ");
        (retention.keep <= way_back).then(|| {
            format!(
                "it is {} days, and an event can come back for {} days: {sum}; give more than that",
                days(retention.keep),
                days(way_back)
            )
        })
    }
}
