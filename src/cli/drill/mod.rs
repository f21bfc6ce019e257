//! `hapax drill`: what has to be tried before going live, on the user's own database.

mod drills;
mod stage;
mod worker;

use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;

use super::event_file::{self, Decoded};
use super::{Failure, load, logging, quiet_log};
use crate::config::{Config, Log};
use crate::service::Service;
use drills::{DRILLS, Drill};
use stage::Stage;
pub use worker::{WorkerArguments, worker};

#[derive(Args)]
pub struct DrillArguments {
    /// Drill on a SQLite file that is removed afterwards, instead of the configuration's database, where they have
    /// a schema, database or file of their own
    #[arg(long)]
    embedded: bool,
    /// Only drills whose name contains this
    #[arg(long, value_name = "TEXT")]
    only: Option<String>,
    /// Play instead what can happen to your own events: a file of messages. All ways have to
    /// leave the same rows
    #[arg(long, value_name = "FILE", conflicts_with_all = ["embedded", "only", "json"])]
    events: Option<PathBuf>,
    /// SQL that makes what these events need, where the program has no migrations for it
    #[arg(long, value_name = "FILE", requires = "events")]
    schema: Option<PathBuf>,
    /// One JSON object a line
    #[arg(long)]
    json: bool,
}

pub fn drill(
    service: &Service,
    file: &Path,
    is_default_file: bool,
    arguments: &DrillArguments,
) -> Result<(), Failure> {
    if let Some(events) = &arguments.events {
        return drill_own(service, &load(file)?, events, arguments.schema.as_deref());
    }
    // The emulator is told to lose answers, which actix takes for errors.
    let _log = logging::set_up(&Log { filter: "hapax=warn".into(), ..quiet_log() })?;
    let config = if arguments.embedded {
        None
    } else if is_default_file && matches!(file.try_exists(), Ok(false)) {
        if !arguments.json {
            println!("{} not found; using a temporary SQLite database", file.display());
        }
        None
    } else {
        Some(load(file)?)
    };
    let is_wanted = |drill: &Drill| {
        arguments.only.as_ref().is_none_or(|text| drill.name.contains(text.as_str()))
    };
    let wanted: Vec<(i64, &Drill)> =
        (1..).zip(DRILLS).filter(|(_, drill)| is_wanted(drill)).collect();
    if wanted.is_empty() {
        let names: Vec<&str> = DRILLS.iter().map(|drill| drill.name).collect();
        return Err(Failure::usage(format!("no such drill; there are: {}", names.join(", "))));
    }
    actix::System::new().block_on(async {
        let stage = Stage::set_up(config.as_ref())?;
        let failed = tokio::select! {
            failed = play_all(&stage, &wanted, arguments.json) => Ok(failed),
            signal = crate::support::signals::stop_requested() => Err(signal),
        };
        stage.clear().await?;
        match failed {
            Ok(0) => Ok(()),
            Ok(failed) => Err(Failure::running(format!("{failed} drills failed"))),
            Err(signal) => Err(Failure::running(format!("{signal}: the rest was not played"))),
        }
    })
}

/// The same drills as `hapax::test` has.
fn drill_own(
    service: &Service,
    config: &Config,
    events: &Path,
    schema: Option<&Path>,
) -> Result<(), Failure> {
    let read = |file: &Path| {
        let unread = |error| Failure::usage(format!("{}: {error}", file.display()));
        crate::input::read_text(file).map_err(unread)
    };
    let (samples, schema) = (event_file::read_all(events)?, schema.map(read).transpose()?);
    let queues = config.queues_for(&service.registry(config).map_err(Failure::running)?);
    let Decoded { events, mut messages, skipped, conflict, .. } =
        event_file::decode(&samples, &queues[0].envelope).map_err(Failure::running)?;
    if let Some(conflict) = conflict {
        return Err(Failure::running(conflict));
    }
    skipped.iter().for_each(|note| println!("note: {note}"));
    // The drills deliver copies themselves, and expect each first delivery to be applied.
    messages.dedup();
    let bodies: Vec<_> = messages.into_iter().map(|index| &samples[index].body).collect();
    let notes = crate::test::drill(config, service, schema.as_deref().unwrap_or_default(), &bodies)
        .map_err(Failure::running)?;
    notes.iter().for_each(|note| println!("note: {note}"));
    println!("whatever happens to them, these events are applied once: {}", events.len());
    Ok(())
}

/// How many drills failed.
async fn play_all(stage: &Stage, drills: &[(i64, &Drill)], as_json: bool) -> usize {
    let mut failed = 0;
    for (number, drill) in drills {
        if drill.needs_sessions && !stage.has_sessions() {
            if !as_json {
                println!("skip  {}: this database has no sessions", drill.name);
            }
            continue;
        }
        failed += usize::from(!play(stage, *number, drill, as_json).await);
    }
    failed
}

/// Whether the drill passed.
async fn play(stage: &Stage, number: i64, drill: &Drill, as_json: bool) -> bool {
    let Drill { name, does, .. } = drill;
    let start = std::time::Instant::now();
    let (expected, found) = match stage.scene(number) {
        Ok(scene) => (drill.play)(&scene)
            .await
            .unwrap_or_else(|failure| ("to come to an end".to_owned(), failure.text)),
        Err(failure) => ("to begin".to_owned(), failure.text),
    };
    let passed = expected == found;
    let seconds = start.elapsed().as_secs_f64();
    if as_json {
        let line = json!({
            "drill": name, "does": does, "expected": expected, "found": found, "passed": passed,
            "seconds": seconds,
        });
        println!("{line}");
    } else if passed {
        println!("ok    {name}: {does}; {found}, as expected ({seconds:.1} s)");
    } else {
        println!("FAIL  {name}: {does}; expected: {expected}; found: {found} ({seconds:.1} s)");
    }
    passed
}
