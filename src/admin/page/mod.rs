//! The page for whoever is on call: is it keeping up? what is held, and why? was event X applied?
//!
//! Rendered on the server and readable without script. Each address answers a browser with HTML, and a script that
//! accepts `application/json` with the same as JSON.

mod actions;
mod activity;
mod assets;
mod chart;
mod event;
mod frame;
mod held;
mod outbox;
mod overview;
mod payload;
mod texts;

use std::sync::Arc;
use std::time::{Duration, Instant};

use actix_web::http::StatusCode;
use actix_web::http::header::{ACCEPT, ACCEPT_LANGUAGE, LOCATION, SET_COOKIE, WWW_AUTHENTICATE};
use actix_web::{HttpRequest, HttpResponse, web};
use chrono::Utc;
use maud::{Markup, html};
use serde_json::{Value, json};

use super::access::{Access, Denial, Role, Visitor, peer};
use super::http::{RuntimeHandles, Scene, Shared, json_response, troubles};
use crate::ops::{Beside, event_json, unsent};
use crate::store::{
    DbConnection, HeldBrief, HeldCause, HeldFilter, Operator, OutboxFilter, OutboxMessage,
    TransactionError, brief_held, count_outgoing, find_held, held_causes, inspect, last_deeds,
    list_held, list_outgoing, newest_of_cause, outgoing, paused, unknown_targets,
};
use crate::support::escape;
use actions::Fields;
use assets::{ASSETS, SCRIPT, STYLE};
use frame::{Guest, Part, page};
use overview::{DatabaseState, Overview, QueueState, Tables, TargetState, TypeState};
use texts::{Texts, fill, texts_for};

/// Longest time that a statement for the page may take.
const TIME_LIMIT: Duration = Duration::from_secs(2);
/// What takes longer goes on without its browser.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
/// Messages that an export has in memory.
const EXPORTED: i64 = 16;
/// What people did last: as much as is shown.
const DEEDS: i64 = 200;

/// What is answered: a page, and the same for scripts.
struct Answer {
    status: StatusCode,
    part: Part,
    title: String,
    is_live: bool,
    html: Markup,
    json: Value,
}

impl Answer {
    fn new(part: Part, title: &str, html: Markup, json: Value) -> Self {
        Self { status: StatusCode::OK, part, title: title.to_owned(), is_live: false, html, json }
    }

    fn live(self) -> Self {
        Self { is_live: true, ..self }
    }

    /// An error in a sentence.
    fn error(status: StatusCode, text: &str) -> Self {
        let html = html! {
            p.way { a href="/" { "hapax" } }
            div.headline { h1 { (text) } p.quiet { (status) } }
        };
        Self { status, ..Self::new(Part::None, text, html, json!({ "error": text })) }
    }

    fn response(&self, guest: &Guest<'_>, is_for_script: bool) -> HttpResponse {
        let mut response = HttpResponse::build(self.status);
        for (name, value) in HEADERS {
            response.insert_header((*name, *value));
        }
        if self.status == StatusCode::UNAUTHORIZED {
            response.insert_header((WWW_AUTHENTICATE, "Bearer"));
        }
        if is_for_script {
            return json_response(response, &self.json);
        }
        let html = page(guest, self.part, &self.title, self.is_live, &self.html);
        response.content_type("text/html; charset=utf-8").body(escape::html(&html.into_string()))
    }
}

/// The methods to which an address answers.
pub fn methods(path: &str) -> &'static str {
    match path {
        "/login" => "GET, HEAD, POST",
        "/logout" => "POST",
        _ if actions::PATHS.contains(&path) => "POST",
        _ => "GET, HEAD",
    }
}

