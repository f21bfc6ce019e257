//! Appliers declared in SQL, and what a batch of events makes of them.

use std::time::Duration;

use crate::common::{
    Cut, Database, Diary, Kind, POINTS_APPLIER, Prepared, Wire, client, config_text, emulator,
    hapax, number_series, parse_config, points, random, run, send_all, store_at, try_config,
    until_empty, until_settled,
};
use diesel::{RunQueryDsl, sql_query};
use hapax::event::{Envelope, Event as Received};
use hapax::executor::{BatchExecutor, Candidate, Verdict, apply_batch};
use hapax::store::{HoldReason, migrate};
use hapax::{Applier, Error, Event, Tx};
use rand::Rng;

crate::on_each_database!(
    a_statement_may_take_a_whole_batch,
    what_events_write_together_is_what_they_write_alone,
    values_of_every_type_arrive_exactly,
    items_of_an_array_become_rows,
    trying_an_event_shows_what_it_would_do,
    what_does_not_fit_is_refused_and_not_bent,
    a_column_that_changes_its_type_is_noticed,
    values_are_compared_as_their_columns_are,
    events_of_a_row_keep_their_order_in_a_batch,
    the_events_own_id_and_time_cannot_be_taken_by_its_payload,
    what_an_event_does_not_have_has_no_silent_effect,
    a_batch_takes_few_round_trips,
    an_applier_in_rust_may_take_whole_batches,
);

/// `fields FROM …` with one row per element of a JSON array, for MySQL 5.7, which has no JSON_TABLE.
fn array_elements(array: &str, fields: &[&str]) -> String {
    let column = |field| {
        format!("JSON_UNQUOTE(JSON_EXTRACT({array}, CONCAT('$[', i - 1, '].{field}'))) AS {field}")
    };
    let columns = fields.iter().map(column).collect::<Vec<_>>().join(", ");
    format!("{columns} FROM {} WHERE i <= JSON_LENGTH({array})", number_series(1_000))
}

/// The accounts' balances by one statement, and a row for each event by another.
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
    let diary = Diary::default();
    let mut bodies: Vec<String> =
        (0..500).map(|n| points(&format!("evt-{n}"), 1 + n % 10, n)).collect();
    // Without points: its batches are divided until it is alone.
    bodies.insert(333, points("no-points", 1, 1).replace("points\":1", "p\":1"));
    send_all(&client(&emulator.endpoint()), "orders", &bodies).await;
    let config = parse_config(&config_text(&database, &emulator.endpoint(), &applier(&database)));
    assert_eq!(config.appliers[0].check(&database.store()), [], "the database can read them");
    let service = Prepared::new(config).observe(diary.observer());
    let running = service.start().await.unwrap();
    until_settled(&emulator, "orders", &database).await;
    running.drain().await;
    assert_eq!(database.processed(), 500);
    assert_eq!(database.held(), ["rejected"]);
    assert_eq!(database.number("SELECT sum(balance) FROM account"), 499 * 500 / 2);
    assert_eq!(database.balance(3), (0..50).map(|n| 10 * n + 2).sum::<i64>());
    assert_eq!(database.number("SELECT count(*) FROM ledger"), 500);
    assert_eq!(database.number("SELECT points FROM ledger WHERE event_id = 'evt-7'"), 7);
    assert!(diary.count("committed") < 500, "it was done by batches");
}

