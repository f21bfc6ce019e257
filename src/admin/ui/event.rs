use maud::{Markup, html};

use super::components::{
    decision_list, next_attempt, note_field, reason_texts, tag, target_link, truncate,
};
use super::context::{PageContext, PageError};
use super::format::utc_time;
use super::layout::Section;
use super::page::{Page, PageResult};
use super::payload::{json_block, pretty};
use crate::executor::short_digest;
use crate::ops::json;
use crate::ops::{event_state, unsent_messages};
use crate::store::{
    AuditEntry, DbConnection, EventRecord, HeldBrief, MAX_INSPECTED_HELD, OutboxMessage, inspect,
};

struct Lookup {
    id: String,
    record: EventRecord,
    outbox: Vec<OutboxMessage>,
}

pub async fn show(ctx: &PageContext) -> PageResult<json::Event> {
    let id = ctx.fields.get("id").unwrap_or_default().to_owned();
    if id.is_empty() && ctx.wants_json {
        return Err(PageError::BadRequest("id: this parameter is required".into()));
    }
    let (runtime, _) = ctx.runtime_and_cursor()?;
    if id.is_empty() {
        return Ok(Page::html_only(Section::Event, ctx.texts.event, render(ctx, None)));
    }
    let targets = runtime.ops.targets.clone();
    let read = move |tx: &mut DbConnection, consumer: &str| {
        let record = inspect(tx, consumer, &id)?;
        Ok(Lookup { outbox: unsent_messages(tx, consumer, &id, &targets)?, id, record })
    };
    let lookup = runtime.read(read).await?;
    let json = json::Event::new(&lookup.id, &lookup.record, &lookup.outbox);
    Ok(Page::new(Section::Event, ctx.texts.event, render(ctx, Some(&lookup)), json))
}

fn render(ctx: &PageContext, lookup: Option<&Lookup>) -> Markup {
    let t = ctx.texts;
    html! {
        div.headline { h1 { (t.event) } p.muted { (t.search_intro) } }
        form.search method="get" action="/event" role="search" {
            input type="search" name="id" aria-label=(t.event_id) placeholder=(t.event_id) required
                autocomplete="off" autocapitalize="off" spellcheck="false"
                    autofocus[lookup.is_none()]
                value=(lookup.map_or("", |lookup| &lookup.id));
            button.main { (t.search) }
        }
        @if let Some(lookup) = lookup { (render_lookup(ctx, lookup)) }
    }
}

fn render_lookup(ctx: &PageContext, Lookup { id, record, outbox }: &Lookup) -> Markup {
    let t = ctx.texts;
    let EventRecord { claim, held, decisions, reapplications: reapplied, .. } = record;
    let (class, verdict) = match event_state(record) {
        "applied" => ("good", t.state_applied),
        "settled by hand" => ("good", t.state_discarded),
        "applied with a corrected payload" => ("good", t.state_corrected),
        "skipped" => ("good", t.state_skipped),
        "unclear" => ("warn", t.state_in_doubt),
        _ if !held.is_empty() => ("warn", t.state_held),
        _ => ("bad", t.state_not_applied),
    };
    html! {
        section.verdict {
            h2 class=(class) { (verdict) }
            p { code { (id) } }
            @if claim.is_none() && held.is_empty() && decisions.is_empty() {
                p.muted { (t.not_applied_hint) }
            }
            @if let Some(claim) = claim {
                dl.facts {
                    div {
                        dt { (if record.is_skipped { t.skipped_at } else { t.applied_at }) }
                        dd {
                            (utc_time(claim.processed_at)) span.muted {
                                " · " (ctx.relative_time(claim.processed_at))
                            }
                        }
                    }
                    div { dt { (t.event_type) } dd { code { (claim.event_type) } } }
                    div { dt { (t.message_id) } dd { code { (claim.message_id) } } }
                    @if let Some(at) = claim.occurred_at {
                        div { dt { (t.occurred_at) } dd { (utc_time(at)) } }
                    }
                    div { dt { (t.digest) } dd { code { (short_digest(&claim.claim.digest)) } } }
                }
            }
        }
        @if !held.is_empty() { section { h2 { (t.held_for_event) } (held_list(ctx, held)) } }
        @if !decisions.is_empty() { section { h2 { (t.history) } (decision_list(ctx, decisions)) } }
        @if !reapplied.is_empty() {
            section { h2 { (t.reapplied) } (reapply_list(ctx, reapplied)) }
        }
        @if !outbox.is_empty() {
            section { h2 { (t.unsent_messages) } (outbox_list(ctx, outbox)) }
        } @else if claim.is_some() && ctx.has_targets() {
            p.muted { (t.no_unsent_messages) }
        }
        @let payload = claim.as_ref().and_then(|claim| claim.payload.as_deref());
        @if let Some(payload) = payload {
            section { h2 { (t.payload) } (json_block(t, payload, &[])) }
        }
        // Reapplying reuses the event's outbox keys, so its earlier messages must be sent first.
        @let can_reapply = claim.is_some() && event_state(record) != "unclear" && outbox.is_empty();
        @if can_reapply && ctx.is_operator() { (reapply_form(ctx, id, payload, reapplied.len())) }
    }
}

fn held_list(ctx: &PageContext, held: &[HeldBrief]) -> Markup {
    let t = ctx.texts;
    html! {
        ul.plain { @for message in held {
            li {
                a href={ "/held/" (message.id) } { (t.message) " " (message.id) } " "
                (tag("warn", &message.reason)) " " (reason_texts(t, &message.reason).0) " · "
                (truncate(&message.detail))
                span.muted title=(utc_time(message.first_held_at)) {
                    " " (ctx.relative_time(message.first_held_at))
                }
            }
        } }
        @if held.len() == MAX_INSPECTED_HELD { p.muted { (ctx.texts.list_truncated) } }
    }
}

fn outbox_list(ctx: &PageContext, messages: &[OutboxMessage]) -> Markup {
    let t = ctx.texts;
    html! {
        ul.plain { @for message in messages {
            li {
                a href={ "/outbox/" (message.id) } { (t.message) " " (message.id) }
                " → " (target_link(&message.target)) " "
                @if !message.detail.is_empty() {
                    (tag("warn", t.not_sent)) " " (truncate(&message.detail))
                }
                span.muted { " · " (t.next_attempt) " " (next_attempt(ctx, message.next_try)) }
            }
        } }
    }
}

fn reapply_list(ctx: &PageContext, entries: &[AuditEntry]) -> Markup {
    html! {
        ul.plain { @for entry in entries {
            li {
                (ctx.relative_time(entry.done_at)) " · " strong { (entry.done_by) }
                p.note { (entry.note) }
            }
        } }
    }
}

fn reapply_form(
    ctx: &PageContext,
    id: &str,
    payload: Option<&str>,
    reapply_count: usize,
) -> Markup {
    let t = ctx.texts;
    html! {
        details {
            summary { (t.reapply) }
            form.card method="post" action="/event/again" {
                p.muted { (t.reapply_hint) }
                (ctx.csrf_field())
                input type="hidden" name="event" value=(id);
                input type="hidden" name="seen" value=(reapply_count);
                label { (t.payload)
                    textarea name="payload" rows="8" spellcheck="false" required {
                        "\n" (payload.map_or_else(String::new, pretty))
                    }
                }
                label.check {
                    input type="checkbox" name="differs" value="yes"; (t.allow_different_payload)
                }
                (note_field(t, true))
                button { (t.reapply) }
            }
        }
    }
}
