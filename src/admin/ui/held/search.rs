//! Finds held messages by ordering key.

use maud::{Markup, html};

use super::table::message_table;
use crate::admin::ui::components::PAGE_SIZE;
use crate::admin::ui::context::{PageContext, PageError};
use crate::admin::ui::format::url_encode;
use crate::admin::ui::layout::Section;
use crate::admin::ui::page::{Page, PageResult};
use crate::admin::ui::texts::fill;
use crate::ops::json;
use crate::store::{HeldBrief, HeldFilter, list_held_brief};

pub async fn search(ctx: &PageContext) -> PageResult<Vec<json::HeldBrief>> {
    let (runtime, after_id) = ctx.runtime_and_cursor()?;
    let title = ctx.texts.held_by_key;
    let key = match ctx.fields.required("key") {
        Ok(key) => key,
        Err(error) if ctx.wants_json => return Err(PageError::BadRequest(error)),
        Err(_) => return Ok(Page::html_only(Section::Held, title, render(ctx, "", &[]))),
    };
    let filter = HeldFilter { ordering_key: Some(key.into()), after_id, ..HeldFilter::default() };
    let limit = PAGE_SIZE as i64 + 1;
    let found =
        runtime.read(move |tx, consumer| list_held_brief(tx, consumer, &filter, limit)).await?;
    let json = found.iter().take(PAGE_SIZE).map(Into::into).collect();
    Ok(Page::new(Section::Held, title, render(ctx, key, &found), json))
}

fn render(ctx: &PageContext, key: &str, found: &[HeldBrief]) -> Markup {
    let t = ctx.texts;
    let shown = &found[..found.len().min(PAGE_SIZE)];
    html! {
        p.breadcrumb { a href="/held" { (t.all_causes) } }
        div.headline { h1 { (t.held_by_key) } }
        form.search method="get" action="/held/search" role="search" {
            input type="search" name="key" aria-label=(t.ordering_key) placeholder=(t.ordering_key)
                required autocomplete="off" autocapitalize="off" spellcheck="false"
                autofocus[key.is_empty()] value=(key);
            button.main { (t.search) }
        }
        @if let Some(last) = shown.last() {
            section { (message_table(ctx, shown, false)) }
            @if found.len() > PAGE_SIZE {
                p {
                    a href={ "/held/search?key=" (url_encode(key)) "&after=" (last.id) } {
                        (fill(t.next_page, &[&PAGE_SIZE.to_string()]))
                    }
                }
            }
        } @else if !key.is_empty() {
            p.empty { (t.nothing_held_for_key) }
        }
    }
}
