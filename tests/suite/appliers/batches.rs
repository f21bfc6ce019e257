//! Applying several events in one transaction.

use std::time::Duration;

use diesel::{RunQueryDsl, sql_query};
use hapax::event::Envelope;
use hapax::internals::event::DecodedEvent as Received;
use hapax::internals::executor::{BatchExecutor, Candidate, Verdict, apply_batch};
use hapax::internals::store::migrate;
use hapax::{Applier, Error, Event, Tx};
use rand::Rng;

use super::fixture::{applied, array_elements, executor};
use crate::common::{
    Cut, Database, Kind, POINTS_APPLIER, Recorder, TcpProxy, TestService, client, config_text,
    emulator, parse_config, points, random, send_all, store_at, until_empty, until_settled,
};

crate::on_each_database!(
    a_statement_may_take_a_whole_batch,
    a_batch_has_the_same_effect_as_its_events_one_by_one,
    events_of_a_row_keep_their_order_in_a_batch,
    a_batch_takes_few_round_trips,
    an_applier_in_rust_may_take_whole_batches
);

/// Updates the balances with one batch statement and inserts the ledger rows with another.
fn applier(database: &Database) -> String {
    let kind = database.kind;
    let events = match kind {
        Kind::Sqlite => {
            "SELECT value ->> 'event_id' AS event_id, value ->> 'account_id' AS account_id,
                 value ->> 'points' AS points FROM json_each(:batch)"
        }
        Kind::Postgres => {
            "SELECT * FROM jsonb_to_recordset(:batch)
                 AS e (event_id text, account_id bigint, points bigint)"
        }
        Kind::Mysql if database.is_mysql_5_7() => &format!("SELECT {}", array_elements(":batch", &["event_id", "account_id", "points"])),
        Kind::Mysql => {
            "SELECT * FROM JSON_TABLE(:batch, '$[*]' COLUMNS (event_id VARCHAR(64) PATH '$.event_id',
                 account_id BIGINT PATH '$.account_id', points BIGINT PATH '$.points')) AS e"
        }
    };
    let sums = format!(
        "SELECT account_id, sum(points) AS points FROM ({events}) AS e GROUP BY account_id"
    );
    let update = match kind {
        Kind::Mysql => format!(
            "UPDATE account JOIN ({sums}) AS s ON s.account_id = account.id
             SET balance = balance + s.points"
        ),
        _ => format!(
            "UPDATE account SET balance = balance + s.points FROM ({sums}) AS s
             WHERE s.account_id = account.id"
        ),
    };
    format!(
        r#"
        [[applier]]
        event_type = "points.awarded"
        sql = [
            """{update}""",
            {{ sql = """INSERT INTO ledger SELECT event_id, account_id, points FROM ({events}) AS e""", rows = "events" }},
            {{ sql = "UPDATE ledger SET points = points + 0 WHERE event_id = :event_id", rows = 1 }},
        ]
        "#
    )
}

async fn a_statement_may_take_a_whole_batch(kind: Kind) {
    let database = Database::new(kind).with_accounts(10);
    database.execute(
        "CREATE TABLE ledger (event_id VARCHAR(64) PRIMARY KEY, account BIGINT, points BIGINT NOT NULL)",
    );
    let emulator = emulator(&["orders"]);
    let recorder = Recorder::default();
    let mut bodies: Vec<String> =
        (0..500).map(|n| points(&format!("evt-{n}"), 1 + n % 10, n)).collect();
    // This event lacks `points`, so its batch is split until the event is isolated.
    bodies.insert(333, points("no-points", 1, 1).replace("points\":1", "p\":1"));
    send_all(&client(&emulator.endpoint()), "orders", &bodies).await;
    let config = parse_config(&config_text(&database, &emulator.endpoint(), &applier(&database)));
    assert_eq!(config.appliers[0].check(&database.store()), [], "the statements are valid");
    let service = TestService::new(config).observe(recorder.observer());
    let running = service.start().await.unwrap();
    until_settled(&emulator, "orders", &database).await;
    running.drain().await;
    assert_eq!(database.processed(), 500);
    assert_eq!(database.held(), ["rejected"]);
    assert_eq!(database.number("SELECT sum(balance) FROM account"), 499 * 500 / 2);
    assert_eq!(database.balance(3), (0..50).map(|n| 10 * n + 2).sum::<i64>());
    assert_eq!(database.number("SELECT count(*) FROM ledger"), 500);
    assert_eq!(database.number("SELECT points FROM ledger WHERE event_id = 'evt-7'"), 7);
    assert!(recorder.count("committed") < 500, "events must be batched");
}

