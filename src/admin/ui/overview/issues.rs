use chrono::NaiveDateTime;
use maud::{Markup, html};

use super::snapshot::{QueueState, Snapshot, TargetState, TypeState};
use crate::admin::history::Trend;
use crate::admin::ui::context::PageContext;
use crate::admin::ui::format::number;
use crate::admin::ui::texts::{Texts, fill};
use crate::store::PauseSubject;

/// Newer failures are not reported, because out-of-order events often succeed on retry.
const FAILURE_GRACE_SECONDS: i64 = 60;

pub struct Issue {
    /// Whether the issue stops processing or risks message expiry.
    pub is_critical: bool,
    text: String,
    advice: String,
    reason: String,
    link: Link,
}

enum Link {
    None,
    Causes,
    Outbox,
}

impl Issue {
    fn warning(text: String, advice: &str, link: Link) -> Self {
        Self { is_critical: false, text, advice: advice.to_owned(), reason: String::new(), link }
    }

    pub fn html(&self, t: &Texts) -> Markup {
        html! {
            li class=(if self.is_critical { "bad" } else { "warn" }) {
                strong { (self.text) }
                p { (self.advice) @match self.link {
                    Link::None => {}
                    Link::Causes => { " " a href="/held" { (t.see_causes) } }
                    Link::Outbox => { " " a href="/outbox" { (t.see_outbox) } }
                } }
                @if !self.reason.is_empty() { p.reason { (t.reason) (self.reason) } }
            }
        }
    }
}

pub fn find_issues(ctx: &PageContext, snapshot: &Snapshot) -> Vec<Issue> {
    let t = ctx.texts;
    let Snapshot { health_issues, queues, event_types, targets, .. } = snapshot;
    let pauses = snapshot.tables().into_iter().flat_map(|tables| &tables.paused);
    let mut issues = Vec::new();
    issues.extend(health_issues.iter().map(|(component, reason)| unhealthy(t, component, reason)));
    issues.extend(queues.iter().filter_map(|queue| falling_behind(ctx, snapshot, queue)));
    issues.extend(pauses.filter_map(|pause| paused(ctx, queues, pause)));
    issues.extend(event_types.iter().filter_map(|state| failing_type(ctx, snapshot, state)));
    issues.extend(targets.iter().filter_map(|target| unreachable_target(t, snapshot, target)));
    for target in targets.iter().filter(|target| target.dead > 0) {
        let text = fill(t.issue_target, &[&target.name, &number(target.dead as i64)]);
        issues.push(Issue::warning(text, t.issue_target_advice, Link::Outbox));
    }
    if let count @ 1.. = snapshot.dead_letters() {
        let text = fill(t.issue_dead_letters, &[&number(count)]);
        issues.push(Issue::warning(text, t.issue_dead_letters_advice, Link::Causes));
    }
    issues
}

fn unhealthy(t: &Texts, component: &str, reason: &str) -> Issue {
    let (text, advice) = health_texts(t, component);
    let link = match component {
        "events" | "held_message" => Link::Causes,
        _ => Link::None,
    };
    Issue { is_critical: true, text, advice, reason: reason.to_owned(), link }
}

fn falling_behind(ctx: &PageContext, snapshot: &Snapshot, queue: &QueueState) -> Option<Issue> {
    let Trend::FallsBehind(remaining) = queue.trend(snapshot) else { return None };
    let text = fill(ctx.texts.issue_behind, &[&queue.name]);
    let advice = fill(ctx.texts.issue_behind_advice, &[&ctx.duration(remaining.as_secs())]);
    Some(Issue { is_critical: true, ..Issue::warning(text, &advice, Link::None) })
}

fn paused(
    ctx: &PageContext,
    queues: &[QueueState],
    (subject, by, at): &(String, String, NaiveDateTime),
) -> Option<Issue> {
    let t = ctx.texts;
    let subject: PauseSubject = subject.parse().ok()?;
    let limit = queues.iter().find(|queue| PauseSubject::Queue(queue.name.clone()) == subject);
    let limit = limit.map(|queue| queue.limit.as_secs());
    let elapsed = (ctx.now - *at).num_seconds().unsigned_abs();
    Some(Issue {
        is_critical: limit.is_some_and(|limit| elapsed > limit / 2),
        text: fill(t.issue_paused, &[subject.name(), by, &ctx.duration(elapsed)]),
        advice: limit.map_or(t.issue_paused_advice.to_owned(), |limit| {
            fill(t.issue_unpolled_advice, &[&ctx.duration(limit)])
        }),
        reason: String::new(),
        link: Link::None,
    })
}

fn failing_type(ctx: &PageContext, snapshot: &Snapshot, event_type: &TypeState) -> Option<Issue> {
    let t = ctx.texts;
    if snapshot.pause(&PauseSubject::EventType(event_type.name.clone())).is_some() {
        return None;
    }
    let cause = snapshot.top_failure(&event_type.name);
    let is_persistent = cause
        .is_some_and(|cause| (ctx.now - cause.first_held_at).num_seconds() > FAILURE_GRACE_SECONDS);
    let (text, advice) = if event_type.is_suspended {
        (t.issue_suspended, t.issue_suspended_advice)
    } else if event_type.is_blocked {
        (t.issue_blocked, t.issue_blocked_advice)
    } else if is_persistent {
        (t.issue_failing, t.failing_advice)
    } else {
        return None;
    };
    let reason = cause.map_or_else(String::new, |cause| cause.cause.clone());
    Some(Issue { reason, ..Issue::warning(fill(text, &[&event_type.name]), advice, Link::Causes) })
}

fn unreachable_target(t: &Texts, snapshot: &Snapshot, target: &TargetState) -> Option<Issue> {
    if snapshot.pause(&PauseSubject::Target(target.name.clone())).is_some() {
        return None;
    }
    let reason = target.error()?.to_owned();
    let text = fill(t.issue_unsent, &[&target.name]);
    Some(Issue { reason, ..Issue::warning(text, t.issue_unsent_advice, Link::Outbox) })
}

/// Returns the headline and the advice for an unhealthy component.
fn health_texts(t: &Texts, component: &str) -> (String, String) {
    let (text, advice) = match component.split_once('/') {
        Some(("queue", name)) => {
            return (fill(t.issue_queue, &[name]), t.issue_queue_advice.into());
        }
        None if component == "database" => (t.issue_database, t.issue_database_advice),
        None if component == "held_message" => (t.issue_held, t.issue_held_advice),
        None if component == "events" => (t.issue_events, t.issue_events_advice),
        None if component == "start" => (t.issue_starting, t.starting_hint),
        None if component == "service" => (t.issue_stopping, t.issue_stopping_advice),
        _ => return (fill(t.issue_actor, &[component]), t.issue_actor_advice.into()),
    };
    (text.to_owned(), advice.to_owned())
}
