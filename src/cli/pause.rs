//! `hapax pause` and `hapax resume`

use std::path::Path;

use clap::Args;

use super::Failure;
use super::held::who;
use super::tables::Tables;
use crate::config::Config;
use crate::ops::time;
use crate::store::{
    Action, Operator, Subject, deeds_with, event_types, pause as record_audit, paused,
    resume as take_back,
};

#[derive(Args)]
pub struct PauseArguments {
    #[command(flatten)]
    subject: SubjectArguments,
    /// Why, for those who ask later
    #[arg(long, default_value = "")]
    note: String,
}

#[derive(Args)]
#[group(required = false, multiple = false)]
struct SubjectArguments {
    /// A queue, by its name in the configuration: it is not polled
    #[arg(long)]
    queue: Option<String>,
    /// An event type: its events are held untried
    #[arg(long = "type", value_name = "EVENT_TYPE")]
    event_type: Option<String>,
    /// A target, by its name in the configuration: it gets no messages of the outbox
    #[arg(long)]
    target: Option<String>,
}

impl SubjectArguments {
    fn subject(&self) -> Option<Subject> {
        let queue = self.queue.clone().map(Subject::Queue);
        let event_type = || self.event_type.clone().map(Subject::EventType);
        queue.or_else(event_type).or_else(|| self.target.clone().map(Subject::Target))
    }
}

/// Without a subject, says what is paused.
pub fn pause(file: &Path, arguments: &PauseArguments) -> Result<(), Failure> {
    let tables = Tables::open(file)?;
    let Some(subject) = arguments.subject.subject() else { return list(&tables) };
    check(&tables, &subject)?;
    let person = Operator { name: &who(), note: &arguments.note };
    match tables.change(|tx, consumer| record_audit(tx, consumer, &subject, person))? {
        true => println!("{subject}: paused; running services follow within two seconds"),
        false => println!("{subject}: was paused already"),
    }
    Ok(())
}

pub fn resume(file: &Path, arguments: &PauseArguments) -> Result<(), Failure> {
    let tables = Tables::open(file)?;
    let Some(subject) = arguments.subject.subject() else {
        return Err(Failure::usage(
            "say what goes on: --queue NAME, --type EVENT_TYPE or --target NAME",
        ));
    };
    let person = Operator { name: &who(), note: &arguments.note };
    match tables.change(|tx, consumer| take_back(tx, consumer, &subject, person))? {
        true => println!("{subject}: goes on; running services follow within two seconds"),
        false => println!("{subject}: was not paused"),
    }
    Ok(())
}

fn list(tables: &Tables) -> Result<(), Failure> {
    let found = tables.read(paused)?;
    if found.is_empty() {
        println!("nothing is paused");
    }
    for (subject, by, at) in found {
        let deeds =
            tables.read(|tx, consumer| deeds_with(tx, consumer, Action::Paused, &subject))?;
        let note = deeds.last().map(|deed| deed.note.as_str()).filter(|note| !note.is_empty());
        let why = note.map_or(String::new(), |note| format!(": {note}"));
        println!("{subject}: paused by {by:?} at {}{why}", time(at));
    }
    Ok(())
}

/// A misspelt name would pause nothing. Event types may be known to another program only, which has written them down.
fn check(tables: &Tables, subject: &Subject) -> Result<(), Failure> {
    let Config { queues, targets, appliers, .. } = &tables.config;
    let (kind, name, names): (_, _, Vec<String>) = match subject {
        Subject::Queue(name) => {
            ("queue", name, queues.iter().map(|queue| queue.name.clone()).collect())
        }
        Subject::Target(name) => {
            ("target", name, targets.iter().map(|target| target.name.clone()).collect())
        }
        Subject::EventType(name) => {
            let mut names = tables.read(event_types)?;
            names.extend(appliers.iter().map(|applier| applier.event_type().to_owned()));
            names.sort();
            names.dedup();
            ("applier for the event type", name, names)
        }
    };
    match names.contains(name) {
        true => Ok(()),
        false => {
            let text = format!("there is no {kind} {name:?}; there are {}", names.join(", "));
            Err(Failure::usage(text))
        }
    }
}