async fn values_of_every_type_arrive_exactly(kind: Kind) {
    let database = Database::new(kind);
    let (bytes, json, double, timestamp, text) = match kind {
        Kind::Sqlite => ("BLOB", "TEXT", "REAL", "TEXT", "TEXT"),
        Kind::Postgres => ("BYTEA", "JSONB", "DOUBLE PRECISION", "TIMESTAMPTZ", "TEXT"),
        // The server's default need not be utf8mb4, and must not show.
        Kind::Mysql => {
            ("BLOB", "JSON", "DOUBLE", "TIMESTAMP(6) NULL", "TEXT CHARACTER SET utf8mb4")
        }
    };
    database.execute(&format!(
        "CREATE TABLE v (big BIGINT, small INTEGER, num NUMERIC(30, 4), real_ {double}, t {text},
                         yes BOOLEAN, at_ {timestamp}, doc {json}, raw {bytes})"
    ));
    let names = ["big", "small", "num", "real_", "t", "yes", "at_", "doc", "raw"];
    let types = "at_.type = \"timestamp\"\nraw.type = \"bytes\"\nnum.type = \"decimal\"\nreal_.type = \"decimal\"\n";
    let optional: String = names.iter().map(|name| format!("{name}.optional = true\n")).collect();
    let marks = names.map(|name| format!(":{name}")).join(", ");
    let applier = format!(
        "[[applier]]\nevent_type = \"v\"\nsql = \"INSERT INTO v VALUES ({marks})\"\nrows = 1
         [applier.parameters]\n{optional}{types}"
    );
    let emulator = emulator(&["orders"]);
    let event = |id: &str, payload: &str| {
        format!(r#"{{"event_id":"{id}","event_type":"v","payload":{payload}}}"#)
    };
    let bodies = [
        event(
            "1",
            r#"{"big": 9007199254740993, "small": -1, "num": 12345678901.25, "real_": 0.1,
                "t": "it's; \"\\ \n-- :t 积分😀", "yes": true,
                "at_": "2025-12-01T08:00:00.123456+08:00", "doc": {"n": 9007199254740993},
                "raw": "AP8="}"#,
        ),
        event("2", r#"{"big": -9223372036854775808, "num": -0.0001, "yes": false, "t": ""}"#),
    ];
    send_all(&client(&emulator.endpoint()), "orders", &bodies).await;
    let config = config_text(&database, &emulator.endpoint(), &applier);
    let running = Prepared::new(parse_config(&config)).start().await.unwrap();
    until_empty(&emulator, "orders").await;
    running.drain().await;
    assert_eq!(database.held(), Vec::<String>::new());
    let newline = match kind {
        Kind::Sqlite => "'it''s; \"\\ ' || char(10) || '-- :t 积分😀'",
        Kind::Postgres => "'it''s; \"\\ ' || chr(10) || '-- :t 积分😀'",
        Kind::Mysql => "concat('it''s; \"\\\\ ', char(10), '-- :t 积分😀')",
    };
    let (time, document, raw) = match kind {
        Kind::Sqlite => ("'2025-12-01 00:00:00.123456'", "'{\"n\": 9007199254740993}'", "x'00ff'"),
        Kind::Postgres => {
            ("'2025-12-01 00:00:00.123456+00'", "'{\"n\": 9007199254740993}'", "'\\x00ff'")
        }
        // To MySQL a document is no text, and MariaDB has no casts to JSON.
        Kind::Mysql => {
            ("'2025-12-01 00:00:00.123456'", "JSON_OBJECT('n', 9007199254740993)", "x'00ff'")
        }
    };
    let first = format!(
        "SELECT count(*) FROM v WHERE big = 9007199254740993 AND small = -1 AND
         num = 12345678901.25 AND real_ = 0.1 AND t = {newline} AND yes AND at_ = {time} AND
         doc = {document} AND raw = {raw}"
    );
    assert_eq!(database.number(&first), 1);
    let second = "SELECT count(*) FROM v WHERE big = -9223372036854775808 AND num = -0.0001 AND
                  NOT yes AND t = '' AND small IS NULL AND real_ IS NULL AND at_ IS NULL AND
                  doc IS NULL AND raw IS NULL";
    assert_eq!(database.number(second), 1);
}

/// Adds up before it writes; refuses batches with an event of account 2 in them, and that event alone.
struct Sums;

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

impl Applier for Sums {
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
        match events.iter().any(|event| event.account_id == 2) {
            true => panic!("one of them is of account 2"),
            false => Ok(()),
        }
    }
}

