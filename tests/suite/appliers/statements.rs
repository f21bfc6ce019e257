//! Dry runs, warnings and errors of declared statements.

use std::time::Duration;

use hapax::event::Envelope;
use hapax::internals::executor::{Candidate, Verdict, apply_batch};
use hapax::store::HoldReason;

use super::fixture::executor;
use crate::common::{
    Database, Kind, POINTS_APPLIER, config_text, hapax, parse_config, points, run, try_config,
};

crate::on_each_database!(try_shows_the_effect_of_an_event_and_rolls_back);

async fn try_shows_the_effect_of_an_event_and_rolls_back(kind: Kind) {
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

/// A missing partition may be created later, but a CHECK violation is permanent.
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

/// If the event inserts no row, the last insert ID belongs to an earlier event or to a claim.
#[test]
fn a_possibly_stale_last_insert_id_causes_a_warning() {
    for (kind, last_id, on_conflict) in [
        (Kind::Sqlite, "last_insert_rowid()", "ON CONFLICT (id) DO NOTHING"),
        (Kind::Mysql, "LAST_INSERT_ID()", "ON DUPLICATE KEY UPDATE id = id"),
        (Kind::Postgres, "lastval()", "ON CONFLICT (id) DO NOTHING"),
    ] {
        let database = Database::new(kind);
        let insert = "INSERT INTO customer (name) VALUES (:name)";
        let between = "UPDATE stock SET left = left - 1 WHERE id = :id";
        let order = format!("INSERT INTO orders (customer) VALUES ({last_id})");
        let on_conflict = format!("{insert} {on_conflict}");
        let found = format!("{insert} ON DUPLICATE KEY UPDATE id = LAST_INSERT_ID(id)");
        for (statements, is_safe) in [
            (vec![insert, between, &order], true),
            (vec![&found, &order], true),
            (vec![&on_conflict, &order], false),
            (vec![&order], false),
        ] {
            let applier = format!("[[applier]]\nevent_type = \"v\"\nsql = {statements:?}");
            let config = parse_config(&config_text(&database, "http://127.0.0.1:1", &applier));
            let concerns = config.appliers[0].concerns();
            let is_reported =
                concerns.iter().any(|concern| concern.contains("the ID from another event"));
            assert_eq!(is_reported, !is_safe, "{statements:?}: {concerns:?}");
        }
    }
}

/// MySQL counts an upsert that updates an existing row as two rows.
#[test]
fn rows_of_an_upsert_cannot_be_counted_on_mysql() {
    let database = Database::new(Kind::Mysql);
    let applier = "[[applier]]\nevent_type = \"v\"\nrows = 1\nsql = \"INSERT INTO t (id, n) VALUES (:id, :n) ON DUPLICATE KEY UPDATE n = n + VALUES(n)\"";
    let config = |more: &str| try_config(&config_text(&database, "http://127.0.0.1:1", more));
    let error = config(applier).unwrap_err();
    assert!(error.contains("remove `rows`"), "{error}");
    config(&applier.replace("rows = 1\n", "")).unwrap();
}
