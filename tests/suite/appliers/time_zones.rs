//! Time zones and time formats in statements, sessions and commands.

use std::path::PathBuf;
use std::time::Duration;

use diesel::RunQueryDsl;
use hapax::event::{Envelope, Zone};
use hapax::internals::executor::{BatchExecutor, Candidate, Verdict, apply_batch};
use hapax::internals::store::{migrate, server_time_zone};
use hapax::store::HoldReason;
use hapax::{Event, Service, Tx};

use crate::common::{
    Database, Kind, PrivateServer, Process, client, config_text, emulator, eventually, hapax,
    parse_config, run, send_all, try_config,
};

crate::on_each_database!(
    one_field_is_converted_for_each_column,
    ambiguous_values_are_held_until_a_format_is_set,
    times_are_converted_wherever_they_reach_a_column,
    payload_and_database_zones_may_differ,
    the_default_is_utc,
    clock_changes_hold_events,
    sessions_use_the_zone_and_own_tables_use_utc,
    try_and_emit_queries_use_converted_values,
    a_batch_has_the_event_time_in_the_database_zone,
    a_date_column_that_becomes_a_datetime_gets_the_time,
);

/// The time of all test events, in Beijing.
const LOCAL: &str = "2026-03-01 07:30:00";
const UTC: &str = "2026-02-28 23:30:00";
const BEIJING: Option<&str> = Some("+08:00");
const INSERT: &str = "INSERT INTO t (at) VALUES (:t)";
const NO_QUEUE: &str = "http://127.0.0.1:1";

fn with_table(database: Database) -> Database {
    let (local, instant) = match database.kind {
        Kind::Postgres => ("TIMESTAMP", "TIMESTAMPTZ"),
        Kind::Mysql | Kind::Sqlite => ("DATETIME", "TIMESTAMP NULL"),
    };
    database.execute(&format!(
        "CREATE TABLE t (id INT UNIQUE, at {local}, instant {instant}, day DATE, clock TIME,
                         raw VARCHAR(60))"
    ));
    database.store().run_alone(migrate).unwrap().unwrap();
    database
}

fn config(database: &Database, zone: Option<&str>, endpoint: &str, more: &str) -> String {
    let key = zone.map(|zone| format!("time_zone = {zone:?}")).unwrap_or_default();
    config_text(database, endpoint, more).replace("[database]", &format!("[database]\n{key}"))
}

fn applier(sql: &str, more: &str) -> String {
    format!("[[applier]]\nevent_type = \"v\"\nsql = {sql:?}\n{more}")
}

fn body(value: &str) -> String {
    let id: u64 = rand::random();
    format!(
        r#"{{"event_id":"{id}","event_type":"v","occurred_at":"2026-02-28T23:30:00Z",
            "payload":{{"t":{value}}}}}"#
    )
}

fn write(database: &Database, name: &str, text: &str) -> PathBuf {
    let path = database.folder.path().join(name);
    std::fs::write(&path, text).unwrap();
    path
}

/// A column's distinct values. The test's own sessions are in UTC.
fn column(database: &Database, name: &str) -> Vec<String> {
    let texts = database.texts(&format!("SELECT DISTINCT {name} AS value FROM t"));
    texts.iter().map(|text| text.replace("+00", "").replace(".000000", "")).collect()
}

struct Shop {
    executor: BatchExecutor,
    payload_zone: Zone,
}

impl Shop {
    fn new(database: &Database, zone: Option<&str>, sql: &str, more: &str) -> Self {
        let config = parse_config(&config(database, zone, NO_QUEUE, &applier(sql, more)));
        let (applier, store) = (config.appliers[0].clone(), config.store());
        assert_eq!(applier.check(&store), [], "{sql}");
        let payload_zone = config.database.url.time_zone().unwrap_or_default();
        Self { executor: BatchExecutor::new("c", "v", applier, store), payload_zone }
    }

    fn deliver(&self, values: &[&str]) -> Vec<(Verdict, String)> {
        let read = |value: &&str| Envelope::default().read(&body(value)).unwrap();
        let mut events: Vec<_> = values.iter().map(read).collect();
        events.iter_mut().for_each(|event| event.time_zone = self.payload_zone);
        let batch: Vec<_> = events.iter().map(|event| Candidate::new(event, "q", "m")).collect();
        apply_batch(&self.executor, &batch, Duration::from_secs(60))
    }

