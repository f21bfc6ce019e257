//! `hapax try`

use std::collections::HashMap;
use std::convert::Infallible;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use clap::Args;
use diesel::Connection;
use diesel::connection::InstrumentationEvent;

use super::Failure;
use super::event_file::{self, Decoded};
use super::tables::{Tables, printable};
use crate::applier::{AnyApplier, DeclaredApplier, DeclaredApplierError, RawEvent, Trial};
use crate::config::{Config, Problem};
use crate::event::Event;
use crate::executor::is_of;
use crate::ops::Operations;
use crate::outbox::Emissions;
use crate::service::Service;
use crate::store::{
    Abort, Aborted, DbConnection, Emission, ErrorClass, NotCommitted, Shown, Store, find_held,
    inspect, overhear, still_open,
};

/// Rows that are shown of a statement.
const ROWS_SHOWN: usize = 5;

#[derive(Args)]
pub struct TryArguments {
    /// A message body, or a file of messages; standard input if omitted or `-`. Each event sees the
    /// changes of those before it
    #[arg(value_name = "EVENT", conflicts_with = "held")]
    events: Vec<String>,
    /// Take the event of this held message
    #[arg(long, value_name = "ID")]
    held: Option<i64>,
    /// The queue that it would come from, whose envelope counts; the first if not given
    #[arg(long, value_name = "NAME")]
    queue: Option<String>,
}

pub fn try_event(service: &Service, file: &Path, arguments: &TryArguments) -> Result<(), Failure> {
    let config = super::load(file)?;
    let store = config.store();
    let ops = service.ops(&config, store.clone()).map_err(Failure::usage)?;
    let Decoded { events, origins, skipped, conflict, .. } = match arguments.held {
        Some(id) => Decoded { events: vec![held(file, &ops, id)?], ..Decoded::default() },
        None => given(service, arguments, &config)?,
    };
    if let Some(conflict) = conflict {
        return Err(Failure::usage(conflict));
    }
    let locate = |index: usize, failure: Failure| match origins.get(index) {
        Some(origin) if origins.len() > 1 => {
            Failure { text: format!("{origin}: {}", failure.text), ..failure }
        }
        _ => failure,
    };
    let mut appliers = HashMap::new();
    for event in &events {
        if !appliers.contains_key(&event.event_type) {
            appliers.insert(event.event_type.clone(), applier_of(file, &config, &ops, event)?);
        }
    }
    let known: Vec<_> = events.iter().map(|event| known(&config, &store, event)).collect();
    let tried = rolled_back(&store, &events, |tx, number, context| {
        appliers[&events[number].event_type].try_on(tx, &context)
    });
    let tried = tried.map_err(Failure::running)?;
    for (index, ((event, known), tried)) in events.iter().zip(known).zip(tried).enumerate() {
        println!("event {:?} of type {:?}", event.id, event.event_type);
        if let Some(known) = known {
            println!("{known}; if it were new:");
        }
        tried.print().map_err(|failure| locate(index, failure))?;
        println!("{}; nothing was changed", known.unwrap_or("it would be applied"));
    }
    skipped.iter().for_each(|note| println!("{note}; it would change nothing"));
    Ok(())
}

/// What applies an event.
enum TriedApplier<'a> {
    Declared(&'a DeclaredApplier),
    Function(&'a dyn AnyApplier),
}

/// What it did.
enum Tried {
    Declared(Result<Trial, String>),
    /// Each statement with its values, and why it failed, if it did.
    Function(Vec<String>, Option<String>),
}

fn applier_of<'a>(
    file: &Path,
    config: &'a Config,
    ops: &'a Operations,
    Event { event_type, .. }: &Event,
) -> Result<TriedApplier<'a>, Failure> {
    let Some(executor) = ops.executors.get(event_type) else {
        let text = format!(
            "{}: no [[applier]] has event_type = {event_type:?}, and the program has none for it: such an event would be held",
            file.display()
        );
        return Err(Failure::running(text));
    };
    let Some(applier) = config.appliers.iter().find(|applier| applier.event_type() == event_type)
    else {
        return Ok(TriedApplier::Function(&*executor.applier));
    };
    check_statements(config, &ops.store, applier)?;
    match applier.lasting(&ops.store) {
        None => Ok(TriedApplier::Declared(applier)),
        Some(reason) => {
            let text = format!("{reason}, so a trial could not be taken back: nothing was tried");
            Err(Failure::running(text))
        }
    }
}

fn check_statements(
    config: &Config,
    store: &Store,
    applier: &Arc<DeclaredApplier>,
) -> Result<(), Failure> {
    let errors = applier.check(store);
    if errors.is_empty() {
        return Ok(());
    }
    let index = config.appliers.iter().position(|other| Arc::ptr_eq(other, applier));
    let key = format!("applier[{}]", index.unwrap_or_default());
    let tell = |error: &DeclaredApplierError| {
        config.places.tell(&Problem::new(format!("{key}.{}", error.key), error.reason.as_str()))
    };
    Err(Failure::running(errors.iter().map(tell).collect::<Vec<_>>().join("\n")))
}

/// What would become of a delivery whose event id is claimed. Without hapax's tables nothing is.
fn known(config: &Config, store: &Store, event: &Event) -> Option<&'static str> {
    let record = store.read_here(|tx| inspect(tx, &config.consumer, &event.id)).ok()?;
    let applied = record.claim?.claim.digest;
    Some(match is_of(event, &applied) {
        true => "it was applied before, so it would change nothing",
        false => "its id was applied with another payload, so it would be held (conflict)",
    })
}

