//! Sends a message to an HTTP target and classifies the response.

use std::cmp::Reverse;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use chrono::{DateTime, Utc};
use hmac::{Hmac, Mac};
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderValue, RETRY_AFTER};
use reqwest::{Certificate, Client, ClientBuilder, Method, StatusCode, Url};
use sha2::Sha256;

use super::message::{Outcome, Outgoing};
use crate::support::http::{Connections, with_causes};

const MAX_RESPONSE_BYTES: usize = 4 << 10;
/// How much of an error response is stored for operators.
const EXCERPT_CHARS: usize = 500;
/// Shorter values are not redacted, because they would match inside ordinary words.
const MIN_SECRET_BYTES: usize = 4;
const MAX_RETRY_AFTER: Duration = Duration::from_secs(3_600);

/// An HTTP target.
#[derive(Clone)]
pub struct HttpPlace {
    /// May contain a secret, so only the origin is displayed.
    pub url: Url,
    /// POST, PUT or PATCH.
    pub method: Method,
    /// Additional request headers from the configuration.
    pub headers: HeaderMap,
    /// Every key signs each request, which allows key rotation.
    pub signing_keys: Vec<SigningKey>,
    /// Root certificates to trust in addition to the default ones.
    pub authority: Vec<Certificate>,
}

impl std::fmt::Display for HttpPlace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.url.origin().ascii_serialization())
    }
}

impl std::fmt::Debug for HttpPlace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "HttpPlace({self})")
    }
}

/// A Standard Webhooks signing secret (`whsec_…`).
#[derive(Clone)]
pub struct SigningKey(Vec<u8>);

impl SigningKey {
    /// Returns `None` unless the secret has the format and length that Standard Webhooks requires.
    pub fn parse(text: &str) -> Option<Self> {
        let bytes = BASE64_STANDARD.decode(text.trim().strip_prefix("whsec_")?).ok()?;
        (24..=64).contains(&bytes.len()).then_some(Self(bytes))
    }

    /// Computes the `webhook-signature` header as specified by Standard Webhooks 1.0.
    fn sign(&self, id: &str, timestamp: i64, body: &str) -> String {
        let mut mac =
            Hmac::<Sha256>::new_from_slice(&self.0).expect("HMAC takes keys of any length");
        mac.update(format!("{id}.{timestamp}.{body}").as_bytes());
        format!("v1,{}", BASE64_STANDARD.encode(mac.finalize().into_bytes()))
    }
}

impl HttpPlace {
    /// Creates a connection pool with this request timeout. Fails if TLS cannot be initialized.
    pub fn connections(&self, timeout: Duration) -> reqwest::Result<Connections> {
        let authority = self.authority.clone();
        Connections::new(&self.url, move |builder| {
            let certificates = authority.iter().cloned();
            let builder = certificates.fold(builder, ClientBuilder::add_root_certificate);
            builder.connect_timeout(timeout).timeout(timeout)
        })
    }

    /// Checks connectivity with an OPTIONS request, which has no side effects. Any response counts
    /// as success.
    pub async fn reach(&self, client: &Client) -> Result<(), String> {
        let request = client.request(Method::OPTIONS, self.url.origin().ascii_serialization());
        match request.send().await {
            Ok(_) => Ok(()),
            Err(error) => {
                Err(format!("{self} cannot be reached: {}", with_causes(&error.without_url())))
            }
        }
    }

    pub async fn send(&self, client: &Client, message: &Outgoing) -> Outcome {
        let id = message.id();
        let now = Utc::now();
        let mut request = client
            .request(self.method.clone(), self.url.clone())
            .header(CONTENT_TYPE, HeaderValue::from_static("application/json"))
            .header("idempotency-key", &id)
            .header("webhook-id", &id)
            .header("webhook-timestamp", now.timestamp())
            .headers(self.headers.clone());
        if let Ok(event_type) = HeaderValue::from_str(&message.emission.event_type) {
            request = request.header("event-type", event_type);
        }
        if let Some(traceparent) = message.traceparent {
            request = request.header("traceparent", traceparent.to_string());
        }
        if !self.signing_keys.is_empty() {
            let sign = |key: &SigningKey| key.sign(&id, now.timestamp(), &message.emission.payload);
            let signatures: Vec<String> = self.signing_keys.iter().map(sign).collect();
            request = request.header("webhook-signature", signatures.join(" "));
        }
        match request.body(message.emission.payload.clone()).send().await {
            Ok(response) => self.read(response, now).await,
            Err(error) => {
                let reason = format!("{self}: {}", with_causes(&error.without_url()));
                Outcome::Transient { reason, wait: Duration::ZERO, is_target_wide: true }
            }
        }
    }

