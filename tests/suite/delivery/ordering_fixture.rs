//! Versioned events, and a service in which only a wakeup can retry a held event.

use std::time::Duration;

use hapax::{RunningService, Service};
use serde::Serialize;
use serde_json::{Value, json};

use super::fixture::Fixture;
use crate::common::{Database, Kind, eventually, parse_config};

pub const KEY: &str = "ordering_key = ':key'\n";
pub const ORDER_BY: &str = "order_by = ':version'\n";
/// The account's balance serves as its version.
pub const GUARD: &str = "rows = 1
    sql = 'UPDATE account SET balance = :version WHERE id = :id AND balance = :version - 1'\n";

/// Appliers with the same `settings` for the types `even` and `odd`.
pub fn appliers(settings: &[&str]) -> String {
    let settings = settings.concat();
    ["even", "odd"].map(|name| format!("[[applier]]\nevent_type = '{name}'\n{settings}\n")).concat()
}

pub fn fixture(kind: Kind, settings: &[&str]) -> Fixture {
    Fixture { settings: appliers(settings), ..Fixture::on(Database::new(kind).with_accounts(100)) }
}

pub fn guarded(kind: Kind) -> Fixture {
    fixture(kind, &[KEY, ORDER_BY, GUARD])
}

pub fn event(id: &str, event_type: &str, payload: &Value) -> String {
    json!({ "event_id": id, "event_type": event_type, "payload": payload }).to_string()
}

pub fn keyed(key: impl Serialize, id: i64, version: i64) -> String {
    let event_type = if version % 2 == 0 { "even" } else { "odd" };
    let payload = json!({ "key": key, "id": id, "version": version });
    event(&format!("evt-{id}-{version}"), event_type, &payload)
}

pub fn versions(id: i64, versions: impl IntoIterator<Item = i64>) -> Vec<String> {
    versions.into_iter().map(|version| keyed(id, id, version)).collect()
}

pub async fn start(fixture: &Fixture) -> RunningService {
    start_service(fixture, Service::new()).await
}

/// Starts a service whose backoff is longer than any test.
pub async fn start_service(fixture: &Fixture, service: Service) -> RunningService {
    let mut config = parse_config(&fixture.text());
    config.held.first_pause = Duration::from_secs(3_600);
    config.held.longest_pause = config.held.first_pause;
    let running = service.start(config).unwrap();
    running.ready().await.unwrap();
    running
}

/// Waits until `count` held events are past their recheck and wait for their backoff.
pub async fn until_backing_off(fixture: &Fixture, count: i64) {
    let soon = (chrono::Utc::now() + chrono::TimeDelta::minutes(30)).format("%F %T");
    let query = format!("SELECT count(*) FROM held_message WHERE next_try > '{soon}'");
    eventually("the early events back off", || fixture.database.number(&query) == count).await;
}

pub async fn until_version(fixture: &Fixture, id: i64, version: i64) {
    let description = format!("account {id} has version {version}");
    eventually(&description, || fixture.database.balance(id) == version).await;
}
