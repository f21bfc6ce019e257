use std::path::Path;

use clap::Subcommand;

use super::discard::{DiscardArgs, discard};
use super::list::{CausesArgs, ListArgs, causes, export, list};
use super::retry::{RetryArgs, retry};
use super::select::FilterArgs;
use super::show::show;
use crate::cli::args::ShowArgs;
use crate::cli::database::Database;
use crate::cli::failure::Result;
use crate::service::Service;

#[derive(Subcommand)]
pub enum HeldCommand {
    /// Count held messages by cause
    Causes(CausesArgs),
    /// List held messages, oldest first
    List(ListArgs),
    /// Show a held message and compare it with the applied event
    Show(ShowArgs),
    /// Retry held messages as if they had just been delivered
    Retry(RetryArgs),
    /// Discard held messages that were handled manually or need no action. Later copies of their
    /// events will not be applied
    Discard(DiscardArgs),
    /// Print held messages with their bodies, one JSON object per line
    Export(FilterArgs),
}

pub fn held(service: &Service, file: &Path, command: HeldCommand) -> Result {
    let db = &Database::open(file)?;
    match command {
        HeldCommand::Causes(args) => causes(db, &args),
        HeldCommand::List(args) => list(db, &args),
        HeldCommand::Show(args) => show(service, db, &args),
        HeldCommand::Retry(args) => retry(service, db, &args),
        HeldCommand::Discard(args) => discard(service, db, &args),
        HeldCommand::Export(args) => export(db, &args),
    }
}