    async fn read(&self, mut response: reqwest::Response, now: DateTime<Utc>) -> Outcome {
        let status = response.status();
        let wait = response.headers().get(RETRY_AFTER).and_then(|wait| retry_after(wait, now));
        let mut excerpt = Vec::new();
        while excerpt.len() < MAX_RESPONSE_BYTES
            && let Ok(Some(chunk)) = response.chunk().await
        {
            let remaining = MAX_RESPONSE_BYTES - excerpt.len();
            excerpt.extend_from_slice(&chunk[..chunk.len().min(remaining)]);
        }
        // The body is read even on success, so that the connection can be reused.
        if status.is_success() {
            return Outcome::Sent;
        }
        // Redact before truncating, or part of a secret could remain at the end.
        let excerpt = self.redact(&String::from_utf8_lossy(&excerpt));
        let excerpt: String = excerpt.chars().take(EXCERPT_CHARS).collect();
        let reason = format!("{self} responded with {status}: {excerpt}");
        outcome(status, reason, wait.unwrap_or_default())
    }

    /// Redacts header values and URL components, which a target may echo in its response.
    fn redact(&self, text: &str) -> String {
        let values = self.headers.values().filter_map(|value| value.to_str().ok());
        // A secret may be one word of a header value, as in `Bearer SECRET`.
        let mut secrets: Vec<String> =
            values.flat_map(str::split_whitespace).map(str::to_owned).collect();
        let decode = |text: &str| {
            let mut pairs = url::form_urlencoded::parse(text.as_bytes());
            pairs.next().map(|(name, _)| name.into_owned()).unwrap_or_default()
        };
        // Credentials in a URL are not form-encoded, so `+` and `&` are literal.
        let login = |text: &str| decode(&text.replace('+', "%2B").replace('&', "%26"));
        let (user, password) = (self.url.username(), self.url.password().unwrap_or_default());
        secrets.push(BASE64_STANDARD.encode(format!("{}:{}", login(user), login(password))));
        secrets.extend([login(user), login(password), user.to_owned()]);
        let query = self.url.query().unwrap_or_default();
        let values =
            query.split('&').filter_map(|pair| pair.split_once('=')).map(|(_, value)| value);
        for part in values.chain([password, query]).chain(self.url.path().split('/')) {
            secrets.extend([part.to_owned(), decode(part)]);
        }
        secrets.retain(|secret| secret.len() >= MIN_SECRET_BYTES);
        // Longest first, because one secret may contain another.
        secrets.sort_by_key(|secret| Reverse(secret.len()));
        // JSON may escape a slash with a backslash.
        secrets
            .iter()
            .fold(text.trim().replace("\\/", "/"), |text, secret| text.replace(secret, "…"))
    }
}

/// Classifies an error response. 401, 403, 404, 405 and 407 indicate a misconfigured target rather
/// than a bad message, so the message is retried.
fn outcome(status: StatusCode, reason: String, wait: Duration) -> Outcome {
    match status.as_u16() {
        409 => Outcome::Transient { reason, wait, is_target_wide: false },
        410 => Outcome::Gone(reason),
        401 | 403 | 404 | 405 | 407 | 408 | 425 | 429 | 500.. => {
            Outcome::Transient { reason, wait, is_target_wide: true }
        }
        // Includes redirects, which would send the message to a URL that was not configured.
        _ => Outcome::Permanent(reason),
    }
}

