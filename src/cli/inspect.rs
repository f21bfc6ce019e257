//! `hapax inspect`

use std::path::Path;
use std::sync::Arc;

use clap::Args;

use super::tables::{Tables, printable, printable_lines};
use super::{EXIT_NOT_APPLIED, Failure, outbox};
use crate::applier::DeclaredApplier;
use crate::config::Config;
use crate::event::hex;
use crate::executor::short_digest;
use crate::ops::{event_json, state, time, unsent};
use crate::outbox::message_key;
use crate::store::{
    AuditEntry, EventRecord, MAX_HELD, OutboxMessage, StoredClaim, find_held, inspect as look_up,
};

#[derive(Args)]
pub struct InspectArguments {
    /// The event's id: compared byte by byte
    event_id: String,
    /// One JSON object
    #[arg(long)]
    json: bool,
}

pub fn inspect(file: &Path, arguments: &InspectArguments) -> Result<(), Failure> {
    let tables = Tables::open(file)?;
    let id = arguments.event_id.as_str();
    let record = tables.read(|tx, consumer| look_up(tx, consumer, id))?;
    let declared = tables.config.target_names();
    let outbox = tables.read(|tx, consumer| unsent(tx, consumer, id, &declared))?;
    match arguments.json {
        true => {
            let mut object = event_json(id, &record);
            for (index, brief) in record.held.iter().enumerate() {
                if let Some(held) = tables.read(|tx, consumer| find_held(tx, consumer, brief.id))? {
                    object["held"][index] = held.json();
                }
            }
            object["outbox"] = outbox.iter().map(OutboxMessage::json).collect();
            println!("{object}");
        }
        false => {
            print(id, &record);
            outbox.iter().for_each(|message| println!("{}", outbox::told(message)));
            // What a person settled, or is unclear, may have sent nothing.
            if let Some(claim) =
                record.claim.as_ref().filter(|_| state(&record).starts_with("applied"))
            {
                print_sent(&tables.config, claim, id, &outbox);
            }
        }
    }
    match record.claim {
        Some(_) => Ok(()),
        // It was said already.
        None => Err(Failure { text: String::new(), code: EXIT_NOT_APPLIED }),
    }
}

/// A message that was sent leaves the table. But which there were, and what their targets know them by, follows from the event.
fn print_sent(config: &Config, claim: &StoredClaim, event_id: &str, unsent: &[OutboxMessage]) {
    let is_its = |applier: &&Arc<DeclaredApplier>| applier.event_type() == claim.event_type;
    for (target, place) in config.appliers.iter().filter(is_its).flat_map(|applier| applier.sends())
    {
        let key = message_key(&config.consumer, event_id, target, (place, 0));
        if !unsent.iter().any(|message| message.message_key == key) {
            let key = hex(&key);
            println!(
                "message to {target} (key {key}): none waits; it was sent, if the applier had such a message then and nobody gave it up"
            );
        }
    }
}

/// How an event was applied again, in a line.
pub fn again_told(deed: &AuditEntry) -> String {
    let (at, note) = (time(deed.done_at), printable(&deed.note));
    format!("applied again at {at} by {:?}: {note}", deed.done_by)
}

fn print(id: &str, record: &EventRecord) {
    let EventRecord { claim, held, decisions, again } = record;
    let (id, state) = (printable(id), state(record));
    match claim {
        None => println!("{id}: {state}"),
        Some(StoredClaim { claim, event_type, message_id, processed_at, occurred_at, .. }) => {
            println!("{id}: {state} at {}", time(*processed_at));
            println!("  type         {}", printable(event_type));
            println!("  message      {}", printable(message_id));
            println!("  digest       {}", short_digest(&claim.digest));
            if let Some(at) = occurred_at {
                println!(
                    "  occurred at  {} (the first copy's; others may say otherwise)",
                    time(*at)
                );
            }
        }
    }
    for message in held {
        println!(
            "held as {} since {} ({}): {}",
            message.id,
            time(message.first_held_at),
            message.reason,
            printable(&message.detail)
        );
    }
    if held.len() == MAX_HELD {
        println!("perhaps more of them are held");
    }
    for made in decisions {
        println!(
            "message {} ({}) {} at {} by {:?}: {}",
            made.held_id,
            made.reason,
            made.decision,
            time(made.decided_at),
            made.decided_by,
            printable(&made.note)
        );
        if let Some(payload) = &made.payload {
            println!("  with the payload {}", printable_lines(payload));
        }
    }
    for one in again {
        println!("{}", again_told(one));
    }
}
