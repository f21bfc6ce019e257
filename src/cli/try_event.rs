use std::collections::HashMap;
use std::convert::Infallible;
use std::path::Path;
use std::sync::{Arc, Mutex};

use clap::Args;
use diesel::Connection;
use diesel::connection::InstrumentationEvent;

use super::context::load_config;
use super::database::Database;
use super::event_file::{self, Decoded};
use super::failure::{Failure, Result};
use super::output::{plural, printable};
use crate::applier::{AnyApplier, DeclaredApplier, DeclaredApplierError, DryRunReport, RawEvent};
use crate::config::{Config, Problem};
use crate::event::DecodedEvent;
use crate::executor::matches_digest;
use crate::ops::Operations;
use crate::outbox::Emissions;
use crate::service::Service;
use crate::store::{
    Abort, Aborted, DbConnection, Emission, ErrorClass, NotCommitted, StatementOutput, Store,
    capture_queries, ensure_transaction_open, inspect,
};
use crate::support::sync::lock;

const ROWS_SHOWN: usize = 5;

#[derive(Args)]
pub struct TryArgs {
    /// A message body, or a file of messages; standard input if omitted or `-`. Each event sees the
    /// changes of those before it
    #[arg(value_name = "EVENT", conflicts_with = "held")]
    events: Vec<String>,
    /// Dry-run the event in this held message
    #[arg(long, value_name = "ID")]
    held: Option<i64>,
    /// The queue whose envelope decodes the messages (default: the first configured queue)
    #[arg(long, value_name = "NAME")]
    queue: Option<String>,
}

pub fn try_event(service: &Service, file: &Path, args: &TryArgs) -> Result {
    let config = load_config(file)?;
    let store = config.store();
    let ops = service.ops(&config, store.clone()).map_err(Failure::usage)?;
    let Decoded { events, origins, skipped, conflict, .. } = match args.held {
        Some(id) => {
            let message = Database::open(file)?.held_message(id)?;
            let event = ops.event(&message)?;
            Decoded { events: vec![event], ..Decoded::default() }
        }
        None => read_events(service, args, &config)?,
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
            appliers.insert(event.event_type.clone(), find_applier(file, &config, &ops, event)?);
        }
    }
    let claimed: Vec<_> =
        events.iter().map(|event| outcome_if_claimed(&config, &store, event)).collect();
    let reports = run_and_roll_back(&store, &events, |tx, number, context| {
        appliers[&events[number].event_type].dry_run(tx, &context)
    });
    let reports = reports?;
    for (index, ((event, claimed), report)) in events.iter().zip(claimed).zip(reports).enumerate() {
        println!("event {:?} of type {:?}", event.id, event.event_type);
        if let Some(claimed) = claimed {
            println!("{claimed}; if it were new:");
        }
        if let Report::Declared(Ok(DryRunReport { skip_reason: Some(reason), .. })) = &report {
            println!("  skipped: {}", printable(reason));
            println!("{}; nothing was changed", claimed.unwrap_or("the event would be skipped"));
            continue;
        }
        if let Some(position) = ops.executors[&event.event_type].applier.position(event) {
            println!("  ordering key {:?}", position.key);
        }
        print(&report).map_err(|failure| locate(index, failure))?;
        println!("{}; nothing was changed", claimed.unwrap_or("the event would be applied"));
    }
    skipped.iter().for_each(|note| println!("{note}; it would change nothing"));
    Ok(())
}

enum ApplierKind<'a> {
    Declared(&'a DeclaredApplier),
    Function(&'a dyn AnyApplier),
}

enum Report {
    Declared(Result<DryRunReport, String>),
    /// The SQL that a Rust applier executed, and its error if it failed.
    Function(Vec<String>, Option<String>),
}

fn find_applier<'a>(
    file: &Path,
    config: &'a Config,
    ops: &'a Operations,
    DecodedEvent { event_type, .. }: &DecodedEvent,
) -> Result<ApplierKind<'a>> {
    let Some(executor) = ops.executors.get(event_type) else {
        let text = format!(
            "{}: no [[applier]] has event_type = {event_type:?} and no Rust applier handles it; \
             the event would be held (unknown_type)",
            file.display()
        );
        return Err(Failure::runtime(text));
    };
    let Some(applier) = config.appliers.iter().find(|applier| applier.event_type() == event_type)
    else {
        return Ok(ApplierKind::Function(&*executor.applier));
    };
    check_statements(config, &ops.store, applier)?;
    match applier.lasting(&ops.store) {
        None => Ok(ApplierKind::Declared(applier)),
        Some(reason) => {
            let text = format!(
                "cannot dry-run {event_type:?} because its changes might not roll back: {reason}"
            );
            Err(Failure::runtime(text))
        }
    }
}

fn check_statements(config: &Config, store: &Store, applier: &Arc<DeclaredApplier>) -> Result {
    let errors = applier.check(store);
    if errors.is_empty() {
        return Ok(());
    }
    let index = config.appliers.iter().position(|other| Arc::ptr_eq(other, applier));
    let key = format!("applier[{}]", index.unwrap_or_default());
    let describe = |error: &DeclaredApplierError| {
        config.places.tell(&Problem::new(format!("{key}.{}", error.key), error.reason.as_str()))
    };
    Err(Failure::runtime(errors.iter().map(describe).collect::<Vec<_>>().join("\n")))
}

/// Describes the outcome for an already claimed event id. `None` if no claim is found.
fn outcome_if_claimed(
    config: &Config,
    store: &Store,
    event: &DecodedEvent,
) -> Option<&'static str> {
    let record = store.read_here(|tx| inspect(tx, &config.consumer, &event.id)).ok()?;
    let applied = record.claim?.claim.digest;
    Some(match (matches_digest(event, &applied), record.is_skipped) {
        (true, false) => "the event was applied before, so it would be skipped as a duplicate",
        (true, true) => "the event was skipped before, so it would be a duplicate",
        (false, false) => {
            "the event id was applied with different content, so the event would be held (conflict)"
        }
        (false, true) => {
            "the event id was skipped with different content, so the event would be held (conflict)"
        }
    })
}

