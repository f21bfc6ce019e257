//! Messages that cannot be applied are held before the queue expires them.

use std::time::{Duration, Instant};

use crate::common::{
    Database, Kind, POINTS_APPLIER, Recorder, TestService, client, config_text, emulator,
    eventually, left_in, parse_config, points, send_all,
};
crate::on_each_database!(messages_are_held_before_they_expire_and_applied_later);

/// The minimum that CMQ allows.
const MAX_UNACKED_SECONDS: u64 = 30;
const EVENTS: i64 = 100;

fn queue() -> String {
    format!("orders:visibility_timeout=10,max_unacked={MAX_UNACKED_SECONDS}")
}

fn config(database: &Database, endpoint: &str, applier: &str) -> hapax::config::Config {
    let more = format!("max_unacked = \"{MAX_UNACKED_SECONDS}s\"\n{applier}");
    let mut config = parse_config(&config_text(database, endpoint, &more));
    config.held.first_pause = Duration::from_secs(1);
    config.held.longest_pause = Duration::from_secs(5);
    config
}

fn bodies() -> Vec<String> {
    (0..EVENTS).map(|n| points(&format!("evt-{n}"), 1 + n % 10, 1)).collect()
}

/// The account table is missing at first, so no event can be applied.
async fn messages_are_held_before_they_expire_and_applied_later(kind: Kind) {
    let database = Database::new(kind);
    let emulator = emulator(&[&queue()]);
    let recorder = Recorder::default();
    let config = config(&database, &emulator.endpoint(), POINTS_APPLIER);
    let service = TestService::new(config).observe(recorder.observer());
    let running = service.start().await.unwrap();
    let start = Instant::now();
    send_all(&client(&emulator.endpoint()), "orders", &bodies()).await;
    eventually("all messages are held", || database.held().len() as i64 == EVENTS).await;
    let seconds = start.elapsed().as_secs_f32();
    assert!(start.elapsed() < Duration::from_secs(MAX_UNACKED_SECONDS), "{seconds} s");
    let deleted = || recorder.count("deleted") == EVENTS as usize;
    eventually("all messages are deleted before they expire", deleted).await;
    assert_eq!(left_in(&emulator, "orders"), 0);
    let database = database.with_accounts(10);
    eventually("all events are applied", || database.processed() == EVENTS).await;
    running.drain().await;
    assert_eq!(database.number("SELECT sum(balance) FROM account"), EVENTS);
    assert_eq!(database.held(), Vec::<String>::new());
    println!("{kind:?}: {EVENTS} events were safe {seconds} s after they were sent");
}