fn retry_after(value: &HeaderValue, now: DateTime<Utc>) -> Option<Duration> {
    let text = value.to_str().ok()?;
    let wait = match text.parse() {
        Ok(seconds) => Duration::from_secs(seconds),
        Err(_) => (DateTime::parse_from_rfc2822(text).ok()?.to_utc() - now).to_std().ok()?,
    };
    Some(wait.min(MAX_RETRY_AFTER))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Uses the example from the Standard Webhooks 1.0 specification.
    #[test]
    fn signature_matches_standard_webhooks() {
        let key = SigningKey::parse("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").unwrap();
        let signature =
            key.sign("msg_p5jXN8AQM9LWM0D4loKWxJek", 1_614_265_330, "{\"test\": 2432232314}");
        assert_eq!(signature, "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
        assert!(SigningKey::parse("whsec_MfKQ").is_none(), "too short");
        assert!(SigningKey::parse("MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").is_none(), "no prefix");
    }

    #[test]
    fn status_codes_are_classified() {
        let name = |status: u16| {
            let status = StatusCode::from_u16(status).unwrap();
            match outcome(status, String::new(), Duration::ZERO) {
                Outcome::Sent => "sent",
                Outcome::Transient { is_target_wide: true, .. } => "target failure",
                Outcome::Transient { .. } => "transient",
                Outcome::Permanent(_) => "permanent",
                Outcome::Gone(_) => "gone",
            }
        };
        for (statuses, meaning) in [
            (&[409][..], "transient"),
            (&[401, 403, 404, 405, 408, 425, 429, 500, 502, 503, 504], "target failure"),
            (&[400, 402, 413, 415, 422, 301, 302, 307], "permanent"),
            (&[410], "gone"),
        ] {
            statuses.iter().for_each(|status| assert_eq!(name(*status), meaning, "{status}"));
        }
    }

    #[test]
    fn secrets_in_a_response_are_redacted() {
        let mut headers = HeaderMap::new();
        headers.insert("authorization", HeaderValue::from_static("Bearer hunter2"));
        headers.insert("x-tenant", HeaderValue::from_static("hunt"));
        headers.insert("x-key", HeaderValue::from_static("ApiKey 77665544"));
        headers.insert("x-proxy", HeaderValue::from_static("YWI/Y2Q="));
        let target = HttpPlace {
            url: Url::parse("http://me:pass1234@h/hook/T0PSECRET?key=abcdef").unwrap(),
            method: Method::POST,
            headers,
            signing_keys: Vec::new(),
            authority: Vec::new(),
        };
        let body =
            "Cannot POST /hook/T0PSECRET?key=abcdef, hunter2, pass1234, Basic bWU6cGFzczEyMzQ=";
        assert_eq!(target.redact(body), "Cannot POST /…/…?…, …, …, Basic …");
        let url = Url::parse("http://sk_live:a+b&c%40d@h/").unwrap();
        let login = HttpPlace { url, ..target.clone() };
        let body = "sk_live, a+b&c@d, Basic c2tfbGl2ZTphK2ImY0Bk";
        assert_eq!(login.redact(body), "…, …, Basic …");
        assert_eq!(target.redact("no key abcdef, nor 77665544"), "no key …, nor …");
        assert_eq!(target.redact(r#"{"auth":"Basic YWI\/Y2Q="}"#), r#"{"auth":"Basic …"}"#);
    }

    #[test]
    fn retry_after_is_parsed_and_capped() {
        let now = DateTime::parse_from_rfc3339("2026-01-01T00:00:00Z").unwrap().to_utc();
        let wait = |text: &'static str| retry_after(&HeaderValue::from_static(text), now);
        assert_eq!(wait("7"), Some(Duration::from_secs(7)));
        assert_eq!(wait("Thu, 01 Jan 2026 00:00:09 GMT"), Some(Duration::from_secs(9)));
        assert_eq!(wait("99999999"), Some(MAX_RETRY_AFTER));
        assert_eq!(wait("soon"), None);
        assert_eq!(wait("Wed, 31 Dec 2025 00:00:00 GMT"), None, "the past");
    }
}