pub fn dry_run_event(
    applier: &DeclaredApplier,
    store: &Store,
    event: &DecodedEvent,
) -> Result<DryRunReport, String> {
    let show = |tx: &mut DbConnection, _, context: RawEvent<'_>| applier.show(tx, &context);
    run_and_roll_back(store, std::slice::from_ref(event), show)?.remove(0)
}

impl ApplierKind<'_> {
    fn dry_run(&self, tx: &mut DbConnection, event: &RawEvent<'_>) -> Report {
        let applier = match self {
            Self::Declared(applier) => return Report::Declared(applier.show(tx, event)),
            Self::Function(applier) => applier,
        };
        let queries: Arc<Mutex<Vec<String>>> = Arc::default();
        capture_queries(tx, &queries);
        let applied = applier.apply(tx, &[*event]);
        tx.set_instrumentation(|_: InstrumentationEvent<'_>| {});
        let failure = match applied {
            Ok(failures) => failures.into_iter().next().map(|failure| failure.reason),
            Err(error) => Some(error.to_string()),
        };
        let statements = std::mem::take(&mut *lock(&queries));
        Report::Function(statements, failure)
    }
}

fn run_and_roll_back<T>(
    store: &Store,
    events: &[DecodedEvent],
    mut work: impl FnMut(&mut DbConnection, usize, RawEvent<'_>) -> T,
) -> Result<Vec<T>, String> {
    let result =
        store.transact_framed(store.frame(), |tx, _| -> Result<Infallible, Abort<Vec<T>>> {
            let mut values = Vec::with_capacity(events.len());
            for (number, event) in events.iter().enumerate() {
                let emissions = Emissions::default();
                values.push(work(tx, number, RawEvent::new(event, "try", "try", &emissions)));
                ensure_transaction_open(tx)?;
            }
            if tx.backend().has_ended_on_server() {
                return Err(NotCommitted::EndedByApplier.into_error().into());
            }
            Err(Abort::Refused(values))
        });
    match result.map_err(|error| error.to_string())? {
        Ok(never) => match never {},
        Err(Aborted::Refused(values)) => Ok(values),
        Err(Aborted::Database(error)) if NotCommitted::EndedByApplier.matches(&error.error) => {
            Err(format!("{error}; earlier changes may have been committed, so check your tables"))
        }
        Err(Aborted::Database(error)) => Err(error.to_string()),
    }
}

fn read_events(service: &Service, args: &TryArgs, config: &Config) -> Result<Decoded> {
    let queues = config.queues_for(&service.registry(config).map_err(Failure::usage)?);
    let name = args.queue.as_deref().unwrap_or(&queues[0].name);
    let Some(queue) = queues.iter().find(|queue| queue.name == name) else {
        return Err(Failure::usage(format!("no [[queue]] has name = {name:?}")));
    };
    let mut samples = Vec::new();
    let standard_input = args.events.is_empty().then_some("-");
    for argument in args.events.iter().map(String::as_str).chain(standard_input) {
        samples.extend(event_file::read_argument(argument)?);
    }
    event_file::decode(&samples, &queue.envelope).map_err(|reason| {
        Failure::runtime(format!(
            "{reason}; on queue {name:?} the message would be held (malformed)"
        ))
    })
}

fn statement_failure(number: usize, class: ErrorClass, reason: &str) -> Failure {
    let outcome = match class {
        ErrorClass::Permanent => "held for operator action (rejected)",
        _ => "retried until held.give_up_after",
    };
    // Some errors already name their statement.
    let name = format!("statement {number}");
    let prefix = if reason.starts_with(&name) { String::new() } else { format!("{name} failed: ") };
    let reason = printable(reason);
    Failure::runtime(format!("{prefix}{reason}; the event would be {outcome}; nothing was changed"))
}

fn print(report: &Report) -> Result {
    let report = match report {
        Report::Declared(result) => result.as_ref().map_err(|reason| printable(reason))?,
        Report::Function(statements, failure) => {
            statements.iter().for_each(|sql| println!("  {sql}"));
            let Some(reason) = failure.as_deref().map(printable) else { return Ok(()) };
            let outcome = "the event would be retried or held; nothing was changed";
            return Err(Failure::runtime(format!("{reason}; {outcome}")));
        }
    };
    for (name, from, value, sql_type) in &report.parameters {
        println!("  :{name} = {} ({sql_type}), {from}", printable(value));
    }
    for (index, shown) in report.statements.iter().enumerate() {
        if let Some(reason) = report.skipped_statements.get(&index) {
            println!("statement {}: skipped: {}", index + 1, printable(reason));
            continue;
        }
        match shown {
            Ok(StatementOutput { changed, rows }) => {
                println!("statement {}: {}", index + 1, plural(changed, "row"));
                for row in rows.iter().take(ROWS_SHOWN) {
                    println!("    {}", printable(row));
                }
                if rows.len() > ROWS_SHOWN {
                    println!("    and {} more", rows.len() - ROWS_SHOWN);
                }
            }
            Err((class, reason)) => return Err(statement_failure(index + 1, *class, reason)),
        }
    }
    for (target, reason) in &report.skipped_emits {
        println!("message to {target}: skipped: {}", printable(reason));
    }
    for message in &report.messages {
        let Emission { target, event_type, payload, .. } = message;
        println!("would send {} to {target}: {}", printable(event_type), printable(payload));
    }
    Ok(())
}
