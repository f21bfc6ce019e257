use std::collections::BTreeSet;
use std::path::Path;

use clap::{Args, Subcommand};
use serde_json::Value;

use super::args::{ListingArgs, ShowArgs};
use super::context::operator_name;
use super::database::Database;
use super::failure::{Failure, Result};
use super::output::{plural, printable, printable_lines};
use super::prompt::confirm;
use crate::event::hex;
use crate::ops::{format_time, json};
use crate::outbox::LONGEST_LEASE;
use crate::store::{
    AuditAction, Operator, OutboxFilter, OutboxMessage, discard_outgoing, find_outgoing,
    list_outgoing, paused_targets, record_audit, retry_outgoing, unknown_targets,
};

/// Messages updated per transaction.
const PAGE_SIZE: i64 = 500;

#[derive(Subcommand)]
pub enum OutboxCommand {
    /// List unsent messages, oldest first
    List(ListArgs),
    /// Show a message with its payload
    Show(ShowArgs),
    /// Schedule messages for immediate retry
    Retry(SelectionArgs),
    /// Discard messages without sending them
    Discard(DiscardArgs),
}

#[derive(Args)]
pub struct FilterArgs {
    /// Only messages for this target
    #[arg(long)]
    target: Option<String>,
    /// Only dead letters: messages that the target rejected and that need operator action
    #[arg(long)]
    for_a_person: bool,
}

impl FilterArgs {
    fn filter(&self) -> OutboxFilter {
        let Self { target, for_a_person } = self;
        let for_a_person = for_a_person.then_some(true);
        OutboxFilter { target: target.clone(), is_dead_letter: for_a_person, after_id: None }
    }
}

#[derive(Args)]
pub struct ListArgs {
    #[command(flatten)]
    filter: FilterArgs,
    #[command(flatten)]
    listing: ListingArgs,
}

#[derive(Args)]
pub struct SelectionArgs {
    /// Message ids from `hapax outbox list`
    #[arg(required_unless_present = "all", conflicts_with_all = ["all", "target", "for_a_person"])]
    ids: Vec<i64>,
    /// Select all messages that match the filters
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    filter: FilterArgs,
}

#[derive(Args)]
pub struct DiscardArgs {
    #[command(flatten)]
    selection: SelectionArgs,
    /// The reason, for the audit log
    #[arg(long, default_value = "")]
    note: String,
    /// Skip the confirmation prompt
    #[arg(long)]
    yes: bool,
}

pub fn outbox(file: &Path, command: &OutboxCommand) -> Result {
    let db = Database::open(file)?;
    match command {
        OutboxCommand::List(args) => list(&db, args),
        OutboxCommand::Show(args) => show(&db, args),
        OutboxCommand::Retry(args) => retry(&db, args),
        OutboxCommand::Discard(args) => discard(&db, args),
    }
}

fn retry(db: &Database, args: &SelectionArgs) -> Result {
    let (changed, selected) = update_selected(db, args, &|ids| {
        db.write(|tx, consumer| retry_outgoing(tx, consumer, ids, LONGEST_LEASE))
    })?;
    if changed > 0 {
        audit_retry(db, args)?;
    }
    println!("{} scheduled for retry by the running service", plural(changed, "message"));
    if changed < selected {
        let skipped = plural(selected - changed, "message");
        let seconds = LONGEST_LEASE.num_seconds();
        println!("skipped {skipped} possibly in flight; the next attempt is within {seconds} s");
    }
    let is_selected =
        |name: &String| args.filter.target.as_ref().is_none_or(|target| target == name);
    for target in db.read(paused_targets)?.keys().filter(|name| is_selected(name)) {
        println!(
            "target {target} is paused; to send its messages, run `hapax resume --target {target}`"
        );
    }
    let declared = db.config.target_names();
    let unknown = db.read(|tx, consumer| unknown_targets(tx, consumer, &declared))?;
    for target in unknown.iter().filter(|name| is_selected(name)) {
        println!("target {target} is not configured; to send its messages, add a [[target]]");
    }
    Ok(())
}

fn discard(db: &Database, args: &DiscardArgs) -> Result {
    let DiscardArgs { selection, note, yes } = args;
    if !yes && !confirm("Discard these messages? They will be deleted without being sent.")? {
        println!("kept");
        return Ok(());
    }
    let (declared, name) = (db.config.target_names(), operator_name());
    let operator = Operator { name: &name, note };
    let (discarded, selected) = update_selected(db, selection, &|ids| {
        db.write(|tx, consumer| {
            discard_outgoing(tx, consumer, ids, &declared, LONGEST_LEASE, operator)
        })
    })?;
    println!("discarded {}", plural(discarded, "message"));
    match selected - discarded {
        0 => Ok(()),
        skipped => Err(Failure::runtime(format!(
            "cannot discard messages that may be in flight ({skipped} skipped); run `hapax pause \
             --target NAME`, wait {} s and try again",
            LONGEST_LEASE.num_seconds()
        ))),
    }
}

