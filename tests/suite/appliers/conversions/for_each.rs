//! `for_each`: one execution of a statement per array element.

use hapax::internals::executor::Verdict;
use hapax::store::HoldReason;

use super::{body, config, database, deliver, executor};
use crate::common::{Cut, Database, Kind, TcpProxy, hapax, run, store_at, try_config};

crate::on_each_database!(
    elements_become_rows,
    a_bad_element_holds_its_whole_event,
    rows_are_counted_for_each_element,
    scalars_and_optional_arrays,
    large_arrays_are_applied_up_to_the_limits,
    try_shows_each_element,
    drill_runs_statements_that_need_column_types,
);

const ORDER: &str = r#"sql = [
    "INSERT INTO orders (id) VALUES (:id)",
    { sql = "INSERT INTO item VALUES (:id, :item_index, :item.sku, :item.quantity)", for_each = ":items" },
    "UPDATE orders SET total = (SELECT sum(quantity) FROM item WHERE order_id = :id) WHERE id = :id",
]"#;
const ONE: &str = r#"{"sku":"a","quantity":1}"#;

fn shop(kind: Kind) -> Database {
    let database = database(kind);
    let charset = if kind == Kind::Mysql { "CHARACTER SET utf8mb4" } else { "" };
    database.batch(&format!(
        "CREATE TABLE orders (id INT PRIMARY KEY, total INT);
         CREATE TABLE item (order_id INT, line INT, sku VARCHAR(40) {charset}, quantity INT, UNIQUE (order_id, sku))"
    ));
    database
}