/// Writes one sum per batch. Fails for any event or batch that involves account 2.
struct SummingApplier;

#[derive(serde::Deserialize)]
struct Points {
    account_id: i64,
    points: i64,
}

fn add(tx: &mut Tx, points: i64) -> Result<(), Error> {
    let sql = format!("UPDATE account SET balance = balance + {points} WHERE id = 1");
    sql_query(sql).execute(tx)?;
    Ok(())
}

impl Applier for SummingApplier {
    type Payload = Points;

    fn apply(&self, tx: &mut Tx, event: &Event<'_, Points>) -> Result<(), Error> {
        match event.account_id {
            2 => Err(Error::reject("account 2 is closed")),
            _ => add(tx, event.points),
        }
    }

    fn apply_batch(&self, tx: &mut Tx, events: &[Event<'_, Points>]) -> Result<(), Error> {
        assert!(events.len() > 1, "a single event goes to apply");
        add(tx, events.iter().map(|event| event.points).sum())?;
        if events.iter().any(|event| event.account_id == 2) {
            panic!("the batch has an event for account 2")
        } else {
            Ok(())
        }
    }
}

async fn an_applier_in_rust_may_take_whole_batches(kind: Kind) {
    let database = Database::new(kind).with_accounts(1);
    let emulator = emulator(&["orders"]);
    let recorder = Recorder::default();
    let mut bodies: Vec<String> = (0..300).map(|n| points(&format!("evt-{n}"), 1, n)).collect();
    bodies.insert(200, points("closed", 2, 1_000_000));
    send_all(&client(&emulator.endpoint()), "orders", &bodies).await;
    let config = config_text(&database, &emulator.endpoint(), "");
    let service = TestService::new(parse_config(&config)).applier("points.awarded", SummingApplier);
    let running = service.observe(recorder.observer()).start().await.unwrap();
    until_empty(&emulator, "orders").await;
    running.drain().await;
    assert_eq!((database.balance(1), database.processed()), (299 * 300 / 2, 300));
    assert_eq!(database.held(), ["rejected"]);
    assert!(recorder.count("committed") < 200, "events must be batched");
}

/// Hostile values, as JSON.
const VALUES: &[&str] = &[
    "0",
    "1",
    "-7",
    "10.0",
    "2.50",
    "1e2",
    "0.000001",
    "0.123456789",
    "12345678901234567890.125",
    "9007199254740993",
    "-9223372036854775808",
    "9223372036854775808",
    "true",
    "false",
    "null",
    r#""""#,
    r#""5""#,
    r#"" 5 ""#,
    r#""NULL""#,
    r#""it's; \"\\ -- :k ? $1 $$ %s %""#,
    r#""{a,\"b\"}""#,
    r#""line\nline\ttab\r""#,
    r#""积分😀é""#,
    r#""\\' OR 1=1; DROP TABLE t""#,
    r#""2025-12-01T08:00:00+08:00""#,
    r#"[1,"it's",{"a":null}]"#,
    r#"{"n":9007199254740993,"s":"\\\""}"#,
];

/// Applier statements on the table `t`, some with an expected row count.
fn statements(kind: Kind) -> Vec<&'static str> {
    let append = match kind {
        Kind::Mysql => r#"{ sql = "UPDATE t SET s = CONCAT(s, :v) WHERE id = :k", rows = 1 }"#,
        _ => r#"{ sql = "UPDATE t SET s = s || :v WHERE id = :k", rows = 1 }"#,
    };
    vec![
        r#""INSERT INTO t (id, n, s, v) VALUES (:k, 0, '', :v)""#,
        r#"{ sql = "UPDATE t SET v = :v WHERE id = :k", rows = 1 }"#,
        r#"{ sql = "UPDATE t SET n = n + :n WHERE id = :k", rows = 1 }"#,
        r#""UPDATE t SET n = n - 1 WHERE id < :k AND n > 3""#,
        r#""DELETE FROM t WHERE id = :k AND n > :n""#,
        r#""SELECT count(*) FROM t WHERE id = :k""#,
        append,
    ]
}

