use std::time::Duration;

use maud::html;

use super::command::{Parser, Preconditions};
use super::runner::{Outcome, Runner};
use crate::admin::ui::components::action_results;
use crate::admin::ui::context::{PageContext, PageError};
use crate::admin::ui::fields::Fields;
use crate::admin::ui::format::url_encode;
use crate::admin::ui::layout::Section;
use crate::admin::ui::page::{Page, PageResult};
use crate::store::Operator;

/// After this time the response is sent, and the action continues in the background.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);

pub async fn submit(ctx: &PageContext, parse: Parser) -> PageResult<Vec<Outcome>> {
    let (t, form, runtime) = (ctx.texts, &ctx.fields, ctx.runtime()?);
    if !ctx.is_operator() {
        let reason = if ctx.has_operator() { t.operator_required } else { t.read_only };
        return Err(PageError::Forbidden(reason));
    }
    let back = back_url(ctx.request.path(), form);
    let invalid = |error| PageError::InvalidForm { error, back: back.clone() };
    let command = parse(t, form).map_err(invalid)?;
    let preconditions = Preconditions::parse(form).map_err(invalid)?;
    let name = ctx.principal().and_then(|principal| principal.name.as_deref());
    let name = name.or(form.get("by")).unwrap_or("(token)").to_owned();
    let note = form.get("note").unwrap_or_default().trim().to_owned();
    let store = runtime.ops.store.clone();
    let run = move |_: &_| {
        let (ops, event_types) = (&runtime.ops, &runtime.event_types);
        let operator = Operator { name: &name, note: &note };
        Runner { t, ops, event_types, preconditions, operator }.run(command)
    };
    let task = actix::spawn(async move { store.run(run).await });
    let outcomes = match tokio::time::timeout(RESPONSE_TIMEOUT, task).await {
        Ok(Ok(Ok(outcomes))) => outcomes,
        Ok(Ok(Err(error))) => return Err(PageError::Database(error.to_string())),
        Ok(Err(error)) => return Err(PageError::Database(error.to_string())),
        Err(_) => vec![Outcome::failed(t.result_still_running.to_owned())],
    };
    let items = html! {
        @for outcome in &outcomes {
            li class=(if outcome.is_done { "good" } else { "warn" }) {
                @if let Some(id) = outcome.id { strong { (t.message) " " (id) } " " }
                (outcome.text)
            }
        }
    };
    Ok(Page::new(Section::None, t.result, action_results(t, items, &back), outcomes))
}

fn back_url(path: &str, form: &Fields) -> String {
    let value = |name| form.get(name).map(url_encode);
    match path.split('/').nth(1) {
        Some("held") => value("cause").map_or("/held".to_owned(), |id| format!("/held/cause/{id}")),
        Some("outbox") => {
            value("target").map_or("/outbox".to_owned(), |name| format!("/outbox/to/{name}"))
        }
        Some("event") => format!("/event?id={}", value("event").unwrap_or_default()),
        _ if form.get("subject").is_some_and(|subject| subject.starts_with("target/")) => {
            "/outbox".to_owned()
        }
        _ => "/".to_owned(),
    }
}
