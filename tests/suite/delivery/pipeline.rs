//! The whole pipeline in one process: real client, real emulator, real databases.

use crate::common;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use crate::common::{
    Database, Kind, POINTS_APPLIER, Recorder, TestService, client, config_text, emulator,
    eventually, left_in, parse_config, points, send_all, until_attempted, until_empty,
    until_settled,
};
use base64::prelude::{BASE64_STANDARD, Engine};
use hapax::emulator::Emulator;
use hapax::{Applier, Error, Event, RunningService, Tx};
use serde::Deserialize;

crate::on_each_database!(
    duplicates_conflicts_and_unknown_types_are_distinguished,
    one_bad_event_does_not_fail_its_neighbours,
    copies_of_an_event_in_one_batch_count_once,
    every_hostile_body_is_applied_or_held,
    a_failing_event_is_retried_and_then_held,
    a_panic_fails_only_its_event,
    a_message_is_not_deleted_while_it_cannot_be_held,
    a_failed_event_leaves_no_claim,
    a_trigger_error_fails_only_its_event,
    base64_bodies_and_cloudevents_are_decoded,
    a_slow_event_type_does_not_hold_up_another,
    a_backlog_is_drained_by_concurrent_polls,
    a_new_column_fails_at_most_one_attempt_per_connection,
);

struct Fixture {
    database: Database,
    emulator: Emulator,
    client: hapax::internals::cmq::Client,
    recorder: Recorder,
}

impl Fixture {
    fn new(kind: Kind, queue: &str) -> Self {
        let database = Database::new(kind).with_accounts(3);
        let emulator = emulator(&[queue]);
        let client = client(&emulator.endpoint());
        Self { database, emulator, client, recorder: Recorder::default() }
    }

    fn service(&self, more: &str) -> TestService {
        let config = parse_config(&config_text(&self.database, &self.emulator.endpoint(), more));
        TestService::new(config).observe(self.recorder.observer())
    }

    async fn send(&self, bodies: &[String]) {
        send_all(&self.client, "orders", bodies).await;
    }

    /// Waits until every message has been attempted, then drains the service.
    async fn finish(&self, running: RunningService) {
        until_attempted(&self.emulator, "orders", &self.database).await;
        running.drain().await;
    }
}

async fn duplicates_conflicts_and_unknown_types_are_distinguished(kind: Kind) {
    let fixture = Fixture::new(kind, "orders");
    let reordered = r#"{"payload": {"points": 1e1, "account_id":1}, "event_type":"points.awarded",
                        "event_id":"evt-1"}"#;
    let unknown_type = r#"{"event_id":"evt-2","event_type":"points.burnt","payload":{}}"#;
    fixture.send(&[points("evt-1", 1, 10)]).await;
    let running = fixture.service(POINTS_APPLIER).start().await.unwrap();
    until_empty(&fixture.emulator, "orders").await;
    fixture.send(&[reordered.into(), points("evt-1", 1, 99), unknown_type.into()]).await;
    fixture.finish(running).await;
    assert_eq!((fixture.database.balance(1), fixture.database.processed()), (10, 1));
    let mut held = fixture.database.held();
    held.sort();
    assert_eq!(held, ["conflict", "unknown_type"]);
    assert_eq!(fixture.recorder.count("duplicate evt-1"), 1);
    assert_eq!(fixture.recorder.count("deleted"), 4);
}

async fn one_bad_event_does_not_fail_its_neighbours(kind: Kind) {
    let fixture = Fixture::new(kind, "orders");
    let mut bodies: Vec<String> = (0..15).map(|n| points(&format!("evt-{n}"), 1, 1)).collect();
    bodies.push(points("no-such-account", 77, 1));
    bodies.push(points("no-number", 1, 1).replace("\"points\":1", "\"points\":\"many\""));
    fixture.send(&bodies).await;
    let running = fixture.service(POINTS_APPLIER).start().await.unwrap();
    fixture.finish(running).await;
    assert_eq!((fixture.database.balance(1), fixture.database.processed()), (15, 15));
    let mut held = fixture.database.held();
    held.sort();
    assert_eq!(held, ["failing", "rejected"], "only the missing account is retryable");
    let mut details = fixture.database.texts("SELECT detail AS value FROM held_message");
    details.sort();
    let no_number = "/points of the payload is a string that is not a number";
    assert!(details.iter().any(|detail| detail.starts_with(no_number)), "{details:?}");
    assert!(details.iter().any(|detail| detail == "statement 1 changed 0 rows instead of 1"));
}

