use actix_web::HttpResponse;
use actix_web::http::header::{LOCATION, SET_COOKIE};

use super::context::PageContext;
use super::page::{PageResult, login_page, safe_redirect};
use crate::admin::auth::{AuthError, Authenticator, peer};
use crate::admin::response::ErrorBody;

const MAX_NAME_CHARS: usize = 100;

pub async fn show(ctx: &PageContext) -> PageResult<ErrorBody> {
    Ok(login_page(ctx, None, "", ctx.fields.get("to").unwrap_or_default()))
}

pub async fn log_in(ctx: &PageContext) -> HttpResponse {
    let auth = &ctx.state.auth;
    let field = |name| ctx.fields.get(name).unwrap_or_default();
    let name: String = field("name").trim().chars().take(MAX_NAME_CHARS).collect();
    let error = match auth.role(field("token"), peer(&ctx.request)).await {
        Ok(role) if !name.is_empty() => {
            return redirect(safe_redirect(ctx, field("to")), &auth.begin_session(role, &name));
        }
        Ok(_) => AuthError::Missing,
        Err(error) => error,
    };
    login_page(ctx, Some(error), &name, field("to")).respond_html(ctx)
}

pub fn log_out() -> HttpResponse {
    redirect("/", &Authenticator::end_session())
}

fn redirect(path: &str, cookie: &str) -> HttpResponse {
    let mut response = HttpResponse::SeeOther();
    response.insert_header((LOCATION, path)).insert_header((SET_COOKIE, cookie)).finish()
}
