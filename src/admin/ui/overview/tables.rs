use maud::{Markup, html};

use super::snapshot::{Snapshot, TargetState, TypeState};
use crate::admin::ui::components::{tag, target_link};
use crate::admin::ui::context::PageContext;
use crate::admin::ui::format::{number, utc_time};
use crate::admin::ui::texts::fill;
use crate::store::PauseSubject;

struct Row {
    subject: PauseSubject,
    /// The label shown unless the subject is paused. `Err` is highlighted as a warning.
    state: Result<&'static str, &'static str>,
    numbers: [i64; 2],
}

impl Snapshot {
    pub fn event_type_table(&self, ctx: &PageContext) -> Markup {
        let t = ctx.texts;
        let row = |event_type: &TypeState| Row {
            subject: PauseSubject::EventType(event_type.name.clone()),
            state: if event_type.is_suspended {
                Err(t.suspended)
            } else if event_type.is_blocked {
                Err(t.blocked)
            } else if self.top_failure(&event_type.name).is_some() {
                Err(t.type_failing)
            } else {
                Ok(t.normal)
            },
            numbers: [event_type.applied as i64, event_type.waiting as i64],
        };
        let rows = self.event_types.iter().map(row);
        self.table(ctx, t.event_types, [t.event_type, t.applied_total, t.waiting], rows)
    }

    /// Renders all configured targets, or `only` the named one. An empty `title` is omitted.
    pub fn target_table(&self, ctx: &PageContext, title: &str, only: Option<&str>) -> Markup {
        let is_shown = |target: &&TargetState| only.is_none_or(|name| target.name == name);
        let mut targets = self.targets.iter().filter(is_shown).peekable();
        if targets.peek().is_none() {
            return html! {};
        }
        let t = ctx.texts;
        let row = |target: &TargetState| Row {
            subject: PauseSubject::Target(target.name.clone()),
            state: match target.error() {
                Some(_) => Err(t.unreachable),
                None if target.dead > 0 => Err(t.has_dead_letters),
                None => Ok(t.normal),
            },
            numbers: [target.waiting as i64, target.dead as i64],
        };
        self.table(ctx, title, [t.target, t.unsent, t.dead_letters], targets.map(row))
    }

    fn table(
        &self,
        ctx: &PageContext,
        title: &str,
        [name, first, second]: [&str; 3],
        rows: impl Iterator<Item = Row>,
    ) -> Markup {
        let t = ctx.texts;
        html! {
            section {
                @if !title.is_empty() { h2 { (title) } }
                div.scroll {
                    table.subjects {
                        thead { tr {
                            th scope="col" { (name) } th scope="col" { (t.state) }
                            th.number scope="col" { (first) } th.number scope="col" { (second) }
                            @if ctx.is_operator() { td {} }
                        } }
                        tbody { @for row in rows {
                            tr {
                                th scope="row" {
                                    @match &row.subject {
                                        PauseSubject::Target(name) => (target_link(name)),
                                        subject => (subject.name()),
                                    }
                                }
                                td {
                                    @if self.pause(&row.subject).is_some() {
                                        (tag("warn", t.paused))
                                    }
                                    @else { @match row.state {
                                        Ok(label) => span.muted { (label) },
                                        Err(label) => (tag("warn", label)),
                                    } }
                                }
                                @for (count, name) in row.numbers.into_iter().zip([first, second]) {
                                    td.number data-name=(name) { (number(count)) }
                                }
                                @if ctx.is_operator() {
                                    td { (self.pause_control(ctx, &row.subject)) }
                                }
                            }
                        } }
                    }
                }
            }
        }
    }

    pub fn pause_control(&self, ctx: &PageContext, subject: &PauseSubject) -> Markup {
        let (t, pause) = (ctx.texts, self.pause(subject));
        let (path, text) =
            if pause.is_some() { ("/resume", t.resume) } else { ("/pause", t.pause) };
        html! {
            @if let Some((_, by, at)) = pause {
                p.muted { (fill(t.paused_by, &[by, &utc_time(*at)])) }
            }
            @if ctx.is_operator() && self.tables().is_some() {
                form.switch method="post" action=(path) {
                    (ctx.csrf_field())
                    input type="hidden" name="subject" value=(subject);
                    button.plain aria-label={ (text) " " (subject) } { (text) }
                }
            }
        }
    }
}
