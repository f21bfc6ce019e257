//! `hapax held show`: the held message beside what was applied.

use super::super::Failure;
use super::super::tables::{Tables, print_columns, printable, printable_lines};
use super::{next_try, ops};
use crate::event::Event;
use crate::executor::short_digest;
use crate::ops::{Beside, Difference, time, time_utc};
use crate::outcome::HoldReason;
use crate::service::Service;
use crate::store::{HeldMessage, StoredClaim};

pub fn show(
    service: &Service,
    tables: &Tables,
    message: HeldMessage,
    as_object: bool,
) -> Result<(), Failure> {
    let ops = ops(service, tables)?;
    let beside = tables.read(|tx, _| Beside::look(tx, &ops, message))?;
    if as_object {
        let mut object = beside.json();
        if let Ok(event) = &beside.event {
            let rule =
                tables.config.retention.iter().find(|rule| rule.event_type == event.event_type);
            let event_time = rule.and_then(|rule| rule.event_time.time_of(event).ok());
            object["incoming"]["event_time"] = event_time.map(time_utc).into();
        }
        println!("{object}");
    } else {
        print(&beside);
    }
    Ok(())
}

fn print(beside: &Beside) {
    let Beside { message, event, differences, .. } = beside;
    let HeldMessage { id, reason, queue, copies, .. } = message;
    println!(
        "held message {id}: {reason}, queue {queue}, {copies} {}",
        if *copies == 1 { "copy" } else { "copies" }
    );
    if let Some(index) = message.element {
        println!("  element {index} of message {}", printable(&message.message_id));
    }
    println!("  {}", printable(&message.detail));
    println!("  held from {} to {}", time(message.first_held_at), time(message.last_held_at));
    println!("  next try: {}", next_try(message));
    if event.is_ok() && message.reason != HoldReason::Conflict.as_str() {
        println!("  `hapax try --held {id}` shows what its statements do now");
    }
    println!();
    match event {
        Ok(event) => print_beside(message, event, beside.claim()),
        Err(reason) => println!("the body is no event: {}", printable(reason)),
    }
    for Difference { pointer, applied, incoming } in differences {
        let side = |text: &Option<String>| text.as_deref().map_or("(nothing)".into(), printable);
        println!(
            "≠ payload{}: {} was applied, {} came",
            printable(pointer),
            side(applied),
            side(incoming)
        );
    }
    println!("\nbody:\n{}", printable_lines(&String::from_utf8_lossy(&message.body)));
}

fn print_beside(message: &HeldMessage, event: &Event, applied: Option<&StoredClaim>) {
    let at = |at: Option<_>| at.map_or("-".to_owned(), time_utc);
    let incoming = [
        ("event", event.id.clone()),
        ("type", event.event_type.clone()),
        ("occurred at", at(event.occurred_at)),
        ("message", message.message_id.clone()),
        ("digest", short_digest(&event.digest.0)),
    ];
    let Some(applied) = applied else {
        println!("the event was not applied");
        incoming.iter().for_each(|(name, value)| println!("  {name:12}{}", printable(value)));
        return;
    };
    let then = |at: Option<_>| at.map_or("-".to_owned(), time);
    let kept = [
        event.id.clone(),
        applied.event_type.clone(),
        then(applied.occurred_at),
        applied.message_id.clone(),
        short_digest(&applied.claim.digest),
    ];
    let mut rows = vec![["", "", "APPLIED", "INCOMING"].map(str::to_owned).to_vec()];
    for ((name, incoming), kept) in incoming.into_iter().zip(kept) {
        let mark = if incoming == kept { "" } else { "≠" };
        let cells = [mark.to_owned(), name.to_owned(), printable(&kept), printable(&incoming)];
        rows.push(cells.to_vec());
    }
    print_columns(&rows);
    println!("  applied at {}", time(applied.processed_at));
    if applied.payload.is_none() {
        println!(
            "  its payload is not kept; list its event type in payloads.keep to compare the next"
        );
    }
}
