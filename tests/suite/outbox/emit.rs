//! The `emit` settings of declared appliers.

use crate::common::{
    Database, Kind, POINTS_APPLIER, config_text, hapax, parse_config, points, run,
};

crate::on_each_database!(emit_settings_are_checked_without_an_event);

/// The example payload includes the fields used by `emit`, and the database validates the query.
async fn emit_settings_are_checked_without_an_event(kind: Kind) {
    let database = Database::new(kind).with_accounts(1);
    let more = format!(
        r#"{POINTS_APPLIER}
        [applier.parameters]
        bonus = {{ type = "decimal" }}
        [[applier.emit]]
        target = "ledger"
        body = {{ currency = ":currency" }}
        [[applier.emit]]
        target = "ledger"
        sql = "SELECT balance + :bonus AS body FROM account WHERE id = :account_id"
        [[target]]
        name = "ledger"
        url = "http://127.0.0.1:1"
        "#
    );
    let applier = |text: &str| {
        parse_config(&config_text(&database, "http://127.0.0.1:1", text)).appliers.remove(0)
    };
    let right = applier(&more);
    assert_eq!(right.check(&database.store()), []);
    let example = right.example();
    assert_eq!(
        example,
        serde_json::json!({ "account_id": 1, "bonus": 1, "currency": 1, "points": 1 })
    );
    let wrong =
        applier(&more.replace("balance + :bonus", "blance + :bonus")).check(&database.store());
    assert_eq!(wrong.len(), 1);
    assert!(wrong[0].key == "emit[1].sql" && wrong[0].reason.contains("blance"), "{wrong:?}");
}

/// A row's position is part of its idempotency key, so the order must be deterministic.
#[test]
fn an_emit_query_with_several_rows_needs_order_by() {
    let database = Database::new(Kind::Sqlite).with_accounts(2);
    let file = database.folder.path().join("hapax.toml");
    for (order, expected) in [("", 1), (" ORDER BY id", 0)] {
        let more = format!(
            r#"
            [[target]]
            name = "ledger"
            queue = "ledger"
            endpoint = "http://127.0.0.1:1"
            {POINTS_APPLIER}
            [[applier.emit]]
            target = "ledger"
            sql = "SELECT id AS body FROM account{order}"
            "#
        );
        std::fs::write(&file, config_text(&database, "http://127.0.0.1:1", &more)).unwrap();
        let event = points("evt-1", 1, 1);
        let (code, output, errors) = run(hapax().args(["try", &event, "--config"]).arg(&file));
        assert_eq!(code, expected, "{output}{errors}");
        assert_eq!(errors.contains("has no ORDER BY"), order.is_empty(), "{errors}");
    }
}

/// MySQL compares a string with a number as floating point, which keeps only about 17 digits.
#[test]
fn an_emit_query_compares_long_ids_exactly_on_mysql() {
    let database = Database::new(Kind::Mysql).with_accounts(1);
    database.batch(
        "CREATE TABLE item (order_no VARCHAR(40), cents BIGINT);
         INSERT INTO item VALUES ('1541815603606036481', 7), ('1541815603606036480', 100)",
    );
    let more = format!(
        r#"
        [[target]]
        name = "ledger"
        url = "http://127.0.0.1:1"
        {POINTS_APPLIER}
        [[applier.emit]]
        target = "ledger"
        sql = "SELECT JSON_OBJECT('cents', sum(cents)) AS body FROM item WHERE order_no = :order_no"
        "#
    );
    let file = database.folder.path().join("hapax.toml");
    std::fs::write(&file, config_text(&database, "http://127.0.0.1:1", &more)).unwrap();
    let event = points("evt-1", 1, 1)
        .replace("{\"account_id", "{\"order_no\":1541815603606036481,\"account_id");
    let (code, output, errors) = run(hapax().args(["try", &event, "--config"]).arg(&file));
    assert!(code == 0 && output.contains("\"cents\": 7"), "{output}{errors}");
}
