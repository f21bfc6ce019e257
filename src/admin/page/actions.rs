//! What an operator does. All of it goes the way of the command line: [`Operations`], and the store's own functions.

use std::str::FromStr;
use std::time::{Duration, Instant};

use maud::{Markup, html};
use serde_json::{Value, json};

use super::frame::{Guest, encoded};
use super::held::MESSAGES;
use super::texts::{Texts, fill};
use crate::event::Payload;
use crate::executor::{Correction, Held};
use crate::ops::{Again, Operations, Settlement, Tried, time};
use crate::outbox::LONGEST_LEASE;
use crate::store::{
    Action, HeldMessage, Operator, Subject, discard_outgoing, find_held, outgoing, pause,
    paused_targets, record_audit, resume, schedule_some, send_again,
};

/// After this time no other message of a set is begun.
const PATIENCE: Duration = Duration::from_secs(10);
/// Messages that one transaction schedules.
const STEP: i64 = 1_000;

/// The addresses of forms.
pub const PATHS: [&str; 9] = [
    "/pause",
    "/resume",
    "/held/retry",
    "/held/correct",
    "/held/discard",
    "/held/retry-all",
    "/outbox/retry",
    "/outbox/discard",
    "/event/again",
];

/// The fields of a form, or of an address, in their order.
pub struct Fields(Vec<(String, String)>);

impl Fields {
    pub fn read(text: &[u8]) -> Self {
        Self(url::form_urlencoded::parse(text).into_owned().collect())
    }

    /// No database has it in a text.
    pub fn has_nul(&self) -> bool {
        self.0.iter().any(|(_, value)| value.contains('\0'))
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.all(name).next()
    }

    fn all(&self, name: &str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// # Errors
    /// It is none, in a sentence.
    pub fn number(&self, name: &str) -> Result<Option<i64>, String> {
        self.get(name).map(|text| whole_number(name, text)).transpose()
    }

    fn need(&self, name: &str) -> Result<&str, String> {
        self.get(name).ok_or_else(|| format!("{name}: it is missing"))
    }
}

fn whole_number(name: &str, text: &str) -> Result<i64, String> {
    text.parse().map_err(|_| format!("{name}: {text:?} is no whole number"))
}

fn row_id(name: &str, text: &str) -> Result<i64, String> {
    let id = whole_number(name, text)?;
    if id < 0 { Err(format!("{name}: {id} is below zero")) } else { Ok(id) }
}

/// What was shown to him who decides, as far as his form says: it may have changed since.
#[derive(Clone)]
pub struct Seen {
    /// Why the messages were held.
    cause: Option<i64>,
    /// When the message was held last.
    last_held_at: Option<String>,
    /// How often the event had been applied again.
    again: Option<i64>,
}

impl Seen {
    /// # Errors
    /// There is something else instead of a number, in a sentence.
    pub fn read(form: &Fields) -> Result<Self, String> {
        let number = |name| form.number(name);
        let last_held_at = form.get("last_held_at").map(str::to_owned);
        Ok(Self { cause: number("cause")?, last_held_at, again: number("seen")? })
    }