    #[track_caller]
    fn applies(&self, values: &[&str]) {
        for (value, (verdict, reason)) in values.iter().zip(self.deliver(values)) {
            assert_eq!(verdict, Verdict::Applied, "{value}: {reason}");
        }
    }

    #[track_caller]
    fn holds(&self, value: &str, expected: &str) {
        let (verdict, reason) = self.deliver(&[value]).remove(0);
        assert_eq!(verdict, Verdict::Held(HoldReason::Rejected), "{value}: {reason}");
        assert!(reason.starts_with("/t ") && reason.contains(expected), "{value}: {reason}");
        assert!(!reason.contains(value.trim_matches('"')), "{reason}");
    }
}

async fn one_field_is_converted_for_each_column(kind: Kind) {
    let values = [
        r#""2026-02-28T23:30:00Z""#,
        r#""2026-03-01T07:30:00+08:00""#,
        r#""2026-03-01T00:30:00.000+0100""#,
        r#""2026-03-01 07:30:00""#,
        r#""2026/3/1 7:30""#,
        r#""20260301073000""#,
        "20260301073000",
        r#""1772321400""#,
        "1772321400",
        r#""1772321400000""#,
        "1772321400000",
    ];
    let database = with_table(Database::new(kind));
    let sql = "INSERT INTO t (day, at, instant, clock, raw) VALUES (:t, :t, :t, :t, :t)";
    for zone in ["+08:00", "Asia/Shanghai"] {
        let shop = Shop::new(&database, Some(zone), sql, "");
        shop.applies(&values);
        values.iter().for_each(|value| shop.applies(&[value]));
    }
    assert_eq!(column(&database, "at"), [LOCAL]);
    assert_eq!(column(&database, "instant"), [if kind == Kind::Sqlite { LOCAL } else { UTC }]);
    assert_eq!(column(&database, "day"), ["2026-03-01"]);
    assert_eq!(column(&database, "clock"), ["07:30:00"]);
    let raw = column(&database, "raw");
    assert!(values.iter().all(|value| raw.contains(&value.replace('"', ""))), "{raw:?}");
}

