//! Is it keeping up?

use std::time::Duration;

use chrono::NaiveDateTime;
use maud::{Markup, html};
use serde_json::{Value, json};

use super::chart::{bar, chart};
use super::frame::{Guest, full, number, rate, tag};
use super::texts::{Texts, fill};
use crate::admin::history::{Counted, History, Pace};
use crate::outcome::HoldReason;
use crate::store::{HeldCause, Subject};

/// What is so now.
pub struct Overview {
    pub consumer: String,
    /// Why the service has not begun, if it has not.
    pub waits_for: Option<String>,
    /// By part, what does not work; as for `/readyz`.
    pub troubles: Vec<(String, String)>,
    pub queues: Vec<QueueState>,
    pub event_types: Vec<TypeState>,
    pub targets: Vec<TargetState>,
    pub database: DatabaseState,
}

pub struct QueueState {
    pub name: String,
    pub history: History,
    /// The age at which it drops a message.
    pub limit: Duration,
    /// Its events that wait in memory.
    pub waiting: usize,
}

pub struct TypeState {
    pub name: String,
    pub applied: u64,
    pub waiting: usize,
    pub is_closed: bool,
}

/// Where messages of the outbox go.
pub struct TargetState {
    pub name: String,
    /// Messages that wait to be sent, and those that wait for a person; as many as are counted.
    pub messages: (usize, usize),
    /// Why the last one could not be sent, until one was.
    pub refusal: Option<String>,
}

pub struct DatabaseState {
    /// Without its password.
    pub url: String,
    /// What its tables say, and how long they took.
    pub tables: Result<(Tables, Duration), String>,
}

/// What is looked up in the database.
pub struct Tables {
    pub causes: Vec<HeldCause>,
    /// What is paused, by whom and since when.
    pub paused: Vec<(String, String, NaiveDateTime)>,
    /// Messages to each target that wait to be sent, and for a person.
    pub outgoing: Vec<(usize, usize)>,
}

/// A line of a table.
struct Row {
    subject: Subject,
    /// While it is not paused; an error where a person should look.
    state: Result<&'static str, &'static str>,
    numbers: [i64; 2],
}

/// Something that a person should know of.
struct Concern {
    /// Whether work that is offered is not done.
    is_bad: bool,
    text: String,
    todo: String,
    reason: String,
    more: More,
}

/// Where there is more to see of it.
enum More {
    Nothing,
    Causes,
    Outbox,
}

/// Causes on this page.
const CAUSES: usize = 3;
/// Seconds for which events of a type may fail before it is said: many only come too early.
const PATIENCE: i64 = 60;

/// Whether somebody has to do something about what is held for this reason.
pub fn is_for_a_person(reason: &str) -> bool {
    let reason = HoldReason::named(reason);
    reason.is_some_and(|reason| reason.is_for_a_person() || reason == HoldReason::UnknownType)
}

fn most_frequent(causes: &[HeldCause]) -> Vec<&HeldCause> {
    let mut causes: Vec<_> = causes.iter().collect();
    causes.sort_by_key(|cause| -cause.messages);
    causes
}

impl Overview {
    fn tables(&self) -> Option<&Tables> {
        self.database.tables.as_ref().ok().map(|(tables, _)| tables)
    }

    fn pause(&self, subject: &Subject) -> Option<&(String, String, NaiveDateTime)> {
        let subject = subject.to_string();
        self.tables()?.paused.iter().find(|(paused, ..)| *paused == subject)
    }

    fn trouble(&self, part: &str) -> Option<&str> {
        self.troubles.iter().find(|(of, _)| of == part).map(|(_, reason)| reason.as_str())
    }

    /// Held messages that nothing but a decision settles.
    fn for_people(&self) -> i64 {
        let causes = self.tables().into_iter().flat_map(|tables| &tables.causes);
        causes.filter(|cause| is_for_a_person(&cause.reason)).map(|cause| cause.messages).sum()
    }

