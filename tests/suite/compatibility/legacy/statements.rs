//! `[[applier.statement]]` stores the values that it used to.

use super::{BATCH, Installation, tour_before};
use crate::common::{Kind, block_on, points};

crate::on_each_database!(
    batch_sql_applies_each_event_once,
    declared_types_decide_arithmetic,
    reserved_names_and_quoted_text_keep_their_meaning,
    every_type_is_stored_exactly,
);

/// Inserts `values` into the table `v` twice: by `sql`, and by `batch_sql`.
fn inserting(
    kind: Kind,
    parameters: &[(&str, &str)],
    optional: bool,
    values: &str,
) -> Installation {
    let declare = |(name, kind): &(&str, &str)| {
        format!("{name} = {{ pointer = '/{name}', type = '{kind}', optional = {optional} }}\n")
    };
    let text = format!(
        "{}[[applier]]\nevent_type = 'v'\n[applier.parameters]\n{}
         [[applier.statement]]\nrows = 1\nsql = '''INSERT INTO v VALUES ({})'''
         [[applier.statement]]\nrows = 1\nbatch_sql = '''INSERT INTO v SELECT {} FROM batch'''",
        tour_before("[[applier]]"),
        parameters.iter().map(declare).collect::<String>(),
        values.replace('@', ":"),
        values.replace('@', "batch."),
    );
    Installation::new(kind, &text)
}

fn event(id: &str, payload: &str) -> String {
    format!(r#"{{"event_id":"{id}","event_type":"v","payload":{payload}}}"#)
}

async fn batch_sql_applies_each_event_once(kind: Kind) {
    let set = "SET balance = balance + s.points";
    let mut statements = BATCH.to_owned();
    if kind == Kind::Mysql {
        statements = BATCH.replace(&format!("{set}\nFROM"), "JOIN").replace("WHERE", "ON");
        statements = statements.replace("account.id", &format!("account.id {set}"));
    }
    let site = Installation::new(kind, &(tour_before("[[applier.st").to_owned() + &statements));
    let mut bodies: Vec<_> = (0..200).map(|n| points(&format!("e{n}"), 1 + n % 2, n)).collect();
    bodies.extend_from_within(50..150);
    bodies.insert(70, points("no-account", 77, 1));
    bodies.insert(90, points("large", 3, 9_007_199_254_740_993));
    site.consume(&bodies).await;
    let balances = [1, 2, 3].map(|account| site.database.balance(account));
    assert_eq!(balances, [9_900, 10_000, 9_007_199_254_740_993]);
    assert_eq!((site.count("ledger"), site.count("held_message")), (201, 1));
}

async fn declared_types_decide_arithmetic(kind: Kind) {
    let site = inserting(kind, &[("n", "numeric"), ("d", "double")], false, "@n / 2, @d / 3");
    site.database.execute("CREATE TABLE v (half NUMERIC(10, 2), third DOUBLE PRECISION)");
    site.consume(&[event("1", r#"{"n":5.0,"d":1}"#)]).await;
    site.assert_nothing_is_held();
    assert_eq!(site.count("v WHERE half = 2.5 AND third = 0.3333333333333333e0"), 2);
}

async fn reserved_names_and_quoted_text_keep_their_meaning(kind: Kind) {
    let values =
        "/* 批次 :x FROM batch */ @batch, -- 注释\n@event_id, ':x FROM batch', @occurred_at";
    let site = inserting(kind, &[("batch", "bigint"), ("event_id", "text")], false, values);
    site.database.execute("CREATE TABLE v (n BIGINT, id TEXT, t TEXT, happened TIMESTAMP NULL)");
    site.consume(&[event("outer", r#"{"batch":"7","event_id":"inner"}"#)]).await;
    site.assert_nothing_is_held();
    let expected = "n = 7 AND id = 'outer' AND t = ':x FROM batch' AND happened IS NULL";
    assert_eq!(site.count(&format!("v WHERE {expected}")), 2);
}

async fn every_type_is_stored_exactly(kind: Kind) {
    let names = ["big", "small", "num", "dbl", "txt", "yes", "ts", "doc", "raw"];
    let types =
        ["bigint", "integer", "numeric", "double", "text", "boolean", "timestamp", "json", "bytes"];
    let parameters: Vec<_> = names.into_iter().zip(types).collect();
    let site = inserting(kind, &parameters, true, &format!("@{}", names.join(", @")));
    let (number, text, time, json, bytes, raw) = match kind {
        Kind::Sqlite => ("TEXT", "TEXT", "TEXT", "TEXT", "BLOB", "x'00ff'"),
        Kind::Postgres => ("NUMERIC", "TEXT", "TIMESTAMPTZ", "JSONB", "BYTEA", "'\\x00ff'"),
        Kind::Mysql => {
            ("DECIMAL(30, 2)", "LONGTEXT CHARSET utf8mb4", "DATETIME(6)", "TEXT", "BLOB", "x'00ff'")
        }
    };
    site.database.execute(&format!(
        "CREATE TABLE v (big BIGINT, small INTEGER, num {number}, dbl DOUBLE PRECISION, txt {text},
             yes BOOLEAN, ts {time}, doc {json}, raw {bytes})"
    ));
    let long = "积分😀".repeat(7_000);
    let full = format!(
        r#"{{"big": 9007199254740993, "small": -1, "num": 19.90, "dbl": 0.1, "txt": "{long}",
            "yes": true, "ts": "2025-12-01T08:00:00.123456+08:00", "doc": {{"n": 1}},
            "raw": "AP8="}}"#
    );
    let sparse = r#"{"num": "1e2", "yes": false, "txt": "", "doc": "text"}"#;
    site.consume(&[event("1", &full), event("2", sparse), event("3", "{}")]).await;
    site.assert_nothing_is_held();
    let zone = if kind == Kind::Postgres { "+00" } else { "" };
    for condition in [
        "big = 9007199254740993 AND small = -1 AND dbl = 0.1 AND yes",
        "num = '19.90' AND doc = '{\"n\": 1}'",
        &format!("ts = '2025-12-01 00:00:00.123456{zone}' AND raw = {raw}"),
        &format!("txt = '{long}'"),
        "num = '100' AND NOT yes AND txt = '' AND doc = '\"text\"'",
        &names.map(|name| format!("{name} IS NULL")).join(" AND "),
    ] {
        assert_eq!(site.count(&format!("v WHERE {condition}")), 2, "{condition:.80}");
    }
}

#[test]
fn postgres_statements_run_in_the_server_time_zone() {
    block_on(async {
        let site = inserting(Kind::Postgres, &[("ts", "timestamp")], false, "@ts, @ts");
        let database = &site.database;
        let name = &database.texts("SELECT current_database()::text AS value")[0];
        database.execute(&format!("ALTER DATABASE {name} SET timezone = 'Asia/Shanghai'"));
        database.execute("CREATE TABLE v (wall TIMESTAMP, instant TIMESTAMPTZ)");
        site.consume(&[event("1", r#"{"ts":"2025-12-01T00:00:00Z"}"#)]).await;
        let expected = "v WHERE wall = '2025-12-01 08:00' AND instant = '2025-12-01 00:00Z'";
        assert_eq!(site.count(expected), 2);
        site.run("verify", 0).await;
    });
}
