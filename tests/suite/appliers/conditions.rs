//! `when` and `unless` on appliers, statements and emitted messages.

use std::time::Duration;

use hapax::Service;
use hapax::internals::executor::Verdict;
use hapax::internals::store::delete_claims;
use hapax::store::HoldReason;

use super::fixture::{applied, executor_with, outcomes};
use crate::common::{
    Database, Kind, TestService, client, config_text, emulator, hapax, parse_config, run, send_all,
    try_config, until_settled,
};

crate::on_each_database!(
    each_event_of_a_batch_runs_its_own_statements,
    a_batch_statement_gets_only_matching_events,
    a_skipped_event_is_claimed_counted_reapplied_and_purged,
    the_test_kit_skips_events_and_outbox_keys_are_stable,
    try_and_check_explain_conditions_and_ordering_keys,
);

const LIMIT: Duration = Duration::from_secs(60);
const ADD: &str = "UPDATE account SET balance = balance + :n WHERE id = :id";
const TARGET: &str = "[[target]]\nname = 't'\nurl = 'http://127.0.0.1:1'";

fn config(database: &Database, keys: &str) -> String {
    config_text(database, "http://127.0.0.1:1", &format!("[[applier]]\nevent_type = 'v'\n{keys}"))
}

fn event(id: &str, payload: &str) -> String {
    format!(
        r#"{{"event_id":"{id}","event_type":"v","occurred_at":"2026-01-01T00:00:00Z","payload":{payload}}}"#
    )
}

/// Runs a command and returns its exit code.
#[track_caller]
fn assert_prints(database: &Database, config: &str, arguments: &[&str], expected: &str) -> i32 {
    let file = database.folder.path().join("hapax.toml");
    std::fs::write(&file, config).unwrap();
    let (code, output, errors) = run(hapax().args(arguments).arg("--config").arg(file));
    assert!(output.contains(expected) || errors.contains(expected), "{output}{errors}");
    code
}