/// Answers whatever is not for a platform.
pub async fn serve(
    request: &HttpRequest,
    body: &[u8],
    shared: &Shared,
    visitor: Result<Visitor, Denial>,
) -> HttpResponse {
    if let Some(asset) = ASSETS.iter().find(|asset| asset.name == request.path()) {
        return asset.response();
    }
    let header =
        |name| request.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or("");
    let texts = texts_for(header(ACCEPT_LANGUAGE));
    let access = &shared.access;
    let (is_post, is_for_script) =
        (request.method() == "POST", header(ACCEPT).contains("application/json"));
    let form = Fields::read(if is_post { body } else { request.query_string().as_bytes() });
    let guest = Guest {
        texts,
        visitor: visitor.as_ref().ok(),
        has_operator: access.has_operator(),
        has_targets: !shared.seen.targets.is_empty(),
        address: request.uri().path_and_query().map_or("/", |address| address.as_str()),
        now: Utc::now().naive_utc(),
    };
    if request.path() == "/login" && is_post {
        return log_in(request, &guest, access, &form).await;
    }
    let scene = shared.scene();
    let answer = match &visitor {
        _ if form.has_nul() => {
            Answer::error(StatusCode::BAD_REQUEST, "parameters must not contain NUL")
        }
        Err(denial) => denied(texts, *denial, &Entry::new("", guest.address)),
        Ok(_) if request.path() == "/login" => {
            let entry = Entry::new("", form.get("to").unwrap_or_default());
            log_in_form(texts, StatusCode::OK, "", &entry)
        }
        Ok(_) if request.path() == "/held/export" => match (&*scene, form.number("cause")) {
            (Scene::Waiting(..), _) => not_begun(texts, &scene),
            (_, Err(reason)) => Answer::error(StatusCode::BAD_REQUEST, &reason),
            (_, Ok(cause)) => return export(scene, cause),
        },
        Ok(visitor) if is_post => {
            if !visitor.sent(form.get("form")) {
                Answer::error(StatusCode::FORBIDDEN, texts.forged)
            } else if request.path() == "/logout" {
                return go_to("/", &Access::end_session());
            } else {
                post(&guest, visitor, request.path(), form, &scene).await
            }
        }
        Ok(_)
            if is_for_script
                && request.path() == "/event"
                && form.get("id").is_none_or(str::is_empty) =>
        {
            Answer::error(StatusCode::BAD_REQUEST, "id: it is missing")
        }
        Ok(_) => get(&guest, request.path(), &form, shared).await,
    };
    answer.response(&guest, is_for_script)
}

