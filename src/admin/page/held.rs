//! What is held, and why?

use chrono::TimeDelta;
use maud::{Markup, html};

use super::frame::{Guest, encoded, full, number, tag};
use super::overview::is_for_a_person;
use super::payload::{document, text};
use super::texts::{Texts, fill};
use crate::executor::short_digest;
use crate::ops::{Beside, MAX_DIFFERENCES, time, time_utc};
use crate::outcome::{HoldReason, NextTry};
use crate::store::{HeldBrief, HeldCause, HeldMessage, MAX_HELD, StoredClaim};

/// Messages on a page: as many as can be decided about at once.
pub const MESSAGES: usize = 50;
/// Causes on a page.
const CAUSES: usize = 200;

/// What a reason means, and what to do about it.
pub fn reason_texts(t: &Texts, reason: &str) -> (&'static str, &'static str) {
    match HoldReason::named(reason) {
        Some(HoldReason::Malformed) | None => (t.malformed, t.malformed_todo),
        Some(HoldReason::Conflict) => (t.conflict, t.conflict_todo),
        Some(HoldReason::Rejected) => (t.rejected, t.rejected_todo),
        Some(HoldReason::PastHorizon) => (t.past_horizon, t.past_horizon_todo),
        Some(HoldReason::Unclear) => (t.unclear, t.unclear_todo),
        Some(HoldReason::InHand) => (t.in_hand, t.in_hand_todo),
        Some(HoldReason::GivenUp) => (t.given_up, t.given_up_todo),
        Some(HoldReason::Failing) => (t.failing, t.failing_todo),
        Some(HoldReason::UnknownType) => (t.unknown_type, t.unknown_type_todo),
        Some(HoldReason::TypeClosed) => (t.type_closed, t.type_closed_todo),
        Some(HoldReason::Paused) => (t.type_paused, t.type_paused_todo),
        Some(HoldReason::Crowded) => (t.crowded, t.crowded_todo),
        Some(HoldReason::Suspect) => (t.suspect, t.suspect_todo),
        Some(HoldReason::Drained) => (t.drained, t.drained_todo),
    }
}

/// All causes: those that wait for a person first.
pub fn causes(guest: &Guest<'_>, causes: &[HeldCause]) -> Markup {
    let t = guest.texts;
    let (people, machine): (Vec<_>, Vec<_>) =
        causes.iter().partition(|cause| is_for_a_person(&cause.reason));
    html! {
        div.headline { h1 { (t.held) } p.quiet { (t.held_lead) } }
        @if causes.is_empty() { p.empty { (t.nothing_held) br; span.quiet { (t.nothing_held_more) } } }
        @for (title, group) in [(t.for_a_person, people), (t.by_itself, machine)] {
            @if !group.is_empty() {
                section {
                    h2 { (title) " " span.quiet { (number(group.iter().map(|cause| cause.messages).sum())) } }
                    (cause_list(guest, group.into_iter().take(CAUSES)))
                }
            }
        }
    }
}

/// Causes with their counts.
pub fn cause_list<'a>(guest: &Guest<'_>, causes: impl Iterator<Item = &'a HeldCause>) -> Markup {
    let t = guest.texts;
    html! {
        ul.causes { @for cause in causes {
            li { a href={ "/held/cause/" (cause.id) } {
                span.count { (number(cause.messages)) }
                span.cause {
                    strong { (reason_texts(t, &cause.reason).0) }
                    @if let Some(event_type) = &cause.event_type { " " code { (event_type) } }
                    span.why { (cause.cause) }
                }
                span.since {
                    span { (t.first_held) " " (guest.when(cause.first_held_at)) }
                    span { (t.last_held) " " (guest.when(cause.last_held_at)) }
                }
            } }
        } }
    }
}

