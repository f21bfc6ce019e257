//! Messages to an HTTP URL: the request, and what its answer means.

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

/// Of an answer that refuses a message, so much is read, and so much is kept for a person.
const MAX_REFUSAL_BYTES: usize = 4 << 10;
const EXCERPT_CHARS: usize = 500;
/// What is shorter is no secret, and stands in many words.
const MIN_SECRET_BYTES: usize = 4;
/// Longest time that a target can ask to be left alone for.
const MAX_WAIT: Duration = Duration::from_secs(3_600);

/// An HTTP target.
#[derive(Clone)]
pub struct HttpPlace {
    /// It may hold a secret.
    pub url: Url,
    /// POST, PUT or PATCH.
    pub method: Method,
    /// Those of the configuration.
    pub headers: HeaderMap,
    /// Each signs; so a new one can be added before the old one goes.
    pub signing_keys: Vec<SigningKey>,
    /// Certificates that are trusted besides the usual ones.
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

/// A secret of Standard Webhooks (`whsec_…`).
#[derive(Clone)]
pub struct SigningKey(Vec<u8>);

impl SigningKey {
    /// Nothing if it is none. The length is what the specification of Standard Webhooks demands.
    pub fn parse(text: &str) -> Option<Self> {
        let bytes = BASE64_STANDARD.decode(text.trim().strip_prefix("whsec_")?).ok()?;
        (24..=64).contains(&bytes.len()).then_some(Self(bytes))
    }

    /// The header `webhook-signature`, as the specification of Standard Webhooks 1.0 has it.
    fn sign(&self, id: &str, timestamp: i64, body: &str) -> String {
        let mut mac =
            Hmac::<Sha256>::new_from_slice(&self.0).expect("HMAC takes keys of any length");
        mac.update(format!("{id}.{timestamp}.{body}").as_bytes());
        format!("v1,{}", BASE64_STANDARD.encode(mac.finalize().into_bytes()))
    }
}

impl HttpPlace {
    /// Connections to it, on which a request may take so long.
    ///
    /// # Errors
    /// The TLS library could not be initialised.
    pub fn connections(&self, timeout: Duration) -> reqwest::Result<Connections> {
        let authority = self.authority.clone();
        Connections::new(&self.url, move |builder| {
            let certificates = authority.iter().cloned();
            let builder = certificates.fold(builder, ClientBuilder::add_root_certificate);
            builder.connect_timeout(timeout).timeout(timeout)
        })
    }

    /// Asks for the server's options, which changes nothing there, on the way that messages take. Any answer will do.
    ///
    /// # Errors
    /// None came; the text says why.
    pub async fn reach(&self, client: &Client) -> Result<(), String> {
        let asked = client.request(Method::OPTIONS, self.url.origin().ascii_serialization());
        match asked.send().await {
            Ok(_) => Ok(()),
            Err(error) => {
                Err(format!("{self} cannot be reached: {}", with_causes(&error.without_url())))
            }
        }
    }

    /// Sends one message.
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
            Ok(answer) => self.read(answer, now).await,
            Err(error) => {
                let reason = format!("{self}: {}", with_causes(&error.without_url()));
                Outcome::Later { reason, wait: Duration::ZERO, is_of_target: true }
            }
        }
    }

    async fn read(&self, mut answer: reqwest::Response, now: DateTime<Utc>) -> Outcome {
        let status = answer.status();
        let wait = answer.headers().get(RETRY_AFTER).and_then(|wait| retry_after(wait, now));
        let mut excerpt = Vec::new();
        while excerpt.len() < MAX_REFUSAL_BYTES
            && let Ok(Some(chunk)) = answer.chunk().await
        {
            let room = MAX_REFUSAL_BYTES - excerpt.len();
            excerpt.extend_from_slice(&chunk[..chunk.len().min(room)]);
        }
        // After its answer was read, the connection serves the next message.
        if status.is_success() {
            return Outcome::Sent;
        }
        // Cut afterwards, or half a secret could stand at the end.
        let excerpt = self.without_secrets(&String::from_utf8_lossy(&excerpt));
        let excerpt: String = excerpt.chars().take(EXCERPT_CHARS).collect();
        let reason = format!("{self} answered {status}: {excerpt}");
        outcome(status, reason, wait.unwrap_or_default())
    }

    /// A target may answer with what it was sent: headers, and the URL's parts.
    fn without_secrets(&self, text: &str) -> String {
        let values = self.headers.values().filter_map(|value| value.to_str().ok());
        // `Bearer SECRET`, `ApiKey SECRET`
        let mut secrets: Vec<String> =
            values.flat_map(str::split_whitespace).map(str::to_owned).collect();
        let plain = |text: &str| {
            let mut pairs = url::form_urlencoded::parse(text.as_bytes());
            pairs.next().map(|(name, _)| name.into_owned()).unwrap_or_default()
        };
        // No form: a plus stands for itself.
        let login = |text: &str| plain(&text.replace('+', "%2B").replace('&', "%26"));
        let (user, password) = (self.url.username(), self.url.password().unwrap_or_default());
        secrets.push(BASE64_STANDARD.encode(format!("{}:{}", login(user), login(password))));
        secrets.extend([login(user), login(password), user.to_owned()]);
        let query = self.url.query().unwrap_or_default();
        let values =
            query.split('&').filter_map(|pair| pair.split_once('=')).map(|(_, value)| value);
        for part in values.chain([password, query]).chain(self.url.path().split('/')) {
            secrets.extend([part.to_owned(), plain(part)]);
        }
        secrets.retain(|secret| secret.len() >= MIN_SECRET_BYTES);
        // One may be a part of another, of which the rest would stay.
        secrets.sort_by_key(|secret| Reverse(secret.len()));
        // JSON may have a slash behind a backslash.
        secrets
            .iter()
            .fold(text.trim().replace("\\/", "/"), |text, secret| text.replace(secret, "…"))
    }
}

