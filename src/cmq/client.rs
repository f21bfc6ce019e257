//! The HTTP client. Each CMQ action is one method, sent as a signed POST request.

use std::net::SocketAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use reqwest::header::{CONTENT_TYPE, DATE, HeaderValue};
use reqwest::{ClientBuilder, Url};
use serde::Deserialize;

use super::protocol::{DEFAULT_PATH, MAX_BATCH_MESSAGES, MAX_MESSAGE_BYTES};
use super::response::{self, Parsed, ResponseError, excerpt};
use super::signature::{self, SignatureMethod, Target};
use super::{
    CmqError, CredentialProvider, Credentials, DeleteFailure, ErrorClass, Message, Parameters,
};
use crate::support::http::{Connections, ReadError, loopback, read_at_most, with_causes};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Default request timeout, added to the long-poll wait time.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Response size limit: a full batch of the largest bodies, doubled for escaping, plus 1 MiB.
const MAX_RESPONSE_BYTES: usize = 2 * MAX_BATCH_MESSAGES * MAX_MESSAGE_BYTES + (1 << 20);

/// A CMQ endpoint: scheme, host and path.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Endpoint {
    url: Url,
    host: String,
}

#[derive(Debug, thiserror::Error)]
#[error("{url:?} is not a valid endpoint: {reason}; example: http://127.0.0.1:19324")]
pub struct EndpointError {
    url: String,
    reason: String,
}

impl Endpoint {
    /// Parses an `http://` or `https://` URL. The default path is `/v2/index.php`.
    pub fn parse(text: &str) -> Result<Self, EndpointError> {
        let refuse = |reason: &str| EndpointError { url: text.into(), reason: reason.into() };
        let mut url = Url::parse(text).map_err(|error| refuse(&error.to_string()))?;
        if !matches!(url.scheme(), "http" | "https") {
            return Err(refuse("the scheme must be http or https"));
        }
        if !url.username().is_empty() || url.password().is_some() {
            return Err(EndpointError {
                url: "…".into(),
                reason: "the URL must not contain a user or password".into(),
            });
        }
        if url.query().is_some() || url.fragment().is_some() {
            return Err(refuse("the URL must not contain a query or fragment"));
        }
        let host = url.host_str().ok_or_else(|| refuse("the URL has no host"))?;
        if let Some(region) = region_of_retired(host) {
            return Err(refuse(&format!(
                "this host belongs to the retired CMQ service; use \
                 https://cmq-{region}.public.tencenttdmq.com or, inside Tencent Cloud, \
                 http://{region}.mqadapter.cmq.tencentyun.com"
            )));
        }
        let host = match url.port() {
            Some(port) => format!("{host}:{port}"),
            None => host.to_owned(),
        };
        if url.path() == "/" {
            url.set_path(DEFAULT_PATH);
        }
        Ok(Self { url, host })
    }

    pub fn loopback(&self) -> Option<SocketAddr> {
        loopback(&self.url)
    }

    fn target(&self) -> Target<'_> {
        Target { method: "POST", host: &self.host, path: self.url.path() }
    }
}

/// Extracts `gz` from `cmq-queue-gz.api.qcloud.com`.
fn region_of_retired(host: &str) -> Option<&str> {
    let name = host.strip_suffix(".api.qcloud.com").or(host.strip_suffix(".api.tencentyun.com"))?;
    name.strip_prefix("cmq-queue-").or(name.strip_prefix("cmq-topic-"))
}

impl TryFrom<String> for Endpoint {
    type Error = EndpointError;

    fn try_from(text: String) -> Result<Self, EndpointError> {
        Self::parse(&text)
    }
}

impl std::fmt::Display for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.url.fmt(f)
    }
}

/// A client of one endpoint. Cheap to clone; clones share their connections.
#[derive(Debug, Clone)]
pub struct Client {
    connections: Connections,
    endpoint: Endpoint,
    credentials: CredentialProvider,
    timeout: Duration,
}

impl Client {
    /// Fails if the TLS library cannot be initialized.
    pub fn new(endpoint: Endpoint, credentials: CredentialProvider) -> Result<Self, CmqError> {
        let settings = |builder: ClientBuilder| builder.connect_timeout(CONNECT_TIMEOUT);
        let connections =
            Connections::new(&endpoint.url, settings).map_err(|error| CmqError::Transport {
                action: "(set up HTTP)",
                endpoint: endpoint.to_string(),
                reason: with_causes(&error),
            })?;
        Ok(Self { connections, endpoint, credentials, timeout: REQUEST_TIMEOUT })
    }

    /// Sets the request timeout, which is added to the long-poll wait time.
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Clones the client with a separate connection pool. A connection is driven by the thread that
    /// opened it, so a shared connection would hang if that thread blocked.
    pub fn with_own_connections(&self) -> Self {
        Self { connections: self.connections.separate_pool(), ..self.clone() }
    }