async fn ambiguous_values_are_held_until_a_format_is_set(kind: Kind) {
    let database = with_table(Database::new(kind));
    let sql = "INSERT INTO t (day) VALUES (:t)";
    let shop = Shop::new(&database, BEIJING, sql, "");
    for (value, format) in [
        ("20513", "epoch_days"),
        (r#""20513""#, "epoch_days"),
        ("202603010730", "compact"),
        ("1772321400000000", "epoch_micros"),
        (r#""01/03/2026""#, "day_first"),
        (r#""03/01/2026""#, "month_first"),
    ] {
        shop.holds(value, "parameters.t.time_format");
        let setting = format!("parameters.t.time_format = {format:?}");
        Shop::new(&database, BEIJING, sql, &setting).applies(&[value]);
    }
    for value in [r#""tomorrow""#, r#""2026-02-30""#, r#""26-03-01""#, "true", "[2026,3,1]"] {
        shop.holds(value, "time");
    }
    shop.applies(&["20260301", r#""2026-03-01""#, "1772321400.25"]);
    assert_eq!(column(&database, "day"), ["2026-03-01"]);
}

async fn times_are_converted_wherever_they_reach_a_column(kind: Kind) {
    let mut statements = vec![
        "INSERT INTO t VALUES (2, :t, NULL, :t, NULL, 'a, (b')",
        "INSERT INTO t (id, /* a, b */ at) VALUES (2, NULL), (3, coalesce(:t, CURRENT_TIMESTAMP))",
        "INSERT INTO t (id, at) SELECT id + 1, :t AS paid FROM t WHERE at < :t",
        "UPDATE t SET at = :occurred_at WHERE at <= :occurred_at",
        "UPDATE t SET at = :t WHERE day = :t",
        "UPDATE t SET at = :t WHERE :t >= t.at AND day IN (:t, :occurred_at)",
        "UPDATE t SET at = :t WHERE :t BETWEEN at AND '2026-03-01 07:31:00'",
        "UPDATE t AS x SET at = :t WHERE x.at NOT BETWEEN :t AND :t AND x.day = :t",
        "UPDATE t SET at = :t WHERE (id, day) = (1, :t)",
        "UPDATE t SET at = :t WHERE :t IS NOT NULL AND (at IS NULL OR at < :t)",
        "UPDATE t SET at = CASE WHEN at < :t THEN :t ELSE at END",
        // The other table has a column of the same name that holds numbers.
        "UPDATE t SET at = :t WHERE id IN (SELECT id FROM other WHERE at = :t)",
    ];
    statements.extend(match kind {
        Kind::Mysql => &[
            "INSERT INTO t (id) VALUES (1) ON DUPLICATE KEY UPDATE at = GREATEST(at, :t)",
            "INSERT t (id, at) VALUES (1, :t) ON DUPLICATE KEY UPDATE at = VALUES(at)",
            "REPLACE t (id, at) VALUES (1, :t)",
            "INSERT INTO `t` SET `at` = IF(:t = 0, NULL, :t)",
            "UPDATE other o JOIN t ON o.id = t.id SET t.at = :t WHERE o.at = :t",
            "UPDATE t SET at = CAST(:t AS DATETIME) WHERE day = DATE(:t)",
            "UPDATE t SET at = :t + INTERVAL 0 DAY",
            "UPDATE t SET at = FROM_UNIXTIME(:t / 1000)",
        ][..],
        Kind::Postgres => &[
            "INSERT INTO t (id) VALUES (1) ON CONFLICT (id) DO UPDATE SET at = greatest(t.at, :t)",
            "INSERT INTO t (day, at) VALUES (:t::date, :t)",
        ],
        Kind::Sqlite => &[
            "INSERT INTO t (id) VALUES (1) ON CONFLICT (id) DO UPDATE SET at = max(at, :t)",
            "INSERT OR REPLACE INTO \"t\" (id, [at]) VALUES (1, :t)",
        ],
    });
    let database = with_table(Database::new(kind));
    database.execute("CREATE TABLE other (id INT, at BIGINT)");
    database.execute("INSERT INTO other VALUES (1, 1772321400000)");
    for sql in statements {
        // PostgreSQL cannot infer a type from IS NOT NULL.
        if kind == Kind::Postgres && sql.contains(":t IS") {
            continue;
        }
        println!("{sql}");
        database.batch(
            "DELETE FROM t;
             INSERT INTO t (id, at, day) VALUES (1, '2026-03-01 07:25:00', '2026-03-01')",
        );
        Shop::new(&database, BEIJING, sql, "").applies(&["1772321400000"]);
        assert_eq!(column(&database, "max(at)"), [LOCAL], "{sql}");
    }
    if kind != Kind::Postgres {
        database.execute("DELETE FROM t");
        let sql = "INSERT INTO t (at) VALUES (NULLIF(:t, ''))";
        Shop::new(&database, BEIJING, sql, "").applies(&[r#""""#, "1772321400"]);
        assert_eq!(column(&database, "count(at)"), ["1"]);
        assert_eq!(column(&database, "max(at)"), [LOCAL]);
    }
}

async fn payload_and_database_zones_may_differ(kind: Kind) {
    let database = with_table(Database::new(kind));
    let sql = "INSERT INTO t (at, day, raw) VALUES (:t, :t, :t)";
    let mut shop = Shop::new(&database, Some("-03:30"), sql, "parameters.t.type = \"timestamp\"");
    shop.payload_zone = "Asia/Shanghai".parse().unwrap();
    shop.applies(&[r#""2026-03-01 07:30:00""#, "1772321400"]);
    assert_eq!(column(&database, "at"), ["2026-02-28 20:00:00"]);
    assert_eq!(column(&database, "substr(raw, 1, 19)"), ["2026-02-28 20:00:00"]);
    assert_eq!(column(&database, "day"), ["2026-02-28"]);
    shop.applies(&[r#""2026-03-01""#]);
    assert_eq!(column(&database, "max(day)"), ["2026-03-01"], "a date has no zone");

    // China was at +09:00 in that summer, while a MySQL session without zone tables is at +08:00.
    database.execute("DELETE FROM t");
    let sql = "INSERT INTO t (at, instant) VALUES (:t, :t)";
    Shop::new(&database, Some("Asia/Shanghai"), sql, "").applies(&[r#""1988-07-01 00:00:00""#]);
    assert_eq!(column(&database, "at"), ["1988-07-01 00:00:00"]);
    if kind != Kind::Sqlite {
        assert_eq!(column(&database, "instant"), ["1988-06-30 15:00:00"]);
    }
}

async fn the_default_is_utc(kind: Kind) {
    let database = with_table(Database::new(kind));
    let sql = "INSERT INTO t (at, instant) VALUES (:t, :occurred_at)";
    Shop::new(&database, None, sql, "").applies(&["1772321400"]);
    assert_eq!(column(&database, "at"), [if kind == Kind::Sqlite { "1772321400" } else { UTC }]);
    assert_eq!(column(&database, "instant"), [UTC]);
    Shop::new(&database, None, "UPDATE t SET clock = :t", "").applies(&[r#""07:30:00""#]);
    assert_eq!(column(&database, "clock"), ["07:30:00"]);
}

async fn clock_changes_hold_events(kind: Kind) {
    let database = with_table(Database::new(kind));
    let mut shop = Shop::new(&database, BEIJING, INSERT, "");
    shop.payload_zone = "Europe/Berlin".parse().unwrap();
    shop.holds(r#""2026-03-29 02:30:00""#, "does not exist in Europe/Berlin");
    shop.holds(r#""2026-10-25 02:30:00""#, "is ambiguous in Europe/Berlin");
    shop.applies(&[r#""2026-07-01 02:30:00""#]);
    assert_eq!(column(&database, "at"), ["2026-07-01 08:30:00"]);
}

async fn sessions_use_the_zone_and_own_tables_use_utc(kind: Kind) {
    let database = with_table(Database::new(kind));
    let local = if kind == Kind::Postgres { "TIMESTAMP" } else { "DATETIME" };
    let emulator = emulator(&["orders"]);
    // West of UTC, a retry time compared with the session's clock would not be due for hours.
    let text = config(&database, Some("-05:00"), &emulator.endpoint(), "");
    let service = Service::new().on("v", |tx: &mut Tx, _: &Event<'_, serde_json::Value>| {
        diesel::sql_query("INSERT INTO late (given) VALUES (CURRENT_TIMESTAMP)").execute(tx)?;
        Ok(())
    });
    let running = service.start(parse_config(&text)).unwrap();
    send_all(&client(&emulator.endpoint()), "orders", &[body("1")]).await;
    eventually("the event is held", || !database.held().is_empty()).await;
    database.execute(&format!(
        "CREATE TABLE late (given {local}, filled {local} DEFAULT CURRENT_TIMESTAMP)"
    ));
    eventually("the event is retried", || database.processed() == 1).await;
    running.drain().await;
    let hours_ahead = |column: &str, table: &str| {
        let text = &database.texts(&format!("SELECT {column} AS value FROM {table}"))[0];
        let time = chrono::NaiveDateTime::parse_from_str(text, "%F %T%.f").unwrap();
        ((time.and_utc() - chrono::Utc::now()).num_minutes() + 30).div_euclid(60)
    };
    let expected = if kind == Kind::Sqlite { 0 } else { -5 };
    assert_eq!([hours_ahead("given", "late"), hours_ahead("filled", "late")], [expected; 2]);
    if kind != Kind::Sqlite {
        assert_eq!(hours_ahead("processed_at", "processed_event"), 0);
        let sql = format!("SELECT count(*) FROM processed_event WHERE occurred_at = '{UTC}'");
        assert_eq!(database.number(&sql), 1);
    }
}

async fn try_and_emit_queries_use_converted_values(kind: Kind) {
    let database = with_table(Database::new(kind));
    let emit = r#"
        [[applier.emit]]
        target = "out"
        sql = "SELECT 4200 + count(*) AS body FROM t WHERE at = :t AND at = :occurred_at"
        [[target]]
        name = "out"
        url = "http://127.0.0.1:1"
    "#;
    let text = config(&database, BEIJING, NO_QUEUE, &applier(INSERT, emit));
    let file = write(&database, "hapax.toml", &text);
    let event = write(&database, "event.json", &body("1772321400000"));
    let (code, output, errors) = run(hapax().arg("try").arg(event).arg("--config").arg(file));
    assert_eq!(code, 0, "{output}{errors}");
    assert!(output.contains(&format!(":t = {LOCAL:?}")) && output.contains("4201"), "{output}");
}

async fn a_batch_has_the_event_time_in_the_database_zone(kind: Kind) {
    let database = with_table(Database::new(kind));
    let time = match kind {
        Kind::Sqlite => ":batch ->> '$[0].occurred_at'",
        Kind::Postgres => "(:batch -> 0 ->> 'occurred_at')::timestamptz",
        Kind::Mysql => "JSON_UNQUOTE(JSON_EXTRACT(:batch, '$[0].occurred_at'))",
    };
    Shop::new(&database, BEIJING, &format!("INSERT INTO t (at) SELECT {time}"), "").applies(&["1"]);
    assert_eq!(column(&database, "at"), [LOCAL]);
}

async fn a_date_column_that_becomes_a_datetime_gets_the_time(kind: Kind) {
    let database = with_table(Database::new(kind));
    let shop = Shop::new(&database, BEIJING, "INSERT INTO t (day) VALUES (:t)", "");
    shop.applies(&["1772321400"]);
    let local = if kind == Kind::Postgres { "TIMESTAMP" } else { "DATETIME" };
    database.batch(&format!("DROP TABLE t; CREATE TABLE t (day {local})"));
    // The first attempt may be rolled back when the change is noticed.
    shop.deliver(&["1772321400"]);
    shop.applies(&["1772321400"]);
    assert_eq!(column(&database, "day"), [LOCAL]);
}

/// `check` and `run` warn about a server in the zone `name`, unless the key is set.
async fn assert_warns(database: &Database, name: &str) {
    assert_eq!(server_time_zone(&database.store()), Some(name.parse().unwrap()));
    let emulator = emulator(&["orders"]);
    let file = |zone| {
        let text = config(database, zone, &emulator.endpoint(), &applier(INSERT, ""));
        write(database, "hapax.toml", &text)
    };
    let check = |zone| run(hapax().arg("check").arg("--config").arg(file(zone)));
    let warning = format!("set database.time_zone to {name:?}");
    let (unset, set) = (check(None), check(Some("UTC")));
    assert!(unset.1.contains(&warning) && !set.1.contains("time_zone"), "{unset:?} {set:?}");
    assert_eq!((unset.0, unset.2), (set.0, set.2));
    let mut command = hapax();
    command.arg("run").arg("--config").arg(file(None));
    Process::start(command).until_says(&format!("the server's time zone is {name}")).await;
}

#[test]
fn postgres_in_another_zone_causes_a_warning() {
    let database = with_table(Database::new(Kind::Postgres));
    let name = database.url.rsplit('/').next().unwrap();
    for (setting, zone) in [("Europe/Berlin", "Europe/Berlin"), ("+08:00", "-08:00")] {
        database.execute(&format!("ALTER DATABASE {name} SET timezone = '{setting}'"));
        crate::common::block_on(assert_warns(&database, zone));
    }
}

#[test]
fn mysql_needs_zone_tables_for_daylight_saving_time() {
    let options = vec!["--default-time-zone=+08:00".to_owned()];
    let server = PrivateServer::start_with(Kind::Mysql, |_| options);
    let database = with_table(Database::on(&server));
    crate::common::block_on(assert_warns(&database, "+08:00"));
    let text = config(&database, Some("Europe/Berlin"), NO_QUEUE, &applier(INSERT, ""));
    let file = write(&database, "hapax.toml", &text);
    for (command, expected) in [("check", 1), ("run", 2)] {
        let (code, _, errors) = run(hapax().arg(command).arg("--config").arg(&file));
        assert_eq!(code, expected, "{errors}");
        assert!(errors.contains("database.time_zone: the server does not know"), "{errors}");
        assert!(errors.contains("daylight saving") && errors.contains("tzinfo"), "{errors}");
    }

    // Berlin's two clock changes of 2026.
    database.batch(
        "INSERT INTO mysql.time_zone VALUES (1, 'N');
         INSERT INTO mysql.time_zone_name VALUES ('Europe/Berlin', 1);
         INSERT INTO mysql.time_zone_transition VALUES (1, 1774746000, 1), (1, 1792890000, 0);
         INSERT INTO mysql.time_zone_transition_type
             VALUES (1, 0, 3600, 0, 'CET'), (1, 1, 7200, 1, 'CEST')",
    );
    let sql = "INSERT INTO t (at, instant) VALUES (:t, :t)";
    let shop = Shop::new(&database, Some("Europe/Berlin"), sql, "");
    shop.applies(&[r#""2026-07-01T10:00:00Z""#]);
    shop.holds(r#""2026-10-25T01:30:00Z""#, "ambiguous for a TIMESTAMP");
    assert_eq!(column(&database, "at"), ["2026-07-01 12:00:00"]);
    assert_eq!(column(&database, "instant"), ["2026-07-01 10:00:00"]);
}

#[test]
fn an_invalid_zone_is_a_configuration_error() {
    let database = Database::new(Kind::Sqlite);
    for zone in ["", "CST", "Asia/Beijing", "+25:00", "+08:60", "+08:00'", "+八0"] {
        let error = try_config(&config(&database, Some(zone), NO_QUEUE, "")).unwrap_err();
        assert!(error.contains("database.time_zone") && error.contains("IANA"), "{error}");
    }
}
