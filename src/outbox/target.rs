//! The `[[target]]` configuration: destinations of outbox messages.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use chrono::TimeDelta;
use reqwest::header::HeaderMap;
use reqwest::{Certificate, Method, Url};
use secrecy::{ExposeSecret, SecretString};
use serde::Deserialize;

use super::http::{HttpPlace, SigningKey};
use crate::cmq::{Endpoint, is_valid_name};
#[cfg(test)]
use crate::support::bounded::schema::{HTTP_URL, NAME, one_of};
use crate::support::bounded::{Integer, NAME_RULE, Seconds};
use crate::support::http::secret_header;

/// Headers that identify or frame a message, and so cannot be configured.
const RESERVED_HEADERS: [&str; 10] = [
    "connection",
    "content-length",
    "content-type",
    "event-type",
    "idempotency-key",
    "traceparent",
    "transfer-encoding",
    "webhook-id",
    "webhook-signature",
    "webhook-timestamp",
];
/// The first method is the default.
const METHODS: [&str; 3] = ["POST", "PUT", "PATCH"];
const DEFAULT_HTTP_REQUESTS: usize = 32;
/// Lower than for HTTP because each CMQ request carries up to 16 messages.
const DEFAULT_CMQ_REQUESTS: usize = 4;
/// How long a lease outlasts the request timeout, so that the sender can record the result.
const LEASE_MARGIN: Duration = Duration::from_secs(5);
/// The longest time that a message to any target can be in flight.
pub const LONGEST_LEASE: TimeDelta =
    TimeDelta::seconds((MAX_TIMEOUT_SECONDS + LEASE_MARGIN.as_secs()) as i64);
const MAX_TIMEOUT_SECONDS: u64 = 60;

#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(with = "TargetTable"))]
#[serde(try_from = "TargetTable")]
pub struct Target {
    pub name: String,
    pub place: Place,
    pub timeout: Duration,
    pub max_requests: usize,
    pub per_second: Option<u32>,
    pub stops_at_dead: bool,
}

/// The address of a target.
#[derive(Debug, Clone)]
pub enum Place {
    Queue(Endpoint, String),
    Topic(Endpoint, String),
    Http(Box<HttpPlace>),
}

impl Target {
    /// How long a message is reserved for its sender. If the sender crashes, another process takes
    /// over after this time.
    pub fn lease(&self) -> Duration {
        self.timeout + LEASE_MARGIN
    }
}

impl std::fmt::Display for Place {
    /// Omits the parts of a URL that may be secret.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Queue(endpoint, name) => write!(f, "the queue {name} at {endpoint}"),
            Self::Topic(endpoint, name) => write!(f, "the topic {name} at {endpoint}"),
            Self::Http(place) => place.fmt(f),
        }
    }
}

/// A destination of outbox messages: a `queue` or `topic` with its `endpoint`, or a `url`.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(transform = one_of(&["queue endpoint", "topic endpoint", "url"])))]
#[serde(deny_unknown_fields)]
struct TargetTable {
    /// The name by which appliers refer to the target.
    #[cfg_attr(test, schemars(pattern(NAME)))]
    name: String,
    /// The name of a CMQ queue.
    queue: Option<String>,
    /// The name of a CMQ topic.
    topic: Option<String>,
    /// The URL of the queue's or topic's region.
    #[cfg_attr(test, schemars(with = "Option<String>", pattern(HTTP_URL)))]
    endpoint: Option<Endpoint>,
    /// An HTTP URL that receives each payload with an Idempotency-Key header.
    #[cfg_attr(test, schemars(with = "Option<String>", pattern(HTTP_URL)))]
    url: Option<SecretString>,
    /// The HTTP method.
    #[cfg_attr(test, schemars(extend("enum" = METHODS, "default" = METHODS[0])))]
    method: Option<String>,
    /// Extra HTTP request headers.
    #[cfg_attr(test, schemars(with = "BTreeMap<String, String>"))]
    #[serde(default)]
    headers: BTreeMap<String, SecretString>,
    /// A token sent as `Authorization: Bearer TOKEN`.
    #[cfg_attr(test, schemars(with = "Option<String>"))]
    token: Option<SecretString>,
    /// Standard Webhooks keys: `whsec_` and 24 to 64 bytes in Base64. Each key adds a signature.
    #[cfg_attr(test, schemars(with = "Vec<String>"))]
    #[serde(default)]
    signing_keys: Vec<SecretString>,
    /// A PEM file with additional trusted CA certificates.
    ca: Option<PathBuf>,
    /// The request timeout.
    #[serde(default = "default_timeout", with = "Seconds::<1, MAX_TIMEOUT_SECONDS>")]
    timeout: Duration,
    /// The maximum number of concurrent requests. Defaults to 32 for HTTP and 4 for CMQ.
    #[serde(default, with = "Integer::<usize, 1, 1_000>")]
    max_requests: Option<usize>,
    /// The maximum number of messages per second from each process. Unlimited by default.
    #[serde(default, with = "Integer::<u32, 1, 1_000_000>")]
    per_second: Option<u32>,
    /// Whether a dead letter blocks later messages with its ordering key until an operator acts.
    #[serde(default)]
    stops_at_dead: bool,
}