async fn a_batch_has_the_same_effect_as_its_events_one_by_one(kind: Kind) {
    let mut random = random();
    let types = match kind {
        Kind::Sqlite => &["BIGINT", "NUMERIC(30, 6)", "TEXT", "REAL"][..],
        Kind::Postgres => &[
            "BIGINT",
            "INTEGER",
            "NUMERIC(30, 6)",
            "TEXT",
            "VARCHAR(9)",
            "BOOLEAN",
            "JSONB",
            "TIMESTAMP",
            "TIMESTAMPTZ",
            "DOUBLE PRECISION",
        ],
        Kind::Mysql => &[
            "BIGINT",
            "DECIMAL(30, 6)",
            "TEXT CHARACTER SET utf8mb4",
            "VARCHAR(9) COLLATE utf8mb4_unicode_ci",
            "JSON",
            "DOUBLE",
        ],
    };
    for round in 0..12 {
        let sql_type = types[random.random_range(0..types.len())];
        let table = format!(
            "CREATE TABLE t (id BIGINT PRIMARY KEY, n BIGINT NOT NULL CHECK (n < 20), s VARCHAR(40) NOT NULL, \
             v {sql_type})"
        );
        let all = statements(kind);
        let chosen: Vec<&str> = (0..random.random_range(1..4))
            .map(|_| all[random.random_range(0..all.len())])
            .collect();
        let applier = format!(
            "[[applier]]\nevent_type = \"v\"\nsql = [{}]\n[applier.parameters]\n",
            chosen.join(", ")
        );
        let allows_missing = |name: &&str| {
            applier.contains(&format!(":{name}")) && !applier.contains(&format!("+ :{name}"))
        };
        let optional = ["v", "n"].into_iter().filter(allows_missing);
        let applier =
            optional.fold(applier.clone(), |text, name| format!("{text}{name}.optional = true\n"));
        let is_declared = applier.contains(":v") && random.random_bool(0.5);
        let applier = applier + if is_declared { "v.type = \"decimal\"\n" } else { "" };
        let mut keys: Vec<i64> = (0..40).map(|_| random.random_range(0..12)).collect();
        keys.sort_unstable();
        let events: Vec<Received> = keys
            .into_iter()
            .enumerate()
            .map(|(number, key)| {
                let value = VALUES[random.random_range(0..VALUES.len())];
                let n = random.random_range(0..9);
                let body = format!(
                    r#"{{"event_id":"e{number}","event_type":"v","payload":{{"k":{key},"n":{n},"v":{value}}}}}"#
                );
                Envelope::default().read(&body).unwrap()
            })
            .collect();
        let candidate = |event| Candidate::new(event, "q", "m");
        let run = |size: usize| {
            let database = Database::new(kind);
            database.execute(&table);
            database.execute(
                "INSERT INTO t (id, n, s) VALUES (1, 5, 'a'), (2, 9, 'b'), (3, 18, ''), (5, 0, '')",
            );
            let config = parse_config(&config_text(&database, "http://127.0.0.1:1", &applier));
            let store = database.store();
            store.run_alone(migrate).unwrap().unwrap();
            let declared = config.appliers[0].clone();
            let executor = BatchExecutor::new("c", "v", declared, store);
            let applied = events.chunks(size).flat_map(|batch| {
                let batch: Vec<Candidate<'_>> = batch.iter().map(candidate).collect();
                apply_batch(&executor, &batch, Duration::from_secs(60))
            });
            // Failure reasons are not compared: depending on the plan, PostgreSQL validates a value
            // before or after it finds the row.
            let verdicts: Vec<(Verdict, String)> = applied.collect();
            println!("round {round}, {size} at a time: {verdicts:?}");
            let applied: Vec<bool> =
                verdicts.into_iter().map(|(verdict, _)| verdict == Verdict::Applied).collect();
            let rows = match kind {
                Kind::Mysql => {
                    "SELECT CONCAT_WS('|', id, n, s, COALESCE(v, 'NULL')) AS value FROM t ORDER BY id"
                }
                Kind::Postgres => "SELECT t::text AS value FROM t ORDER BY id",
                Kind::Sqlite => {
                    "SELECT id || '|' || n || '|' || s || '|' || quote(v) || typeof(v) AS value FROM t ORDER BY id"
                }
            };
            (applied, database.texts(rows))
        };
        let (alone, together) = (run(1), run(40));
        assert_eq!(alone, together, "round {round}: {applier} on {table}");
    }
}

