use maud::{Markup, html};

use crate::admin::ui::components::{
    event_link, held_next_attempt, key_link, select_all, select_message, truncate,
};
use crate::admin::ui::context::PageContext;
use crate::store::HeldBrief;

pub fn message_table(ctx: &PageContext, shown: &[HeldBrief], is_selectable: bool) -> Markup {
    let t = ctx.texts;
    let has_keys = shown.iter().any(|message| message.ordering_key.is_some());
    html! {
        div.scroll { table.messages {
            thead { tr {
                @if is_selectable { td { (select_all(t)) } }
                th.number scope="col" { (t.message) }
                th scope="col" { (t.event) }
                @if has_keys { th scope="col" { (t.ordering_key) } }
                th scope="col" { (t.details) }
                th scope="col" { (t.first_held) } th scope="col" { (t.next_attempt) }
            } }
            tbody { @for message in shown { tr {
                @if is_selectable { td { (select_message(t, message.id)) } }
                td.number { a href={ "/held/" (message.id) } { (message.id) } }
                td { @if let Some(id) = &message.event_id { (event_link(id)) } }
                @if has_keys {
                    td { @if let Some(key) = &message.ordering_key { (key_link(key)) } }
                }
                td.detail { (truncate(&message.detail)) }
                td { (ctx.relative_time(message.first_held_at)) }
                td { (held_next_attempt(ctx, message.next_try, &message.reason)) }
            } } }
        } }
    }
}
