//! Purging claims never lets an event be applied twice.

use crate::common;
use std::sync::Arc;
use std::time::Instant;

use crate::common::{
    DEADLINE, Database, Kind, POINTS_APPLIER, Recorder, TestService, client, config_text, emulator,
    hapax, number_series, parse_config, run, send_all, try_config, until_empty,
};
use chrono::{DateTime, TimeDelta, Utc};
use hapax::config::Config;
use hapax::emulator::Emulator;
use hapax::internals::actors::Purge;
use hapax::internals::store::event_type_number;

crate::on_each_database!(
    purged_events_are_held_and_retained_events_are_duplicates,
    replays_during_a_purge_change_nothing,
    a_resend_with_a_new_event_time_is_a_conflict,
    a_clock_jump_purges_nothing,
    the_horizon_survives_removing_or_extending_retention,
    the_event_time_source_can_change_until_it_is_used,
    too_short_or_incomplete_retention_settings_are_refused,
    many_claims_are_purged_while_events_are_applied,
);

/// A retention period of one day, with no allowance for producer retries or held messages.
const RETENTION: &str = r#"
        [[retention]]
        event_type = "points.awarded"
        keep = "1 day"
        event_time = "occurred_at"
        producer_retries = "0s"
        max_held = "0s"
"#;

struct Fixture {
    database: Database,
    emulator: Emulator,
    recorder: Recorder,
}

impl Fixture {
    fn new(kind: Kind) -> Self {
        let database = Database::new(kind).with_accounts(2);
        Self { database, emulator: emulator(&["orders"]), recorder: Recorder::default() }
    }

    fn text(&self, retention: &str) -> String {
        let more = format!("rewind = \"0s\"\nmax_unacked = \"60s\"\n{POINTS_APPLIER}{retention}");
        config_text(&self.database, &self.emulator.endpoint(), &more)
    }

    fn config(&self) -> Config {
        parse_config(&self.text(RETENTION))
    }

    /// Sends `bodies` and runs a service until the queue is empty.
    async fn deliver(&self, bodies: &[String]) {
        let service = TestService::new(self.config()).observe(self.recorder.observer());
        let running = service.start().await.unwrap();
        send_all(&client(&self.emulator.endpoint()), "orders", bodies).await;
        until_empty(&self.emulator, "orders").await;
        running.drain().await;
    }

    fn purge(&self) -> Arc<Purge> {
        Arc::new(Purge::new(&self.config(), self.database.store()))
    }

    async fn purge_now(&self) -> usize {
        let purge = self.purge();
        purge.run(&purge.retention[0]).await.unwrap().claims
    }
}

fn hours_ago(hours: i64) -> DateTime<Utc> {
    Utc::now() - TimeDelta::hours(hours)
}

fn event(id: &str, occurred_at: DateTime<Utc>) -> String {
    format!(
        r#"{{"event_id":"{id}","event_type":"points.awarded","occurred_at":"{}","payload":{{"account_id":1,"points":1}}}}"#,
        occurred_at.to_rfc3339()
    )
}

/// Enough current events to let the horizon advance. They credit account 2.
fn current_events() -> Vec<String> {
    let current = |n| event(&format!("witness-{n}"), Utc::now());
    (0..=100).map(current).map(|body| body.replace("account_id\":1", "account_id\":2")).collect()
}

