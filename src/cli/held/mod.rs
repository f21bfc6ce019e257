//! `hapax held`

mod show;

use std::collections::HashSet;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use chrono::{TimeDelta, Utc};
use clap::{Args, Subcommand};

use super::Failure;
use super::tables::{ListingArguments, ShowArguments, Tables, print_table, printable};
use crate::event::Payload;
use crate::executor::{Correction, Held};
use crate::ops::{Operations, Settlement, Tried, time};
use crate::outcome::HoldReason;
use crate::service::Service;
use crate::store::{
    Action, HeldCause, HeldFilter, HeldMessage, Operator, Subject, find_held, held_causes,
    list_held, paused, record_audit,
};

/// Messages that are read at a time.
const PAGE: i64 = 500;

#[derive(Args)]
pub struct HeldArguments {
    #[command(subcommand)]
    command: HeldCommand,
}

#[derive(Subcommand)]
enum HeldCommand {
    /// Say why messages are held, with how many there are of each cause
    Causes(CausesArguments),
    /// List held messages, oldest first
    List(ListArguments),
    /// Show a held message beside what was applied of its event
    Show(ShowArguments),
    /// Try held messages again, as if they were delivered now
    Retry(RetryArguments),
    /// Give held messages up, because you have done by hand what they wanted, or nothing is to be done: no
    /// copy of their events will be applied
    Discard(DiscardArguments),
    /// Write held messages to standard output with their bodies, one JSON object a line
    Export(ExportArguments),
}

#[derive(Args)]
struct FilterArguments {
    /// Only of this queue
    #[arg(long)]
    queue: Option<String>,
    /// Only of this event type
    #[arg(long = "type", value_name = "EVENT_TYPE")]
    event_type: Option<String>,
    /// Only held for this reason
    #[arg(long, value_parser = reason)]
    reason: Option<&'static str>,
    /// Only of this cause, as `hapax held causes` numbers them
    #[arg(long, allow_hyphen_values = true)]
    cause: Option<i64>,
    /// Only such as wait for a person
    #[arg(long)]
    for_a_person: bool,
    /// Only in this state
    #[arg(long, hide = true, value_parser = ["retrying", "quarantined"])]
    state: Option<String>,
    /// Only held for longer than this, such as 30m, 2h or 7d
    #[arg(long, value_name = "AGE", value_parser = humantime::parse_duration)]
    older_than: Option<Duration>,
}

fn reason(text: &str) -> Result<&'static str, String> {
    let words = || format!("one of {}", HoldReason::ALL.map(HoldReason::as_str).join(", "));
    let former = ["rescued", "retries_exhausted"].into_iter().find(|name| *name == text);
    HoldReason::named(text).map(HoldReason::as_str).or(former).ok_or_else(words)
}

impl FilterArguments {
    fn filter(&self) -> HeldFilter {
        let before = |age: Duration| {
            Utc::now().naive_utc().checked_sub_signed(TimeDelta::from_std(age).ok()?)
        };
        HeldFilter {
            queue: self.queue.clone(),
            event_type: self.event_type.clone(),
            cause: self.cause,
            for_a_person: self.for_a_person,
            is_retrying: self.state.as_ref().map(|state| state == "retrying"),
            reason: self.reason,
            held_before: self.older_than.and_then(before),
            ..HeldFilter::default()
        }
    }
}

#[derive(Args)]
struct ListArguments {
    #[command(flatten)]
    filter: FilterArguments,
    #[command(flatten)]
    listing: ListingArguments,
}

#[derive(Args)]
struct CausesArguments {
    /// One JSON object a line
    #[arg(long)]
    json: bool,
}

#[derive(Args)]
struct RetryArguments {
    /// As listed
    #[arg(
        required_unless_present = "all",
        conflicts_with_all = ["all", "queue", "event_type", "reason", "cause", "for_a_person", "state", "older_than"]
    )]
    ids: Vec<i64>,
    /// All that the filters let through
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    filter: FilterArguments,
    /// Apply even where hapax cannot know whether it was applied before (past_horizon, unclear): you have
    /// looked, and it was not
    #[arg(long)]
    not_applied: bool,
    /// As --not-applied, except for messages that are held as unclear
    #[arg(long, hide = true)]
    past_horizon: bool,
    /// Apply this payload, a file with JSON, instead of the message's own; other held messages
    /// of the event are then compared with what came here
    #[arg(long, value_name = "FILE", conflicts_with = "all")]
    payload: Option<PathBuf>,
    /// Why, for those who ask later
    #[arg(long, default_value = "")]
    note: String,
}

