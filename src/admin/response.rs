//! Text and JSON responses. Both escape control characters, which producers can put in events.

use actix_web::{HttpResponse, HttpResponseBuilder};
use schemars::JsonSchema;
use serde::Serialize;

use crate::ops::json::to_value;
use crate::support::escape;

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Error")]
pub struct ErrorBody {
    /// The error message, in English or Chinese according to `Accept-Language`.
    pub error: String,
}

pub fn text(mut response: HttpResponseBuilder, text: impl AsRef<str>) -> HttpResponse {
    response.content_type("text/plain; charset=utf-8").body(escape::lines(text.as_ref()))
}

pub fn json_response(mut response: HttpResponseBuilder, body: impl Serialize) -> HttpResponse {
    response.content_type("application/json").body(escape::lines(&to_value(body).to_string()))
}

pub fn forbidden_host() -> HttpResponse {
    let reason = "Host must be an IP address or localhost unless admin.token is set\n";
    text(HttpResponse::Forbidden(), reason)
}
