//! `ordering_key` and `order_by`: the order of application, wakeups and key values.

use diesel::RunQueryDsl;
use hapax::{Error, Event, Service, Tx};
use serde_json::{Value, json};

use super::ordering_fixture::{
    GUARD, KEY, ORDER_BY, appliers, event, fixture, guarded, keyed, start, start_service,
    until_backing_off, until_version, versions,
};
use crate::common::{
    Kind, Process, Recorder, block_on, client, eventually, hapax, parse_config, send_all,
    try_config, until_settled,
};

crate::on_each_database!(
    a_key_keeps_its_order_across_types_without_guards,
    wakeups_apply_reversed_versions,
    wakeups_are_not_lost_between_competing_instances,
    a_commit_wakes_events_held_before_a_restart,
    a_commit_wakes_the_events_of_another_process,
    a_manual_retry_wakes_successors_but_not_dead_letters,
    rows_held_without_a_key_get_it_at_their_next_attempt,
    early_events_do_not_suspend_their_type,
    keys_are_compared_as_exact_text,
    an_event_needs_a_valid_key_unless_it_is_optional,
    a_batch_statement_gets_one_event_per_key,
    rust_appliers_are_ordered_and_woken,
);

async fn a_key_keeps_its_order_across_types_without_guards(kind: Kind) {
    let append = "sql = 'UPDATE account SET balance = balance * 10 + :version WHERE id = :id'";
    let fixture = fixture(kind, &[KEY, append]);
    // The events fit in one response, so they are received in the order sent.
    fixture.send(&[1, 2].map(|id| versions(id, [9, 7, 4, 2, 5, 8, 3, 1])).concat()).await;
    fixture.deliver(&[]).await;
    assert_eq!([1, 2].map(|id| fixture.database.balance(id)), [97_425_831; 2]);
}

async fn wakeups_apply_reversed_versions(kind: Kind) {
    for (order_by, last) in [(ORDER_BY, 100), ("", 8)] {
        let fixture = fixture(kind, &[KEY, order_by, GUARD]);
        let running = start(&fixture).await;
        fixture.send(&versions(1, (2..=last).rev())).await;
        until_backing_off(&fixture, last - 1).await;
        fixture.send(&versions(1, [1])).await;
        until_version(&fixture, 1, last).await;
        running.drain().await;
        assert!(fixture.database.held().is_empty());
    }
}

async fn wakeups_are_not_lost_between_competing_instances(kind: Kind) {
    let fixture = guarded(kind);
    let instances = [start(&fixture).await, start(&fixture).await, start(&fixture).await];
    for version in [6, 3, 5, 2, 1, 4] {
        fixture.send(&Vec::from_iter((1..=50).map(|id| keyed(id, id, version)))).await;
    }
    eventually("every event is applied", || fixture.database.processed() == 300).await;
    for running in instances {
        running.drain().await;
    }
}

async fn a_commit_wakes_events_held_before_a_restart(kind: Kind) {
    let fixture = guarded(kind);
    let running = start(&fixture).await;
    fixture.send(&versions(1, [3, 2])).await;
    until_backing_off(&fixture, 2).await;
    running.drain().await;
    let running = start(&fixture).await;
    fixture.send(&versions(1, [1])).await;
    until_version(&fixture, 1, 3).await;
    running.drain().await;
}

async fn a_commit_wakes_the_events_of_another_process(kind: Kind) {
    let fixture = guarded(kind);
    let running = start(&fixture).await;
    // Each process has its own queue, so neither can apply the other's events.
    let file = fixture.file();
    std::fs::write(&file, fixture.text().replace("\"orders\"", "\"orders-v2\"")).unwrap();
    let mut command = hapax();
    command.args(["run", "--config"]).arg(file);
    let _other = Process::start(command);
    let client = client(&fixture.emulator.endpoint());
    // Let the process start first, because it shortens backoffs that exceed its own limit.
    send_all(&client, "orders-v2", &versions(1, [1])).await;
    until_version(&fixture, 1, 1).await;
    fixture.send(&versions(1, [4, 3])).await;
    until_backing_off(&fixture, 2).await;
    send_all(&client, "orders-v2", &versions(1, [2])).await;
    until_version(&fixture, 1, 4).await;
    running.drain().await;
}