    fn concerns(&self, guest: &Guest<'_>) -> Vec<Concern> {
        let t = guest.texts;
        let trouble = |(part, reason): &(String, String)| {
            let (text, todo) = trouble_texts(t, part);
            let more = match part.as_str() {
                "events" | "held_message" => More::Causes,
                _ => More::Nothing,
            };
            Concern { is_bad: true, text, todo, reason: reason.clone(), more }
        };
        let behind = |queue: &QueueState| {
            let Pace::FallsBehind(left) = queue.pace(self) else { return None };
            let left = guest.span(left.as_secs());
            Some(Concern {
                is_bad: true,
                text: fill(t.trouble_behind, &[&queue.name]),
                todo: fill(t.trouble_behind_todo, &[&left]),
                reason: String::new(),
                more: More::Nothing,
            })
        };
        let failing = |event_type: &TypeState| {
            if self.pause(&Subject::EventType(event_type.name.clone())).is_some() {
                return None;
            }
            let cause = self.failing(&event_type.name);
            let has_lasted = cause
                .is_some_and(|cause| (guest.now - cause.first_held_at).num_seconds() > PATIENCE);
            let (text, todo) = match event_type.is_closed {
                true => (t.trouble_closed, t.trouble_closed_todo),
                false if has_lasted => (t.trouble_fails, t.failing_todo),
                false => return None,
            };
            Some(Concern {
                is_bad: false,
                text: fill(text, &[&event_type.name]),
                todo: todo.to_owned(),
                reason: cause.map_or_else(String::new, |cause| cause.cause.clone()),
                more: More::Causes,
            })
        };
        let paused = |(subject, by, at): &(String, String, NaiveDateTime)| {
            let subject: Subject = subject.parse().ok()?;
            let limit =
                self.queues.iter().find(|queue| Subject::Queue(queue.name.clone()) == subject);
            let limit = limit.map(|queue| queue.limit.as_secs());
            let since = (guest.now - *at).num_seconds().unsigned_abs();
            Some(Concern {
                is_bad: limit.is_some_and(|limit| since > limit / 2),
                text: fill(t.trouble_paused, &[subject.name(), by, &guest.span(since)]),
                todo: limit.map_or(t.trouble_paused_todo.to_owned(), |limit| {
                    fill(t.trouble_unpolled_todo, &[&guest.span(limit)])
                }),
                reason: String::new(),
                more: More::Nothing,
            })
        };
        let people = Some(self.for_people()).filter(|messages| *messages > 0);
        let people = people.map(|messages| Concern {
            is_bad: false,
            text: fill(t.trouble_people, &[&number(messages)]),
            todo: t.trouble_people_todo.to_owned(),
            reason: String::new(),
            more: More::Causes,
        });
        let unsent = |target: &TargetState| {
            (target.messages.1 > 0).then(|| Concern {
                is_bad: false,
                text: fill(t.trouble_target, &[&target.name, &number(target.messages.1 as i64)]),
                todo: t.trouble_target_todo.to_owned(),
                reason: String::new(),
                more: More::Outbox,
            })
        };
        let unsent = self.targets.iter().filter_map(unsent);
        let unreached = |target: &TargetState| {
            if self.pause(&Subject::Target(target.name.clone())).is_some() {
                return None;
            }
            let reason = target.trouble()?.to_owned();
            Some(Concern {
                is_bad: false,
                text: fill(t.trouble_unsent, &[&target.name]),
                todo: t.trouble_unsent_todo.to_owned(),
                reason,
                more: More::Outbox,
            })
        };
        let unreached = self.targets.iter().filter_map(unreached);
        let paused = self.tables().into_iter().flat_map(|tables| &tables.paused).filter_map(paused);
        let troubles = self.troubles.iter().map(trouble);
        let behind = self.queues.iter().filter_map(behind);
        let failing = self.event_types.iter().filter_map(failing);
        let own = troubles.chain(behind).chain(paused).chain(failing);
        own.chain(unreached).chain(unsent).chain(people).collect()
    }