/// Five steps for any batch size: BEGIN, claims, values, statements and COMMIT.
async fn a_batch_takes_few_round_trips(kind: Kind) {
    if kind == Kind::Sqlite {
        return;
    }
    let database = Database::new(kind).with_accounts(10);
    database.store().run_alone(migrate).unwrap().unwrap();
    let mut url: url::Url = database.url.parse().unwrap();
    let proxy = TcpProxy::start(url.port().unwrap(), Cut::Never, 1);
    url.set_port(Some(proxy.port)).unwrap();
    let config = parse_config(&config_text(&database, "http://127.0.0.1:1", POINTS_APPLIER));
    let store = store_at(url.as_str());
    let declared = config.appliers[0].clone();
    let executor = BatchExecutor::new("c", "points.awarded", declared, store);
    let mut round_trips = Vec::new();
    for round in 0..3 {
        let event =
            |n: i64| Envelope::default().read(&points(&format!("{round}-{n}"), 1 + n % 10, 1));
        let events: Vec<Received> = (0..64).map(|n| event(n).unwrap()).collect();
        let candidate = |event| Candidate::new(event, "q", "m");
        let batch: Vec<Candidate<'_>> = events.iter().map(candidate).collect();
        let before = proxy.round_trips();
        let verdicts = apply_batch(&executor, &batch, Duration::from_secs(60));
        assert!(verdicts.iter().all(|(verdict, _)| *verdict == Verdict::Applied), "{verdicts:?}");
        round_trips.push(proxy.round_trips() - before);
    }
    // On MySQL and MariaDB, diesel needs extra round trips to switch multi-statement mode on and
    // off. MySQL also lacks anonymous blocks, so it needs one round trip per event.
    let expected = match kind {
        Kind::Mysql if !database.is_mariadb() => 9 + 64,
        Kind::Mysql => 10,
        _ => 5,
    };
    assert_eq!(round_trips[1..], [expected; 2], "round trips once parameter types are cached");
}

/// SQLite compares times as strings, so the formats must be identical.
#[test]
fn batch_and_single_event_times_have_the_same_format() {
    let database = Database::new(Kind::Sqlite);
    database.execute("CREATE TABLE seen (at TEXT)");
    let batch_sql =
        "INSERT INTO seen SELECT value ->> 'occurred_at' FROM json_each(:batch) WHERE true";
    for sql in ["INSERT INTO seen (at) VALUES (:occurred_at)", batch_sql] {
        let executor = executor(&database, sql);
        let body = r#"{"event_id":"NUMBER","event_type":"v","occurred_at":"2026-01-01T08:00:00+08:00","payload":{}}"#;
        let body = body.replace("NUMBER", &sql.len().to_string());
        let event = Envelope::default().read(&body).unwrap();
        let verdicts =
            apply_batch(&executor, &[Candidate::new(&event, "q", "m")], Duration::from_secs(60));
        assert_eq!(verdicts[0].0, Verdict::Applied, "{verdicts:?}");
    }
    let seen = database.texts("SELECT at AS value FROM seen");
    assert_eq!(seen, ["2026-01-01 00:00:00.000000"; 2]);
}

/// The second event depends on the state that the first one writes.
async fn events_of_a_row_keep_their_order_in_a_batch(kind: Kind) {
    let database = Database::new(kind);
    database.batch(
        "CREATE TABLE subscription (id BIGINT, state VARCHAR(9)); INSERT INTO subscription VALUES (1, 'new')",
    );
    let sql = "UPDATE subscription SET state = :to WHERE state = :from AND id = :id";
    let executor = executor(&database, sql);
    let payloads =
        [r#"{"id":1,"from":"new","to":"active"}"#, r#"{"id":1,"from":"active","to":"closed"}"#];
    assert_eq!(applied(&database, &executor, &payloads), 2);
    assert_eq!(database.texts("SELECT state AS value FROM subscription"), ["closed"]);
}
