//! The route table. It configures actix-web's router and generates `/openapi.json`.

use std::sync::LazyLock;

use actix_web::http::Method;
use actix_web::http::header::ALLOW;
use actix_web::{HttpRequest, HttpResponse, Route, guard, web};
use schemars::{JsonSchema, SchemaGenerator};
use serde::Serialize;

use super::monitoring::{self, Status};
use super::openapi::{self, JSON, Operation, TEXT};
use super::params::*;
use super::response::text;
use super::ui::actions::{self, command};
use super::ui::assets::{self, Asset};
use super::ui::context::{PageContext, PageError};
use super::ui::page::{PageResult, not_found, render_error};
use super::ui::{audit, event, held, login, outbox, overview};

/// The router uses the first path that matches, so `/held/retry` must precede `/held/{id}`.
/// Endpoints that share a path must be adjacent.
fn endpoints() -> impl Iterator<Item = Endpoint> {
    let groups =
        [monitoring_endpoints(), browser_endpoints(), action_endpoints(), page_endpoints()];
    groups.into_iter().flatten()
}

fn monitoring_endpoints() -> Vec<Endpoint> {
    vec![
        get("/livez", web::to(monitoring::livez)).doc("livez", "Check liveness").errors(&[]),
        get("/readyz", web::to(monitoring::readyz))
            .doc("readyz", "Check readiness")
            .details("With read access, a 503 lists each health issue as `COMPONENT: REASON`.")
            .errors(&[503]),
        get("/status", web::to(monitoring::status))
            .doc("status", "Get the state of each actor")
            .returns::<Status>(JSON)
            .errors(&[401, 403, 429]),
        get("/metrics", web::to(monitoring::metrics))
            .doc("metrics", "Get Prometheus metrics")
            .returns::<String>("application/openmetrics-text")
            .errors(&[401, 403, 429, 503]),
    ]
}

fn browser_endpoints() -> Vec<Endpoint> {
    static OPENAPI: LazyLock<String> = LazyLock::new(|| {
        format!("{:#}\n", openapi::document(endpoints().map(|endpoint| endpoint.operation)))
    });
    let asset = |asset: &'static Asset| get(asset.path, public(async move |_| asset.response()));
    vec![
        asset(&assets::STYLE),
        asset(&assets::SCRIPT),
        asset(&assets::ICON),
        get("/openapi.json", public(async |_| assets::cacheable(JSON, &OPENAPI))),
        page("/login", login::show),
        post("/login", public(login::log_in)),
        post("/logout", protected(async |_| Ok(login::log_out()))),
    ]
}

fn action_endpoints() -> Vec<Endpoint> {
    vec![
        action("/pause", command::pause)
            .doc("pause", "Pause a queue, event type or target")
            .params(&[SUBJECT, BY, NOTE]),
        action("/resume", command::resume)
            .doc("resume", "Resume a queue, event type or target")
            .params(&[SUBJECT, BY, NOTE]),
        action("/held/retry", command::retry_held)
            .doc("retryHeld", "Retry held messages now")
            .params(&[IDS, NOT_APPLIED, IF_CAUSE, IF_HELD_AT, BY, NOTE]),
        action("/held/correct", command::correct_held)
            .doc("correctHeld", "Apply a held message with a corrected payload")
            .params(&[ID, PAYLOAD, NOT_APPLIED, IF_CAUSE, IF_HELD_AT, BY, NOTE]),
        action("/held/discard", command::discard_held)
            .doc("discardHeld", "Discard held messages")
            .details("Later copies of their events are not applied either.")
            .params(&[IDS, IF_CAUSE, IF_HELD_AT, BY, REQUIRED_NOTE]),
        action("/held/retry-all", command::retry_cause)
            .doc("retryCause", "Schedule a retry of all messages held for a cause")
            .params(&[CAUSE, LAST, BY, NOTE]),
        action("/outbox/retry", command::retry_outbox)
            .doc("retryOutbox", "Retry outbox messages now")
            .params(&[IDS, BY, NOTE]),
        action("/outbox/discard", command::discard_outbox)
            .doc("discardOutbox", "Discard outbox messages without sending them")
            .params(&[IDS, BY, REQUIRED_NOTE]),
        action("/event/again", command::reapply)
            .doc("applyAgain", "Reapply an event after fixing its statements")
            .details("Earlier effects are not undone. The event is reapplied once per `note`.")
            .params(&[EVENT, OPTIONAL_PAYLOAD, DIFFERS, IF_REAPPLIED, BY, REQUIRED_NOTE]),
    ]
}