async fn purged_events_are_held_and_retained_events_are_duplicates(kind: Kind) {
    let fixture = Fixture::new(kind);
    let old = event("old", hours_ago(72));
    let recent = event("recent", hours_ago(2));
    let old_conflict = old.replace("\"points\":1", "\"points\":2");
    let disputed = event("disputed", hours_ago(73));
    let disputed_conflict = disputed.replace("\"points\":1", "\"points\":2");
    // The service's own purge deletes nothing until there are recent events.
    fixture.deliver(&[old.clone(), disputed.clone()]).await;
    fixture.deliver(&[disputed_conflict]).await;
    fixture.deliver(std::slice::from_ref(&recent)).await;
    assert_eq!(fixture.database.balance(1), 3);
    fixture.deliver(&current_events()).await;
    fixture.purge_now().await;
    assert_eq!(fixture.database.processed(), 102, "recent claims must be retained");
    fixture.deliver(std::slice::from_ref(&old)).await;
    fixture.deliver(&[old_conflict, recent, disputed]).await;
    assert_eq!(fixture.database.balance(1), 3);
    let past_horizon = ["past_horizon"; 3].as_slice();
    assert_eq!(fixture.database.held(), [&["conflict"], past_horizon].concat());
    let details = fixture.database.texts(
        "SELECT detail AS value FROM held_message WHERE reason = 'past_horizon' ORDER BY id",
    );
    assert!(details[0].starts_with("older than the deduplication horizon"), "{details:?}");

    let file = fixture.database.folder.path().join("hapax.toml");
    std::fs::write(&file, fixture.text(RETENTION)).unwrap();
    let id = "SELECT min(id) FROM held_message WHERE reason = 'past_horizon'";
    let id = fixture.database.number(id).to_string();
    let mut command = hapax();
    let (code, output, _) = run(command.args(["held", "retry", &id, "--config"]).arg(&file));
    assert!(code == 1 && output.contains("past_horizon"), "{output}");
    assert_eq!(fixture.database.balance(1), 3);
    let mut command = hapax();
    command.args(["held", "retry", &id, "--not-applied", "--config"]).arg(&file);
    assert_eq!(run(&mut command).0, 0);
    assert_eq!(fixture.database.balance(1), 4, "--not-applied overrides the horizon");

    // --not-applied works once per event. Other copies are compared with the new claim, even after
    // a purge.
    let all = ["held", "retry", "--all", "--not-applied", "--config"];
    let (code, output, _) = run(hapax().args(all).arg(&file));
    assert!(code == 1 && output.contains("conflict"), "{output}");
    // Two copies have different points, and either may be retried first.
    let balance = fixture.database.balance(1);
    assert!([5, 6].contains(&balance), "{balance}");
    assert_eq!(fixture.database.held(), ["conflict"; 2]);
    fixture.purge_now().await;
    fixture.deliver(&[old]).await;
    assert_eq!(fixture.database.balance(1), balance);
}

/// A claim may look fresh because its old row was purged a moment ago.
async fn replays_during_a_purge_change_nothing(kind: Kind) {
    const EVENTS: i64 = 600;
    let fixture = Fixture::new(kind);
    let mut bodies: Vec<String> =
        (0..EVENTS).map(|n| event(&format!("old-{n}"), hours_ago(72))).collect();
    fixture.deliver(&bodies).await;
    fixture.deliver(&current_events()).await;
    let balance = fixture.database.balance(1);
    // The previous service may already have purged the claims. The replay must be safe either way.
    let purge = fixture.purge();
    let purging = actix::spawn(async move {
        for _ in 0..20 {
            purge.run(&purge.retention[0]).await.unwrap();
        }
    });
    bodies.extend(bodies.clone());
    fixture.deliver(&bodies).await;
    purging.await.unwrap();
    fixture.purge_now().await;
    assert_eq!(fixture.database.balance(1), balance, "nothing was applied twice");
    fixture.deliver(&bodies[..100]).await;
    assert_eq!(fixture.database.balance(1), balance);
}

async fn a_resend_with_a_new_event_time_is_a_conflict(kind: Kind) {
    let fixture = Fixture::new(kind);
    fixture.deliver(&[event("evt-1", hours_ago(2))]).await;
    fixture.deliver(&[event("evt-1", hours_ago(1))]).await;
    assert_eq!(
        (fixture.database.balance(1), fixture.database.held()),
        (1, vec!["conflict".into()])
    );
    let future = event("evt-2", Utc::now() + TimeDelta::hours(1));
    let undated = common::points("evt-3", 1, 1);
    fixture.deliver(&[future, undated]).await;
    assert_eq!(fixture.database.held(), ["conflict", "rejected"]);
    assert_eq!(fixture.database.balance(1), 2, "a future event must be applied");
}