/// What an answer means for the message. 401, 403, 404, 405 and 407 speak of the target's settings, which a person mends, and
/// not of the message.
fn outcome(status: StatusCode, reason: String, wait: Duration) -> Outcome {
    match status.as_u16() {
        409 => Outcome::Later { reason, wait, is_of_target: false },
        410 => Outcome::Gone(reason),
        401 | 403 | 404 | 405 | 407 | 408 | 425 | 429 | 500.. => {
            Outcome::Later { reason, wait, is_of_target: true }
        }
        // A redirect leads where nobody said that the message may go.
        _ => Outcome::Never(reason),
    }
}

/// Seconds, or an HTTP date.
fn retry_after(value: &HeaderValue, now: DateTime<Utc>) -> Option<Duration> {
    let text = value.to_str().ok()?;
    let wait = match text.parse() {
        Ok(seconds) => Duration::from_secs(seconds),
        Err(_) => (DateTime::parse_from_rfc2822(text).ok()?.to_utc() - now).to_std().ok()?,
    };
    Some(wait.min(MAX_WAIT))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of the specification of Standard Webhooks 1.0.
    #[test]
    fn messages_are_signed_as_standard_webhooks_says() {
        let key = SigningKey::parse("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").unwrap();
        let signature =
            key.sign("msg_p5jXN8AQM9LWM0D4loKWxJek", 1_614_265_330, "{\"test\": 2432232314}");
        assert_eq!(signature, "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
        assert!(SigningKey::parse("whsec_MfKQ").is_none(), "too short");
        assert!(SigningKey::parse("MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").is_none(), "no prefix");
    }

    #[test]
    fn each_answer_has_its_meaning() {
        let name = |status: u16| {
            let status = StatusCode::from_u16(status).unwrap();
            match outcome(status, String::new(), Duration::ZERO) {
                Outcome::Sent => "sent",
                Outcome::Later { is_of_target: true, .. } => "the target's trouble",
                Outcome::Later { .. } => "later",
                Outcome::Never(_) => "never",
                Outcome::Gone(_) => "gone",
            }
        };
        for (statuses, meaning) in [
            (&[409][..], "later"),
            (&[401, 403, 404, 405, 408, 425, 429, 500, 502, 503, 504], "the target's trouble"),
            (&[400, 402, 413, 415, 422, 301, 302, 307], "never"),
            (&[410], "gone"),
        ] {
            statuses.iter().for_each(|status| assert_eq!(name(*status), meaning, "{status}"));
        }
    }

    #[test]
    fn an_answer_shows_no_secret() {
        let mut headers = HeaderMap::new();
        headers.insert("authorization", HeaderValue::from_static("Bearer hunter2"));
        headers.insert("x-tenant", HeaderValue::from_static("hunt"));
        headers.insert("x-key", HeaderValue::from_static("ApiKey 77665544"));
        headers.insert("x-proxy", HeaderValue::from_static("YWI/Y2Q="));
        let place = HttpPlace {
            url: Url::parse("http://me:pass1234@h/hook/T0PSECRET?key=abcdef").unwrap(),
            method: Method::POST,
            headers,
            signing_keys: Vec::new(),
            authority: Vec::new(),
        };
        let said =
            "Cannot POST /hook/T0PSECRET?key=abcdef, hunter2, pass1234, Basic bWU6cGFzczEyMzQ=";
        assert_eq!(place.without_secrets(said), "Cannot POST /…/…?…, …, …, Basic …");
        let url = Url::parse("http://sk_live:a+b&c%40d@h/").unwrap();
        let login = HttpPlace { url, ..place.clone() };
        let said = "sk_live, a+b&c@d, Basic c2tfbGl2ZTphK2ImY0Bk";
        assert_eq!(login.without_secrets(said), "…, …, Basic …");
        assert_eq!(place.without_secrets("no key abcdef, nor 77665544"), "no key …, nor …");
        assert_eq!(place.without_secrets(r#"{"auth":"Basic YWI\/Y2Q="}"#), r#"{"auth":"Basic …"}"#);
    }

    #[test]
    fn a_target_can_ask_for_a_pause() {
        let now = DateTime::parse_from_rfc3339("2026-01-01T00:00:00Z").unwrap().to_utc();
        let wait = |text: &'static str| retry_after(&HeaderValue::from_static(text), now);
        assert_eq!(wait("7"), Some(Duration::from_secs(7)));
        assert_eq!(wait("Thu, 01 Jan 2026 00:00:09 GMT"), Some(Duration::from_secs(9)));
        assert_eq!(wait("99999999"), Some(MAX_WAIT));
        assert_eq!(wait("soon"), None);
        assert_eq!(wait("Wed, 31 Dec 2025 00:00:00 GMT"), None, "the past");
    }
}
