//! What is forgotten is what is refused.

use crate::common;
use std::sync::Arc;
use std::time::Instant;

use crate::common::{
    DEADLINE, Database, Diary, Kind, POINTS_APPLIER, Prepared, client, config_text, emulator,
    hapax, number_series, parse_config, run, send_all, try_config, until_empty,
};
use chrono::{DateTime, TimeDelta, Utc};
use hapax::actors::Purge;
use hapax::config::Config;
use hapax::emulator::Emulator;
use hapax::store::event_type_number;

crate::on_each_database!(
    what_was_forgotten_is_refused_and_what_is_remembered_is_a_duplicate,
    replays_during_a_purge_change_nothing,
    a_producer_that_stamps_its_retries_anew_is_found_out,
    a_clock_that_jumps_ahead_forgets_nothing,
    a_horizon_stays_in_force_when_the_configuration_forgets_it,
    a_source_of_time_can_be_corrected_until_it_was_used,
    a_retention_shorter_than_the_way_back_is_refused_with_the_sum,
    many_claims_are_purged_while_events_are_applied,
);

/// Kept for a day, and no event can come back for longer.
const RETENTION: &str = r#"
        [[retention]]
        event_type = "points.awarded"
        keep = "1 day"
        event_time = "occurred_at"
        producer_retries = "0s"
        max_held = "0s"
"#;

struct Setting {
    database: Database,
    emulator: Emulator,
    diary: Diary,
}

impl Setting {
    fn new(kind: Kind) -> Self {
        let database = Database::new(kind).with_accounts(2);
        Self { database, emulator: emulator(&["orders"]), diary: Diary::default() }
    }

    fn text(&self, retention: &str) -> String {
        let more = format!("rewind = \"0s\"\nmax_unacked = \"60s\"\n{POINTS_APPLIER}{retention}");
        config_text(&self.database, &self.emulator.endpoint(), &more)
    }

    fn config(&self) -> Config {
        parse_config(&self.text(RETENTION))
    }