#[test]
fn fields_compare_by_canonical_text() {
    let database = Database::new(Kind::Sqlite);
    for (keys, payload, expected) in [
        ("when = { a = 1 }", r#"{"a":"1"}"#, "applied"),
        ("when = { a = '10' }", r#"{"a":1.0e1}"#, "applied"),
        ("when = { a = 1.50 }", r#"{"a":"1.5"}"#, "applied"),
        ("when = { a = 2026-01-01 }", r#"{"a":"2026-01-01"}"#, "applied"),
        ("when = { a = true }", r#"{"a":"true"}"#, "applied"),
        ("when = { a = 1 }", r#"{"a":"01"}"#, "skipped"),
        ("when = { a = 9007199254740993 }", r#"{"a":9007199254740992}"#, "skipped"),
        ("when = { a.b = ['x', 2] }", r#"{"a":{"b":2}}"#, "applied"),
        ("when = { 'a.b' = 'x' }", r#"{"a":{"b":"X"}}"#, "skipped"),
        ("when = { 'a.present' = true }", r#"{"a":{"present":false}}"#, "skipped"),
        ("when.a = 1\nparameters.a.pointer = '/x.y'", r#"{"x.y":1}"#, "applied"),
        ("when = { a = 1 }", r#"{"a":null}"#, "held"),
        ("when = { a = 1 }", r#"{"a":[1]}"#, "held"),
        ("when = { a = 1, typo = 1 }", r#"{"a":2}"#, "held"),
        ("when.a = 1\nparameters.a.optional = true", "{}", "skipped"),
        ("when.a = { present = true }", r#"{"a":{}}"#, "applied"),
        ("when.a = { present = true }", r#"{"a":null}"#, "skipped"),
        ("when.a = { present = false }", "{}", "applied"),
        ("when.a = { present = true }\nparameters.a.optional = true", r#"{"a":""}"#, "skipped"),
        ("unless = { a = 1 }", "{}", "applied"),
        ("unless = { a = 1, b = 1 }", r#"{"a":1,"b":2}"#, "applied"),
        ("unless.a = 1\nwhen.b = 1\nordering_key = ':id'", r#"{"a":1}"#, "skipped"),
    ] {
        let executor = executor_with(&database, &format!("sql = 'SELECT 1'\n{keys}"));
        let actual = match outcomes(&executor, &[payload], LIMIT).remove(0) {
            (Verdict::Applied, reason) if reason.is_empty() => "applied",
            (Verdict::Applied, _) => "skipped",
            (Verdict::Held(HoldReason::Rejected), _) => "held",
            other => panic!("{other:?}"),
        };
        assert_eq!(actual, expected, "{keys}: {payload}");
    }
}

#[test]
fn invalid_conditions_are_configuration_errors() {
    let database = Database::new(Kind::Sqlite);
    for (tests, expected) in [
        ("", "no field to test"),
        ("a = []", "a: expected a string"),
        ("a = {}", "a: expected a string"),
        ("a = nan", "a: expected a string"),
        ("a = { present = 'yes' }", "a: expected a string"),
        ("':a' = 1", "without a colon"),
        ("'a~' = 1", "not a field name"),
        ("event_id = 1", "not a payload field"),
        ("a.b = 1, 'a.b' = 2", "tested twice"),
    ] {
        for keys in [
            format!("sql = 'SELECT 1'\nwhen = {{ {tests} }}"),
            format!("sql = {{ sql = 'SELECT 1', when = {{ {tests} }} }}"),
        ] {
            let error = try_config(&config(&database, &keys)).unwrap_err();
            assert!(error.contains(".when") && error.contains(expected), "{keys}: {error}");
        }
    }
}

async fn each_event_of_a_batch_runs_its_own_statements(kind: Kind) {
    let database = Database::new(kind).with_accounts(3);
    let add_item = "UPDATE account SET balance = balance + :item.n WHERE id = 3";
    let keys = format!(
        "rows = 1\nunless.op = 'test'\nsql = [
            {{ sql = '{ADD}', when.op = 'add' }},
            {{ sql = 'UPDATE account SET balance = balance + 1 WHERE id = 2', unless.op = 'add' }},
            {{ sql = '{add_item}', for_each = ':items', when.op = 'list', unless.item.gift = 1 }}]"
    );
    let batch = [
        (r#"{"op":"test"}"#, Verdict::Applied),
        (r#"{"op":"add","id":1,"n":5}"#, Verdict::Applied),
        (r#"{"op":"other","n":"not a number"}"#, Verdict::Applied),
        (r#"{"op":"add","id":9,"n":5}"#, Verdict::Failed),
        (r#"{"op":"list","items":[{"n":3},{"gift":1},{"n":4}]}"#, Verdict::Applied),
        (r#"{"op":"add","id":1}"#, Verdict::Held(HoldReason::Rejected)),
        ("{}", Verdict::Held(HoldReason::Rejected)),
    ];
    let found = outcomes(&executor_with(&database, &keys), &batch.map(|it| it.0), LIMIT);
    assert!(found.iter().map(|it| it.0).eq(batch.map(|it| it.1)), "{found:?}");
    assert_eq!([1, 2, 3].map(|id| database.balance(id)), [5, 2, 7]);

    let never = executor_with(&database, &format!("sql = {{ sql = '{ADD}', when.op = 'add' }}"));
    assert_eq!(applied(&database, &never, &[r#"{"op":1}"#; 2]), 2);
}

async fn a_batch_statement_gets_only_matching_events(kind: Kind) {
    let database = Database::new(kind).with_accounts(3);
    database.batch("CREATE TABLE seen (id BIGINT)");
    let length = match kind {
        Kind::Sqlite => "json_array_length",
        Kind::Postgres => "jsonb_array_length",
        Kind::Mysql => "JSON_LENGTH",
    };
    let sql =
        format!("INSERT INTO seen SELECT id FROM account WHERE id = 1 OR id <= {length}(:batch)");
    let keys = format!("sql = ['SELECT 1', {{ sql = '{sql}', rows = 'events', when.a = 1 }}]");
    let executor = executor_with(&database, &keys);
    let (matching, other) = (r#"{"a":1}"#, r#"{"a":2}"#);
    assert_eq!(applied(&database, &executor, &[matching, other, matching]), 3);
    assert_eq!(applied(&database, &executor, &[other, other]), 2);
    assert_eq!(database.number("SELECT count(*) FROM seen"), 2);
}

async fn a_skipped_event_is_claimed_counted_reapplied_and_purged(kind: Kind) {
    let (database, emulator) = (Database::new(kind).with_accounts(1), emulator(&["orders"]));
    let with = |condition: &str| {
        let more = format!(
            "[admin]\nlisten = '127.0.0.1:0'\n[payloads]\nkeep = ['v']
             [[retention]]\nevent_type = 'v'\nkeep = '30 days'\nevent_time = 'occurred_at'
             producer_retries = '0s'\nmax_held = '0s'
             [[applier]]\nevent_type = 'v'\nsql = '{ADD}'\n{condition}"
        );
        config_text(&database, &emulator.endpoint(), &more)
    };
    let strict = with("when.env = 'live'");
    let running = TestService::new(parse_config(&strict)).start().await.unwrap();
    let (test, live) = (r#"{"env":"qa","id":1,"n":5}"#, r#"{"env":"live","id":1,"n":1}"#);
    for bodies in [
        [event("a", test), event("b", live), event("c", "{}")],
        [event("a", test), event("a", live), event("d", test)],
    ] {
        send_all(&client(&emulator.endpoint()), "orders", &bodies).await;
        until_settled(&emulator, "orders", &database).await;
    }
    for (path, expected) in [
        ("metrics", r#"hapax_events_total{event_type="v",outcome="skipped"} 2"#),
        ("metrics", r#"hapax_events_total{event_type="v",outcome="applied"} 1"#),
        ("metrics", r#"hapax_events_total{event_type="v",outcome="duplicate"} 1"#),
        ("metrics", r#"hapax_blocked_event_type{event_type="v"} 0"#),
        ("event?id=a", r#"<h2 class="good">skipped"#),
    ] {
        let url = format!("http://{}/{path}", running.admin_address().unwrap());
        let page = reqwest::get(url).await.unwrap().text().await.unwrap();
        assert!(page.to_lowercase().contains(expected), "{expected}: {page}");
    }
    running.drain().await;
    assert_eq!(database.number("SELECT count(*) FROM held_message WHERE reason = 'conflict'"), 1);
    assert_prints(&database, &strict, &["inspect", "a", "--json"], r#""state":"skipped""#);
    assert_prints(&database, &strict, &["try", &event("a", test)], "was skipped before");

    let lenient = with("when.env = 'live'\nparameters.env.optional = true");
    let retry = ["held", "retry", "--all", "--reason", "rejected"];
    assert_eq!(assert_prints(&database, &lenient, &retry, "skipped by a condition"), 0);
    assert_prints(&database, &strict, &["inspect", "c"], "c: skipped at");

    let again = ["apply-again", "a", "--note", "wrong condition", "--yes"];
    assert_eq!(assert_prints(&database, &strict, &again, "change the condition first"), 1);
    assert_eq!(assert_prints(&database, &with(""), &again, "applied"), 0);
    assert_prints(&database, &strict, &["inspect", "a"], "a: applied at");
    assert_eq!(database.balance(1), 6);

    let marks = || database.number("SELECT count(*) FROM processed_event_skipped");
    assert_eq!(marks(), 3);
    let horizon = "2026-01-02T00:00:00".parse().unwrap();
    let purge = |tx: &mut hapax::Tx| delete_claims(tx, "points-service", "v", horizon, 10);
    assert_eq!((database.store().transact_here(purge).unwrap(), marks()), (4, 0));
}

async fn the_test_kit_skips_events_and_outbox_keys_are_stable(kind: Kind) {
    use diesel::prelude::*;

    let database = Database::new(kind);
    let keys = format!(
        "sql = 'INSERT INTO seen VALUES (:n)'\nunless.env = 'qa'
         emit = [{{ target = 't', body = ':extra', when.n = 1 }}, {{ target = 't', body = ':n' }}]
         {TARGET}"
    );
    let home = hapax::test::configured(parse_config(&config(&database, &keys)), "orders");
    let schema = "CREATE TABLE seen (n BIGINT)";
    let skipped = event("s", r#"{"env":"qa"}"#);
    let deliver = |payload| {
        let world = home.world(Service::new(), schema);
        world.deliver_together(&[&skipped, &event("a", payload)]);
        assert!(world.was_skipped("s") && !world.was_skipped("a"));
        let last = "(SELECT message_key FROM outbox_message ORDER BY id DESC LIMIT 1)";
        let last = diesel::select(diesel::dsl::sql::<diesel::sql_types::Binary>(last));
        (world.sent("t").join(" "), world.query(|tx| last.get_result::<Vec<u8>>(tx)))
    };
    let (sent, key) = deliver(r#"{"n":1,"extra":7}"#);
    assert_eq!(sent, "7 1");
    assert_eq!(deliver(r#"{"n":2}"#), ("2".to_owned(), key));
    if kind == Kind::Sqlite {
        home.exactly_once(Service::new, schema, [skipped, event("a", r#"{"n":2}"#)]);
    }
}

async fn try_and_check_explain_conditions_and_ordering_keys(kind: Kind) {
    let database = Database::new(kind).with_accounts(1);
    let keys = format!(
        "sql = {{ sql = '{ADD}', when.op = 'add' }}\nunless.env = 'qa'\nordering_key = ':key'
         emit = [{{ target = 't', when.op = 'add' }}]\n{TARGET}"
    );
    let emulator = emulator(&["orders"]);
    let config = config(&database, &keys).replace("http://127.0.0.1:1", &emulator.endpoint());
    for (payload, code, expected) in [
        (r#"{"env":"qa"}"#, 0, "unless = { env = \"qa\" } matches\nthe event would be skipped"),
        (r#"{"op":"x"}"#, 1, "ordering_key: the payload has no /key"),
        (r#"{"key":7}"#, 1, "when: the payload has no /op"),
        (r#"{"op":"x","key":7}"#, 0, "ordering key \"7\"\nstatement 1: skipped: when"),
        (r#"{"op":"x","key":7}"#, 0, "message to t: skipped"),
    ] {
        assert_eq!(
            assert_prints(&database, &config, &["try", &event("a", payload)], expected),
            code
        );
    }
    assert_prints(&database, &config, &["check"], "fields: /env, /id, /key, /n, /op");
}

#[test]
fn warnings_account_for_version_guards_and_skipped_inserts() {
    for kind in [Kind::Sqlite, Kind::Postgres, Kind::Mysql] {
        let database = Database::new(kind);
        let warnings = |sql: &str| {
            let keys = format!("rows = 1\nsql = {sql}");
            parse_config(&config(&database, &keys)).appliers[0].concerns().concat()
        };
        for set in ["version = :version", "version = version + 1", "n = 1"] {
            for guard in
                ["version = :version - 1", "version = (:version - 1)", "version + 1 = :version"]
            {
                let sql = format!("'UPDATE o SET s = :s, {set} WHERE id = :id AND {guard}'");
                assert_eq!(warnings(&sql), "", "{sql}");
            }
        }
        let parent = "{ sql = 'INSERT INTO p VALUES (1)', when.a = 1 }";
        let child = "'INSERT INTO c VALUES (lastval())'";
        assert!(warnings(&format!("[{parent}, {child}]")).contains("same condition"));
        assert_eq!(warnings(&format!("[{parent}, {{ sql = {child}, when.a = 1 }}]")), "");
    }
}
