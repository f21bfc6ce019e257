use maud::{Markup, html};

use crate::admin::ui::components::{
    decision_list, event_link, held_next_attempt, key_link, note_field, read_only_notice,
    reason_texts, tag, truncate,
};
use crate::admin::ui::context::{PageContext, PageError};
use crate::admin::ui::format::number;
use crate::admin::ui::layout::Section;
use crate::admin::ui::page::{Page, PageResult};
use crate::admin::ui::payload::{json_block, message_body, pretty};
use crate::admin::ui::texts::{Texts, fill};
use crate::executor::short_digest;
use crate::ops::json;
use crate::ops::{HeldComparison, MAX_DIFFERENCES, format_time, format_time_utc};
use crate::outcome::HoldReason;
use crate::store::{DbConnection, HeldMessage, StoredClaim, find_held};

pub async fn show_message(ctx: &PageContext) -> PageResult<json::Comparison> {
    let (runtime, _) = ctx.runtime_and_cursor()?;
    let (t, id, ops) = (ctx.texts, ctx.path_id(), runtime.ops.clone());
    let read = move |tx: &mut DbConnection, consumer: &str| {
        let found = id.map(|id| find_held(tx, consumer, id)).transpose()?.flatten();
        found.map(|message| HeldComparison::load(tx, &ops, message)).transpose()
    };
    let comparison = runtime.read(read).await?.ok_or(PageError::NotFound(t.no_longer_held))?;
    let title = format!("{} {}", t.message, comparison.message.id);
    Ok(Page::new(Section::Held, &title, render(ctx, &comparison), (&comparison).into()))
}

fn render(ctx: &PageContext, comparison: &HeldComparison) -> Markup {
    let t = ctx.texts;
    let HeldComparison { message, event, .. } = comparison;
    let (title, advice) = reason_texts(t, &message.reason);
    html! {
        p.breadcrumb {
            a href="/held" { (t.all_causes) }
            " › " a href={ "/held/cause/" (message.cause) } { (title) }
        }
        div.headline {
            h1 { (t.message) " " (message.id) }
            p { (tag("warn", &message.reason)) " " strong { (title) } " · " (message.detail) }
            p.advice { strong { (t.what_to_do) } (advice) }
        }
        dl.facts {
            div { dt { (t.queue) } dd { (message.queue) } }
            div { dt { (t.message_id) } dd { code { (message.message_id) } } }
            @if let Some(id) = &message.event_id {
                div { dt { (t.event) } dd { (event_link(id)) } }
            }
            @if let Some(event_type) = &message.event_type {
                div { dt { (t.event_type) } dd { code { (event_type) } } }
            }
            @if let Some(key) = &message.ordering_key {
                div { dt { (t.ordering_key) } dd { (key_link(key)) } }
            }
            div { dt { (t.copies) } dd { (number(message.copies)) } }
            div { dt { (t.first_held) } dd { (ctx.relative_time(message.first_held_at)) } }
            div { dt { (t.last_held) } dd { (ctx.relative_time(message.last_held_at)) } }
            div {
                dt { (t.next_attempt) }
                dd { (held_next_attempt(ctx, message.next_try, &message.reason)) }
            }
        }
        @if event.is_ok() {
            section { h2 { (t.comparison) } (render_comparison(ctx, comparison)) }
        }
        @if let Some(record) = &comparison.record && !record.decisions.is_empty() {
            section { h2 { (t.history) } (decision_list(ctx, &record.decisions)) }
        }
        section {
            h2 { (t.actions) }
            @if ctx.is_operator() { (forms(ctx, comparison)) } @else { (read_only_notice(ctx)) }
        }
        details open[event.is_err()] {
            summary { (t.body) }
            @if let Err(reason) = event { p { (fill(t.invalid_event, &[reason])) } }
            (message_body(t, &message.body))
        }
    }
}