    /// The page.
    pub fn html(&self, guest: &Guest<'_>) -> Markup {
        let t = guest.texts;
        let concerns = self.concerns(guest);
        html! {
            (self.headline(guest, &concerns))
            @if !concerns.is_empty() {
                ul.concerns { @for concern in &concerns { (concern.html(t)) } }
            }
            @if !self.queues.is_empty() {
                section {
                    h2 { (t.queues) }
                    div.cards { @for queue in &self.queues { (self.queue(guest, queue)) } }
                }
                (self.held(guest))
                (self.event_types(guest))
                (self.outbox(guest, t.outbox))
                (self.database(guest))
            }
        }
    }

    /// Whether nothing can be applied.
    fn is_stopped(&self) -> bool {
        ["database", "router"].iter().any(|part| self.trouble(part).is_some())
    }

    fn headline(&self, guest: &Guest<'_>, concerns: &[Concern]) -> Markup {
        let t = guest.texts;
        let (class, text) = match concerns.len() {
            _ if self.waits_for.is_some() => ("warn", t.not_begun.to_owned()),
            _ if self.is_stopped() => ("bad", t.not_working.to_owned()),
            0 => ("good", t.all_well.to_owned()),
            count => {
                let class = if concerns.iter().any(|one| one.is_bad) { "bad" } else { "warn" };
                let text = if count == 1 { t.one_concern } else { t.concerns };
                (class, fill(text, &[&count.to_string()]))
            }
        };
        let updated = guest.now.format("%H:%M:%S").to_string();
        html! {
            div.headline {
                h1 class=(class) { (text) }
                p.quiet {
                    (self.consumer) " · " (fill(t.updated, &[&updated]))
                    @if concerns.is_empty() && self.waits_for.is_none() && !self.has_failing() { " · " (t.all_well_more) }
                }
                @if let Some(reason) = &self.waits_for { p { (reason) } p.quiet { (t.begins_by_itself) } }
            }
        }
    }

    fn queue(&self, guest: &Guest<'_>, queue: &QueueState) -> Markup {
        let t = guest.texts;
        let history = &queue.history;
        let (received, settled) = (|of: &Counted| of.received, |of: &Counted| of.settled);
        let (coming_in, going_out) = (history.rates(received), history.rates(settled));
        let now = history.rate(received);
        let most = history.highest_rate(received);
        let label = fill(t.last_hour, &[&rate(now), &rate(most)]);
        let subject = Subject::Queue(queue.name.clone());
        let (class, state) = self.queue_state(guest, queue);
        html! {
            article.card {
                header { h3 { (queue.name) } (tag(class, &state)) }
                p.peak { (fill(t.peak, &[&rate(most)])) }
                (chart(&label, &coming_in, &going_out))
                dl.numbers {
                    div { dt { span.key.in {} (t.coming_in) } dd { (fill(t.per_second, &[&rate(now)])) } }
                    div { dt { span.key.out {} (t.going_out) } dd { (fill(t.per_second, &[&rate(history.rate(settled))])) } }
                    div { dt { (t.in_memory) } dd { (number(queue.waiting as i64)) } }
                }
                (queue.age(guest, self))
                (self.switch(guest, &subject))
            }
        }
    }

