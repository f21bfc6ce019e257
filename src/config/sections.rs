//! The configuration tables and their defaults. Doc comments become JSON Schema descriptions.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::time::Duration;

use reqwest::Url;
use reqwest::header::HeaderMap;
use secrecy::{ExposeSecret, SecretString};
use serde::Deserialize;

use crate::cmq::Endpoint;
use crate::event::{Envelope, EventTimeSource, Tracing};
use crate::store::DatabaseUrl;
#[cfg(test)]
use crate::support::bounded::schema::{HTTP_URL, NAME};
use crate::support::bounded::{Integer, Seconds};
use crate::support::http::secret_header;

pub const DAY: Duration = Duration::from_secs(86_400);
const SAMPLING: RangeInclusive<f64> = 0.0..=1.0;

/// `[database]`
#[derive(Debug, Clone)]
pub struct Database {
    pub url: DatabaseUrl,
    pub pool_size: u32,
}

/// A queue to consume.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Queue {
    /// The queue's name in tables, metrics and logs. Do not change it: held messages are stored
    /// under this name.
    #[cfg_attr(test, schemars(pattern(NAME)))]
    pub name: String,
    /// The queue's name in CMQ, if different from `name`.
    #[cfg_attr(test, schemars(pattern(NAME)))]
    pub name_at_endpoint: Option<String>,
    /// The URL of the queue's region. The default path is /v2/index.php.
    #[cfg_attr(test, schemars(with = "String", pattern(HTTP_URL)))]
    pub endpoint: Endpoint,
    /// The maximum unacknowledged time, as set in CMQ. Messages expire at this age.
    #[serde(default = "default_max_unacked", with = "Seconds::<30, 43_200>")]
    pub max_unacked: Duration,
    /// How far the queue can be rewound, as set in CMQ.
    #[serde(default = "longest_rewind", with = "Seconds::<0, 1_296_000>")]
    pub rewind: Duration,
    /// The long-poll wait time. A shorter wait causes more requests, which are billed.
    #[serde(default = "default_polling_wait", with = "Seconds::<0, 30>")]
    pub polling_wait: Duration,
    /// How events are decoded from message bodies.
    #[serde(default)]
    pub envelope: Envelope,
}

/// Retry and storage limits for the messages in the `held_message` table.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Held {
    /// The backoff before the first retry. It roughly doubles with each attempt.
    #[serde(skip)]
    pub first_pause: Duration,
    /// The maximum backoff.
    #[serde(skip)]
    pub longest_pause: Duration,
    /// How long a failing event is retried before it becomes a dead letter.
    #[serde(with = "Seconds::<1, 31_536_000>")]
    pub give_up_after: Duration,
    /// The retention period of held messages. By default they are never purged.
    #[serde(with = "Seconds::<86_400, 3_153_600_000>")]
    pub forget_after: Option<Duration>,
    /// The maximum total size of held bodies, in MiB. Above it, the service is not ready and stops
    /// polling the queues that add held messages.
    #[serde(with = "Integer::<u64, 1, 1_048_576>")]
    pub max_mib: u64,
}

/// Storage of applied payloads, so that operators can compare a conflicting copy.
#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Payloads {
    /// The event types whose payloads are stored with their claims.
    pub keep: Vec<String>,
    /// The retention period of stored payloads. By default they are never purged.
    #[serde(with = "Seconds::<86_400, 3_153_600_000>")]
    pub forget_after: Option<Duration>,
}

/// When the claims of one event type are purged.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Retention {
    /// The event type that this rule applies to.
    pub event_type: String,
    /// The source of the event's time, which must be the same for every copy of the event.
    pub event_time: EventTimeSource,
    /// The retention period, counted from the event's time. It must exceed the longest delay after
    /// which a copy can arrive.
    #[serde(with = "Seconds::<86_400, 3_153_600_000>")]
    pub keep: Duration,
    /// How long the producer may keep resending an event.
    #[serde(with = "Seconds::<0, 3_153_600_000>")]
    pub producer_retries: Duration,
    /// The longest time that a message may stay held before it is retried.
    #[serde(default = "default_max_held", with = "Seconds::<0, 3_153_600_000>")]
    pub max_held: Duration,
}

