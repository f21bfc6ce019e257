//! Configuring a service and waiting for it to process a queue.

use std::path::Path;
use std::time::{Duration, Instant};

use hapax::Observer;
use hapax::config::Config;
use hapax::emulator::Emulator;
use hapax::{Applier, RunningService, Service, ServiceError};

use super::database::Database;
use super::process::{hapax, run};
use super::queue::{SECRET_ID, SECRET_KEY, left_in, until_empty};
use super::waiting::{DEADLINE, eventually};

/// Waits until the queue is empty and no held message has a retry scheduled.
pub async fn until_settled(emulator: &Emulator, queue: &str, database: &Database) {
    until_empty(emulator, queue).await;
    let pending = "SELECT count(*) FROM held_message WHERE next_try IS NOT NULL";
    eventually("only dead letters are held", || database.number(pending) == 0).await;
}

/// Like [`until_settled`], but also retries `given_up` messages as an operator would. An event that
/// is in flight during many kills looks like a poison message and exhausts its retries.
pub async fn until_applied(emulator: &Emulator, queue: &str, database: &Database, file: &Path) {
    let start = Instant::now();
    let pending =
        "SELECT count(*) FROM held_message WHERE next_try IS NOT NULL OR reason = 'given_up'";
    let given_up = "SELECT count(*) FROM held_message WHERE reason = 'given_up'";
    while left_in(emulator, queue) > 0 || database.number(pending) > 0 {
        if database.number(given_up) > 0 {
            let mut command = hapax();
            command.args(["held", "retry", "--all", "--reason", "given_up", "--config"]);
            run(command.arg(file));
        }
        let left = left_in(emulator, queue);
        assert!(start.elapsed() < DEADLINE * 10, "{left} messages are left");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Waits until every message has been attempted, including those held before their first attempt.
pub async fn until_attempted(emulator: &Emulator, queue: &str, database: &Database) {
    until_empty(emulator, queue).await;
    let waiting = "SELECT count(*) FROM held_message
                   WHERE next_try IS NOT NULL AND reason NOT IN ('failing', 'unknown_type')";
    eventually("every held message has been attempted", || database.number(waiting) == 0).await;
}

/// A configuration with the queue `orders`. `more` is appended after the queue's keys.
pub fn config_text(database: &Database, endpoint: &str, more: &str) -> String {
    format!(
        r#"
        consumer = "points-service"
        [database]
        url = "{}"
        [credentials]
        secret_id = "{SECRET_ID}"
        secret_key = "{SECRET_KEY}"
        [[queue]]
        name = "orders"
        endpoint = "{endpoint}"
        polling_wait = "1s"
        {more}
        "#,
        database.url
    )
}

pub const POINTS_APPLIER: &str = r#"
        [[applier]]
        event_type = "points.awarded"
        sql = "UPDATE account SET balance = balance + :points WHERE id = :account_id"
        rows = 1
"#;

/// [`POINTS_APPLIER`] with a second statement.
pub fn points_applier_and(statement: &str) -> String {
    let sql = "\"UPDATE account SET balance = balance + :points WHERE id = :account_id\"";
    POINTS_APPLIER.replace(sql, &format!("[{sql}, \"{statement}\"]"))
}

pub fn parse_config(text: &str) -> Config {
    try_config(text).unwrap()
}

pub fn try_config(text: &str) -> Result<Config, String> {
    Config::parse(Path::new("test.toml"), text, |_| None).map_err(|error| error.to_string())
}

/// A service and its configuration, ready to start.
pub struct TestService {
    service: Service,
    config: Config,
}

impl TestService {
    pub fn new(config: Config) -> Self {
        Self { service: Service::new(), config }
    }

    pub fn applier(self, event_type: &str, applier: impl Applier) -> Self {
        Self { service: self.service.applier(event_type, applier), ..self }
    }

    pub fn observe(self, observer: Observer) -> Self {
        Self { service: self.service.observe(observer), ..self }
    }

    pub async fn start(self) -> Result<RunningService, ServiceError> {
        let running = self.service.start(self.config)?;
        running.ready().await?;
        Ok(running)
    }
}