    /// SendMessage: returns the message id.
    pub async fn send_message(
        &self,
        queue: &str,
        body: &str,
        delay_seconds: u32,
    ) -> Result<String, CmqError> {
        let mut parameters = queue_parameters(queue);
        parameters.push("msgBody", body);
        parameters.push("delaySeconds", delay_seconds.to_string());
        self.call("SendMessage", parameters, 0, response::sent).await
    }

    /// BatchSendMessage, 16 bodies at most: returns the message ids in the bodies' order.
    pub async fn batch_send_message(
        &self,
        queue: &str,
        bodies: &[impl AsRef<[u8]>],
        delay_seconds: u32,
    ) -> Result<Vec<String>, CmqError> {
        let mut parameters = queue_parameters(queue);
        parameters.push_array("msgBody", bodies);
        parameters.push("delaySeconds", delay_seconds.to_string());
        self.call("BatchSendMessage", parameters, 0, response::sent_list).await
    }

    /// ReceiveMessage: `None` if no message arrives within `polling_wait_seconds` (0 to 30).
    #[cfg(feature = "internals")]
    pub async fn receive_message(
        &self,
        queue: &str,
        polling_wait_seconds: u32,
    ) -> Result<Option<Message>, CmqError> {
        let mut parameters = queue_parameters(queue);
        parameters.push("pollingWaitSeconds", polling_wait_seconds.to_string());
        let read = response::received;
        let (message, at) =
            self.call_dated("ReceiveMessage", parameters, polling_wait_seconds, read).await?;
        Ok(message.map(|message| Message { received_at: at, ..message }))
    }

    /// BatchReceiveMessage: waits up to `polling_wait_seconds` (0 to 30) for up to `limit` (1 to
    /// 16) messages.
    pub async fn batch_receive_message(
        &self,
        queue: &str,
        limit: usize,
        polling_wait_seconds: u32,
    ) -> Result<Vec<Message>, CmqError> {
        let mut parameters = queue_parameters(queue);
        parameters.push("numOfMsg", limit.to_string());
        parameters.push("pollingWaitSeconds", polling_wait_seconds.to_string());
        let read = response::received_list;
        let (mut messages, at) =
            self.call_dated("BatchReceiveMessage", parameters, polling_wait_seconds, read).await?;
        messages.iter_mut().for_each(|message| message.received_at = at);
        Ok(messages)
    }

    #[cfg(feature = "internals")]
    pub async fn delete_message(&self, queue: &str, receipt_handle: &str) -> Result<(), CmqError> {
        let mut parameters = queue_parameters(queue);
        parameters.push("receiptHandle", receipt_handle);
        self.call("DeleteMessage", parameters, 0, response::done).await
    }

    /// BatchDeleteMessage, 16 handles at most: returns the handles that could not be deleted, each
    /// with its reason.
    pub async fn batch_delete_message(
        &self,
        queue: &str,
        receipt_handles: &[&str],
    ) -> Result<Vec<DeleteFailure>, CmqError> {
        let mut parameters = queue_parameters(queue);
        parameters.push_array("receiptHandle", receipt_handles.iter().copied());
        self.call("BatchDeleteMessage", parameters, 0, response::deleted_list).await
    }

    /// BatchPublishMessage, 16 bodies at most: returns the message ids in the bodies' order.
    pub async fn batch_publish_message(
        &self,
        topic: &str,
        bodies: &[&str],
    ) -> Result<Vec<String>, CmqError> {
        let mut parameters = Parameters::default();
        parameters.push("topicName", topic);
        parameters.push_array("msgBody", bodies);
        self.call("BatchPublishMessage", parameters, 0, response::sent_list).await
    }

    /// QueryQueueRoute: the addresses that serve the queue. Has no side effects, so it is also used
    /// to check the queue name and the credentials.
    pub async fn query_queue_route(&self, queue: &str) -> Result<Vec<String>, CmqError> {
        self.call("QueryQueueRoute", queue_parameters(queue), 0, response::route).await
    }

    /// QueryTopicRoute: like [`Self::query_queue_route`], for a topic.
    pub async fn query_topic_route(&self, topic: &str) -> Result<Vec<String>, CmqError> {
        let mut parameters = Parameters::default();
        parameters.push("topicName", topic);
        self.call("QueryTopicRoute", parameters, 0, response::route).await
    }

    async fn call<T>(
        &self,
        action: &'static str,
        parameters: Parameters,
        polling_wait_seconds: u32,
        read: impl FnOnce(&[u8]) -> Parsed<T>,
    ) -> Result<T, CmqError> {
        Ok(self.call_dated(action, parameters, polling_wait_seconds, read).await?.0)
    }

