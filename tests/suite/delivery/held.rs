//! Held messages: what is tried again, what is left to a person, and what a person can do.

use std::collections::HashSet;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use crate::common::{
    Database, Diary, Kind, POINTS_APPLIER, Prepared, client, config_text, emulator, eventually,
    hapax, parse_config, points, random, run, send_all, until_empty,
};
use hapax::emulator::Emulator;
use hapax::event::Envelope;
use hapax::{Applier, Error, Event, Tx};
use rand::Rng;
use rand::rngs::StdRng;
use serde_json::Value;

crate::on_each_database!(
    what_fails_for_a_while_is_applied_from_the_table,
    what_never_works_is_left_to_a_person_in_the_end,
    a_person_sees_and_settles_what_is_held,
    copies_of_a_discarded_conflict_are_not_held_again,
    what_was_no_event_is_one_when_the_envelope_is_mended,
    a_storm_of_copies_costs_one_run_and_one_row,
    every_one_of_thousands_of_bodies_is_applied_or_held,
    an_event_that_a_wrong_statement_had_is_applied_again,
);

#[derive(Clone, Default)]
struct Sometimes {
    works: Arc<AtomicBool>,
    runs: Arc<AtomicUsize>,
}

impl Applier for Sometimes {
    type Payload = Value;

    fn apply(&self, _: &mut Tx, _: &Event<'_, Value>) -> Result<(), Error> {
        self.runs.fetch_add(1, Ordering::SeqCst);
        match self.works.load(Ordering::SeqCst) {
            true => Ok(()),
            false => Err(Error::retry("the partner is away")),
        }
    }
}

/// A configuration whose held messages are tried again after a second.
fn config_of(database: &Database, emulator: &Emulator, more: &str) -> hapax::config::Config {
    let mut config = parse_config(&config_text(database, &emulator.endpoint(), more));
    config.held.first_pause = Duration::from_secs(1);
    config.held.longest_pause = Duration::from_secs(1);
    config
}

async fn what_fails_for_a_while_is_applied_from_the_table(kind: Kind) {
    let database = Database::new(kind);
    let emulator = emulator(&["orders"]);
    send_all(&client(&emulator.endpoint()), "orders", &[points("evt-1", 1, 1)]).await;
    let applier = Sometimes::default();
    let (works, diary) = (applier.works.clone(), Diary::default());
    let service = Prepared::new(config_of(&database, &emulator, ""));
    let service = service.applier("points.awarded", applier).observe(diary.observer());
    let running = service.start().await.unwrap();
    until_empty(&emulator, "orders").await;
    assert_eq!((database.held(), database.processed()), (vec!["failing".to_owned()], 0));
    eventually("it is tried from the table", || diary.count("held again failing") > 0).await;
    works.store(true, Ordering::SeqCst);
    eventually("it is applied", || database.processed() == 1 && database.held().is_empty()).await;
    eventually("that is told", || diary.count("applied evt-1") == 1).await;
    running.drain().await;
}

async fn what_never_works_is_left_to_a_person_in_the_end(kind: Kind) {
    let database = Database::new(kind);
    let emulator = emulator(&["orders"]);
    send_all(&client(&emulator.endpoint()), "orders", &[points("evt-1", 1, 1)]).await;
    let applier = Sometimes::default();
    let mut config = config_of(&database, &emulator, "");
    config.held.give_up_after = Duration::from_secs(2);
    let service = Prepared::new(config).applier("points.awarded", applier);
    let running = service.start().await.unwrap();
    eventually("it is given up", || {
        database.try_processed().is_some() && database.held() == ["given_up"]
    })
    .await;
    assert_eq!(database.number("SELECT count(*) FROM held_message WHERE next_try IS NULL"), 1);
    running.drain().await;
}

/// The program with a configuration file.
struct Tool(PathBuf);

impl Tool {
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

    fn answered(&self, arguments: &[&str], answer: &str) -> String {
        use std::io::Write;
        let mut command = self.command(arguments);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        child.stdin.take().unwrap().write_all(answer.as_bytes()).unwrap();
        String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap()
    }
}

