use maud::{Markup, html};
use schemars::JsonSchema;
use serde::Serialize;

use super::table::message_table;
use crate::admin::ui::components::{
    PAGE_SIZE, block_implicit_submit, bulk_buttons, cause_list, needs_attention, read_only_notice,
    reason_texts, tag,
};
use crate::admin::ui::context::{PageContext, PageError};
use crate::admin::ui::format::number;
use crate::admin::ui::layout::Section;
use crate::admin::ui::page::{Page, PageResult};
use crate::admin::ui::texts::fill;
use crate::ops::json;
use crate::outcome::{HoldReason, NextTry};
use crate::store::{
    DbConnection, HeldBrief, HeldCause, HeldFilter, held_causes, list_held_brief, newest_of_cause,
};

const MAX_CAUSES: usize = 200;

#[derive(Serialize, JsonSchema)]
pub struct CauseMessages {
    cause: json::HeldCause,
    #[schemars(length(max = PAGE_SIZE))]
    messages: Vec<json::HeldBrief>,
    /// The ID of the cause's newest message. Pass it to `/held/retry-all`.
    last: json::Id,
}

pub async fn list_causes(ctx: &PageContext) -> PageResult<Vec<json::HeldCause>> {
    let (runtime, _) = ctx.runtime_and_cursor()?;
    let causes = runtime.read(held_causes).await?;
    let json = causes.iter().map(Into::into).collect();
    Ok(Page::new(Section::Held, ctx.texts.held, render_causes(ctx, &causes), json).live())
}

pub async fn show_cause(ctx: &PageContext) -> PageResult<CauseMessages> {
    let (runtime, after_id) = ctx.runtime_and_cursor()?;
    let id = ctx.path_id();
    let read = move |tx: &mut DbConnection, consumer: &str| {
        let cause = held_causes(tx, consumer)?.into_iter().find(|cause| Some(cause.id) == id);
        let Some(cause) = cause else { return Ok(None) };
        let filter = HeldFilter { cause: id, after_id, ..HeldFilter::default() };
        let messages = list_held_brief(tx, consumer, &filter, PAGE_SIZE as i64 + 1)?;
        let last = newest_of_cause(tx, consumer, cause.id)?.unwrap_or_default();
        Ok(Some((cause, messages, last)))
    };
    let (cause, messages, last) =
        runtime.read(read).await?.ok_or(PageError::NotFound(ctx.texts.cause_gone))?;
    let html = render_cause(ctx, &cause, &messages, last);
    let messages = messages.iter().take(PAGE_SIZE).map(Into::into).collect();
    let json = CauseMessages { cause: (&cause).into(), messages, last: json::Id(last) };
    Ok(Page::new(Section::Held, reason_texts(ctx.texts, &cause.reason).0, html, json))
}

fn render_causes(ctx: &PageContext, causes: &[HeldCause]) -> Markup {
    let t = ctx.texts;
    let (dead, retrying): (Vec<_>, Vec<_>) =
        causes.iter().partition(|cause| needs_attention(&cause.reason));
    html! {
        div.headline { h1 { (t.held) } p.muted { (t.held_intro) } }
        // The form has its own page, because refreshing this page would clear the input.
        p { a href="/held/search" { (t.held_by_key) } }
        @if causes.is_empty() {
            p.empty { (t.nothing_held) br; span.muted { (t.nothing_held_hint) } }
        }
        @for (title, group) in [(t.dead_letters, dead), (t.retried_automatically, retrying)] {
            @if !group.is_empty() {
                section {
                    h2 {
                        (title) " " span.muted {
                            (number(group.iter().map(|cause| cause.messages).sum()))
                        }
                    }
                    (cause_list(ctx, group.into_iter().take(MAX_CAUSES)))
                }
            }
        }
    }
}

fn render_cause(ctx: &PageContext, cause: &HeldCause, found: &[HeldBrief], last: i64) -> Markup {
    let t = ctx.texts;
    let (title, advice) = reason_texts(t, &cause.reason);
    let (shown, has_more) = (&found[..found.len().min(PAGE_SIZE)], found.len() > PAGE_SIZE);
    let messages = if cause.messages == 1 { t.one_message } else { t.many_messages };
    html! {
        p.breadcrumb { a href="/held" { (t.all_causes) } }
        div.headline {
            h1 {
                (title) @if let Some(event_type) = &cause.event_type { " " code { (event_type) } }
            }
            p { (tag("warn", &cause.reason)) " " (cause.cause) }
            p.muted {
                (fill(messages, &[&number(cause.messages)])) " · "
                (t.first_held) " " (ctx.relative_time(cause.first_held_at)) " · "
                (t.last_held) " " (ctx.relative_time(cause.last_held_at))
            }
            p.advice {
                strong { (t.what_to_do) } (advice)
                @if cause.reason == HoldReason::TypeClosed.as_str() {
                    " " a href="/held" { (t.see_causes) }
                }
            }
        }
        @if ctx.is_operator() && can_be_scheduled(cause) && !found.is_empty() {
            form.action method="post" action="/held/retry-all" {
                (ctx.csrf_field())
                input type="hidden" name="cause" value=(cause.id);
                input type="hidden" name="last" value=(last);
                button.main { (fill(t.retry_all, &[&number(cause.messages)])) }
                span.muted { (t.retry_all_hint) }
            }
        }
        form method="post" action="/held/retry" {
            (block_implicit_submit())
            (ctx.csrf_field())
            input type="hidden" name="cause" value=(cause.id);
            (message_table(ctx, shown, ctx.is_operator()))
            @if ctx.is_operator() { (bulk_buttons(t, "/held/discard")) }
        }
        p { a href={ "/held/export?cause=" (cause.id) } download="held.jsonl" { (t.export) } }
        @if has_more && let Some(last) = shown.last() {
            p {
                a href={ "/held/cause/" (cause.id) "?after=" (last.id) } {
                    (fill(t.next_page, &[&PAGE_SIZE.to_string()]))
                }
            }
        }
        @if !ctx.is_operator() { (read_only_notice(ctx)) }
    }
}

/// Whether "retry all" is useful: the messages need no individual decision and are not already due.
fn can_be_scheduled(cause: &HeldCause) -> bool {
    let is_retryable =
        |reason: HoldReason| !reason.needs_word() && reason.next_try() != NextTry::AtOnce;
    cause.event_type.is_some() && HoldReason::named(&cause.reason).is_some_and(is_retryable)
}