fn default_timeout() -> Duration {
    Duration::from_secs(5)
}

impl TryFrom<TargetTable> for Target {
    type Error = String;

    fn try_from(table: TargetTable) -> Result<Self, String> {
        if !is_valid_name(&table.name) {
            return Err(format!("name: {NAME_RULE}"));
        }
        let place = table.place()?;
        let default_requests = match place {
            Place::Http(_) => DEFAULT_HTTP_REQUESTS,
            Place::Queue(..) | Place::Topic(..) => DEFAULT_CMQ_REQUESTS,
        };
        Ok(Self {
            name: table.name,
            place,
            timeout: table.timeout,
            max_requests: table.max_requests.unwrap_or(default_requests),
            per_second: table.per_second,
            stops_at_dead: table.stops_at_dead,
        })
    }
}

impl TargetTable {
    fn place(&self) -> Result<Place, String> {
        let is_http = self.method.is_some()
            || !self.headers.is_empty()
            || self.token.is_some()
            || !self.signing_keys.is_empty()
            || self.ca.is_some();
        match (&self.queue, &self.topic, &self.url, &self.endpoint) {
            (Some(name), None, None, Some(endpoint)) | (None, Some(name), None, Some(endpoint))
                if !is_http =>
            {
                if !is_valid_name(name) {
                    return Err(format!("the queue or topic name {name:?} {NAME_RULE}"));
                }
                let place = if self.queue.is_some() { Place::Queue } else { Place::Topic };
                Ok(place(endpoint.clone(), name.clone()))
            }
            (None, None, Some(url), None) => Ok(Place::Http(Box::new(self.http(url)?))),
            _ => Err(
                "write queue and endpoint, or topic and endpoint, or url; method, headers, token, \
                      signing_keys and ca require url"
                    .into(),
            ),
        }
    }

    fn http(&self, url: &SecretString) -> Result<HttpPlace, String> {
        // Errors omit the URL and the header values, which may be secret.
        let url = Url::parse(url.expose_secret()).map_err(|error| format!("url: {error}"))?;
        if !matches!(url.scheme(), "http" | "https") || url.host_str().is_none() {
            return Err("url: expected an http:// or https:// URL with a host".into());
        }
        let method = self.method.as_deref().unwrap_or(METHODS[0]);
        if !METHODS.contains(&method) {
            return Err("method: must be POST, PUT or PATCH".into());
        }
        let mut headers = HeaderMap::new();
        let bearer = self.token.as_ref().map(|token| format!("Bearer {}", token.expose_secret()));
        let configured =
            self.headers.iter().map(|(name, value)| (name.as_str(), value.expose_secret()));
        for (name, value) in
            configured.chain(bearer.as_deref().map(|bearer| ("authorization", bearer)))
        {
            if RESERVED_HEADERS.contains(&name.to_ascii_lowercase().as_str()) {
                return Err(format!("headers: {name} is set by hapax; remove it"));
            }
            let (name, value) = secret_header(name, value)?;
            headers.insert(name, value);
        }
        let keys = self.signing_keys.iter().map(|key| SigningKey::parse(key.expose_secret()));
        let signing_keys = keys.collect::<Option<Vec<_>>>();
        Ok(HttpPlace {
            url,
            method: Method::from_bytes(method.as_bytes()).expect("the method was validated"),
            headers,
            signing_keys: signing_keys
                .ok_or("signing_keys: expected whsec_ followed by 24 to 64 bytes in Base64")?,
            authority: self.ca.as_deref().map(read_certificates).transpose()?.unwrap_or_default(),
        })
    }
}

fn read_certificates(file: &std::path::Path) -> Result<Vec<Certificate>, String> {
    let invalid = |reason: String| format!("ca: {}: {reason}", file.display());
    let pem = crate::support::file::read_bytes(file).map_err(|error| invalid(error.to_string()))?;
    match Certificate::from_pem_bundle(&pem) {
        Ok(certificates) if !certificates.is_empty() => Ok(certificates),
        _ => Err(invalid("the file contains no PEM certificate".into())),
    }
}