/// Nothing from elsewhere, nothing within the page: whatever a body contains, it cannot become a script.
const HEADERS: &[(&str, &str)] = &[
    (
        "content-security-policy",
        "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; connect-src 'self'; \
         form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
    ("vary", "accept, accept-language, cookie"),
];

fn go_to(path: &str, cookie: &str) -> HttpResponse {
    let mut response = HttpResponse::SeeOther();
    response.insert_header((LOCATION, path)).insert_header((SET_COOKIE, cookie)).finish()
}

/// Who logs in, and where he wanted to go.
struct Entry {
    name: String,
    /// An address of this page.
    to: String,
}

impl Entry {
    fn new(name: &str, to: &str) -> Self {
        let path = to.split('?').next().unwrap_or_default();
        let is_own = to.starts_with('/')
            && !to.starts_with("//")
            && !to.contains(|letter: char| letter == '\\' || letter.is_control());
        // A form that was sent without a session is not sent by going there.
        let is_page = methods(path).starts_with("GET") && path != "/login";
        let to = if is_own && is_page { to } else { "/" };
        Self { name: name.trim().chars().take(100).collect(), to: to.to_owned() }
    }
}

async fn log_in(
    request: &HttpRequest,
    guest: &Guest<'_>,
    access: &Access,
    form: &Fields,
) -> HttpResponse {
    let field = |name| form.get(name).unwrap_or_default();
    let entry = Entry::new(field("name"), field("to"));
    let denial = match access.role(field("token"), peer(request)).await {
        Ok(role) if !entry.name.is_empty() => {
            return go_to(&entry.to, &access.begin_session(role, &entry.name));
        }
        Ok(_) => Denial::Unknown,
        Err(denial) => denial,
    };
    denied(guest.texts, denial, &entry).response(guest, false)
}

fn denied(t: &Texts, denial: Denial, entry: &Entry) -> Answer {
    match denial {
        Denial::Unknown => log_in_form(t, StatusCode::UNAUTHORIZED, t.need_log_in, entry),
        Denial::Wrong => log_in_form(t, StatusCode::UNAUTHORIZED, t.wrong_token, entry),
        Denial::TooMany => log_in_form(t, StatusCode::TOO_MANY_REQUESTS, t.too_many, entry),
    }
}

fn log_in_form(t: &Texts, status: StatusCode, error: &str, entry: &Entry) -> Answer {
    let html = html! {
        form.login.card method="post" action="/login" {
            h1 { (t.log_in) }
            @if !error.is_empty() { p.error role="alert" { (error) } }
            input type="hidden" name="to" value=(entry.to);
            label { (t.your_name) input name="name" required maxlength="100" autocomplete="username" autofocus value=(entry.name); }
            p.quiet { (t.your_name_more) }
            label { (t.token) input name="token" type="password" required autocomplete="current-password"; }
            p.quiet { (t.token_more) }
            button.main { (t.log_in) }
        }
    };
    Answer { status, ..Answer::new(Part::None, t.log_in, html, json!({ "error": error })) }
}

/// The service waits for something, and says for what.
fn not_begun(t: &Texts, scene: &Scene) -> Answer {
    let reason = match scene {
        Scene::Waiting(part, reason) => format!("{part}: {reason}"),
        Scene::Running(_) => String::new(),
    };
    let html = html! {
        div.headline { h1.warn { (t.not_begun) } p { (reason) } p.quiet { (t.begins_by_itself) } }
    };
    let json = json!({ "error": format!("{}: {reason}", t.not_begun) });
    let answer = Answer::new(Part::None, t.not_begun, html, json).live();
    Answer { status: StatusCode::SERVICE_UNAVAILABLE, ..answer }
}

async fn post(
    guest: &Guest<'_>,
    visitor: &Visitor,
    path: &str,
    form: Fields,
    scene: &Scene,
) -> Answer {
    let t = guest.texts;
    let Scene::Running(RuntimeHandles { ops, event_types, .. }) = scene else {
        return not_begun(t, scene);
    };
    if visitor.role < Role::Operator {
        let reason = if guest.has_operator { t.log_in_to_decide } else { t.read_only };
        return Answer::error(StatusCode::FORBIDDEN, reason);
    }
    let back = actions::back(path, &form);
    let request = actions::Request::read(t, path, &form);
    let (request, seen) = match request.and_then(|read| Ok((read, actions::Seen::read(&form)?))) {
        Ok(read) => read,
        Err(reason) => {
            let html = actions::page(guest, &[actions::Outcome::not(reason.clone())], &back);
            let answer = Answer::new(Part::None, t.result, html, json!({ "error": reason }));
            return Answer { status: StatusCode::BAD_REQUEST, ..answer };
        }
    };
    let name = visitor.name.clone().or_else(|| form.get("by").map(str::to_owned));
    let name = name.unwrap_or_else(|| "(token)".to_owned());
    let note = form.get("note").unwrap_or_default().trim().to_owned();
    let (ops, event_types) = (ops.clone(), event_types.clone());
    let store = ops.store.clone();
    let work = actix::spawn(async move {
        let act = move |_: &_| {
            let person = Operator { name: &name, note: &note };
            actions::act(t, &ops, &event_types, &request, seen, person)
        };
        store.run(act).await
    });
    let outcomes = match tokio::time::timeout(ANSWER_TIMEOUT, work).await {
        Ok(Ok(Ok(outcomes))) => outcomes,
        Ok(Ok(Err(error))) => return away(t, &error),
        Ok(Err(error)) => return away(t, &error),
        Err(_) => vec![actions::Outcome::not(t.goes_on.to_owned())],
    };
    let html = actions::page(guest, &outcomes, &back);
    Answer::new(Part::None, t.result, html, actions::json(&outcomes))
}

fn away(t: &Texts, error: &dyn std::fmt::Display) -> Answer {
    Answer::error(StatusCode::SERVICE_UNAVAILABLE, &fill(t.database_away, &[&error.to_string()]))
}

async fn get(guest: &Guest<'_>, path: &str, query: &Fields, shared: &Shared) -> Answer {
    let t = guest.texts;
    let scene = shared.scene();
    if path == "/" {
        let overview = look(shared, &scene).await;
        let (html, json) = (overview.html(guest), overview.json());
        return Answer::new(Part::Overview, t.overview, html, json).live();
    }
    let Scene::Running(insight) = &*scene else { return not_begun(t, &scene) };
    let after = match query.number("after") {
        Ok(after) => after,
        Err(reason) => return Answer::error(StatusCode::BAD_REQUEST, &reason),
    };
    let parts: Vec<&str> = path.trim_start_matches('/').split('/').collect();
    let found = match parts.as_slice() {
        ["held"] => causes_page(guest, insight).await,
        ["held", "cause", id] => cause_page(guest, insight, id.parse().ok(), after).await,
        ["held", id] => message_page(guest, insight, id.parse().ok()).await,
        ["outbox"] => outbox_page(guest, insight, &look(shared, &scene).await).await,
        ["outbox", "to", name] => {
            target_page(guest, insight, &look(shared, &scene).await, name, after).await
        }
        ["outbox", id] => outgoing_page(guest, insight, id.parse().ok()).await,
        ["event"] => event_page(guest, insight, query.get("id").map(str::to_owned)).await,
        ["activity"] => activity_page(guest, insight).await,
        _ => Ok(Answer::error(StatusCode::NOT_FOUND, t.not_found)),
    };
    found.unwrap_or_else(|error| away(t, &error))
}

impl RuntimeHandles {
    /// Reads for the page, with the consumer's name.
    async fn read<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut DbConnection, &str) -> diesel::QueryResult<T> + Send + 'static,
    ) -> Result<T, TransactionError> {
        let consumer = self.ops.consumer.clone();
        self.reading.read(TIME_LIMIT, move |tx| work(tx, &consumer)).await
    }
}

