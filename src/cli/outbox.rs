//! `hapax outbox`

use std::collections::BTreeSet;
use std::path::Path;

use clap::{Args, Subcommand};
use serde_json::Value;

use super::Failure;
use super::held::{confirmed, who};
use super::tables::{ListingArguments, ShowArguments, Tables, printable, printable_lines};
use crate::event::hex;
use crate::ops::time;
use crate::outbox::LONGEST_LEASE;
use crate::store::{
    Action, Operator, OutboxFilter, OutboxMessage, discard_outgoing, list_outgoing, outgoing,
    paused_targets, record_audit, send_again, unknown_targets,
};

/// Messages that are changed at a time.
const PAGE: i64 = 500;

#[derive(Args)]
pub struct OutboxArguments {
    #[command(subcommand)]
    command: OutboxCommand,
}

#[derive(Subcommand)]
enum OutboxCommand {
    /// List messages that were not sent yet, oldest first
    List(ListArguments),
    /// Show a message with its payload
    Show(ShowArguments),
    /// Send messages again, now
    Retry(ChoiceArguments),
    /// Give messages up: they will not be sent
    Discard(DiscardArguments),
}

#[derive(Args)]
struct FilterArguments {
    /// Only for this target
    #[arg(long)]
    target: Option<String>,
    /// Only such as wait for a person: their target refused them
    #[arg(long)]
    for_a_person: bool,
}

