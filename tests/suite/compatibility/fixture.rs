//! The release's test data, and a deployment of the current binary with its configuration.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use serde::Deserialize;

use crate::common::{self, DEADLINE, Database, Kind, Process, Receiver, SECRET_ID, SECRET_KEY};

const QUEUES: [&str; 4] = ["native", "composite", "cloudevents", "whole-body"];

pub fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/releases/bf3cea0").join(name)
}

pub fn read(name: &str) -> String {
    std::fs::read_to_string(path(name)).unwrap()
}

#[derive(Deserialize)]
pub struct Vectors {
    pub event: Vec<EventVector>,
    pub held: Vec<HeldVector>,
    pub decided: Vec<DecidedVector>,
    pub outbox: Vec<OutboxVector>,
}

#[derive(Deserialize)]
pub struct EventVector {
    pub queue: String,
    pub body: String,
    pub changed_body: String,
    pub id: String,
    pub key: String,
    pub digest: String,
    pub type_number: i32,
}

#[derive(Deserialize)]
pub struct HeldVector {
    pub reason: String,
    pub body: String,
    pub key: String,
}

#[derive(Deserialize)]
pub struct DecidedVector {
    pub body: String,
}

#[derive(Deserialize)]
pub struct OutboxVector {
    pub event_id: String,
    pub target: String,
    pub key: String,
}

pub fn vectors() -> Vectors {
    toml::from_str(&read("vectors.toml")).unwrap()
}

/// Additions are compatible, so only missing items fail.
#[track_caller]
pub fn assert_subset(context: &str, released: &BTreeSet<String>, current: &BTreeSet<String>) {
    let missing: Vec<_> = released.difference(current).collect();
    assert!(missing.is_empty(), "{context}: missing {missing:?}\nfound {current:?}");
}

pub struct Deployment {
    pub database: Database,
    pub billing: Receiver,
    pub admin_address: String,
    endpoint: String,
    // A closure, because the emulator's type is not part of the documented API.
    queued: Box<dyn Fn() -> usize>,
}

impl Deployment {
    /// A database with the business tables only.
    pub fn empty(kind: Kind) -> Self {
        let database = Database::new(kind).with_accounts(1);
        let charset = if kind == Kind::Mysql { "CHARACTER SET utf8mb4" } else { "" };
        database.execute(&format!("CREATE TABLE audit (event_id TEXT NOT NULL) {charset}"));
        Self::new(database)
    }

    /// The database that the release wrote, not migrated yet.
    pub fn restored(kind: Kind) -> Self {
        let database = Database::new(kind);
        database.batch(&read(match kind {
            Kind::Sqlite => "sqlite.sql",
            Kind::Postgres => "postgres.sql",
            Kind::Mysql => "mysql.sql",
        }));
        // Scheduled rows must be due even if this clock is behind the one that wrote the dump.
        for table in ["held_message", "outbox_message"] {
            database.execute(&format!(
                "UPDATE {table} SET next_try = '2020-01-01 00:00:00' WHERE next_try IS NOT NULL"
            ));
        }
        Self::new(database)
    }

    fn new(database: Database) -> Self {
        let emulator = common::emulator(&QUEUES);
        let deployment = Self {
            database,
            billing: Receiver::start(),
            admin_address: format!("127.0.0.1:{}", common::free_port()),
            endpoint: emulator.endpoint(),
            queued: Box::new(move || {
                QUEUES.iter().map(|queue| common::left_in(&emulator, queue)).sum()
            }),
        };
        deployment.write("hapax.toml", &read("hapax.toml"));
        deployment
    }

    /// Writes a file to the commands' working directory.
    pub fn write(&self, name: &str, text: &str) {
        std::fs::write(self.database.folder.path().join(name), text).unwrap();
    }

    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = common::hapax();
        command.args(arguments).current_dir(self.database.folder.path()).envs([
            ("DATABASE_URL", self.database.url.as_str()),
            ("ENDPOINT", &self.endpoint),
            ("BILLING_URL", &self.billing.url),
            ("ADMIN_ADDRESS", &self.admin_address),
            ("SECRET_ID", SECRET_ID),
            ("SECRET_KEY", SECRET_KEY),
        ]);
        command
    }

    /// Runs a command that must succeed, and returns its standard output.
    #[track_caller]
    pub fn run(&self, arguments: &[&str]) -> String {
        let (code, stdout, stderr) = common::run(&mut self.command(arguments));
        assert_eq!(code, 0, "hapax {arguments:?}\n{stdout}{stderr}");
        stdout
    }

    /// Starts `hapax run` and waits until it polls, which it does only after migrating.
    pub async fn start(&self) -> Process {
        let service = Process::start(self.command(&["run"]));
        let start = Instant::now();
        while !self.metrics().await.is_ok_and(|text| text.contains("hapax_polls_total{")) {
            assert!(start.elapsed() < DEADLINE, "the service did not poll: {}", service.output());
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        service
    }

    pub fn request(&self, method: &str, path: &str) -> reqwest::RequestBuilder {
        let client = reqwest::Client::builder().no_proxy().tls_built_in_root_certs(false);
        let url = format!("http://{}{path}", self.admin_address);
        client.timeout(DEADLINE).build().unwrap().request(method.parse().unwrap(), url)
    }

    pub async fn metrics(&self) -> reqwest::Result<String> {
        self.request("GET", "/metrics").send().await?.text().await
    }

    /// Sends (queue, body) pairs and waits until the service has deleted them all.
    pub async fn deliver<'a>(&self, messages: impl IntoIterator<Item = (&'a str, &'a String)>) {
        let client = common::client(&self.endpoint);
        for (queue, body) in messages {
            common::send_all(&client, queue, std::slice::from_ref(body)).await;
        }
        self.until_queues_are_empty().await;
    }

    pub async fn until_queues_are_empty(&self) {
        common::eventually("the queues are empty", || (self.queued)() == 0).await;
    }

    pub fn count(&self, from: &str) -> i64 {
        self.database.number(&format!("SELECT count(*) FROM {from}"))
    }

    pub fn values(&self, expression: &str, from: &str) -> BTreeSet<String> {
        let sql = format!("SELECT {expression} AS value FROM {from}");
        self.database.texts(&sql).into_iter().collect()
    }

    /// An SQL expression for a binary column in lowercase hexadecimal.
    pub fn hex(&self, column: &str) -> String {
        if self.database.kind == Kind::Postgres {
            // Some keys are `uuid` and others `bytea`.
            format!(r"translate({column}::text, '\x-', '')")
        } else {
            format!("lower(hex({column}))")
        }
    }
}