type Found = Result<Answer, TransactionError>;

async fn causes_page(guest: &Guest<'_>, insight: &RuntimeHandles) -> Found {
    let causes = insight.read(held_causes).await?;
    let json = causes.iter().map(HeldCause::json).collect();
    Ok(Answer::new(Part::Held, guest.texts.held, held::causes(guest, &causes), json).live())
}

async fn cause_page(
    guest: &Guest<'_>,
    insight: &RuntimeHandles,
    id: Option<i64>,
    after_id: Option<i64>,
) -> Found {
    let read = move |tx: &mut DbConnection, consumer: &str| {
        let cause = held_causes(tx, consumer)?.into_iter().find(|cause| Some(cause.id) == id);
        let Some(cause) = cause else { return Ok(None) };
        let filter = HeldFilter { cause: id, after_id, ..HeldFilter::default() };
        let messages = brief_held(tx, consumer, &filter, held::MESSAGES as i64 + 1)?;
        let last = newest_of_cause(tx, consumer, cause.id)?.unwrap_or_default();
        Ok(Some((cause, messages, last)))
    };
    let Some((cause, messages, last)) = insight.read(read).await? else {
        return Ok(Answer::error(StatusCode::NOT_FOUND, guest.texts.cause_gone));
    };
    let shown: Vec<Value> = messages.iter().take(held::MESSAGES).map(HeldBrief::json).collect();
    let json = json!({ "cause": cause.json(), "messages": shown, "last": last });
    let html = held::cause(guest, &cause, &messages, last);
    Ok(Answer::new(Part::Held, held::reason_texts(guest.texts, &cause.reason).0, html, json))
}

async fn message_page(guest: &Guest<'_>, insight: &RuntimeHandles, id: Option<i64>) -> Found {
    let ops = insight.ops.clone();
    let read = move |tx: &mut DbConnection, consumer: &str| {
        let found = id.map(|id| find_held(tx, consumer, id)).transpose()?.flatten();
        found.map(|message| Beside::look(tx, &ops, message)).transpose()
    };
    let Some(beside) = insight.read(read).await? else {
        return Ok(Answer::error(StatusCode::NOT_FOUND, guest.texts.no_longer_held));
    };
    let title = format!("{} {}", guest.texts.message, beside.message.id);
    Ok(Answer::new(Part::Held, &title, held::message(guest, &beside), beside.json()))
}

