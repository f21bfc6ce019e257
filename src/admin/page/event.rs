//! Was event X applied?

use maud::{Markup, html};

use super::frame::{Guest, full, tag};
use super::held::of_event;
use super::payload::{document, pretty};
use crate::executor::short_digest;
use crate::ops::state;
use crate::store::{AuditEntry, EventRecord, HeldDecision, OutboxMessage};

/// What is known of an event.
pub struct Found {
    pub id: String,
    pub record: EventRecord,
    /// Its messages to others that wait.
    pub unsent: Vec<OutboxMessage>,
}

/// The field to search in, and what was found.
pub fn page(guest: &Guest<'_>, found: Option<&Found>) -> Markup {
    let t = guest.texts;
    html! {
        div.headline { h1 { (t.event) } p.quiet { (t.search_lead) } }
        form.search method="get" action="/event" role="search" {
            input type="search" name="id" aria-label=(t.event_id) placeholder=(t.event_id) required
                autocomplete="off" autocapitalize="off" spellcheck="false" autofocus[found.is_none()]
                value=(found.map_or("", |found| &found.id));
            button.main { (t.search) }
        }
        @if let Some(found) = found { (shown(guest, found)) }
    }
}

fn shown(guest: &Guest<'_>, Found { id, record, unsent }: &Found) -> Markup {
    let t = guest.texts;
    let EventRecord { claim, held, decisions: made, again } = record;
    let (class, answer) = match state(record) {
        "applied" => ("good", t.yes_applied),
        "settled by hand" => ("good", t.yes_settled),
        "applied with a corrected payload" => ("good", t.yes_corrected),
        "unclear" => ("warn", t.is_unclear),
        _ if !held.is_empty() => ("warn", t.not_yet),
        _ => ("bad", t.not_known),
    };
    html! {
        section.answer {
            h2 class=(class) { (answer) }
            p { code { (id) } }
            @if claim.is_none() && held.is_empty() && made.is_empty() { p.quiet { (t.not_known_more) } }
            @if let Some(claim) = claim {
                dl.facts {
                    div { dt { (t.applied_at) } dd { (full(claim.processed_at)) span.quiet { " · " (guest.when(claim.processed_at)) } } }
                    div { dt { (t.event_type) } dd { code { (claim.event_type) } } }
                    div { dt { (t.by_message) } dd { code { (claim.message_id) } } }
                    @if let Some(at) = claim.occurred_at { div { dt { (t.occurred_at) } dd { (full(at)) } } }
                    div { dt { (t.digest) } dd { code { (short_digest(&claim.claim.digest)) } } }
                }
            }
        }
        @if !held.is_empty() { section { h2 { (t.still_held) } (of_event(guest, held)) } }
        @if !made.is_empty() { section { h2 { (t.history) } (decisions(guest, made)) } }
        @if !again.is_empty() { section { h2 { (t.yes_again) } (applied_again(guest, again)) } }
        @if !unsent.is_empty() {
            section { h2 { (t.unsent_of_event) } (super::outbox::of_event(guest, unsent)) }
        } @else if claim.is_some() && guest.has_targets {
            p.quiet { (t.nothing_unsent_of_event) }
        }
        @let payload = claim.as_ref().and_then(|claim| claim.payload.as_deref());
        @if let Some(payload) = payload { section { h2 { (t.payload) } (document(t, payload, &[])) } }
        // Until then what it sets off would be mixed up.
        @let can_repeat = claim.is_some() && state(record) != "unclear" && unsent.is_empty();
        @if can_repeat && guest.can_act() { (again_form(guest, id, payload, again.len())) }
    }
}

fn applied_again(guest: &Guest<'_>, again: &[AuditEntry]) -> Markup {
    html! {
        ul.plain { @for deed in again {
            li { (guest.when(deed.done_at)) " · " strong { (deed.done_by) } p.note { (deed.note) } }
        } }
    }
}

fn again_form(guest: &Guest<'_>, id: &str, payload: Option<&str>, seen: usize) -> Markup {
    let t = guest.texts;
    html! {
        details {
            summary { (t.apply_again) }
            form.card method="post" action="/event/again" {
                p.quiet { (t.apply_again_todo) }
                (guest.form_token())
                input type="hidden" name="event" value=(id);
                input type="hidden" name="seen" value=(seen);
                label { (t.payload)
                    textarea name="payload" rows="8" spellcheck="false" required { "\n" (payload.map_or_else(String::new, pretty)) }
                }
                label.check { input type="checkbox" name="differs" value="yes"; (t.differs) }
                label { (t.note) input name="note" maxlength="1000" autocomplete="off" required; }
                button { (t.apply_again) }
            }
        }
    }
}

/// What was decided about messages of an event.
pub fn decisions(guest: &Guest<'_>, made: &[HeldDecision]) -> Markup {
    let t = guest.texts;
    html! {
        ul.plain { @for one in made {
            li {
                (tag("", super::activity::action_text(t, &one.decision))) " "
                (t.message) " " (one.held_id) (super::activity::why_held(t, &one.reason)) " · "
                strong { (one.decided_by) } " · " (guest.when(one.decided_at))
                @if !one.note.is_empty() { p.note { (one.note) } }
                @if let Some(payload) = &one.payload { (document(t, payload, &[])) }
            }
        } }
    }
}
