use std::collections::HashSet;

use clap::Args;

use super::select::load_by_ids;
use crate::cli::context::operator_name;
use crate::cli::database::Database;
use crate::cli::failure::{Failure, Result};
use crate::cli::output::{plural, printable};
use crate::cli::prompt::confirm;
use crate::ops::DiscardOutcome;
use crate::service::Service;
use crate::store::{HeldMessage, Operator};

#[derive(Args)]
pub struct DiscardArgs {
    /// Message ids from `hapax held list`
    #[arg(required = true)]
    ids: Vec<i64>,
    /// The reason, for the audit log
    #[arg(long, default_value = "")]
    note: String,
    /// Skip the confirmation prompt
    #[arg(long)]
    yes: bool,
}

pub fn discard(service: &Service, db: &Database, args: &DiscardArgs) -> Result {
    let ops = db.operations(service)?;
    let name = operator_name();
    let operator = Operator { name: &name, note: &args.note };
    let mut already_settled = 0;
    let mut settled = HashSet::new();
    for message in load_by_ids(db, &args.ids)? {
        let id = message.id;
        if !args.yes && !confirm_discard(&message)? {
            println!("{id}: kept");
            continue;
        }
        if let Some(reason) = ops.discard_blocker(&message) {
            return Err(Failure::runtime(format!(
                "{id}: cannot discard: this configuration cannot decode the event ({reason}), so \
                 later copies would not be recognized. Use the configuration that received it; \
                 nothing was changed"
            )));
        }
        let settlement = ops.discard(&message, operator)?;
        let text = match settlement {
            DiscardOutcome::Settled => {
                settled.insert(message.event_id.clone());
                "discarded; no copy of its event will be applied"
            }
            // Copies of one event are held separately if the producer serialized them differently.
            DiscardOutcome::AlreadyClaimed if settled.contains(&message.event_id) => {
                "discarded together with another copy of its event"
            }
            DiscardOutcome::Deleted => "discarded",
            DiscardOutcome::AlreadyClaimed => {
                already_settled += 1;
                "the event was applied or discarded before; if you also made its change manually, \
                 the change was made twice. See `hapax inspect`"
            }
            DiscardOutcome::NotHeld => "no longer held",
        };
        println!("{id}: {text}");
    }
    match already_settled {
        0 => Ok(()),
        count => Err(Failure::runtime(format!(
            "{} already applied or discarded",
            plural(count, "event")
        ))),
    }
}

fn confirm_discard(message: &HeldMessage) -> Result<bool> {
    let HeldMessage { id, queue, reason, event_id, .. } = message;
    let event = event_id.as_deref().map_or("no event".into(), printable);
    confirm(&format!(
        "Discard message {id} ({reason}, {event}, queue {queue})? Its body will be deleted; use \
         `hapax held export` to save it first."
    ))
}
