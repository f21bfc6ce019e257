//! Runs `tests/data/conversions.toml`, which describes its own format.

use std::collections::BTreeMap;

use hapax::internals::executor::Verdict;
use hapax::store::HoldReason;
use serde::Deserialize;

use super::{database, deliver, executor};
use crate::common::{Database, Kind};

crate::on_each_database!(
    every_value_is_stored_exactly_or_rejected,
    long_text_passes_through_a_derived_table
);

#[derive(Deserialize)]
struct Matrix {
    inputs: Vec<String>,
    case: Vec<Case>,
}

#[derive(Deserialize, Default)]
#[serde(default, deny_unknown_fields)]
struct Case {
    on: String,
    column: String,
    sql: Option<String>,
    before: Option<String>,
    read: Option<String>,
    parameter: String,
    stored: BTreeMap<String, String>,
    rejected: Vec<String>,
    complete: bool,
}

async fn every_value_is_stored_exactly_or_rejected(kind: Kind) {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/conversions.toml");
    let matrix: Matrix = toml::from_str(&std::fs::read_to_string(path).unwrap()).unwrap();
    let (database, name) = (database(kind), format!("{kind:?}").to_lowercase());
    let (mut wrong, mut count) = (Vec::new(), 0);
    for case in matrix.case.iter().filter(|case| case.on.is_empty() || case.on.contains(&name)) {
        let others =
            matrix.inputs.iter().filter(|input| case.complete && !case.stored.contains_key(*input));
        let inputs: Vec<_> = case.stored.keys().chain(&case.rejected).chain(others).collect();
        for (input, found) in inputs.iter().zip(case.run(&database, &inputs)) {
            count += 1;
            let is_right = match (case.stored.get(*input), &found) {
                (Some(expected), Ok(found)) => expected == found,
                (None, Err(reason)) => is_helpful(reason),
                _ => false,
            };
            if !is_right {
                wrong.push(format!("{} {:?} <- {input}: {found:?}", case.column, case.sql));
            }
        }
    }
    println!("{name}: {count} cells");
    assert!(
        count > 0 && wrong.is_empty(),
        "{} of {count} cells:\n{}",
        wrong.len(),
        wrong.join("\n")
    );
}

async fn long_text_passes_through_a_derived_table(kind: Kind) {
    let case = Case {
        column: if kind == Kind::Mysql { "LONGTEXT CHARACTER SET utf8mb4" } else { "TEXT" }.into(),
        sql: Some("INSERT INTO t SELECT :id, v FROM (SELECT :v AS v) AS given".into()),
        ..Case::default()
    };
    let text = "茶'?\\".repeat(70_000);
    let stored =
        case.run(&database(kind), &[&serde_json::to_string(&text).unwrap()]).remove(0).unwrap();
    assert!(stored == text, "{} of {} bytes", stored.len(), text.len());
}

/// Whether a rejection has the field, the expected type and a remedy.
fn is_helpful(reason: &str) -> bool {
    let has = |parts: &[&str]| parts.iter().all(|part| reason.contains(part));
    has(&["/v of the payload", "; expected ", "; fix the event, or "])
        || has(&["/v of the payload", "time", "RFC 3339"])
        || has(&["the payload has no /v", "optional = true"])
}

impl Case {
    /// For each input, the stored value or the reason for holding the event.
    fn run(&self, database: &Database, inputs: &[&String]) -> Vec<Result<String, String>> {
        database.batch(&format!(
            "DROP TABLE IF EXISTS t; CREATE TABLE t (id INT PRIMARY KEY, c {})",
            self.column
        ));
        if let Some(before) = &self.before {
            let rows: Vec<_> = (0..inputs.len()).map(|id| format!("({id}, {before})")).collect();
            database.execute(&format!("INSERT INTO t VALUES {}", rows.join(", ")));
        }
        let sql = self.sql.as_deref().unwrap_or("INSERT INTO t (id, c) VALUES (:id, :v)");
        let applier = format!("sql = {sql:?}\nparameters.v = {{ {} }}", self.parameter);
        let payloads =
            inputs.iter().enumerate().map(|(id, input)| format!(r#"{{"id":{id},"v":{input}}}"#));
        let results =
            deliver(&executor(database, database.store(), &applier), &payloads.collect::<Vec<_>>());
        let text = if database.kind == Kind::Mysql { "CHAR" } else { "TEXT" };
        let read = self.read.as_deref().unwrap_or("c");
        let result = |(id, (verdict, reason))| match verdict {
            Verdict::Applied => {
                let query = format!(
                    "SELECT coalesce(CAST({read} AS {text}), 'NULL') AS value FROM t WHERE id = {id}"
                );
                let stored = database.texts(&query).concat();
                // The databases differ in the trailing zeros that they print.
                let is_padded = stored.contains('.')
                    && ["DECIMAL", "DOUBLE"].iter().any(|it| self.column.starts_with(it));
                Ok(if is_padded {
                    stored.trim_end_matches('0').trim_end_matches('.').to_owned()
                } else {
                    stored
                })
            }
            Verdict::Held(HoldReason::Rejected) => Err(reason),
            other => Ok(format!("{other:?}: {reason}")),
        };
        results.into_iter().enumerate().map(result).collect()
    }
}
