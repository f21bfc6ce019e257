use std::path::{Path, PathBuf};

use clap::Args;

use super::context::operator_name;
use super::database::Database;
use super::event_file::read_payload;
use super::failure::Result;
use super::inspect::describe_reapply;
use super::output::printable;
use super::prompt::confirm;
use crate::ops::{ReapplyOutcome, event_state, format_time};
use crate::service::Service;
use crate::store::{Operator, inspect};

#[derive(Args)]
pub struct ApplyAgainArgs {
    /// The event id (exact match)
    event_id: String,
    /// A JSON file with the payload; required if the original payload was not stored
    #[arg(long, value_name = "FILE")]
    payload: Option<PathBuf>,
    /// Allow the payload to differ from the one originally applied
    #[arg(long, requires = "payload")]
    differs: bool,
    /// The reason, for the audit log. An event is reapplied only once per distinct note
    #[arg(long)]
    note: String,
    /// Skip the confirmation prompt
    #[arg(long)]
    yes: bool,
}

pub fn apply_again(service: &Service, file: &Path, args: &ApplyAgainArgs) -> Result {
    let ApplyAgainArgs { event_id: id, payload, differs, note, yes } = args;
    let db = &Database::open(file)?;
    let ops = db.operations(service)?;
    let payload = payload.as_ref().map(|file| read_payload(&ops, file));
    let payload = payload.transpose()?;
    let record = db.read(|tx, consumer| inspect(tx, consumer, id))?;
    if let Some(claim) = &record.claim {
        let (state, at) = (event_state(&record), format_time(claim.processed_at));
        println!("{}: {state} at {at}; those changes will not be undone", printable(id));
    }
    record.reapplications.iter().for_each(|entry| println!("{}", describe_reapply(entry)));
    if !yes && !confirm("Reapply the event with the current applier?")? {
        println!("not applied");
        return Ok(());
    }
    let operator = Operator { name: &operator_name(), note };
    let in_doubt =
        |reason, advice| Err(format!("{reason}; the outcome is in doubt. {advice}").into());
    match ops.reapply(id, payload, *differs, operator, Some(record.reapplications.len()))? {
        ReapplyOutcome::Applied => println!("applied"),
        ReapplyOutcome::AlreadyReapplied => {
            println!("the event was already reapplied with this note; skipped");
        }
        ReapplyOutcome::Refused(reason) => {
            return Err(format!("nothing was changed: {reason}").into());
        }
        ReapplyOutcome::ConnectionLost(reason) => {
            return in_doubt(reason, "It is safe to repeat this command");
        }
        ReapplyOutcome::InDoubt(reason) => {
            return in_doubt(reason, "Check your tables before trying again");
        }
    }
    Ok(())
}
