//! Authentication by bearer token or session cookie, and CSRF protection.

use std::net::IpAddr;
use std::sync::Mutex;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use actix_web::HttpRequest;
use actix_web::http::header::{AUTHORIZATION, COOKIE, HOST};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use hmac::{Hmac, Mac};
use prometheus_client::metrics::counter::Counter;
use secrecy::{ExposeSecret, SecretString};
use sha2::Sha256;
use subtle::ConstantTimeEq;

use super::throttle::Throttle;
use crate::config::Admin;
use crate::support::sync::lock;

const SESSION_LIFETIME: Duration = Duration::from_secs(12 * 3_600);
/// Delays the response to an invalid token, to slow down guessing.
const FAILURE_DELAY: Duration = Duration::from_secs(1);
const COOKIE_NAME: &str = "hapax_session";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    Reader,
    /// Can also run operator actions.
    Operator,
}

/// A client with at least read access.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Principal {
    pub role: Role,
    /// The name entered at login.
    pub name: Option<String>,
    /// The CSRF token for forms. `None` for bearer clients: browsers never add a bearer token.
    pub csrf_token: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuthError {
    /// The request has neither a token nor a valid session.
    Missing,
    Invalid,
    /// The client address sent too many invalid tokens.
    Throttled,
}

/// Checks tokens and signs sessions. The signing key is random, so a restart ends all sessions.
pub struct Authenticator {
    reader: Option<SecretString>,
    operator: Option<SecretString>,
    key: [u8; 32],
    throttle: Mutex<Throttle>,
    failures: Counter,
}

impl Authenticator {
    pub fn new(config: &Admin, failures: Counter) -> Self {
        let (reader, operator) = (config.token.clone(), config.operator_token.clone());
        Self { reader, operator, key: rand::random(), throttle: Mutex::default(), failures }
    }

    pub fn has_operator(&self) -> bool {
        self.operator.is_some()
    }

    fn allows_anonymous(&self) -> bool {
        self.reader.is_none()
    }

    /// Prevents DNS rebinding. If reading needs no token, a site could otherwise point its own
    /// host name at this server and read the responses in a visitor's browser.
    pub fn allows_host(&self, request: &HttpRequest) -> bool {
        !self.allows_anonymous() || host_is_ip_or_localhost(request)
    }

    pub async fn authenticate(&self, request: &HttpRequest) -> Result<Principal, AuthError> {
        let given = request.headers().get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        let token = given.and_then(|value| value.split_once(' '));
        let token = token.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
        let token = token.map(|(_, token)| token.trim());
        let principal = |role| Principal { role, name: None, csrf_token: None };
        let result = match token.filter(|token| !token.is_empty()) {
            Some(token) => self.role(token, peer(request)).await.map(principal),
            None => session_cookie(request)
                .and_then(|value| self.verify_session(value, now()))
                .ok_or(AuthError::Missing),
        };
        result.or_else(|error| match error {
            // A scraper may send a token even though none is required.
            AuthError::Missing | AuthError::Invalid if self.allows_anonymous() => {
                Ok(principal(Role::Reader))
            }
            error => Err(error),
        })
    }

    /// Returns the role that `token` grants. An invalid token fails after a delay.
    pub async fn role(&self, token: &str, peer: Option<IpAddr>) -> Result<Role, AuthError> {
        if self.reader.is_none() && self.operator.is_none() {
            return Err(AuthError::Invalid);
        }
        let result = self.verify(token, peer);
        if result == Err(AuthError::Invalid) {
            self.failures.inc();
            tokio::time::sleep(FAILURE_DELAY).await;
        }
        result
    }

    fn verify(&self, token: &str, peer: Option<IpAddr>) -> Result<Role, AuthError> {
        let matches = |secret: &Option<SecretString>| {
            let secret = secret.as_ref().map_or("", ExposeSecret::expose_secret);
            // An empty secret counts as unset.
            !secret.is_empty() && constant_time_eq(token, secret)
        };
        let mut throttle = lock(&self.throttle);
        // Reject even a correct token, or a blocked address could keep guessing.
        if throttle.is_blocked(peer) {
            return Err(AuthError::Throttled);
        }
        match (matches(&self.operator), matches(&self.reader)) {
            (true, _) => Ok(Role::Operator),
            (_, true) => Ok(Role::Reader),
            _ => {
                throttle.record_failure(peer);
                Err(AuthError::Invalid)
            }
        }
    }

    fn session(&self, role: Role, name: &str) -> String {
        let expires_at = now() + SESSION_LIFETIME.as_secs();
        let role = if role == Role::Operator { "o" } else { "r" };
        let text = format!("{role}.{expires_at}.{}", BASE64_URL_SAFE_NO_PAD.encode(name));
        format!("{text}.{}", self.sign("session", &text))
    }

    pub fn begin_session(&self, role: Role, name: &str) -> String {
        let session = self.session(role, name);
        format!("{COOKIE_NAME}={session}; Path=/; HttpOnly; SameSite=Strict")
    }

