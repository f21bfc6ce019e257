//! Who may look, and who may act.

use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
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

/// How long a person stays logged in.
const SESSION: Duration = Duration::from_secs(12 * 3_600);
/// A wrong token is answered after this time.
const PENALTY: Duration = Duration::from_secs(1);
/// The cookie's name.
const SESSION_NAME: &str = "hapax_session";

/// What somebody may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// See everything.
    Reader,
    /// Also decide about held messages, pause and resume.
    Operator,
}

/// Somebody who may look.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Visitor {
    pub role: Role,
    /// As he said when he logged in.
    pub name: Option<String>,
    /// What his forms have to bring; a request with a token in its header can be no forged one, and has none.
    pub form_token: Option<String>,
}

/// Why somebody may not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Denial {
    /// He has to say who he is.
    Unknown,
    /// His token is wrong.
    Wrong,
    /// This address sent too many wrong tokens.
    TooMany,
}

/// The credentials, and the key that seals sessions: another one at each start.
pub struct Access {
    reader: Option<SecretString>,
    operator: Option<SecretString>,
    key: [u8; 32],
    throttle: Mutex<Throttle>,
    wrong: Counter,
}

impl Access {
    /// `wrong` counts wrong tokens.
    pub fn new(config: &Admin, wrong: Counter) -> Self {
        let (reader, operator) = (config.token.clone(), config.operator_token.clone());
        Self { reader, operator, key: rand::random(), throttle: Mutex::default(), wrong }
    }

    /// Whether anybody can act at all.
    pub fn has_operator(&self) -> bool {
        self.operator.is_some()
    }

    /// Whether everybody who reaches the address may look.
    pub fn is_open(&self) -> bool {
        self.reader.is_none()
    }

    /// Who asks.
    pub async fn visitor(&self, request: &HttpRequest) -> Result<Visitor, Denial> {
        let given = request.headers().get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        let token = given.and_then(|value| value.split_once(' '));
        let token = token.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
        let token = token.map(|(_, token)| token.trim());
        let visitor = |role| Visitor { role, name: None, form_token: None };
        let found = match token.filter(|token| !token.is_empty()) {
            Some(token) => self.role(token, peer(request)).await.map(visitor),
            None => session_of(request)
                .and_then(|value| self.open_session(value, now()))
                .ok_or(Denial::Unknown),
        };
        found.or_else(|denial| match denial {
            // A scraper may bring a token though none is needed.
            Denial::Unknown | Denial::Wrong if self.is_open() => Ok(visitor(Role::Reader)),
            denial => Err(denial),
        })
    }

    /// Whose token this is. A wrong one costs time.
    pub async fn role(&self, token: &str, peer: Option<IpAddr>) -> Result<Role, Denial> {
        if self.reader.is_none() && self.operator.is_none() {
            return Err(Denial::Wrong);
        }
        let result = self.verify(token, peer);
        if result == Err(Denial::Wrong) {
            self.wrong.inc();
            tokio::time::sleep(PENALTY).await;
        }
        result
    }

    fn verify(&self, token: &str, peer: Option<IpAddr>) -> Result<Role, Denial> {
        let is = |secret: &Option<SecretString>| {
            let secret = secret.as_ref().map_or("", ExposeSecret::expose_secret);
            // An empty one is none.
            !secret.is_empty() && is_equal(token, secret)
        };
        let mut throttle = self.throttle.lock().unwrap_or_else(PoisonError::into_inner);
        // Accepting a correct token from a blocked address would let it guess without limit.
        if throttle.is_blocked(peer) {
            return Err(Denial::TooMany);
        }
        match (is(&self.operator), is(&self.reader)) {
            (true, _) => Ok(Role::Operator),
            (_, true) => Ok(Role::Reader),
            _ => {
                throttle.record_failure(peer);
                Err(Denial::Wrong)
            }
        }
    }

    /// The session of somebody who has logged in.
    fn session(&self, role: Role, name: &str) -> String {
        let until = now() + SESSION.as_secs();
        let role = if role == Role::Operator { "o" } else { "r" };
        let text = format!("{role}.{until}.{}", BASE64_URL_SAFE_NO_PAD.encode(name));
        format!("{text}.{}", self.seal("session", &text))
    }

