//! HTTP connection pools that recover from dead servers and DNS changes.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use reqwest::header::{HeaderName, HeaderValue};
use reqwest::{Client, ClientBuilder, Url};
use url::Host;

use crate::support::sync::lock;

/// Shorter than the usual server keep-alive timeout.
const POOL_IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Connections are replaced at this age, so that busy connections also pick up DNS changes.
const MAX_CONNECTION_AGE: Duration = Duration::from_secs(120);

type Settings = Arc<dyn Fn(ClientBuilder) -> ClientBuilder + Send + Sync>;

/// An HTTP client that is replaced periodically. Clones share the connections.
///
/// Uses only HTTP/1.1, where a timeout closes the connection. HTTP/2 would keep using a dead one.
#[derive(Clone)]
pub struct Connections {
    current: Arc<Mutex<(Client, Instant)>>,
    max_age: Duration,
    /// Whether the server has a loopback address, which bypasses any proxy.
    is_local: bool,
    settings: Settings,
}

impl fmt::Debug for Connections {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connections").field("is_local", &self.is_local).finish_non_exhaustive()
    }
}

impl Connections {
    /// Creates a pool for the server of `url`, applying `settings` on top of the defaults. Fails if
    /// TLS cannot be initialized.
    pub fn new(
        url: &Url,
        settings: impl Fn(ClientBuilder) -> ClientBuilder + Send + Sync + 'static,
    ) -> reqwest::Result<Self> {
        let is_local = loopback(url).is_some();
        if let Some(proxy) = proxy(url).filter(|_| !is_local) {
            let server = url.host_str().unwrap_or_default();
            tracing::info!(
                server,
                proxy,
                "using the proxy from the environment, unless no_proxy lists this server"
            );
        }
        Self::with(MAX_CONNECTION_AGE, is_local, Arc::new(settings))
    }

    pub fn separate_pool(&self) -> Self {
        let settings = self.settings.clone();
        Self::with(self.max_age, self.is_local, settings)
            .expect("the settings already built a client")
    }

    fn with(max_age: Duration, is_local: bool, settings: Settings) -> reqwest::Result<Self> {
        let current = Arc::new(Mutex::new((client(is_local, &settings)?, Instant::now())));
        Ok(Self { current, max_age, is_local, settings })
    }

    /// Returns the current client. In-flight requests on a replaced client run to completion.
    pub fn client(&self) -> Client {
        let mut current = lock(&self.current);
        if current.1.elapsed() >= self.max_age
            && let Ok(client) = client(self.is_local, &self.settings)
        {
            *current = (client, Instant::now());
        }
        current.0.clone()
    }
}

/// Like curl, honors `https_proxy`, `http_proxy` and `no_proxy` for remote servers.
fn client(is_local: bool, settings: &Settings) -> reqwest::Result<Client> {
    let builder = if is_local { Client::builder().no_proxy() } else { Client::builder() };
    // Be explicit, because another crate may have enabled more reqwest features.
    let builder = builder
        .use_rustls_tls()
        .http1_only()
        .pool_idle_timeout(POOL_IDLE_TIMEOUT)
        .tcp_nodelay(true)
        .redirect(reqwest::redirect::Policy::none());
    settings(builder).build()
}

/// The proxy from the environment, without its credentials.
fn proxy(url: &Url) -> Option<String> {
    let variable = format!("{}_proxy", url.scheme());
    let names = [variable.to_uppercase(), variable, "ALL_PROXY".to_owned(), "all_proxy".to_owned()];
    let value =
        names.iter().find_map(|name| std::env::var(name).ok().filter(|value| !value.is_empty()))?;
    Some(value.rsplit(['@', '/']).find(|part| !part.is_empty())?.to_owned())
}

/// Returns the URL's socket address if it is a loopback address. Does no DNS lookup, which can be
/// slow or may work only through a proxy.
pub fn loopback(url: &Url) -> Option<SocketAddr> {
    let ip = match url.host()? {
        Host::Ipv4(ip) => ip.into(),
        Host::Ipv6(ip) => ip.into(),
        Host::Domain(name) => {
            let is_local = name == "localhost" || name.ends_with(".localhost");
            IpAddr::from(is_local.then_some(Ipv4Addr::LOCALHOST)?)
        }
    };
    ip.is_loopback().then_some(SocketAddr::new(ip, url.port_or_known_default()?))
}

/// Parses a configured header and marks it as sensitive. An error message starts with `headers: `
/// and never contains the value.
pub fn secret_header(name: &str, value: &str) -> Result<(HeaderName, HeaderValue), String> {
    let header_name = HeaderName::from_bytes(name.as_bytes())
        .map_err(|_| format!("headers: {name:?} is not a valid header name"))?;
    let mut value = HeaderValue::from_str(value)
        .map_err(|_| format!("headers: the value of {name} contains invalid characters"))?;
    value.set_sensitive(true);
    Ok((header_name, value))
}

#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("the response body is longer than {0} bytes")]
    TooLong(usize),
    #[error(transparent)]
    Transport(#[from] reqwest::Error),
}

/// Reads a body of at most `max_bytes`, so that a server cannot exhaust memory.
pub async fn read_at_most(
    response: &mut reqwest::Response,
    max_bytes: usize,
) -> Result<Vec<u8>, ReadError> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        if body.len() + chunk.len() > max_bytes {
            return Err(ReadError::TooLong(max_bytes));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

/// Formats an error with its sources, because reqwest's message omits the operating system error.
pub fn with_causes(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |error| error.source());
    causes.fold(error.to_string(), |all, cause| format!("{all}: {cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    #[test]
    fn loopback_is_recognized_by_address_or_name() {
        for (url, expected) in [
            ("http://127.0.0.1:19324/x", Some("127.0.0.1:19324")),
            ("https://[::1]", Some("[::1]:443")),
            ("http://localhost", Some("127.0.0.1:80")),
            ("http://queue.localhost:1", Some("127.0.0.1:1")),
            ("http://10.0.0.1", None),
            ("http://localhost.example", None),
        ] {
            let address = loopback(&url.parse().unwrap()).map(|address| address.to_string());
            assert_eq!(address.as_deref(), expected, "{url}");
        }
    }

    #[tokio::test]
    async fn old_connections_are_replaced() {
        for (max_age, expected) in [(Duration::from_secs(60), 1), (Duration::ZERO, 3)] {
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            let url = format!("http://{}/", listener.local_addr().unwrap());
            let accepted = Arc::new(Mutex::new(0));
            let count = accepted.clone();
            tokio::spawn(async move {
                while let Ok((mut stream, _)) = listener.accept().await {
                    *count.lock().unwrap() += 1;
                    tokio::spawn(async move {
                        let mut request = [0; 4_096];
                        while stream.read(&mut request).await.is_ok_and(|bytes| bytes > 0) {
                            let response = b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n";
                            stream.write_all(response).await.unwrap();
                        }
                    });
                }
            });
            let connections =
                Connections::with(max_age, true, Arc::new(|builder| builder)).unwrap();
            for _ in 0..3 {
                connections.client().get(&url).send().await.unwrap().bytes().await.unwrap();
            }
            assert_eq!(*accepted.lock().unwrap(), expected, "{max_age:?}");
        }
    }
}