async fn an_applier_in_rust_may_take_whole_batches(kind: Kind) {
    let database = Database::new(kind).with_accounts(1);
    let emulator = emulator(&["orders"]);
    let diary = Diary::default();
    let mut bodies: Vec<String> = (0..300).map(|n| points(&format!("evt-{n}"), 1, n)).collect();
    bodies.insert(200, points("closed", 2, 1_000_000));
    send_all(&client(&emulator.endpoint()), "orders", &bodies).await;
    let config = config_text(&database, &emulator.endpoint(), "");
    let service = Prepared::new(parse_config(&config)).applier("points.awarded", Sums);
    let running = service.observe(diary.observer()).start().await.unwrap();
    until_empty(&emulator, "orders").await;
    running.drain().await;
    assert_eq!((database.balance(1), database.processed()), (299 * 300 / 2, 300));
    assert_eq!(database.held(), ["rejected"]);
    assert!(diary.count("committed") < 200, "it was done by batches");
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

/// Statements of an applier over the table `t`, with rows that they must change.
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

/// The same events twice: in one batch, and one after the other.
async fn what_events_write_together_is_what_they_write_alone(kind: Kind) {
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
        let may_miss = |name: &&str| {
            applier.contains(&format!(":{name}")) && !applier.contains(&format!("+ :{name}"))
        };
        let optional = ["v", "n"].into_iter().filter(may_miss);
        let applier =
            optional.fold(applier.clone(), |text, name| format!("{text}{name}.optional = true\n"));
        let is_said = applier.contains(":v") && random.random_bool(0.5);
        let applier = applier + if is_said { "v.type = \"decimal\"\n" } else { "" };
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
            // Why one fails may differ: PostgreSQL looks at a value before the row or after it, as it plans.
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

/// BEGIN, the claims, the values, the statements, COMMIT: whatever the number of events.
async fn a_batch_takes_few_round_trips(kind: Kind) {
    if kind == Kind::Sqlite {
        return;
    }
    let database = Database::new(kind).with_accounts(10);
    database.store().run_alone(migrate).unwrap().unwrap();
    let mut url: url::Url = database.url.parse().unwrap();
    let wire = Wire::to(url.port().unwrap(), Cut::Never, 1);
    url.set_port(Some(wire.port)).unwrap();
    let config = parse_config(&config_text(&database, "http://127.0.0.1:1", POINTS_APPLIER));
    let store = store_at(url.as_str());
    let declared = config.appliers[0].clone();
    let executor = BatchExecutor::new("c", "points.awarded", declared, store);
    let mut taken = Vec::new();
    for round in 0..3 {
        let event =
            |n: i64| Envelope::default().read(&points(&format!("{round}-{n}"), 1 + n % 10, 1));
        let events: Vec<Received> = (0..64).map(|n| event(n).unwrap()).collect();
        let candidate = |event| Candidate::new(event, "q", "m");
        let batch: Vec<Candidate<'_>> = events.iter().map(candidate).collect();
        let before = wire.round_trips();
        let verdicts = apply_batch(&executor, &batch, Duration::from_secs(60));
        assert!(verdicts.iter().all(|(verdict, _)| *verdict == Verdict::Applied), "{verdicts:?}");
        taken.push(wire.round_trips() - before);
    }
    // diesel switches several statements a round trip on and off again, each time by another one.
    // MySQL has no blocks: a round trip an event.
    let expected = match kind {
        Kind::Mysql if !database.is_mariadb() => 9 + 64,
        Kind::Mysql => 10,
        _ => 5,
    };
    assert_eq!(taken[1..], [expected; 2], "the first learns what the statements want");
}

/// As the README has it.
async fn items_of_an_array_become_rows(kind: Kind) {
    let database = Database::new(kind);
    database.execute("CREATE TABLE orders (id BIGINT PRIMARY KEY, customer VARCHAR(40))");
    database
        .execute("CREATE TABLE order_item (order_id BIGINT, sku VARCHAR(40), quantity INTEGER)");
    let items = match kind {
        Kind::Sqlite => "value ->> 'sku', value ->> 'quantity' FROM json_each(:items)",
        Kind::Postgres => {
            "sku, quantity FROM jsonb_to_recordset(:items) AS i (sku text, quantity int)"
        }
        Kind::Mysql if database.is_mysql_5_7() => &array_elements(":items", &["sku", "quantity"]),
        Kind::Mysql => {
            "sku, quantity FROM JSON_TABLE(:items, '$[*]' COLUMNS (sku VARCHAR(40) PATH '$.sku',
                 quantity INT PATH '$.quantity')) AS i"
        }
    };
    let applier = format!(
        r#"
        [[applier]]
        event_type = "order.placed"
        sql = [
          "INSERT INTO orders (id, customer) VALUES (:order_id, :customer.name)",
          """INSERT INTO order_item SELECT :order_id, {items}""",
        ]
        "#
    );
    let emulator = emulator(&["orders"]);
    let body = |n: u32| {
        format!(
            r#"{{"event_id":"{n}","event_type":"order.placed","payload":{{"order_id":{n},
                "customer":{{"name":"Li"}},"items":[{{"sku":"a","quantity":{n}}},{{"sku":"b","quantity":1}}]}}}}"#
        )
    };
    let bodies: Vec<String> = (1..=40).map(body).collect();
    send_all(&client(&emulator.endpoint()), "orders", &bodies).await;
    let config = config_text(&database, &emulator.endpoint(), &applier);
    let running = Prepared::new(parse_config(&config)).start().await.unwrap();
    until_empty(&emulator, "orders").await;
    running.drain().await;
    assert_eq!(database.held(), Vec::<String>::new());
    assert_eq!(database.number("SELECT count(*) FROM orders WHERE customer = 'Li'"), 40);
    assert_eq!(database.number("SELECT sum(quantity) FROM order_item"), 40 * 41 / 2 + 40);
}

