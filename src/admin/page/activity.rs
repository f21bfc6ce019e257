//! Who did what, when, and why.

use maud::{Markup, html};
use serde_json::{Value, json};

use super::frame::{Guest, encoded, tag};
use super::held::reason_texts;
use super::texts::Texts;
use crate::ops::time;
use crate::outcome::HoldReason;
use crate::store::{Action, AuditEntry};

/// What people did last.
pub fn page(guest: &Guest<'_>, deeds: &[AuditEntry]) -> Markup {
    let t = guest.texts;
    html! {
        div.headline { h1 { (t.activity) } p.quiet { (t.activity_lead) } }
        @if deeds.is_empty() { p.empty { (t.nothing_done) } } @else {
            div.scroll { table.deeds {
                thead { tr {
                    th scope="col" { (t.when) } th scope="col" { (t.who) } th scope="col" { (t.what) } th scope="col" { (t.why) }
                } }
                tbody { @for deed in deeds { tr {
                    td { (guest.when(deed.done_at)) }
                    td { (deed.done_by) }
                    td {
                        (tag("", action_text(t, &deed.action))) " " (subject(t, deed))
                        @if let Some(id) = &deed.event_id { " " a href={ "/event?id=" (encoded(id)) } { code { (id) } } }
                    }
                    td.why { (deed.note) }
                } } }
            } }
        }
    }
}

/// With what it was done, as a link where there is something to see.
fn subject(t: &Texts, deed: &AuditEntry) -> Markup {
    let event = |id: &str| html! { a href={ "/event?id=" (encoded(id)) } { code { (id) } } };
    if deed.action == Action::AppliedAgain.as_str() {
        return event(&deed.subject);
    }
    match deed.subject.split_once('/') {
        Some(("cause", id)) => {
            html! { a href={ "/held/cause/" (encoded(id)) } { (t.all_of_cause) } }
        }
        Some(("outbox", id)) => {
            html! { a href={ "/outbox/" (encoded(id)) } { (t.message) " " (id) } }
        }
        Some(("message", ids)) => match ids.split_once(" (") {
            Some((id, reason)) => html! {
                (t.message) " " (id) (why_held(t, reason.trim_end_matches(')')))
            },
            None => html! { (t.message) " " @for (number, id) in ids.split(", ").enumerate() {
                @if number > 0 { ", " } a href={ "/held/" (encoded(id)) } { (id) }
            } },
        },
        Some(("queue", name)) => html! { (t.queue) " " (name) },
        Some(("type", name)) => html! { (t.event_type) " " (name) },
        Some(("target", name)) => html! { (t.target) " " (name) },
        _ => html! { (deed.subject) },
    }
}

/// In brackets. Messages to others were not held, and have no such reason.
pub fn why_held(t: &Texts, reason: &str) -> Markup {
    html! { @if HoldReason::named(reason).is_some() { " (" (reason_texts(t, reason).0) ")" } }
}

/// The same for scripts.
pub fn json(deeds: &[AuditEntry]) -> Value {
    let deed = |deed: &AuditEntry| {
        json!({
            "done_at": time(deed.done_at),
            "done_by": deed.done_by,
            "action": deed.action,
            "subject": deed.subject,
            "event_id": deed.event_id,
            "note": deed.note,
        })
    };
    deeds.iter().map(deed).collect()
}

/// What somebody did, in a word.
pub fn action_text<'a>(t: &Texts, action: &'a str) -> &'a str {
    match action {
        "paused" => t.did_paused,
        "resumed" => t.did_resumed,
        "retried" => t.did_retried,
        "applied again" => t.did_apply_again,
        "settled" => t.did_settled,
        "dismissed" => t.did_dismissed,
        "forgotten" => t.did_forget,
        "corrected" => t.did_corrected,
        "unsent" => t.did_unsent,
        other => other,
    }
}
