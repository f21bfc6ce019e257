//! HTTP connections that notice when their server has gone, or has another address.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use reqwest::header::{HeaderName, HeaderValue};
use reqwest::{Client, ClientBuilder, Url};
use url::Host;

/// Idle connections are closed after this, before a server's usual keep-alive limit.
const POOL_IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Connections are made anew after this time. A busy one would never end by itself, nor notice that the
/// server has another address now.
const CONNECTION_AGE: Duration = Duration::from_secs(120);

type Settings = Arc<dyn Fn(ClientBuilder) -> ClientBuilder + Send + Sync>;

/// An HTTP client that is replaced when it has reached its age. HTTP/1.1 only: there a request that gets no
/// answer ends its connection, while one of HTTP/2 goes on to be used. Cheap to clone; clones share the connections.
#[derive(Clone)]
pub struct Connections {
    current: Arc<Mutex<(Client, Instant)>>,
    max_age: Duration,
    /// Whether the server is on this machine, where no proxy leads.
    is_local: bool,
    settings: Settings,
}

impl fmt::Debug for Connections {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connections").field("is_local", &self.is_local).finish_non_exhaustive()
    }
}

impl Connections {
    /// To the server of `url`, with `settings` besides the usual ones.
    ///
    /// # Errors
    /// The TLS library could not be initialised.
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
                "requests go by the environment's proxy, unless no_proxy names the server"
            );
        }
        Self::with(CONNECTION_AGE, is_local, Arc::new(settings))
    }

    /// Others to the same server.
    pub fn anew(&self) -> Self {
        let settings = self.settings.clone();
        Self::with(self.max_age, self.is_local, settings).expect("they could be made before")
    }

    fn with(max_age: Duration, is_local: bool, settings: Settings) -> reqwest::Result<Self> {
        let current = Arc::new(Mutex::new((client(is_local, &settings)?, Instant::now())));
        Ok(Self { current, max_age, is_local, settings })
    }

    /// The client of the moment. What is under way on an older one comes to its end.
    pub fn client(&self) -> Client {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        if current.1.elapsed() >= self.max_age
            && let Ok(client) = client(self.is_local, &self.settings)
        {
            *current = (client, Instant::now());
        }
        current.0.clone()
    }
}

/// Elsewhere than on this machine the environment's proxy is used, as curl does: `https_proxy`, `http_proxy`, but for
/// `no_proxy`.
fn client(is_local: bool, settings: &Settings) -> reqwest::Result<Client> {
    let builder = if is_local { Client::builder().no_proxy() } else { Client::builder() };
    // Another crate may have switched on more of reqwest.
    let builder = builder
        .use_rustls_tls()
        .http1_only()
        .pool_idle_timeout(POOL_IDLE_TIMEOUT)
        .tcp_nodelay(true)
        .redirect(reqwest::redirect::Policy::none());
    settings(builder).build()
}

/// The environment's proxy, without what stands there to log in with.
fn proxy(url: &Url) -> Option<String> {
    let of_scheme = format!("{}_proxy", url.scheme());
    let names =
        [of_scheme.to_uppercase(), of_scheme, "ALL_PROXY".to_owned(), "all_proxy".to_owned()];
    let value =
        names.iter().find_map(|name| std::env::var(name).ok().filter(|value| !value.is_empty()))?;
    Some(value.rsplit(['@', '/']).find(|part| !part.is_empty())?.to_owned())
}

/// The address of a URL's server, if it is one of this machine's own. Other names than `localhost` are not looked up: that can take
/// long, and a proxy may be the only one who can.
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

/// A header of the configuration, which no log shows.
///
/// # Errors
/// It cannot be one; the text begins with `headers: `, and is without the value.
pub fn secret_header(name: &str, value: &str) -> Result<(HeaderName, HeaderValue), String> {
    let known = HeaderName::from_bytes(name.as_bytes())
        .map_err(|_| format!("headers: {name:?} is no header's name"))?;
    let mut value = HeaderValue::from_str(value)
        .map_err(|_| format!("headers: the value of {name} cannot stand in a header"))?;
    value.set_sensitive(true);
    Ok((known, value))
}

/// A body was not read to its end.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// It has more bytes than this.
    #[error("it is longer than {0} bytes")]
    TooLong(usize),
    /// The connection failed.
    #[error(transparent)]
    Transport(#[from] reqwest::Error),
}

/// Reads a body of at most `max_bytes`, so that no server can fill the memory.
///
/// # Errors
/// It is longer, or the connection failed.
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

/// An error with what led to it: reqwest's own text leaves out what the operating system said.
pub fn with_causes(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |error| error.source());
    causes.fold(error.to_string(), |all, cause| format!("{all}: {cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    #[test]
    fn this_machine_is_known_by_its_address_or_name() {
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
    async fn connections_are_made_anew_when_they_are_old() {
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
                            let answer = b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n";
                            stream.write_all(answer).await.unwrap();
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
