//! Database connections that are lost at arbitrary moments.

use std::time::{Duration, Instant};

use crate::common::{
    Cut, DEADLINE, Database, Kind, POINTS_APPLIER, Recorder, TcpProxy, TestService, client,
    config_text, emulator, kill_random_session, left_in, parse_config, points, random, send_all,
    store_with, until_settled,
};
use hapax::emulator::Emulator;
use rand::Rng;

crate::on_each_database!(
    events_are_applied_once_despite_killed_connections,
    a_commit_that_never_arrives_is_retried,
    a_lost_commit_response_does_not_apply_events_twice,
);

/// The number of connections to kill, unless `TEST_KILLS` is set.
const KILLS: usize = 150;

fn kills() -> usize {
    std::env::var("TEST_KILLS").map_or(KILLS, |text| text.parse().unwrap())
}

async fn service_at(
    url: &str,
    database: &Database,
    emulator: &Emulator,
    recorder: &Recorder,
) -> hapax::RunningService {
    let text = config_text(database, &emulator.endpoint(), POINTS_APPLIER);
    let mut config = parse_config(&text);
    config.database.url = url.parse().unwrap();
    TestService::new(config).observe(recorder.observer()).start().await.unwrap()
}

async fn events_are_applied_once_despite_killed_connections(kind: Kind) {
    if kind == Kind::Sqlite {
        return;
    }
    let mut random = random();
    let database = Database::new(kind).with_accounts(10);
    let emulator = emulator(&["orders"]);
    let client = client(&emulator.endpoint());
    let recorder = Recorder::default();
    let running = service_at(&database.url, &database, &emulator, &recorder).await;
    let killer = store_with(&database.url, 1);
    let (mut killed, mut sent) = (0, 0);
    let start = Instant::now();
    while killed < kills() {
        assert!(start.elapsed() < DEADLINE * 10, "only {killed} connections were killed");
        if left_in(&emulator, "orders") < 200 {
            let bodies: Vec<String> =
                (sent..sent + 320).map(|n| points(&format!("evt-{n}"), 1 + n % 10, 1)).collect();
            sent += 320;
            send_all(&client, "orders", &bodies).await;
        }
        killed += usize::from(kill_random_session(&killer, kind));
        tokio::time::sleep(Duration::from_micros(random.random_range(0..30_000))).await;
    }
    let seconds = start.elapsed().as_secs_f32();
    until_settled(&emulator, "orders", &database).await;
    running.drain().await;
    let total = database.number("SELECT sum(balance) FROM account");
    let duplicates = recorder.count("duplicate");
    println!("{kind:?}: {killed} kills in {seconds} s, {sent} events, {duplicates} duplicates");
    assert_eq!((total, database.processed()), (sent, sent));
    assert_eq!(database.held(), Vec::<String>::new());
}

/// Applies 200 events while every third commit loses its connection. Returns the number of
/// duplicates detected.
async fn apply_with_interrupted_commits(kind: Kind, cut: Cut) -> usize {
    let database = Database::new(kind).with_accounts(10);
    let emulator = emulator(&["orders"]);
    let recorder = Recorder::default();
    let mut url: url::Url = database.url.parse().unwrap();
    let proxy = TcpProxy::start(url.port().unwrap(), cut, 3);
    url.set_port(Some(proxy.port)).unwrap();
    if kind == Kind::Postgres {
        url.set_query(Some("sslmode=disable"));
    }
    let bodies: Vec<String> =
        (0..200).map(|n| points(&format!("evt-{n}"), 1 + n % 10, 1)).collect();
    send_all(&client(&emulator.endpoint()), "orders", &bodies).await;
    let running = service_at(url.as_str(), &database, &emulator, &recorder).await;
    until_settled(&emulator, "orders", &database).await;
    running.drain().await;
    assert!(proxy.cuts() > 0, "no connection was cut");
    println!("{kind:?}: {} commits were interrupted", proxy.cuts());
    assert_eq!(database.number("SELECT sum(balance) FROM account"), 200);
    assert_eq!((database.processed(), database.held().len()), (200, 0));
    recorder.count("duplicate")
}

async fn a_commit_that_never_arrives_is_retried(kind: Kind) {
    if kind != Kind::Sqlite {
        assert_eq!(apply_with_interrupted_commits(kind, Cut::BeforeCommit).await, 0);
    }
}

async fn a_lost_commit_response_does_not_apply_events_twice(kind: Kind) {
    if kind != Kind::Sqlite {
        assert!(apply_with_interrupted_commits(kind, Cut::AfterCommit).await > 0);
    }
}