/// The messages of one cause; `last` is the newest of all.
pub fn cause(guest: &Guest<'_>, cause: &HeldCause, found: &[HeldBrief], last: i64) -> Markup {
    let t = guest.texts;
    let (title, todo) = reason_texts(t, &cause.reason);
    let (shown, has_more) = (&found[..found.len().min(MESSAGES)], found.len() > MESSAGES);
    let messages = if cause.messages == 1 { t.one_message } else { t.many_messages };
    html! {
        p.way { a href="/held" { (t.all_causes) } }
        div.headline {
            h1 { (title) @if let Some(event_type) = &cause.event_type { " " code { (event_type) } } }
            p { (cause.cause) }
            p.quiet {
                (fill(messages, &[&number(cause.messages)])) " · "
                (t.first_held) " " (guest.when(cause.first_held_at)) " · "
                (t.last_held) " " (guest.when(cause.last_held_at))
            }
            p.todo {
                strong { (t.what_to_do) } (todo)
                @if cause.reason == HoldReason::TypeClosed.as_str() { " " a href="/held" { (t.see_causes) } }
            }
        }
        @if guest.can_act() && can_be_scheduled(cause) && !found.is_empty() {
            form.action method="post" action="/held/retry-all" {
                (guest.form_token())
                input type="hidden" name="cause" value=(cause.id);
                input type="hidden" name="last" value=(last);
                button.main { (fill(t.retry_all, &[&number(cause.messages)])) }
                span.quiet { (t.retry_all_todo) }
            }
        }
        form method="post" action="/held/retry" {
            // Enter in a field presses the first button, and neither of the others is to be pressed by chance.
            button disabled hidden {}
            (guest.form_token())
            input type="hidden" name="cause" value=(cause.id);
            (message_table(guest, shown))
            @if guest.can_act() {
                div.action {
                    label { (t.note) input name="note" maxlength="1000" autocomplete="off"; }
                    button { (t.retry_chosen) }
                    button.danger formaction="/held/discard" { (t.discard_chosen) }
                }
            }
        }
        p { a href={ "/held/export?cause=" (cause.id) } download="held.jsonl" { (t.export) } }
        @if has_more && let Some(last) = shown.last() {
            p { a href={ "/held/cause/" (cause.id) "?after=" (last.id) } { (fill(t.more, &[&MESSAGES.to_string()])) } }
        }
        @if !guest.can_act() { (guest.why_no_forms()) }
    }
}

/// Whether its messages can be made due, and are not by themselves as soon as somebody may try them.
fn can_be_scheduled(cause: &HeldCause) -> bool {
    let waits = |reason: HoldReason| !reason.needs_word() && reason.next_try() != NextTry::AtOnce;
    cause.event_type.is_some() && HoldReason::named(&cause.reason).is_some_and(waits)
}

/// Shown by the script, which makes it work.
pub fn choose_all(t: &Texts) -> Markup {
    html! { input type="checkbox" data-choose-all aria-label=(t.choose_all) hidden; }
}

fn message_table(guest: &Guest<'_>, shown: &[HeldBrief]) -> Markup {
    let t = guest.texts;
    html! {
        div.scroll { table.messages {
            thead { tr {
                @if guest.can_act() { td { (choose_all(t)) } }
                th.number scope="col" { (t.message) } th scope="col" { (t.event) } th scope="col" { (t.why) }
                th scope="col" { (t.first_held) } th scope="col" { (t.next_try) }
            } }
            tbody { @for message in shown { tr {
                @if guest.can_act() { td {
                    input type="checkbox" name="id" value=(message.id)
                        aria-label=(fill(t.choose, &[&message.id.to_string()]));
                } }
                td.number { a href={ "/held/" (message.id) } { (message.id) } }
                td { @if let Some(id) = &message.event_id { (event_link(id)) } }
                td.why { (beginning(&message.detail)) }
                td { (guest.when(message.first_held_at)) }
                td { (next_try(guest, message.next_try, &message.reason)) }
            } } }
        } }
    }
}

