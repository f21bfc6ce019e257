//! Loads and refreshes credentials.

use std::path::PathBuf;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use reqwest::Url;
use secrecy::SecretString;
use serde::Deserialize;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::Credentials;
use crate::support::http::read_at_most;

/// Temporary credentials are replaced this long before they expire.
const REFRESH_BEFORE_EXPIRY: Duration = Duration::from_secs(300);
/// Minimum time between reloads, so that wrong credentials do not cause a busy loop.
const MIN_REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// How long a request without valid credentials waits for a reload in progress.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(10);
const METADATA_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_METADATA_BYTES: usize = 64 << 10;

/// The instance metadata URL under which CAM roles are listed.
const ROLES: &str = "http://metadata.tencentyun.com/latest/meta-data/cam/security-credentials/";

/// Where credentials come from.
#[derive(Debug, Clone, Default)]
pub enum CredentialSource {
    /// The environment variables `TENCENTCLOUD_SECRET_ID`, `TENCENTCLOUD_SECRET_KEY` and, for
    /// temporary credentials, `TENCENTCLOUD_TOKEN`.
    #[default]
    Environment,
    /// The configured source is unavailable. The string gives the reason.
    Missing(String),
    /// Static credentials.
    Fixed(Credentials),
    /// A JSON file with `secret_id`, `secret_key` and, if temporary, `token` and `expires_at` (Unix
    /// seconds).
    File(PathBuf),
    /// The full instance metadata URL of a CAM role, for example
    /// `http://metadata.tencentyun.com/latest/meta-data/cam/security-credentials/ROLE`.
    InstanceRole(Url),
}

#[derive(Debug, Clone, thiserror::Error)]
#[error("cannot load CMQ credentials: {0}")]
pub struct ProviderError(String);

/// The current credentials, kept fresh. Cheap to clone.
#[derive(Debug, Clone)]
pub struct CredentialProvider(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    source: CredentialSource,
    current: RwLock<Current>,
    /// The time of the last reload. The lock allows one reload at a time.
    last_reload: Mutex<Instant>,
}

#[derive(Debug, Clone)]
struct Current {
    credentials: Credentials,
    /// Unix seconds.
    expires_at: Option<u64>,
    refused: bool,
}

impl From<Credentials> for CredentialProvider {
    fn from(credentials: Credentials) -> Self {
        let current = Current::new(credentials.clone(), None);
        Self::with(CredentialSource::Fixed(credentials), current)
    }
}

impl CredentialProvider {
    pub async fn read(source: CredentialSource) -> Result<Self, ProviderError> {
        let current = source.read().await?;
        Ok(Self::with(source, current))
    }

    fn with(source: CredentialSource, current: Current) -> Self {
        let last_reload = Mutex::new(Instant::now());
        Self(Arc::new(Inner { source, current: RwLock::new(current), last_reload }))
    }

    /// The credentials to sign with. Reloads them if they were refused or expire soon, and keeps
    /// the old ones if that fails.
    pub async fn get(&self) -> Credentials {
        if self.current().wants_refresh() && self.0.source.may_change() {
            self.refresh().await;
        }
        self.current().credentials
    }

    /// Marks `credentials` as refused, so that they are reloaded before the next request.
    pub fn refused(&self, credentials: &Credentials) {
        let mut current = self.0.current.write().unwrap_or_else(PoisonError::into_inner);
        // A slow request may report credentials that have already been replaced.
        if current.credentials == *credentials {
            current.refused = true;
        }
    }

