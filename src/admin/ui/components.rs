use chrono::{NaiveDateTime, TimeDelta};
use maud::{Markup, html};

use super::context::PageContext;
use super::format::{number, url_encode};
use super::payload::json_block;
use super::texts::{Texts, fill};
use crate::outcome::HoldReason;
use crate::store::{HeldCause, HeldDecision};

/// Messages per page, which is also the limit for one bulk action.
pub const PAGE_SIZE: usize = 50;

/// Returns a hold reason's description and the advice for it.
pub fn reason_texts(t: &Texts, reason: &str) -> (&'static str, &'static str) {
    match HoldReason::named(reason) {
        Some(HoldReason::Malformed) | None => (t.malformed, t.malformed_advice),
        Some(HoldReason::Conflict) => (t.conflict, t.conflict_advice),
        Some(HoldReason::Rejected) => (t.rejected, t.rejected_advice),
        Some(HoldReason::PastHorizon) => (t.past_horizon, t.past_horizon_advice),
        Some(HoldReason::Unclear) => (t.in_doubt, t.in_doubt_advice),
        Some(HoldReason::InHand) => (t.correction_pending, t.correction_pending_advice),
        Some(HoldReason::GivenUp) => (t.retries_exhausted, t.retries_exhausted_advice),
        Some(HoldReason::Failing) => (t.failing, t.failing_advice),
        Some(HoldReason::UnknownType) => (t.unknown_type, t.unknown_type_advice),
        Some(HoldReason::TypeClosed) => (t.type_suspended, t.type_suspended_advice),
        Some(HoldReason::Paused) => (t.type_paused, t.type_paused_advice),
        Some(HoldReason::Crowded) => (t.overflow, t.overflow_advice),
        Some(HoldReason::Suspect) => (t.suspect, t.suspect_advice),
        Some(HoldReason::Drained) => (t.drained, t.drained_advice),
    }
}

pub fn reason_suffix(t: &Texts, reason: &str) -> Markup {
    html! {
        @if HoldReason::named(reason).is_some() {
            " (" code { (reason) } ": " (reason_texts(t, reason).0) ")"
        }
    }
}

pub fn needs_attention(reason: &str) -> bool {
    let reason = HoldReason::named(reason);
    reason.is_some_and(|reason| reason.is_for_a_person() || reason == HoldReason::UnknownType)
}

pub fn action_text<'a>(t: &Texts, action: &'a str) -> &'a str {
    match action {
        "paused" => t.audit_paused,
        "resumed" => t.audit_resumed,
        "retried" => t.audit_retried,
        "applied again" => t.audit_reapplied,
        "settled" | "dismissed" => t.audit_discarded,
        "forgotten" => t.audit_purged,
        "corrected" => t.audit_corrected,
        "unsent" => t.audit_outbox_discarded,
        other => other,
    }
}

pub fn tag(class: &str, text: &str) -> Markup {
    html! { span class={ "tag " (class) } { (text) } }
}

/// Shortens text for a list. Database errors can be arbitrarily long.
pub fn truncate(detail: &str) -> String {
    let mut text: String = detail.chars().take(200).collect();
    if text.len() < detail.len() {
        text.push('…');
    }
    text
}

pub fn event_link(id: &str) -> Markup {
    html! { a href={ "/event?id=" (url_encode(id)) } { code { (id) } } }
}

pub fn key_link(key: &str) -> Markup {
    html! { a href={ "/held/search?key=" (url_encode(key)) } { code { (key) } } }
}

pub fn target_link(name: &str) -> Markup {
    html! { a href={ "/outbox/to/" (url_encode(name)) } { (name) } }
}

pub fn next_attempt(ctx: &PageContext, at: Option<NaiveDateTime>) -> Markup {
    let t = ctx.texts;
    match at {
        None => html! { (t.next_never) },
        Some(at) if at <= ctx.now + TimeDelta::seconds(1) => html! { (t.next_now) },
        Some(at) => ctx.relative_time(at),
    }
}

pub fn held_next_attempt(ctx: &PageContext, at: Option<NaiveDateTime>, reason: &str) -> Markup {
    if at.is_some() && reason == HoldReason::UnknownType.as_str() {
        return html! { (ctx.texts.next_applier) };
    }
    next_attempt(ctx, at)
}

pub fn cause_list<'a>(ctx: &PageContext, causes: impl Iterator<Item = &'a HeldCause>) -> Markup {
    let t = ctx.texts;
    html! {
        ul.causes { @for cause in causes {
            li { a href={ "/held/cause/" (cause.id) } {
                span.count { (number(cause.messages)) }
                span.cause {
                    (tag("", &cause.reason)) " " strong { (reason_texts(t, &cause.reason).0) }
                    @if let Some(event_type) = &cause.event_type { " " code { (event_type) } }
                    span.detail { (cause.cause) }
                }
                span.since {
                    span { (t.first_held) " " (ctx.relative_time(cause.first_held_at)) }
                    span { (t.last_held) " " (ctx.relative_time(cause.last_held_at)) }
                }
            } }
        } }
    }
}

pub fn decision_list(ctx: &PageContext, decisions: &[HeldDecision]) -> Markup {
    let t = ctx.texts;
    html! {
        ul.plain { @for row in decisions {
            li {
                (tag("", action_text(t, &row.decision))) " "
                (t.message) " " (row.held_id) (reason_suffix(t, &row.reason)) " · "
                strong { (row.decided_by) } " · " (ctx.relative_time(row.decided_at))
                @if !row.note.is_empty() { p.note { (row.note) } }
                @if let Some(payload) = &row.payload { (json_block(t, payload, &[])) }
            }
        } }
    }
}

/// The checkbox needs JavaScript, so it stays hidden until the script reveals it.
pub fn select_all(t: &Texts) -> Markup {
    html! { input type="checkbox" data-select-all aria-label=(t.select_all) hidden; }
}

pub fn select_message(t: &Texts, id: i64) -> Markup {
    let label = fill(t.select, &[&id.to_string()]);
    html! { input type="checkbox" name="id" value=(id) aria-label=(label); }
}

pub fn note_field(t: &Texts, is_required: bool) -> Markup {
    html! {
        label {
            (t.note) input name="note" maxlength="1000" autocomplete="off" required[is_required];
        }
    }
}

/// A disabled first button, so that pressing Enter cannot trigger a bulk action.
pub fn block_implicit_submit() -> Markup {
    html! { button disabled hidden {} }
}

pub fn bulk_buttons(t: &Texts, discard_path: &str) -> Markup {
    html! {
        div.action {
            (note_field(t, false))
            button { (t.retry_selected) }
            button.danger formaction=(discard_path) { (t.discard_selected) }
        }
    }
}

/// Replaces the action forms for clients that are not operators.
pub fn read_only_notice(ctx: &PageContext) -> Markup {
    let t = ctx.texts;
    html! {
        p.muted {
            @if ctx.has_operator() { a href=(ctx.login_url()) { (t.operator_required) } }
            @else { (t.read_only) }
        }
    }
}

pub fn action_results(t: &Texts, items: Markup, back: &str) -> Markup {
    html! {
        div.headline { h1 { (t.result) } }
        ul.results { (items) }
        p { a.button href=(back) { (t.back) } }
    }
}