/// A detail can be as long as what a database says.
pub fn beginning(detail: &str) -> String {
    let mut text: String = detail.chars().take(200).collect();
    if text.len() < detail.len() {
        text.push('…');
    }
    text
}

pub fn event_link(id: &str) -> Markup {
    html! { a href={ "/event?id=" (encoded(id)) } { code { (id) } } }
}

fn next_try(guest: &Guest<'_>, at: Option<chrono::NaiveDateTime>, reason: &str) -> Markup {
    let t = guest.texts;
    match at {
        None => html! { (t.next_never) },
        Some(_) if reason == HoldReason::UnknownType.as_str() => html! { (t.next_applier) },
        Some(at) if at <= guest.now + TimeDelta::seconds(1) => html! { (t.next_now) },
        Some(at) => guest.when(at),
    }
}

/// One message beside what was applied of its event.
pub fn message(guest: &Guest<'_>, beside: &Beside) -> Markup {
    let t = guest.texts;
    let Beside { message, event, .. } = beside;
    let (title, todo) = reason_texts(t, &message.reason);
    html! {
        p.way { a href="/held" { (t.all_causes) } " › " a href={ "/held/cause/" (message.cause) } { (title) } }
        div.headline {
            h1 { (t.message) " " (message.id) }
            p { (tag("warn", title)) " " (message.detail) }
            p.todo { strong { (t.what_to_do) } (todo) }
        }
        dl.facts {
            div { dt { (t.queue) } dd { (message.queue) } }
            div { dt { (t.message_id) } dd { code { (message.message_id) } } }
            @if let Some(id) = &message.event_id { div { dt { (t.event) } dd { (event_link(id)) } } }
            @if let Some(event_type) = &message.event_type { div { dt { (t.event_type) } dd { code { (event_type) } } } }
            div { dt { (t.copies) } dd { (number(message.copies)) } }
            div { dt { (t.first_held) } dd { (guest.when(message.first_held_at)) } }
            div { dt { (t.last_held) } dd { (guest.when(message.last_held_at)) } }
            div { dt { (t.next_try) } dd { (next_try(guest, message.next_try, &message.reason)) } }
        }
        @if event.is_ok() {
            section { h2 { (t.beside) } (compared(guest, beside)) }
        }
        @if let Some(record) = &beside.record && !record.decisions.is_empty() {
            section { h2 { (t.history) } (super::event::decisions(guest, &record.decisions)) }
        }
        section {
            h2 { (t.decide) }
            @if guest.can_act() { (forms(guest, beside)) } @else { (guest.why_no_forms()) }
        }
        details open[event.is_err()] {
            summary { (t.body) }
            @if let Err(reason) = event { p { (fill(t.no_event, &[reason])) } }
            (text(t, &message.body))
        }
    }
}

fn compared(guest: &Guest<'_>, beside: &Beside) -> Markup {
    let (t, Ok(event)) = (guest.texts, &beside.event) else { return html! {} };
    let Some(claim) = beside.claim() else { return html! { p.quiet { (t.never_applied) } } };
    let incoming = [
        (t.event_type, event.event_type.clone()),
        (t.occurred_at, event.occurred_at.map_or_else(String::new, time_utc)),
        (t.digest, short_digest(&event.digest.0)),
    ];
    let rows = incoming.into_iter().zip(applied_values(claim));
    let rows = rows.filter(|((_, incoming), applied)| !incoming.is_empty() || !applied.is_empty());
    html! {
        div.scroll tabindex="0" role="region" aria-label=(t.beside) { table.beside {
            thead { tr { td {} th scope="col" { (t.was_applied) " " (guest.when(claim.processed_at)) } th scope="col" { (t.came_now) } } }
            tbody {
                @for ((name, incoming), applied) in rows {
                    tr.differs[incoming != applied] {
                        th scope="row" { (name) } td { code { (applied) } } td { code { (incoming) } }
                    }
                }
                @for one in &beside.differences {
                    tr.differs {
                        th scope="row" { (t.payload) " " code { (one.pointer) } }
                        td { (side(t, one.applied.as_deref())) }
                        td { (side(t, one.incoming.as_deref())) }
                    }
                }
            }
        } }
        @if beside.differences.len() == MAX_DIFFERENCES { p.quiet { (t.perhaps_more) } }
        @match &claim.payload {
            None => p.quiet { (t.payload_unknown) },
            Some(_) if beside.differences.is_empty() => p.quiet { (t.no_difference) },
            Some(kept) => {
                div.pair {
                    figure { figcaption { (t.was_applied) } (document(t, kept, &beside.differences)) }
                    figure { figcaption { (t.came_now) } (document(t, event.payload.as_str(), &beside.differences)) }
                }
            }
        }
    }
}

