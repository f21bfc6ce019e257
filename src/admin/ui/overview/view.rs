use maud::{Markup, html};

use super::issues::{Issue, find_issues};
use super::snapshot::{QueueState, Snapshot, Tables};
use super::summary::Summary;
use crate::admin::history::Trend;
use crate::admin::ui::chart::{bar, chart};
use crate::admin::ui::components::{cause_list, tag};
use crate::admin::ui::context::PageContext;
use crate::admin::ui::format::{number, rate};
use crate::admin::ui::layout::Section;
use crate::admin::ui::page::{Page, PageResult};
use crate::admin::ui::texts::fill;
use crate::store::{HeldCause, PauseSubject};
use crate::telemetry::QueueCounts;

const MAX_CAUSES: usize = 3;

pub async fn show(ctx: &PageContext) -> PageResult<Summary> {
    let snapshot = Snapshot::load(&ctx.state).await;
    Ok(Page::new(
        Section::Overview,
        ctx.texts.overview,
        snapshot.html(ctx),
        Summary::new(&snapshot),
    )
    .live())
}

fn most_frequent(causes: &[HeldCause]) -> Vec<&HeldCause> {
    let mut causes: Vec<_> = causes.iter().collect();
    causes.sort_by_key(|cause| -cause.messages);
    causes
}

impl Snapshot {
    fn html(&self, ctx: &PageContext) -> Markup {
        let t = ctx.texts;
        let issues = find_issues(ctx, self);
        html! {
            (self.headline(ctx, &issues))
            @if !issues.is_empty() {
                ul.issues { @for issue in &issues { (issue.html(t)) } }
            }
            @if !self.queues.is_empty() {
                section {
                    h2 { (t.queues) }
                    div.cards { @for queue in &self.queues { (self.queue(ctx, queue)) } }
                }
                (self.held(ctx))
                (self.event_type_table(ctx))
                (self.target_table(ctx, t.outbox, None))
                (self.database(ctx))
            }
        }
    }

    fn headline(&self, ctx: &PageContext, issues: &[Issue]) -> Markup {
        let t = ctx.texts;
        let (class, text) = match issues.len() {
            _ if self.startup_blocker.is_some() => ("warn", t.starting.to_owned()),
            _ if self.is_stopped() => ("bad", t.stopped.to_owned()),
            0 => ("good", t.healthy.to_owned()),
            count => {
                let class =
                    if issues.iter().any(|issue| issue.is_critical) { "bad" } else { "warn" };
                let text = if count == 1 { t.one_issue } else { t.many_issues };
                (class, fill(text, &[&count.to_string()]))
            }
        };
        let updated = ctx.now.format("%H:%M:%S").to_string();
        html! {
            div.headline {
                h1 class=(class) { (text) }
                p.muted {
                    (self.consumer) " · " (fill(t.updated, &[&updated]))
                    @if issues.is_empty() && self.startup_blocker.is_none() && !self.has_failing() {
                        " · " (t.healthy_hint)
                    }
                }
                @if let Some(reason) = &self.startup_blocker {
                    p { (reason) } p.muted { (t.starting_hint) }
                }
            }
        }
    }

    fn queue(&self, ctx: &PageContext, queue: &QueueState) -> Markup {
        let t = ctx.texts;
        let history = &queue.history;
        let (received, settled) =
            (|counts: &QueueCounts| counts.received, |counts: &QueueCounts| counts.settled);
        let (received_rates, settled_rates) = (history.rates(received), history.rates(settled));
        let now = history.rate(received);
        let peak = history.highest_rate(received);
        let label = fill(t.last_hour, &[&rate(now), &rate(peak)]);
        let subject = PauseSubject::Queue(queue.name.clone());
        let (class, state) = self.queue_state(ctx, queue);
        html! {
            article.card {
                header { h3 { (queue.name) } (tag(class, &state)) }
                p.peak { (fill(t.peak, &[&rate(peak)])) }
                (chart(&label, &received_rates, &settled_rates))
                dl.numbers {
                    div {
                        dt { span.key.in {} (t.received) }
                        dd { (fill(t.per_second, &[&rate(now)])) }
                    }
                    div {
                        dt { span.key.out {} (t.settled) }
                        dd { (fill(t.per_second, &[&rate(history.rate(settled))])) }
                    }
                    div { dt { (t.in_memory) } dd { (number(queue.waiting as i64)) } }
                }
                (queue.age(ctx, self))
                (self.pause_control(ctx, &subject))
            }
        }
    }

