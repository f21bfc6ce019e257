use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;

use super::harness::Harness;
use super::scenarios::{DRILLS, Drill};
use crate::cli::context::load_config;
use crate::cli::event_file::{self, Decoded};
use crate::cli::failure::{Failure, Result};
use crate::cli::logging;
use crate::cli::output::plural;
use crate::config::Config;
use crate::service::Service;

#[derive(Args)]
pub struct DrillArgs {
    /// Use a temporary SQLite file. By default, drills create a scratch schema, database or file
    /// next to the configured database
    #[arg(long)]
    embedded: bool,
    /// Run only the drills whose name contains this text
    #[arg(long, value_name = "TEXT")]
    only: Option<String>,
    /// Drill your own appliers with the messages in this file. Every fault must leave the same rows
    #[arg(long, value_name = "FILE", conflicts_with_all = ["embedded", "only", "json"])]
    events: Option<PathBuf>,
    /// A SQL file that creates the tables for --events, if the program has no migrations for them
    #[arg(long, value_name = "FILE", requires = "events")]
    schema: Option<PathBuf>,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
}

pub fn drill(service: &Service, file: &Path, is_default_file: bool, args: &DrillArgs) -> Result {
    if let Some(events) = &args.events {
        return drill_user_events(service, &load_config(file)?, events, args.schema.as_deref());
    }
    // Hide the errors that actix logs when the emulator drops responses on purpose.
    let _log = logging::init_with_filter("hapax=warn")?;
    let config = if args.embedded {
        None
    } else if is_default_file && matches!(file.try_exists(), Ok(false)) {
        if !args.json {
            println!("{} not found; using a temporary SQLite database", file.display());
        }
        None
    } else {
        Some(load_config(file)?)
    };
    let is_selected =
        |drill: &Drill| args.only.as_ref().is_none_or(|text| drill.name.contains(text.as_str()));
    let selected: Vec<(i64, &Drill)> =
        (1..).zip(DRILLS).filter(|(_, drill)| is_selected(drill)).collect();
    if selected.is_empty() {
        let names: Vec<&str> = DRILLS.iter().map(|drill| drill.name).collect();
        return Err(Failure::usage(format!(
            "--only matches none of the drills: {}",
            names.join(", ")
        )));
    }
    actix::System::new().block_on(async {
        let harness = Harness::set_up(config.as_ref())?;
        let failed = tokio::select! {
            failed = run_all(&harness, &selected, args.json) => Ok(failed),
            signal = crate::support::signals::stop_requested() => Err(signal),
        };
        harness.tear_down().await?;
        match failed {
            Ok(0) => Ok(()),
            Ok(failed) => Err(Failure::runtime(format!("{} failed", plural(failed, "drill")))),
            Err(signal) => Err(Failure::runtime(format!("{signal}: skipped the remaining drills"))),
        }
    })
}

fn drill_user_events(
    service: &Service,
    config: &Config,
    events: &Path,
    schema: Option<&Path>,
) -> Result {
    let read = |file: &Path| {
        let to_failure = |error| Failure::usage(format!("{}: {error}", file.display()));
        crate::support::file::read_text(file).map_err(to_failure)
    };
    let (samples, schema) = (event_file::read_all(events)?, schema.map(read).transpose()?);
    let queues = config.queues_for(&service.registry(config)?);
    let Decoded { events, mut messages, skipped, conflict, .. } =
        event_file::decode(&samples, &queues[0].envelope)?;
    if let Some(conflict) = conflict {
        return Err(Failure::runtime(conflict));
    }
    skipped.iter().for_each(|note| println!("note: {note}"));
    // Remove repeated messages, because the drills add their own duplicates.
    messages.dedup();
    let bodies: Vec<_> = messages.into_iter().map(|index| &samples[index].body).collect();
    let notes =
        crate::test::drill(config, service, schema.as_deref().unwrap_or_default(), &bodies)?;
    notes.iter().for_each(|note| println!("note: {note}"));
    println!("{} applied exactly once in every drill", plural(events.len(), "event"));
    Ok(())
}

/// Returns the number of failed drills.
async fn run_all(harness: &Harness, drills: &[(i64, &Drill)], as_json: bool) -> usize {
    let mut failed = 0;
    for (number, drill) in drills {
        if !drill.needs_sessions || harness.has_sessions() {
            failed += usize::from(!run(harness, *number, drill, as_json).await);
        } else if !as_json {
            println!("skip  {}: this database has no sessions to terminate", drill.name);
        }
    }
    failed
}

/// Returns whether the drill passed.
async fn run(harness: &Harness, number: i64, drill: &Drill, as_json: bool) -> bool {
    let Drill { name, description, .. } = drill;
    let start = std::time::Instant::now();
    let (expected, found) = match harness.fixture(number) {
        Ok(fixture) => (drill.run)(&fixture)
            .await
            .unwrap_or_else(|failure| ("the drill completes".to_owned(), failure.text)),
        Err(failure) => ("the drill starts".to_owned(), failure.text),
    };
    let passed = expected == found;
    let seconds = start.elapsed().as_secs_f64();
    if as_json {
        let line = json!({
            "drill": name, "does": description, "expected": expected, "found": found,
            "passed": passed, "seconds": seconds,
        });
        println!("{line}");
    } else if passed {
        println!("ok    {name}: {description}; {found}, as expected ({seconds:.1} s)");
    } else {
        println!(
            "FAIL  {name}: {description}; expected: {expected}; found: {found} ({seconds:.1} s)"
        );
    }
    passed
}