async fn a_manual_retry_wakes_successors_but_not_dead_letters(kind: Kind) {
    let fixture = guarded(kind);
    let running = start(&fixture).await;
    fixture.send(&versions(1, 2..=5)).await;
    until_backing_off(&fixture, 4).await;
    fixture.database.execute("UPDATE held_message SET next_try = NULL WHERE order_rank = 5");
    fixture.database.execute("UPDATE account SET balance = 1");
    let id = fixture.database.number("SELECT id FROM held_message WHERE order_rank = 2");
    assert_eq!(fixture.run(&["held", "retry", &id.to_string()]).0, 0);
    until_version(&fixture, 1, 4).await;
    running.drain().await;
    assert_eq!(fixture.json(&["held", "list", "--json", "--for-a-person"]).len(), 1);
}

async fn rows_held_without_a_key_get_it_at_their_next_attempt(kind: Kind) {
    let mut fixture = fixture(kind, &[GUARD]);
    fixture.deliver(&versions(1, [3, 2])).await;
    let list = ["held", "list", "--json", "--key", "1"];
    assert!(fixture.json(&list).is_empty());
    fixture.settings = appliers(&[KEY, ORDER_BY, GUARD]);
    let running = start(&fixture).await;
    until_backing_off(&fixture, 2).await;
    assert_eq!(fixture.json(&list).len(), 2);
    fixture.send(&versions(1, [1])).await;
    until_version(&fixture, 1, 3).await;
    running.drain().await;
}

async fn early_events_do_not_suspend_their_type(kind: Kind) {
    let fixture = guarded(kind);
    let recorder = Recorder::default();
    let running = start_service(&fixture, Service::new().observe(recorder.observer())).await;
    fixture.send(&Vec::from_iter((1..=60).map(|id| keyed(id, id, 3)))).await;
    until_backing_off(&fixture, 60).await;
    fixture.send(&versions(61, [1])).await;
    until_version(&fixture, 61, 1).await;
    running.drain().await;
    assert_eq!(fixture.database.held(), ["failing"; 60]);
    assert_eq!(recorder.count("held type_closed") + recorder.count("held again type_closed"), 0);
}

async fn keys_are_compared_as_exact_text(kind: Kind) {
    let fixture = guarded(kind);
    let running = start(&fixture).await;
    let longest = "单".repeat(85);
    let keys = ["7", "07", "-7", "订单一", "订单🧾", "a", "A", "a ", "it's \\ 100%", &longest];
    fixture.send(&Vec::from_iter((1..).zip(keys).map(|(id, key)| keyed(key, id, 2)))).await;
    until_backing_off(&fixture, keys.len() as i64).await;
    for key in keys {
        let found = fixture.json(&["held", "list", "--json", "--key", key]);
        assert_eq!(Vec::from_iter(found.iter().map(|it| &it["ordering_key"])), [&json!(key)]);
    }
    for (id, key) in (1..).zip(keys) {
        fixture.send(&[if key == "7" { keyed(7, id, 1) } else { keyed(key, id, 1) }]).await;
        until_version(&fixture, id, 2).await;
    }
    running.drain().await;
}

async fn an_event_needs_a_valid_key_unless_it_is_optional(kind: Kind) {
    let missing = event("missing", "odd", &json!({ "id": 1, "version": 1 }));
    let absent = [missing, keyed(Value::Null, 2, 1), keyed("", 3, 1)];
    let invalid = [keyed([1], 4, 1), keyed("k".repeat(256), 5, 1), keyed("a\0", 6, 1)];
    for (optional, applied) in [("", 0), ("parameters.key.optional = true", 3)] {
        let fixture = fixture(kind, &[KEY, GUARD, optional]);
        fixture.deliver(&[&absent[..], &invalid].concat()).await;
        assert_eq!(fixture.database.processed(), applied);
        let rejected = "SELECT count(*) FROM held_message
                        WHERE reason = 'rejected' AND detail LIKE '%ordering_key: %'";
        assert_eq!(fixture.database.number(rejected), 6 - applied);
    }
}

