use maud::{Markup, html};
use schemars::JsonSchema;
use serde::Serialize;

use super::components::{
    PAGE_SIZE, block_implicit_submit, bulk_buttons, event_link, next_attempt, note_field,
    read_only_notice, select_all, select_message, tag, target_link, truncate,
};
use super::context::{PageContext, PageError};
use super::format::{number, url_encode};
use super::layout::Section;
use super::overview::{Snapshot, TargetSummary};
use super::page::{Page, PageResult};
use super::payload::json_block;
use super::texts::fill;
use crate::event::hex;
use crate::ops::json;
use crate::store::{
    DbConnection, OutboxFilter, OutboxMessage, find_outgoing, list_outgoing, unknown_targets,
};

#[derive(Serialize, JsonSchema)]
pub struct TargetList {
    targets: Vec<TargetSummary>,
    /// Targets that have unsent messages but are no longer configured.
    undeclared: Vec<String>,
}

#[derive(Serialize, JsonSchema)]
pub struct TargetMessages {
    target: String,
    /// Dead letters. The `after` parameter applies only to this list.
    #[schemars(length(max = PAGE_SIZE))]
    for_a_person: Vec<json::OutboxMessage>,
    #[schemars(length(max = PAGE_SIZE))]
    waiting: Vec<json::OutboxMessage>,
}

pub async fn list_targets(ctx: &PageContext) -> PageResult<TargetList> {
    let (runtime, _) = ctx.runtime_and_cursor()?;
    let snapshot = Snapshot::load(&ctx.state).await;
    let configured = runtime.ops.targets.clone();
    let undeclared =
        runtime.read(move |tx, consumer| unknown_targets(tx, consumer, &configured)).await?;
    let html = render_targets(ctx, &snapshot.target_table(ctx, "", None), &undeclared);
    let targets = snapshot.targets.iter().map(Into::into).collect();
    Ok(Page::new(Section::Outbox, ctx.texts.outbox, html, TargetList { targets, undeclared })
        .live())
}

pub async fn show_target(ctx: &PageContext) -> PageResult<TargetMessages> {
    let (runtime, after_id) = ctx.runtime_and_cursor()?;
    let name = ctx.request.match_info().query("name").to_owned();
    // The router decodes `%00`, which PostgreSQL would reject with an error.
    if name.contains('\0') {
        return Err(PageError::NotFound(ctx.texts.no_target));
    }
    let filter = |is_dead, after_id| OutboxFilter {
        target: Some(name.clone()),
        is_dead_letter: Some(is_dead),
        after_id,
    };
    let (dead, waiting) = (filter(true, after_id), filter(false, None));
    let read = move |tx: &mut DbConnection, consumer: &str| {
        let dead = list_outgoing(tx, consumer, &dead, PAGE_SIZE as i64 + 1)?;
        Ok((dead, list_outgoing(tx, consumer, &waiting, PAGE_SIZE as i64)?))
    };
    let (dead, waiting) = runtime.read(read).await?;
    if dead.is_empty() && waiting.is_empty() && !runtime.ops.targets.contains(&name) {
        return Err(PageError::NotFound(ctx.texts.no_target));
    }
    let state = Snapshot::load(&ctx.state).await.target_table(ctx, "", Some(&name));
    let list = |rows: &[OutboxMessage]| rows.iter().take(PAGE_SIZE).map(Into::into).collect();
    let json =
        TargetMessages { target: name.clone(), for_a_person: list(&dead), waiting: list(&waiting) };
    Ok(Page::new(Section::Outbox, &name, render_target(ctx, &name, &state, &dead, &waiting), json))
}

pub async fn show_message(ctx: &PageContext) -> PageResult<json::OutboxDetail> {
    let (runtime, _) = ctx.runtime_and_cursor()?;
    let (t, id) = (ctx.texts, ctx.path_id());
    let query =
        runtime.read(move |tx, consumer| id.map_or(Ok(None), |id| find_outgoing(tx, consumer, id)));
    let (message, payload) = query.await?.ok_or(PageError::NotFound(t.no_longer_in_outbox))?;
    let html = render_message(ctx, &message, &payload);
    let json = json::OutboxDetail { message: (&message).into(), payload };
    Ok(Page::new(Section::Outbox, &format!("{} {}", t.message, message.id), html, json))
}

fn render_targets(ctx: &PageContext, table: &Markup, unknown: &[String]) -> Markup {
    let t = ctx.texts;
    html! {
        div.headline { h1 { (t.outbox) } p.muted { (t.outbox_intro) } }
        (table)
        @if !unknown.is_empty() {
            section {
                h2 { (t.undeclared) }
                p.muted { (t.undeclared_hint) }
                ul.plain { @for name in unknown { li { (target_link(name)) } } }
            }
        }
    }
}

