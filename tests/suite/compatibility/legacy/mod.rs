//! Configuration files and commands of release 32fdf49.

mod commands;
mod configuration;
mod operations;
mod statements;

use std::process::Command;

use hapax::emulator::Emulator;
use serde_json::Value;

use crate::common::{self, Database, Kind, Process, SECRET_ID, SECRET_KEY};

const TOUR: &str = include_str!("../../../data/releases/32fdf49/tour.toml");
const BATCH: &str = include_str!("../../../data/releases/32fdf49/batch.toml");
const EVERY_KEY: &str = include_str!("../../../data/releases/32fdf49/every-key.toml");

/// An old configuration file, directed to a test's database and queue by `HAPAX_*` variables.
struct Installation {
    database: Database,
    emulator: Emulator,
}

impl Installation {
    fn new(kind: Kind, configuration: &str) -> Self {
        let database = Database::new(kind).with_accounts(3);
        database
            .execute("CREATE TABLE ledger (event_id VARCHAR(64), account BIGINT, points BIGINT)");
        std::fs::write(database.folder.path().join("hapax.toml"), configuration).unwrap();
        Self { database, emulator: common::emulator(&["orders"]) }
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = common::hapax();
        command.args(arguments.split(' ')).current_dir(self.database.folder.path()).envs([
            ("HAPAX_DATABASE__URL", self.database.url.as_str()),
            ("HAPAX_QUEUE__0__ENDPOINT", &self.emulator.endpoint()),
            ("HAPAX_QUEUE__0__POLLING_WAIT_SECONDS", "1"),
            ("TENCENTCLOUD_SECRET_ID", SECRET_ID),
            ("TENCENTCLOUD_SECRET_KEY", SECRET_KEY),
        ]);
        command
    }

    /// Runs a command, checks its exit code, and returns its standard output.
    async fn run(&self, arguments: &str, expected: i32) -> String {
        let mut command = self.command(arguments);
        let output = tokio::task::spawn_blocking(move || common::run(&mut command));
        let (code, stdout, stderr) = output.await.unwrap();
        assert_eq!(code, expected, "hapax {arguments}\n{stdout}{stderr}");
        stdout
    }

    async fn json(&self, arguments: &str, expected: i32) -> Vec<Value> {
        let output = self.run(&format!("{arguments} --json"), expected).await;
        output.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    /// Sends `bodies`, and runs the service until the queue is empty.
    async fn consume(&self, bodies: &[String]) {
        self.run("migrate", 0).await;
        common::send_all(&common::client(&self.emulator.endpoint()), "orders", bodies).await;
        let mut service = Process::start(self.command("run"));
        common::until_empty(&self.emulator, "orders").await;
        service.signal("-TERM");
        assert_eq!(service.ended().await, Some(0), "{}", service.output());
    }

    fn count(&self, from: &str) -> i64 {
        self.database.number(&format!("SELECT count(*) FROM {from}"))
    }

    #[track_caller]
    fn assert_nothing_is_held(&self) {
        assert_eq!(self.database.texts("SELECT detail AS value FROM held_message"), [""; 0]);
    }
}

/// The tour's configuration up to `marker`.
fn tour_before(marker: &str) -> &'static str {
    TOUR.split_once(marker).unwrap().0
}
