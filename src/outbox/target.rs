//! Where messages are sent to, as `[[target]]` says.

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
use crate::support::bounded::{duration, optional_number};
use crate::support::http::secret_header;

/// What says of each message which one it is, and where it ends.
const OWN_HEADERS: [&str; 10] = [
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
/// Requests to an HTTP target at the same time, if it does not say otherwise.
const USUAL_REQUESTS: usize = 32;
/// A queue's requests have 16 messages each.
const QUEUE_REQUESTS: usize = 4;
/// After its time to answer a message is left to this process for so long, to write down what became of it.
const SETTLING_TIME: Duration = Duration::from_secs(5);
/// A message may be on its way for so long, whatever the time-out of its target.
pub const LONGEST_LEASE: TimeDelta =
    TimeDelta::seconds((MAX_TIMEOUT_SECONDS + SETTLING_TIME.as_secs()) as i64);
const MAX_TIMEOUT_SECONDS: u64 = 60;

/// `[[target]]`
#[derive(Debug, Clone, Deserialize)]
#[serde(try_from = "TargetTable")]
pub struct Target {
    /// By which appliers name it, 64 letters, digits and - at most.
    pub name: String,
    /// Where it is.
    pub place: Place,
    /// How long a request may take, 1 s to 60 s.
    pub timeout: Duration,
    /// Requests at the same time, 1 to 1,000.
    pub max_requests: usize,
    /// Messages a second at most, 1 to 1,000,000; as many as it takes if not given.
    pub per_second: Option<u32>,
    /// Whether a message that cannot be sent stops the later ones of its ordering key, until a person has settled it.
    pub stops_at_dead: bool,
}

/// Where a target is.
#[derive(Debug, Clone)]
pub enum Place {
    /// A CMQ queue.
    Queue(Endpoint, String),
    /// A CMQ topic.
    Topic(Endpoint, String),
    /// An HTTP URL.
    Http(Box<HttpPlace>),
}

impl Target {
    /// How long a message belongs to the process that is about to send it. If that dies, others send it after this time.
    pub fn lease(&self) -> Duration {
        self.timeout + SETTLING_TIME
    }
}

impl std::fmt::Display for Place {
    /// Without what may be secret.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Queue(endpoint, name) => write!(f, "the queue {name} at {endpoint}"),
            Self::Topic(endpoint, name) => write!(f, "the topic {name} at {endpoint}"),
            Self::Http(place) => place.fmt(f),
        }
    }
}

/// `[[target]]` as it is written: a queue, a topic, or a URL.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TargetTable {
    name: String,
    queue: Option<String>,
    topic: Option<String>,
    endpoint: Option<Endpoint>,
    url: Option<SecretString>,
    method: Option<String>,
    #[serde(default)]
    headers: BTreeMap<String, SecretString>,
    token: Option<SecretString>,
    #[serde(default)]
    signing_keys: Vec<SecretString>,
    ca: Option<PathBuf>,
    #[serde(default = "usual_timeout", deserialize_with = "duration::<1, MAX_TIMEOUT_SECONDS, _>")]
    timeout: Duration,
    #[serde(default, deserialize_with = "optional_number::<1, 1_000, _, _>")]
    max_requests: Option<usize>,
    #[serde(default, deserialize_with = "optional_number::<1, 1_000_000, _, _>")]
    per_second: Option<u32>,
    #[serde(default)]
    stops_at_dead: bool,
}

fn usual_timeout() -> Duration {
    Duration::from_secs(5)
}

impl TryFrom<TargetTable> for Target {
    type Error = String;

    fn try_from(table: TargetTable) -> Result<Self, String> {
        if !is_valid_name(&table.name) {
            return Err(
                "name: it must begin with a letter and hold letters, digits and -, 64 at most"
                    .into(),
            );
        }
        let place = table.place()?;
        let usual_requests = match place {
            Place::Http(_) => USUAL_REQUESTS,
            Place::Queue(..) | Place::Topic(..) => QUEUE_REQUESTS,
        };
        Ok(Self {
            name: table.name,
            place,
            timeout: table.timeout,
            max_requests: table.max_requests.unwrap_or(usual_requests),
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
                    return Err(format!("{name:?} cannot be the name of a queue or topic"));
                }
                let place = if self.queue.is_some() { Place::Queue } else { Place::Topic };
                Ok(place(endpoint.clone(), name.clone()))
            }
            (None, None, Some(url), None) => Ok(Place::Http(Box::new(self.http(url)?))),
            _ => Err(
                "write queue and endpoint, or topic and endpoint, or url; method, headers, token, \
                      signing_keys and ca go with url"
                    .into(),
            ),
        }
    }

    fn http(&self, url: &SecretString) -> Result<HttpPlace, String> {
        // Neither URL nor value is shown: both can be secret.
        let url = Url::parse(url.expose_secret()).map_err(|error| format!("url: {error}"))?;
        if !matches!(url.scheme(), "http" | "https") || url.host_str().is_none() {
            return Err("url: it must begin with https:// or http://, and a host".into());
        }
        let method = self.method.as_deref().unwrap_or("POST");
        let method = ["POST", "PUT", "PATCH"].into_iter().find(|known| *known == method);
        let method = method.ok_or("method: it must be POST, PUT or PATCH")?;
        let mut headers = HeaderMap::new();
        let bearer = self.token.as_ref().map(|token| format!("Bearer {}", token.expose_secret()));
        let given = self.headers.iter().map(|(name, value)| (name.as_str(), value.expose_secret()));
        for (name, value) in given.chain(bearer.as_deref().map(|bearer| ("authorization", bearer)))
        {
            if OWN_HEADERS.contains(&name.to_ascii_lowercase().as_str()) {
                return Err(format!("headers: {name} is set for each message; remove it"));
            }
            let (name, value) = secret_header(name, value)?;
            headers.insert(name, value);
        }
        let keys = self.signing_keys.iter().map(|key| SigningKey::parse(key.expose_secret()));
        let signing_keys = keys.collect::<Option<Vec<_>>>();
        Ok(HttpPlace {
            url,
            method: Method::from_bytes(method.as_bytes()).expect("it is one of three"),
            headers,
            signing_keys: signing_keys
                .ok_or("signing_keys: a key is whsec_ and Base64 of 24 to 64 bytes")?,
            authority: self.ca.as_deref().map(read_certificates).transpose()?.unwrap_or_default(),
        })
    }
}

fn read_certificates(file: &std::path::Path) -> Result<Vec<Certificate>, String> {
    let refuse = |reason: String| format!("ca: {}: {reason}", file.display());
    let pem = crate::input::read_bytes(file).map_err(|error| refuse(error.to_string()))?;
    match Certificate::from_pem_bundle(&pem) {
        Ok(certificates) if !certificates.is_empty() => Ok(certificates),
        _ => Err(refuse("there is no certificate in it (PEM)".into())),
    }
}