async fn event_page(guest: &Guest<'_>, insight: &RuntimeHandles, id: Option<String>) -> Found {
    let title = guest.texts.event;
    let Some(id) = id.filter(|id| !id.is_empty()) else {
        return Ok(Answer::new(Part::Event, title, event::page(guest, None), Value::Null));
    };
    let targets = insight.ops.targets.clone();
    let find = move |tx: &mut DbConnection, consumer: &str| {
        let record = inspect(tx, consumer, &id)?;
        Ok(event::Found { unsent: unsent(tx, consumer, &id, &targets)?, id, record })
    };
    let found = insight.read(find).await?;
    let mut json = event_json(&found.id, &found.record);
    json["outbox"] = found.unsent.iter().map(OutboxMessage::json).collect();
    Ok(Answer::new(Part::Event, title, event::page(guest, Some(&found)), json))
}

async fn outbox_page(guest: &Guest<'_>, insight: &RuntimeHandles, overview: &Overview) -> Found {
    let targets = insight.ops.targets.clone();
    let unknown = insight.read(move |tx, consumer| unknown_targets(tx, consumer, &targets)).await?;
    let json = json!({ "targets": overview.json()["targets"], "undeclared": unknown });
    let html = outbox::targets(guest, &overview.outbox(guest, ""), &unknown);
    Ok(Answer::new(Part::Outbox, guest.texts.outbox, html, json).live())
}

async fn target_page(
    guest: &Guest<'_>,
    insight: &RuntimeHandles,
    overview: &Overview,
    name: &str,
    after_id: Option<i64>,
) -> Found {
    let target = Some(name.to_owned());
    let read = move |tx: &mut DbConnection, consumer: &str| {
        let of = |for_a_person| OutboxFilter {
            target: target.clone(),
            for_a_person: Some(for_a_person),
            after_id,
        };
        let dead = list_outgoing(tx, consumer, &of(true), outbox::MESSAGES as i64 + 1)?;
        let waiting = OutboxFilter { after_id: None, ..of(false) };
        Ok((dead, list_outgoing(tx, consumer, &waiting, outbox::MESSAGES as i64)?))
    };
    let (dead, waiting) = insight.read(read).await?;
    if dead.is_empty() && waiting.is_empty() && !insight.ops.targets.iter().any(|one| one == name) {
        return Ok(Answer::error(StatusCode::NOT_FOUND, guest.texts.no_target));
    }
    let all = |of: &[OutboxMessage]| {
        of.iter().take(outbox::MESSAGES).map(OutboxMessage::json).collect::<Value>()
    };
    let json = json!({ "target": name, "for_a_person": all(&dead), "waiting": all(&waiting) });
    let state = overview.target(guest, name);
    Ok(Answer::new(Part::Outbox, name, outbox::target(guest, name, &state, &dead, &waiting), json))
}

async fn outgoing_page(guest: &Guest<'_>, insight: &RuntimeHandles, id: Option<i64>) -> Found {
    let read = move |tx: &mut DbConnection, consumer: &str| {
        Ok(id.map(|id| outgoing(tx, consumer, id)).transpose()?.flatten())
    };
    let Some((message, payload)) = insight.read(read).await? else {
        return Ok(Answer::error(StatusCode::NOT_FOUND, guest.texts.no_longer_unsent));
    };
    let mut json = message.json();
    // As a text: no number in it is to be rounded.
    json["payload"] = payload.as_str().into();
    let title = format!("{} {}", guest.texts.message, message.id);
    Ok(Answer::new(Part::Outbox, &title, outbox::message(guest, &message, &payload), json))
}