    fn queue_state(&self, ctx: &PageContext, queue: &QueueState) -> (&'static str, String) {
        let t = ctx.texts;
        if self.pause(&PauseSubject::Queue(queue.name.clone())).is_some() {
            return ("warn", t.paused.to_owned());
        }
        if self.error(&format!("queue/{}", queue.name)).is_some() {
            return ("bad", t.poll_failing.to_owned());
        }
        if self.is_stopped() {
            return ("bad", t.stopped.to_owned());
        }
        match queue.history.trend(queue.limit) {
            Trend::Unknown => ("", t.trend_unknown.to_owned()),
            Trend::Unpolled => ("bad", t.trend_unpolled.to_owned()),
            Trend::KeepsUp if queue.history.rate(|counts| counts.received) == 0.0 => {
                ("good", t.trend_idle.to_owned())
            }
            Trend::KeepsUp => ("good", t.trend_keeps_up.to_owned()),
            Trend::CatchesUp(remaining) => {
                ("warn", fill(t.trend_catches_up, &[&ctx.duration(remaining.as_secs())]))
            }
            Trend::FallsBehind(_) => ("bad", t.trend_falls_behind.to_owned()),
        }
    }

    fn held(&self, ctx: &PageContext) -> Markup {
        let t = ctx.texts;
        let Some(Tables { causes, .. }) = self.tables() else { return html! {} };
        html! {
            section {
                h2 { a href="/held" { (t.held) } }
                @if causes.is_empty() {
                    p.muted { (t.nothing_held) " " (t.nothing_held_hint) }
                } @else {
                    (cause_list(ctx, most_frequent(causes).into_iter().take(MAX_CAUSES)))
                    @if causes.len() > MAX_CAUSES {
                        p.more {
                            a href="/held" { (fill(t.all_n_causes, &[&causes.len().to_string()])) }
                        }
                    }
                }
            }
        }
    }

    fn database(&self, ctx: &PageContext) -> Markup {
        let (t, database) = (ctx.texts, &self.database);
        html! {
            section {
                h2 { (t.database) }
                p {
                    code { (database.url) } br;
                    span.muted {
                        @match &database.tables {
                            Ok((_, elapsed)) =>
                                (fill(t.responded_in, &[&elapsed.as_millis().max(1).to_string()])),
                            Err(reason) => { (t.query_failed) ": " (reason) },
                        }
                    }
                }
            }
        }
    }
}

impl QueueState {
    fn age(&self, ctx: &PageContext, snapshot: &Snapshot) -> Markup {
        let t = ctx.texts;
        let limit = self.limit.as_secs();
        // The age is measured by polling, so it is stale when the queue is not being polled.
        let is_known = !matches!(self.trend(snapshot), Trend::Unknown | Trend::Unpolled);
        let age = if is_known { self.oldest_age() } else { 0 };
        let text = if is_known {
            fill(t.age_and_limit, &[&ctx.duration(age.unsigned_abs()), &ctx.duration(limit)])
        } else {
            t.unknown.to_owned()
        };
        html! {
            div.age title=(fill(t.expiry_hint, &[&ctx.duration(limit)])) {
                span { (t.oldest) } span.value { (text) }
                (bar(age as f64 / limit.max(1) as f64))
            }
        }
    }
}
