//! From JSON values to columns: the exact value is stored, or the event is held.

mod for_each;
mod matrix;

use std::time::Duration;

use hapax::event::Envelope;
use hapax::internals::executor::{BatchExecutor, Candidate, Verdict, apply_batch};
use hapax::internals::store::migrate;
use hapax::store::Store;

use crate::common::{Database, Kind, config_text, parse_config};

fn database(kind: Kind) -> Database {
    let database = Database::new(kind);
    database.store().run_alone(migrate).unwrap().unwrap();
    database
}

/// A configuration in Beijing time with one applier, whose keys are `applier`.
fn config(database: &Database, applier: &str) -> String {
    let applier = format!("[[applier]]\nevent_type = \"v\"\n{applier}");
    config_text(database, "http://127.0.0.1:1", &applier)
        .replace("[database]", "[database]\ntime_zone = \"+08:00\"")
}

fn executor(database: &Database, store: Store, applier: &str) -> BatchExecutor {
    let declared = parse_config(&config(database, applier)).appliers[0].clone();
    assert_eq!(declared.check(&store), [], "{applier}");
    BatchExecutor::new("c", "v", declared, store)
}

fn body(payload: &str) -> String {
    format!(r#"{{"event_id":"{}","event_type":"v","payload":{payload}}}"#, rand::random::<u64>())
}

/// Applies the payloads as one batch.
fn deliver(executor: &BatchExecutor, payloads: &[String]) -> Vec<(Verdict, String)> {
    let mut events: Vec<_> =
        payloads.iter().map(|payload| Envelope::default().read(&body(payload)).unwrap()).collect();
    events.iter_mut().for_each(|event| event.time_zone = "+08:00".parse().unwrap());
    let batch: Vec<_> = events.iter().map(|event| Candidate::new(event, "q", "m")).collect();
    apply_batch(executor, &batch, Duration::from_secs(60))
}
