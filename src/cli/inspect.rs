use std::path::Path;
use std::sync::Arc;

use clap::Args;

use super::database::Database;
use super::failure::{EXIT_NOT_APPLIED, Failure, Result};
use super::outbox;
use super::output::{printable, printable_lines};
use crate::applier::DeclaredApplier;
use crate::config::Config;
use crate::event::hex;
use crate::executor::short_digest;
use crate::ops::{event_state, format_time, json, unsent_messages};
use crate::outbox::message_key;
use crate::store::{
    self, AuditEntry, EventRecord, MAX_INSPECTED_HELD, OutboxMessage, StoredClaim, find_held,
};

#[derive(Args)]
pub struct InspectArgs {
    /// The event id (exact match)
    event_id: String,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub fn inspect(file: &Path, args: &InspectArgs) -> Result {
    let db = Database::open(file)?;
    let id = args.event_id.as_str();
    let record = db.read(|tx, consumer| store::inspect(tx, consumer, id))?;
    let declared = db.config.target_names();
    let outbox = db.read(|tx, consumer| unsent_messages(tx, consumer, id, &declared))?;
    if args.json {
        let mut object = json::to_value(json::Event::new(id, &record, &outbox));
        for (index, brief) in record.held.iter().enumerate() {
            if let Some(held) = db.read(|tx, consumer| find_held(tx, consumer, brief.id))? {
                object["held"][index] = json::to_value(json::HeldMessage::from(&held));
            }
        }
        println!("{object}");
    } else {
        print(id, &record);
        outbox.iter().for_each(|message| println!("{}", outbox::summary(message)));
        // A skipped, discarded or in-doubt event may have emitted nothing.
        if let Some(claim) =
            record.claim.as_ref().filter(|_| event_state(&record).starts_with("applied"))
        {
            print_sent(&db.config, claim, id, &outbox);
        }
    }
    match record.claim {
        Some(_) => Ok(()),
        // The output above already explains the exit code.
        None => Err(Failure { text: String::new(), code: EXIT_NOT_APPLIED }),
    }
}

/// Sent messages are deleted from the outbox, but their idempotency keys can be recomputed from
/// the event id and the current applier.
fn print_sent(config: &Config, claim: &StoredClaim, event_id: &str, unsent: &[OutboxMessage]) {
    let matches_type = |applier: &&Arc<DeclaredApplier>| applier.event_type() == claim.event_type;
    for (target, index) in
        config.appliers.iter().filter(matches_type).flat_map(|applier| applier.sends())
    {
        let key = message_key(&config.consumer, event_id, target, (index, 0));
        if !unsent.iter().any(|message| message.message_key == key) {
            let key = hex(&key);
            println!(
                "message to {target} (key {key}): not in the outbox; presumed sent, unless it was \
                 discarded or never emitted (sent messages are not recorded)"
            );
        }
    }
}

pub fn describe_reapply(entry: &AuditEntry) -> String {
    let (at, note) = (format_time(entry.done_at), printable(&entry.note));
    format!("reapplied at {at} by {:?}: {note}", entry.done_by)
}

fn print(id: &str, record: &EventRecord) {
    let EventRecord { claim, held, decisions, reapplications: again, .. } = record;
    let (id, state) = (printable(id), event_state(record));
    match claim {
        None => println!("{id}: {state}"),
        Some(StoredClaim { claim, event_type, message_id, processed_at, occurred_at, .. }) => {
            println!("{id}: {state} at {}", format_time(*processed_at));
            println!("  type         {}", printable(event_type));
            println!("  message      {}", printable(message_id));
            println!("  digest       {}", short_digest(&claim.digest));
            if let Some(at) = occurred_at {
                println!(
                    "  occurred at  {} (from the first copy; later copies may differ)",
                    format_time(*at)
                );
            }
        }
    }
    for message in held {
        println!(
            "held message {} since {} ({}): {}",
            message.id,
            format_time(message.first_held_at),
            message.reason,
            printable(&message.detail)
        );
    }
    if held.len() == MAX_INSPECTED_HELD {
        println!("only {MAX_INSPECTED_HELD} held messages are shown; there may be more");
    }
    for entry in decisions {
        println!(
            "message {} ({}) {} at {} by {:?}: {}",
            entry.held_id,
            entry.reason,
            entry.decision,
            format_time(entry.decided_at),
            entry.decided_by,
            printable(&entry.note)
        );
        if let Some(payload) = &entry.payload {
            println!("  with the payload {}", printable_lines(payload));
        }
    }
    for entry in again {
        println!("{}", describe_reapply(entry));
    }
}
