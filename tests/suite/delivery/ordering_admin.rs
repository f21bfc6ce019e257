//! How operators find the held events of a key and learn that a type is blocked.

use serde_json::{Value, json};

use super::ordering_fixture::{guarded, keyed, start, until_backing_off, versions};
use crate::common::browser::Browser;
use crate::common::{Kind, Process, block_on, free_port, hapax};

crate::on_each_database!(commands_and_the_api_filter_by_key);

const ADMIN: &str = "[admin]\nlisten = '127.0.0.1:0'\n";

async fn get(url: &str) -> Value {
    let request = reqwest::Client::new().get(url).header("Accept", "application/json");
    serde_json::from_str(&request.send().await.unwrap().text().await.unwrap()).unwrap()
}

async fn commands_and_the_api_filter_by_key(kind: Kind) {
    let mut fixture = guarded(kind);
    fixture.settings += ADMIN;
    let running = start(&fixture).await;
    fixture.send(&versions(1, 2..=53)).await;
    fixture.send(&[keyed("订单", 2, 2)]).await;
    until_backing_off(&fixture, 53).await;
    let search = format!("http://{}/held/search", running.admin_address().unwrap());
    let first = get(&format!("{search}?key=1")).await;
    let second = get(&format!("{search}?key=1&after={}", first[49]["id"])).await;
    assert_eq!([first, second].map(|page| page.as_array().unwrap().len()), [50, 2]);
    assert_eq!(get(&search).await["error"], "key: this field is required");
    let id = get(&format!("{search}?key=订单")).await[0]["id"].to_string();
    running.drain().await;

    assert!(fixture.run(&["held", "show", &id]).1.contains("ordering key: 订单"));
    assert!(fixture.run(&["held", "list", "--key", "订单"]).1.contains("订单"));
    assert_eq!(fixture.json(&["held", "export", "--key", "订单"]).len(), 1);
    assert_eq!(fixture.run(&["held", "retry", &id, "--key", "1"]).0, 2);
    fixture.database.execute("UPDATE account SET balance = 1");
    assert_eq!(fixture.run(&["held", "retry", "--all", "--key", "订单"]).0, 0);
    assert_eq!([1, 2].map(|id| fixture.database.balance(id)), [1, 2]);
}

#[test]
fn the_admin_ui_searches_by_key_and_links_from_a_message() {
    block_on(async {
        let mut fixture = guarded(Kind::Sqlite);
        fixture.settings += ADMIN;
        let running = start(&fixture).await;
        let key = "订单 <b>&#7";
        fixture.send(&[keyed(key, 1, 2), keyed(key, 1, 3), keyed("other", 2, 4)]).await;
        until_backing_off(&fixture, 3).await;
        let held = format!("http://{}/held", running.admin_address().unwrap());
        let browser = Browser::start("en", 360).await;
        browser.open(&held).await;
        browser.click("by ordering key").await;
        browser.until_text("Look up").await;
        browser.fill("key", "other\u{e007}").await;
        browser.until_text("evt-2-4").await;
        browser.fill("key", "unknown\u{e007}").await;
        browser.until_text("No held messages have this ordering key.").await;
        let id = fixture.database.number("SELECT id FROM held_message WHERE order_rank = 2");
        browser.open(&format!("{held}/{id}")).await;
        browser.click(key).await;
        browser.until_text("evt-1-3").await;
        assert!(!browser.text().await.contains("evt-2-4"));
        let fits = "return document.documentElement.scrollWidth <= innerWidth";
        assert_eq!(browser.run(fits).await, true);
        running.drain().await;
    });
}

/// Idles for the minute after which a type counts as blocked.
#[test]
fn a_blocked_type_is_reported_once_and_recovers() {
    block_on(async {
        let (mut fixture, port) = (guarded(Kind::Sqlite), free_port());
        fixture.settings += &ADMIN.replace(":0", &format!(":{port}"));
        let mut command = hapax();
        command.args(["run", "--config"]).arg(fixture.file());
        let process = Process::start(command);
        fixture.send(&versions(1, [2])).await;
        process.until_says("event type blocked").await;
        let url = format!("http://127.0.0.1:{port}");
        let status = get(&format!("{url}/status")).await;
        assert_eq!(status["blocked_event_types"], json!(["even"]));
        assert_eq!(status["closed_event_types"], json!([]));
        let shards = json!({ "per_event_type": 65_536, "busy": 0, "waiting_events": 0 });
        assert_eq!(status["shards"], shards);
        assert_eq!(status["ordering"]["waiting_events"], 0);
        let overview = reqwest::get(&url).await.unwrap().text().await.unwrap();
        assert!(overview.contains("Event type even is blocked."), "{overview}");
        fixture.send(&versions(1, [1])).await;
        process.until_says("event type no longer blocked").await;
        assert_eq!(get(&format!("{url}/status")).await["blocked_event_types"], json!([]));
        assert_eq!(process.output().matches(" blocked").count(), 2, "{}", process.output());
    });
}