    fn is_still(&self, message: &HeldMessage) -> bool {
        self.cause.is_none_or(|cause| cause == message.cause)
            && self.last_held_at.as_ref().is_none_or(|at| *at == time(message.last_held_at))
    }
}

/// What an operator wants, as a form says it.
pub enum Request {
    Pause(Subject),
    Resume(Subject),
    /// Held messages; and whether he has looked, and they were not applied before.
    Retry(Vec<i64>, bool),
    /// With a payload, which may be no JSON; and as above.
    Correct(i64, String, bool),
    Discard(Vec<i64>),
    /// The messages of a cause, up to one.
    RetryAll(i64, i64),
    SendAgain(Vec<i64>),
    GiveUp(Vec<i64>),
    /// With a payload, and whether that is meant to differ from what was applied.
    ApplyAgain(String, Option<String>, bool),
}

impl Request {
    /// # Errors
    /// What is missing or cannot be so, in a sentence.
    pub fn read(t: &Texts, path: &str, form: &Fields) -> Result<Self, String> {
        let ids = || {
            let ids = form.all("id").map(|id| row_id("id", id));
            let ids: Vec<i64> = ids.collect::<Result<_, _>>()?;
            if ids.is_empty() { Err(t.nothing_chosen.to_owned()) } else { Ok(ids) }
        };
        let subject = || {
            let subject = form.need("subject")?;
            let known =
                Subject::from_str(subject).ok().filter(|subject| !subject.name().is_empty());
            known.ok_or_else(|| {
                format!("subject: {subject:?} is no queue/NAME, type/NAME or target/NAME")
            })
        };
        let says_yes = |name| match form.get(name) {
            None => Ok(false),
            Some("yes") => Ok(true),
            Some(other) => Err(format!("{name}: it can be yes, and is {other:?}")),
        };
        let was_not_applied = || says_yes("not_applied");
        let needs_reason = matches!(path, "/held/discard" | "/outbox/discard" | "/event/again");
        if needs_reason && form.get("note").is_none_or(|note| note.trim().is_empty()) {
            return Err(t.say_why.to_owned());
        }
        Ok(match path {
            "/pause" => Self::Pause(subject()?),
            "/resume" => Self::Resume(subject()?),
            "/held/retry" => Self::Retry(ids()?, was_not_applied()?),
            "/held/correct" => match ids()?[..] {
                [id] => Self::Correct(id, form.need("payload")?.to_owned(), was_not_applied()?),
                _ => return Err("id: one payload is of one message".to_owned()),
            },
            "/held/discard" => Self::Discard(ids()?),
            "/held/retry-all" => {
                let cause = whole_number("cause", form.need("cause")?)?;
                Self::RetryAll(cause, row_id("last", form.need("last")?)?)
            }
            "/outbox/retry" => Self::SendAgain(ids()?),
            "/outbox/discard" => Self::GiveUp(ids()?),
            _ => match form.need("event")? {
                "" => return Err("event: it is empty".to_owned()),
                event => {
                    let payload = form.get("payload").map(str::to_owned);
                    Self::ApplyAgain(event.to_owned(), payload, says_yes("differs")?)
                }
            },
        })
    }
}

/// Where to go on after a form.
pub fn back(path: &str, form: &Fields) -> String {
    let value = |name| form.get(name).map(encoded);
    match path.split('/').nth(1) {
        Some("held") => value("cause").map_or("/held".to_owned(), |id| format!("/held/cause/{id}")),
        Some("outbox") => {
            value("target").map_or("/outbox".to_owned(), |name| format!("/outbox/to/{name}"))
        }
        Some("event") => format!("/event?id={}", value("event").unwrap_or_default()),
        _ if form.get("subject").is_some_and(|subject| subject.starts_with("target/")) => {
            "/outbox".to_owned()
        }
        _ => "/".to_owned(),
    }
}

/// What became of one thing that was to be done.
#[derive(Debug, Clone)]
pub struct Outcome {
    /// The message, if it was about one.
    id: Option<i64>,
    is_done: bool,
    text: String,
}

impl Outcome {
    pub fn done(text: &str) -> Self {
        Self { id: None, is_done: true, text: text.to_owned() }
    }

    pub fn not(text: String) -> Self {
        Self { id: None, is_done: false, text }
    }
}

/// Carries out what an operator wants. Blocks.
pub fn act(
    t: &'static Texts,
    ops: &Operations,
    event_types: &[String],
    request: &Request,
    seen: Seen,
    person: Operator<'_>,
) -> Vec<Outcome> {
    let desk = Desk { t, ops, event_types, seen, person };
    match request {
        Request::Pause(subject) => vec![desk.pause(subject)],
        Request::Resume(subject) => vec![desk.switch(resume, subject, t.did_resume)],
        Request::Retry(ids, was_not_applied) => desk.retry(ids, *was_not_applied),
        Request::Correct(id, payload, was_not_applied) => {
            desk.each(&[*id], |id| match desk.payload(payload) {
                Err(outcome) => outcome,
                Ok(payload) => {
                    let correction = Some(Correction { payload: &payload, person });
                    let was_not_applied = *was_not_applied;
                    // Perhaps it was applied as it came, or with another's correction.
                    let gone = Outcome::not(t.did_gone_meanwhile.to_owned());
                    desk.with(id, gone, |message| {
                        desk.tried(Held { message, was_not_applied, correction })
                    })
                }
            })
        }
        Request::Discard(ids) => {
            // Perhaps its event was applied, and he has done by hand what it wanted.
            let gone = || Outcome::not(t.did_gone_meanwhile.to_owned());
            desk.each(ids, |id| desk.with(id, gone(), |message| desk.discard(message)))
        }
        Request::RetryAll(cause, last) => vec![desk.retry_all(*cause, *last)],
        Request::SendAgain(ids) => desk.each(ids, |id| desk.send_again(id)),
        Request::GiveUp(ids) => desk.each(ids, |id| desk.give_up(id)),
        Request::ApplyAgain(event_id, payload, may_differ) => {
            let payload = payload.as_ref().map(|payload| desk.payload(payload)).transpose();
            vec![match payload {
                Ok(payload) => desk.apply_again(event_id, payload, *may_differ),
                Err(outcome) => outcome,
            }]
        }
    }
}

struct Desk<'a> {
    t: &'static Texts,
    ops: &'a Operations,
    /// Those that have an applier here.
    event_types: &'a [String],
    seen: Seen,
    person: Operator<'a>,
}

