use crate::admin::ui::fields::{Fields, integer, row_id};
use crate::admin::ui::texts::Texts;
use crate::ops::format_time;
use crate::store::{HeldMessage, PauseSubject};

/// An operator action. `was_not_applied` is the operator's confirmation that the event has not
/// taken effect. Payloads are not validated yet.
pub enum Command {
    Pause(PauseSubject),
    Resume(PauseSubject),
    RetryHeld { ids: Vec<i64>, was_not_applied: bool },
    CorrectHeld { id: i64, payload: String, was_not_applied: bool },
    DiscardHeld(Vec<i64>),
    RetryCause { cause: i64, last: i64 },
    RetryOutbox(Vec<i64>),
    DiscardOutbox(Vec<i64>),
    Reapply { event_id: String, payload: Option<String>, may_differ: bool },
}

pub type Parser = fn(&Texts, &Fields) -> Result<Command, String>;

pub fn pause(_: &Texts, form: &Fields) -> Result<Command, String> {
    subject(form).map(Command::Pause)
}

pub fn resume(_: &Texts, form: &Fields) -> Result<Command, String> {
    subject(form).map(Command::Resume)
}

pub fn retry_held(t: &Texts, form: &Fields) -> Result<Command, String> {
    Ok(Command::RetryHeld { ids: ids(t, form)?, was_not_applied: form.checkbox("not_applied")? })
}

pub fn correct_held(t: &Texts, form: &Fields) -> Result<Command, String> {
    let [id] = ids(t, form)?[..] else {
        return Err("id: only one message can be corrected at a time".to_owned());
    };
    let payload = form.required("payload")?.to_owned();
    Ok(Command::CorrectHeld { id, payload, was_not_applied: form.checkbox("not_applied")? })
}

pub fn discard_held(t: &Texts, form: &Fields) -> Result<Command, String> {
    require_note(t, form)?;
    ids(t, form).map(Command::DiscardHeld)
}

pub fn retry_cause(_: &Texts, form: &Fields) -> Result<Command, String> {
    let cause = integer("cause", form.required("cause")?)?;
    Ok(Command::RetryCause { cause, last: row_id("last", form.required("last")?)? })
}

pub fn retry_outbox(t: &Texts, form: &Fields) -> Result<Command, String> {
    ids(t, form).map(Command::RetryOutbox)
}

pub fn discard_outbox(t: &Texts, form: &Fields) -> Result<Command, String> {
    require_note(t, form)?;
    ids(t, form).map(Command::DiscardOutbox)
}

pub fn reapply(t: &Texts, form: &Fields) -> Result<Command, String> {
    require_note(t, form)?;
    let event_id = form.required("event")?.to_owned();
    if event_id.is_empty() {
        return Err("event: must not be empty".to_owned());
    }
    let payload = form.get("payload").map(str::to_owned);
    Ok(Command::Reapply { event_id, payload, may_differ: form.checkbox("differs")? })
}

fn ids(t: &Texts, form: &Fields) -> Result<Vec<i64>, String> {
    let ids = form.all("id").map(|id| row_id("id", id));
    let ids: Vec<i64> = ids.collect::<Result<_, _>>()?;
    if ids.is_empty() { Err(t.nothing_selected.to_owned()) } else { Ok(ids) }
}

fn subject(form: &Fields) -> Result<PauseSubject, String> {
    let text = form.required("subject")?;
    match text.parse::<PauseSubject>() {
        Ok(subject) if !subject.name().is_empty() => Ok(subject),
        _ => Err(format!("subject: expected queue/NAME, type/NAME or target/NAME, got {text:?}")),
    }
}

fn require_note(t: &Texts, form: &Fields) -> Result<(), String> {
    let is_blank = form.get("note").is_none_or(|note| note.trim().is_empty());
    if is_blank { Err(t.note_required.to_owned()) } else { Ok(()) }
}

/// The state that the operator saw on the page. An action is refused if the state has changed.
pub struct Preconditions {
    cause: Option<i64>,
    last_held_at: Option<String>,
    pub reapply_count: Option<i64>,
}

impl Preconditions {
    pub fn parse(form: &Fields) -> Result<Self, String> {
        let number = |name| form.number(name);
        let last_held_at = form.get("last_held_at").map(str::to_owned);
        Ok(Self { cause: number("cause")?, last_held_at, reapply_count: number("seen")? })
    }

    pub fn matches(&self, message: &HeldMessage) -> bool {
        self.cause.is_none_or(|cause| cause == message.cause)
            && self.last_held_at.as_ref().is_none_or(|at| *at == format_time(message.last_held_at))
    }
}
