//! Messages with several events.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hapax::{Config, Event, Service, Tx};
use serde_json::{Value, json};

use super::{Shop, queue};
use crate::common::{Kind, Recorder, block_on, eventually, left_in, until_applied, until_empty};

crate::on_each_database!(
    held_elements_are_retried_corrected_and_discarded_one_by_one,
    a_message_held_whole_is_split_by_a_retry,
    elements_are_applied_once_through_a_pause_and_kills,
);

const SCHEMA: &str = "CREATE TABLE item (id VARCHAR(40), n BIGINT)";
const INSERT: &str = "INSERT INTO item VALUES (:event_id, :n)";
const SPLIT: &str =
    "split = '/rows', event_type = '../type', event_id = ['../id', '#'], payload = ''";

fn batch(id: usize, rows: Value) -> String {
    json!({"id": id, "type": "t", "rows": rows}).to_string()
}

async fn held_elements_are_retried_corrected_and_discarded_one_by_one(kind: Kind) {
    let shop = Shop::new(kind, &["q"], SCHEMA);
    shop.configure(&queue(SPLIT, "t", INSERT));
    let body = batch(9, json!([{"n": 1}, {"m": 2}, {"m": 2}, {"m": 2}]));
    shop.send("q", &[&body, &body]).await;
    shop.consume("q").await;
    assert_eq!(shop.rows("held_message", "element, copies"), ["1|2", "2|2", "3|2"]);
    let id = |index| shop.rows(&format!("held_message WHERE element = {index}"), "id").remove(0);
    let payload = shop.file.with_file_name("payload.json");
    std::fs::write(&payload, r#"{"n": 7}"#).unwrap();
    shop.hapax(0, &["held", "retry", &id(1), "--payload", payload.to_str().unwrap()]).await;
    shop.hapax(0, &["held", "discard", &id(2), "--yes"]).await;
    assert!(shop.hapax(0, &["held", "show", &id(3)]).await.contains("element 3 of message"));
    shop.configure(&queue(SPLIT, "t", &INSERT.replace(":n", ":m")));
    shop.hapax(0, &["held", "retry", &id(3)]).await;
    shop.send("q", &[&body]).await;
    shop.consume("q").await;
    assert_eq!(shop.rows("item", "id, n"), ["9 0|1", "9 1|7", "9 3|2"]);
    assert_eq!(shop.database.held(), [""; 0]);
}

async fn a_message_held_whole_is_split_by_a_retry(kind: Kind) {
    let shop = Shop::new(kind, &["q"], SCHEMA);
    shop.configure(&queue(&SPLIT.replace("/rows", "/typo"), "t", INSERT));
    shop.send("q", &[batch(9, json!([{"n": 1}, {}, {"n": 3}]))]).await;
    shop.consume("q").await;
    assert_eq!(shop.database.held(), ["malformed"]);
    shop.configure(&queue(SPLIT, "t", INSERT));
    assert!(shop.hapax(1, &["held", "retry", "--all"]).await.contains("1 of its 3 events"));
    assert_eq!(shop.rows("item", "id, n"), ["9 0|1", "9 2|3"]);
    assert_eq!(shop.rows("held_message", "element, reason"), ["1|rejected"]);
    assert_eq!(shop.rows("held_cause", "SUM(messages)"), ["1"]);
}

async fn elements_are_applied_once_through_a_pause_and_kills(kind: Kind) {
    let shop = Shop::new(kind, &["q:visibility_timeout=3"], SCHEMA);
    shop.configure(&queue(SPLIT, "t", INSERT));
    let bodies: Vec<_> = (0..12).map(|id| batch(id, vec![json!({"n": 1}); 300].into())).collect();
    shop.hapax(0, &["migrate"]).await;
    shop.hapax(0, &["pause", "--type", "t"]).await;
    shop.send("q", &bodies[..1]).await;
    let service = shop.start().await;
    until_empty(&shop.emulator, "q").await;
    assert_eq!(shop.database.held(), ["paused"; 300]);
    shop.hapax(0, &["resume", "--type", "t"]).await;
    eventually("the held elements are applied", || shop.database.processed() == 300).await;
    drop(service);
    for bodies in bodies.chunks(4) {
        shop.send("q", bodies).await;
        let before = shop.database.processed();
        let _killed = shop.start().await;
        eventually("some elements are applied", || shop.database.processed() > before).await;
    }
    let _service = shop.start().await;
    until_applied(&shop.emulator, "q", &shop.database, &shop.file).await;
    assert_eq!(shop.rows("item", "COUNT(*), COUNT(DISTINCT id)"), ["3600|3600"]);
}

#[test]
fn a_message_stays_in_the_queue_until_its_last_element_is_applied_on_postgres() {
    block_on(async {
        let shop = Shop::new(Kind::Postgres, &["q:visibility_timeout=120"], SCHEMA);
        shop.configure(&queue(&SPLIT.replace("../type", "/type"), "t", INSERT));
        let is_open = Arc::new(AtomicBool::new(false));
        let (gate, recorder) = (is_open.clone(), Recorder::default());
        let service = Service::new().on("slow", move |_: &mut Tx, _: &Event<Value>| {
            let start = std::time::Instant::now();
            while !gate.load(Ordering::SeqCst) && start.elapsed() < crate::common::DEADLINE {
                std::thread::sleep(Duration::from_millis(10));
            }
            Ok(())
        });
        let config = Config::load(&shop.file).unwrap();
        let running = service.observe(recorder.observer()).start(config).unwrap();
        shop.send("q", &[batch(1, json!([{"type": "t", "n": 1}, {"type": "slow"}]))]).await;
        eventually("the first element is applied", || recorder.count("applied") == 1).await;
        tokio::time::sleep(Duration::from_millis(300)).await;
        assert_eq!(left_in(&shop.emulator, "q"), 1);
        is_open.store(true, Ordering::SeqCst);
        until_empty(&shop.emulator, "q").await;
        running.drain().await;
        assert_eq!(
            ["applied", "deleted", "not deleted"].map(|kind| recorder.count(kind)),
            [2, 1, 0]
        );
    });
}

#[test]
fn an_empty_array_is_counted_and_an_ignored_type_needs_no_array() {
    block_on(async {
        let shop = Shop::new(Kind::Sqlite, &["q"], SCHEMA);
        let top = "ignored_event_types = ['ddl']\nadmin.listen = '127.0.0.1:0'\n";
        shop.configure(&(top.to_owned() + &queue(SPLIT, "t", INSERT)));
        let running = Service::new().start(Config::load(&shop.file).unwrap()).unwrap();
        let ddl = r#"{"type": "ddl", "rows": null}"#.to_owned();
        shop.send("q", &[batch(1, json!([])), batch(2, Value::Null), ddl]).await;
        until_empty(&shop.emulator, "q").await;
        assert_eq!(shop.database.held(), ["malformed"]);
        let url = format!("http://{}/metrics", running.admin_address().unwrap());
        let client = reqwest::Client::builder().no_proxy().build().unwrap();
        let metrics = client.get(url).send().await.unwrap().text().await.unwrap();
        assert!(metrics.contains("hapax_empty_messages_total{queue=\"q\"} 1\n"), "{metrics}");
    });
}