impl Desk<'_> {
    fn failed(&self, error: impl std::fmt::Display) -> Outcome {
        Outcome::not(fill(self.t.did_fail, &[&error.to_string()]))
    }

    fn payload(&self, text: &str) -> Result<Payload, Outcome> {
        let refused = |reason: String| Outcome::not(fill(self.t.did_refuse, &[&reason]));
        self.ops.payload(text).map_err(refused)
    }

    /// A misspelt name would pause nothing.
    fn pause(&self, subject: &Subject) -> Outcome {
        let Operations { queues, targets, .. } = self.ops;
        let is_known = match subject {
            Subject::Queue(name) => queues.iter().any(|queue| queue.name == *name),
            Subject::Target(name) => targets.contains(name),
            Subject::EventType(name) => self.event_types.contains(name),
        };
        match is_known {
            true => self.switch(pause, subject, self.t.did_pause),
            false => Outcome::not(fill(self.t.unknown_subject, &[&subject.to_string()])),
        }
    }

    fn switch(&self, change: Change, subject: &Subject, done: &str) -> Outcome {
        let Operations { store, consumer, .. } = self.ops;
        match store.transact_here(|tx| change(tx, consumer, subject, self.person)) {
            Ok(true) => Outcome::done(done),
            Ok(false) => Outcome::done(self.t.did_nothing),
            Err(error) => self.failed(error),
        }
    }

    /// Does something with each message that was chosen, while there is time.
    fn each(&self, ids: &[i64], act: impl Fn(i64) -> Outcome) -> Vec<Outcome> {
        let end = Instant::now() + PATIENCE;
        let outcome = |(number, id): (usize, &i64)| {
            let outcome = match number >= MESSAGES || Instant::now() >= end {
                true => Outcome::not(self.t.did_not_begin.to_owned()),
                false => act(*id),
            };
            Outcome { id: Some(*id), ..outcome }
        };
        ids.iter().enumerate().map(outcome).collect()
    }

    fn gone(&self) -> Outcome {
        Outcome::done(self.t.did_gone)
    }

    /// Does something with a held message, or says what it means that it is `gone`.
    fn with(&self, id: i64, gone: Outcome, act: impl Fn(&HeldMessage) -> Outcome) -> Outcome {
        let Operations { store, consumer, .. } = self.ops;
        match store.transact_here(|tx| find_held(tx, consumer, id)) {
            Ok(Some(message)) if !self.seen.is_still(&message) => {
                Outcome::not(self.t.has_changed.to_owned())
            }
            Ok(Some(message)) => act(&message),
            Ok(None) => gone,
            Err(error) => self.failed(error),
        }
    }

    fn retry(&self, ids: &[i64], was_not_applied: bool) -> Vec<Outcome> {
        let chosen: Vec<String> = ids.iter().take(MESSAGES).map(i64::to_string).collect();
        if let Err(error) = self.tell_retry(&format!("message/{}", chosen.join(", "))) {
            return vec![self.failed(error)];
        }
        let tried = |message: &_| self.tried(Held { message, was_not_applied, correction: None });
        self.each(ids, |id| self.with(id, self.gone(), tried))
    }

    fn tell_retry(&self, subject: &str) -> Result<(), crate::store::TransactionError> {
        let Operations { store, consumer, .. } = self.ops;
        store.transact_here(|tx| record_audit(tx, consumer, self.person, Action::Retried, subject))
    }

    fn tried(&self, held: Held<'_>) -> Outcome {
        let (t, is_correction) = (self.t, held.correction.is_some());
        match self.ops.retry(held) {
            Ok(Tried::Applied) => Outcome::done(t.did_applied),
            Ok(Tried::Duplicate) if is_correction => Outcome::not(t.did_not_correct.to_owned()),
            Ok(Tried::Duplicate) => Outcome::done(t.did_duplicate),
            Ok(Tried::Held(_, detail)) => Outcome::not(fill(t.did_held, &[&detail])),
            Ok(Tried::HandedOver) => Outcome::done(t.did_hand_over),
            Ok(Tried::Refused(reason)) => Outcome::not(fill(t.did_refuse, &[reason])),
            Err(error) => self.failed(error),
        }
    }

    fn discard(&self, message: &HeldMessage) -> Outcome {
        let t = self.t;
        if let Some(reason) = self.ops.cannot_settle(message) {
            return Outcome::not(fill(t.no_event, &[&reason]));
        }
        match self.ops.settle(message, self.person) {
            Ok(Settlement::Settled) => Outcome::done(t.did_discard),
            Ok(Settlement::Dismissed) => Outcome::done(t.did_dismiss),
            Ok(Settlement::DoneBefore) => Outcome::not(t.did_before.to_owned()),
            Ok(Settlement::Gone) => Outcome::not(t.did_gone_meanwhile.to_owned()),
            Err(error) => self.failed(error),
        }
    }

    fn send_again(&self, id: i64) -> Outcome {
        let Operations { store, consumer, targets, .. } = self.ops;
        let subject = format!("outbox/{id}");
        let again = store.transact_here(|tx| {
            let sent = send_again(tx, consumer, &[id], LONGEST_LEASE)?;
            if sent > 0 {
                record_audit(tx, consumer, self.person, Action::Retried, &subject)?;
            }
            let target = outgoing(tx, consumer, id)?.map(|(message, _)| message.target);
            let paused = paused_targets(tx, consumer)?;
            let gets_none = |name: &String| !targets.contains(name) || paused.contains_key(name);
            Ok((sent, target.filter(gets_none)))
        });
        match again {
            Ok((0, _)) => Outcome::not(self.t.perhaps_sent.to_owned()),
            Ok((_, Some(target))) => Outcome::not(fill(self.t.target_gets_none, &[&target])),
            Ok(_) => Outcome::done(self.t.did_send_again),
            Err(error) => self.failed(error),
        }
    }

    fn give_up(&self, id: i64) -> Outcome {
        let Operations { store, consumer, targets, .. } = self.ops;
        let given_up = store.transact_here(|tx| {
            discard_outgoing(tx, consumer, &[id], targets, LONGEST_LEASE, self.person)
        });
        match given_up {
            Ok(0) => Outcome::not(self.t.perhaps_sent.to_owned()),
            Ok(_) => Outcome::done(self.t.did_give_up),
            Err(error) => self.failed(error),
        }
    }

    fn apply_again(&self, event_id: &str, payload: Option<Payload>, may_differ: bool) -> Outcome {
        let t = self.t;
        let seen = self.seen.again.map(|seen| usize::try_from(seen).unwrap_or(usize::MAX));
        match self.ops.apply_again(event_id, payload, may_differ, self.person, seen) {
            Ok(Again::Applied) => Outcome::done(t.did_applied),
            Ok(Again::DoneBefore) => Outcome::done(t.did_again_before),
            Ok(Again::Refused(reason)) => Outcome::not(fill(t.did_refuse, &[&reason])),
            Ok(Again::Unknown(reason)) => {
                Outcome::not(fill(t.again_unknown, &[&reason, self.person.note]))
            }
            Ok(Again::Unclear(reason)) => Outcome::not(fill(t.again_unclear, &[&reason])),
            Err(reason) => self.failed(reason),
        }
    }

    /// Makes all messages of a cause due, up to `last`, in steps that lock nothing for long.
    fn retry_all(&self, cause: i64, last: i64) -> Outcome {
        if let Err(error) = self.tell_retry(&format!("cause/{cause}")) {
            return self.failed(error);
        }
        let Operations { store, consumer, .. } = self.ops;
        let mut after = i64::MIN;
        let mut outcome = self.t.did_nothing;
        loop {
            let step = |tx: &mut _| schedule_some(tx, consumer, cause, (after, last), STEP);
            match store.transact_here(step) {
                Ok(Some(seen)) => (after, outcome) = (seen, self.t.did_schedule),
                Ok(None) => return Outcome::done(outcome),
                Err(error) => return self.failed(error),
            }
        }
    }
}

type Change =
    fn(&mut crate::store::DbConnection, &str, &Subject, Operator<'_>) -> diesel::QueryResult<bool>;

/// What came of it.
pub fn page(guest: &Guest<'_>, outcomes: &[Outcome], back: &str) -> Markup {
    let t = guest.texts;
    html! {
        div.headline { h1 { (t.result) } }
        ul.results { @for outcome in outcomes {
            li class=(if outcome.is_done { "good" } else { "warn" }) {
                @if let Some(id) = outcome.id { strong { (t.message) " " (id) } " " }
                (outcome.text)
            }
        } }
        p { a.button href=(back) { (t.back) } }
    }
}

/// The same for scripts.
pub fn json(outcomes: &[Outcome]) -> Value {
    let outcome = |one: &Outcome| json!({ "id": one.id, "is_done": one.is_done, "text": one.text });
    outcomes.iter().map(outcome).collect()
}
