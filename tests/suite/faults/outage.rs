//! Database outages and restarts under load.

use std::time::{Duration, Instant};

use crate::common::{
    Database, Kind, POINTS_APPLIER, PrivateServer, Process, block_on, client, config_text,
    emulator, eventually, hapax, points, send_all, until_empty, until_settled,
};

const OUTAGE: Duration = Duration::from_secs(15);
/// The memory growth allowed during the outage.
const MAX_GROWTH_KIB: u64 = 16 << 10;

#[test]
fn an_outage_causes_no_memory_growth_actor_restart_or_loss() {
    let server = PrivateServer::start_new(Kind::Postgres);
    block_on(async {
        let database = Database::on(&server).with_accounts(10);
        let emulator = emulator(&["orders:visibility_timeout=5"]);
        let more = format!("[admin]\nlisten = \"127.0.0.1:0\"\n{POINTS_APPLIER}");
        let file = database.folder.path().join("hapax.toml");
        std::fs::write(&file, config_text(&database, &emulator.endpoint(), &more)).unwrap();
        let client = client(&emulator.endpoint());
        let mut sent = 0;
        let mut send = async |count: i64| {
            let bodies: Vec<String> =
                (sent..sent + count).map(|n| points(&format!("evt-{n}"), 1 + n % 10, 1)).collect();
            sent += count;
            send_all(&client, "orders", &bodies).await;
            sent
        };
        send(4_000).await;
        let mut command = hapax();
        command.args(["run", "--config"]).arg(&file);
        let mut process = Process::start(command);
        until_empty(&emulator, "orders").await;
        send(2_000).await;
        let before = process.resident_kib();
        server.stop();
        let (start, mut peak) = (Instant::now(), 0);
        while start.elapsed() < OUTAGE {
            send(100).await;
            peak = peak.max(process.resident_kib());
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        process.until_says("database unavailable").await;
        server.start();
        let sent = send(100).await;
        until_settled(&emulator, "orders", &database).await;
        println!("memory before {before} KiB, at most {peak} KiB during {OUTAGE:?}");
        assert!(peak < before + MAX_GROWTH_KIB, "{before} KiB grew to {peak} KiB");
        let output = process.output();
        assert!(output.contains("database available again"), "{output}");
        assert!(!output.contains("actor exited"), "{output}");
        process.signal("-TERM");
        assert_eq!(process.ended().await, Some(0));
        let total = database.number("SELECT sum(balance) FROM account");
        assert_eq!((total, database.processed()), (sent, sent));
        assert_eq!(database.held(), Vec::<String>::new());
    });
}

const RESTARTS: usize = 4;

async fn events_are_applied_once_across_restarts(kind: Kind) {
    let server = PrivateServer::start_new(kind);
    let database = Database::on(&server).with_accounts(10);
    let emulator = emulator(&["orders:visibility_timeout=20"]);
    let file = database.folder.path().join("hapax.toml");
    std::fs::write(&file, config_text(&database, &emulator.endpoint(), POINTS_APPLIER)).unwrap();
    let client = client(&emulator.endpoint());
    let mut command = hapax();
    command.args(["run", "--config"]).arg(&file);
    let mut process = Process::start(command);
    process.until_says("started").await;
    let mut sent = 0;
    for _ in 0..RESTARTS {
        let before = sent;
        for _ in 0..4 {
            let bodies: Vec<String> =
                (sent..sent + 160).map(|n| points(&format!("evt-{n}"), 1 + n % 10, 1)).collect();
            sent += 160;
            send_all(&client, "orders", &bodies).await;
        }
        // Stop the server when only some of the events are applied.
        eventually("more events are applied", || database.processed() > before).await;
        server.stop();
        server.start();
        eventually("the server responds", || database.try_processed().is_some()).await;
    }
    until_settled(&emulator, "orders", &database).await;
    let output = process.output();
    assert!(!output.contains("actor exited"), "{output}");
    process.signal("-TERM");
    assert_eq!(process.ended().await, Some(0), "the process must survive the restarts");
    let total = database.number("SELECT sum(balance) FROM account");
    println!("{kind:?}: {RESTARTS} restarts, {sent} events");
    assert_eq!((total, database.processed()), (sent, sent));
    assert_eq!(database.held(), Vec::<String>::new());
}

#[test]
fn events_are_applied_once_across_postgres_restarts() {
    block_on(events_are_applied_once_across_restarts(Kind::Postgres));
}

#[test]
fn events_are_applied_once_across_mysql_restarts() {
    block_on(events_are_applied_once_across_restarts(Kind::Mysql));
}