#[derive(Args)]
struct DiscardArguments {
    /// As listed
    #[arg(required = true)]
    ids: Vec<i64>,
    /// Why, for those who ask later
    #[arg(long, default_value = "")]
    note: String,
    /// Do not ask
    #[arg(long)]
    yes: bool,
}

#[derive(Args)]
struct ExportArguments {
    #[command(flatten)]
    filter: FilterArguments,
}

pub fn held(service: &Service, file: &Path, arguments: HeldArguments) -> Result<(), Failure> {
    let tables = &Tables::open(file)?;
    match arguments.command {
        HeldCommand::Causes(arguments) => causes(tables, &arguments),
        HeldCommand::List(arguments) => list(tables, &arguments),
        HeldCommand::Show(arguments) => {
            show::show(service, tables, one(tables, arguments.id)?, arguments.json)
        }
        HeldCommand::Retry(arguments) => retry(service, tables, &arguments),
        HeldCommand::Discard(arguments) => give_up(service, tables, &arguments),
        HeldCommand::Export(arguments) => export(tables, &arguments),
    }
}

fn one(tables: &Tables, id: i64) -> Result<HeldMessage, Failure> {
    let found = tables.read(|tx, consumer| find_held(tx, consumer, id))?;
    found.ok_or_else(|| {
        let consumer = &tables.config.consumer;
        Failure::running(format!(
            "no message with the id {id} is held for the consumer {consumer:?}; `hapax held list` \
             has those that are"
        ))
    })
}

fn causes(tables: &Tables, arguments: &CausesArguments) -> Result<(), Failure> {
    let found = tables.read(held_causes)?;
    if arguments.json {
        found.iter().for_each(|cause| println!("{}", cause.json()));
        return Ok(());
    }
    if found.is_empty() {
        println!("no message is held");
        return Ok(());
    }
    let heads = ["MESSAGES", "REASON", "TYPE", "SINCE", "LAST", "CAUSE", "WHY"];
    let row = |cause: &HeldCause| {
        [
            cause.messages.to_string(),
            cause.reason.clone(),
            cause.event_type.as_deref().map_or("-".into(), printable),
            time(cause.first_held_at),
            time(cause.last_held_at),
            cause.id.to_string(),
            printable(&cause.cause),
        ]
    };
    print_table(heads, found.iter().map(row));
    Ok(())
}

fn list(tables: &Tables, ListArguments { filter, listing }: &ListArguments) -> Result<(), Failure> {
    let filter = filter.filter();
    let read = |limit| tables.read(|tx, consumer| list_held(tx, consumer, &filter, limit));
    let heads = ["ID", "REASON", "QUEUE", "TYPE", "EVENT", "COPIES", "HELD SINCE", "NEXT TRY"];
    if listing.print(read, HeldMessage::json, heads, row)? {
        return Ok(());
    }
    match tables.read(held_causes)?.iter().map(|cause| cause.messages).sum::<i64>() {
        0 => println!("no message is held"),
        held => println!("none of the {held} held messages is meant"),
    }
    Ok(())
}

fn row(message: &HeldMessage) -> [String; 8] {
    let or_dash = |text: &Option<String>| text.as_deref().map_or("-".into(), printable);
    [
        message.id.to_string(),
        message.reason.clone(),
        message.queue.clone(),
        or_dash(&message.event_type),
        or_dash(&message.event_id),
        message.copies.to_string(),
        time(message.first_held_at),
        next_try(message),
    ]
}

/// When it is tried next, as far as that depends on the time.
pub fn next_try(message: &HeldMessage) -> String {
    match message.next_try {
        None => "by a person".to_owned(),
        Some(_) if message.reason == HoldReason::UnknownType.as_str() => {
            "with an applier".to_owned()
        }
        Some(_) if message.reason == HoldReason::Paused.as_str() => "when resumed".to_owned(),
        Some(at) if at <= Utc::now().naive_utc() => "now".to_owned(),
        Some(at) => time(at),
    }
}

/// Calls `work` with each message that the filter lets through.
fn for_each(
    tables: &Tables,
    mut filter: HeldFilter,
    mut work: impl FnMut(HeldMessage) -> Result<(), Failure>,
) -> Result<(), Failure> {
    loop {
        let page = tables.read(|tx, consumer| list_held(tx, consumer, &filter, PAGE))?;
        let Some(last) = page.last() else { return Ok(()) };
        filter.after_id = Some(last.id);
        page.into_iter().try_for_each(&mut work)?;
    }
}