    /// What it is doing, in a word or two.
    fn queue_state(&self, guest: &Guest<'_>, queue: &QueueState) -> (&'static str, String) {
        let t = guest.texts;
        if self.pause(&Subject::Queue(queue.name.clone())).is_some() {
            return ("warn", t.paused.to_owned());
        }
        if self.trouble(&format!("queue/{}", queue.name)).is_some() {
            return ("bad", t.unpollable.to_owned());
        }
        if self.is_stopped() {
            return ("bad", t.not_working.to_owned());
        }
        match queue.history.pace(queue.limit) {
            Pace::Unknown => ("", t.pace_unknown.to_owned()),
            Pace::Unpolled => ("bad", t.pace_unpolled.to_owned()),
            Pace::KeepsUp if queue.history.rate(|of| of.received) == 0.0 => {
                ("good", t.pace_idle.to_owned())
            }
            Pace::KeepsUp => ("good", t.pace_keeps_up.to_owned()),
            Pace::CatchesUp(left) => {
                ("warn", fill(t.pace_catches_up, &[&guest.span(left.as_secs())]))
            }
            Pace::FallsBehind(_) => ("bad", t.pace_falls_behind.to_owned()),
        }
    }

    /// Whether something is paused, by whom, and the button that changes it.
    fn switch(&self, guest: &Guest<'_>, subject: &Subject) -> Markup {
        let (t, pause) = (guest.texts, self.pause(subject));
        let (path, text) =
            if pause.is_some() { ("/resume", t.resume) } else { ("/pause", t.pause) };
        html! {
            @if let Some((_, by, at)) = pause {
                p.quiet { (fill(t.paused_by, &[by, &full(*at)])) }
            }
            @if guest.can_act() && self.tables().is_some() {
                form.switch method="post" action=(path) {
                    (guest.form_token())
                    input type="hidden" name="subject" value=(subject);
                    button.plain aria-label={ (text) " " (subject) } { (text) }
                }
            }
        }
    }

    fn held(&self, guest: &Guest<'_>) -> Markup {
        let t = guest.texts;
        let Some(Tables { causes, .. }) = self.tables() else { return html! {} };
        html! {
            section {
                h2 { a href="/held" { (t.held) } }
                @if causes.is_empty() {
                    p.quiet { (t.nothing_held) " " (t.nothing_held_more) }
                } @else {
                    (super::held::cause_list(guest, most_frequent(causes).into_iter().take(CAUSES)))
                    @if causes.len() > CAUSES {
                        p.more { a href="/held" { (fill(t.all_n_causes, &[&causes.len().to_string()])) } }
                    }
                }
            }
        }
    }

    fn event_types(&self, guest: &Guest<'_>) -> Markup {
        let t = guest.texts;
        let row = |event_type: &TypeState| Row {
            subject: Subject::EventType(event_type.name.clone()),
            state: match event_type.is_closed {
                true => Err(t.closed),
                false if self.failing(&event_type.name).is_some() => Err(t.fails),
                false => Ok(t.open),
            },
            numbers: [event_type.applied as i64, event_type.waiting as i64],
        };
        let rows = self.event_types.iter().map(row);
        self.table(guest, t.event_types, [t.event_type, t.applied_total, t.waiting], rows)
    }

    fn has_failing(&self) -> bool {
        self.event_types.iter().any(|event_type| self.failing(&event_type.name).is_some())
    }

    /// Why most events of a type that are tried again have failed, if there are any.
    fn failing(&self, event_type: &str) -> Option<&HeldCause> {
        let causes = self.tables().into_iter().flat_map(|tables| &tables.causes);
        let of_type = causes.filter(|cause| {
            cause.reason == HoldReason::Failing.as_str()
                && cause.event_type.as_deref() == Some(event_type)
        });
        of_type.max_by_key(|cause| cause.messages)
    }

    /// Where messages are sent to, below a title if there is one.
    pub fn outbox(&self, guest: &Guest<'_>, title: &str) -> Markup {
        match self.targets.is_empty() {
            true => html! {},
            false => self.target_table(guest, title, self.targets.iter()),
        }
    }

    /// The same of one target; nothing if it is not declared.
    pub fn target(&self, guest: &Guest<'_>, name: &str) -> Markup {
        let mut found = self.targets.iter().filter(|target| target.name == name).peekable();
        match found.peek() {
            None => html! {},
            Some(_) => self.target_table(guest, "", found),
        }
    }