    pub fn end_session() -> String {
        format!("{COOKIE_NAME}=; Path=/; HttpOnly; SameSite=Strict; Max-Age=0")
    }

    fn verify_session(&self, value: &str, now: u64) -> Option<Principal> {
        let (text, signature) = value.rsplit_once('.')?;
        if !constant_time_eq(signature, &self.sign("session", text)) {
            return None;
        }
        let mut parts = text.split('.');
        let role = if parts.next()? == "o" { Role::Operator } else { Role::Reader };
        if parts.next()?.parse::<u64>().ok()? < now {
            return None;
        }
        let name = String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(parts.next()?).ok()?).ok()?;
        let csrf_token = Some(self.sign("form", value));
        Some(Principal { role, name: Some(name), csrf_token })
    }

    fn sign(&self, purpose: &str, text: &str) -> String {
        let mut mac =
            Hmac::<Sha256>::new_from_slice(&self.key).expect("HMAC accepts keys of any length");
        mac.update(format!("{purpose}\0{text}").as_bytes());
        BASE64_URL_SAFE_NO_PAD.encode(mac.finalize().into_bytes())
    }
}

impl Principal {
    pub fn accepts_csrf_token(&self, csrf_token: Option<&str>) -> bool {
        match &self.csrf_token {
            None => true,
            Some(expected) => constant_time_eq(csrf_token.unwrap_or_default(), expected),
        }
    }
}

fn host_is_ip_or_localhost(request: &HttpRequest) -> bool {
    let host = request.headers().get(HOST).and_then(|value| value.to_str().ok()).unwrap_or("");
    let host = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    host == "localhost" || bare.parse::<std::net::IpAddr>().is_ok()
}

/// The client's address. Forwarding headers are ignored, because any client can set them.
pub fn peer(request: &HttpRequest) -> Option<IpAddr> {
    request.peer_addr().map(|address| address.ip())
}

fn session_cookie(request: &HttpRequest) -> Option<&str> {
    let cookies = request.headers().get(COOKIE)?.to_str().ok()?;
    let mut cookies = cookies.split(';').filter_map(|cookie| cookie.trim().split_once('='));
    cookies.find(|(name, _)| *name == COOKIE_NAME).map(|(_, value)| value)
}

fn constant_time_eq(given: &str, expected: &str) -> bool {
    given.as_bytes().ct_eq(expected.as_bytes()).into()
}

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn auth() -> Authenticator {
        let token = |text: &str| Some(SecretString::from(text.to_owned()));
        let config =
            Admin { token: token("reader"), operator_token: token("operator"), ..Admin::default() };
        Authenticator::new(&config, Counter::default())
    }

    #[test]
    fn sessions_expire_and_reject_tampering() {
        let auth = auth();
        let session = auth.session(Role::Operator, "Ann. B.");
        let principal = auth.verify_session(&session, now()).unwrap();
        assert_eq!((principal.role, principal.name.as_deref()), (Role::Operator, Some("Ann. B.")));
        assert!(auth.verify_session(&session, now() + SESSION_LIFETIME.as_secs() + 2).is_none());
        let reader = auth.session(Role::Reader, "Ann. B.");
        assert!(auth.verify_session(&reader.replacen('r', "o", 1), now()).is_none());
        assert!(super::tests::auth().verify_session(&session, now()).is_none(), "after a restart");
        assert!(principal.accepts_csrf_token(principal.csrf_token.clone().as_deref()));
        assert!(
            !principal.accepts_csrf_token(None) && !principal.accepts_csrf_token(Some("forged"))
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_blocked_address_recovers_and_does_not_affect_others() {
        let (auth, peer) = (auth(), Some(IpAddr::from([127, 0, 0, 1])));
        for _ in 0..crate::admin::throttle::MAX_FAILURES {
            assert_eq!(auth.verify("guessed", peer), Err(AuthError::Invalid));
        }
        assert_eq!(auth.verify("operator", peer), Err(AuthError::Throttled));
        assert_eq!(auth.verify("operator", Some(IpAddr::from([127, 0, 0, 2]))), Ok(Role::Operator));
        tokio::time::sleep(FAILURE_DELAY).await;
        assert_eq!(auth.verify("operator", peer), Ok(Role::Operator));
    }

    #[test]
    fn only_ip_addresses_and_localhost_are_safe_hosts() {
        for (host, is_safe) in [
            ("127.0.0.1:9464", true),
            ("localhost:9464", true),
            ("localhost", true),
            ("[::1]:9464", true),
            ("evil.example:9464", false),
            ("127.0.0.1.evil.example", false),
            ("", false),
        ] {
            let request = actix_web::test::TestRequest::default().insert_header((HOST, host));
            assert_eq!(host_is_ip_or_localhost(&request.to_http_request()), is_safe, "{host}");
        }
    }
}
