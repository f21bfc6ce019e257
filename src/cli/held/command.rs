//! The subcommands of `hapax held`.

use std::path::Path;

use clap::{Args, Subcommand};

use super::discard::{DiscardArguments, discard};
use super::list::{CausesArguments, ListArguments, causes, export, list};
use super::retry::{RetryArguments, retry};
use super::select::FilterArguments;
use super::show::show;
use crate::cli::arguments::ShowArguments;
use crate::cli::database::Database;
use crate::cli::failure::Failure;
use crate::service::Service;

#[derive(Args)]
pub struct HeldArguments {
    #[command(subcommand)]
    command: HeldCommand,
}

#[derive(Subcommand)]
enum HeldCommand {
    /// Count held messages by cause
    Causes(CausesArguments),
    /// List held messages, oldest first
    List(ListArguments),
    /// Show a held message and compare it with the applied event
    Show(ShowArguments),
    /// Retry held messages as if they had just been delivered
    Retry(RetryArguments),
    /// Discard held messages that were handled manually or need no action. Later copies of their
    /// events will not be applied
    Discard(DiscardArguments),
    /// Print held messages with their bodies, one JSON object per line
    Export(FilterArguments),
}

pub fn held(service: &Service, file: &Path, arguments: HeldArguments) -> Result<(), Failure> {
    let db = &Database::open(file)?;
    match arguments.command {
        HeldCommand::Causes(arguments) => causes(db, &arguments),
        HeldCommand::List(arguments) => list(db, &arguments),
        HeldCommand::Show(arguments) => show(service, db, &arguments),
        HeldCommand::Retry(arguments) => retry(service, db, &arguments),
        HeldCommand::Discard(arguments) => discard(service, db, &arguments),
        HeldCommand::Export(arguments) => export(db, &arguments),
    }
}
