use std::path::Path;

use clap::Args;

use super::context::operator_name;
use super::database::Database;
use super::failure::{Failure, Result};
use crate::config::Config;
use crate::ops::format_time;
use crate::store::{
    self, AuditAction, Operator, PauseSubject, event_types, find_audit_entries, paused,
};

#[derive(Args)]
pub struct PauseArgs {
    #[command(flatten)]
    subject: SubjectArgs,
    /// The reason, for the audit log
    #[arg(long, default_value = "")]
    note: String,
}

#[derive(Args)]
#[group(required = false, multiple = false)]
struct SubjectArgs {
    /// The name of a configured queue. A paused queue is not polled
    #[arg(long)]
    queue: Option<String>,
    /// An event type. Events of a paused type are held without being attempted
    #[arg(long = "type", value_name = "EVENT_TYPE")]
    event_type: Option<String>,
    /// The name of a configured target. A paused target receives no outbox messages
    #[arg(long)]
    target: Option<String>,
}

impl SubjectArgs {
    fn subject(&self) -> Option<PauseSubject> {
        let queue = self.queue.clone().map(PauseSubject::Queue);
        let event_type = || self.event_type.clone().map(PauseSubject::EventType);
        queue.or_else(event_type).or_else(|| self.target.clone().map(PauseSubject::Target))
    }
}

pub fn pause(file: &Path, args: &PauseArgs) -> Result {
    let db = Database::open(file)?;
    let Some(subject) = args.subject.subject() else { return list(&db) };
    check_exists(&db, &subject)?;
    let operator = Operator { name: &operator_name(), note: &args.note };
    if db.write(|tx, consumer| store::pause(tx, consumer, &subject, operator))? {
        println!("{subject}: paused; takes effect within two seconds");
    } else {
        println!("{subject}: already paused");
    }
    Ok(())
}

pub fn resume(file: &Path, args: &PauseArgs) -> Result {
    let db = Database::open(file)?;
    let Some(subject) = args.subject.subject() else {
        return Err(Failure::usage(
            "specify what to resume: --queue NAME, --type EVENT_TYPE or --target NAME",
        ));
    };
    let operator = Operator { name: &operator_name(), note: &args.note };
    if db.write(|tx, consumer| store::resume(tx, consumer, &subject, operator))? {
        println!("{subject}: resumed; takes effect within two seconds");
    } else {
        println!("{subject}: was not paused");
    }
    Ok(())
}

fn list(db: &Database) -> Result {
    let found = db.read(paused)?;
    if found.is_empty() {
        println!("nothing is paused");
    }
    for (subject, by, at) in found {
        let entries = db
            .read(|tx, consumer| find_audit_entries(tx, consumer, AuditAction::Paused, &subject))?;
        let note = entries.last().map(|entry| entry.note.as_str()).filter(|note| !note.is_empty());
        let suffix = note.map_or(String::new(), |note| format!(": {note}"));
        println!("{subject}: paused by {by:?} at {}{suffix}", format_time(at));
    }
    Ok(())
}

/// Rejects unknown names, because a typo would silently pause nothing. Event types are also read
/// from the database, since another program may own their appliers.
fn check_exists(db: &Database, subject: &PauseSubject) -> Result {
    let Config { queues, targets, appliers, .. } = &db.config;
    let (kind, name, names): (_, _, Vec<String>) = match subject {
        PauseSubject::Queue(name) => {
            ("queue", name, queues.iter().map(|q| q.name.clone()).collect())
        }
        PauseSubject::Target(name) => {
            ("target", name, targets.iter().map(|t| t.name.clone()).collect())
        }
        PauseSubject::EventType(name) => {
            let mut names = db.read(event_types)?;
            names.extend(appliers.iter().map(|applier| applier.event_type().to_owned()));
            names.sort();
            names.dedup();
            ("event type", name, names)
        }
    };
    if names.contains(name) {
        return Ok(());
    }
    let known = if names.is_empty() { "none".into() } else { names.join(", ") };
    Err(Failure::usage(format!("unknown {kind} {name:?}; known {kind}s: {known}")))
}
