//! `hapax purge`: a single run of the purge that `hapax run` performs every minute.

use std::path::Path;
use std::sync::Arc;

use super::database::Database;
use super::failure::Result;
use super::output::plural;
use crate::actors::{Purge, Purged};
use crate::ops::format_time;
use crate::service::{RetentionMode, check_retention};

pub fn purge(file: &Path) -> Result {
    let Database { config, store } = Database::open(file)?;
    let types: Vec<_> = config.retention.iter().map(|rule| rule.event_type.clone()).collect();
    check_retention(&store, &config.consumer, &types, &config.retention, RetentionMode::DryRun)?;
    for event_type in config.appliers.iter().map(|applier| applier.event_type()) {
        if !types.iter().any(|purged| purged == event_type) {
            println!("{event_type}: no [[retention]] is configured, so its claims are kept");
        }
    }
    let purge = Arc::new(Purge::new(&config, store));
    let system = actix::System::new();
    for rule in &config.retention {
        let event_type = &rule.event_type;
        let Purged { horizon, claims } =
            system.block_on(purge.run(rule)).map_err(|error| format!("{event_type}: {error}"))?;
        match horizon.map(format_time) {
            Some(horizon) => {
                println!("{event_type}: horizon {horizon}; {} purged", plural(claims, "claim"));
            }
            None => println!("{event_type}: nothing to purge; too few claims have an event time"),
        }
    }
    Ok(())
}
