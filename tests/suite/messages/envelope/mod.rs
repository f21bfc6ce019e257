//! Messages as real producers send them, from the queue to the user's tables.

mod identity;
mod producers;
mod split;

use std::path::PathBuf;

use hapax::emulator::Emulator;

use crate::common::{
    Database, Kind, Process, SECRET_ID, SECRET_KEY, client, emulator, hapax, run, until_attempted,
};

/// The instant of all samples, in Beijing time.
const T: &str = "2026-03-01 07:30:00";
const ENDPOINT: &str = "http://127.0.0.1:19324";

/// A database in Beijing time, emulated queues and a configuration file.
struct Shop {
    database: Database,
    emulator: Emulator,
    file: PathBuf,
}

impl Shop {
    fn new(kind: Kind, queues: &[&str], schema: &str) -> Self {
        let database = Database::new(kind);
        let datetime = if kind == Kind::Postgres { "TIMESTAMP" } else { "DATETIME" };
        database.batch(&schema.replace("DATETIME", datetime));
        let file = database.folder.path().join("hapax.toml");
        Self { database, emulator: emulator(queues), file }
    }

    fn configure(&self, text: &str) {
        let endpoint = format!("{}\"\npolling_wait = \"1s", self.emulator.endpoint());
        let text = format!(
            "consumer = 'shop'\n{}\n[database]\nurl = '{}'\ntime_zone = '+08:00'\npool_size = 3\n\
             [credentials]\nsecret_id = '{SECRET_ID}'\nsecret_key = '{SECRET_KEY}'",
            text.replace(ENDPOINT, &endpoint),
            self.database.url
        );
        std::fs::write(&self.file, text).unwrap();
    }

    /// Runs a command, checks its exit code and returns its output.
    async fn hapax(&self, expected: i32, arguments: &[&str]) -> String {
        let mut command = hapax();
        command.args(arguments).arg("--config").arg(&self.file);
        let (code, output, errors) =
            tokio::task::spawn_blocking(move || run(&mut command)).await.unwrap();
        assert_eq!(code, expected, "{arguments:?}: {output}{errors}");
        output + &errors
    }

    async fn start(&self) -> Process {
        let mut command = hapax();
        command.args(["run", "--config"]).arg(&self.file);
        let process = Process::start(command);
        process.until_says("started").await;
        process
    }

    async fn send(&self, queue: &str, bodies: &[impl AsRef<[u8]>]) {
        let client = client(&self.emulator.endpoint());
        for batch in bodies.chunks(16) {
            client.batch_send_message(queue, batch, 0).await.unwrap();
        }
    }

    /// Runs the service until it has processed the queue, and returns its log.
    async fn consume(&self, queue: &str) -> String {
        let service = self.start().await;
        until_attempted(&self.emulator, queue, &self.database).await;
        service.output()
    }

    /// The sorted rows of a table, with columns separated by `|`.
    fn rows(&self, table: &str, columns: &str) -> Vec<String> {
        let sql = format!("SELECT CONCAT_WS('|', {columns}) AS value FROM {table}");
        let mut rows = self.database.texts(&sql);
        rows.sort();
        rows
    }
}

/// The configuration of the queue `q` with one applier.
fn queue(envelope: &str, event_type: &str, sql: &str) -> String {
    format!(
        "[[queue]]\nname = 'q'\nendpoint = \"{ENDPOINT}\"\nenvelope = {{ {envelope} }}\n\
         [[applier]]\nevent_type = '{event_type}'\nsql = '{sql}'\n"
    )
}