async fn a_batch_statement_gets_one_event_per_key(kind: Kind) {
    let rows = match kind {
        Kind::Postgres => "jsonb_to_recordset(:batch) AS j (id bigint, version bigint)",
        Kind::Sqlite => {
            "(SELECT value ->> 'id' AS id, value ->> 'version' AS version FROM json_each(:batch))"
        }
        Kind::Mysql => {
            "JSON_TABLE(:batch, '$[*]'
             COLUMNS (id BIGINT PATH '$.id', version BIGINT PATH '$.version')) AS j"
        }
    };
    let rows = format!("(SELECT id, max(version) AS version FROM {rows} GROUP BY id) AS e");
    let update = match kind {
        Kind::Mysql => format!("UPDATE account, {rows} SET balance = e.version"),
        _ => format!("UPDATE account SET balance = e.version FROM {rows}"),
    };
    let sql = format!("{update} WHERE account.id = e.id AND balance = e.version - 1");
    let sql = format!("sql = {sql:?}");
    let fixture = fixture(kind, &[KEY, ORDER_BY, "rows = 'events'\n", &sql]);
    if fixture.database.is_mysql_5_7() {
        return; // It has no JSON_TABLE.
    }
    let running = start(&fixture).await;
    let early = (1..=3).flat_map(|id| versions(id, (2..=10).rev()));
    fixture.send(&Vec::from_iter(early.map(|body| body.replace("\"even\"", "\"odd\"")))).await;
    until_backing_off(&fixture, 27).await;
    fixture.send(&[1, 2, 3].map(|id| keyed(id, id, 1))).await;
    until_settled(&fixture.emulator, "orders", &fixture.database).await;
    running.drain().await;
    assert_eq!([1, 2, 3].map(|id| fixture.database.balance(id)), [10; 3]);
}

#[derive(serde::Deserialize)]
struct Versioned {
    id: i64,
    version: i64,
}

fn advance(tx: &mut Tx, event: &Event<'_, Versioned>) -> Result<(), Error> {
    let Versioned { id, version } = event.payload;
    let sql = format!(
        "UPDATE account SET balance = {version} WHERE id = {id} AND balance = {version} - 1"
    );
    match diesel::sql_query(sql).execute(tx)? {
        1 => Ok(()),
        _ => Err(Error::retry("the previous version is missing")),
    }
}

async fn rust_appliers_are_ordered_and_woken(kind: Kind) {
    let mut fixture = guarded(kind);
    fixture.settings = fixture.settings.replace("'odd'", "'unused'");
    let service =
        Service::new().on("odd", advance).ordering_key("odd", ":key").order_by("odd", ":version");
    let running = start_service(&fixture, service).await;
    fixture.send(&versions(1, (2..=20).rev())).await;
    until_backing_off(&fixture, 19).await;
    fixture.send(&versions(1, [1])).await;
    until_version(&fixture, 1, 20).await;
    running.drain().await;
}

#[test]
fn invalid_settings_are_configuration_errors() {
    block_on(async {
        for (settings, expected) in [
            ("ordering_key = 'key'", "applier[0].ordering_key: expected one payload field"),
            ("ordering_key = ':a, :b'", "applier[0].ordering_key: expected one payload field"),
            ("ordering_key = ':event_id'", "applier[0].ordering_key: expected one payload field"),
            (ORDER_BY, "applier[0].order_by: requires ordering_key"),
            ("ordering_key = ':a'\norder_by = ':b DESC'", "applier[0].order_by: expected one"),
        ] {
            let error = try_config(&fixture(Kind::Sqlite, &[GUARD, settings]).text()).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        let fixture = guarded(Kind::Sqlite);
        let service = Service::new().ordering_key("typo", ":key");
        let error = service.start(parse_config(&fixture.text())).err().unwrap().to_string();
        assert!(error.contains("no Rust applier for this event type"), "{error}");
    });
}
