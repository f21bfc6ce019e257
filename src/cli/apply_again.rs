//! `hapax apply-again`

use std::path::{Path, PathBuf};

use clap::Args;

use super::Failure;
use super::held::{confirmed, ops, read_payload, who};
use super::inspect::again_told;
use super::tables::{Tables, printable};
use crate::ops::{Again, state, time};
use crate::service::Service;
use crate::store::{Operator, inspect};

#[derive(Args)]
pub struct ApplyAgainArguments {
    /// The event's id: compared byte by byte
    event_id: String,
    /// Its payload, a file with JSON, where it was not kept or is to be another
    #[arg(long, value_name = "FILE")]
    payload: Option<PathBuf>,
    /// The payload is meant to differ from the one that was applied
    #[arg(long, requires = "payload")]
    differs: bool,
    /// Why, for those who ask later: an event is applied again once for each reason
    #[arg(long)]
    note: String,
    /// Do not ask
    #[arg(long)]
    yes: bool,
}

pub fn apply_again(
    service: &Service,
    file: &Path,
    arguments: &ApplyAgainArguments,
) -> Result<(), Failure> {
    let ApplyAgainArguments { event_id: id, payload, differs, note, yes } = arguments;
    let tables = &Tables::open(file)?;
    let ops = ops(service, tables)?;
    let payload = payload.as_ref().map(|file| read_payload(&ops, file));
    let payload = payload.transpose()?;
    let record = tables.read(|tx, consumer| inspect(tx, consumer, id))?;
    if let Some(claim) = &record.claim {
        let (state, at) = (state(&record), time(claim.processed_at));
        println!("{}: {state} at {at}; what it changed then stays", printable(id));
    }
    record.again.iter().for_each(|deed| println!("{}", again_told(deed)));
    if !yes && !confirmed("Apply it once more, as the applier is now?")? {
        println!("not applied");
        return Ok(());
    }
    let person = Operator { name: &who(), note };
    match ops.apply_again(id, payload, *differs, person, Some(record.again.len())) {
        Ok(Again::Applied) => {
            println!("applied");
            Ok(())
        }
        Ok(Again::DoneBefore) => {
            println!("it was applied again before for this reason; nothing was changed");
            Ok(())
        }
        Ok(Again::Refused(reason)) => {
            Err(Failure::running(format!("nothing was changed: {reason}")))
        }
        Ok(Again::Unknown(reason)) => Err(Failure::running(format!(
            "{reason}; whether it was applied is not known: the same command tells, and applies nothing twice"
        ))),
        Ok(Again::Unclear(reason)) => Err(Failure::running(format!(
            "{reason}; whether it took effect is not known: look into your tables before you do it again"
        ))),
        Err(reason) => Err(Failure::running(reason)),
    }
}