fn audit_retry(db: &Database, args: &SelectionArgs) -> Result {
    let ids: Vec<String> = args.ids.iter().map(i64::to_string).collect();
    let subject = match (args.all, &args.filter.target) {
        (false, _) => format!("outbox/{}", ids.join(", ")),
        (true, Some(target)) => format!("outbox/all to {target}"),
        (true, None) => "outbox/all".to_owned(),
    };
    let operator = Operator { name: &operator_name(), note: "" };
    db.write(|tx, consumer| record_audit(tx, consumer, operator, AuditAction::Retried, &subject))
}

fn list(db: &Database, ListArgs { filter, listing }: &ListArgs) -> Result {
    let filter = filter.filter();
    let read = |limit| db.read(|tx, consumer| list_outgoing(tx, consumer, &filter, limit));
    let paused = db.read(paused_targets)?;
    let next_try = |message: &OutboxMessage| match message.next_try {
        None => "needs operator action".to_owned(),
        Some(_) if paused.contains_key(&message.target) => "when resumed".to_owned(),
        Some(at) => format_time(at),
    };
    let headings =
        ["ID", "TARGET", "TYPE", "EVENT", "CREATED", "ATTEMPTS", "NEXT ATTEMPT", "ERROR"];
    let row = |message: &OutboxMessage| {
        [
            message.id.to_string(),
            message.target.clone(),
            message.event_type.clone(),
            message.event_id.clone(),
            format_time(message.created_at),
            message.tries.to_string(),
            next_try(message),
            message.detail.clone(),
        ]
    };
    if !listing.print(
        read,
        |message| json::to_value(json::OutboxMessage::from(message)),
        headings,
        row,
    )? {
        println!("no unsent messages found");
    }
    Ok(())
}

fn show(db: &Database, args: &ShowArgs) -> Result {
    let id = args.id;
    let found = db.read(|tx, consumer| find_outgoing(tx, consumer, id))?;
    let Some((message, payload)) = found else { return Err(not_found(id)) };
    if args.json {
        let mut object = json::to_value(json::OutboxMessage::from(&message));
        object["payload"] = serde_json::from_str(&payload).unwrap_or(Value::Null);
        println!("{object}");
        return Ok(());
    }
    println!("{}", summary(&message));
    println!("  type     {}", printable(&message.event_type));
    println!("  event    {}", printable(&message.event_id));
    println!("  created  {}", format_time(message.created_at));
    println!("  payload  {}", printable_lines(&payload));
    Ok(())
}

fn not_found(id: i64) -> Failure {
    Failure::runtime(format!(
        "message {id} is not in the outbox; it may have been sent or discarded. See `hapax outbox \
         list`"
    ))
}

pub fn summary(message: &OutboxMessage) -> String {
    let OutboxMessage { id, message_key, target, tries, next_try, detail, .. } = message;
    let key = hex(message_key);
    let attempts = plural(tries, "attempt");
    let next = next_try
        .map_or("needs operator action".into(), |at| format!("next attempt {}", format_time(at)));
    let error = if detail.is_empty() { String::new() } else { format!(": {}", printable(detail)) };
    format!("message {id} to {target} (key {key}): not sent after {attempts}, {next}{error}")
}

/// Calls `work` with the selected ids, one page at a time. Returns `(changed, selected)` counts.
fn update_selected(
    db: &Database,
    args: &SelectionArgs,
    work: &dyn Fn(&[i64]) -> Result<usize>,
) -> Result<(usize, usize)> {
    if !args.all {
        let ids = BTreeSet::from_iter(args.ids.iter().copied());
        for &id in &ids {
            db.read(|tx, consumer| find_outgoing(tx, consumer, id))?
                .ok_or_else(|| not_found(id))?;
        }
        let ids = Vec::from_iter(ids);
        return Ok((work(&ids)?, ids.len()));
    }
    let (mut filter, mut changed, mut selected) = (args.filter.filter(), 0, 0);
    loop {
        let page = db.read(|tx, consumer| list_outgoing(tx, consumer, &filter, PAGE_SIZE))?;
        let Some(last) = page.last() else { return Ok((changed, selected)) };
        filter.after_id = Some(last.id);
        selected += page.len();
        changed += work(&page.iter().map(|message| message.id).collect::<Vec<_>>())?;
    }
}
