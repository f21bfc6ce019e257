use chrono::Utc;
use clap::Args;

use super::select::{FilterArgs, for_each_matching};
use crate::cli::args::ListingArgs;
use crate::cli::database::Database;
use crate::cli::failure::Result;
use crate::cli::output::print_table;
use crate::ops::{format_time, json};
use crate::outcome::HoldReason;
use crate::store::{HeldCause, HeldMessage, held_causes, list_held};

#[derive(Args)]
pub struct ListArgs {
    #[command(flatten)]
    filter: FilterArgs,
    #[command(flatten)]
    listing: ListingArgs,
}

#[derive(Args)]
pub struct CausesArgs {
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
}

pub fn causes(db: &Database, args: &CausesArgs) -> Result {
    let found = db.read(held_causes)?;
    if args.json {
        found.iter().for_each(|cause| println!("{}", json::to_value(json::HeldCause::from(cause))));
        return Ok(());
    }
    if found.is_empty() {
        println!("no held messages");
        return Ok(());
    }
    let headings = ["MESSAGES", "REASON", "TYPE", "FIRST HELD", "LAST HELD", "CAUSE", "DETAIL"];
    let row = |cause: &HeldCause| {
        [
            cause.messages.to_string(),
            cause.reason.clone(),
            or_dash(&cause.event_type),
            format_time(cause.first_held_at),
            format_time(cause.last_held_at),
            cause.id.to_string(),
            cause.cause.clone(),
        ]
    };
    print_table(headings, found.iter().map(row));
    Ok(())
}

pub fn list(db: &Database, ListArgs { filter, listing }: &ListArgs) -> Result {
    let filter = filter.filter();
    let read = |limit| db.read(|tx, consumer| list_held(tx, consumer, &filter, limit));
    let headings =
        ["ID", "REASON", "QUEUE", "TYPE", "EVENT", "COPIES", "HELD SINCE", "NEXT ATTEMPT", "KEY"];
    if listing.print(
        read,
        |message| json::to_value(json::HeldMessage::from(message)),
        headings,
        row,
    )? {
        return Ok(());
    }
    match db.read(held_causes)?.iter().map(|cause| cause.messages).sum::<i64>() {
        0 => println!("no held messages"),
        held => println!("no held messages match the filters ({held} held in total)"),
    }
    Ok(())
}

fn or_dash(text: &Option<String>) -> String {
    text.as_deref().unwrap_or("-").to_owned()
}

fn row(message: &HeldMessage) -> [String; 9] {
    [
        message.id.to_string(),
        message.reason.clone(),
        message.queue.clone(),
        or_dash(&message.event_type),
        or_dash(&message.event_id),
        message.copies.to_string(),
        format_time(message.first_held_at),
        describe_next_attempt(message),
        or_dash(&message.ordering_key),
    ]
}

pub fn describe_next_attempt(message: &HeldMessage) -> String {
    match message.next_try {
        None => "needs operator action".to_owned(),
        Some(_) if message.reason == HoldReason::UnknownType.as_str() => {
            "when an applier is added".to_owned()
        }
        Some(_) if message.reason == HoldReason::Paused.as_str() => "when resumed".to_owned(),
        Some(at) if at <= Utc::now().naive_utc() => "now".to_owned(),
        Some(at) => format_time(at),
    }
}

pub fn export(db: &Database, args: &FilterArgs) -> Result {
    for_each_matching(db, args.filter(), |message| {
        println!("{}", json::to_value(json::HeldExport::from(&message)));
        Ok(())
    })
}
