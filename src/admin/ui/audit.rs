use maud::{Markup, html};
use schemars::JsonSchema;
use serde::Serialize;

use super::components::{action_text, event_link, reason_suffix, tag};
use super::context::PageContext;
use super::format::url_encode;
use super::layout::Section;
use super::page::{Page, PageResult};
use super::texts::Texts;
use crate::ops::format_time;
use crate::store::{AuditAction, AuditEntry, recent_audit_entries};

const MAX_ENTRIES: i64 = 200;

/// An audit log entry.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Deed")]
pub struct Entry {
    #[schemars(extend("format" = "date-time"))]
    done_at: String,
    done_by: String,
    #[schemars(extend("enum" = [
        "paused", "resumed", "retried", "applied again", "settled", "dismissed", "forgotten",
        "corrected", "unsent"
    ]))]
    action: String,
    /// The object of the action, for example `queue/orders` or `message/7`.
    subject: String,
    event_id: Option<String>,
    note: String,
}

pub async fn show(ctx: &PageContext) -> PageResult<Vec<Entry>> {
    let (runtime, _) = ctx.runtime_and_cursor()?;
    let entries =
        runtime.read(|tx, consumer| recent_audit_entries(tx, consumer, MAX_ENTRIES)).await?;
    let html = render(ctx, &entries);
    let json = entries.into_iter().map(|entry| Entry {
        done_at: format_time(entry.done_at),
        done_by: entry.done_by,
        action: entry.action,
        subject: entry.subject,
        event_id: entry.event_id,
        note: entry.note,
    });
    Ok(Page::new(Section::Audit, ctx.texts.audit_log, html, json.collect()))
}

fn render(ctx: &PageContext, entries: &[AuditEntry]) -> Markup {
    let t = ctx.texts;
    html! {
        div.headline { h1 { (t.audit_log) } p.muted { (t.audit_intro) } }
        @if entries.is_empty() { p.empty { (t.audit_empty) } } @else {
            div.scroll { table.entries {
                thead { tr {
                    th scope="col" { (t.time) }
                    th scope="col" { (t.operator) }
                    th scope="col" { (t.action) } th scope="col" { (t.details) }
                } }
                tbody { @for entry in entries { tr {
                    td { (ctx.relative_time(entry.done_at)) }
                    td { (entry.done_by) }
                    td {
                        (tag("", action_text(t, &entry.action))) " " (subject(t, entry))
                        @if let Some(id) = &entry.event_id { " " (event_link(id)) }
                    }
                    td.detail { (entry.note) }
                } } }
            } }
        }
    }
}

fn subject(t: &Texts, entry: &AuditEntry) -> Markup {
    if entry.action == AuditAction::Reapplied.as_str() {
        return event_link(&entry.subject);
    }
    match entry.subject.split_once('/') {
        Some(("cause", id)) => {
            html! { a href={ "/held/cause/" (url_encode(id)) } { (t.all_of_cause) } }
        }
        Some(("outbox", id)) => {
            html! { a href={ "/outbox/" (url_encode(id)) } { (t.message) " " (id) } }
        }
        Some(("message", ids)) => match ids.split_once(" (") {
            Some((id, reason)) => html! {
                (t.message) " " (id) (reason_suffix(t, reason.trim_end_matches(')')))
            },
            None => html! { (t.message) " " @for (index, id) in ids.split(", ").enumerate() {
                @if index > 0 { ", " } a href={ "/held/" (url_encode(id)) } { (id) }
            } },
        },
        Some(("queue", name)) => html! { (t.queue) " " (name) },
        Some(("type", name)) => html! { (t.event_type) " " (name) },
        Some(("target", name)) => html! { (t.target) " " (name) },
        _ => html! { (entry.subject) },
    }
}
