//! Several processes contend for the same rows while events are delivered repeatedly.

use std::collections::HashMap;

use crate::common::{
    Database, Kind, POINTS_APPLIER, Process, client, config_text, emulator, hapax, points, random,
    send_all, until_settled,
};
use rand::Rng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;

crate::on_each_database!(
    contending_processes_apply_each_event_once,
    a_stalled_process_does_not_block_others,
);

/// Batches are sorted by the first row only, so the second update can deadlock.
const TRANSFER: &str = r#"
    [[applier]]
    event_type = "points.awarded"
    sql = [
        "UPDATE account SET balance = balance + :points WHERE id = :account_id",
        "UPDATE account SET balance = balance + 0 WHERE id = 1 + (:account_id * 37) % 100",
    ]
    rows = 1
"#;
const ACCOUNTS: i64 = 100;
const EVENTS: usize = 3_000;
/// 16 workers in two processes.
const PROCESSES: usize = 2;

/// The server's deadlock count. On MySQL it covers all databases.
fn deadlocks(database: &Database) -> i64 {
    match database.kind {
        Kind::Sqlite => 0,
        Kind::Postgres => database
            .number("SELECT deadlocks FROM pg_stat_database WHERE datname = current_database()"),
        Kind::Mysql => database.number(
            "SELECT count FROM information_schema.innodb_metrics WHERE name = 'lock_deadlocks'",
        ),
    }
}

/// Each event one to three times, in random order.
fn deliveries(random: &mut StdRng) -> (Vec<String>, HashMap<i64, i64>) {
    let mut totals = HashMap::new();
    let mut bodies = Vec::new();
    for number in 0..EVENTS {
        let (account, amount) = (random.random_range(1..=ACCOUNTS), random.random_range(1..=9));
        *totals.entry(account).or_insert(0) += amount;
        let body = points(&format!("evt-{number}"), account, amount);
        bodies.extend(std::iter::repeat_n(body, random.random_range(1..=3)));
    }
    bodies.shuffle(random);
    (bodies, totals)
}

async fn contending_processes_apply_each_event_once(kind: Kind) {
    let database = Database::new(kind).with_accounts(ACCOUNTS);
    let emulator = emulator(&["orders"]);
    let (bodies, totals) = deliveries(&mut random());
    send_all(&client(&emulator.endpoint()), "orders", &bodies).await;
    let file = database.folder.path().join("hapax.toml");
    let text = config_text(&database, &emulator.endpoint(), TRANSFER);
    std::fs::write(&file, text.replace("[database]", "[database]\npool_size = 9")).unwrap();
    let before = deadlocks(&database);
    let mut processes: Vec<Process> = (0..PROCESSES)
        .map(|_| {
            let mut command = hapax();
            command.args(["run", "--config"]).arg(&file);
            Process::start(command)
        })
        .collect();
    until_settled(&emulator, "orders", &database).await;
    for process in &mut processes {
        process.signal("-TERM");
        assert_eq!(process.ended().await, Some(0), "{}", process.output());
    }
    for (account, total) in &totals {
        assert_eq!(database.balance(*account), *total, "account {account}");
    }
    assert_eq!(database.processed(), EVENTS as i64);
    assert_eq!(database.held(), Vec::<String>::new());
    let count = deadlocks(&database) - before;
    println!("{kind:?}: {} deliveries, {count} deadlocks retried", bodies.len());
}

/// The first process claims the event and updates the account but never commits, as if its host
/// were suspended or disconnected.
async fn a_stalled_process_does_not_block_others(kind: Kind) {
    if kind == Kind::Sqlite {
        return;
    }
    let database = Database::new(kind).with_accounts(1);
    let emulator = emulator(&["orders:visibility_timeout=3"]);
    let file = database.folder.path().join("hapax.toml");
    std::fs::write(&file, config_text(&database, &emulator.endpoint(), POINTS_APPLIER)).unwrap();
    let start = |arguments: &[&str]| {
        let mut command = hapax();
        command.args(arguments).arg("--config").arg(&file);
        Process::start(command)
    };
    send_all(&client(&emulator.endpoint()), "orders", &[points("evt-1", 1, 1)]).await;
    let first = start(&["drill-worker", "--halt-at", "before-commit"]);
    first.until_says("reached").await;
    let _second = start(&["run"]);
    until_settled(&emulator, "orders", &database).await;
    assert_eq!((database.balance(1), database.processed()), (1, 1));
}
