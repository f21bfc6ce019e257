//! A batch's time limit covers all of its statements together.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hapax::internals::executor::Verdict;
use hapax::{Event, Observation, Service, Tx};

use super::fixture::{executor_with, outcomes};
use crate::common::{
    Database, Kind, block_on, client, config_text, emulator, eventually, parse_config, points,
    send_all,
};

crate::on_each_database!(
    short_statements_add_up_to_a_timeout,
    a_single_event_has_the_limit_per_statement
);

const LIMIT: Duration = Duration::from_millis(500);

/// A query that takes a small fraction of the limit and returns no rows.
fn slow_query(kind: Kind) -> &'static str {
    match kind {
        Kind::Postgres => "SELECT 1 AS body WHERE pg_sleep(0.03) IS NULL",
        Kind::Mysql => "SELECT 1 AS body FROM DUAL WHERE SLEEP(0.03) = 2",
        Kind::Sqlite => {
            "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 100000) \
             SELECT i AS body FROM n WHERE i = 0"
        }
    }
}

fn slow_emits(kind: Kind, count: usize) -> String {
    let emit = format!("[[applier.emit]]\ntarget = 't'\nsql = '{}'\n", slow_query(kind));
    format!(
        "sql = 'SELECT 1'\n{}[[target]]\nname = 't'\nurl = 'http://127.0.0.1:1'",
        emit.repeat(count)
    )
}

async fn short_statements_add_up_to_a_timeout(kind: Kind) {
    let database = Database::new(kind).with_accounts(1);
    let statements = format!("sql = ['UPDATE account SET balance = 1', '{}']", slow_query(kind));
    for keys in [statements, slow_emits(kind, 1)] {
        for outcome in outcomes(&executor_with(&database, &keys), &["{}"; 250], LIMIT) {
            assert_eq!(outcome.0, Verdict::Transient, "{keys}: {outcome:?}");
            assert!(outcome.1.contains("time"), "{keys}: {outcome:?}");
        }
        assert_eq!((database.processed(), database.balance(1)), (0, 0));
    }
}

async fn a_single_event_has_the_limit_per_statement(kind: Kind) {
    let database = Database::new(kind);
    let executor = executor_with(&database, &slow_emits(kind, 80));
    assert_eq!(outcomes(&executor, &["{}"], LIMIT * 4), [(Verdict::Applied, String::new())]);
}

#[test]
fn a_timed_out_batch_of_a_rust_function_is_split_and_applied() {
    static HAS_TIMED_OUT: AtomicBool = AtomicBool::new(false);
    block_on(async {
        let (database, emulator) = (Database::new(Kind::Sqlite), emulator(&["orders"]));
        let bodies: Vec<_> = (0..200).map(|n| points(&n.to_string(), 1, n)).collect();
        send_all(&client(&emulator.endpoint()), "orders", &bodies).await;
        // Batches grow during the fast events. The default visibility gives a batch 3 s.
        let apply = |_: &mut Tx, event: &Event<'_, serde_json::Value>| {
            if event["points"].as_i64() > Some(100) && !HAS_TIMED_OUT.load(Ordering::Relaxed) {
                std::thread::sleep(Duration::from_millis(1_100));
            }
            Ok(())
        };
        let observer = |observation: &Observation<'_>| {
            if let Observation::Failed { reason, .. } = observation {
                HAS_TIMED_OUT.fetch_or(reason.contains("time limit"), Ordering::Relaxed);
            }
        };
        let service =
            Service::new().on("points.awarded", apply).observe(std::sync::Arc::new(observer));
        let running =
            service.start(parse_config(&config_text(&database, &emulator.endpoint(), ""))).unwrap();
        running.ready().await.unwrap();
        eventually("all events are applied", || database.processed() == 200).await;
        assert!(HAS_TIMED_OUT.load(Ordering::Relaxed));
        running.drain().await;
    });
}