/// The horizon follows event times. Year-old events simulate a clock that jumped a year ahead.
async fn a_clock_jump_purges_nothing(kind: Kind) {
    let fixture = Fixture::new(kind);
    let a_year_ago = 365 * 24;
    let bodies: Vec<String> =
        (0..120).map(|n| event(&format!("evt-{n}"), hours_ago(a_year_ago + n))).collect();
    fixture.deliver(&bodies).await;
    assert_eq!(fixture.purge_now().await, 0);
    fixture.deliver(&bodies).await;
    assert_eq!((fixture.database.balance(1), fixture.database.held().len()), (120, 0));
    assert_eq!(fixture.recorder.count("duplicate"), 120);
}

async fn the_horizon_survives_removing_or_extending_retention(kind: Kind) {
    let fixture = Fixture::new(kind);
    let old = event("evt-1", hours_ago(48));
    fixture.deliver(std::slice::from_ref(&old)).await;
    fixture.deliver(&current_events()).await;
    fixture.purge_now().await;
    let horizon = "SELECT horizon AS value FROM processed_event_type WHERE horizon IS NOT NULL";
    let horizon = || fixture.database.texts(horizon);
    let before = horizon();
    assert_eq!(before.len(), 1);
    for retention in ["".to_owned(), RETENTION.replace("1 day", "30 days")] {
        let config = parse_config(&fixture.text(&retention));
        let running = TestService::new(config).start().await.unwrap();
        let bodies = [old.clone()];
        send_all(&client(&fixture.emulator.endpoint()), "orders", &bodies).await;
        until_empty(&fixture.emulator, "orders").await;
        running.drain().await;
        assert_eq!(horizon(), before, "the horizon must not move back");
        assert_eq!(fixture.database.balance(1), 1);
        assert_eq!(fixture.database.held(), ["past_horizon"]);
    }
}

/// `check` stores nothing, and `event_time` can change until a claim has been written with it.
async fn the_event_time_source_can_change_until_it_is_used(kind: Kind) {
    let fixture = Fixture::new(kind);
    let file = fixture.database.folder.path().join("hapax.toml");
    let check = |retention: &str| {
        std::fs::write(&file, fixture.text(retention)).unwrap();
        run(hapax().arg("check").arg("--config").arg(&file)).2
    };
    let source = || {
        fixture.database.texts("SELECT coalesce(event_time, '') AS value FROM processed_event_type")
    };
    let start = async |retention: &str| {
        let service = TestService::new(parse_config(&fixture.text(retention)));
        let started = service.start().await;
        if let Ok(running) = started {
            running.drain().await;
            return true;
        }
        false
    };
    let wrong = RETENTION.replace("\"occurred_at\"", "\"uuidv7\"");
    assert!(start("").await);
    check(&wrong);
    assert_eq!(source(), [""]);
    assert!(start(&wrong).await);
    assert_eq!(source(), ["uuidv7"]);
    assert!(start(RETENTION).await);
    assert_eq!(source(), ["occurred_at"]);
    fixture.deliver(&[event("evt-1", hours_ago(1))]).await;
    assert!(!start(&wrong).await);
    let output = check(&wrong);
    assert!(output.contains("restore event_time = occurred_at"), "{output}");
}

