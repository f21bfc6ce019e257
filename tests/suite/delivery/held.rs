//! Held messages: automatic retries, dead letters and operator commands.

use std::collections::HashSet;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use crate::common::{
    Database, Kind, POINTS_APPLIER, Recorder, TestService, client, config_text, emulator,
    eventually, hapax, parse_config, points, random, run, send_all, until_empty,
};
use hapax::emulator::Emulator;
use hapax::event::Envelope;
use hapax::{Applier, Error, Event, Tx};
use rand::Rng;
use rand::rngs::StdRng;
use serde_json::Value;

crate::on_each_database!(
    a_held_message_is_applied_once_the_failure_clears,
    a_message_that_keeps_failing_becomes_a_dead_letter,
    an_operator_can_list_retry_and_discard_held_messages,
    copies_of_a_discarded_conflict_are_not_held_again,
    held_messages_are_parsed_again_after_the_envelope_is_fixed,
    many_copies_cost_one_applier_call_and_one_held_row,
    every_one_of_thousands_of_bodies_is_applied_or_held,
    an_event_can_be_reapplied_after_its_statement_is_fixed,
);

#[derive(Clone, Default)]
struct SwitchableApplier {
    works: Arc<AtomicBool>,
    runs: Arc<AtomicUsize>,
}

impl Applier for SwitchableApplier {
    type Payload = Value;

    fn apply(&self, _: &mut Tx, _: &Event<'_, Value>) -> Result<(), Error> {
        self.runs.fetch_add(1, Ordering::SeqCst);
        if self.works.load(Ordering::SeqCst) {
            Ok(())
        } else {
            Err(Error::retry("the partner is away"))
        }
    }
}

/// A configuration that retries held messages every second.
fn config_of(database: &Database, emulator: &Emulator, more: &str) -> hapax::config::Config {
    let mut config = parse_config(&config_text(database, &emulator.endpoint(), more));
    config.held.first_pause = Duration::from_secs(1);
    config.held.longest_pause = Duration::from_secs(1);
    config
}

async fn a_held_message_is_applied_once_the_failure_clears(kind: Kind) {
    let database = Database::new(kind);
    let emulator = emulator(&["orders"]);
    send_all(&client(&emulator.endpoint()), "orders", &[points("evt-1", 1, 1)]).await;
    let applier = SwitchableApplier::default();
    let (works, recorder) = (applier.works.clone(), Recorder::default());
    let service = TestService::new(config_of(&database, &emulator, ""));
    let service = service.applier("points.awarded", applier).observe(recorder.observer());
    let running = service.start().await.unwrap();
    until_empty(&emulator, "orders").await;
    assert_eq!((database.held(), database.processed()), (vec!["failing".to_owned()], 0));
    eventually("the held message is retried", || recorder.count("held again failing") > 0).await;
    works.store(true, Ordering::SeqCst);
    eventually("the event is applied", || database.processed() == 1 && database.held().is_empty())
        .await;
    eventually("the observer is notified", || recorder.count("applied evt-1") == 1).await;
    running.drain().await;
}

async fn a_message_that_keeps_failing_becomes_a_dead_letter(kind: Kind) {
    let database = Database::new(kind);
    let emulator = emulator(&["orders"]);
    send_all(&client(&emulator.endpoint()), "orders", &[points("evt-1", 1, 1)]).await;
    let applier = SwitchableApplier::default();
    let mut config = config_of(&database, &emulator, "");
    config.held.give_up_after = Duration::from_secs(2);
    let service = TestService::new(config).applier("points.awarded", applier);
    let running = service.start().await.unwrap();
    eventually("retries stop", || {
        database.try_processed().is_some() && database.held() == ["given_up"]
    })
    .await;
    assert_eq!(database.number("SELECT count(*) FROM held_message WHERE next_try IS NULL"), 1);
    running.drain().await;
}

/// Runs hapax commands with this configuration file.
struct Cli(PathBuf);