fn render_target(
    ctx: &PageContext,
    name: &str,
    state: &Markup,
    dead: &[OutboxMessage],
    waiting: &[OutboxMessage],
) -> Markup {
    let t = ctx.texts;
    let (shown, has_more) = (&dead[..dead.len().min(PAGE_SIZE)], dead.len() > PAGE_SIZE);
    html! {
        p.breadcrumb { a href="/outbox" { (t.all_targets) } }
        div.headline { h1 { (name) } }
        (state)
        @if dead.is_empty() && waiting.is_empty() { p.empty { (t.nothing_unsent) } }
        @if !dead.is_empty() {
            section {
                h2 { (t.dead_letters) }
                form method="post" action="/outbox/retry" {
                    (block_implicit_submit())
                    (ctx.csrf_field())
                    input type="hidden" name="target" value=(name);
                    (table(ctx, shown, ctx.is_operator()))
                    @if ctx.is_operator() { (bulk_buttons(t, "/outbox/discard")) }
                }
                @if has_more && let Some(last) = shown.last() {
                    p {
                        a href={ "/outbox/to/" (url_encode(name)) "?after=" (last.id) } {
                            (fill(t.next_page, &[&PAGE_SIZE.to_string()]))
                        }
                    }
                }
                @if !ctx.is_operator() { (read_only_notice(ctx)) }
            }
        }
        @if !waiting.is_empty() {
            section { h2 { (t.unsent) } (table(ctx, waiting, false)) }
        }
    }
}

fn table(ctx: &PageContext, messages: &[OutboxMessage], is_selectable: bool) -> Markup {
    let t = ctx.texts;
    html! {
        div.scroll { table.messages {
            thead { tr {
                @if is_selectable { td { (select_all(t)) } }
                th.number scope="col" { (t.message) }
                th scope="col" { (t.event) } th scope="col" { (t.details) }
                th scope="col" { (t.created) } th scope="col" { (t.next_attempt) }
            } }
            tbody { @for message in messages { tr {
                @if is_selectable { td { (select_message(t, message.id)) } }
                td.number { a href={ "/outbox/" (message.id) } { (message.id) } }
                td { (event_link(&message.event_id)) }
                td.detail { (truncate(&message.detail)) }
                td { (ctx.relative_time(message.created_at)) }
                td { (next_attempt(ctx, message.next_try)) }
            } } }
        } }
    }
}

fn render_message(ctx: &PageContext, message: &OutboxMessage, payload: &str) -> Markup {
    let t = ctx.texts;
    html! {
        p.breadcrumb { a href="/outbox" { (t.all_targets) } " › " (target_link(&message.target)) }
        div.headline {
            h1 { (t.message) " " (message.id) }
            @if !message.detail.is_empty() { p { (tag("warn", t.not_sent)) " " (message.detail) } }
            @if message.next_try.is_none() {
                p.advice { strong { (t.what_to_do) } (t.dead_letter_advice) }
            }
        }
        dl.facts {
            div { dt { (t.target) } dd { (target_link(&message.target)) } }
            div { dt { (t.event) } dd { (event_link(&message.event_id)) } }
            div { dt { (t.event_type) } dd { code { (message.event_type) } } }
            div { dt { (t.key) } dd { code { (hex(&message.message_key)) } } }
            @if let Some(key) = &message.ordering_key {
                div { dt { (t.ordering_key) } dd { code { (key) } } }
            }
            div { dt { (t.created) } dd { (ctx.relative_time(message.created_at)) } }
            div { dt { (t.failed_attempts) } dd { (number(message.tries.into())) } }
            div { dt { (t.next_attempt) } dd { (next_attempt(ctx, message.next_try)) } }
        }
        section { h2 { (t.payload) } (json_block(t, payload, &[])) }
        section {
            h2 { (t.actions) }
            @if ctx.is_operator() { (forms(ctx, message)) } @else { (read_only_notice(ctx)) }
        }
    }
}

fn forms(ctx: &PageContext, message: &OutboxMessage) -> Markup {
    let t = ctx.texts;
    let hidden = html! {
        (ctx.csrf_field())
        input type="hidden" name="id" value=(message.id);
        input type="hidden" name="target" value=(message.target);
    };
    html! {
        div.forms {
            form.card method="post" action="/outbox/retry" {
                h3 { (t.retry) } p.muted { (t.retry_outbox_hint) } (hidden)
                button.main { (t.retry) }
            }
            form.card method="post" action="/outbox/discard" {
                h3 { (t.discard) } p.muted { (t.discard_outbox_hint) } (hidden)
                (note_field(t, true))
                button.danger { (t.discard) }
            }
        }
    }
}