    /// Lets a service take what is in the queue and what comes with `bodies`.
    async fn deliver(&self, bodies: &[String]) {
        let service = Prepared::new(self.config()).observe(self.diary.observer());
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

/// Enough events of now for the horizon to believe that time has passed; another account's.
fn witnesses() -> Vec<String> {
    let witness = |n| event(&format!("witness-{n}"), Utc::now());
    (0..=100).map(witness).map(|body| body.replace("account_id\":1", "account_id\":2")).collect()
}

async fn what_was_forgotten_is_refused_and_what_is_remembered_is_a_duplicate(kind: Kind) {
    let setting = Setting::new(kind);
    let old = event("old", hours_ago(72));
    let recent = event("recent", hours_ago(2));
    let old_conflict = old.replace("\"points\":1", "\"points\":2");
    let disputed = event("disputed", hours_ago(73));
    let disputed_conflict = disputed.replace("\"points\":1", "\"points\":2");
    // Beside the service, whose own purge finds nothing to do before there is a recent event.
    setting.deliver(&[old.clone(), disputed.clone()]).await;
    setting.deliver(&[disputed_conflict]).await;
    setting.deliver(std::slice::from_ref(&recent)).await;
    assert_eq!(setting.database.balance(1), 3);
    setting.deliver(&witnesses()).await;
    setting.purge_now().await;
    assert_eq!(setting.database.processed(), 102, "what is recent is remembered");
    setting.deliver(std::slice::from_ref(&old)).await;
    setting.deliver(&[old_conflict, recent, disputed]).await;
    assert_eq!(setting.database.balance(1), 3);
    let past_horizon = ["past_horizon"; 3].as_slice();
    assert_eq!(setting.database.held(), [&["conflict"], past_horizon].concat());
    let details = setting.database.texts(
        "SELECT detail AS value FROM held_message WHERE reason = 'past_horizon' ORDER BY id",
    );
    assert!(details[0].starts_with("older than the de-duplication horizon"), "{details:?}");

    let file = setting.database.folder.path().join("hapax.toml");
    std::fs::write(&file, setting.text(RETENTION)).unwrap();
    let id = "SELECT min(id) FROM held_message WHERE reason = 'past_horizon'";
    let id = setting.database.number(id).to_string();
    let mut command = hapax();
    let (code, output, _) = run(command.args(["held", "retry", &id, "--config"]).arg(&file));
    assert!(code == 1 && output.contains("past_horizon"), "{output}");
    assert_eq!(setting.database.balance(1), 3);
    let mut command = hapax();
    command.args(["held", "retry", &id, "--not-applied", "--config"]).arg(&file);
    assert_eq!(run(&mut command).0, 0);
    assert_eq!(setting.database.balance(1), 4, "a person took the responsibility");

    // For each event once: its other copies are compared with what was applied, also after a purge.
    let all = ["held", "retry", "--all", "--not-applied", "--config"];
    let (code, output, _) = run(hapax().args(all).arg(&file));
    assert!(code == 1 && output.contains("conflict"), "{output}");
    // Two copies differ in their points, and whichever was tried first counts.
    let balance = setting.database.balance(1);
    assert!([5, 6].contains(&balance), "{balance}");
    assert_eq!(setting.database.held(), ["conflict"; 2]);
    setting.purge_now().await;
    setting.deliver(&[old]).await;
    assert_eq!(setting.database.balance(1), balance);
}

/// A claim may look fresh because its old row was purged a moment ago.
async fn replays_during_a_purge_change_nothing(kind: Kind) {
    const EVENTS: i64 = 600;
    let setting = Setting::new(kind);
    let mut bodies: Vec<String> =
        (0..EVENTS).map(|n| event(&format!("old-{n}"), hours_ago(72))).collect();
    setting.deliver(&bodies).await;
    setting.deliver(&witnesses()).await;
    let balance = setting.database.balance(1);
    // The service that started last may have purged already: the events came again to be seen.
    let purge = setting.purge();
    let purging = actix::spawn(async move {
        for _ in 0..20 {
            purge.run(&purge.retention[0]).await.unwrap();
        }
    });
    bodies.extend(bodies.clone());
    setting.deliver(&bodies).await;
    purging.await.unwrap();
    setting.purge_now().await;
    assert_eq!(setting.database.balance(1), balance, "nothing was applied twice");
    setting.deliver(&bodies[..100]).await;
    assert_eq!(setting.database.balance(1), balance);
}

async fn a_producer_that_stamps_its_retries_anew_is_found_out(kind: Kind) {
    let setting = Setting::new(kind);
    setting.deliver(&[event("evt-1", hours_ago(2))]).await;
    setting.deliver(&[event("evt-1", hours_ago(1))]).await;
    assert_eq!(
        (setting.database.balance(1), setting.database.held()),
        (1, vec!["conflict".into()])
    );
    let future = event("evt-2", Utc::now() + TimeDelta::hours(1));
    let timeless = common::points("evt-3", 1, 1);
    setting.deliver(&[future, timeless]).await;
    assert_eq!(setting.database.held(), ["conflict", "rejected"]);
    assert_eq!(setting.database.balance(1), 2, "a clock that is ahead is no reason to wait");
}

/// What the events say matters, not the clock: as if the clock had jumped a year ahead.
async fn a_clock_that_jumps_ahead_forgets_nothing(kind: Kind) {
    let setting = Setting::new(kind);
    let a_year_ago = 365 * 24;
    let bodies: Vec<String> =
        (0..120).map(|n| event(&format!("evt-{n}"), hours_ago(a_year_ago + n))).collect();
    setting.deliver(&bodies).await;
    assert_eq!(setting.purge_now().await, 0);
    setting.deliver(&bodies).await;
    assert_eq!((setting.database.balance(1), setting.database.held().len()), (120, 0));
    assert_eq!(setting.diary.count("duplicate"), 120);
}

async fn a_horizon_stays_in_force_when_the_configuration_forgets_it(kind: Kind) {
    let setting = Setting::new(kind);
    let old = event("evt-1", hours_ago(48));
    setting.deliver(std::slice::from_ref(&old)).await;
    setting.deliver(&witnesses()).await;
    setting.purge_now().await;
    let horizon = "SELECT horizon AS value FROM processed_event_type WHERE horizon IS NOT NULL";
    let horizon = || setting.database.texts(horizon);
    let before = horizon();
    assert_eq!(before.len(), 1);
    for retention in ["".to_owned(), RETENTION.replace("1 day", "30 days")] {
        let config = parse_config(&setting.text(&retention));
        let running = Prepared::new(config).start().await.unwrap();
        let bodies = [old.clone()];
        send_all(&client(&setting.emulator.endpoint()), "orders", &bodies).await;
        until_empty(&setting.emulator, "orders").await;
        running.drain().await;
        assert_eq!(horizon(), before, "it never goes back");
        assert_eq!(setting.database.balance(1), 1);
        assert_eq!(setting.database.held(), ["past_horizon"]);
    }
}

/// Who asks changes nothing, and a wrong word can be taken back until claims were dated by it.
async fn a_source_of_time_can_be_corrected_until_it_was_used(kind: Kind) {
    let setting = Setting::new(kind);
    let file = setting.database.folder.path().join("hapax.toml");
    let check = |retention: &str| {
        std::fs::write(&file, setting.text(retention)).unwrap();
        run(hapax().arg("check").arg("--config").arg(&file)).2
    };
    let source = || {
        setting.database.texts("SELECT coalesce(event_time, '') AS value FROM processed_event_type")
    };
    let start = async |retention: &str| {
        let service = Prepared::new(parse_config(&setting.text(retention)));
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
    setting.deliver(&[event("evt-1", hours_ago(1))]).await;
    assert!(!start(&wrong).await);
    let said = check(&wrong);
    assert!(said.contains("give it event_time = occurred_at again"), "{said}");
}

async fn a_retention_shorter_than_the_way_back_is_refused_with_the_sum(kind: Kind) {
    let setting = Setting::new(kind);
    for (retention, expected) in [
        (RETENTION.replace("max_held = \"0s\"", ""), "30.00 (max_held)"),
        (RETENTION.replace("retries = \"0s\"", "retries = \"7 days\""), "7.00 (producer_retries)"),
        (RETENTION.replace("producer_retries = \"0s\"", ""), "missing field `producer_retries`"),
        (
            RETENTION.replace("\"occurred_at\"", "{ snowflake = {} }"),
            "missing field `epoch_millis`",
        ),
    ] {
        let text = setting.text(&retention);
        let error = try_config(&text).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

/// Claims to be purged; `TEST_RETENTION_CLAIMS` says otherwise, and then speeds are worth reading.
const CLAIMS: i64 = 20_000;

/// Old claims, as if that many events had been applied ten days ago, a millisecond apart.
fn fill(database: &Database, claims: i64) {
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

/// Seconds to apply new events, by a service of this configuration that goes on running.
async fn seconds_for(
    setting: &Setting,
    config: Config,
    name: &str,
    events: i64,
) -> (f64, hapax::RunningService) {
    let bodies: Vec<String> =
        (0..events).map(|n| event(&format!("{name}-{n}"), Utc::now())).collect();
    send_all(&client(&setting.emulator.endpoint()), "orders", &bodies).await;
    let service = Prepared::new(config).observe(setting.diary.observer());
    let start = Instant::now();
    let running = service.start().await.unwrap();
    until_empty(&setting.emulator, "orders").await;
    (start.elapsed().as_secs_f64(), running)
}

async fn many_claims_are_purged_while_events_are_applied(kind: Kind) {
    let given = std::env::var("TEST_RETENTION_CLAIMS").ok();
    let claims = given.as_ref().map_or(CLAIMS, |text| text.parse().unwrap());
    let events = if given.is_some() { 20_000 } else { 500 };
    let setting = Setting::new(kind);
    let mut without_retention = setting.config();
    without_retention.retention.clear();
    setting.deliver(&witnesses()).await;
    fill(&setting.database, claims);
    let (alone, running) = seconds_for(&setting, without_retention, "alone", events).await;
    running.drain().await;
    let start = Instant::now();
    let (beside, running) = seconds_for(&setting, setting.config(), "beside", events).await;
    while setting.diary.count("purged") == 0 {
        assert!(start.elapsed() < DEADLINE * 60, "the purge does not end");
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    let seconds = start.elapsed().as_secs_f64();
    running.drain().await;
    println!(
        "{kind:?}: {claims} claims deleted in {seconds:.1} s, {:.0} a second; {events} events took \
         {alone:.2} s alone and {beside:.2} s beside the purge, {:.2} times as long",
        claims as f64 / seconds,
        beside / alone
    );
    assert_eq!(setting.database.processed(), 101 + 2 * events);
    assert_eq!(setting.database.balance(1), 2 * events);
    // The first came at another time than it comes at now.
    setting.deliver(&[event("old-1", hours_ago(240)), event("beside-0", Utc::now())]).await;
    assert_eq!(setting.database.balance(1), 2 * events);
    let mut held = setting.database.held();
    held.sort();
    assert_eq!(held, ["conflict", "past_horizon"]);
}