fn applied_values(claim: &StoredClaim) -> [String; 3] {
    let occurred_at = claim.occurred_at.map_or_else(String::new, |at| time_utc(at.and_utc()));
    let digest = short_digest(&claim.claim.digest);
    [claim.event_type.clone(), occurred_at, digest]
}

fn side(t: &Texts, text: Option<&str>) -> Markup {
    html! { @match text { Some(text) => code { (beginning(text)) }, None => span.quiet { (t.absent) } } }
}

fn forms(guest: &Guest<'_>, beside: &Beside) -> Markup {
    let t = guest.texts;
    let HeldMessage { id, reason, cause, last_held_at, .. } = &beside.message;
    let is = |one: HoldReason| one.as_str() == reason;
    let hidden = html! {
        (guest.form_token())
        input type="hidden" name="id" value=(id);
        input type="hidden" name="cause" value=(cause);
    };
    let discard_todo = match (&beside.event, is(HoldReason::Conflict)) {
        (Err(_), _) => t.dismiss_todo,
        (_, true) => t.discard_conflict_todo,
        _ => t.discard_todo,
    };
    let not_applied = html! {
        @if is(HoldReason::Unclear) || is(HoldReason::PastHorizon) {
            input type="hidden" name="last_held_at" value=(time(*last_held_at));
            label.check { input type="checkbox" name="not_applied" value="yes"; (t.not_applied) }
        }
    };
    let note = html! { label { (t.note) input name="note" maxlength="1000" autocomplete="off" required; } };
    html! {
        div.forms {
            @if !is(HoldReason::Conflict) {
                form.card method="post" action="/held/retry" {
                    h3 { (t.retry) } p.quiet { (t.retry_todo) } (hidden)
                    (not_applied)
                    button.main { (t.retry) }
                }
            }
            @if let Ok(event) = &beside.event && !is(HoldReason::Conflict) {
                form.card method="post" action="/held/correct" {
                    h3 { (t.correct) } p.quiet { (t.correct_todo) } (hidden)
                    label { (t.payload)
                        textarea name="payload" rows="8" spellcheck="false" { "\n" (super::payload::pretty(event.payload.as_str())) }
                    }
                    (not_applied)
                    (note)
                    button { (t.correct_apply) }
                }
            }
            form.card method="post" action="/held/discard" {
                h3 { (t.discard) } p.quiet { (discard_todo) } (hidden) (note)
                button.danger { (t.discard) }
            }
        }
    }
}

/// Held messages of an event, on its page.
pub fn of_event(guest: &Guest<'_>, held: &[HeldBrief]) -> Markup {
    let t = guest.texts;
    html! {
        ul.plain { @for message in held {
            li {
                a href={ "/held/" (message.id) } { (t.message) " " (message.id) } " "
                (tag("warn", reason_texts(t, &message.reason).0)) " " (beginning(&message.detail))
                span.quiet title=(full(message.first_held_at)) { " " (guest.when(message.first_held_at)) }
            }
        } }
        @if held.len() == MAX_HELD { p.quiet { (guest.texts.perhaps_more) } }
    }
}
