//! Turns a handler's result into an HTML or JSON response.

use actix_web::http::StatusCode;
use actix_web::http::header::WWW_AUTHENTICATE;
use actix_web::{HttpResponse, HttpResponseBuilder};
use maud::{Markup, html};
use serde::Serialize;

use super::components::action_results;
use super::context::{PageContext, PageError};
use super::layout::{Section, layout};
use super::texts::fill;
use crate::admin::auth::AuthError;
use crate::admin::response::{ErrorBody, json_response};
use crate::support::escape;

/// The policy forbids inline and third-party content, so a message body can never run as a script.
const HEADERS: &[(&str, &str)] = &[
    (
        "content-security-policy",
        "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; \
         connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
    ("vary", "accept, accept-language, cookie"),
];

pub type PageResult<T> = Result<Page<T>, PageError>;

/// A page's HTML, and the data that JSON clients receive instead.
pub struct Page<T> {
    status: StatusCode,
    section: Section,
    title: String,
    is_live: bool,
    html: Markup,
    json: Option<T>,
}

impl<T: Serialize> Page<T> {
    pub fn new(section: Section, title: &str, html: Markup, json: T) -> Self {
        Self { json: Some(json), ..Self::html_only(section, title, html) }
    }

    pub fn html_only(section: Section, title: &str, html: Markup) -> Self {
        let title = title.to_owned();
        Self { status: StatusCode::OK, section, title, is_live: false, html, json: None }
    }

    pub fn live(self) -> Self {
        Self { is_live: true, ..self }
    }

    pub fn respond(&self, ctx: &PageContext) -> HttpResponse {
        if ctx.wants_json {
            json_response(self.builder(), &self.json)
        } else {
            self.respond_html(ctx)
        }
    }

    pub fn respond_html(&self, ctx: &PageContext) -> HttpResponse {
        let html = layout(ctx, self.section, &self.title, self.is_live, &self.html).into_string();
        self.builder().content_type("text/html; charset=utf-8").body(escape::html(&html))
    }

    fn builder(&self) -> HttpResponseBuilder {
        let mut response = HttpResponse::build(self.status);
        for (name, value) in HEADERS {
            response.insert_header((*name, *value));
        }
        if self.status == StatusCode::UNAUTHORIZED {
            response.insert_header((WWW_AUTHENTICATE, "Bearer"));
        }
        response
    }
}

pub async fn not_found(ctx: &PageContext) -> PageResult<()> {
    ctx.runtime_and_cursor()?;
    Err(PageError::NotFound(ctx.texts.not_found))
}

fn error_page(status: StatusCode, title: &str, html: Markup, error: &str) -> Page<ErrorBody> {
    Page { status, ..Page::new(Section::None, title, html, ErrorBody { error: error.to_owned() }) }
}

pub fn render_error(ctx: &PageContext, error: PageError) -> HttpResponse {
    let t = ctx.texts;
    let plain = |status: StatusCode, error: &str| {
        let html = html! {
            p.breadcrumb { a href="/" { "hapax" } }
            div.headline { h1 { (error) } p.muted { (status) } }
        };
        error_page(status, error, html, error)
    };
    let page = match error {
        PageError::BadRequest(error) => plain(StatusCode::BAD_REQUEST, &error),
        PageError::Forbidden(error) => plain(StatusCode::FORBIDDEN, error),
        PageError::NotFound(error) => plain(StatusCode::NOT_FOUND, error),
        PageError::Database(error) => {
            plain(StatusCode::SERVICE_UNAVAILABLE, &fill(t.database_error, &[&error]))
        }
        PageError::Unauthenticated(error) => login_page(ctx, Some(error), "", ctx.url()),
        PageError::InvalidForm { error, back } => {
            let html = action_results(t, html! { li.warn { (error) } }, &back);
            error_page(StatusCode::BAD_REQUEST, t.result, html, &error)
        }
        PageError::Starting(reason) => {
            let html = html! {
                div.headline {
                    h1.warn { (t.starting) } p { (reason) } p.muted { (t.starting_hint) }
                }
            };
            let error = format!("{}: {reason}", t.starting);
            error_page(StatusCode::SERVICE_UNAVAILABLE, t.starting, html, &error).live()
        }
    };
    page.respond(ctx)
}

/// The login form, prefilled with `name`. A successful login redirects to `to`.
pub fn login_page(
    ctx: &PageContext,
    error: Option<AuthError>,
    name: &str,
    to: &str,
) -> Page<ErrorBody> {
    let t = ctx.texts;
    let (status, error) = match error {
        None => (StatusCode::OK, ""),
        Some(AuthError::Missing) => (StatusCode::UNAUTHORIZED, t.login_required),
        Some(AuthError::Invalid) => (StatusCode::UNAUTHORIZED, t.invalid_token),
        Some(AuthError::Throttled) => (StatusCode::TOO_MANY_REQUESTS, t.throttled),
    };
    let html = html! {
        form.login.card method="post" action="/login" {
            h1 { (t.log_in) }
            @if !error.is_empty() { p.error role="alert" { (error) } }
            input type="hidden" name="to" value=(safe_redirect(ctx, to));
            label {
                (t.your_name) input name="name" required maxlength="100" autocomplete="username"
                    autofocus value=(name);
            }
            p.muted { (t.your_name_hint) }
            label {
                (t.token) input name="token" type="password" required
                    autocomplete="current-password";
            }
            p.muted { (t.token_hint) }
            button.main { (t.log_in) }
        }
    };
    error_page(status, t.log_in, html, error)
}

/// Returns `to` if it is a page on this server, and `/` otherwise.
pub fn safe_redirect<'a>(ctx: &PageContext, to: &'a str) -> &'a str {
    let path = to.split('?').next().unwrap_or_default();
    let is_local = to.starts_with('/')
        && !to.starts_with("//")
        && !to.contains(|c: char| c == '\\' || c.is_control());
    // A redirect cannot resubmit a form.
    if is_local && !ctx.state.form_paths.contains(&path) { to } else { "/" }
}
