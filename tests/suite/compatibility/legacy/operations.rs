//! Old flags, metrics and re-exports.

use super::{Installation, TOUR};
use crate::common::{self, Kind, Process, block_on, points};

const _: fn(&mut hapax::DbConnection) -> hapax::diesel::QueryResult<&mut hapax::Tx> = |tx| Ok(tx);

#[test]
fn held_commands_accept_the_old_flags() {
    block_on(async {
        let retention = "[[retention]]\nevent_type = 'points.awarded'\nevent_time = 'snowflake'
                         snowflake_epoch_millis = 0\nproducer_retry_days = 1\nretention_days = 90";
        let site = Installation::new(Kind::Sqlite, &format!("{TOUR}{retention}"));
        let database = &site.database;
        site.consume(&[points("1", 9, 1)]).await;
        database.execute("UPDATE held_message SET next_try = datetime('now', '+30 minutes')");
        database.execute("UPDATE processed_event_type SET horizon = '2020-01-01 00:00:00'");
        site.consume(&[points("2", 1, 5)]).await;
        for (state, id) in [("retrying", "1"), ("quarantined", "2")] {
            let held = site.json(&format!("held list --state {state}"), 0).await;
            assert!(held.len() == 1 && held[0]["event_id"] == id, "{held:?}");
        }
        let held = &site.json("inspect 2", 4).await[0]["held"][0];
        assert!(held["message_id"].is_string() && held["body_sha256"].is_string());
        let shown = &site.json(&format!("held show {}", held["id"]), 0).await[0];
        assert_eq!(shown["incoming"]["event_time"], "1970-01-01T00:00:00.000Z");

        site.run("held retry --all --state quarantined", 1).await;
        site.run("held retry --all --state quarantined --past-horizon", 0).await;
        assert_eq!(database.balance(1), 5);

        let exhausted = "retries_exhausted";
        for (stored, asked) in
            [("rescued", "rescued"), (exhausted, exhausted), ("given_up", exhausted)]
        {
            database.execute(&format!("UPDATE held_message SET reason = '{stored}'"));
            assert_eq!(site.json(&format!("held list --reason {asked}"), 0).await.len(), 1);
        }
    });
}

#[test]
fn run_does_not_migrate_if_told_not_to() {
    block_on(async {
        let text = TOUR.replace("[database]", "[database]\nmigrate_at_start = false");
        let site = Installation::new(Kind::Sqlite, &text);
        assert_eq!(Process::start(site.command("run")).ended().await, Some(1));
        assert_eq!(site.database.try_processed(), None);
        site.consume(&[points("a", 1, 5)]).await;
        assert_eq!(site.database.balance(1), 5);
    });
}

#[test]
fn rescued_messages_are_retried_and_counted() {
    block_on(async {
        let address = format!("127.0.0.1:{}", common::free_port());
        let site = Installation::new(Kind::Sqlite, &format!("{TOUR}[admin]\nlisten = '{address}'"));
        site.consume(&[points("a", 9, 5)]).await;
        site.database.batch(
            "INSERT INTO account VALUES (9, 0);
             UPDATE held_message SET reason = 'rescued', next_try = '2020-01-01 00:00:00'",
        );
        let _service = Process::start(site.command("run"));
        common::eventually("it is applied", || site.database.balance(9) == 5).await;
        let client =
            reqwest::Client::builder().no_proxy().timeout(common::DEADLINE).build().unwrap();
        let start = std::time::Instant::now();
        for (path, expected) in [
            ("metrics", "hapax_held_retries_total{outcome=\"applied\"} 1"),
            ("metrics", "hapax_in_flight_messages{queue=\"orders\"} 0"),
            ("status", "\"in_flight\":0"),
        ] {
            let get = || client.get(format!("http://{address}/{path}")).send();
            while !get().await.unwrap().text().await.unwrap().contains(expected) {
                assert!(start.elapsed() < common::DEADLINE, "missing: {expected}");
                tokio::time::sleep(std::time::Duration::from_millis(50)).await;
            }
        }
    });
}

#[test]
fn dev_keeps_its_database_in_the_data_folder() {
    block_on(async {
        let folder = tempfile::tempdir().unwrap();
        let mut command = common::hapax();
        command.args(["dev", "--listen", "127.0.0.1:0", "--data", "kept"]).current_dir(&folder);
        let dev = Process::start(command);
        dev.until_says("--endpoint").await;
        let output = dev.output();
        let endpoint = output.split(' ').skip_while(|word| *word != "--endpoint").nth(1).unwrap();
        common::send_all(&common::client(endpoint), "orders", &[points("a", 7, 5)]).await;
        dev.until_says("\"a\" applied").await;
        let url = format!("sqlite://{}/kept/dev.db", folder.path().display());
        assert_eq!(common::Database::at(Kind::Sqlite, url).balance(7), 5);
        assert!(!folder.path().join("hapax.toml").exists());
    });
}
