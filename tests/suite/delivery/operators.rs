//! Operator actions on held messages, including races with the service.

use std::io::{Read, Write};
use std::process::Stdio;
use std::sync::Barrier;

use hapax::Tx;
use hapax::internals::store::{
    HeldMessage, HeldUpdate, find_held, schedule_cause_retries, update_held,
};
use hapax::store::HoldReason;

use super::fixture::{Fixture, with_one_held};
use crate::common::{
    Kind, POINTS_APPLIER, client, eventually, hapax, points, run, send_all, until_empty,
};

crate::on_each_database!(
    discard_reports_an_event_that_was_applied_meanwhile,
    a_pending_correction_blocks_the_original_payload,
    held_messages_of_an_unconfigured_queue_are_left_unchanged,
    a_concurrent_retry_does_not_cancel_a_pending_correction,
    concurrent_messages_with_a_new_cause_are_all_counted,
    copies_of_a_discarded_event_are_duplicates,
    only_one_of_a_concurrent_retry_and_discard_succeeds,
    a_corrected_payload_replaces_the_original,
    a_correction_that_comes_too_late_leaves_nothing_held,
    a_correction_reports_a_new_conflict,
    a_queue_keeps_its_identity_when_its_name_at_the_endpoint_changes
);

/// The correction fails, and afterwards the original payload would succeed.
async fn a_pending_correction_blocks_the_original_payload(kind: Kind) {
    let fixture = Fixture::new(kind);
    let wrong = points("evt-1", 99, 1_000);
    fixture.deliver(&[wrong.clone(), wrong + " "]).await;
    let id = fixture.json(&["held", "list", "--json"])[0]["id"].to_string();
    let payload = fixture.database.folder.path().join("payload.json");
    std::fs::write(&payload, r#"{"account_id": 98, "points": 10}"#).unwrap();
    let correct = ["held", "retry", &id, "--payload", payload.to_str().unwrap()];
    let (code, output) = fixture.run(&correct);
    assert!(code == 1 && output.contains("still held (in_hand)"), "{output}");
    fixture.database.execute("INSERT INTO account VALUES (99, 0)");
    let cause = fixture.database.number("SELECT min(cause) FROM held_message");
    let all = |tx: &mut Tx| schedule_cause_retries(tx, "points-service", cause, (0, 99), 9);
    fixture.database.store().transact_here(all).unwrap();
    fixture.deliver(&[points("evt-2", 1, 1)]).await;
    assert_eq!(
        (fixture.database.balance(99), fixture.database.held()),
        (0, vec!["in_hand".into(); 2])
    );
    // A failed manual retry of the original payload leaves the correction pending.
    fixture.database.execute("DELETE FROM account WHERE id = 99");
    assert_eq!(fixture.run(&["held", "retry", &id]).0, 1);
    fixture.database.execute("INSERT INTO account VALUES (99, 0)");
    fixture.deliver(&[points("evt-3", 1, 1)]).await;
    assert_eq!(
        (fixture.database.balance(99), fixture.database.held()),
        (0, vec!["in_hand".into(); 2])
    );
    fixture.database.execute("INSERT INTO account VALUES (98, 0)");
    assert_eq!(fixture.run(&correct).0, 0);
    let running = fixture.start().await;
    eventually("the other copy is compared", || fixture.database.held().is_empty()).await;
    running.drain().await;
    assert_eq!((fixture.database.balance(98), fixture.database.balance(99)), (10, 0));
}

/// The queue belongs to another deployment with the same consumer name.
async fn held_messages_of_an_unconfigured_queue_are_left_unchanged(kind: Kind) {
    let fixture = Fixture::new(kind);
    fixture.deliver(&[points("evt-1", 99, 5)]).await;
    let (text, own) = (fixture.text(), fixture.file());
    std::fs::write(&own, text.replace("\"orders\"", "\"others\"")).unwrap();
    let (code, output, _) = run(hapax().args(["held", "retry", "--all", "--config"]).arg(&own));
    assert!(code == 1 && output.contains("is not configured"), "{output}");
    let discard = ["held", "discard", "1", "--yes", "--note", "by hand", "--config"];
    let (code, _, errors) = run(hapax().args(discard).arg(&own));
    assert!(code == 1 && errors.contains("nothing was changed"), "{errors}");
    // This configuration has the queue, but expects a different payload field.
    std::fs::write(&own, text.replace(":points", ":amount")).unwrap();
    let (code, output, _) = run(hapax().args(["held", "retry", "1", "--config"]).arg(&own));
    assert!(code == 1 && output.contains("still held (rejected)"), "{output}");
    fixture.database.execute("INSERT INTO account VALUES (99, 0)");
    let running = fixture.start().await;
    eventually("the event is applied", || fixture.database.balance(99) == 5).await;
    running.drain().await;
}

/// The service's retry was in flight when the operator began the correction.
async fn a_concurrent_retry_does_not_cancel_a_pending_correction(kind: Kind) {
    let (fixture, leased) = with_one_held(kind).await;
    let store = fixture.database.store();
    fixture.database.execute("UPDATE held_message SET next_try = NULL, reason = 'in_hand'");
    let read_later = HeldMessage { next_try: None, ..leased.clone() };
    for message in [&leased, &read_later] {
        let renewal = HeldUpdate {
            message,
            event: Some(("evt-1", "points.awarded")),
            reason: HoldReason::Failing,
            detail: "it failed again",
            tries: 0,
            next_try: leased.next_try,
            failing_since: None,
            in_doubt_since: None,
        };
        store
            .transact_here(|tx| update_held(tx, "points-service", std::slice::from_ref(&renewal)))
            .unwrap();
    }
    let left =
        || fixture.database.number("SELECT count(*) FROM held_message WHERE next_try IS NULL");
    assert_eq!(left(), 1);
    let (code, output) = fixture.run(&["held", "retry", "--all"]);
    assert!(code == 1 && output.contains("skipped because a correction is pending"), "{output}");
    let all = |tx: &mut Tx| schedule_cause_retries(tx, "points-service", leased.cause, (0, 9), 9);
    store.transact_here(all).unwrap();
    assert_eq!(left(), 1);
}

/// Every transaction tries to insert the same `held_cause` row.
async fn concurrent_messages_with_a_new_cause_are_all_counted(kind: Kind) {
    const MESSAGES: i64 = 8;
    let fixture = Fixture::new(kind);
    let bodies: Vec<String> = (0..MESSAGES).map(|n| points(&format!("evt-{n}"), 99, 1)).collect();
    fixture.deliver(&bodies).await;
    let store = fixture.database.store();
    let begin = Barrier::new(MESSAGES as usize);
    std::thread::scope(|scope| {
        for id in 1..=MESSAGES {
            let (store, begin) = (&store, &begin);
            scope.spawn(move || {
                let find = |tx: &mut Tx| find_held(tx, "points-service", id);
                let message = store.read_here(find).unwrap().unwrap();
                let renewal = HeldUpdate::dead_letter(&message, HoldReason::InHand);
                begin.wait();
                let renew =
                    |tx: &mut Tx| update_held(tx, "points-service", std::slice::from_ref(&renewal));
                store.transact_here(renew).unwrap();
            });
        }
    });
    let counted = "SELECT messages FROM held_cause WHERE reason = 'in_hand'";
    assert_eq!(fixture.database.number(counted), MESSAGES);
}

/// The event is applied during the confirmation prompt. The operator must be told, because they may
/// have made the payment manually.
async fn discard_reports_an_event_that_was_applied_meanwhile(kind: Kind) {
    let fixture = Fixture::new(kind);
    fixture.deliver(&[points("evt-1", 99, 5)]).await;
    let id = fixture.held("failing");
    let mut command = hapax();
    command.args(["held", "discard", &id, "--config"]).arg(fixture.file());
    let mut discard = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut output = discard.stdout.take().unwrap();
    let mut prompt = [0; 16];
    output.read_exact(&mut prompt).unwrap();
    fixture.database.execute("INSERT INTO account VALUES (99, 0)");
    assert_eq!(fixture.run(&["held", "retry", &id]).0, 0);
    discard.stdin.take().unwrap().write_all(b"yes\n").unwrap();
    let mut text = String::new();
    output.read_to_string(&mut text).unwrap();
    assert_eq!(discard.wait().unwrap().code(), Some(1), "{text}");
    assert!(text.contains("applied or discarded before"), "{text}");
}

async fn copies_of_a_discarded_event_are_duplicates(kind: Kind) {
    let fixture = Fixture::new(kind);
    fixture.deliver(&[points("evt-1", 99, 5), "no event".into()]).await;
    let (failing, malformed) = (fixture.held("failing"), fixture.held("malformed"));
    let discard = ["held", "discard", &failing, &malformed, "--yes", "--note", "paid by hand"];
    let (code, output) = fixture.run(&discard);
    assert_eq!(code, 0, "{output}");
    assert_eq!(fixture.state("evt-1"), "settled by hand");
    let decisions = "SELECT decision AS value FROM held_decision ORDER BY id";
    assert_eq!(fixture.database.texts(decisions), ["settled", "dismissed"]);
    fixture.database.execute("INSERT INTO account VALUES (99, 0)");
    fixture.deliver(&[points("evt-1", 99, 5)]).await;
    assert_eq!((fixture.database.balance(99), fixture.database.held().len()), (0, 0));
    let (_, output) = fixture.run(&["inspect", "evt-1"]);
    assert!(output.contains("settled by hand") && output.contains("paid by hand"), "{output}");
}

async fn only_one_of_a_concurrent_retry_and_discard_succeeds(kind: Kind) {
    const EVENTS: i64 = 12;
    let fixture = Fixture::new(kind);
    let bodies: Vec<String> = (0..EVENTS).map(|n| points(&format!("evt-{n}"), 99, 1)).collect();
    fixture.deliver(&bodies).await;
    assert_eq!(fixture.database.held().len() as i64, EVENTS);
    fixture.database.execute("INSERT INTO account VALUES (99, 0)");
    let ids: Vec<String> = fixture
        .json(&["held", "list", "--json"])
        .iter()
        .map(|held| held["id"].to_string())
        .collect();
    let file = fixture.file();
    let program = |arguments: &[&str]| {
        let mut command = hapax();
        command.args(arguments).args(&ids).arg("--config").arg(&file);
        command
    };
    let (retried, discarded) = std::thread::scope(|scope| {
        let retry = scope.spawn(|| run(&mut program(&["held", "retry"])).1);
        let discard = scope.spawn(|| run(&mut program(&["held", "discard", "--yes"])).1);
        (retry.join().unwrap(), discard.join().unwrap())
    });
    let settled = discarded.matches("no copy of its event will be applied").count() as i64;
    let applied = retried.matches(": applied\n").count() as i64;
    println!("{kind:?}: {applied} applied, {settled} settled by hand");
    assert_eq!((fixture.database.balance(99), fixture.database.held().len()), (applied, 0));
    assert_eq!(applied + settled, EVENTS, "{retried}{discarded}");
}

async fn a_corrected_payload_replaces_the_original(kind: Kind) {
    let applier = format!("[payloads]\nkeep = [\"points.awarded\"]\n{POINTS_APPLIER}");
    let fixture = Fixture { settings: applier, ..Fixture::new(kind) };
    let (wrong, other) = (points("evt-1", 99, 5), points("evt-1", 98, 5));
    fixture.deliver(&[wrong.clone(), other]).await;
    assert_eq!(fixture.database.held(), ["failing", "failing"]);
    let listed = fixture.json(&["held", "list", "--json"]);
    let id = listed[0]["id"].to_string();
    let payload = fixture.database.folder.path().join("payload.json");
    std::fs::write(&payload, r#"{"account_id": 2, "points": 5}"#).unwrap();
    let payload = payload.to_str().unwrap();
    let (code, output) =
        fixture.run(&["held", "retry", &id, "--payload", payload, "--note", "account 99 is 2"]);
    assert_eq!(code, 0, "{output}");
    assert_eq!((fixture.database.balance(2), fixture.database.held().len()), (5, 1));
    assert_eq!(fixture.state("evt-1"), "applied with a corrected payload");
    // The second message has a different payload, so it is now a conflict.
    let (_, output) = fixture.run(&["held", "retry", "--all"]);
    assert!(output.contains("still held (conflict)"), "{output}");
    let conflict = fixture.held("conflict");
    let (code, output) = fixture.run(&[
        "held",
        "discard",
        &conflict,
        "--yes",
        "--note",
        "the producer had it wrong",
    ]);
    assert_eq!(code, 0, "{output}");
    // The claim has the digest of the original payload, so copies of the original are duplicates.
    let first = if listed[0]["detail"].as_str().is_some() { wrong } else { unreachable!() };
    fixture.deliver(&[first]).await;
    assert_eq!((fixture.database.balance(2), fixture.database.held().len()), (5, 0));
    // An identical correction from the producer is also a duplicate.
    fixture.deliver(&[points("evt-1", 2, 5)]).await;
    assert_eq!((fixture.database.balance(2), fixture.database.held().len()), (5, 0));
    // A different correction from the producer is compared with the applied payload.
    fixture.deliver(&[points("evt-1", 2, 7)]).await;
    let (_, output) = fixture.run(&["held", "show", &fixture.held("conflict")]);
    assert!(output.contains("≠ payload/points: applied 5, incoming 7"), "{output}");
    assert!(!output.contains("account_id: applied 99"), "{output}");
    // Reapplying requires the corrected payload, not the original.
    let again = ["apply-again", "evt-1", "--yes", "--note", "lost", "--payload", payload];
    std::fs::write(payload, r#"{"account_id": 99, "points": 5}"#).unwrap();
    let (code, output) = fixture.run(&again);
    assert!(code == 1 && output.contains("not the payload that was applied"), "{output}");
    std::fs::write(payload, r#"{"account_id": 2, "points": 5}"#).unwrap();
    assert_eq!((fixture.run(&again).0, fixture.database.balance(2)), (0, 10));
}

/// The event is applied with another payload before the operator corrects it.
async fn a_correction_reports_a_new_conflict(kind: Kind) {
    let (fixture, _) = with_one_held(kind).await;
    fixture.database.execute("UPDATE held_message SET reason = 'rejected', next_try = NULL");
    fixture.deliver(&[points("evt-1", 1, 7)]).await;
    let payload = fixture.database.folder.path().join("payload.json");
    std::fs::write(&payload, r#"{"account_id": 1, "points": 5}"#).unwrap();
    let id = fixture.held("rejected");
    for _ in 0..2 {
        let correct = ["held", "retry", &id, "--payload", payload.to_str().unwrap()];
        let (code, output) = fixture.run(&correct);
        assert!(code == 1 && output.contains("still held (conflict)"), "{output}");
        assert_eq!(
            (fixture.database.balance(1), fixture.database.held()),
            (7, vec!["conflict".into()])
        );
    }
}

/// The producer resends the event, which is applied before the operator corrects it.
async fn a_correction_that_comes_too_late_leaves_nothing_held(kind: Kind) {
    let (fixture, _) = with_one_held(kind).await;
    fixture.database.execute("UPDATE held_message SET reason = 'rejected', next_try = NULL");
    fixture.database.execute("INSERT INTO account VALUES (99, 0)");
    fixture.deliver(&[points("evt-1", 99, 1) + " "]).await;
    assert_eq!((fixture.database.balance(99), fixture.database.held().len()), (1, 1));
    let payload = fixture.database.folder.path().join("payload.json");
    std::fs::write(&payload, r#"{"account_id": 1, "points": 5}"#).unwrap();
    let id = fixture.held("rejected");
    let (_, output) = fixture.run(&["held", "retry", &id, "--payload", payload.to_str().unwrap()]);
    assert!(output.contains("before"), "{output}");
    assert_eq!((fixture.database.balance(1), fixture.database.held().len()), (0, 0));
}

async fn a_queue_keeps_its_identity_when_its_name_at_the_endpoint_changes(kind: Kind) {
    let mut fixture = Fixture::new(kind);
    fixture.deliver(&[points("evt-1", 99, 5)]).await;
    fixture.database.execute("INSERT INTO account VALUES (99, 0)");
    fixture.settings = format!("name_at_endpoint = \"orders-v2\"\n{POINTS_APPLIER}");
    let (code, output) = fixture.run(&["held", "retry", "--all"]);
    assert_eq!((code, fixture.database.balance(99)), (0, 5), "{output}");
    let running = fixture.start().await;
    send_all(&client(&fixture.emulator.endpoint()), "orders-v2", &[points("evt-2", 1, 5)]).await;
    until_empty(&fixture.emulator, "orders-v2").await;
    running.drain().await;
    assert_eq!(fixture.database.balance(1), 5);
    fixture.settings.push_str(&format!(
        "\n[[queue]]\nname = \"orders\"\nendpoint = \"{}\"\n",
        "http://127.0.0.1:1"
    ));
    let (code, output) = fixture.run(&["check"]);
    assert!(code == 2 && output.contains("two queues have this name"), "{output}");
}