/// One order for each value of `items`, numbered from `first`.
fn orders(first: usize, items: &[&str]) -> Vec<String> {
    (first..).zip(items).map(|(id, items)| format!(r#"{{"id":{id},"items":{items}}}"#)).collect()
}

fn apply(database: &Database, applier: &str, items: &[&str]) -> Vec<(Verdict, String)> {
    deliver(&executor(database, database.store(), applier), &orders(0, items))
}

fn rows(database: &Database) -> Vec<String> {
    let row = match database.kind {
        Kind::Mysql => "concat_ws(' ', order_id, line, sku, quantity)",
        _ => "order_id || ' ' || line || ' ' || sku || ' ' || quantity",
    };
    let mut rows = database.texts(&format!("SELECT {row} AS value FROM item"));
    rows.sort();
    rows
}

fn many(count: usize) -> String {
    let items: Vec<_> = (0..count).map(|sku| format!(r#"{{"sku":{sku},"quantity":1}}"#)).collect();
    format!("[{}]", items.join(","))
}

#[track_caller]
fn assert_applied(results: &[(Verdict, String)]) {
    assert!(results.iter().all(|(verdict, _)| *verdict == Verdict::Applied), "{results:?}");
}

async fn elements_become_rows(kind: Kind) {
    let database = shop(kind);
    let list = r#"[{"sku":"龙井'\\\"🍵","quantity":"2"},{"sku":7,"quantity":3.0}]"#;
    let php = r#"{"0":{"sku":"a","quantity":1},"2":{"sku":"c","quantity":3}}"#;
    assert_applied(&apply(&database, ORDER, &[list, "[]", php, ONE]));
    assert_eq!(rows(&database), [r#"0 0 龙井'\"🍵 2"#, "0 1 7 3", "2 0 a 1", "2 2 c 3", "3 0 a 1"]);
    assert_eq!(database.number("SELECT sum(total) FROM orders"), 10);
    assert_eq!(database.number("SELECT count(*) FROM orders"), 4);
}

async fn a_bad_element_holds_its_whole_event(kind: Kind) {
    let database = shop(kind);
    let second = |element: &str| format!("[{ONE},{element}]");
    let mut cases = vec![
        (
            second(r#"{"sku":"b","quantity":"1.5"}"#),
            "/items/1/quantity of the payload has a fraction",
        ),
        (second(r#"{"sku":"b","quantity":""}"#), r#""item.quantity" = { optional = true }"#),
        (second(r#"{"sku":"b"}"#), "the payload has no /items/1/quantity"),
        (second("5"), "expected an object"),
        (second("null"), "expected an object"),
        ("null".into(), "the payload has no /items"),
        ("{}".into(), "expected an array"),
        (format!(r#"{{"list":[{ONE}]}}"#), "expected an array"),
        (format!(r#"{{"0":{ONE},"x":{ONE}}}"#), "expected an array"),
        (r#""a,b""#.into(), "expected an array"),
    ];
    if kind != Kind::Sqlite {
        cases.push((
            second(&ONE.replacen('a', &"S".repeat(45), 1)),
            "/items/1/sku of the payload has 45 characters",
        ));
        cases.push((second(r#"{"sku":"b","quantity":3000000000}"#), "is out of range"));
    }
    let duplicate = second(ONE);
    let items = [&duplicate, ONE].into_iter().chain(cases.iter().map(|(items, _)| items.as_str()));
    let results = apply(&database, ORDER, &items.collect::<Vec<_>>());
    for ((items, expected), (verdict, reason)) in cases.iter().zip(&results[2..]) {
        assert_eq!(*verdict, Verdict::Held(HoldReason::Rejected), "{items}");
        assert!(reason.contains(expected), "{items}: {reason}");
    }
    assert_eq!(rows(&database), ["1 0 a 1"]);
    assert_eq!((database.number("SELECT count(*) FROM orders"), database.processed()), (1, 1));
}

async fn rows_are_counted_for_each_element(kind: Kind) {
    let database = shop(kind);
    database.execute("INSERT INTO item VALUES (0, 0, 'a', 10)");
    let applier = r#"rows = 1
        sql = { sql = "UPDATE item SET quantity = quantity - :item.quantity WHERE sku = :item.sku", for_each = ":items" }"#;
    let unknown = format!(r#"[{ONE},{{"sku":"b","quantity":1}}]"#);
    let results = apply(&database, applier, &[&format!("[{ONE},{ONE}]"), &unknown, ONE]);
    assert!(results[1].1.contains("statement 1 changed 0 rows instead of 1"), "{results:?}");
    assert_eq!(rows(&database), ["0 0 a 7"]);
}

async fn scalars_and_optional_arrays(kind: Kind) {
    let database = shop(kind);
    let applier = r#"parameters.tags = { pointer = "/items", optional = true }
        sql = [
            { sql = "INSERT INTO item VALUES (:id, :item_index, :item, 0)", for_each = ":tags" },
            { sql = "UPDATE item SET quantity = quantity + 1", for_each = ":tags" },
        ]"#;
    assert_applied(&apply(&database, applier, &["null", r#"["x",9007199254740993]"#, r#""""#]));
    assert_eq!(rows(&database), ["1 0 x 2", "1 1 9007199254740993 2"]);
}

async fn large_arrays_are_applied_up_to_the_limits(kind: Kind) {
    let database = shop(kind);
    let results = apply(&database, ORDER, &[&many(10_000), &many(10_001)]);
    assert_applied(&results[..1]);
    assert!(results[1].1.contains("at most 10000"), "{results:?}");
    assert_eq!(database.number("SELECT count(*) FROM item"), 10_000);
    let repeated = r#"sql = { sql = "DELETE FROM item WHERE sku = :items", for_each = ":items" }"#;
    assert!(apply(&database, repeated, &[&many(1_000)])[0].1.contains("would bind more than"));
}

async fn try_shows_each_element(kind: Kind) {
    let database = shop(kind);
    let folder = database.folder.path();
    std::fs::write(folder.join("hapax.toml"), config(&database, ORDER)).unwrap();
    std::fs::write(folder.join("event.json"), body(&orders(0, &[&many(3)])[0])).unwrap();
    let (code, out, error) = run(hapax().current_dir(folder).args(["try", "event.json"]));
    assert_eq!(code, 0, "{out}{error}");
    assert!(out.contains("/items/2/sku") && out.contains("3 rows"), "{out}");
    assert!(rows(&database).is_empty());
}

async fn drill_runs_statements_that_need_column_types(kind: Kind) {
    let database = database(kind);
    let folder = database.folder.path();
    let schema = "CREATE TABLE orders (id INT, total INT);
        CREATE TABLE item (order_id INT, line INT, sku VARCHAR(40), quantity INT);";
    std::fs::write(folder.join("schema.sql"), schema).unwrap();
    std::fs::write(folder.join("hapax.toml"), config(&database, ORDER)).unwrap();
    std::fs::write(folder.join("event.json"), body(&orders(0, &[ONE])[0])).unwrap();
    let (code, out, error) = run(hapax().current_dir(folder).args([
        "drill",
        "--events",
        "event.json",
        "--schema",
        "schema.sql",
    ]));
    assert_eq!(code, 0, "{out}{error}");
}

#[test]
fn elements_take_no_round_trips_where_events_take_none() {
    for kind in [
        Kind::Postgres,
        #[cfg(feature = "mysql")]
        Kind::Mysql,
    ] {
        let database = shop(kind);
        if kind == Kind::Mysql && !database.is_mariadb() {
            continue;
        }
        let mut url: url::Url = database.url.parse().unwrap();
        let proxy = TcpProxy::start(url.port().unwrap(), Cut::Never, 1);
        url.set_port(Some(proxy.port)).unwrap();
        let executor = executor(&database, store_at(url.as_str()), ORDER);
        let [_, few, more] = [1, 2, 30].map(|count| {
            let before = proxy.round_trips();
            assert_applied(&deliver(&executor, &orders(count * 10, &[many(count).as_str(); 4])));
            proxy.round_trips() - before
        });
        assert_eq!(few, more, "{kind:?}");
    }
}

#[test]
fn invalid_settings_are_reported() {
    let database = Database::new(Kind::Sqlite);
    for (table, expected) in [
        (r#"sql = "SELECT :item", for_each = "items""#, r#"such as ":items""#),
        (r#"sql = "SELECT :item", for_each = ":a~b""#, r#"such as ":items""#),
        (r#"sql = "SELECT :item", for_each = ":event_id""#, r#"such as ":items""#),
        (r#"sql = "SELECT :batch", for_each = ":items""#, "remove for_each"),
        (r#"sql = "SELECT :item", foreach = ":items""#, "for_each"),
    ] {
        let error = try_config(&config(&database, &format!("sql = [{{ {table} }}]"))).unwrap_err();
        assert!(error.contains(expected), "{table}: {error}");
    }
}