fn render_comparison(ctx: &PageContext, comparison: &HeldComparison) -> Markup {
    let (t, Ok(event)) = (ctx.texts, &comparison.event) else { return html! {} };
    let Some(claim) = comparison.claim() else { return html! { p.muted { (t.never_applied) } } };
    let incoming = [
        (t.event_type, event.event_type.clone()),
        (t.occurred_at, event.occurred_at.map_or_else(String::new, format_time_utc)),
        (t.digest, short_digest(&event.digest.0)),
    ];
    let rows = incoming.into_iter().zip(applied_values(claim));
    let rows = rows.filter(|((_, incoming), applied)| !incoming.is_empty() || !applied.is_empty());
    html! {
        div.scroll tabindex="0" role="region" aria-label=(t.comparison) { table.comparison {
            thead {
                tr {
                    td {} th scope="col" {
                        (t.was_applied) " " (ctx.relative_time(claim.processed_at))
                    }
                    th scope="col" { (t.this_message) }
                }
            }
            tbody {
                @for ((name, incoming), applied) in rows {
                    tr.differs[incoming != applied] {
                        th scope="row" { (name) }
                        td { code { (applied) } } td { code { (incoming) } }
                    }
                }
                @for difference in &comparison.differences {
                    tr.differs {
                        th scope="row" { (t.payload) " " code { (difference.pointer) } }
                        td { (value_cell(t, difference.applied.as_deref())) }
                        td { (value_cell(t, difference.incoming.as_deref())) }
                    }
                }
            }
        } }
        @if comparison.differences.len() == MAX_DIFFERENCES { p.muted { (t.list_truncated) } }
        @match &claim.payload {
            None => p.muted { (t.payload_unknown) },
            Some(_) if comparison.differences.is_empty() => p.muted { (t.no_difference) },
            Some(stored) => {
                div.pair {
                    figure {
                        figcaption { (t.was_applied) }
                        (json_block(t, stored, &comparison.differences))
                    }
                    figure {
                        figcaption { (t.this_message) }
                        (json_block(t, event.payload.as_str(), &comparison.differences))
                    }
                }
            }
        }
    }
}

fn applied_values(claim: &StoredClaim) -> [String; 3] {
    let occurred_at =
        claim.occurred_at.map_or_else(String::new, |at| format_time_utc(at.and_utc()));
    let digest = short_digest(&claim.claim.digest);
    [claim.event_type.clone(), occurred_at, digest]
}

fn value_cell(t: &Texts, text: Option<&str>) -> Markup {
    html! {
        @match text { Some(text) => code { (truncate(text)) }, None => span.muted { (t.absent) } }
    }
}

fn forms(ctx: &PageContext, comparison: &HeldComparison) -> Markup {
    let t = ctx.texts;
    let HeldMessage { id, reason, cause, last_held_at, .. } = &comparison.message;
    let held_as = |expected: HoldReason| expected.as_str() == reason;
    let hidden = html! {
        (ctx.csrf_field())
        input type="hidden" name="id" value=(id);
        input type="hidden" name="cause" value=(cause);
    };
    let discard_hint = match (&comparison.event, held_as(HoldReason::Conflict)) {
        (Err(_), _) => t.discard_malformed_hint,
        (_, true) => t.discard_conflict_hint,
        _ => t.discard_hint,
    };
    let not_applied = html! {
        @if held_as(HoldReason::Unclear) || held_as(HoldReason::PastHorizon) {
            input type="hidden" name="last_held_at" value=(format_time(*last_held_at));
            label.check {
                input type="checkbox" name="not_applied" value="yes"; (t.confirm_not_applied)
            }
        }
    };
    let note = note_field(t, true);
    html! {
        div.forms {
            @if !held_as(HoldReason::Conflict) {
                form.card method="post" action="/held/retry" {
                    h3 { (t.retry) } p.muted { (t.retry_hint) } (hidden)
                    (not_applied)
                    button.main { (t.retry) }
                }
            }
            @if let Ok(event) = &comparison.event && !held_as(HoldReason::Conflict) {
                form.card method="post" action="/held/correct" {
                    h3 { (t.correct) } p.muted { (t.correct_hint) } (hidden)
                    label { (t.payload)
                        textarea name="payload" rows="8" spellcheck="false" {
                            "\n" (pretty(event.payload.as_str()))
                        }
                    }
                    (not_applied)
                    (note)
                    button { (t.correct_apply) }
                }
            }
            form.card method="post" action="/held/discard" {
                h3 { (t.discard) } p.muted { (discard_hint) } (hidden) (note)
                button.danger { (t.discard) }
            }
        }
    }
}
