//! Binding payload values to columns.

use hapax::internals::executor::BatchExecutor;

use super::fixture::{applied, array_elements, executor, executor_for_all};
use crate::common::{
    Database, Kind, POINTS_APPLIER, TestService, client, config_text, emulator, parse_config,
    send_all, try_config, until_empty,
};

crate::on_each_database!(
    values_of_every_type_are_stored_exactly,
    items_of_an_array_become_rows,
    a_value_that_does_not_fit_its_column_is_rejected,
    a_changed_column_type_is_detected,
    comparisons_use_the_column_type,
    payload_fields_cannot_override_event_metadata,
    a_missing_value_does_not_silently_become_null
);

async fn values_of_every_type_are_stored_exactly(kind: Kind) {
    let database = Database::new(kind);
    let (bytes, json, double, timestamp, text) = match kind {
        Kind::Sqlite => ("BLOB", "TEXT", "REAL", "TEXT", "TEXT"),
        Kind::Postgres => ("BYTEA", "JSONB", "DOUBLE PRECISION", "TIMESTAMPTZ", "TEXT"),
        // The test must not depend on the server's default character set.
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
    let placeholders = names.map(|name| format!(":{name}")).join(", ");
    let applier = format!(
        "[[applier]]\nevent_type = \"v\"\nsql = \"INSERT INTO v VALUES ({placeholders})\"\nrows = 1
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
    let running = TestService::new(parse_config(&config)).start().await.unwrap();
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
        // MySQL does not treat JSON as equal to a string, and MariaDB has no cast to JSON.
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
    let running = TestService::new(parse_config(&config)).start().await.unwrap();
    until_empty(&emulator, "orders").await;
    running.drain().await;
    assert_eq!(database.held(), Vec::<String>::new());
    assert_eq!(database.number("SELECT count(*) FROM orders WHERE customer = 'Li'"), 40);
    assert_eq!(database.number("SELECT sum(quantity) FROM order_item"), 40 * 41 / 2 + 40);
}

async fn a_value_that_does_not_fit_its_column_is_rejected(kind: Kind) {
    let add = "UPDATE t SET n = n + :n WHERE id = :id";
    let mut cases = vec![
        ("", add, r#"{"id":1,"n":1.5}"#, false),
        ("", add, r#"{"id":1,"n":"many"}"#, false),
        ("", "INSERT INTO t (id, n) VALUES (:id, :n)", r#"{"id":5,"n":{"value":1}}"#, false),
        ("", add, r#"{"id":1,"n":"NaN"}"#, false),
        ("", add, r#"{"id":1,"n":2}"#, true),
        // Neither a table named like the column nor a comma in a literal confuses the analysis.
        (
            "CREATE TABLE n (id BIGINT); CREATE TABLE ledger (memo VARCHAR(99), id VARCHAR(9), n BIGINT)",
            "INSERT INTO ledger (memo, id, n) VALUES ('refund, full', :id, :n)",
            r#"{"id":"Li","n":1}"#,
            true,
        ),
        // coalesce() does not bypass the type check.
        (
            "",
            "UPDATE t SET n = n + coalesce(:n, 0) WHERE id = :id",
            r#"{"id":1,"n":"1,000"}"#,
            false,
        ),
        // `id` has different types in the source and destination tables.
        (
            "CREATE TABLE copied (id VARCHAR(40), n BIGINT)",
            "INSERT INTO copied (id, n) SELECT :event_id, n FROM t WHERE id = :id",
            r#"{"id":1}"#,
            true,
        ),
        // The name `notes` contains the name of the table `t`, whose `id` is numeric.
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
    for (setup, sql, payload, fits) in cases {
        if !setup.is_empty() {
            database.batch(setup);
        }
        let executor = executor(&database, sql);
        for payloads in [vec![payload], vec![payload, payload]] {
            let expected = if fits { payloads.len() } else { 0 };
            assert_eq!(applied(&database, &executor, &payloads), expected, "{sql} {payload}");
        }
    }
    assert_eq!(database.number("SELECT n FROM t WHERE id = 1"), 6);
}

async fn a_changed_column_type_is_detected(kind: Kind) {
    let database = Database::new(kind);
    if kind != Kind::Postgres {
        // A numeric column stores "0012" as 12.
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
            "the new column type accepts text"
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

/// Implicit conversion between strings and numbers would match the wrong rows.
async fn comparisons_use_the_column_type(kind: Kind) {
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
    // A numeric comparison would match '0012' and credit the wrong customer.
    database.batch(
        "CREATE TABLE card (number VARCHAR(9), points BIGINT); CREATE TABLE book (customer BIGINT);
         INSERT INTO card VALUES ('0012', 0)",
    );
    let both = "UPDATE card SET points = 1 WHERE number = :customer AND NOT EXISTS (SELECT 1 FROM book WHERE customer = :customer)";
    let both = self::executor(&database, both);
    assert_eq!(applied(&database, &both, &[r#"{"customer":12}"#]), 1);
    assert_eq!(database.number("SELECT points FROM card"), 0);
    // A value that is only stored, not compared, is unambiguous.
    let kept = "INSERT INTO card (number, points) VALUES (:customer, :customer)";
    let kept = self::executor(&database, kept);
    assert_eq!(applied(&database, &kept, &[r#"{"customer":12}"#]), 1);
    assert_eq!(applied(&database, &kept, &[r#"{"customer":"12"}"#]), 1);
    assert_eq!(applied(&database, &kept, &[r#"{"customer":"0012"}"#]), 1);
    assert_eq!(database.number("SELECT max(points) FROM card WHERE number = '0012'"), 12);
    // The limit is compared as a number even though it is also stored as text.
    database.execute("CREATE TABLE log (told VARCHAR(40))");
    let limited =
        "UPDATE account SET spent = spent + :cents WHERE id = :id AND spent + held <= :limit";
    let logged = [limited, "INSERT INTO log (told) VALUES (:limit)"];
    let logged = executor_for_all(&database, &logged);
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

async fn payload_fields_cannot_override_event_metadata(kind: Kind) {
    let database = Database::new(kind);
    database.execute("CREATE TABLE t (id VARCHAR(40))");
    let batch_sql = match kind {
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
    let executor = executor(&database, batch_sql);
    assert_eq!(applied(&database, &executor, &[r#"{"event_id":"concert"}"#]), 1);
    assert_eq!(database.number("SELECT count(*) FROM t WHERE id = 'concert'"), 0);
    let redeclared =
        format!("{POINTS_APPLIER}[applier.parameters]\nevent_id = {{ optional = true }}\n")
            .replace("rows = 1", "")
            .replace(":points", ":event_id");
    let error = try_config(&config_text(&database, "http://127.0.0.1:1", &redeclared)).unwrap_err();
    assert!(error.contains("is event metadata"), "{error}");
}

/// Comparing with NULL would silently drop the event, and adding NULL would erase the balance.
async fn a_missing_value_does_not_silently_become_null(kind: Kind) {
    let database = Database::new(kind);
    database.execute("CREATE TABLE t (id BIGINT, n BIGINT, changed_at TIMESTAMP NULL)");
    database.execute("INSERT INTO t (id, n) VALUES (1, 100)");
    let dated = "UPDATE t SET n = :n, changed_at = :occurred_at WHERE id = 1 AND (changed_at IS NULL OR changed_at <= :occurred_at)";
    let needs_time = executor(&database, dated);
    assert_eq!(applied(&database, &needs_time, &[r#"{"n":5}"#]), 0, "the event has no occurred_at");
    let applier = |more: &str| {
        let applier = format!("{POINTS_APPLIER}[applier.parameters]\n{more}");
        try_config(&config_text(&database, "http://127.0.0.1:1", &applier))
    };
    let error = applier("points = { optional = true }").unwrap_err();
    assert!(error.contains("write coalesce(:points, 0)"), "{error}");
    let text = "[[applier]]\nevent_type = \"v\"\nsql = \"UPDATE t SET changed_at = :occurred_at\"\n[applier.parameters]\noccurred_at.optional = true";
    let config = parse_config(&config_text(&database, "http://127.0.0.1:1", text));
    let allows_missing = BatchExecutor::new("c", "v", config.appliers[0].clone(), database.store());
    assert_eq!(applied(&database, &allows_missing, &["{}"]), 1);
}
