use super::list::describe_next_attempt;
use crate::cli::args::ShowArgs;
use crate::cli::database::Database;
use crate::cli::failure::Result;
use crate::cli::output::{print_columns, print_table, printable, printable_lines};
use crate::event::DecodedEvent;
use crate::executor::short_digest;
use crate::ops::{Difference, HeldComparison, format_time, format_time_utc, json};
use crate::outcome::HoldReason;
use crate::service::Service;
use crate::store::{HeldMessage, StoredClaim};

pub fn show(service: &Service, db: &Database, args: &ShowArgs) -> Result {
    let message = db.held_message(args.id)?;
    let ops = db.operations(service)?;
    let comparison = db.read(|tx, _| HeldComparison::load(tx, &ops, message))?;
    if args.json {
        let mut object = json::to_value(json::Comparison::from(&comparison));
        if let Ok(event) = &comparison.event {
            let rule = db.config.retention.iter().find(|rule| rule.event_type == event.event_type);
            let event_time = rule.and_then(|rule| rule.event_time.time_of(event).ok());
            object["incoming"]["event_time"] = event_time.map(format_time_utc).into();
        }
        println!("{object}");
    } else {
        print(&comparison);
    }
    Ok(())
}

fn print(comparison: &HeldComparison) {
    let HeldComparison { message, event, differences, .. } = comparison;
    let HeldMessage { id, reason, queue, copies, .. } = message;
    println!(
        "held message {id}: {reason}, queue {queue}, {copies} {}",
        if *copies == 1 { "copy" } else { "copies" }
    );
    if let Some(index) = message.element {
        println!("  element {index} of message {}", printable(&message.message_id));
    }
    println!("  {}", printable(&message.detail));
    if let Some(key) = &message.ordering_key {
        println!("  ordering key: {}", printable(key));
    }
    println!("  held since {}", format_time(message.first_held_at));
    println!("  last updated {}", format_time(message.last_held_at));
    println!("  next attempt: {}", describe_next_attempt(message));
    if event.is_ok() && message.reason != HoldReason::Conflict.as_str() {
        println!("  for a dry run: hapax try --held {id}");
    }
    println!();
    match event {
        Ok(event) => print_comparison(message, event, comparison.claim()),
        Err(reason) => println!("the body is not a valid event: {}", printable(reason)),
    }
    for Difference { pointer, applied, incoming } in differences {
        let side = |text: &Option<String>| text.as_deref().map_or("(absent)".into(), printable);
        println!(
            "≠ payload{}: applied {}, incoming {}",
            printable(pointer),
            side(applied),
            side(incoming)
        );
    }
    println!("\nbody:\n{}", printable_lines(&String::from_utf8_lossy(&message.body)));
}

fn print_comparison(message: &HeldMessage, event: &DecodedEvent, applied: Option<&StoredClaim>) {
    let incoming = [
        ("event", event.id.clone()),
        ("type", event.event_type.clone()),
        ("occurred at", event.occurred_at.map_or("-".to_owned(), format_time_utc)),
        ("message", message.message_id.clone()),
        ("digest", short_digest(&event.digest.0)),
    ];
    let Some(applied) = applied else {
        println!("the event was not applied");
        print_columns(incoming.into_iter().map(|(name, value)| [format!("  {name}"), value]));
        return;
    };
    let stored = [
        event.id.clone(),
        applied.event_type.clone(),
        applied.occurred_at.map_or("-".to_owned(), format_time),
        applied.message_id.clone(),
        short_digest(&applied.claim.digest),
    ];
    let rows = incoming.into_iter().zip(stored).map(|((name, incoming), stored)| {
        let mark = if incoming == stored { "" } else { "≠" };
        [mark.to_owned(), name.to_owned(), stored, incoming]
    });
    print_table(["", "", "APPLIED", "INCOMING"], rows);
    println!("  applied at {}", format_time(applied.processed_at));
    if applied.payload.is_none() {
        println!(
            "  the applied payload was not stored; add the event type to payloads.keep to compare \
             payloads in future"
        );
    }
}
