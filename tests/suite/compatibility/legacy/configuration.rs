//! Old keys and environment variables.

use sha2::{Digest, Sha256};

use super::{EVERY_KEY, Installation, TOUR, tour_before};
use crate::common::{self, Kind, POINTS_APPLIER, block_on, parse_config, points, try_config};

crate::on_each_database!(the_tour_applies_events_once, every_key_continues_from_old_tables);

async fn the_tour_applies_events_once(kind: Kind) {
    let site = Installation::new(kind, TOUR);
    site.consume(&[points("a", 1, 10), points("a", 1, 10), points("b", 1, 5)]).await;
    assert_eq!((site.database.balance(1), site.database.processed()), (15, 2));
    let output = site.run("check", 0).await;
    for warning in ["hapax.toml:9: queue[0].visibility_timeout_seconds", "polling_wait = \"1s\""] {
        assert!(output.contains(warning), "{output}");
    }
}

async fn every_key_continues_from_old_tables(kind: Kind) {
    let site = Installation::new(kind, EVERY_KEY);
    let (database, folder) = (&site.database, format!("{kind:?}").to_lowercase());
    for name in ["01-000001_create_tables", "02-000001_held_retries_and_retention"] {
        let file = format!("migrations/{folder}/2026-12-{name}/up.sql");
        database.batch(&std::fs::read_to_string(file).unwrap());
    }
    let digest =
        Sha256::digest(b"\0\0\0\0\0\0\0\x0epoints.awarded{\"account_id\":1,\"points\":1e1}");
    let prefix = if kind == Kind::Postgres { "'\\x" } else { "x'" };
    database.batch(&format!(
        "CREATE TABLE __diesel_schema_migrations (
             version VARCHAR(50) PRIMARY KEY, run_on TIMESTAMP NOT NULL DEFAULT CURRENT_TIMESTAMP);
         INSERT INTO __diesel_schema_migrations (version)
             VALUES ('20261201000001'), ('20261202000001');
         INSERT INTO processed_event
             (consumer, event_id, event_type, payload_digest, message_id, processed_at)
             VALUES ('points-service', 'a%25b 1', 'points.awarded', {prefix}{digest:x}', 'm',
                 '2025-12-01 00:00:00')"
    ));
    let data = r#""kind":"points.awarded","data":{"points":10,"account_id":1}"#;
    for id in [1, 2] {
        site.run(&format!(r#"send {{"shop":"a%b","id":"{id}",{data}}}"#), 0).await;
    }
    site.run("send malformed", 0).await;
    site.consume(&[]).await;
    assert_eq!((database.balance(1), database.held()), (10, vec!["malformed".to_owned()]));
    assert_eq!(database.texts("SELECT event_id AS value FROM ledger"), ["a%25b 2"]);
    assert_eq!(site.count("processed_event_payload"), 1);
    assert!(site.run("held export", 0).await.contains("\"bWFsZm9ybWVk\""));
}

#[test]
fn old_keys_keep_their_values() {
    let config = parse_config(EVERY_KEY);
    let (queue, rule, held) = (&config.queues[0], &config.retention[0], &config.held);
    let seconds = |times: [std::time::Duration; 3]| times.map(|time| time.as_secs());
    assert_eq!(seconds([queue.max_unacked, queue.rewind, queue.polling_wait]), [7_200, 0, 1]);
    assert_eq!(seconds([held.first_pause, held.longest_pause, held.give_up_after]), [5, 30, 95]);
    let days = [90, 2, 10].map(|days| days * 86_400);
    assert_eq!(seconds([rule.keep, rule.producer_retries, rule.max_held]), days);
    assert_eq!(rule.event_time.to_string(), "snowflake from 1288834974657 ms, shifted by 20 bits");
    let watch = config.supervision;
    let times = [config.drain_timeout, watch.frozen_after, watch.restart_window];
    assert_eq!((seconds(times), watch.max_restarts), ([20, 40, 120], 3));

    let role = "[credentials]\nrole = 'app'\nmetadata_endpoint = 'http://127.0.0.1:1/'";
    let credentials = parse_config(&format!("{TOUR}{role}")).credentials;
    let hapax::cmq::CredentialSource::InstanceRole(url) = credentials else { panic!("no role") };
    assert_eq!(url.as_str(), "http://127.0.0.1:1/latest/meta-data/cam/security-credentials/app");
}

#[test]
fn errors_name_the_original_line() {
    for (from, to, expected) in [
        ("7_200", "1", ":40: queue[0].max_unacked_seconds"),
        ("7_200", "60\nmax_unacked = '1h'", ":40: queue[0].max_unacked_seconds"),
        ("max_restarts", "max_restart", ":24: supervision.max_restart"),
        ("keep_payload = true", "keep_payload = 1", ":64: applier[0].keep_payload"),
        (":points", ":missing", ":71: applier[0].statement[0].sql"),
        (":points", "?", ":70: applier[0].sql[0]"),
        ("FROM batch", "FROM other", ":75: applier[0].statement[1].batch_sql"),
        ("b.points", ":batch", ":75: applier[0].statement[1].batch_sql"),
        ("batch_sql", "sql = 'SELECT 1'\nbatch_sql", ":76: applier[0].statement[1].batch_sql"),
        ("days = 90", "days = 5", ":81: retention[0].keep"),
    ] {
        let error = try_config(&EVERY_KEY.replace(from, to)).unwrap_err();
        assert!(error.contains(expected), "{to}: {error}");
    }
}

#[test]
fn overrides_do_not_affect_files_in_the_current_format() {
    block_on(async {
        let common_keys = tour_before("visibility_timeout_seconds");
        for (applier, is_overridden) in [("", true), (POINTS_APPLIER, false)] {
            let site = Installation::new(Kind::Sqlite, &format!("{common_keys}{applier}"));
            let mut command = site.command("migrate");
            command.env("HAPAX_DATABASE__URL", "sqlite://other.db");
            command.envs([("HAPAX_CONSUMER", "8"), ("HAPAX_PORT", "tcp://127.0.0.1:1")]);
            let (code, _, errors) = common::run(&mut command);
            assert_eq!(code, 0, "{errors}");
            assert_eq!(site.database.folder.path().join("other.db").exists(), is_overridden);
            let (code, ..) = common::run(command.env("HAPAX_QUEUE__5__NAME", "gap"));
            assert_eq!(code, if is_overridden { 2 } else { 0 });
        }
    });
}
