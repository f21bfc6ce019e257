//! Helpers shared by the tests of declared appliers.

use std::time::Duration;

use hapax::event::Envelope;
use hapax::internals::event::DecodedEvent as Received;
use hapax::internals::executor::{BatchExecutor, Candidate, Verdict, apply_batch};
use hapax::internals::store::migrate;

use crate::common::{Database, config_text, number_series, parse_config};

/// `fields FROM …` with one row per element of a JSON array, for MySQL 5.7, which has no JSON_TABLE.
pub fn array_elements(array: &str, fields: &[&str]) -> String {
    let column = |field| {
        format!("JSON_UNQUOTE(JSON_EXTRACT({array}, CONCAT('$[', i - 1, '].{field}'))) AS {field}")
    };
    let columns = fields.iter().map(column).collect::<Vec<_>>().join(", ");
    format!("{columns} FROM {} WHERE i <= JSON_LENGTH({array})", number_series(1_000))
}

/// Runs the payloads as one batch and returns the number of events applied.
pub fn applied(database: &Database, applier: &BatchExecutor, payloads: &[&str]) -> usize {
    let verdicts = outcomes(applier, payloads, Duration::from_secs(60));
    println!("{:?}: {payloads:?}: {verdicts:?}", database.kind);
    verdicts.iter().filter(|(verdict, _)| *verdict == Verdict::Applied).count()
}

pub fn outcomes(
    applier: &BatchExecutor,
    payloads: &[&str],
    time_limit: Duration,
) -> Vec<(Verdict, String)> {
    let event = |payload: &&str| {
        let id: u64 = rand::random();
        let body = format!(r#"{{"event_id":"{id}","event_type":"v","payload":{payload}}}"#);
        Envelope::default().read(&body).unwrap()
    };
    let events: Vec<Received> = payloads.iter().map(event).collect();
    let candidate = |event| Candidate::new(event, "q", "m");
    let batch: Vec<Candidate<'_>> = events.iter().map(candidate).collect();
    apply_batch(applier, &batch, time_limit)
}

pub fn executor(database: &Database, sql: &str) -> BatchExecutor {
    executor_for_all(database, &[sql])
}

pub fn executor_for_all(database: &Database, statements: &[&str]) -> BatchExecutor {
    executor_with(database, &format!("sql = {statements:?}"))
}

/// `keys` has the applier's keys other than `event_type`.
pub fn executor_with(database: &Database, keys: &str) -> BatchExecutor {
    let applier = format!("[[applier]]\nevent_type = \"v\"\n{keys}");
    let config = parse_config(&config_text(database, "http://127.0.0.1:1", &applier));
    let store = database.store();
    store.run_alone(migrate).unwrap().unwrap();
    let declared = config.appliers[0].clone();
    BatchExecutor::new("c", "v", declared, store)
}