async fn copies_of_an_event_in_one_batch_count_once(kind: Kind) {
    let fixture = Fixture::new(kind, "orders");
    let mut bodies = vec![points("evt", 1, 5); 15];
    bodies.push(points("evt", 1, 6));
    fixture.send(&bodies).await;
    let running = fixture.service(POINTS_APPLIER).start().await.unwrap();
    fixture.finish(running).await;
    assert_eq!((fixture.database.balance(1), fixture.database.processed()), (5, 1));
    assert_eq!(fixture.database.held(), ["conflict"]);
    assert_eq!(fixture.recorder.count("duplicate evt"), 14);
}

fn hostile_bodies() -> Vec<String> {
    let ok = |id: &str| points(id, 1, 1);
    let payload = |id: &str, payload: &str| {
        format!(r#"{{"event_id":"{id}","event_type":"points.awarded","payload":{payload}}}"#)
    };
    vec![
        " ".into(),
        "\u{0}".into(),
        "not json".into(),
        "{".into(),
        "null".into(),
        "[]".into(),
        "\u{feff}{}".into(),
        "[".repeat(10_000),
        payload("deep", &("[".repeat(10_000) + &"]".repeat(10_000))),
        ok(&"x".repeat(10_000)),
        ok("number").replace("\"number\"", "42"),
        ok("\\u0000"),
        ok("dup").replace("\"payload\"", "\"payload\":{},\"payload\""),
        ok("dup2").replace("\"points\":1", "\"points\":1,\"points\":2"),
        payload("nul", r#"{"account_id":"\u0000","points":1}"#),
        payload("beyond", r#"{"account_id":1,"points":9223372036854775808}"#),
        payload("huge", r#"{"account_id":1,"points":1e999999999999}"#),
        payload("absurd", r#"{"account_id":1,"points":1e9999999999999999999999}"#),
        payload("array", "[1,2]"),
        payload("injection", r#"{"account_id":"1; DROP TABLE account","points":1}"#),
        payload("surrogate", r#"{"account_id":1,"points":1,"x":"\ud800"}"#),
        payload(
            "large",
            &format!(r#"{{"account_id":1,"points":1,"x":"{}"}}"#, "é".repeat(500_000)),
        ),
        ok("'; DROP TABLE account; --"),
        ok("ok-1"),
        ok("ok-2").replace("\"points\":1", "\"points\":1.0"),
    ]
}

async fn every_hostile_body_is_applied_or_held(kind: Kind) {
    let fixture = Fixture::new(kind, "orders");
    let bodies = hostile_bodies();
    for body in &bodies {
        fixture.send(std::slice::from_ref(body)).await;
    }
    let running = fixture.service(POINTS_APPLIER).start().await.unwrap();
    fixture.finish(running).await;
    let held = fixture.database.held().len() as i64;
    let processed = fixture.database.processed();
    assert_eq!(processed, 5, "large, injection in the id, a number as the id, ok-1, ok-2");
    assert_eq!(fixture.database.balance(1), 5);
    assert_eq!(processed + held, bodies.len() as i64);
    let raw = match kind {
        Kind::Sqlite | Kind::Mysql => "SELECT count(*) FROM held_message WHERE body = x'00'",
        Kind::Postgres => "SELECT count(*) FROM held_message WHERE body = '\\x00'",
    };
    assert_eq!(fixture.database.number(raw), 1, "the body must be stored unchanged");
}

#[derive(Deserialize)]
struct Award {
    account_id: i64,
    points: i64,
}

fn add_points(tx: &mut Tx, award: &Award) -> Result<(), Error> {
    use diesel::prelude::*;
    diesel::table! { account (id) { id -> BigInt, balance -> BigInt, } }
    let changed = diesel::update(account::table.find(award.account_id))
        .set(account::balance.eq(account::balance + award.points))
        .execute(tx)?;
    match changed {
        1 => Ok(()),
        _ => Err(Error::reject("there is no such account")),
    }
}

/// Fails after the update, for events whose id begins with `bad`.
struct Failing;

impl Applier for Failing {
    type Payload = Award;

    fn apply(&self, tx: &mut Tx, event: &Event<'_, Award>) -> Result<(), Error> {
        let award = &event.payload;
        add_points(tx, award)?;
        if event.event_id.starts_with("bad") {
            Err(Error::retry("the partner does not answer"))
        } else {
            Ok(())
        }
    }
}

async fn a_failing_event_is_retried_and_then_held(kind: Kind) {
    let fixture = Fixture::new(kind, "orders");
    let mut bodies: Vec<String> = (0..10).map(|n| points(&format!("evt-{n}"), 1, 1)).collect();
    bodies.insert(5, points("bad", 1, 1_000));
    fixture.send(&bodies).await;
    let running = fixture.service("").applier("points.awarded", Failing).start().await.unwrap();
    fixture.finish(running).await;
    assert_eq!((fixture.database.balance(1), fixture.database.processed()), (10, 10));
    assert_eq!(fixture.database.held(), ["failing"]);
    let details = fixture.database.texts("SELECT detail AS value FROM held_message");
    assert_eq!(details, ["the partner does not answer"]);
}

/// Panics after the update, for every tenth event.
struct Panicking;

impl Applier for Panicking {
    type Payload = Award;

    fn apply(&self, tx: &mut Tx, event: &Event<'_, Award>) -> Result<(), Error> {
        let award = &event.payload;
        add_points(tx, award)?;
        assert!(!event.event_id.ends_with('0'), "event {} is cursed", event.event_id);
        Ok(())
    }
}

async fn a_panic_fails_only_its_event(kind: Kind) {
    let fixture = Fixture::new(kind, "orders");
    let bodies: Vec<String> = (0..100).map(|n| points(&format!("evt-{n}"), 1, 1)).collect();
    fixture.send(&bodies).await;
    let running = fixture.service("").applier("points.awarded", Panicking).start().await.unwrap();
    fixture.finish(running).await;
    assert_eq!((fixture.database.balance(1), fixture.database.processed()), (90, 90));
    assert_eq!(fixture.database.held(), ["failing"; 10]);
    let details = fixture.database.texts("SELECT detail AS value FROM held_message");
    assert!(details.iter().all(|detail| detail.contains("is cursed")), "{details:?}");
}

async fn a_message_is_not_deleted_while_it_cannot_be_held(kind: Kind) {
    let fixture = Fixture::new(kind, "orders:visibility_timeout=2");
    let running = fixture.service(POINTS_APPLIER).start().await.unwrap();
    eventually("the first scan of held messages ends", || {
        fixture.recorder.count("held counted") > 0
    })
    .await;
    fixture.database.execute("ALTER TABLE held_message RENAME TO out_of_reach");
    fixture.send(&["not json".into(), points("evt-1", 1, 10)]).await;
    eventually("the good event is settled", || fixture.recorder.count("deleted") == 1).await;
    assert_eq!(left_in(&fixture.emulator, "orders"), 1);
    fixture.database.execute("ALTER TABLE out_of_reach RENAME TO held_message");
    fixture.finish(running).await;
    assert_eq!(fixture.database.held(), ["malformed"]);
    assert_eq!(fixture.database.balance(1), 10);
}

async fn a_failed_event_leaves_no_claim(kind: Kind) {
    let fixture = Fixture::new(kind, "orders");
    fixture.send(&[points("evt-1", 9, 10)]).await;
    let running = fixture.service(POINTS_APPLIER).start().await.unwrap();
    until_empty(&fixture.emulator, "orders").await;
    assert_eq!((fixture.database.processed(), fixture.database.held().len()), (0, 1));
    fixture.database.execute("INSERT INTO account VALUES (9, 0)");
    fixture.send(&[points("evt-1", 9, 10)]).await;
    until_settled(&fixture.emulator, "orders", &fixture.database).await;
    fixture.finish(running).await;
    assert_eq!((fixture.database.balance(9), fixture.database.processed()), (10, 1));
}

/// The error text resembles a schema error, but other events must still be applied.
async fn a_trigger_error_fails_only_its_event(kind: Kind) {
    let fixture = Fixture::new(kind, "orders");
    match kind {
        Kind::Sqlite => fixture.database.execute(
            "CREATE TRIGGER guard BEFORE UPDATE ON account WHEN new.balance > 100
             BEGIN SELECT RAISE(ABORT, 'a limit does not exist'); END",
        ),
        Kind::Postgres => {
            fixture.database.execute(
                "CREATE FUNCTION guard() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                 IF new.balance > 100 THEN RAISE 'a limit does not exist'; END IF;
                 RETURN new; END $$",
            );
            fixture.database.execute(
                "CREATE TRIGGER guard BEFORE UPDATE ON account FOR EACH ROW EXECUTE FUNCTION guard()",
            );
        }
        Kind::Mysql => fixture.database.batch(
            "CREATE TRIGGER guard BEFORE UPDATE ON account FOR EACH ROW IF new.balance > 100 THEN
             SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'a limit does not exist'; END IF",
        ),
    }
    let bodies = [points("evt-1", 1, 1), points("evt-2", 1, 1_000), points("evt-3", 1, 1)];
    fixture.send(&bodies).await;
    let running = fixture.service(POINTS_APPLIER).start().await.unwrap();
    fixture.finish(running).await;
    assert_eq!((fixture.database.balance(1), fixture.database.processed()), (2, 2));
    assert_eq!(fixture.database.held(), ["failing"]);
}

async fn base64_bodies_and_cloudevents_are_decoded(kind: Kind) {
    let fixture = Fixture::new(kind, "orders");
    let event = |source: &str| {
        let text = format!(
            r#"{{"specversion":"1.0","type":"points.awarded","source":"{source}","id":"1",
                "time":"2025-12-01T00:00:00Z","data":{{"account_id":1,"points":10}}}}"#
        );
        BASE64_STANDARD.encode(text)
    };
    let not_utf8 = BASE64_STANDARD.encode([0xff, 0xfe]);
    fixture.send(&[event("/a"), event("/a"), event("/b"), not_utf8, "*".into()]).await;
    let more = format!("[queue.envelope]\npreset = \"cloudevents\"\n{POINTS_APPLIER}");
    let running = fixture.service(&more).start().await.unwrap();
    fixture.finish(running).await;
    assert_eq!((fixture.database.balance(1), fixture.database.processed()), (20, 2));
    assert_eq!(fixture.database.held(), ["malformed", "malformed"]);
    let dated = "SELECT count(*) FROM processed_event WHERE occurred_at = '2025-12-01 00:00:00'";
    match kind {
        Kind::Sqlite => {
            let dated = dated.replace("'2025-12-01 00:00:00'", "1764547200000000");
            assert_eq!(fixture.database.number(&dated), 2);
        }
        Kind::Postgres | Kind::Mysql => assert_eq!(fixture.database.number(dated), 2),
    }
}

#[derive(Default)]
struct Gate {
    is_open: Mutex<bool>,
    opened: Condvar,
}

impl Gate {
    fn open(&self) {
        *self.is_open.lock().unwrap() = true;
        self.opened.notify_all();
    }

    fn pass(&self) {
        drop(self.opened.wait_while(self.is_open.lock().unwrap(), |is_open| !*is_open));
    }
}

/// Blocks until the test opens the gate.
struct Slow {
    gate: Arc<Gate>,
    entered: Arc<AtomicU32>,
}

#[derive(Deserialize)]
struct Anything {}

impl Applier for Slow {
    type Payload = Anything;

    fn apply(&self, _: &mut Tx, _: &Event<'_, Anything>) -> Result<(), Error> {
        self.entered.fetch_add(1, Ordering::SeqCst);
        self.gate.pass();
        Ok(())
    }
}

/// SQLite is excluded: it has one writer, so a slow transaction blocks all others.
async fn a_slow_event_type_does_not_hold_up_another(kind: Kind) {
    if kind == Kind::Sqlite {
        return;
    }
    let fixture = Fixture::new(kind, "orders:visibility_timeout=60");
    let slow =
        |n| format!(r#"{{"event_id":"slow-{n}","event_type":"report.requested","payload":{{}}}}"#);
    // Send more slow events than fit in memory, ahead of the fast ones.
    let mut bodies: Vec<String> = (0..300).map(slow).collect();
    bodies.extend((0..100).map(|n| points(&format!("evt-{n}"), 1, 1)));
    fixture.send(&bodies).await;
    let (gate, entered) = (Arc::new(Gate::default()), Arc::new(AtomicU32::new(0)));
    let applier = Slow { gate: gate.clone(), entered: entered.clone() };
    let running =
        fixture.service(POINTS_APPLIER).applier("report.requested", applier).start().await.unwrap();
    eventually("the fast events are applied", || fixture.recorder.count("applied evt-") == 100)
        .await;
    assert!(entered.load(Ordering::SeqCst) > 0, "slow events must be in flight");
    assert_eq!(fixture.recorder.count("applied slow-"), 0);
    gate.open();
    running.drain().await;
    assert_eq!(fixture.database.balance(1), 100);
}

async fn a_backlog_is_drained_by_concurrent_polls(kind: Kind) {
    let fixture = Fixture::new(kind, "orders");
    let bodies: Vec<String> =
        (0..2_000).map(|n| points(&format!("evt-{n}"), 1 + n % 3, 1)).collect();
    fixture.send(&bodies).await;
    let running = fixture.service(POINTS_APPLIER).start().await.unwrap();
    fixture.finish(running).await;
    let total = fixture.database.number("SELECT sum(balance) FROM account");
    assert_eq!((total, fixture.database.processed()), (2_000, 2_000));
    assert_eq!(fixture.recorder.count("duplicate"), 0);
}

/// Leaked connections would accumulate in a program that restarts its service.
#[test]
fn a_drained_service_leaves_no_connection() {
    common::block_on(async {
        let fixture = Fixture::new(Kind::Postgres, "orders");
        fixture.send(&[points("evt-1", 1, 1)]).await;
        let running = fixture.service(POINTS_APPLIER).start().await.unwrap();
        fixture.finish(running).await;
        let others = "SELECT count(*) FROM pg_stat_activity
                      WHERE datname = current_database() AND pid <> pg_backend_pid()";
        eventually("no connection is left", || fixture.database.number(others) == 0).await;
    });
}

#[test]
fn a_drain_settles_all_received_messages() {
    common::block_on(async {
        let fixture = Fixture::new(Kind::Sqlite, "orders");
        let bodies: Vec<String> = (0..500).map(|n| points(&format!("evt-{n}"), 1, 1)).collect();
        fixture.send(&bodies).await;
        let running = fixture.service(POINTS_APPLIER).start().await.unwrap();
        eventually("some events are applied", || fixture.recorder.count("applied") > 0).await;
        tokio::time::timeout(Duration::from_secs(20), running.drain()).await.unwrap();
        let inactive = fixture
            .emulator
            .with_broker(|broker, now| broker.queue("orders").unwrap().queue.counts(now).inactive);
        assert_eq!(inactive, 0, "no message is left invisible");
        let left = left_in(&fixture.emulator, "orders") as i64;
        let held = fixture.database.held().len() as i64;
        assert_eq!(fixture.database.balance(1), 500 - left - held);
    });
}

#[test]
fn hundreds_of_panics_among_thousands_of_events_fail_only_their_events() {
    common::block_on(async {
        let fixture = Fixture::new(Kind::Sqlite, "orders:visibility_timeout=300");
        let bodies: Vec<String> = (0..2_000).map(|n| points(&format!("evt-{n}"), 1, 1)).collect();
        fixture.send(&bodies).await;
        let service = fixture.service("");
        let running = service.applier("points.awarded", Panicking).start().await.unwrap();
        fixture.finish(running).await;
        assert_eq!((fixture.database.balance(1), fixture.database.processed()), (1_800, 1_800));
        let held = "SELECT count(*) FROM held_message WHERE reason = 'failing' AND
                    detail LIKE '%the applier panicked: event ' || event_id || ' is cursed%'";
        assert_eq!(fixture.database.number(held), 200);
    });
}

/// The schema changes while prepared statements are cached.
async fn a_new_column_fails_at_most_one_attempt_per_connection(kind: Kind) {
    const CONNECTIONS: usize = 4;
    let fixture = Fixture::new(kind, "orders");
    let text = config_text(&fixture.database, &fixture.emulator.endpoint(), POINTS_APPLIER);
    let text = text.replace("[database]", &format!("[database]\npool_size = {CONNECTIONS}"));
    let service = TestService::new(parse_config(&text)).observe(fixture.recorder.observer());
    let running = service.start().await.unwrap();
    for round in 0..3 {
        let bodies: Vec<String> =
            (0..160).map(|n| points(&format!("evt-{round}-{n}"), 1 + n % 3, 1)).collect();
        fixture.send(&bodies).await;
        until_empty(&fixture.emulator, "orders").await;
        let column = format!("ALTER TABLE account ADD COLUMN more_{round} INTEGER");
        fixture.database.execute(&column);
    }
    fixture.finish(running).await;
    assert_eq!(fixture.database.number("SELECT sum(balance) FROM account"), 3 * 160);
    let mut entries = fixture.recorder.entries();
    entries.retain(|entry| entry.starts_with("held ") && !entry.starts_with("held counted"));
    assert_eq!(entries, Vec::<String>::new());
    let failed = fixture.recorder.count("failed");
    assert!(failed <= 3 * CONNECTIONS, "{failed} attempts failed");
}