async fn trying_an_event_shows_what_it_would_do(kind: Kind) {
    let database = Database::new(kind).with_accounts(1);
    let folder = database.folder.path();
    let (file, event) = (folder.join("hapax.toml"), folder.join("event.json"));
    std::fs::write(&file, config_text(&database, "http://127.0.0.1:1", POINTS_APPLIER)).unwrap();
    let try_event = |body: String| {
        std::fs::write(&event, body).unwrap();
        run(hapax().arg("try").arg(&event).arg("--config").arg(&file))
    };
    let (code, output, errors) = try_event(points("evt-1", 1, 5));
    assert_eq!((code, errors.as_str()), (0, ""), "{output}");
    for part in
        [":points = 5", "/points of the payload", "statement 1: 1 row", "nothing was changed"]
    {
        assert!(output.contains(part), "{output} should say {part:?}");
    }
    assert_eq!(output.contains(r#"{"id": 1, "balance": 5}"#), kind == Kind::Postgres, "{output}");
    for (body, reason) in [
        (points("evt-1", 7, 5), "statement 1 changed 0 rows instead of 1"),
        (points("evt-1", 1, 5).replace("\"points\"", "\"p\""), "the payload has no /points"),
        (points("evt-1", 1, 5).replace("awarded", "burnt"), "no [[applier]] has event_type"),
        ("{}".to_owned(), "/event_type is missing"),
    ] {
        let (code, output, errors) = try_event(body);
        assert!(code == 1 && errors.contains(reason), "{output}{errors} should say {reason:?}");
    }
    assert_eq!(database.balance(1), 0);
}

/// Applies events whose payloads these are, in one batch; returns how many were.
fn applied(database: &Database, applier: &BatchExecutor, payloads: &[&str]) -> usize {
    let event = |payload: &&str| {
        let id: u64 = rand::random();
        let body = format!(r#"{{"event_id":"{id}","event_type":"v","payload":{payload}}}"#);
        Envelope::default().read(&body).unwrap()
    };
    let events: Vec<Received> = payloads.iter().map(event).collect();
    let candidate = |event| Candidate::new(event, "q", "m");
    let batch: Vec<Candidate<'_>> = events.iter().map(candidate).collect();
    let verdicts = apply_batch(applier, &batch, Duration::from_secs(60));
    println!("{:?}: {payloads:?}: {verdicts:?}", database.kind);
    verdicts.iter().filter(|(verdict, _)| *verdict == Verdict::Applied).count()
}

fn executor(database: &Database, sql: &str) -> BatchExecutor {
    application_of(database, &[sql])
}

fn application_of(database: &Database, statements: &[&str]) -> BatchExecutor {
    let applier = format!("[[applier]]\nevent_type = \"v\"\nsql = {statements:?}");
    let config = parse_config(&config_text(database, "http://127.0.0.1:1", &applier));
    let store = database.store();
    store.run_alone(migrate).unwrap().unwrap();
    let declared = config.appliers[0].clone();
    BatchExecutor::new("c", "v", declared, store)
}

async fn what_does_not_fit_is_refused_and_not_bent(kind: Kind) {
    let add = "UPDATE t SET n = n + :n WHERE id = :id";
    let mut cases = vec![
        ("", add, r#"{"id":1,"n":1.5}"#, false),
        ("", add, r#"{"id":1,"n":"many"}"#, false),
        ("", "INSERT INTO t (id, n) VALUES (:id, :n)", r#"{"id":5,"n":{"value":1}}"#, false),
        ("", add, r#"{"id":1,"n":"NaN"}"#, false),
        ("", add, r#"{"id":1,"n":2}"#, true),
        // A word like a table's, and an item with a comma in it, say nothing of this column.
        (
            "CREATE TABLE n (id BIGINT); CREATE TABLE ledger (memo VARCHAR(99), id VARCHAR(9), n BIGINT)",
            "INSERT INTO ledger (memo, id, n) VALUES ('refund, full', :id, :n)",
            r#"{"id":"Li","n":1}"#,
            true,
        ),
        // A default takes nothing of that.
        (
            "",
            "UPDATE t SET n = n + coalesce(:n, 0) WHERE id = :id",
            r#"{"id":1,"n":"1,000"}"#,
            false,
        ),
        // The row comes from another table than that which gets it.
        (
            "CREATE TABLE copied (id VARCHAR(40), n BIGINT)",
            "INSERT INTO copied (id, n) SELECT :event_id, n FROM t WHERE id = :id",
            r#"{"id":1}"#,
            true,
        ),
        // Its name has that of the table with numbers in it.
        (
            "CREATE TABLE notes (id VARCHAR(9))",
            "INSERT INTO notes (id) VALUES (:id)",
            r#"{"id":"one"}"#,
            true,
        ),
    ];
    match kind {
        Kind::Sqlite => cases.extend([
            ("", "INSERT INTO t (id, n) VALUES (:id, :n)", r#"{"id":7,"n":"fifty"}"#, false),
            ("", "UPDATE t SET n = :n WHERE id = 2", r#"{"n":"12 x"}"#, false),
            ("", "UPDATE t SET n = :n WHERE id = 2", r#"{"n":"10.50"}"#, false),
            ("", "UPDATE t SET n = 1 WHERE id = :id", r#"{"id":"18446744073709551614"}"#, false),
            (
                "CREATE TABLE s (n INTEGER) STRICT",
                "INSERT INTO s SELECT :n",
                r#"{"n":"fifty"}"#,
                false,
            ),
        ]),
        Kind::Postgres => cases.extend([
            ("CREATE TABLE c (code CHAR(3))", "INSERT INTO c VALUES (:c)", r#"{"c":"EUR"}"#, true),
            (
                "CREATE DOMAIN amount AS bigint NOT NULL; CREATE TABLE d (n amount)",
                "INSERT INTO d VALUES (:n)",
                r#"{"n":5}"#,
                true,
            ),
            (
                "CREATE TABLE e (found bigint, x numeric)",
                "UPDATE e SET found = found + 1 WHERE x = :x",
                r#"{"x":5}"#,
                true,
            ),
            ("", "INSERT INTO e VALUES (1, :x)", r#"{"x":"Infinity"}"#, false),
            (
                "CREATE DOMAIN sku AS varchar(5); CREATE DOMAIN short AS sku; CREATE TABLE g (sku short)",
                "INSERT INTO g VALUES (:sku)",
                r#"{"sku":"ABCDE-RED"}"#,
                false,
            ),
            ("", "INSERT INTO g VALUES (:sku)", r#"{"sku":"ABCDE"}"#, true),
            (
                "CREATE TABLE h (at timestamptz)",
                "INSERT INTO h VALUES (:at)",
                r#"{"at":17645401151}"#,
                false,
            ),
            ("", "INSERT INTO h VALUES (:at)", r#"{"at":"1764541231"}"#, true),
            ("", "INSERT INTO h VALUES (:at)", r#"{"at":"20251231"}"#, true),
            ("", "INSERT INTO h VALUES (to_timestamp(:at))", r#"{"at":1764540115}"#, true),
            (
                "CREATE TABLE i (day date CHECK (day = '2026-01-01'))",
                "INSERT INTO i VALUES (:at)",
                r#"{"at":"2026-01-02T07:30:00+08:00"}"#,
                true,
            ),
            ("", "INSERT INTO i VALUES (:at)", r#"{"at":"2026-01-01"}"#, true),
            (
                "CREATE TABLE f (raw bytea)",
                "INSERT INTO f VALUES (:b)",
                r#"{"b":"hello123"}"#,
                true,
            ),
        ]),
        Kind::Mysql => cases.extend([
            ("", "DELETE FROM t WHERE id IN (:id)", r#"{"id":"1-A"}"#, false),
            ("", "DELETE FROM t WHERE :id = id", r#"{"id":"1 x"}"#, false),
            ("", "INSERT INTO t (id, n) VALUES (:id, :n)", r#"{"id":7,"n":"1.5"}"#, false),
            (
                "CREATE FUNCTION refuse(x INT) RETURNS INT DETERMINISTIC BEGIN
                     IF x = 2 THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'no'; END IF;
                     RETURN x; END",
                "SELECT refuse(:n)",
                r#"{"n":2}"#,
                false,
            ),
            ("", "SELECT refuse(:n)", r#"{"n":3}"#, true),
        ]),
    }
    let database = Database::new(kind);
    database.execute("CREATE TABLE t (id BIGINT PRIMARY KEY, n BIGINT NOT NULL)");
    database.execute("INSERT INTO t VALUES (1, 0)");
    for (make, sql, payload, fits) in cases {
        if !make.is_empty() {
            database.batch(make);
        }
        let executor = executor(&database, sql);
        for payloads in [vec![payload], vec![payload, payload]] {
            let expected = if fits { payloads.len() } else { 0 };
            assert_eq!(applied(&database, &executor, &payloads), expected, "{sql} {payload}");
        }
    }
    assert_eq!(database.number("SELECT n FROM t WHERE id = 1"), 6);
}

async fn a_column_that_changes_its_type_is_noticed(kind: Kind) {
    let database = Database::new(kind);
    if kind != Kind::Postgres {
        // For numbers, 0012 is 12.
        database.execute("CREATE TABLE card (id BIGINT, code BIGINT)");
        let executor = executor(&database, "INSERT INTO card (id, code) VALUES (1, :code)");
        assert_eq!(applied(&database, &executor, &[r#"{"code":"0012"}"#]), 1);
        database.batch("DROP TABLE card; CREATE TABLE card (id BIGINT, code VARCHAR(9))");
        let twice = [r#"{"code":"0012"}"#; 2];
        while applied(&database, &executor, &twice) == 0 {}
        assert_eq!(database.number("SELECT count(*) FROM card WHERE code = '0012'"), 2);
        database.batch("DROP TABLE card; CREATE TABLE card (id BIGINT, code BIGINT)");
        assert_eq!(applied(&database, &executor, &[r#"{"code":"word"}"#]), 0);
        database.batch("DROP TABLE card; CREATE TABLE card (id BIGINT, code VARCHAR(9))");
        assert_eq!(
            applied(&database, &executor, &[r#"{"code":"word"}"#]),
            1,
            "the column takes it"
        );
        return;
    }
    database.execute("CREATE TABLE t (id BIGINT, x REAL)");
    let executor = executor(&database, "INSERT INTO t VALUES (1, :x)");
    assert_eq!(applied(&database, &executor, &[r#"{"x":1.5}"#]), 1);
    database.execute("ALTER TABLE t ALTER x TYPE numeric");
    let exact = [r#"{"x":1234567.89}"#; 2];
    while applied(&database, &executor, &exact) == 0 {}
    assert_eq!(database.number("SELECT count(*) FROM t WHERE x = 1234567.89"), 2);
}

/// A text is compared as what its column holds, and a number with texts as a text: else many are alike.
async fn values_are_compared_as_their_columns_are(kind: Kind) {
    if kind == Kind::Postgres {
        return;
    }
    let database = Database::new(kind);
    database.batch(
        "CREATE TABLE account (id VARCHAR(40), spent BIGINT, held BIGINT);
         INSERT INTO account VALUES ('1541815603606036481', 5000, 0), ('1541815603606036480', 0, 0)",
    );
    let sums = ["spent + held", "(spent + held)", "held + spent + :cents"];
    for (number, sum) in (1..).zip(sums) {
        let limited =
            format!("UPDATE account SET spent = spent + :cents WHERE id = :id AND {sum} <= :limit");
        let executor = executor(&database, &limited);
        for id in ["1541815603606036481", "1541815603606036480"] {
            let payload = format!(r#"{{"id":{id},"cents":1,"limit":"1000"}}"#);
            assert_eq!(applied(&database, &executor, &[&payload]), 1);
        }
        assert_eq!(database.number("SELECT max(spent) FROM account"), 5_000);
        assert_eq!(database.number("SELECT min(spent) FROM account"), number);
    }
    // 12 would be '0012' as a number, and the points another customer's.
    database.batch(
        "CREATE TABLE card (number VARCHAR(9), points BIGINT); CREATE TABLE book (customer BIGINT);
         INSERT INTO card VALUES ('0012', 0)",
    );
    let both = "UPDATE card SET points = 1 WHERE number = :customer AND NOT EXISTS (SELECT 1 FROM book WHERE customer = :customer)";
    let both = self::executor(&database, both);
    assert_eq!(applied(&database, &both, &[r#"{"customer":12}"#]), 1);
    assert_eq!(database.number("SELECT points FROM card"), 0);
    // Where the text is only kept, nothing can be mistaken.
    let kept = "INSERT INTO card (number, points) VALUES (:customer, :customer)";
    let kept = self::executor(&database, kept);
    assert_eq!(applied(&database, &kept, &[r#"{"customer":12}"#]), 1);
    assert_eq!(applied(&database, &kept, &[r#"{"customer":"12"}"#]), 1);
    assert_eq!(applied(&database, &kept, &[r#"{"customer":"0012"}"#]), 1);
    assert_eq!(database.number("SELECT max(points) FROM card WHERE number = '0012'"), 12);
    // A limit that is kept as a text, too, is still a number.
    database.execute("CREATE TABLE log (told VARCHAR(40))");
    let limited =
        "UPDATE account SET spent = spent + :cents WHERE id = :id AND spent + held <= :limit";
    let logged = [limited, "INSERT INTO log (told) VALUES (:limit)"];
    let logged = application_of(&database, &logged);
    let payload = r#"{"id":"1541815603606036481","cents":1,"limit":"1000"}"#;
    assert_eq!(applied(&database, &logged, &[payload]), 1);
    assert_eq!(database.number("SELECT max(spent) FROM account"), 5_000);
    if kind == Kind::Mysql {
        database.batch(
            "CREATE TABLE customer (id BIGINT, level ENUM('0', '1', '2')); INSERT INTO customer VALUES (7, '1')",
        );
        let joined = "UPDATE account a JOIN customer c ON c.id = 7 SET a.held = 1 WHERE a.id = :id AND c.level = :level";
        let joined = self::executor(&database, joined);
        let payload = r#"{"id":1541815603606036481,"level":1}"#;
        assert_eq!(applied(&database, &joined, &[payload]), 1);
        assert_eq!(database.number("SELECT CAST(sum(held) AS SIGNED) FROM account"), 1);
    }
}

/// A partition may be made a moment later; what violates a check never fits.
#[test]
fn a_row_without_a_partition_waits_for_one() {
    let database = Database::new(Kind::Postgres);
    database.batch(
        "CREATE TABLE ledger (id bigint, n bigint CHECK (n > 0)) PARTITION BY RANGE (id);
         CREATE TABLE ledger_1 PARTITION OF ledger FOR VALUES FROM (1) TO (10)",
    );
    let executor = executor(&database, "INSERT INTO ledger VALUES (:id, :n)");
    let verdict = |payload: &str| {
        let id: u64 = rand::random();
        let body = format!(r#"{{"event_id":"{id}","event_type":"v","payload":{payload}}}"#);
        let event = Envelope::default().read(&body).unwrap();
        let batch = [Candidate::new(&event, "q", "m")];
        apply_batch(&executor, &batch, Duration::from_secs(60)).remove(0).0
    };
    assert_eq!(verdict(r#"{"id":10,"n":1}"#), Verdict::Failed);
    assert_eq!(verdict(r#"{"id":1,"n":0}"#), Verdict::Held(HoldReason::Rejected));
    database.execute("CREATE TABLE ledger_2 PARTITION OF ledger FOR VALUES FROM (10) TO (20)");
    assert_eq!(verdict(r#"{"id":10,"n":1}"#), Verdict::Applied);
}

/// Statements that compare times find the same text by either way.
#[test]
fn a_batch_has_times_as_they_are_bound_alone() {
    let database = Database::new(Kind::Sqlite);
    database.execute("CREATE TABLE seen (at TEXT)");
    let of_batch =
        "INSERT INTO seen SELECT value ->> 'occurred_at' FROM json_each(:batch) WHERE true";
    for sql in ["INSERT INTO seen (at) VALUES (:occurred_at)", of_batch] {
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

/// Where nothing was inserted, it is that of an earlier event's row, or of a claim.
#[test]
fn the_id_of_another_events_row_is_told() {
    for (kind, last_id, unless) in [
        (Kind::Sqlite, "last_insert_rowid()", "ON CONFLICT (id) DO NOTHING"),
        (Kind::Mysql, "LAST_INSERT_ID()", "ON DUPLICATE KEY UPDATE id = id"),
        (Kind::Postgres, "lastval()", "ON CONFLICT (id) DO NOTHING"),
    ] {
        let database = Database::new(kind);
        let insert = "INSERT INTO customer (name) VALUES (:name)";
        let between = "UPDATE stock SET left = left - 1 WHERE id = :id";
        let order = format!("INSERT INTO orders (customer) VALUES ({last_id})");
        let unless = format!("{insert} {unless}");
        let found = format!("{insert} ON DUPLICATE KEY UPDATE id = LAST_INSERT_ID(id)");
        for (statements, is_right) in [
            (vec![insert, between, &order], true),
            (vec![&found, &order], true),
            (vec![&unless, &order], false),
            (vec![&order], false),
        ] {
            let applier = format!("[[applier]]\nevent_type = \"v\"\nsql = {statements:?}");
            let config = parse_config(&config_text(&database, "http://127.0.0.1:1", &applier));
            let concerns = config.appliers[0].concerns();
            let is_told =
                concerns.iter().any(|concern| concern.contains("the ID from another event"));
            assert_eq!(is_told, !is_right, "{statements:?}: {concerns:?}");
        }
    }
}

/// What looks for the state that the one before has left.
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

/// The payload may have a member of the same name, which is another thing.
async fn the_events_own_id_and_time_cannot_be_taken_by_its_payload(kind: Kind) {
    let database = Database::new(kind);
    database.execute("CREATE TABLE t (id VARCHAR(40))");
    let of_batch = match kind {
        Kind::Sqlite => {
            "INSERT INTO t SELECT value ->> 'event_id' FROM json_each(:batch) WHERE true"
        }
        Kind::Postgres => {
            "INSERT INTO t SELECT event_id FROM jsonb_to_recordset(:batch) AS e (event_id text)"
        }
        Kind::Mysql if database.is_mysql_5_7() => {
            &format!("INSERT INTO t SELECT {}", array_elements(":batch", &["event_id"]))
        }
        Kind::Mysql => {
            "INSERT INTO t SELECT event_id FROM JSON_TABLE(:batch, '$[*]' COLUMNS (event_id VARCHAR(40) PATH '$.event_id')) AS e"
        }
    };
    let executor = executor(&database, of_batch);
    assert_eq!(applied(&database, &executor, &[r#"{"event_id":"concert"}"#]), 1);
    assert_eq!(database.number("SELECT count(*) FROM t WHERE id = 'concert'"), 0);
    let said = format!("{POINTS_APPLIER}[applier.parameters]\nevent_id = {{ optional = true }}\n")
        .replace("rows = 1", "")
        .replace(":points", ":event_id");
    let error = try_config(&config_text(&database, "http://127.0.0.1:1", &said)).unwrap_err();
    assert!(error.contains("it is the event's own"), "{error}");
}

/// A comparison with nothing finds no row, and a sum with nothing is nothing: the event would be lost, or the balance.
async fn what_an_event_does_not_have_has_no_silent_effect(kind: Kind) {
    let database = Database::new(kind);
    database.execute("CREATE TABLE t (id BIGINT, n BIGINT, changed_at TIMESTAMP NULL)");
    database.execute("INSERT INTO t (id, n) VALUES (1, 100)");
    let dated = "UPDATE t SET n = :n, changed_at = :occurred_at WHERE id = 1 AND (changed_at IS NULL OR changed_at <= :occurred_at)";
    let of_event = executor(&database, dated);
    assert_eq!(applied(&database, &of_event, &[r#"{"n":5}"#]), 0, "it has no time");
    let applier = |more: &str| {
        let applier = format!("{POINTS_APPLIER}[applier.parameters]\n{more}");
        try_config(&config_text(&database, "http://127.0.0.1:1", &applier))
    };
    let error = applier("points = { optional = true }").unwrap_err();
    assert!(error.contains("write coalesce(:points, 0)"), "{error}");
    let text = "[[applier]]\nevent_type = \"v\"\nsql = \"UPDATE t SET changed_at = :occurred_at\"\n[applier.parameters]\noccurred_at.optional = true";
    let config = parse_config(&config_text(&database, "http://127.0.0.1:1", text));
    let may_miss = BatchExecutor::new("c", "v", config.appliers[0].clone(), database.store());
    assert_eq!(applied(&database, &may_miss, &["{}"]), 1);
}

/// They count a row that was there already as two.
#[test]
fn rows_of_an_upsert_cannot_be_counted_on_mysql() {
    let database = Database::new(Kind::Mysql);
    let applier = "[[applier]]\nevent_type = \"v\"\nrows = 1\nsql = \"INSERT INTO t (id, n) VALUES (:id, :n) ON DUPLICATE KEY UPDATE n = n + VALUES(n)\"";
    let config = |more: &str| try_config(&config_text(&database, "http://127.0.0.1:1", more));
    let error = config(applier).unwrap_err();
    assert!(error.contains("leave `rows` out"), "{error}");
    config(&applier.replace("rows = 1\n", "")).unwrap();
}
