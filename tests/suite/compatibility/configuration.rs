//! Every released configuration key is accepted and keeps its value and default.

use std::path::Path;

use hapax::Config;
use secrecy::ExposeSecret;

use super::fixture::{path, read};

const DAY: u64 = 86_400;

fn parse(text: &str) -> Config {
    let variable = |name: &str| match name {
        "CONSUMER" => Some("shop".to_owned()),
        "CA_FILE" => Some(path("ca.pem").display().to_string()),
        _ => None,
    };
    Config::parse(Path::new("hapax.toml"), text, variable).unwrap_or_else(|error| panic!("{error}"))
}

#[test]
fn every_key_is_accepted() {
    let config = parse(&read("every-key.toml"));
    assert_eq!(config.consumer, "shop");
    assert_eq!(config.ignored_event_types, ["ping"]);
    assert_eq!((config.max_memory_bytes, config.drain_timeout.as_secs()), (32 << 20, 20));
    assert_eq!(config.database.pool_size, 3);
    assert_eq!((config.held.give_up_after.as_secs(), config.held.max_mib), (2 * DAY, 100));
    assert_eq!(config.held.forget_after.unwrap().as_secs(), 20 * DAY);
    assert_eq!(config.payloads.keep, ["order.paid"]);
    assert_eq!(config.payloads.forget_after.unwrap().as_secs(), 7 * DAY);
    assert_eq!(config.log.filter, "warn,hapax=debug");
    assert_eq!((config.appliers.len(), config.targets.len(), config.retention.len()), (4, 3, 4));

    let queue = config.queue("orders").unwrap();
    assert_eq!(queue.name_at_endpoint.as_deref(), Some("orders-gz"));
    let times = [queue.max_unacked, queue.rewind, queue.polling_wait];
    assert_eq!(times.map(|time| time.as_secs()), [7_200, 3 * DAY, 10]);

    let target = &config.targets[0];
    assert_eq!((target.timeout.as_secs(), target.max_requests), (9, 7));
    assert_eq!((target.per_second, target.stops_at_dead), (Some(50), true));

    let retention = &config.retention[0];
    let times = [retention.keep, retention.producer_retries, retention.max_held];
    assert_eq!(times.map(|time| time.as_secs()), [90 * DAY, DAY, 25 * DAY]);

    let admin = config.admin.unwrap();
    assert_eq!(admin.listen.port(), 9000);
    assert_eq!(admin.token.unwrap().expose_secret(), "reader");
    assert_eq!(admin.operator_token.unwrap().expose_secret(), "operator");

    let traces = config.traces.unwrap();
    assert_eq!((traces.endpoint.path(), traces.sampling), ("/v1/traces", 0.5));
    assert_eq!(traces.headers["authorization"], "Bearer collector");
}

#[test]
fn mutually_exclusive_settings_are_each_accepted() {
    let text = read("every-key.toml");
    let (common, _) = text.split_once("[credentials]").unwrap();
    for credentials in ["file = 'credentials.json'", "role = 'consumer'"] {
        assert!(parse(&format!("{common}[credentials]\n{credentials}")).problems().is_empty());
    }
    let formats = ["'auto'", "'human'", "'json'"];
    let [auto, human, json] = formats.map(|name| parse(&text.replace("\"json\"", name)).log.format);
    assert!(auto != human && human != json && json != auto);

    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "from-file\n").unwrap();
    let text = text.replace("CONSUMER", &format!("file:{}", file.path().display()));
    assert_eq!(parse(&text).consumer, "from-file");
}

#[test]
fn defaults_are_unchanged() {
    let config = parse(
        "consumer = 'shop'
         database.url = 'sqlite://app.db'
         [admin]
         [[queue]]
         name = 'orders'
         endpoint = 'http://127.0.0.1:1'",
    );
    assert_eq!((config.max_memory_bytes, config.drain_timeout.as_secs()), (64 << 20, 30));
    assert_eq!(config.database.pool_size, 8);
    assert_eq!((config.held.give_up_after.as_secs(), config.held.max_mib), (DAY, 10_240));
    assert_eq!((config.held.forget_after, config.payloads.forget_after), (None, None));
    assert_eq!(config.admin.unwrap().listen.to_string(), "127.0.0.1:9464");
    let queue = &config.queues[0];
    let times = [queue.max_unacked, queue.rewind, queue.polling_wait];
    assert_eq!(times.map(|time| time.as_secs()), [3_600, 15 * DAY, 3]);
}