    fn target_table<'a>(
        &self,
        guest: &Guest<'_>,
        title: &str,
        targets: impl Iterator<Item = &'a TargetState>,
    ) -> Markup {
        let t = guest.texts;
        let row = |target: &TargetState| Row {
            subject: Subject::Target(target.name.clone()),
            state: match target.trouble() {
                Some(_) => Err(t.unreached),
                None if target.messages.1 > 0 => Err(t.refuses),
                None => Ok(t.sent),
            },
            numbers: [target.messages.0 as i64, target.messages.1 as i64],
        };
        self.table(guest, title, [t.target, t.unsent, t.for_a_person], targets.map(row))
    }

    /// Things that can be paused, with two numbers each.
    fn table(
        &self,
        guest: &Guest<'_>,
        title: &str,
        [name, first, second]: [&str; 3],
        rows: impl Iterator<Item = Row>,
    ) -> Markup {
        let t = guest.texts;
        html! {
            section {
                @if !title.is_empty() { h2 { (title) } }
                div.scroll {
                    table.subjects {
                        thead { tr {
                            th scope="col" { (name) } th scope="col" { (t.state) }
                            th.number scope="col" { (first) } th.number scope="col" { (second) }
                            @if guest.can_act() { td {} }
                        } }
                        tbody { @for row in rows {
                            tr {
                                th scope="row" {
                                    @match &row.subject {
                                        Subject::Target(name) => (super::outbox::target_link(name)),
                                        subject => (subject.name()),
                                    }
                                }
                                td {
                                    @if self.pause(&row.subject).is_some() { (tag("warn", t.paused)) }
                                    @else { @match row.state {
                                        Ok(usual) => span.quiet { (usual) },
                                        Err(unusual) => (tag("warn", unusual)),
                                    } }
                                }
                                @for (one, name) in row.numbers.into_iter().zip([first, second]) {
                                    td.number data-name=(name) { (number(one)) }
                                }
                                @if guest.can_act() { td { (self.switch(guest, &row.subject)) } }
                            }
                        } }
                    }
                }
            }
        }
    }

    fn database(&self, guest: &Guest<'_>) -> Markup {
        let (t, database) = (guest.texts, &self.database);
        html! {
            section {
                h2 { (t.database) }
                p {
                    code { (database.url) } br;
                    span.quiet {
                        @match &database.tables {
                            Ok((_, took)) => (fill(t.answers_in, &[&took.as_millis().max(1).to_string()])),
                            Err(reason) => { (t.no_answer) ": " (reason) },
                        }
                    }
                }
            }
        }
    }

    /// The same for scripts.
    pub fn json(&self) -> Value {
        let queue = |queue: &QueueState| {
            let (pace, seconds) = match queue.pace(self) {
                Pace::Unknown => ("unknown", None),
                Pace::Unpolled => ("unpolled", None),
                Pace::KeepsUp => ("keeps_up", None),
                Pace::CatchesUp(left) => ("catches_up", Some(left.as_secs())),
                Pace::FallsBehind(left) => ("falls_behind", Some(left.as_secs())),
            };
            json!({
                "name": queue.name,
                "is_paused": self.pause(&Subject::Queue(queue.name.clone())).is_some(),
                "received_per_second": queue.history.rate(|of| of.received),
                "settled_per_second": queue.history.rate(|of| of.settled),
                "waiting": queue.waiting,
                "oldest_age_seconds": queue.oldest_age(),
                "age_limit_seconds": queue.limit.as_secs(),
                "pace": pace,
                "seconds_left": seconds,
            })
        };
        let event_type = |event_type: &TypeState| {
            json!({
                "event_type": event_type.name,
                "is_paused": self.pause(&Subject::EventType(event_type.name.clone())).is_some(),
                "is_closed": event_type.is_closed,
                "applied": event_type.applied,
                "waiting": event_type.waiting,
            })
        };
        let target = |target: &TargetState| {
            let (waiting, dead) = target.messages;
            json!({ "name": target.name, "waiting": waiting, "for_a_person": dead })
        };
        let troubles = self.troubles.iter().map(|(part, reason)| (part.clone(), json!(reason)));
        let held = |tables: &Tables| tables.causes.iter().map(|cause| cause.messages).sum::<i64>();
        json!({
            "consumer": self.consumer,
            "waits_for": self.waits_for,
            "troubles": troubles.collect::<serde_json::Map<_, _>>(),
            "queues": self.queues.iter().map(queue).collect::<Vec<_>>(),
            "event_types": self.event_types.iter().map(event_type).collect::<Vec<_>>(),
            "targets": self.targets.iter().map(target).collect::<Vec<_>>(),
            "held_messages": self.tables().map(held),
            "held_for_a_person": self.tables().map(|_| self.for_people()),
        })
    }
}

