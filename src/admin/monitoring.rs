use std::collections::BTreeMap;

use actix_web::http::header::WWW_AUTHENTICATE;
use actix_web::web::Data;
use actix_web::{HttpRequest, HttpResponse};
use schemars::JsonSchema;
use serde::Serialize;

use super::auth::AuthError;
use super::response::{forbidden_host, json_response, text};
use super::state::{AppState, RuntimeHandles, ServiceState};
use crate::actors::ActorState;
use crate::scheduler::{SHARDS, TypeStatus};

/// Skips authentication, so that an invalid token cannot delay a liveness probe.
pub async fn livez() -> HttpResponse {
    text(HttpResponse::Ok(), "alive\n")
}

pub async fn readyz(request: HttpRequest, state: Data<AppState>) -> HttpResponse {
    let is_authorized = rejection(&request, &state).await.is_none();
    let issues = state.service.get().health_issues().await;
    if issues.is_empty() {
        return text(HttpResponse::Ok(), "ready\n");
    }
    let body = if is_authorized {
        issues.iter().map(|(component, reason)| format!("{component}: {reason}\n")).collect()
    } else {
        "not ready; send a bearer token to see the reasons\n".to_owned()
    };
    text(HttpResponse::ServiceUnavailable(), body)
}

async fn rejection(request: &HttpRequest, state: &AppState) -> Option<HttpResponse> {
    match state.auth.authenticate(request).await {
        _ if !state.auth.allows_host(request) => Some(forbidden_host()),
        Ok(_) => None,
        Err(AuthError::Throttled) => {
            let reason = "too many invalid tokens; retry in a few seconds\n";
            Some(text(HttpResponse::TooManyRequests(), reason))
        }
        Err(_) => {
            let mut response = HttpResponse::Unauthorized();
            response.insert_header((WWW_AUTHENTICATE, "Bearer"));
            Some(text(response, "a valid bearer token is required\n"))
        }
    }
}

pub async fn metrics(request: HttpRequest, state: Data<AppState>) -> HttpResponse {
    if let Some(response) = rejection(&request, &state).await {
        return response;
    }
    let (metrics, service) = (&state.info.metrics, state.service.get());
    let ServiceState::Running(runtime) = &service else {
        return text(HttpResponse::ServiceUnavailable(), "the service is still starting\n");
    };
    metrics.set_health_issues(&service.health_issues().await);
    if let Some(router) = runtime.router.snapshot().await {
        metrics.set_scheduler(&state.info.queues, &runtime.event_types, &router.status);
    }
    for actor in runtime.supervisor.statuses() {
        metrics.set_actor(&actor.name, actor.restarts, actor.state == ActorState::Running);
    }
    metrics.set_pool(runtime.router.connections());
    let openmetrics = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    HttpResponse::Ok().content_type(openmetrics).body(metrics.render())
}

/// Health issues: the error of each unhealthy component.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Troubles")]
pub struct HealthIssues(pub BTreeMap<String, String>);

/// Only `troubles` is present while the service is starting.
#[derive(Serialize, JsonSchema)]
pub struct Status {
    troubles: HealthIssues,
    #[serde(flatten)]
    running: Option<RunningStatus>,
}

#[derive(Serialize, JsonSchema)]
struct RunningStatus {
    actors: Vec<Actor>,
    /// Null if the Router did not respond in time.
    messages_in_memory: Option<usize>,
    queues: Vec<QueueStatus>,
    /// Event types that are suspended or paused. Their events are held without an attempt.
    closed_event_types: Option<Vec<String>>,
    /// Event types whose ordered events have been failing for a minute without any success.
    blocked_event_types: Option<Vec<String>>,
    shards: Option<ShardStatus>,
    ordering: Option<OrderingStatus>,
    pool: PoolStatus,
}

#[derive(Serialize, JsonSchema)]
struct ShardStatus {
    per_event_type: usize,
    /// Shards with a transaction in flight, over all event types.
    busy: usize,
    /// Events that were passed over because their shard was busy.
    waiting_events: usize,
}

#[derive(Serialize, JsonSchema)]
struct OrderingStatus {
    /// Ordering keys with an event in memory.
    keys: usize,
    /// Events in memory that wait behind another event of their key. Excludes held events.
    waiting_events: usize,
}

#[derive(Serialize, JsonSchema)]
struct Actor {
    /// The actor's name, for example `receiver/orders`.
    name: String,
    #[schemars(with = "String", extend("enum" = [ActorState::Running, ActorState::BackingOff]))]
    state: ActorState,
    restarts: u64,
    /// Why the actor last exited.
    last_ending: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct QueueStatus {
    queue: String,
    in_flight: usize,
}

/// The database connection pool.
#[derive(Serialize, JsonSchema)]
struct PoolStatus {
    connections: u32,
    idle: u32,
}

pub async fn status(request: HttpRequest, state: Data<AppState>) -> HttpResponse {
    if let Some(response) = rejection(&request, &state).await {
        return response;
    }
    let service = state.service.get();
    let mut status =
        Status { troubles: HealthIssues(service.health_issues().await), running: None };
    if let ServiceState::Running(runtime) = &service {
        status.running = Some(running_status(&state.info.queues, runtime).await);
    }
    json_response(HttpResponse::Ok(), status)
}

async fn running_status(queues: &[String], runtime: &RuntimeHandles) -> RunningStatus {
    let (connections, idle) = runtime.router.connections();
    let scheduler = runtime.router.snapshot().await.map(|router| router.status);
    let queues = queues.iter().cloned().zip(scheduler.iter().flat_map(|status| &status.queues));
    let actors = runtime.supervisor.statuses().into_iter().map(|actor| Actor {
        name: actor.name,
        state: actor.state,
        restarts: actor.restarts,
        last_ending: actor.last_ending,
    });
    let types_where = |matches: fn(&TypeStatus) -> bool| {
        let types = runtime.event_types.iter().zip(&scheduler.as_ref()?.types);
        Some(types.filter(|(_, status)| matches(status)).map(|(name, _)| name.clone()).collect())
    };
    RunningStatus {
        actors: actors.collect(),
        messages_in_memory: scheduler.as_ref().map(|status| status.in_memory),
        queues: queues.map(|(queue, &in_flight)| QueueStatus { queue, in_flight }).collect(),
        closed_event_types: types_where(|status| status.is_suspended),
        blocked_event_types: types_where(|status| status.is_blocked),
        shards: scheduler.as_ref().map(|status| ShardStatus {
            per_event_type: SHARDS,
            busy: status.busy_shards,
            waiting_events: status.waiting_for_shard,
        }),
        ordering: scheduler.as_ref().map(|status| OrderingStatus {
            keys: status.ordering_keys,
            waiting_events: status.waiting_for_key,
        }),
        pool: PoolStatus { connections, idle },
    }
}