    /// The header `Set-Cookie` for somebody who has logged in.
    pub fn begin_session(&self, role: Role, name: &str) -> String {
        let session = self.session(role, name);
        format!("{SESSION_NAME}={session}; Path=/; HttpOnly; SameSite=Strict")
    }

    /// The header `Set-Cookie` that ends a session.
    pub fn end_session() -> String {
        format!("{SESSION_NAME}=; Path=/; HttpOnly; SameSite=Strict; Max-Age=0")
    }

    fn open_session(&self, value: &str, now: u64) -> Option<Visitor> {
        let (text, seal) = value.rsplit_once('.')?;
        if !is_equal(seal, &self.seal("session", text)) {
            return None;
        }
        let mut parts = text.split('.');
        let role = if parts.next()? == "o" { Role::Operator } else { Role::Reader };
        if parts.next()?.parse::<u64>().ok()? < now {
            return None;
        }
        let name = String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(parts.next()?).ok()?).ok()?;
        let form_token = Some(self.seal("form", value));
        Some(Visitor { role, name: Some(name), form_token })
    }

    fn seal(&self, purpose: &str, text: &str) -> String {
        let mut mac =
            Hmac::<Sha256>::new_from_slice(&self.key).expect("a key of any length will do");
        mac.update(format!("{purpose}\0{text}").as_bytes());
        BASE64_URL_SAFE_NO_PAD.encode(mac.finalize().into_bytes())
    }
}

impl Visitor {
    /// Whether a form was made for him, not by another site.
    pub fn sent(&self, form_token: Option<&str>) -> bool {
        match &self.form_token {
            None => true,
            Some(expected) => is_equal(form_token.unwrap_or_default(), expected),
        }
    }
}

/// Whether the request names this machine by a number, or as `localhost`: a name of somebody else's that leads here
/// would let a page of his read this one.
pub fn is_named_safely(request: &HttpRequest) -> bool {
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

fn session_of(request: &HttpRequest) -> Option<&str> {
    let cookies = request.headers().get(COOKIE)?.to_str().ok()?;
    let mut cookies = cookies.split(';').filter_map(|cookie| cookie.trim().split_once('='));
    cookies.find(|(name, _)| *name == SESSION_NAME).map(|(_, value)| value)
}

fn is_equal(given: &str, expected: &str) -> bool {
    given.as_bytes().ct_eq(expected.as_bytes()).into()
}

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn access() -> Access {
        let token = |text: &str| Some(SecretString::from(text.to_owned()));
        let config = Admin { token: token("see"), operator_token: token("do"), ..Admin::default() };
        Access::new(&config, Counter::default())
    }

    #[test]
    fn a_session_holds_for_its_time_and_cannot_be_changed() {
        let access = access();
        let session = access.session(Role::Operator, "Ann. B.");
        let visitor = access.open_session(&session, now()).unwrap();
        assert_eq!((visitor.role, visitor.name.as_deref()), (Role::Operator, Some("Ann. B.")));
        assert!(access.open_session(&session, now() + SESSION.as_secs() + 2).is_none());
        let reader = access.session(Role::Reader, "Ann. B.");
        assert!(access.open_session(&reader.replacen('r', "o", 1), now()).is_none());
        assert!(super::tests::access().open_session(&session, now()).is_none(), "another start");
        assert!(visitor.sent(visitor.form_token.clone().as_deref()));
        assert!(!visitor.sent(None) && !visitor.sent(Some("forged")));
    }

    #[tokio::test(start_paused = true)]
    async fn a_blocked_address_recovers_and_does_not_affect_others() {
        let (access, peer) = (access(), Some(IpAddr::from([127, 0, 0, 1])));
        for _ in 0..crate::admin::throttle::MAX_FAILURES {
            assert_eq!(access.verify("guessed", peer), Err(Denial::Wrong));
        }
        assert_eq!(access.verify("do", peer), Err(Denial::TooMany));
        assert_eq!(access.verify("do", Some(IpAddr::from([127, 0, 0, 2]))), Ok(Role::Operator));
        tokio::time::sleep(PENALTY).await;
        assert_eq!(access.verify("do", peer), Ok(Role::Operator));
    }

    #[test]
    fn foreign_names_are_told_apart() {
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
            assert_eq!(is_named_safely(&request.to_http_request()), is_safe, "{host}");
        }
    }
}
