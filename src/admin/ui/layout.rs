use maud::{DOCTYPE, Markup, html};

use super::assets::{ICON, SCRIPT, STYLE};
use super::context::PageContext;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Section {
    Overview,
    Held,
    Event,
    Outbox,
    Audit,
    None,
}

/// Wraps `main` in the document. The script refreshes a live page every few seconds.
pub fn layout(
    ctx: &PageContext,
    section: Section,
    title: &str,
    is_live: bool,
    main: &Markup,
) -> Markup {
    let t = ctx.texts;
    let entry = |target: Section, path: &str, text: &str| {
        html! { a href=(path) aria-current=[(target == section).then_some("page")] { (text) } }
    };
    html! {
        (DOCTYPE)
        html lang=(t.language) {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                title { (title) " · hapax" }
                link rel="icon" href=(ICON.path) type="image/svg+xml";
                link rel="stylesheet" href=(STYLE.url());
                script src=(SCRIPT.url()) defer {}
            }
            body {
                a.skip href="#main" { (t.skip) }
                header.top {
                    a.name href="/" { "hapax" }
                    nav {
                        (entry(Section::Overview, "/", t.overview))
                        (entry(Section::Held, "/held", t.held))
                        (entry(Section::Event, "/event", t.event))
                        @if ctx.has_targets() { (entry(Section::Outbox, "/outbox", t.outbox)) }
                        (entry(Section::Audit, "/activity", t.audit_log))
                    }
                    (account(ctx))
                }
                p #outdated role="status" hidden { (t.outdated) }
                main id="main" tabindex="-1" data-live[is_live] { (main) }
            }
        }
    }
}

fn account(ctx: &PageContext) -> Markup {
    let t = ctx.texts;
    let name = ctx.principal().and_then(|principal| principal.name.as_deref());
    html! {
        @if let Some(name) = name {
            form.account method="post" action="/logout" {
                (ctx.csrf_field())
                span { (name) }
                button.plain { (t.log_out) }
            }
        } @else if ctx.has_operator() && ctx.principal().is_some() {
            a.account href=(ctx.login_url()) { (t.log_in) }
        }
    }
}