/// All messages of a cause with their bodies, one JSON object a line, read a few at a time.
fn export(scene: Arc<Scene>, cause: Option<i64>) -> HttpResponse {
    let first = HeldFilter { cause, ..HeldFilter::default() };
    let lines = futures_util::stream::try_unfold((scene, first), async |(scene, mut filter)| {
        let Scene::Running(insight) = &*scene else { return Ok(None) };
        let wanted = filter.clone();
        let read =
            move |tx: &mut DbConnection, consumer: &str| list_held(tx, consumer, &wanted, EXPORTED);
        let messages = insight.read(read).await.map_err(std::io::Error::other)?;
        let Some(last) = messages.last() else { return Ok(None) };
        filter.after_id = Some(last.id);
        let lines: String = messages.iter().map(|one| format!("{}\n", one.export())).collect();
        Ok::<_, std::io::Error>(Some((web::Bytes::from(escape::lines(&lines)), (scene, filter))))
    });
    HttpResponse::Ok().content_type("application/jsonl").streaming(lines)
}

async fn activity_page(guest: &Guest<'_>, insight: &RuntimeHandles) -> Found {
    let deeds = insight.read(|tx, consumer| last_deeds(tx, consumer, DEEDS)).await?;
    let html = activity::page(guest, &deeds);
    Ok(Answer::new(Part::Activity, guest.texts.activity, html, activity::json(&deeds)))
}

/// What is so now.
async fn look(shared: &Shared, scene: &Scene) -> Overview {
    let troubles = troubles(scene).await.into_iter().collect();
    let insight = match scene {
        Scene::Running(insight) => insight,
        Scene::Waiting(part, reason) => {
            let database =
                DatabaseState { url: shared.seen.database.clone(), tables: Err(reason.clone()) };
            return Overview {
                consumer: shared.seen.consumer.clone(),
                waits_for: Some(format!("{part}: {reason}")),
                troubles: Vec::new(),
                queues: Vec::new(),
                event_types: Vec::new(),
                targets: Vec::new(),
                database,
            };
        }
    };
    let start = Instant::now();
    let names = shared.seen.targets.clone();
    let read = move |tx: &mut DbConnection, consumer: &str| {
        let outgoing = names.iter().map(|target| count_outgoing(tx, consumer, target));
        let outgoing = outgoing.collect::<Result<_, _>>()?;
        let (causes, paused) = (held_causes(tx, consumer)?, paused(tx, consumer)?);
        Ok(Tables { causes, paused, outgoing })
    };
    let tables = insight.read(read).await.map_err(|error| error.to_string());
    let took = start.elapsed();
    let view = insight.eye.look().await;
    let status = view.as_ref().map(|view| &view.status);
    let histories = shared.histories();
    let queues = insight.ops.queues.iter().enumerate().map(|(number, queue)| QueueState {
        name: queue.name.clone(),
        history: histories.get(number).cloned().unwrap_or_default(),
        limit: queue.max_unacked,
        waiting: status.and_then(|status| status.queues.get(number)).copied().unwrap_or(0),
    });
    let event_types = insight.event_types.iter().enumerate().map(|(number, name)| {
        let seen = status.and_then(|status| status.types.get(number));
        TypeState {
            name: name.clone(),
            applied: shared.seen.metrics.applied(name),
            waiting: seen.map_or(0, |seen| seen.waiting),
            is_closed: seen.is_some_and(|seen| seen.is_closed),
        }
    });
    let outgoing = tables.as_ref().map_or(&[][..], |tables| &tables.outgoing);
    let target = |(name, messages): (&String, &(usize, usize))| TargetState {
        name: name.clone(),
        messages: *messages,
        refusal: shared.seen.metrics.refusal(name),
    };
    let targets = shared.seen.targets.iter().zip(outgoing).map(target).collect();
    Overview {
        consumer: shared.seen.consumer.clone(),
        waits_for: None,
        troubles,
        queues: queues.collect(),
        event_types: event_types.collect(),
        targets,
        database: DatabaseState {
            url: shared.seen.database.clone(),
            tables: tables.map(|tables| (tables, took)),
        },
    }
}