async fn a_person_sees_and_settles_what_is_held(kind: Kind) {
    let database = Database::new(kind).with_accounts(1);
    let emulator = emulator(&["orders"]);
    let client = client(&emulator.endpoint());
    let applier = format!("[payloads]\nkeep = [\"points.awarded\"]\n{POINTS_APPLIER}");
    let text = config_text(&database, &emulator.endpoint(), &applier);
    let file = database.folder.path().join("hapax.toml");
    std::fs::write(&file, &text).unwrap();
    let tool = Tool(file);
    let running = Prepared::new(parse_config(&text)).start().await.unwrap();
    send_all(&client, "orders", &[points("evt-1", 1, 10)]).await;
    until_empty(&emulator, "orders").await;
    send_all(&client, "orders", &[points("evt-1", 1, 99)]).await;
    until_empty(&emulator, "orders").await;
    send_all(&client, "orders", &[points("evt-2", 7, 5), "not json\u{1b}[31m".into()]).await;
    until_empty(&emulator, "orders").await;
    running.drain().await;

    let listed = tool.json(&["held", "list", "--json"]);
    let reason =
        |of: &str| listed.iter().find(|held| held["reason"] == of).unwrap()["id"].to_string();
    assert_eq!(listed.len(), 3, "{listed:?}");
    let (conflict, failing, malformed) =
        (reason("conflict"), reason("failing"), reason("malformed"));
    assert_eq!(tool.json(&["held", "list", "--json", "--for-a-person"]).len(), 2);
    let causes = tool.json(&["held", "causes", "--json"]);
    assert_eq!(causes.len(), 3, "{causes:?}");
    assert!(causes.iter().all(|cause| cause["messages"] == 1), "{causes:?}");
    assert_eq!(tool.json(&["held", "list", "--json", "--reason", "conflict"]).len(), 1);
    assert_eq!(tool.json(&["held", "list", "--json", "--type", "points.awarded"]).len(), 2);
    assert_eq!(tool.json(&["held", "list", "--json", "--queue", "another"]).len(), 0);
    assert_eq!(tool.json(&["held", "list", "--json", "--older-than", "1h"]).len(), 0);
    let (code, output) = tool.run(&["held", "list", "--reason", "boredom"]);
    assert!(code == 2 && output.contains("past_horizon"), "{output}");
    let (_, output) = tool.run(&["held", "list"]);
    assert!(output.starts_with("ID") && output.contains("by a person"), "{output}");

    let (code, output) = tool.run(&["held", "show", &conflict]);
    assert_eq!(code, 0, "{output}");
    assert!(output.contains("≠ payload/points: 10 was applied, 99 came"), "{output}");
    let shown = tool.json(&["held", "show", &conflict, "--json"]).remove(0);
    assert_eq!(shown["differences"][0]["pointer"], "/points");
    assert_eq!(shown["applied"]["payload"], r#"{"account_id":1,"points":10}"#);
    let (code, output) = tool.run(&["held", "show", &malformed]);
    assert!(code == 0 && output.contains("the body is no event"), "{output}");
    assert!(!output.contains('\u{1b}'), "nothing from outside controls the terminal");
    assert_eq!(tool.run(&["held", "show", "999"]).0, 1);

    let (code, output) = tool.run(&["held", "retry", &failing]);
    assert!(code == 1 && output.contains("changed 0 rows"), "{output}");
    database.execute("INSERT INTO account VALUES (7, 0)");
    assert_eq!(tool.run(&["held", "retry", &failing]), (0, format!("{failing}: applied\n")));
    assert_eq!((database.balance(7), database.processed()), (5, 2));
    let (code, output) = tool.run(&["held", "retry", "--all", "--reason", "conflict"]);
    assert!(code == 1 && output.contains("still held (conflict)"), "{output}");
    assert_eq!(database.balance(1), 10);

    let exported = tool.json(&["held", "export", "--reason", "conflict"]).remove(0);
    assert_eq!(exported["body"], points("evt-1", 1, 99));
    assert!(tool.answered(&["held", "discard", &conflict], "no\n").contains("kept"));
    assert!(!tool.answered(&["held", "discard", &conflict], "").contains("discarded"), "no answer");
    assert_eq!(database.held().len(), 2);
    let discard = ["held", "discard", &conflict, "--note", "a test"];
    assert!(tool.answered(&discard, "yes\n").contains("discarded"));
    let notes = database.texts("SELECT note AS value FROM held_decision");
    assert_eq!((notes, database.held()), (vec!["a test".to_owned()], vec!["malformed".to_owned()]));

    let known = tool.json(&["inspect", "evt-1", "--json"]).remove(0);
    assert_eq!(known["claim"]["event_type"], "points.awarded");
    assert_eq!(known["decisions"][0]["reason"], "conflict");
    assert_eq!(tool.json(&["held", "causes", "--json"]).len(), 1);
    assert!(tool.run(&["inspect", "evt-9"]).1.starts_with("evt-9: not applied"));
}

async fn copies_of_a_discarded_conflict_are_not_held_again(kind: Kind) {
    let database = Database::new(kind).with_accounts(1);
    let emulator = emulator(&["orders"]);
    let client = client(&emulator.endpoint());
    let text = config_text(&database, &emulator.endpoint(), POINTS_APPLIER);
    let tool = Tool(database.folder.path().join("hapax.toml"));
    std::fs::write(&tool.0, &text).unwrap();
    let diary = Diary::default();
    let running =
        Prepared::new(parse_config(&text)).observe(diary.observer()).start().await.unwrap();
    send_all(&client, "orders", &[points("evt-1", 1, 1)]).await;
    until_empty(&emulator, "orders").await;
    send_all(&client, "orders", &[points("evt-1", 1, 99)]).await;
    eventually("it is a conflict", || database.held() == ["conflict"]).await;
    let id = database.texts("SELECT CAST(id AS CHAR(9)) AS value FROM held_message").remove(0);
    let (code, output) = tool.run(&["held", "discard", id.trim(), "--yes"]);
    assert_eq!(code, 0, "{output}");
    send_all(&client, "orders", &[points("evt-1", 1, 99), points("evt-1", 1, 77)]).await;
    until_empty(&emulator, "orders").await;
    eventually("another payload is another conflict", || database.held() == ["conflict"]).await;
    eventually("the copy is known", || diary.count("duplicate evt-1") == 1).await;
    running.drain().await;
    assert_eq!((database.balance(1), database.held().len()), (1, 1));
}

/// A person tries it again, which does not work yet; then the service does.
async fn what_was_no_event_is_one_when_the_envelope_is_mended(kind: Kind) {
    let database = Database::new(kind).with_accounts(1);
    let emulator = emulator(&["orders"]);
    let text = config_text(&database, &emulator.endpoint(), POINTS_APPLIER);
    let wrong = |pointer: &str| {
        let envelope =
            format!("polling_wait = \"1s\"\n        envelope.event_type = \"{pointer}\"");
        parse_config(&text.replace("polling_wait = \"1s\"", &envelope))
    };
    let client = client(&emulator.endpoint());
    // One message has no type by that, the other one a wrong type.
    for (number, pointer) in ["/kind", "/event_id"].into_iter().enumerate() {
        let running = Prepared::new(wrong(pointer)).start().await.unwrap();
        send_all(&client, "orders", &[points(&format!("evt-{number}"), 99, 1)]).await;
        until_empty(&emulator, "orders").await;
        running.drain().await;
    }
    assert_eq!(database.held(), ["malformed", "unknown_type"]);
    let file = database.folder.path().join("hapax.toml");
    std::fs::write(&file, &text).unwrap();
    let (code, output) = Tool(file).run(&["held", "retry", "--all"]);
    assert!(code == 1 && output.matches("still held (failing)").count() == 2, "{output}");
    database.execute("INSERT INTO account VALUES (99, 0)");
    let running = Prepared::new(parse_config(&text)).start().await.unwrap();
    eventually("both are applied", || database.processed() == 2).await;
    running.drain().await;
    assert_eq!((database.balance(99), database.held().len()), (2, 0));
}

async fn a_storm_of_copies_costs_one_run_and_one_row(kind: Kind) {
    const COPIES: usize = 3_000;
    let database = Database::new(kind);
    let emulator = emulator(&["orders"]);
    let client = client(&emulator.endpoint());
    let applier = Sometimes::default();
    applier.works.store(true, Ordering::SeqCst);
    let runs = applier.runs.clone();
    let service = Prepared::new(config_of(&database, &emulator, ""));
    let diary = Diary::default();
    let service = service.applier("points.awarded", applier).observe(diary.observer());
    let running = service.start().await.unwrap();
    send_all(&client, "orders", &vec![points("evt-1", 1, 1); COPIES]).await;
    until_empty(&emulator, "orders").await;
    assert_eq!((runs.load(Ordering::SeqCst), database.processed()), (1, 1));
    assert!(diary.count("duplicate") > 0, "those that had to wait in the table are one there");
    send_all(&client, "orders", &vec![points("evt-1", 1, 2); COPIES / 10]).await;
    until_empty(&emulator, "orders").await;
    running.drain().await;
    assert_eq!((runs.load(Ordering::SeqCst), database.held()), (1, vec!["conflict".to_owned()]));
    assert!(database.number("SELECT copies FROM held_message") >= COPIES as i64 / 10);
}

/// An event's body with a few bytes deleted, doubled or replaced; often it is one still.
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
    let diary = Diary::default();
    let service = Prepared::new(config_of(&database, &emulator, POINTS_APPLIER));
    let running = service.observe(diary.observer()).start().await.unwrap();
    until_empty(&emulator, "orders").await;
    running.drain().await;
    let envelope = Envelope::default();
    let applied = diary.entries().into_iter();
    let applied: HashSet<String> =
        applied.filter_map(|entry| Some(entry.strip_prefix("applied ")?.to_owned())).collect();
    let held = "SELECT event_id AS value FROM held_message WHERE event_id IS NOT NULL";
    let held: HashSet<String> = database.texts(held).into_iter().collect();
    let events: Vec<_> = bodies.iter().filter_map(|body| envelope.read(body).ok()).collect();
    for event in &events {
        let is_somewhere = applied.contains(&event.id) || held.contains(&event.id);
        assert!(is_somewhere, "{:?} is lost", event.id);
    }
    let malformed = "SELECT coalesce(sum(copies), 0) FROM held_message WHERE reason = 'malformed'";
    assert_eq!(database.number(malformed) as usize, BODIES - events.len());
    assert_eq!(diary.count("deleted"), BODIES);
    assert_eq!(database.processed(), applied.len() as i64);
    println!("{kind:?}: {} applied, {} held", applied.len(), held.len());
    assert!(applied.len() > BODIES / 10 && held.len() > BODIES / 100);
}