    /// Sends a signed request. Returns the result and the server's time in Unix seconds.
    /// Reports refused credentials to the provider, which then reloads them.
    async fn call_dated<T>(
        &self,
        action: &'static str,
        parameters: Parameters,
        polling_wait_seconds: u32,
        read: impl FnOnce(&[u8]) -> Parsed<T>,
    ) -> Result<(T, i64), CmqError> {
        let credentials = self.credentials.get().await;
        let body = self.exchange(action, parameters, polling_wait_seconds, &credentials).await;
        let result = body.and_then(|(body, at)| {
            let result = read(&body).map_err(|error| match error {
                ResponseError::Invalid(reason) => self.invalid_response(action, reason),
                ResponseError::Refused { code, message, request_id } => {
                    CmqError::Api { action, code, message, request_id }
                }
            });
            Ok((result?, at))
        });
        result.inspect_err(|error| {
            if matches!(error.class(), ErrorClass::Authentication | ErrorClass::NotPermitted) {
                self.credentials.refused(&credentials);
            }
        })
    }

    async fn exchange(
        &self,
        action: &'static str,
        parameters: Parameters,
        polling_wait_seconds: u32,
        credentials: &Credentials,
    ) -> Result<(Vec<u8>, i64), CmqError> {
        let wait = Duration::from_secs(u64::from(polling_wait_seconds));
        let mut response = self
            .connections
            .client()
            .post(self.endpoint.url.clone())
            .header(CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded"))
            .body(self.signed(action, parameters, credentials).to_urlencoded())
            .timeout(wait + self.timeout)
            .send()
            .await
            .map_err(|error| self.transport(action, &error))?;
        let status = response.status().as_u16();
        let date = response.headers().get(DATE).and_then(|date| seconds(date.to_str().ok()?));
        let body =
            read_at_most(&mut response, MAX_RESPONSE_BYTES).await.map_err(|error| match error {
                ReadError::TooLong(_) => self.invalid_response(action, error.to_string()),
                ReadError::Transport(error) => self.transport(action, &error),
            })?;
        if status != 200 {
            let endpoint = self.endpoint.to_string();
            return Err(CmqError::Http { action, endpoint, status, excerpt: excerpt(&body) });
        }
        Ok((body, date.unwrap_or_else(|| chrono::Utc::now().timestamp())))
    }

    fn signed(
        &self,
        action: &'static str,
        parameters: Parameters,
        credentials: &Credentials,
    ) -> Parameters {
        let timestamp = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let mut signed = Parameters::for_action(action);
        signed.push("Timestamp", timestamp.to_string());
        signed.push("Nonce", rand::random_range(1..i64::MAX).to_string());
        signed.push("SecretId", &credentials.secret_id);
        signed.push("SignatureMethod", SignatureMethod::HmacSha256.wire_name());
        signed.push("RequestClient", concat!("hapax/", env!("CARGO_PKG_VERSION")));
        if let Some(token) = credentials.token() {
            signed.push("Token", token);
        }
        signed.extend(parameters);
        let target = self.endpoint.target();
        let signature =
            signature::sign(target, &signed, SignatureMethod::HmacSha256, credentials.secret_key());
        signed.push("Signature", signature);
        signed
    }

    fn invalid_response(&self, action: &'static str, reason: String) -> CmqError {
        CmqError::BadAnswer { action, endpoint: self.endpoint.to_string(), reason }
    }

    fn transport(&self, action: &'static str, error: &reqwest::Error) -> CmqError {
        let reason = with_causes(error);
        CmqError::Transport { action, endpoint: self.endpoint.to_string(), reason }
    }
}

fn seconds(date: &str) -> Option<i64> {
    Some(chrono::DateTime::parse_from_rfc2822(date).ok()?.timestamp())
}

fn queue_parameters(queue: &str) -> Parameters {
    let mut parameters = Parameters::default();
    parameters.push("queueName", queue);
    parameters
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_without_a_path_gets_the_documented_one() {
        for (text, shown, host) in [
            ("http://127.0.0.1:19324", "http://127.0.0.1:19324/v2/index.php", "127.0.0.1:19324"),
            ("https://cmq.example/", "https://cmq.example/v2/index.php", "cmq.example"),
            ("https://cmq.example:443/x", "https://cmq.example/x", "cmq.example"),
        ] {
            let endpoint = Endpoint::parse(text).unwrap();
            assert_eq!((endpoint.to_string().as_str(), endpoint.host.as_str()), (shown, host));
        }
    }

    #[test]
    fn a_retired_host_is_refused_with_its_replacement() {
        for text in
            ["https://cmq-queue-gz.api.qcloud.com", "http://cmq-topic-gz.api.tencentyun.com/"]
        {
            let refused = Endpoint::parse(text).unwrap_err().to_string();
            assert!(refused.contains("https://cmq-gz.public.tencenttdmq.com"), "{refused}");
        }
    }

    #[test]
    fn an_unusable_endpoint_is_refused_and_shows_no_password() {
        for text in ["", "127.0.0.1:19324", "ftp://h", "http://h/?a=b", "http://h/#f"] {
            assert!(Endpoint::parse(text).is_err(), "{text}");
        }
        let error = Endpoint::parse("http://user:hunter2@h").unwrap_err().to_string();
        assert!(!error.contains("hunter2"), "{error}");
    }
}
