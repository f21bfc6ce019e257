//! A deployment that tests drive through both the service and the CLI.

use std::path::PathBuf;
use std::sync::Arc;

use hapax::emulator::Emulator;
use hapax::internals::actors::Purge;
use hapax::internals::store::{HeldMessage, find_held};
use hapax::{RunningService, Tx};
use serde_json::Value;

use crate::common::{
    Database, Kind, POINTS_APPLIER, TestService, client, config_text, emulator, hapax,
    parse_config, points, run, send_all, until_empty,
};

/// A database, an emulator and the applier configuration.
pub struct Fixture {
    pub database: Database,
    pub emulator: Emulator,
    pub settings: String,
}

impl Fixture {
    pub fn new(kind: Kind) -> Self {
        Self::on(Database::new(kind).with_accounts(10))
    }

    pub fn on(database: Database) -> Self {
        let emulator = emulator(&["orders", "orders-v2"]);
        Self { database, emulator, settings: POINTS_APPLIER.to_owned() }
    }

    /// MariaDB or MySQL, with a procedure that each event calls.
    pub fn with_procedure(body: &str) -> Self {
        let fixture = Self::new(Kind::Mysql);
        let head = "CREATE PROCEDURE award(account BIGINT, points BIGINT)";
        fixture.database.batch(&format!("{head} {body}"));
        let update = "UPDATE account SET balance = balance + :points WHERE id = :account_id";
        let settings = POINTS_APPLIER.replace(update, "CALL award(:account_id, :points)");
        Self { settings: settings.replace("rows = 1", ""), ..fixture }
    }

    pub fn text(&self) -> String {
        config_text(&self.database, &self.emulator.endpoint(), &self.settings)
    }

    pub fn service(&self) -> TestService {
        TestService::new(parse_config(&self.text()))
    }

    pub async fn start(&self) -> RunningService {
        self.service().start().await.unwrap()
    }

    pub async fn send(&self, bodies: &[String]) {
        send_all(&client(&self.emulator.endpoint()), "orders", bodies).await;
    }

    /// Runs a service until it has consumed `bodies`.
    pub async fn deliver(&self, bodies: &[String]) {
        let running = self.start().await;
        self.send(bodies).await;
        until_empty(&self.emulator, "orders").await;
        running.drain().await;
    }

    pub fn file(&self) -> PathBuf {
        let file = self.database.folder.path().join("hapax.toml");
        std::fs::write(&file, self.text()).unwrap();
        file
    }

    /// Runs a purge and returns the number of claims deleted.
    pub async fn purge(&self) -> usize {
        let purge = Purge::new(&parse_config(&self.text()), self.database.store());
        let purge = Arc::new(purge);
        purge.run(&purge.retention[0]).await.unwrap().claims
    }

    pub fn run(&self, arguments: &[&str]) -> (i32, String) {
        let (code, output, errors) = run(hapax().args(arguments).arg("--config").arg(self.file()));
        (code, output + &errors)
    }

    pub fn json(&self, arguments: &[&str]) -> Vec<Value> {
        let (code, output) = self.run(arguments);
        assert_eq!(code, 0, "{output}");
        output.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    /// The id of the only held message for this reason.
    pub fn held(&self, reason: &str) -> String {
        let found = self.json(&["held", "list", "--json", "--reason", reason]);
        assert_eq!(found.len(), 1, "{found:?}");
        found[0]["id"].to_string()
    }

    pub fn state(&self, event_id: &str) -> String {
        let found = self.json(&["inspect", event_id, "--json"]).remove(0);
        found["state"].as_str().unwrap().to_owned()
    }
}

/// Holds one message and returns its row.
pub async fn with_one_held(kind: Kind) -> (Fixture, HeldMessage) {
    let fixture = Fixture::new(kind);
    fixture.deliver(&[points("evt-1", 99, 1)]).await;
    let find = |tx: &mut Tx| find_held(tx, "points-service", 1);
    let found = fixture.database.store().read_here(find).unwrap().unwrap();
    (fixture, found)
}
