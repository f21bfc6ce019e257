//! Per-request state: the client, its language and its parameters.

use std::sync::Arc;
use std::time::Duration;

use actix_web::http::header::{ACCEPT, ACCEPT_LANGUAGE};
use actix_web::{HttpRequest, HttpResponse, web};
use chrono::{NaiveDateTime, Utc};
use maud::{Markup, html};

use super::fields::Fields;
use super::format::{duration, url_encode, utc_time};
use super::texts::{Texts, fill, texts_for};
use crate::admin::auth::{AuthError, Principal, Role};
use crate::admin::response::{forbidden_host, text};
use crate::admin::state::{AppState, RuntimeHandles, ServiceState};
use crate::ops::format_time;
use crate::store::TransactionError;

/// The body limit for operators. It fits the largest CMQ payload after form encoding.
const MAX_OPERATOR_BODY: usize = 4 << 20;
/// The body limit for non-operators, who can only log in and out.
const MAX_LOGIN_BODY: usize = 16 << 10;
const BODY_TIMEOUT: Duration = Duration::from_secs(15);

pub enum PageError {
    BadRequest(String),
    /// An invalid action form. The error page links to `back`.
    InvalidForm {
        error: String,
        back: String,
    },
    Unauthenticated(AuthError),
    Forbidden(&'static str),
    NotFound(&'static str),
    /// The service is still starting, for the given reason.
    Starting(String),
    Database(String),
}

impl From<TransactionError> for PageError {
    fn from(error: TransactionError) -> Self {
        Self::Database(error.to_string())
    }
}

pub struct PageContext {
    pub request: HttpRequest,
    pub(in crate::admin) state: web::Data<AppState>,
    pub texts: &'static Texts,
    /// The form of a POST, or the query string of a GET.
    pub fields: Fields,
    pub wants_json: bool,
    pub now: NaiveDateTime,
    principal: Result<Principal, AuthError>,
}

impl PageContext {
    /// Identifies the client, checks the Host header and reads the body.
    pub(in crate::admin) async fn new(
        request: HttpRequest,
        payload: web::Payload,
        state: web::Data<AppState>,
    ) -> Result<Self, HttpResponse> {
        let principal = state.auth.authenticate(&request).await;
        if !state.auth.allows_host(&request) {
            return Err(forbidden_host());
        }
        let body = if principal.as_ref().is_ok_and(|principal| principal.role == Role::Operator) {
            read_body(payload, MAX_OPERATOR_BODY).await?
        } else {
            // Ignore an oversized body, so that the client gets a login prompt, not a 413.
            read_body(payload, MAX_LOGIN_BODY).await.unwrap_or_default()
        };
        let header =
            |name| request.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or("");
        let texts = texts_for(header(ACCEPT_LANGUAGE));
        let wants_json = header(ACCEPT).contains("application/json");
        let is_post = request.method() == "POST";
        let fields = Fields::parse(if is_post { &body } else { request.query_string().as_bytes() });
        let now = Utc::now().naive_utc();
        Ok(Self { request, state, texts, fields, wants_json, now, principal })
    }

    /// Requires read access, parameters without NUL bytes and, for a POST, the CSRF token.
    pub fn authorize(&self) -> Result<(), PageError> {
        if self.fields.has_nul() {
            return Err(PageError::BadRequest("parameters must not contain NUL bytes".into()));
        }
        let principal =
            self.principal.as_ref().map_err(|error| PageError::Unauthenticated(*error))?;
        if self.request.method() == "POST" && !principal.accepts_csrf_token(self.fields.get("form"))
        {
            return Err(PageError::Forbidden(self.texts.invalid_csrf_token));
        }
        Ok(())
    }

    pub fn runtime(&self) -> Result<Arc<RuntimeHandles>, PageError> {
        match self.state.service.get() {
            ServiceState::Running(runtime) => Ok(runtime),
            ServiceState::Starting { component, reason } => {
                Err(PageError::Starting(format!("{component}: {reason}")))
            }
        }
    }

    pub fn runtime_and_cursor(&self) -> Result<(Arc<RuntimeHandles>, Option<i64>), PageError> {
        Ok((self.runtime()?, self.fields.number("after").map_err(PageError::BadRequest)?))
    }

    pub fn path_id(&self) -> Option<i64> {
        self.request.match_info().get("id")?.parse().ok()
    }

    pub fn url(&self) -> &str {
        self.request.uri().path_and_query().map_or("/", |url| url.as_str())
    }

    pub fn login_url(&self) -> String {
        format!("/login?to={}", url_encode(self.url()))
    }

    pub fn principal(&self) -> Option<&Principal> {
        self.principal.as_ref().ok()
    }

    pub fn is_operator(&self) -> bool {
        self.principal().is_some_and(|principal| principal.role == Role::Operator)
    }

    pub fn has_operator(&self) -> bool {
        self.state.auth.has_operator()
    }

    pub fn has_targets(&self) -> bool {
        !self.state.info.targets.is_empty()
    }

    pub fn csrf_field(&self) -> Markup {
        let token = self.principal().and_then(|principal| principal.csrf_token.as_deref());
        html! { @if let Some(token) = token { input type="hidden" name="form" value=(token); } }
    }

    pub fn duration(&self, seconds: u64) -> String {
        duration(self.texts, seconds)
    }

    pub fn relative_time(&self, at: NaiveDateTime) -> Markup {
        let seconds = (self.now - at).num_seconds();
        let text = if at > self.now { self.texts.from_now } else { self.texts.ago };
        html! {
            time datetime=(format_time(at)) title=(utc_time(at)) {
                (fill(text, &[&self.duration(seconds.unsigned_abs())]))
            }
        }
    }
}

async fn read_body(payload: web::Payload, limit: usize) -> Result<web::Bytes, HttpResponse> {
    match tokio::time::timeout(BODY_TIMEOUT, payload.to_bytes_limited(limit)).await {
        Ok(Ok(Ok(body))) => Ok(body),
        Ok(Ok(Err(error))) => Err(text(HttpResponse::BadRequest(), format!("{error}\n"))),
        Ok(Err(_)) => {
            let reason = format!("the request body exceeds {limit} bytes\n");
            Err(text(HttpResponse::PayloadTooLarge(), reason))
        }
        Err(_) => Err(text(HttpResponse::RequestTimeout(), "timed out reading the request body\n")),
    }
}