/// The messages of these ids: a wrong one is told before anything is done.
fn all(tables: &Tables, ids: &[i64]) -> Result<Vec<HeldMessage>, Failure> {
    // Named twice, one would seem to have been settled before.
    let is_first = |(place, id): &(usize, &i64)| !ids[..*place].contains(id);
    ids.iter().enumerate().filter(is_first).map(|(_, id)| one(tables, *id)).collect()
}

fn retry(service: &Service, tables: &Tables, arguments: &RetryArguments) -> Result<(), Failure> {
    let retry = ops(service, tables)?;
    let read = |file: &PathBuf| read_payload(&retry, file);
    let payload = arguments.payload.as_ref().map(read).transpose()?;
    if payload.is_some() && arguments.ids.len() != 1 {
        return Err(Failure::usage("--payload goes with one message; give one id"));
    }
    let chosen = all(tables, &arguments.ids)?;
    if arguments.all {
        let filter = arguments.filter.filter();
        if tables.read(|tx, consumer| list_held(tx, consumer, &filter, 1))?.is_empty() {
            println!("none of the held messages is meant");
            return Ok(());
        }
    }
    if payload.is_none() {
        tell_retry(tables, arguments)?;
    }
    let mut left = 0;
    // What comes while this is at work is left to the services.
    let (now, paused) = tables.read(|tx, consumer| {
        let now = tx.database().now()?;
        Ok((now, paused(tx, consumer)?))
    })?;
    let is_paused = |message: &HeldMessage| {
        let subject = message.event_type.clone().map(|name| Subject::EventType(name).to_string());
        paused.iter().any(|(paused, ..)| Some(paused) == subject.as_ref())
    };
    let mut try_one = |listed: HeldMessage| {
        let found = tables.read(|tx, consumer| find_held(tx, consumer, listed.id))?;
        let Some(found) = found else {
            println!("{}: no longer held, for another copy of its event was settled", listed.id);
            return Ok(());
        };
        // Whoever says that it was not applied means what there was to be seen when he said it.
        let message = HeldMessage { last_held_at: listed.last_held_at.min(now), ..found };
        if arguments.all && is_paused(&message) {
            println!("{}: left, for its type is paused; by its id it is tried", message.id);
            left += 1;
            return Ok(());
        }
        if arguments.all && message.reason == HoldReason::InHand.as_str() {
            println!("{}: left to whoever corrects it; by its id it is tried as it is", message.id);
            left += 1;
            return Ok(());
        }
        let (is_settled, text) = retry_one(&retry, &message, arguments, payload.as_ref())?;
        println!("{}: {text}", message.id);
        left += usize::from(!is_settled);
        Ok(())
    };
    match arguments.all {
        true => {
            let filter = arguments.filter.filter();
            let held_before = Some(filter.held_before.map_or(now, |before| before.min(now)));
            for_each(tables, HeldFilter { held_before, ..filter }, &mut try_one)?;
        }
        false => chosen.into_iter().try_for_each(&mut try_one)?,
    }
    match left {
        0 => Ok(()),
        1 => Err(Failure::running("one of them is still held")),
        left => Err(Failure::running(format!("{left} of them are still held"))),
    }
}

/// Leaves a trace of who tried what.
fn tell_retry(tables: &Tables, arguments: &RetryArguments) -> Result<(), Failure> {
    let ids: Vec<String> = arguments.ids.iter().map(i64::to_string).collect();
    let subject = match (arguments.all, arguments.filter.cause) {
        (false, _) => format!("message/{}", ids.join(", ")),
        (true, Some(cause)) => format!("cause/{cause}"),
        (true, None) => "message/all that filters let through".to_owned(),
    };
    let person = Operator { name: &who(), note: &arguments.note };
    tables.change(|tx, consumer| record_audit(tx, consumer, person, Action::Retried, &subject))
}

pub fn ops(service: &Service, tables: &Tables) -> Result<Operations, Failure> {
    service.ops(&tables.config, tables.store.clone()).map_err(Failure::usage)
}

pub fn read_payload(ops: &Operations, file: &Path) -> Result<Payload, Failure> {
    let payload = ops.payload(&super::event_file::read_document(file)?);
    payload.map_err(|reason| Failure::usage(format!("{}: {reason}", file.display())))
}

