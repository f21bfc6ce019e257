//! Messages are held, listed and retried whatever their text and the database's encoding.

use hapax::internals::store::{HeldFilter, decisions, held_causes, list_held};

use crate::common::{
    Database, Kind, POINTS_APPLIER, Process, block_on, client, config_text, emulator, eventually,
    hapax, points, run, send_all, until_attempted,
};

const CONSUMER: &str = "points-service";

/// Returns the event ids as they were stored.
async fn hold_and_retry(database: Database) -> Vec<String> {
    let database = database.with_accounts(1);
    let emulator = emulator(&["orders"]);
    let file = database.folder.path().join("hapax.toml");
    std::fs::write(&file, config_text(&database, &emulator.endpoint(), POINTS_APPLIER)).unwrap();
    let command = |arguments: &[&str]| {
        let mut command = hapax();
        command.args(arguments).arg("--config").arg(&file);
        command
    };
    let succeed = |arguments: &[&str]| {
        let (code, output, errors) = run(&mut command(arguments));
        assert_eq!(code, 0, "{arguments:?}: {output}{errors}");
        output
    };
    succeed(&["migrate"]);

    // These fail until account 2 exists. One id looks like the stored form of another.
    let ids = ["订单", "café 100%", "hapax-utf8:%E8%AE%A2%E5%8D%95", &"😀".repeat(128)];
    let mut bodies = ids.map(|id| points(id, 2, 1)).to_vec();
    bodies.push(points("退款", 1, 1).replace("points.awarded", "退款😀"));
    bodies.push("不是 JSON\0".to_owned());
    send_all(&client(&emulator.endpoint()), "orders", &bodies).await;
    let mut service = Process::start(command(&["run"]));
    until_attempted(&emulator, "orders", &database).await;
    succeed(&["check"]);
    service.signal("-TERM");
    assert_eq!(service.ended().await, Some(0));

    let store = database.store();
    let list = |filter: HeldFilter| store.read_here(|tx| list_held(tx, CONSUMER, &filter, 10));
    let held = list(HeldFilter::default()).unwrap();
    let row_of = |body: &str| held.iter().find(|row| row.body == body.as_bytes()).unwrap();
    for (id, body) in ids.iter().zip(&bodies) {
        assert_eq!(row_of(body).event_id.as_deref(), Some(*id));
    }
    assert_eq!(row_of(&bodies[5]).reason, "malformed");
    let event_type = Some("退款😀".to_owned());
    let causes = store.read_here(|tx| held_causes(tx, CONSUMER)).unwrap();
    assert!(causes.iter().any(|cause| cause.event_type == event_type && cause.cause.contains('…')));
    let unknown = list(HeldFilter { event_type, ..HeldFilter::default() }).unwrap();
    assert!(unknown[0].detail.contains("退款😀"), "{unknown:?}");
    let stored =
        database.texts("SELECT event_id AS value FROM held_message WHERE event_id IS NOT NULL");

    let discarded = row_of(&bodies[3]).id.to_string();
    succeed(&["held", "discard", "--yes", &discarded, "--note", "已处理😀"]);
    let decided = store.read_here(|tx| decisions(tx, CONSUMER, ids[3])).unwrap();
    assert_eq!(decided[0].note, "已处理😀");
    database.execute("INSERT INTO account VALUES (2, 0)");
    succeed(&["held", "retry", &row_of(&bodies[0]).id.to_string()]);
    let _service = Process::start(command(&["run"]));
    eventually("the failed events are retried", || database.held().len() == 2).await;
    assert_eq!(database.balance(2), 3);

    assert!(succeed(&["inspect", ids[3]]).contains("已处理😀"));
    let applier = POINTS_APPLIER.replace("points.awarded", "退款😀");
    std::fs::write(&file, config_text(&database, &emulator.endpoint(), &applier)).unwrap();
    let _with_applier = Process::start(command(&["run"]));
    eventually("the unknown type is applied", || database.balance(1) == 1).await;
    stored
}

fn stores_chinese_unescaped(database: Database) -> bool {
    block_on(hold_and_retry(database)).iter().any(|id| id == "订单")
}

fn postgres(encoding: &str) -> Database {
    let options = format!("ENCODING '{encoding}' LC_COLLATE 'C' LC_CTYPE 'C' TEMPLATE template0");
    Database::with_options(Kind::Postgres, &options)
}

#[test]
fn postgres_latin1() {
    assert!(!stores_chinese_unescaped(postgres("LATIN1")));
}

#[test]
fn postgres_euc_cn() {
    assert!(stores_chinese_unescaped(postgres("EUC_CN")));
}

#[test]
fn postgres_sql_ascii() {
    assert!(stores_chinese_unescaped(postgres("SQL_ASCII")));
}

#[test]
fn postgres_utf8() {
    assert!(stores_chinese_unescaped(postgres("UTF8")));
}

#[test]
fn mysql_latin1() {
    assert!(stores_chinese_unescaped(Database::with_options(Kind::Mysql, "CHARACTER SET latin1")));
}

#[test]
fn sqlite() {
    assert!(stores_chinese_unescaped(Database::new(Kind::Sqlite)));
}