/// The HTTP server for the admin UI, metrics and health checks. Disabled without this table.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Admin {
    /// The IP address and port; port 0 picks a free one. A non-loopback address requires `token`.
    #[cfg_attr(test, schemars(pattern(r"^([0-9.]+|\[.+\]):[0-9]+$")))]
    pub listen: SocketAddr,
    /// The token for read access, sent as `Authorization: Bearer TOKEN` or entered at login.
    #[cfg_attr(test, schemars(with = "Option<String>"))]
    pub token: Option<SecretString>,
    /// The token for operator actions (retry, discard, pause). Without it, access is read-only.
    #[cfg_attr(test, schemars(with = "Option<String>", length(min = 1)))]
    pub operator_token: Option<SecretString>,
}

/// Actor timeouts and restart limits.
#[derive(Debug, Clone, Copy)]
pub struct Supervision {
    /// The actors are restarted if one sends no heartbeat for this long.
    pub frozen_after: Duration,
    /// The actors are restarted if a database request gets no response for this long, because the
    /// connection is presumed dead. Must exceed the duration of any internal transaction.
    pub silent_after: Duration,
    /// The service exits after more restarts than this within `restart_window`.
    pub max_restarts: usize,
    pub restart_window: Duration,
}

/// Logging, which always goes to standard error.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Log {
    /// A level (error, warn, info, debug, trace, off), or directives like `warn,hapax=debug`.
    pub filter: String,
    pub format: LogFormat,
}

/// `[traces]`
#[derive(Debug, Clone, Deserialize)]
#[serde(try_from = "TracesTable")]
pub struct Traces {
    pub endpoint: Url,
    pub sampling: f64,
    pub headers: HeaderMap,
}

/// Trace export to an OpenTelemetry collector. Disabled without this table.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct TracesTable {
    /// The collector's URL. The default path is /v1/traces.
    #[cfg_attr(test, schemars(pattern(HTTP_URL)))]
    endpoint: String,
    /// The fraction of events to trace, among those without a producer's trace context.
    #[cfg_attr(test, schemars(range(min = *SAMPLING.start(), max = *SAMPLING.end())))]
    #[serde(default = "default_sampling")]
    sampling: f64,
    /// Extra request headers, for example an API key.
    #[cfg_attr(test, schemars(with = "BTreeMap<String, String>"))]
    #[serde(default)]
    headers: BTreeMap<String, SecretString>,
}

impl TryFrom<TracesTable> for Traces {
    type Error = String;

    fn try_from(TracesTable { endpoint, sampling, headers }: TracesTable) -> Result<Self, String> {
        let mut endpoint = Url::parse(&endpoint).map_err(|error| format!("endpoint: {error}"))?;
        if !matches!(endpoint.scheme(), "http" | "https") || endpoint.host_str().is_none() {
            return Err("endpoint: expected an http:// or https:// URL with a host".into());
        }
        if endpoint.path() == "/" {
            endpoint.set_path("/v1/traces");
        }
        if !SAMPLING.contains(&sampling) {
            return Err(format!("sampling: must be from 0 to 1, got {sampling}"));
        }
        let header =
            |(name, value): (String, SecretString)| secret_header(&name, value.expose_secret());
        let headers = headers.into_iter().map(header).collect::<Result<_, _>>()?;
        Ok(Self { endpoint, sampling, headers })
    }
}

impl Traces {
    pub fn tracing(&self, consumer: &str) -> Tracing {
        Tracing::new(consumer, self.sampling)
    }
}

fn default_sampling() -> f64 {
    0.01
}

/// The format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema, serde::Serialize))]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// `human` on a terminal, `json` otherwise.
    #[default]
    Auto,
    /// Plain text.
    Human,
    /// One JSON object per line.
    Json,
}

pub(super) fn default_pool_size() -> u32 {
    8
}

/// CMQ's own default.
fn default_max_unacked() -> Duration {
    Duration::from_secs(3_600)
}

fn longest_rewind() -> Duration {
    15 * DAY
}

/// Long enough for an operator to review a dead letter.
fn default_max_held() -> Duration {
    30 * DAY
}

fn default_polling_wait() -> Duration {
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
    pub fn new(url: DatabaseUrl) -> Self {
        Self { url, pool_size: default_pool_size() }
    }
}

impl Queue {
    pub fn new(name: &str, endpoint: Endpoint) -> Self {
        Self {
            name: name.to_owned(),
            name_at_endpoint: None,
            endpoint,
            max_unacked: default_max_unacked(),
            rewind: longest_rewind(),
            polling_wait: default_polling_wait(),
            envelope: Envelope::default(),
        }
    }

    pub fn name_at_endpoint(&self) -> &str {
        self.name_at_endpoint.as_deref().unwrap_or(&self.name)
    }
}