async fn too_short_or_incomplete_retention_settings_are_refused(kind: Kind) {
    let fixture = Fixture::new(kind);
    for (retention, expected) in [
        (RETENTION.replace("max_held = \"0s\"", ""), "30.00 (max_held)"),
        (RETENTION.replace("retries = \"0s\"", "retries = \"7 days\""), "7.00 (producer_retries)"),
        (RETENTION.replace("producer_retries = \"0s\"", ""), "missing field `producer_retries`"),
        (
            RETENTION.replace("\"occurred_at\"", "{ snowflake = {} }"),
            "missing field `epoch_millis`",
        ),
    ] {
        let text = fixture.text(&retention);
        let error = try_config(&text).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

/// The number of claims to purge. Set `TEST_RETENTION_CLAIMS` higher for meaningful timings.
const CLAIMS: i64 = 20_000;

/// Old claims, as if that many events had been applied ten days ago, a millisecond apart.
fn insert_old_claims(database: &Database, claims: i64) {
    let number = event_type_number("points-service", "points.awarded");
    let columns = "event_key, digest, event_type, message_id, processed_at, event_time";
    let base = Utc::now() - TimeDelta::days(10);
    let (text, micros) = (base.format("%F %T"), base.timestamp_micros());
    database.batch(&match database.kind {
        Kind::Sqlite => format!(
            "INSERT INTO processed_event ({columns})
             WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {claims})
             SELECT randomblob(16), zeroblob(16), {number}, 'Msg', {micros}, {micros} + i * 1000 FROM n"
        ),
        Kind::Postgres => format!(
            "INSERT INTO processed_event ({columns})
             SELECT md5(i::text)::uuid, md5('')::uuid, {number}, 'Msg', '{text}',
                    timestamp '{text}' + i * interval '1 millisecond'
             FROM generate_series(1, {claims}) AS i"
        ),
        Kind::Mysql => format!(
            "INSERT INTO processed_event ({columns})
             SELECT UNHEX(LEFT(SHA2(i, 256), 32)), REPEAT(CHAR(0), 16), {number}, 'Msg', '{text}',
                    '{text}' + INTERVAL i * 1000 MICROSECOND FROM {};
             INSERT INTO processed_event_time
             SELECT event_type, event_time, event_key FROM processed_event
             WHERE event_time < '{text}' + INTERVAL 1 DAY",
            number_series(claims),
        ),
    });
}

/// Starts a service and times it on new events. Returns the seconds and the running service.
async fn time_events(
    fixture: &Fixture,
    config: Config,
    name: &str,
    events: i64,
) -> (f64, hapax::RunningService) {
    let bodies: Vec<String> =
        (0..events).map(|n| event(&format!("{name}-{n}"), Utc::now())).collect();
    send_all(&client(&fixture.emulator.endpoint()), "orders", &bodies).await;
    let service = TestService::new(config).observe(fixture.recorder.observer());
    let start = Instant::now();
    let running = service.start().await.unwrap();
    until_empty(&fixture.emulator, "orders").await;
    (start.elapsed().as_secs_f64(), running)
}

async fn many_claims_are_purged_while_events_are_applied(kind: Kind) {
    let given = std::env::var("TEST_RETENTION_CLAIMS").ok();
    let claims = given.as_ref().map_or(CLAIMS, |text| text.parse().unwrap());
    let events = if given.is_some() { 20_000 } else { 500 };
    let fixture = Fixture::new(kind);
    let mut without_retention = fixture.config();
    without_retention.retention.clear();
    fixture.deliver(&current_events()).await;
    insert_old_claims(&fixture.database, claims);
    let (alone, running) = time_events(&fixture, without_retention, "alone", events).await;
    running.drain().await;
    let start = Instant::now();
    let (during_purge, running) = time_events(&fixture, fixture.config(), "beside", events).await;
    while fixture.recorder.count("purged") == 0 {
        assert!(start.elapsed() < DEADLINE * 60, "the purge did not finish");
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    let seconds = start.elapsed().as_secs_f64();
    running.drain().await;
    println!(
        "{kind:?}: {claims} claims deleted in {seconds:.1} s, {:.0} a second; {events} events took \
         {alone:.2} s alone and {during_purge:.2} s beside the purge, {:.2} times as long",
        claims as f64 / seconds,
        during_purge / alone
    );
    assert_eq!(fixture.database.processed(), 101 + 2 * events);
    assert_eq!(fixture.database.balance(1), 2 * events);
    // `beside-0` is a conflict because its event time differs from that of the first copy.
    fixture.deliver(&[event("old-1", hours_ago(240)), event("beside-0", Utc::now())]).await;
    assert_eq!(fixture.database.balance(1), 2 * events);
    let mut held = fixture.database.held();
    held.sort();
    assert_eq!(held, ["conflict", "past_horizon"]);
}
