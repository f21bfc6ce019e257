//! A queue that drops what stays undeleted for too long, and a database that cannot be used meanwhile.

use std::time::{Duration, Instant};

use crate::common::{
    Database, Diary, Kind, POINTS_APPLIER, Prepared, client, config_text, emulator, eventually,
    left_in, parse_config, points, send_all,
};
crate::on_each_database!(what_the_queue_would_drop_is_moved_to_safety_and_applied_afterwards);

/// The shortest that CMQ knows.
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

/// The table is missing, which is nobody's event: everything waits, and is rescued in time.
async fn what_the_queue_would_drop_is_moved_to_safety_and_applied_afterwards(kind: Kind) {
    let database = Database::new(kind);
    let emulator = emulator(&[&queue()]);
    let diary = Diary::default();
    let config = config(&database, &emulator.endpoint(), POINTS_APPLIER);
    let service = Prepared::new(config).observe(diary.observer());
    let running = service.start().await.unwrap();
    let start = Instant::now();
    send_all(&client(&emulator.endpoint()), "orders", &bodies()).await;
    eventually("all are held", || database.held().len() as i64 == EVENTS).await;
    let seconds = start.elapsed().as_secs_f32();
    assert!(start.elapsed() < Duration::from_secs(MAX_UNACKED_SECONDS), "{seconds} s");
    let deleted = || diary.count("deleted") == EVENTS as usize;
    eventually("all are deleted, and none was dropped by the queue", deleted).await;
    assert_eq!(left_in(&emulator, "orders"), 0);
    let database = database.with_accounts(10);
    eventually("all are applied", || database.processed() == EVENTS).await;
    running.drain().await;
    assert_eq!(database.number("SELECT sum(balance) FROM account"), EVENTS);
    assert_eq!(database.held(), Vec::<String>::new());
    println!("{kind:?}: {EVENTS} events were safe {seconds} s after they were sent");
}
