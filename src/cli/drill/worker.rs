//! `hapax drill-worker`: `hapax run` with a fail point armed. Used only by `hapax drill`.

use std::path::Path;
use std::time::Duration;

use clap::Args;

use crate::cli::failure::Result;
use crate::cli::run;
use crate::service::Service;
use crate::support::failpoint::{FailAction, FailPoint, arm};

#[derive(Args)]
pub struct WorkerArgs {
    #[arg(long)]
    halt_at: Option<FailPoint>,
    #[arg(long, requires = "pause_millis")]
    pause_at: Option<FailPoint>,
    #[arg(long)]
    pause_millis: Option<u64>,
    #[arg(long)]
    lose_answer_at: Option<FailPoint>,
}

pub fn worker(service: Service, file: &Path, args: &WorkerArgs) -> Result {
    if let Some(point) = args.halt_at {
        arm(point, FailAction::Halt);
    }
    if let (Some(point), Some(millis)) = (args.pause_at, args.pause_millis) {
        arm(point, FailAction::Pause(Duration::from_millis(millis)));
    }
    if let Some(point) = args.lose_answer_at {
        arm(point, FailAction::LoseResponse);
    }
    run::run(service, file)
}