impl QueueState {
    fn pace(&self, overview: &Overview) -> Pace {
        match overview.pause(&Subject::Queue(self.name.clone())) {
            Some(_) => Pace::Unknown,
            None => self.history.pace(self.limit),
        }
    }

    /// In seconds; 0 when the queue was empty within the last minute.
    fn oldest_age(&self) -> i64 {
        match self.history.rate(|of| of.empty_polls) > 0.0 {
            true => 0,
            false => self.history.newest().oldest_age,
        }
    }

    fn age(&self, guest: &Guest<'_>, overview: &Overview) -> Markup {
        let t = guest.texts;
        let limit = self.limit.as_secs();
        // What is not polled tells nothing.
        let is_known = !matches!(self.pace(overview), Pace::Unknown | Pace::Unpolled);
        let age = if is_known { self.oldest_age() } else { 0 };
        let text = match is_known {
            true => fill(t.oldest_of, &[&guest.span(age.unsigned_abs()), &guest.span(limit)]),
            false => t.unknown.to_owned(),
        };
        html! {
            div.age title=(fill(t.limit_is, &[&guest.span(limit)])) {
                span { (t.oldest) } span.value { (text) }
                (bar(age as f64 / limit.max(1) as f64))
            }
        }
    }
}

impl TargetState {
    /// Why messages wait for it, if it is in trouble.
    fn trouble(&self) -> Option<&str> {
        self.refusal.as_deref().filter(|_| self.messages.0 > 0)
    }
}

impl Concern {
    fn html(&self, t: &Texts) -> Markup {
        html! {
            li class=(if self.is_bad { "bad" } else { "warn" }) {
                strong { (self.text) }
                p { (self.todo) @match self.more {
                    More::Nothing => {}
                    More::Causes => { " " a href="/held" { (t.see_causes) } }
                    More::Outbox => { " " a href="/outbox" { (t.see_outbox) } }
                } }
                @if !self.reason.is_empty() { p.reason { (t.reason) (self.reason) } }
            }
        }
    }
}

/// What is wrong with a part, and what to do.
fn trouble_texts(t: &Texts, part: &str) -> (String, String) {
    let (text, todo) = match part.split_once('/') {
        Some(("queue", name)) => {
            return (fill(t.trouble_queue, &[name]), t.trouble_queue_todo.into());
        }
        None if part == "database" => (t.trouble_database, t.trouble_database_todo),
        None if part == "held_message" => (t.trouble_held, t.trouble_held_todo),
        None if part == "events" => (t.trouble_events, t.trouble_events_todo),
        None if part == "start" => (t.trouble_beginning, t.begins_by_itself),
        None if part == "service" => (t.trouble_ending, t.trouble_ending_todo),
        _ => return (fill(t.trouble_part, &[part]), t.trouble_part_todo.into()),
    };
    (text.to_owned(), todo.to_owned())
}