    fn current(&self) -> Current {
        self.0.current.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    async fn refresh(&self) {
        // During a reload, other requests use the current credentials if those are still valid.
        let mut last_reload = match self.0.last_reload.try_lock() {
            Ok(last_reload) => last_reload,
            Err(_) if self.current().is_valid() => return,
            Err(_) => match timeout(RELOAD_TIMEOUT, self.0.last_reload.lock()).await {
                Ok(last_reload) => last_reload,
                Err(_) => return,
            },
        };
        if last_reload.elapsed() < MIN_REFRESH_INTERVAL || !self.current().wants_refresh() {
            return;
        }
        let read = self.0.source.read().await;
        *last_reload = Instant::now();
        match read {
            Ok(current) => {
                if current.credentials != self.current().credentials {
                    let secret_id = current.credentials.secret_id.as_str();
                    tracing::info!(secret_id, "credentials reloaded");
                }
                *self.0.current.write().unwrap_or_else(PoisonError::into_inner) = current;
            }
            Err(error) => tracing::warn!(%error, "reload failed; keeping the old credentials"),
        }
    }
}

impl Current {
    fn new(credentials: Credentials, expires_at: Option<u64>) -> Self {
        Self { credentials, expires_at, refused: false }
    }

    fn wants_refresh(&self) -> bool {
        self.refused || self.expires_within(REFRESH_BEFORE_EXPIRY)
    }

    fn is_valid(&self) -> bool {
        !self.refused && !self.expires_within(Duration::ZERO)
    }

    fn expires_within(&self, time: Duration) -> bool {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        self.expires_at.is_some_and(|at| at < (now + time).as_secs())
    }
}

#[derive(Deserialize)]
struct FileFormat {
    secret_id: String,
    secret_key: SecretString,
    token: Option<SecretString>,
    expires_at: Option<u64>,
}

/// The response of the instance metadata's `security-credentials/ROLE`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RoleFormat {
    tmp_secret_id: String,
    tmp_secret_key: SecretString,
    token: Option<SecretString>,
    expired_time: Option<u64>,
}

impl CredentialSource {
    fn may_change(&self) -> bool {
        matches!(self, Self::File(_) | Self::InstanceRole(_))
    }

    /// The credentials of a CAM role attached to this instance.
    pub fn of_role(role: &str) -> Self {
        let mut url: Url = ROLES.parse().expect("the URL is valid");
        if let Ok(mut path) = url.path_segments_mut() {
            path.pop_if_empty().push(role);
        }
        Self::InstanceRole(url)
    }

    async fn read(&self) -> Result<Current, ProviderError> {
        match self {
            Self::Fixed(credentials) => Ok(Current::new(credentials.clone(), None)),
            Self::Environment => match Credentials::from_environment() {
                Ok(credentials) => Ok(Current::new(credentials, None)),
                Err(error) => Err(ProviderError(error.to_string())),
            },
            Self::Missing(reason) => Err(ProviderError(reason.clone())),
            Self::File(file) => {
                let refuse =
                    |reason| ProviderError(format!("the file {}: {reason}", file.display()));
                let text = crate::support::file::read_text(file)
                    .map_err(|error| refuse(error.to_string()))?;
                let FileFormat { secret_id, secret_key, token, expires_at } =
                    parse(text.as_bytes()).map_err(refuse)?;
                Ok(Current::new(Credentials::new(secret_id, secret_key, token), expires_at))
            }
            Self::InstanceRole(url) => {
                let refuse = |reason| ProviderError(format!("{url}: {reason}"));
                let bytes = fetch(url.clone()).await.map_err(refuse)?;
                let RoleFormat { tmp_secret_id, tmp_secret_key, token, expired_time } =
                    parse(&bytes).map_err(refuse)?;
                let credentials = Credentials::new(tmp_secret_id, tmp_secret_key, token);
                Ok(Current::new(credentials, expired_time))
            }
        }
    }
}

/// Reports only the position of an error, because serde_json's message could quote a secret.
fn parse<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, String> {
    serde_json::from_slice(bytes).map_err(|error| {
        let (line, column) = (error.line(), error.column());
        format!("invalid credentials JSON at line {line}, column {column}")
    })
}

async fn fetch(url: Url) -> Result<Vec<u8>, String> {
    let text = |error: reqwest::Error| error.to_string();
    let client = reqwest::Client::builder().timeout(METADATA_TIMEOUT).no_proxy().build();
    let mut response = client.map_err(text)?.get(url).send().await.map_err(text)?;
    if !response.status().is_success() {
        return Err(format!("the metadata service returned HTTP {}", response.status().as_u16()));
    }
    read_at_most(&mut response, MAX_METADATA_BYTES).await.map_err(|error| error.to_string())
}
