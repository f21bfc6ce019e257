//! MySQL and MariaDB with the settings of real deployments.

use std::process::Command;

use diesel::RunQueryDsl;
use diesel::sql_types::Text;
use hapax::internals::store::{
    ErrorClass, EventKey, NewHeldMessage, hold_messages, migrate, store_payloads,
};
use hapax::store::TransactionError;

use crate::common::{
    Database, Kind, POINTS_APPLIER, PrivateServer, Process, block_on, client, config_text,
    emulator, eventually, hapax, left_in, points, points_applier_and, run, send_all,
    until_attempted,
};

fn database_on(server: &PrivateServer, name: &str) -> Database {
    Database::on(server).batch(&format!("CREATE DATABASE {name}"));
    Database::at(Kind::Mysql, server.url().replace("/mysql", &format!("/{name}"))).with_accounts(1)
}

fn command(name: &str, database: &Database, endpoint: &str, settings: &str) -> Command {
    let file = database.folder.path().join("hapax.toml");
    std::fs::write(&file, config_text(database, endpoint, settings)).unwrap();
    let mut command = hapax();
    command.args([name, "--config"]).arg(file);
    command
}

async fn succeed(mut command: Command) -> String {
    let (code, output, errors) =
        tokio::task::spawn_blocking(move || run(&mut command)).await.unwrap();
    assert_eq!(code, 0, "{output}{errors}");
    output + &errors
}

#[test]
fn sessions_keep_the_servers_checks_and_the_default_syntax() {
    let server = PrivateServer::start_new(Kind::Mysql);
    let mut dialects = vec!["ANSI,NO_BACKSLASH_ESCAPES,HIGH_NOT_PRECEDENCE"];
    if Database::on(&server).is_mariadb() {
        dialects.extend(["ORACLE", "EMPTY_STRING_IS_NULL"]);
    }
    let checks = "ONLY_FULL_GROUP_BY,NO_ZERO_DATE,NO_ZERO_IN_DATE";
    let applier = points_applier_and(
        r#"INSERT INTO seen VALUES (@@sql_mode, CONCAT(\"it\\'s \", '', 0 || 1, :event_id))"#,
    );
    for (number, dialect) in dialects.iter().enumerate() {
        let database = database_on(&server, &format!("shop{number}"));
        database.batch("CREATE TABLE seen (modes TEXT, value TEXT)");
        database.batch(&format!("SET GLOBAL sql_mode = '{dialect},{checks}'"));
        block_on(async {
            let emulator = emulator(&["orders"]);
            let endpoint = emulator.endpoint();
            succeed(command("migrate", &database, &endpoint, &applier)).await;
            succeed(command("check", &database, &endpoint, POINTS_APPLIER)).await;
            let bodies = [points(r"\\'", 1, 1), points("no account", 2, 1)];
            send_all(&client(&endpoint), "orders", &bodies).await;
            let _service = Process::start(command("run", &database, &endpoint, &applier));
            until_attempted(&emulator, "orders", &database).await;
        });
        assert_eq!(database.held(), ["failing"], "{dialect}");
        assert_eq!(database.texts("SELECT value FROM seen"), [r"it's 1\'"], "{dialect}");
        let modes = database.texts("SELECT modes AS value FROM seen").remove(0);
        for mode in checks.split(',').chain(["STRICT_ALL_TABLES"]) {
            assert!(modes.contains(mode), "{mode} is not in {modes}");
        }
    }
}

#[test]
fn a_stock_server_passes_check_which_notes_ignored_constraints() {
    let database = Database::new(Kind::Mysql).with_accounts(1);
    database.store().run_alone(migrate).unwrap().unwrap();
    block_on(async {
        let emulator = emulator(&["orders"]);
        let output =
            succeed(command("check", &database, &emulator.endpoint(), POINTS_APPLIER)).await;
        assert_eq!(output.contains("ignores CHECK"), database.is_mysql_5_7(), "{output}");
    });
}

#[test]
fn large_messages_work_with_4_mib_packets() {
    let server = PrivateServer::start_with(Kind::Mysql, |_| vec!["--max-allowed-packet=4M".into()]);
    let database = database_on(&server, "shop");
    let store = database.store();
    store.run_alone(migrate).unwrap().unwrap();
    let text = "'".repeat((1 << 20) - 1_000);
    let copies_in = |table: &str, column: &str| {
        let length = text.len();
        database.number(&format!("SELECT count(*) FROM {table} WHERE length({column}) = {length}"))
    };

    let payload = |number: u8| (EventKey::new("other", &number.to_string()), text.as_str());
    store.transact_here(|tx| store_payloads(tx, (0..5).map(payload))).unwrap();
    assert_eq!(copies_in("processed_event_payload", "payload"), 5);

    let now = chrono::Utc::now().naive_utc();
    let held = |number: u8| NewHeldMessage {
        consumer: "other".into(),
        queue: "orders".into(),
        hold_key: vec![number; 32],
        message_id: number.to_string(),
        element: None,
        event_id: None,
        event_type: None,
        reason: "malformed",
        detail: "not JSON".into(),
        body: text.clone().into(),
        enqueued_at: None,
        first_held_at: now,
        last_held_at: now,
        tries: 1,
        next_try: None,
        failing_since: None,
        copies: 1,
        cause: 0,
        ordering_key: None,
        order_rank: None,
    };
    store.transact_here(|tx| hold_messages(tx, "other", (0..5).map(held).collect())).unwrap();
    assert_eq!(copies_in("held_message", "body"), 5);

    database.batch("CREATE TABLE document (content LONGTEXT)");
    block_on(async {
        let emulator = emulator(&["orders", "copies"]);
        let endpoint = emulator.endpoint();
        let settings = format!(
            "[[target]]\nname = 'copies'\nqueue = 'copies'\nendpoint = '{endpoint}'
             [[applier]]\nevent_type = 'saved'\nsql = 'INSERT INTO document VALUES (:text)'\n{}",
            "[[applier.emit]]\ntarget = 'copies'\n".repeat(5)
        );
        let body =
            format!(r#"{{"event_id":"1","event_type":"saved","payload":{{"text":"{text}"}}}}"#);
        client(&endpoint).send_message("orders", &body, 0).await.unwrap();
        let _service = Process::start(command("run", &database, &endpoint, &settings));
        eventually("the outbox is sent", || left_in(&emulator, "copies") >= 5).await;
    });
    assert_eq!(copies_in("document", "content"), 1);
}

#[test]
fn invalid_values_are_not_retried() {
    let database = Database::new(Kind::Mysql);
    database.batch("CREATE TABLE t (name TEXT CHARACTER SET gbk, place POINT, n INT, doc JSON)");
    let too_deep = "[".repeat(200) + &"]".repeat(200);
    let store = database.store();
    for (sql, value) in [
        ("INSERT INTO t (name) VALUES (?)", "中😀"),
        ("INSERT INTO t (place) VALUES (?)", "nowhere"),
        ("INSERT INTO t (n) VALUES (JSON_EXTRACT(?, '$.n'))", r#"{"n": "x"}"#),
        ("INSERT INTO t (doc) VALUES (?)", &too_deep),
    ] {
        match store.transact_here(|tx| diesel::sql_query(sql).bind::<Text, _>(value).execute(tx)) {
            Err(TransactionError::Database(error)) => {
                assert_eq!(error.class, ErrorClass::Permanent, "{sql}: {error}");
            }
            other => panic!("{sql}: {other:?}"),
        }
    }
}