impl Cli {
    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = hapax();
        command.args(arguments).arg("--config").arg(&self.0);
        command
    }

    fn run(&self, arguments: &[&str]) -> (i32, String) {
        let (code, output, errors) = run(&mut self.command(arguments));
        (code, output + &errors)
    }

    /// The JSON objects that a successful run printed.
    fn json(&self, arguments: &[&str]) -> Vec<Value> {
        let (code, output, errors) = run(&mut self.command(arguments));
        assert_eq!(code, 0, "{errors}");
        output.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    fn run_with_input(&self, arguments: &[&str], input: &str) -> String {
        use std::io::Write;
        let mut command = self.command(arguments);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap()
    }
}

async fn an_operator_can_list_retry_and_discard_held_messages(kind: Kind) {
    let database = Database::new(kind).with_accounts(1);
    let emulator = emulator(&["orders"]);
    let client = client(&emulator.endpoint());
    let applier = format!("[payloads]\nkeep = [\"points.awarded\"]\n{POINTS_APPLIER}");
    let text = config_text(&database, &emulator.endpoint(), &applier);
    let file = database.folder.path().join("hapax.toml");
    std::fs::write(&file, &text).unwrap();
    let cli = Cli(file);
    let running = TestService::new(parse_config(&text)).start().await.unwrap();
    send_all(&client, "orders", &[points("evt-1", 1, 10)]).await;
    until_empty(&emulator, "orders").await;
    send_all(&client, "orders", &[points("evt-1", 1, 99)]).await;
    until_empty(&emulator, "orders").await;
    send_all(&client, "orders", &[points("evt-2", 7, 5), "not json\u{1b}[31m".into()]).await;
    until_empty(&emulator, "orders").await;
    running.drain().await;

    let listed = cli.json(&["held", "list", "--json"]);
    let reason =
        |of: &str| listed.iter().find(|held| held["reason"] == of).unwrap()["id"].to_string();
    assert_eq!(listed.len(), 3, "{listed:?}");
    let (conflict, failing, malformed) =
        (reason("conflict"), reason("failing"), reason("malformed"));
    assert_eq!(cli.json(&["held", "list", "--json", "--for-a-person"]).len(), 2);
    let causes = cli.json(&["held", "causes", "--json"]);
    assert_eq!(causes.len(), 3, "{causes:?}");
    assert!(causes.iter().all(|cause| cause["messages"] == 1), "{causes:?}");
    assert_eq!(cli.json(&["held", "list", "--json", "--reason", "conflict"]).len(), 1);
    assert_eq!(cli.json(&["held", "list", "--json", "--type", "points.awarded"]).len(), 2);
    assert_eq!(cli.json(&["held", "list", "--json", "--queue", "another"]).len(), 0);
    assert_eq!(cli.json(&["held", "list", "--json", "--older-than", "1h"]).len(), 0);
    let (code, output) = cli.run(&["held", "list", "--reason", "boredom"]);
    assert!(code == 2 && output.contains("past_horizon"), "{output}");
    let (_, output) = cli.run(&["held", "list"]);
    assert!(output.starts_with("ID") && output.contains("needs operator action"), "{output}");

    let (code, output) = cli.run(&["held", "show", &conflict]);
    assert_eq!(code, 0, "{output}");
    assert!(output.contains("≠ payload/points: applied 10, incoming 99"), "{output}");
    let shown = cli.json(&["held", "show", &conflict, "--json"]).remove(0);
    assert_eq!(shown["differences"][0]["pointer"], "/points");
    assert_eq!(shown["applied"]["payload"], r#"{"account_id":1,"points":10}"#);
    let (code, output) = cli.run(&["held", "show", &malformed]);
    assert!(code == 0 && output.contains("the body is not a valid event"), "{output}");
    assert!(!output.contains('\u{1b}'), "control characters must be escaped");
    assert_eq!(cli.run(&["held", "show", "999"]).0, 1);

    let (code, output) = cli.run(&["held", "retry", &failing]);
    assert!(code == 1 && output.contains("changed 0 rows"), "{output}");
    database.execute("INSERT INTO account VALUES (7, 0)");
    assert_eq!(cli.run(&["held", "retry", &failing]), (0, format!("{failing}: applied\n")));
    assert_eq!((database.balance(7), database.processed()), (5, 2));
    let (code, output) = cli.run(&["held", "retry", "--all", "--reason", "conflict"]);
    assert!(code == 1 && output.contains("still held (conflict)"), "{output}");
    assert_eq!(database.balance(1), 10);

    let exported = cli.json(&["held", "export", "--reason", "conflict"]).remove(0);
    assert_eq!(exported["body"], points("evt-1", 1, 99));
    assert!(cli.run_with_input(&["held", "discard", &conflict], "no\n").contains("kept"));
    assert!(
        !cli.run_with_input(&["held", "discard", &conflict], "").contains("discarded"),
        "empty input"
    );
    assert_eq!(database.held().len(), 2);
    let discard = ["held", "discard", &conflict, "--note", "a test"];
    assert!(cli.run_with_input(&discard, "yes\n").contains("discarded"));
    let notes = database.texts("SELECT note AS value FROM held_decision");
    assert_eq!((notes, database.held()), (vec!["a test".to_owned()], vec!["malformed".to_owned()]));

    let known = cli.json(&["inspect", "evt-1", "--json"]).remove(0);
    assert_eq!(known["claim"]["event_type"], "points.awarded");
    assert_eq!(known["decisions"][0]["reason"], "conflict");
    assert_eq!(cli.json(&["held", "causes", "--json"]).len(), 1);
    assert!(cli.run(&["inspect", "evt-9"]).1.starts_with("evt-9: not applied"));
}

async fn copies_of_a_discarded_conflict_are_not_held_again(kind: Kind) {
    let database = Database::new(kind).with_accounts(1);
    let emulator = emulator(&["orders"]);
    let client = client(&emulator.endpoint());
    let text = config_text(&database, &emulator.endpoint(), POINTS_APPLIER);
    let cli = Cli(database.folder.path().join("hapax.toml"));
    std::fs::write(&cli.0, &text).unwrap();
    let recorder = Recorder::default();
    let running =
        TestService::new(parse_config(&text)).observe(recorder.observer()).start().await.unwrap();
    send_all(&client, "orders", &[points("evt-1", 1, 1)]).await;
    until_empty(&emulator, "orders").await;
    send_all(&client, "orders", &[points("evt-1", 1, 99)]).await;
    eventually("the conflict is held", || database.held() == ["conflict"]).await;
    let id = database.texts("SELECT CAST(id AS CHAR(9)) AS value FROM held_message").remove(0);
    let (code, output) = cli.run(&["held", "discard", id.trim(), "--yes"]);
    assert_eq!(code, 0, "{output}");
    send_all(&client, "orders", &[points("evt-1", 1, 99), points("evt-1", 1, 77)]).await;
    until_empty(&emulator, "orders").await;
    eventually("a third payload is a new conflict", || database.held() == ["conflict"]).await;
    eventually("the copy counts as a duplicate", || recorder.count("duplicate evt-1") == 1).await;
    running.drain().await;
    assert_eq!((database.balance(1), database.held().len()), (1, 1));
}

/// The operator's retry parses the messages but fails to apply them. The service retries later.
async fn held_messages_are_parsed_again_after_the_envelope_is_fixed(kind: Kind) {
    let database = Database::new(kind).with_accounts(1);
    let emulator = emulator(&["orders"]);
    let text = config_text(&database, &emulator.endpoint(), POINTS_APPLIER);
    let wrong = |pointer: &str| {
        let envelope =
            format!("polling_wait = \"1s\"\n        envelope.event_type = \"{pointer}\"");
        parse_config(&text.replace("polling_wait = \"1s\"", &envelope))
    };
    let client = client(&emulator.endpoint());
    // The first pointer finds no event type, and the second finds a wrong one.
    for (number, pointer) in ["/kind", "/event_id"].into_iter().enumerate() {
        let running = TestService::new(wrong(pointer)).start().await.unwrap();
        send_all(&client, "orders", &[points(&format!("evt-{number}"), 99, 1)]).await;
        until_empty(&emulator, "orders").await;
        running.drain().await;
    }
    assert_eq!(database.held(), ["malformed", "unknown_type"]);
    let file = database.folder.path().join("hapax.toml");
    std::fs::write(&file, &text).unwrap();
    let (code, output) = Cli(file).run(&["held", "retry", "--all"]);
    assert!(code == 1 && output.matches("still held (failing)").count() == 2, "{output}");
    database.execute("INSERT INTO account VALUES (99, 0)");
    let running = TestService::new(parse_config(&text)).start().await.unwrap();
    eventually("both events are applied", || database.processed() == 2).await;
    running.drain().await;
    assert_eq!((database.balance(99), database.held().len()), (2, 0));
}

async fn many_copies_cost_one_applier_call_and_one_held_row(kind: Kind) {
    const COPIES: usize = 3_000;
    let database = Database::new(kind);
    let emulator = emulator(&["orders"]);
    let client = client(&emulator.endpoint());
    let applier = SwitchableApplier::default();
    applier.works.store(true, Ordering::SeqCst);
    let runs = applier.runs.clone();
    let service = TestService::new(config_of(&database, &emulator, ""));
    let recorder = Recorder::default();
    let service = service.applier("points.awarded", applier).observe(recorder.observer());
    let running = service.start().await.unwrap();
    send_all(&client, "orders", &vec![points("evt-1", 1, 1); COPIES]).await;
    until_empty(&emulator, "orders").await;
    assert_eq!((runs.load(Ordering::SeqCst), database.processed()), (1, 1));
    assert!(recorder.count("duplicate") > 0, "some copies must be reported as duplicates");
    send_all(&client, "orders", &vec![points("evt-1", 1, 2); COPIES / 10]).await;
    until_empty(&emulator, "orders").await;
    running.drain().await;
    assert_eq!((runs.load(Ordering::SeqCst), database.held()), (1, vec!["conflict".to_owned()]));
    assert!(database.number("SELECT copies FROM held_message") >= COPIES as i64 / 10);
}

/// An event body with a few bytes deleted, doubled or replaced. It is often still valid.
fn hostile_body(random: &mut StdRng, number: usize) -> String {
    let mut body = points(&format!("evt-{}", number / 2), 1, 1);
    for _ in 0..random.random_range(0..3) {
        let at = random.random_range(0..body.len());
        if !body.is_char_boundary(at) || !body.is_char_boundary(at + 1) {
            continue;
        }
        match random.random_range(0..3) {
            0 => drop(body.remove(at)),
            1 => {
                let doubled = body[at..=at].to_owned();
                body.insert_str(at, &doubled);
            }
            _ => body.replace_range(
                at..=at,
                ["\u{0}", "é", "\"", "{", "😀", "9", "\\u0000", "\u{feff}"]
                    [random.random_range(0..8)],
            ),
        }
        if body.is_empty() {
            return "x".into();
        }
    }
    body
}

async fn every_one_of_thousands_of_bodies_is_applied_or_held(kind: Kind) {
    const BODIES: usize = 3_000;
    let mut random = random();
    let database = Database::new(kind).with_accounts(1);
    let emulator = emulator(&["orders"]);
    let bodies: Vec<String> = (0..BODIES).map(|n| hostile_body(&mut random, n)).collect();
    send_all(&client(&emulator.endpoint()), "orders", &bodies).await;
    let recorder = Recorder::default();
    let service = TestService::new(config_of(&database, &emulator, POINTS_APPLIER));
    let running = service.observe(recorder.observer()).start().await.unwrap();
    until_empty(&emulator, "orders").await;
    running.drain().await;
    let envelope = Envelope::default();
    let applied = recorder.entries().into_iter();
    let applied: HashSet<String> =
        applied.filter_map(|entry| Some(entry.strip_prefix("applied ")?.to_owned())).collect();
    let held = "SELECT event_id AS value FROM held_message WHERE event_id IS NOT NULL";
    let held: HashSet<String> = database.texts(held).into_iter().collect();
    let events: Vec<_> = bodies.iter().filter_map(|body| envelope.read(body).ok()).collect();
    for event in &events {
        let is_accounted_for = applied.contains(&event.id) || held.contains(&event.id);
        assert!(is_accounted_for, "{:?} is lost", event.id);
    }
    let malformed = "SELECT coalesce(sum(copies), 0) FROM held_message WHERE reason = 'malformed'";
    assert_eq!(database.number(malformed) as usize, BODIES - events.len());
    assert_eq!(recorder.count("deleted"), BODIES);
    assert_eq!(database.processed(), applied.len() as i64);
    println!("{kind:?}: {} applied, {} held", applied.len(), held.len());
    assert!(applied.len() > BODIES / 10 && held.len() > BODIES / 100);
}

async fn an_event_can_be_reapplied_after_its_statement_is_fixed(kind: Kind) {
    let database = Database::new(kind).with_accounts(1);
    let emulator = emulator(&["orders"]);
    let text = config_text(&database, &emulator.endpoint(), POINTS_APPLIER);
    let wrong = text.replace("+ :points", "- :points");
    let running = TestService::new(parse_config(&wrong)).start().await.unwrap();
    let client = client(&emulator.endpoint());
    client.send_message("orders", &points("a", 1, 5), 0).await.unwrap();
    until_empty(&emulator, "orders").await;
    running.drain().await;
    assert_eq!(database.balance(1), -5);
    // Fix the statement and undo its effect.
    database.execute("UPDATE account SET balance = 0");
    let folder = database.folder.path();
    let (file, payload) = (folder.join("hapax.toml"), folder.join("payload.json"));
    std::fs::write(&file, text).unwrap();
    std::fs::write(&payload, r#"{"account_id":1,"points":5}"#).unwrap();
    let reapply_with_note = |note: &str, event: &str, more: &[&str]| {
        let mut command = hapax();
        command.args(["apply-again", event, "--yes", "--note", note, "--config"]);
        run(command.arg(&file).args(more))
    };
    let reapply = |event: &str, more: &[&str]| reapply_with_note("wrong sign", event, more);
    let payload = ["--payload", payload.to_str().unwrap()];
    let (code, _, errors) = reapply("a", &[]);
    assert!(code == 1 && errors.contains("payload was not stored"), "{errors}");
    let (code, _, errors) = reapply("b", &payload);
    assert!(code == 1 && errors.contains("no record that the event was applied"), "{errors}");
    database.execute("UPDATE account SET id = 2");
    let (code, _, errors) = reapply("a", &payload);
    assert!(code == 1 && errors.contains("nothing was changed"), "{errors}");
    database.execute("UPDATE account SET id = 1");
    let (code, output, errors) = reapply("a", &payload);
    assert!(code == 0, "{output}{errors}");
    assert_eq!(database.balance(1), 5);
    assert_eq!(database.processed(), 2, "the original claim must remain");
    // Repeating the command with the same note has no effect, so it is safe after a lost response.
    // A different payload needs a different note.
    let (code, output, _) = reapply("a", &payload);
    assert!(code == 0 && output.contains("was already reapplied with this note"), "{output}");
    std::fs::write(payload[1], r#"{"account_id":1,"points":1}"#).unwrap();
    let (code, _, errors) = reapply("a", &payload);
    assert!(code == 1 && errors.contains("may belong to another event"), "{errors}");
    let differing = [payload[0], payload[1], "--differs"];
    let (code, _, errors) = reapply("a", &differing);
    assert!(code == 1 && errors.contains("use a different note"), "{errors}");
    std::fs::write(payload[1], points("a", 1, 1)).unwrap();
    let (code, _, errors) = reapply_with_note("bonus", "a", &payload);
    assert!(code == 2 && errors.contains("whole event"), "{errors}");
    std::fs::write(payload[1], r#"{"account_id":1,"points":1}"#).unwrap();
    assert_eq!(reapply_with_note("bonus", "a", &differing).0, 0);
    assert_eq!(database.balance(1), 6);
    let done = "SELECT count(*) FROM hapax_activity WHERE action = 'applied again'";
    assert_eq!(database.number(done), 2, "refused actions must not be in the audit log");
    let (_, output, _) = run(hapax().args(["inspect", "a", "--config"]).arg(&file));
    assert!(output.contains("wrong sign"), "{output}");
    // A late copy is still a duplicate.
    let running = TestService::new(parse_config(&wrong)).start().await.unwrap();
    client.send_message("orders", &points("a", 1, 5), 0).await.unwrap();
    until_empty(&emulator, "orders").await;
    running.drain().await;
    assert_eq!(database.balance(1), 6);
}