fn page_endpoints() -> Vec<Endpoint> {
    const LOOKUP_ERRORS: &[u16] = &[400, 401, 403, 404, 429, 503];
    vec![
        page("/", overview::show)
            .doc("overview", "Get the state of queues, event types and targets")
            .errors(&[400, 401, 403, 429]),
        page("/held", held::list_causes).doc("heldCauses", "List the causes of held messages"),
        get("/held/export", protected(held::export))
            .doc("heldExport", "Export held messages with their bodies")
            .details("One `HeldExport` per line, oldest first. An error aborts the response.")
            .params(&[CAUSE_FILTER])
            .returns::<String>("application/jsonl"),
        page("/held/search", held::search)
            .doc("heldByKey", "List up to 50 held messages of an ordering key, oldest first")
            .params(&[ORDERING_KEY, AFTER]),
        page("/held/cause/{id}", held::show_cause)
            .doc("heldByCause", "List the messages held for a cause, oldest first")
            .params(&[CAUSE_ID, AFTER])
            .errors(LOOKUP_ERRORS),
        page("/held/{id}", held::show_message)
            .doc("heldMessage", "Compare a held message with the applied version of its event")
            .params(&[ID])
            .errors(LOOKUP_ERRORS),
        page("/event", event::show).doc("event", "Look up an event").params(&[EVENT_ID]),
        page("/activity", audit::show)
            .doc("activity", "List the latest 200 audit log entries, newest first"),
        page("/outbox", outbox::list_targets).doc("outbox", "Count unsent messages by target"),
        page("/outbox/to/{name}", outbox::show_target)
            .doc("outboxByTarget", "List a target's unsent messages, oldest first")
            .params(&[TARGET, AFTER])
            .errors(LOOKUP_ERRORS),
        page("/outbox/{id}", outbox::show_message)
            .doc("outboxMessage", "Get an unsent message")
            .params(&[ID])
            .errors(LOOKUP_ERRORS),
    ]
}

pub fn form_paths() -> Vec<&'static str> {
    let operations = endpoints().map(|endpoint| endpoint.operation);
    operations.filter(|operation| operation.is_post).map(|operation| operation.path).collect()
}

pub fn configure(config: &mut web::ServiceConfig) {
    let mut endpoints = endpoints().chain([page("/{unknown:.*}", not_found)]).peekable();
    while let Some(path) = endpoints.peek().map(|endpoint| endpoint.operation.path) {
        let (mut resource, mut methods) = (web::resource(path), Vec::new());
        while let Some(endpoint) = endpoints.next_if(|next| next.operation.path == path) {
            methods.push(if endpoint.operation.is_post { "POST" } else { "GET, HEAD" });
            resource = resource.route(endpoint.route);
        }
        config.service(resource.default_service(method_not_allowed(methods.join(", "))));
    }
    // Reached only by requests without a path, such as `OPTIONS *`.
    config.default_service(method_not_allowed("GET, HEAD".to_owned()));
}

fn method_not_allowed(allowed: String) -> Route {
    web::to(move |request: HttpRequest| {
        let mut response = HttpResponse::MethodNotAllowed();
        response.insert_header((ALLOW, allowed.as_str()));
        std::future::ready(text(response, format!("{} allows only {allowed}\n", request.path())))
    })
}

/// A route that needs no token. The Host check and the body limits still apply.
fn public(handler: impl AsyncFn(&PageContext) -> HttpResponse + Copy + 'static) -> Route {
    web::to(move |request, payload, state| async move {
        match PageContext::new(request, payload, state).await {
            Ok(ctx) => handler(&ctx).await,
            Err(response) => response,
        }
    })
}

/// A route whose handler runs only after [`PageContext::authorize`] succeeds.
fn protected(
    handler: impl AsyncFn(&PageContext) -> Result<HttpResponse, PageError> + Copy + 'static,
) -> Route {
    public(async move |ctx| {
        let result = match ctx.authorize() {
            Ok(()) => handler(ctx).await,
            Err(error) => Err(error),
        };
        result.unwrap_or_else(|error| render_error(ctx, error))
    })
}

/// A GET endpoint that returns HTML or JSON. The handler's return type determines the schema.
fn page<T: Serialize + JsonSchema>(
    path: &'static str,
    handler: impl AsyncFn(&PageContext) -> PageResult<T> + Copy + 'static,
) -> Endpoint {
    get(path, protected(async move |ctx| Ok(handler(ctx).await?.respond(ctx)))).returns::<T>(JSON)
}

fn action(path: &'static str, parse: command::Parser) -> Endpoint {
    post(path, protected(async move |ctx| Ok(actions::submit(ctx, parse).await?.respond(ctx))))
        .returns::<Vec<actions::Outcome>>(JSON)
        .errors(&[400, 401, 403, 413, 429, 503])
}

fn get(path: &'static str, route: Route) -> Endpoint {
    Endpoint::new(path, false, route.guard(guard::Any(guard::Get()).or(guard::Head())))
}

fn post(path: &'static str, route: Route) -> Endpoint {
    Endpoint::new(path, true, route.method(Method::POST))
}

struct Endpoint {
    route: Route,
    operation: Operation,
}

impl Endpoint {
    fn new(path: &'static str, is_post: bool, route: Route) -> Self {
        let operation = Operation {
            path,
            is_post,
            id: None,
            summary: "",
            description: None,
            params: &[],
            success: (TEXT, SchemaGenerator::subschema_for::<String>),
            errors: &[400, 401, 403, 429, 503],
        };
        Self { route, operation }
    }

    fn doc(self, id: &'static str, summary: &'static str) -> Self {
        Self { operation: Operation { id: Some(id), summary, ..self.operation }, ..self }
    }

    fn details(self, description: &'static str) -> Self {
        Self { operation: Operation { description: Some(description), ..self.operation }, ..self }
    }

    fn params(self, params: &'static [Param]) -> Self {
        Self { operation: Operation { params, ..self.operation }, ..self }
    }

    fn errors(self, errors: &'static [u16]) -> Self {
        Self { operation: Operation { errors, ..self.operation }, ..self }
    }

    fn returns<T: JsonSchema>(mut self, media_type: &'static str) -> Self {
        self.operation.success = (media_type, SchemaGenerator::subschema_for::<T>);
        self
    }
}
