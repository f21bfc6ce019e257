//! Event text cannot control a terminal, a log, a metric or the admin UI.

use std::process::Command;

use serde_json::{Value, json};

use crate::common::{
    Database, Kind, Process, block_on, client, config_text, emulator, eventually, hapax, run,
};

const TEXT: &str = "茶\nforged\r\u{1b}[31m\u{7}\u{7f}\u{9b}\u{202e}\u{2066}";
const ID: &str = "id\u{202e}1";
const CONFIG: &str = r#"
    [admin]
    listen = "127.0.0.1:0"
    [[applier]]
    event_type = 'a"b\c'
    sql = "INSERT INTO note VALUES (refuse(:text))"
"#;

/// A service holding one event whose text is repeated in the database's error.
struct Fixture {
    service: Process,
    _emulator: hapax::emulator::Emulator,
    database: Database,
    body: String,
}

fn command(database: &Database, arguments: &[&str]) -> Command {
    let mut command = hapax();
    command.current_dir(database.folder.path()).args(arguments);
    command
}

impl Fixture {
    async fn start(log_format: &str) -> Self {
        let (database, emulator) = (Database::new(Kind::Postgres), emulator(&["orders"]));
        database.batch(
            "CREATE TABLE note (body text);
             CREATE FUNCTION refuse(t text) RETURNS text LANGUAGE plpgsql
             AS 'BEGIN RAISE check_violation USING MESSAGE = t; END'",
        );
        let more = format!("{CONFIG}[log]\nformat = {log_format:?}\nfilter = 'hapax=debug'");
        let config = config_text(&database, &emulator.endpoint(), &more);
        std::fs::write(database.folder.path().join("hapax.toml"), config).unwrap();
        assert_eq!(run(&mut command(&database, &["migrate"])).0, 0);
        let body =
            json!({"event_id": ID, "event_type": "a\"b\\c", "payload": {"text": TEXT}}).to_string();
        client(&emulator.endpoint()).send_message("orders", &body, 0).await.unwrap();
        let service = Process::start(command(&database, &["run"]));
        eventually("the event is held", || database.held().len() == 1).await;
        Self { service, _emulator: emulator, database, body }
    }

    fn output(&self, arguments: &[&str]) -> String {
        let (_, output, errors) = run(&mut command(&self.database, arguments));
        output + &errors
    }

    async fn get(&self, path: &str, accept: &str) -> String {
        self.service.until_says("serving the admin UI").await;
        let log = self.service.output();
        let line = log.lines().find(|line| line.contains("serving the admin UI")).unwrap();
        let line: Value = serde_json::from_str(line).unwrap();
        let url = format!("http://{}{path}", line["address"].as_str().unwrap());
        let response = reqwest::Client::new().get(url).header("Accept", accept).send().await;
        response.unwrap().text().await.unwrap()
    }
}

#[track_caller]
fn assert_escaped(output: &str) {
    let controls = ['\u{1b}', '\u{7}', '\u{7f}', '\u{9b}', '\u{202e}', '\u{2066}'];
    assert!(!output.contains(controls) && output.contains("202e"), "{output:?}");
}

#[test]
fn commands_escape_event_text() {
    block_on(async {
        let fixture = Fixture::start("json").await;
        let commands: [&[&str]; 6] = [
            &["try", "--held", "1"],
            &["check"],
            &["inspect", TEXT],
            &["inspect", ID],
            &["held", "list"],
            &["held", "show", "1"],
        ];
        for arguments in commands {
            let output = fixture.output(arguments);
            assert_escaped(&output);
            assert!(!output.contains("茶\n") && !output.contains('\r'), "{output:?}");
        }
        assert_escaped(&fixture.output(&["check", "--config", TEXT]));
    });
}

#[test]
fn json_is_escaped_without_loss() {
    block_on(async {
        let fixture = Fixture::start("json").await;
        for export in
            [fixture.output(&["held", "export"]), fixture.get("/held/export", "*/*").await]
        {
            assert_escaped(&export);
            assert_eq!(serde_json::from_str::<Value>(&export).unwrap()["body"], fixture.body);
        }
        assert_escaped(&fixture.get("/held/1", "application/json").await);
    });
}

#[test]
fn logs_escape_event_text() {
    block_on(async {
        for format in ["json", "human"] {
            let mut fixture = Fixture::start(format).await;
            fixture.service.signal("-TERM");
            fixture.service.ended().await;
            let log = fixture.service.output();
            assert_escaped(&log);
            assert!(!log.contains("\nforged"), "{log:?}");
            if format == "json" {
                assert!(log.lines().all(|line| serde_json::from_str::<Value>(line).is_ok()));
            }
        }
    });
}

#[test]
fn metric_labels_are_escaped() {
    block_on(async {
        let metrics = Fixture::start("json").await.get("/metrics", "*/*").await;
        assert!(metrics.contains(r#"hapax_waiting_events{event_type="a\"b\\c"}"#), "{metrics}");
    });
}

#[test]
fn the_admin_ui_escapes_text_and_keeps_form_values() {
    block_on(async {
        let fixture = Fixture::start("json").await;
        assert_escaped(&fixture.get("/held/1", "text/html").await);
        let page = fixture.get("/event?id=id%E2%80%AE1", "text/html").await;
        let field = format!("value=\"{ID}\"");
        assert!(page.contains(&field), "{page}");
        assert_escaped(&page.replace(&field, ""));
    });
}