/// Whether nothing is left to do, and what happened.
fn retry_one(
    retry: &Operations,
    message: &HeldMessage,
    arguments: &RetryArguments,
    payload: Option<&Payload>,
) -> Result<(bool, String), Failure> {
    let was_not_applied = arguments.not_applied
        || arguments.past_horizon && message.reason != HoldReason::Unclear.as_str();
    let name = who();
    let person = Operator { name: &name, note: &arguments.note };
    let correction = payload.map(|payload| Correction { payload, person });
    let outcome =
        retry.retry(Held { message, was_not_applied, correction }).map_err(Failure::running)?;
    Ok(match outcome {
        Tried::Applied if payload.is_some() => {
            (true, "applied with the corrected payload".to_owned())
        }
        Tried::Applied => (true, "applied".to_owned()),
        Tried::Duplicate if payload.is_some() => {
            let text = "its event was applied or settled before; this correction was not applied (`hapax inspect` says what was)";
            (false, text.to_owned())
        }
        Tried::Duplicate => (true, "applied before; no longer held".to_owned()),
        Tried::Held(reason, detail) => {
            (false, format!("still held ({}): {}", reason.as_str(), printable(&detail)))
        }
        Tried::HandedOver => {
            let text =
                "no applier for it is declared here; a running service that has one tries it now";
            (true, text.to_owned())
        }
        Tried::Refused(reason) => (false, reason.to_owned()),
    })
}

/// Who decides, as far as the system says.
pub fn who() -> String {
    use std::os::unix::fs::MetadataExt;
    let name = |variable| std::env::var(variable).ok().filter(|name| !name.is_empty());
    let number =
        || std::fs::metadata("/proc/self").map_or(String::new(), |me| format!("user {}", me.uid()));
    let known = ["SUDO_USER", "USER", "LOGNAME"].into_iter().find_map(name);
    known.unwrap_or_else(number)
}

fn give_up(
    service: &Service,
    tables: &Tables,
    arguments: &DiscardArguments,
) -> Result<(), Failure> {
    let retry = ops(service, tables)?;
    let name = who();
    let person = Operator { name: &name, note: &arguments.note };
    let mut done_before = 0;
    let mut settled = HashSet::new();
    for message in all(tables, &arguments.ids)? {
        let id = message.id;
        if !arguments.yes && !confirms(&message)? {
            println!("{id}: kept");
            continue;
        }
        if let Some(reason) = retry.cannot_settle(&message) {
            return Err(Failure::running(format!(
                "{id}: this configuration reads no event in it ({reason}), though there may be one: a later copy could not be \
                 told to be settled; nothing was changed"
            )));
        }
        let settlement = retry.settle(&message, person).map_err(Failure::running)?;
        let text = match settlement {
            Settlement::Settled => {
                settled.insert(message.event_id.clone());
                "discarded; no copy of its event will be applied"
            }
            // A producer that repeats an event may write it in another way.
            Settlement::DoneBefore if settled.contains(&message.event_id) => {
                "discarded with its copy"
            }
            Settlement::Dismissed => "discarded",
            Settlement::DoneBefore => {
                done_before += 1;
                "its event was applied or settled before; if you have done by hand what it wanted, that \
                 has happened twice (`hapax inspect` has the details)"
            }
            Settlement::Gone => "no longer held",
        };
        println!("{id}: {text}");
    }
    match done_before {
        0 => Ok(()),
        1 => Err(Failure::running("one of them had been done before")),
        count => Err(Failure::running(format!("{count} of them had been done before"))),
    }
}

fn confirms(message: &HeldMessage) -> Result<bool, Failure> {
    let HeldMessage { id, queue, reason, event_id, .. } = message;
    let event = event_id.as_deref().map_or("no event".into(), printable);
    confirmed(&format!(
        "Discard message {id} ({reason}, {event}, queue {queue})? Its body is lost; `hapax held export` keeps it."
    ))
}

/// Asks, and waits for an answer.
pub fn confirmed(question: &str) -> Result<bool, Failure> {
    print!("{question} Type yes: ");
    std::io::stdout().flush().map_err(Failure::running)?;
    match crate::input::read_reply().map_err(Failure::usage)? {
        Some(reply) => Ok(reply == "yes"),
        None => Err(Failure::usage("nobody answers; say --yes where nobody can")),
    }
}

fn export(tables: &Tables, arguments: &ExportArguments) -> Result<(), Failure> {
    for_each(tables, arguments.filter.filter(), |message| {
        println!("{}", message.export());
        Ok(())
    })
}
