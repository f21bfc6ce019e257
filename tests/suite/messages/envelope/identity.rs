//! Which messages count as the same event, and what happens when the settings change.

use hapax::test::Verdict;
use hapax::{Config, Error, Service};

use super::{Shop, queue};
use crate::common::{Kind, block_on, until_empty};

crate::on_each_database!(
    equal_bodies_with_different_message_ids_are_held_separately,
    adding_ignore_keeps_earlier_events_duplicates,
    a_change_of_the_id_settings_is_reported,
    held_bytes_can_be_decoded_after_the_charset_is_set,
);

const SCHEMA: &str = "CREATE TABLE item (n BIGINT)";
const INSERT: &str = "INSERT INTO item VALUES (:n)";

fn event(id: &str, payload: &str) -> String {
    format!(r#"{{"event_id":"{id}","event_type":"t","payload":{{{payload}}}}}"#)
}

async fn equal_bodies_with_different_message_ids_are_held_separately(kind: Kind) {
    let shop = Shop::new(kind, &["q"], SCHEMA);
    let envelope = "event_id = { message_id = true }";
    shop.configure(&queue(envelope, "t", &INSERT.replace(":n", ":typo")));
    assert!(shop.hapax(0, &["check"]).await.contains("not a producer's retry"));
    shop.send("q", &vec![event("", r#""n":5"#); 2]).await;
    shop.consume("q").await;
    assert_eq!(shop.database.held(), ["rejected"; 2]);
    shop.configure(&queue(envelope, "t", INSERT));
    shop.hapax(0, &["held", "retry", "--all"]).await;
    assert_eq!(shop.rows("item", "n"), ["5", "5"]);
}

async fn adding_ignore_keeps_earlier_events_duplicates(kind: Kind) {
    let shop = Shop::new(kind, &["q"], SCHEMA);
    let mut bodies = Vec::new();
    for (id, ignore) in [("a", ""), ("b", "'/sign'"), ("c", "'/sign', '/at'")] {
        shop.configure(&queue(&format!("ignore = [{ignore}]"), "t", INSERT));
        bodies.push(event(id, r#""n":1,"sign":1,"at":1"#));
        shop.send("q", &bodies).await;
        shop.consume("q").await;
    }
    assert_eq!(shop.database.held(), [""; 0]);
    shop.send("q", &[event("c", r#""n":1,"sign":2"#), event("c", r#""n":2,"sign":1,"at":1"#)])
        .await;
    shop.consume("q").await;
    assert_eq!(shop.database.held(), ["conflict"]);
    assert_eq!(shop.rows("item", "n"), ["1"; 3]);
}

async fn a_change_of_the_id_settings_is_reported(kind: Kind) {
    let shop = Shop::new(kind, &["q"], SCHEMA);
    for (envelope, is_change) in [
        ("", false),
        ("event_id = ['/event_id'], payload = ''", false),
        ("by_type.t.event_id = '/订单'", true),
        ("by_type.t.event_id = '/订单'", false),
    ] {
        shop.configure(&queue(envelope, "t", INSERT));
        for output in [shop.hapax(0, &["check"]).await, shop.consume("q").await] {
            assert_eq!(output.contains("id settings"), is_change, "{envelope}: {output}");
        }
    }
}

async fn held_bytes_can_be_decoded_after_the_charset_is_set(kind: Kind) {
    let shop = Shop::new(kind, &["q"], SCHEMA);
    shop.configure(&queue("", "t", INSERT));
    shop.send("q", &[encoding_rs::GBK.encode(&event("绿茶誠", r#""n":1"#)).0]).await;
    shop.consume("q").await;
    assert_eq!(shop.database.held(), ["malformed"]);
    shop.configure(&queue("charset = 'gbk'", "t", INSERT));
    shop.hapax(0, &["held", "retry", "--all"]).await;
    shop.hapax(0, &["inspect", "绿茶誠"]).await;
}

#[test]
fn check_reports_settings_that_weaken_deduplication() {
    let retention = "[[retention]]\nevent_type = 't'\nevent_time = 'occurred_at'\n\
                     keep = '99d'\nproducer_retries = '1d'";
    block_on(async {
        let shop = Shop::new(Kind::Sqlite, &["q"], SCHEMA);
        for (envelope, code, expected) in [
            ("event_id = ['/a', '/b']", 0, "envelope.empty_id_parts"),
            ("ignore = ['/n']", 0, "uses the ignored field /n"),
            ("by_type.typo.payload = ''", 0, "no applier has the event type \"typo\""),
            ("occurred_at = '/payload/a/at', ignore = ['/a']", 2, "occurred_at is ignored"),
            ("include.at = '/occurred_at', ignore = ['/at']", 2, "occurred_at is ignored"),
        ] {
            shop.configure(&(queue(envelope, "t", INSERT) + retention));
            let output = shop.hapax(code, &["check"]).await;
            assert!(output.contains(expected), "{envelope}: {output}");
        }
    });
}

#[test]
fn statements_read_json_in_data_base64_and_the_encoded_text() {
    block_on(async {
        let shop = Shop::new(Kind::Sqlite, &["q"], "CREATE TABLE item (n BIGINT, raw TEXT)");
        let sql = "INSERT INTO item VALUES (:n, :data_base64)";
        shop.configure(&queue("preset = 'cloudevents'", "t", sql));
        let body = r#"{"specversion":"1.0","source":"s","id":"1","type":"t","data_base64":"eyJuIjo3fQ=="}"#;
        shop.send("q", &[body]).await;
        shop.consume("q").await;
        assert_eq!(shop.rows("item", "n, raw"), ["7|eyJuIjo3fQ=="]);
    });
}

#[test]
fn a_decoder_in_rust_serves_the_service_and_the_test_kit() {
    let invert = |bytes: &[u8]| bytes.iter().map(|byte| !byte).collect::<Vec<u8>>();
    let service = Service::new().decoder("q", move |body| match body {
        b"error" => Err(Error::reject("wrong key")),
        b"panic" => panic!("expected by the test"),
        body => Ok(invert(body)),
    });
    let body = invert(format!("[{0},{0}]", event("a", r#""n":4"#)).as_bytes());
    block_on(async {
        let shop = Shop::new(Kind::Sqlite, &["q"], SCHEMA);
        shop.configure(&queue("split = ''", "t", INSERT));
        let config = Config::load(&shop.file).unwrap();
        let world = hapax::test::configured(config.clone(), "q").world(service.clone(), SCHEMA);
        assert_eq!(world.deliver_bytes(&body), [Verdict::Applied, Verdict::Duplicate]);
        let _running = service.start(config).unwrap();
        shop.send("q", &[&b"error"[..], b"panic", &body]).await;
        until_empty(&shop.emulator, "q").await;
        assert_eq!(shop.rows("item", "n"), ["4"]);
        assert_eq!(
            shop.rows("held_message", "body, reason"),
            ["error|malformed", "panic|malformed"]
        );
    });
}