/// What the applier does with the event. Nothing of it stays.
pub fn try_with(applier: &DeclaredApplier, store: &Store, event: &Event) -> Result<Trial, String> {
    let show = |tx: &mut DbConnection, _, context: RawEvent<'_>| applier.show(tx, &context);
    rolled_back(store, std::slice::from_ref(event), show)?.remove(0)
}

impl TriedApplier<'_> {
    fn try_on(&self, tx: &mut DbConnection, event: &RawEvent<'_>) -> Tried {
        let applier = match self {
            Self::Declared(applier) => return Tried::Declared(applier.show(tx, event)),
            Self::Function(applier) => applier,
        };
        let seen: Arc<Mutex<Vec<String>>> = Arc::default();
        overhear(tx, &seen);
        let applied = applier.apply(tx, &[*event]);
        tx.set_instrumentation(|_: InstrumentationEvent<'_>| {});
        let failure = match applied {
            Ok(failures) => failures.into_iter().next().map(|failure| failure.reason),
            Err(error) => Some(error.to_string()),
        };
        let statements = std::mem::take(&mut *seen.lock().unwrap_or_else(PoisonError::into_inner));
        Tried::Function(statements, failure)
    }
}

/// Runs `work` with each event and its place, in a transaction that is rolled back.
fn rolled_back<T>(
    store: &Store,
    events: &[Event],
    mut work: impl FnMut(&mut DbConnection, usize, RawEvent<'_>) -> T,
) -> Result<Vec<T>, String> {
    let worked =
        store.transact_framed(store.frame(), |tx, _| -> Result<Infallible, Abort<Vec<T>>> {
            let mut values = Vec::with_capacity(events.len());
            for (number, event) in events.iter().enumerate() {
                let emissions = Emissions::default();
                values.push(work(tx, number, RawEvent::new(event, "try", "try", &emissions)));
                still_open(tx)?;
            }
            match tx.database().has_ended_surely() {
                true => Err(NotCommitted::EndedWithin.into_error().into()),
                false => Err(Abort::Refused(values)),
            }
        });
    match worked.map_err(|error| error.to_string())? {
        Ok(never) => match never {},
        Err(Aborted::Refused(values)) => Ok(values),
        Err(Aborted::Database(error)) if NotCommitted::EndedWithin.is_in(&error.error) => {
            Err(format!("{error}: what it did before that may have stayed"))
        }
        Err(Aborted::Database(error)) => Err(error.to_string()),
    }
}

fn held(file: &Path, ops: &Operations, id: i64) -> Result<Event, Failure> {
    let tables = Tables::open(file)?;
    let found = tables.read(|tx, consumer| find_held(tx, consumer, id))?;
    let Some(message) = found else {
        return Err(Failure::running(format!("no message {id} is held")));
    };
    ops.event(&message).map_err(Failure::running)
}

fn given(service: &Service, arguments: &TryArguments, config: &Config) -> Result<Decoded, Failure> {
    let queues = config.queues_for(&service.registry(config).map_err(Failure::usage)?);
    let name = arguments.queue.as_deref().unwrap_or(&queues[0].name);
    let Some(queue) = queues.iter().find(|queue| queue.name == name) else {
        return Err(Failure::usage(format!("no [[queue]] has name = {name:?}")));
    };
    let mut samples = Vec::new();
    let standard_input = arguments.events.is_empty().then_some("-");
    for argument in arguments.events.iter().map(String::as_str).chain(standard_input) {
        samples.extend(event_file::read_argument(argument)?);
    }
    event_file::decode(&samples, &queue.envelope).map_err(|reason| {
        Failure::running(format!("{reason}; the queue {name:?} would hold it (malformed)"))
    })
}

/// What would become of an event that fails for this.
fn outcome(class: ErrorClass) -> &'static str {
    match class {
        ErrorClass::Never => "it would be held for a person (rejected); nothing was changed",
        _ => "it would be tried again, until held.give_up_after; nothing was changed",
    }
}

/// Some reasons name their statement.
fn said(number: usize, reason: &str) -> String {
    let name = format!("statement {number}");
    match reason.starts_with(&name) {
        true => format!("{reason}: "),
        false => format!("{name} fails: {reason}: "),
    }
}

impl Tried {
    fn print(&self) -> Result<(), Failure> {
        match self {
            Self::Declared(Ok(trial)) => print(trial),
            Self::Declared(Err(reason)) => Err(Failure::running(printable(reason))),
            Self::Function(statements, failure) => {
                statements.iter().for_each(|sql| println!("  {sql}"));
                let text = |reason| {
                    format!(
                        "{reason}: it would be rolled back, and tried again or held; nothing was changed"
                    )
                };
                failure
                    .as_ref()
                    .map_or(Ok(()), |reason| Err(Failure::running(text(printable(reason)))))
            }
        }
    }
}

fn print(trial: &Trial) -> Result<(), Failure> {
    for (name, from, value, sql_type) in &trial.parameters {
        println!("  :{name} = {} ({sql_type}), {from}", printable(value));
    }
    for (index, shown) in trial.statements.iter().enumerate() {
        match shown {
            Ok(Shown { changed, rows }) => {
                let unit = if *changed == 1 { "row" } else { "rows" };
                println!("statement {}: {changed} {unit}", index + 1);
                for row in rows.iter().take(ROWS_SHOWN) {
                    println!("    {}", printable(row));
                }
                if rows.len() > ROWS_SHOWN {
                    println!("    and {} more", rows.len() - ROWS_SHOWN);
                }
            }
            Err((class, reason)) => {
                let said = said(index + 1, &printable(reason));
                return Err(Failure::running(format!("{said}{}", outcome(*class))));
            }
        }
    }
    for message in &trial.messages {
        let Emission { target, event_type, payload, .. } = message;
        println!("sends {} to {target}: {}", printable(event_type), printable(payload));
    }
    Ok(())
}