impl FilterArguments {
    fn filter(&self) -> OutboxFilter {
        let Self { target, for_a_person } = self;
        let for_a_person = for_a_person.then_some(true);
        OutboxFilter { target: target.clone(), for_a_person, after_id: None }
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
struct ChoiceArguments {
    /// As listed
    #[arg(required_unless_present = "all", conflicts_with_all = ["all", "target", "for_a_person"])]
    ids: Vec<i64>,
    /// All that the filters let through
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    filter: FilterArguments,
}

#[derive(Args)]
struct DiscardArguments {
    #[command(flatten)]
    choice: ChoiceArguments,
    /// Why, for those who ask later
    #[arg(long, default_value = "")]
    note: String,
    /// Do not ask
    #[arg(long)]
    yes: bool,
}

pub fn outbox(file: &Path, arguments: &OutboxArguments) -> Result<(), Failure> {
    let tables = Tables::open(file)?;
    match &arguments.command {
        OutboxCommand::List(arguments) => list(&tables, arguments),
        OutboxCommand::Show(arguments) => show(&tables, arguments),
        OutboxCommand::Retry(arguments) => {
            let (changed, meant) = change(&tables, arguments, &|ids| {
                tables.change(|tx, consumer| send_again(tx, consumer, ids, LONGEST_LEASE))
            })?;
            if changed > 0 {
                tell_retry(&tables, arguments)?;
            }
            println!("{} can be sent now, by a running service", counted(changed));
            if changed < meant {
                let left = counted(meant - changed);
                let seconds = LONGEST_LEASE.num_seconds();
                println!("{left} may be on the way; if not, they are tried within {seconds} s");
            }
            let is_meant = |name: &String| {
                arguments.filter.target.as_ref().is_none_or(|target| target == name)
            };
            for target in tables.read(paused_targets)?.keys().filter(|name| is_meant(name)) {
                println!(
                    "{target} is paused and gets none before `hapax resume --target {target}`"
                );
            }
            let declared = tables.config.target_names();
            let unknown = tables.read(|tx, consumer| unknown_targets(tx, consumer, &declared))?;
            for target in unknown.iter().filter(|name| is_meant(name)) {
                println!("no [[target]] has the name {target}, so it gets none");
            }
            Ok(())
        }
        OutboxCommand::Discard(DiscardArguments { choice, note, yes }) => {
            if !yes
                && !confirmed(
                    "Give these messages up? They will not be sent, and their payloads are lost.",
                )?
            {
                println!("kept");
                return Ok(());
            }
            let (declared, name) = (tables.config.target_names(), who());
            let person = Operator { name: &name, note };
            let (given_up, meant) = change(&tables, choice, &|ids| {
                tables.change(|tx, consumer| {
                    discard_outgoing(tx, consumer, ids, &declared, LONGEST_LEASE, person)
                })
            })?;
            println!("gave {} up", counted(given_up));
            match meant - given_up {
                0 => Ok(()),
                left => Err(Failure::running(format!(
                    "{left} of them may be on their way; `hapax pause --target NAME`, and discard them when {} s have passed",
                    LONGEST_LEASE.num_seconds()
                ))),
            }
        }
    }
}

/// Leaves a trace of who sent what again.
fn tell_retry(tables: &Tables, arguments: &ChoiceArguments) -> Result<(), Failure> {
    let ids: Vec<String> = arguments.ids.iter().map(i64::to_string).collect();
    let subject = match (arguments.all, &arguments.filter.target) {
        (false, _) => format!("outbox/{}", ids.join(", ")),
        (true, Some(target)) => format!("outbox/all to {target}"),
        (true, None) => "outbox/all".to_owned(),
    };
    let person = Operator { name: &who(), note: "" };
    tables.change(|tx, consumer| record_audit(tx, consumer, person, Action::Retried, &subject))
}

fn counted(messages: usize) -> String {
    format!("{messages} message{}", if messages == 1 { "" } else { "s" })
}

fn list(tables: &Tables, ListArguments { filter, listing }: &ListArguments) -> Result<(), Failure> {
    let filter = filter.filter();
    let read = |limit| tables.read(|tx, consumer| list_outgoing(tx, consumer, &filter, limit));
    let paused = tables.read(paused_targets)?;
    let next_try = |message: &OutboxMessage| match message.next_try {
        None => "by a person".to_owned(),
        Some(_) if paused.contains_key(&message.target) => "when it is resumed".to_owned(),
        Some(at) => time(at),
    };
    let heads = ["ID", "TARGET", "TYPE", "EVENT", "WRITTEN", "TRIES", "NEXT TRY", "WHY"];
    let row = |message: &OutboxMessage| {
        [
            message.id.to_string(),
            message.target.clone(),
            printable(&message.event_type),
            printable(&message.event_id),
            time(message.created_at),
            message.tries.to_string(),
            next_try(message),
            printable(&message.detail),
        ]
    };
    if !listing.print(read, OutboxMessage::json, heads, row)? {
        println!("no message waits to be sent");
    }
    Ok(())
}

fn show(tables: &Tables, arguments: &ShowArguments) -> Result<(), Failure> {
    let id = arguments.id;
    let found = tables.read(|tx, consumer| outgoing(tx, consumer, id))?;
    let Some((message, payload)) = found else { return Err(not_waiting(id)) };
    if arguments.json {
        let mut object = message.json();
        object["payload"] = serde_json::from_str(&payload).unwrap_or(Value::Null);
        println!("{object}");
        return Ok(());
    }
    println!("{}", told(&message));
    println!("  type     {}", printable(&message.event_type));
    println!("  event    {}", printable(&message.event_id));
    println!("  written  {}", time(message.created_at));
    println!("  payload  {}", printable_lines(&payload));
    Ok(())
}

fn not_waiting(id: i64) -> Failure {
    let text = format!(
        "message {id} does not wait to be sent: it was sent, or given up; `hapax outbox list` has those that do"
    );
    Failure::running(text)
}

/// A message in a sentence.
pub fn told(message: &OutboxMessage) -> String {
    let OutboxMessage { id, message_key, target, tries, next_try, detail, .. } = message;
    let key = hex(message_key);
    let next = next_try.map_or("by a person".to_owned(), time);
    let why = if detail.is_empty() { String::new() } else { format!(": {}", printable(detail)) };
    format!(
        "message {id} to {target} (key {key}): not sent after {tries} tries, next try {next}{why}"
    )
}

/// Calls `work` with the ids that are meant, in bounded transactions; returns how many messages it changed, and how many
/// were meant.
fn change(
    tables: &Tables,
    arguments: &ChoiceArguments,
    work: &dyn Fn(&[i64]) -> Result<usize, Failure>,
) -> Result<(usize, usize), Failure> {
    if !arguments.all {
        let is_gone =
            |id: &i64| Ok(tables.read(|tx, consumer| outgoing(tx, consumer, *id))?.is_none());
        let ids = BTreeSet::from_iter(arguments.ids.iter().copied());
        for id in &ids {
            if is_gone(id)? {
                return Err(not_waiting(*id));
            }
        }
        let ids = Vec::from_iter(ids);
        return Ok((work(&ids)?, ids.len()));
    }
    let (mut filter, mut changed, mut meant) = (arguments.filter.filter(), 0, 0);
    loop {
        let page = tables.read(|tx, consumer| list_outgoing(tx, consumer, &filter, PAGE))?;
        let Some(last) = page.last() else { return Ok((changed, meant)) };
        filter.after_id = Some(last.id);
        meant += page.len();
        changed += work(&page.iter().map(|message| message.id).collect::<Vec<_>>())?;
    }
}