async fn an_event_that_a_wrong_statement_had_is_applied_again(kind: Kind) {
    let database = Database::new(kind).with_accounts(1);
    let emulator = emulator(&["orders"]);
    let text = config_text(&database, &emulator.endpoint(), POINTS_APPLIER);
    let wrong = text.replace("+ :points", "- :points");
    let running = Prepared::new(parse_config(&wrong)).start().await.unwrap();
    let client = client(&emulator.endpoint());
    client.send_message("orders", &points("a", 1, 5), 0).await.unwrap();
    until_empty(&emulator, "orders").await;
    running.drain().await;
    assert_eq!(database.balance(1), -5);
    // The statement is mended, and what it did is taken back.
    database.execute("UPDATE account SET balance = 0");
    let folder = database.folder.path();
    let (file, payload) = (folder.join("hapax.toml"), folder.join("payload.json"));
    std::fs::write(&file, text).unwrap();
    std::fs::write(&payload, r#"{"account_id":1,"points":5}"#).unwrap();
    let again_for = |note: &str, event: &str, more: &[&str]| {
        let mut command = hapax();
        command.args(["apply-again", event, "--yes", "--note", note, "--config"]);
        run(command.arg(&file).args(more))
    };
    let again = |event: &str, more: &[&str]| again_for("wrong sign", event, more);
    let payload = ["--payload", payload.to_str().unwrap()];
    let (code, _, errors) = again("a", &[]);
    assert!(code == 1 && errors.contains("its payload was not kept"), "{errors}");
    let (code, _, errors) = again("b", &payload);
    assert!(code == 1 && errors.contains("it was not applied before"), "{errors}");
    database.execute("UPDATE account SET id = 2");
    let (code, _, errors) = again("a", &payload);
    assert!(code == 1 && errors.contains("nothing was changed"), "{errors}");
    database.execute("UPDATE account SET id = 1");
    let (code, output, errors) = again("a", &payload);
    assert!(code == 0, "{output}{errors}");
    assert_eq!(database.balance(1), 5);
    assert_eq!(database.processed(), 2, "the old claim stands");
    // For the same reason it is done once, as when the answer was lost; another payload needs another reason.
    let (code, output, _) = again("a", &payload);
    assert!(code == 0 && output.contains("was applied again before for this reason"), "{output}");
    std::fs::write(payload[1], r#"{"account_id":1,"points":1}"#).unwrap();
    let (code, _, errors) = again("a", &payload);
    assert!(code == 1 && errors.contains("perhaps another event's"), "{errors}");
    let differing = [payload[0], payload[1], "--differs"];
    let (code, _, errors) = again("a", &differing);
    assert!(code == 1 && errors.contains("give another reason"), "{errors}");
    std::fs::write(payload[1], points("a", 1, 1)).unwrap();
    let (code, _, errors) = again_for("bonus", "a", &payload);
    assert!(code == 2 && errors.contains("whole event"), "{errors}");
    std::fs::write(payload[1], r#"{"account_id":1,"points":1}"#).unwrap();
    assert_eq!(again_for("bonus", "a", &differing).0, 0);
    assert_eq!(database.balance(1), 6);
    let done = "SELECT count(*) FROM hapax_activity WHERE action = 'applied again'";
    assert_eq!(database.number(done), 2, "what was refused is no deed");
    let (_, output, _) = run(hapax().args(["inspect", "a", "--config"]).arg(&file));
    assert!(output.contains("wrong sign"), "{output}");
    // A late copy is a duplicate as ever.
    let running = Prepared::new(parse_config(&wrong)).start().await.unwrap();
    client.send_message("orders", &points("a", 1, 5), 0).await.unwrap();
    until_empty(&emulator, "orders").await;
    running.drain().await;
    assert_eq!(database.balance(1), 6);
}
