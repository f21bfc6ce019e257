//! Once, and never silently lost, in the worlds in which that is hard: statements that commit, sessions that
//! are shared, people who decide, instances that know less than others.

use crate::common;
use std::io::{Read, Write};
use std::path::PathBuf;

use std::process::Stdio;
use std::sync::{Arc, Barrier};

use crate::common::{
    Database, Kind, POINTS_APPLIER, Prepared, PrivateServer, client, config_text, emulator,
    eventually, hapax, kill_one, left_in, parse_config, points, run, send_all, until_empty,
    until_settled,
};
use chrono::{DateTime, TimeDelta, Utc};
use diesel::connection::SimpleConnection;
use diesel::prelude::*;
use hapax::actors::Purge;
use hapax::emulator::Emulator;
use hapax::store::{
    HeldMessage, HoldReason, Renewal, find_held, lock, release, renew, schedule_some,
};
use hapax::{Applier, Error, Event, RunningService, Tx};
use serde_json::Value;

crate::on_each_database!(
    an_applier_that_commits_by_itself_loses_nothing,
    what_is_unclear_stays_so_until_it_is_settled,
    a_word_for_what_is_unclear_reaches_nothing_that_came_later,
    who_discards_what_was_applied_meanwhile_is_told,
    what_a_person_wants_to_correct_is_not_applied_as_it_is,
    who_does_not_know_a_queue_leaves_its_messages_as_they_are,
    a_row_of_another_copy_of_the_database_is_another_message,
    what_is_in_hand_stays_there,
    the_first_messages_of_a_cause_can_come_at_the_same_moment,
    what_a_person_settled_is_a_duplicate_for_ever,
    a_person_and_the_service_never_both_settle_an_event,
    a_corrected_payload_is_applied_instead_of_what_came,
    a_correction_that_comes_too_late_leaves_nothing_held,
    a_correction_of_what_is_a_conflict_by_now_says_so,
    the_first_copys_time_counts,
    an_instance_without_the_retention_obeys_it,
    a_queue_keeps_its_identity_when_its_name_at_the_endpoint_changes,
    what_a_trigger_says_is_not_taken_for_the_databases_trouble,
    events_stamped_a_year_ahead_forget_nothing,
);

/// A database, a queue, and the program's configuration file.
struct World {
    database: Database,
    emulator: Emulator,
    more: String,
}

impl World {
    fn new(kind: Kind) -> Self {
        Self::on(Database::new(kind).with_accounts(10))
    }

    fn on(database: Database) -> Self {
        let emulator = emulator(&["orders", "orders-v2"]);
        Self { database, emulator, more: POINTS_APPLIER.to_owned() }
    }

    /// MariaDB or MySQL, with a procedure that each event calls.
    fn with_procedure(body: &str) -> Self {
        let world = Self::new(Kind::Mysql);
        let head = "CREATE PROCEDURE award(account BIGINT, points BIGINT)";
        world.database.batch(&format!("{head} {body}"));
        let update = "UPDATE account SET balance = balance + :points WHERE id = :account_id";
        let more = POINTS_APPLIER.replace(update, "CALL award(:account_id, :points)");
        Self { more: more.replace("rows = 1", ""), ..world }
    }

    fn text(&self) -> String {
        config_text(&self.database, &self.emulator.endpoint(), &self.more)
    }

    fn service(&self) -> Prepared {
        Prepared::new(parse_config(&self.text()))
    }

    async fn start(&self) -> RunningService {
        self.service().start().await.unwrap()
    }

    async fn send(&self, bodies: &[String]) {
        send_all(&client(&self.emulator.endpoint()), "orders", bodies).await;
    }

    /// Sends `bodies` to a service that runs until they are settled.
    async fn deliver(&self, bodies: &[String]) {
        let running = self.start().await;
        self.send(bodies).await;
        until_empty(&self.emulator, "orders").await;
        running.drain().await;
    }

    fn file(&self) -> PathBuf {
        let file = self.database.folder.path().join("hapax.toml");
        std::fs::write(&file, self.text()).unwrap();
        file
    }

    /// How many claims are forgotten now.
    async fn purge(&self) -> usize {
        let purge = Purge::new(&parse_config(&self.text()), self.database.store());
        let purge = Arc::new(purge);
        purge.run(&purge.retention[0]).await.unwrap().claims
    }

    fn run(&self, arguments: &[&str]) -> (i32, String) {
        let (code, output, errors) = run(hapax().args(arguments).arg("--config").arg(self.file()));
        (code, output + &errors)
    }

    fn json(&self, arguments: &[&str]) -> Vec<Value> {
        let (code, output) = self.run(arguments);
        assert_eq!(code, 0, "{output}");
        output.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    /// The id of the only held message for this reason.
    fn held(&self, reason: &str) -> String {
        let found = self.json(&["held", "list", "--json", "--reason", reason]);
        assert_eq!(found.len(), 1, "{found:?}");
        found[0]["id"].to_string()
    }

    fn state(&self, event_id: &str) -> String {
        let found = self.json(&["inspect", event_id, "--json"]).remove(0);
        found["state"].as_str().unwrap().to_owned()
    }
}

/// Ends hapax's transaction in the middle, and then fails, or not.
struct Meddler {
    statement: &'static str,
}

impl Applier for Meddler {
    type Payload = Value;

    fn apply(&self, tx: &mut Tx, event: &Event<'_, Value>) -> Result<(), Error> {
        tx.batch_execute(self.statement)?;
        let sql = "UPDATE account SET balance = balance + 1 WHERE id = 1";
        diesel::sql_query(sql).execute(tx)?;
        match event.event_id {
            "fails" => Err(Error::retry("it failed after its transaction was gone")),
            _ => Ok(()),
        }
    }
}

async fn an_applier_that_commits_by_itself_loses_nothing(kind: Kind) {
    let statements: &[&str] = match kind {
        Kind::Mysql => &["CREATE TABLE IF NOT EXISTS monthly (id INT)"],
        Kind::Sqlite => &["COMMIT"],
        // The client library sees nothing of the others.
        Kind::Postgres => &["COMMIT", "COMMIT AND CHAIN", "COMMIT AND CHAIN; SELECT 1 / 0"],
    };
    for statement in statements {
        let world = World { more: String::new(), ..World::new(kind) };
        let service = world.service().applier("points.awarded", Meddler { statement });
        let running = service.start().await.unwrap();
        world.send(&[points("works", 1, 1), points("fails", 1, 1)]).await;
        until_empty(&world.emulator, "orders").await;
        running.drain().await;
        assert_eq!(
            world.database.held(),
            ["unclear", "unclear"],
            "{statement}: neither is taken for applied"
        );
    }
}

/// Ends hapax's transaction at one of its events, and says nothing of it.
struct Spoiler;

impl Applier for Spoiler {
    type Payload = Value;

    fn apply(&self, tx: &mut Tx, event: &Event<'_, Value>) -> Result<(), Error> {
        if event.event_id == "spoils" {
            tx.batch_execute("ROLLBACK")?;
        }
        let sql = "UPDATE account SET balance = balance + 1 WHERE id = 1";
        diesel::sql_query(sql).execute(tx)?;
        Ok(())
    }
}

/// MySQL's client library does not tell: there, what the others do behind it is committed by itself.
#[test]
fn who_ends_the_transaction_spoils_no_other_event() {
    for kind in [Kind::Sqlite, Kind::Postgres] {
        common::block_on(async {
            let world = World { more: String::new(), ..World::new(kind) };
            let names = (0..60).map(|number| match number {
                40 => "spoils".to_owned(),
                _ => format!("evt-{number}"),
            });
            world.send(&names.map(|name| points(&name, 1, 1)).collect::<Vec<_>>()).await;
            let service = world.service().applier("points.awarded", Spoiler);
            let running = service.start().await.unwrap();
            until_settled(&world.emulator, "orders", &world.database).await;
            running.drain().await;
            assert_eq!(world.database.held(), ["unclear"], "{kind:?}");
            // What it did itself after its ROLLBACK stays: once, for it is not tried again.
            assert_eq!(world.database.balance(1), 60, "{kind:?}");
        });
    }
}

/// One by one they close their type, so that most are held before their second try.
async fn what_is_unclear_stays_so_until_it_is_settled(kind: Kind) {
    const EVENTS: usize = 21;
    let statement = match kind {
        Kind::Mysql => "CREATE TABLE IF NOT EXISTS monthly (id INT)",
        Kind::Sqlite | Kind::Postgres => "COMMIT",
    };
    let mut world = World { more: String::new(), ..World::new(kind) };
    let service = world.service().applier("points.awarded", Meddler { statement });
    let running = service.start().await.unwrap();
    for number in 0..EVENTS {
        world.send(&[points(&format!("evt-{number}"), 99, 5)]).await;
        eventually("it was tried", || world.database.try_processed() > Some(number as i64)).await;
    }
    until_settled(&world.emulator, "orders", &world.database).await;
    running.drain().await;
    assert_eq!(world.database.held(), vec!["unclear"; EVENTS], "none is taken for applied");
    // A person knows that it was not applied, and that does not work either for now.
    world.more = POINTS_APPLIER.to_owned();
    let id = world.json(&["held", "list", "--json"])[0]["id"].to_string();
    let (code, output) = world.run(&["held", "retry", &id, "--not-applied"]);
    assert!(code == 1 && output.contains("still held (unclear)"), "{output}");
    assert_eq!(world.database.held().len(), EVENTS);
    world.database.execute("INSERT INTO account VALUES (99, 0)");
    let (code, output) = world.run(&["held", "retry", &id, "--not-applied"]);
    assert_eq!((code, world.database.balance(99)), (0, 5), "{output}");
}

/// Two held copies, and one that the queue brings, each of other bytes.
async fn a_word_for_what_is_unclear_reaches_nothing_that_came_later(kind: Kind) {
    let world = World::new(kind);
    let copy = |spaces: usize| points("evt-1", 99, 5) + &" ".repeat(spaces);
    world.deliver(&[copy(0), copy(1)]).await;
    assert_eq!(world.database.held().len(), 2);
    world.database.execute("UPDATE held_message SET reason = 'unclear', next_try = NULL");
    world.database.execute("INSERT INTO account VALUES (99, 0)");
    world.deliver(&[copy(2)]).await;
    assert_eq!(world.database.balance(99), 5);
    let (code, output) = world.run(&["apply-again", "evt-1", "--yes", "--note", "none was paid"]);
    assert!(code == 1 && output.contains("not known whether it took effect"), "{output}");
    let (code, output) = world.run(&["held", "retry", "--all", "--not-applied"]);
    assert!(code == 1 && output.contains("claimed since it was held"), "{output}");
    assert_eq!(
        world.database.balance(99),
        5,
        "he cannot have meant the copy that was applied since"
    );
    let (code, output) = world.run(&["held", "retry", "--all", "--not-applied"]);
    assert!(code == 1 && world.database.balance(99) == 5, "nor when he says it again: {output}");
    let ids =
        world.json(&["held", "list", "--json"]).into_iter().map(|held| held["id"].to_string());
    for id in ids {
        world.run(&["held", "discard", &id, "--yes"]);
    }
    assert_eq!((world.database.held().len(), world.database.balance(99)), (0, 5));
}

/// His correction fails, too: the wrong payload would work by now.
async fn what_a_person_wants_to_correct_is_not_applied_as_it_is(kind: Kind) {
    let world = World::new(kind);
    let wrong = points("evt-1", 99, 1_000);
    world.deliver(&[wrong.clone(), wrong + " "]).await;
    let id = world.json(&["held", "list", "--json"])[0]["id"].to_string();
    let payload = world.database.folder.path().join("payload.json");
    std::fs::write(&payload, r#"{"account_id": 98, "points": 10}"#).unwrap();
    let correct = ["held", "retry", &id, "--payload", payload.to_str().unwrap()];
    let (code, output) = world.run(&correct);
    assert!(code == 1 && output.contains("still held (in_hand)"), "{output}");
    world.database.execute("INSERT INTO account VALUES (99, 0)");
    let cause = world.database.number("SELECT min(cause) FROM held_message");
    let all = |tx: &mut Tx| schedule_some(tx, "points-service", cause, (0, 99), 9);
    world.database.store().transact_here(all).unwrap();
    world.deliver(&[points("evt-2", 1, 1)]).await;
    assert_eq!((world.database.balance(99), world.database.held()), (0, vec!["in_hand".into(); 2]));
    // Nor after somebody has tried it as it is, which did not work then.
    world.database.execute("DELETE FROM account WHERE id = 99");
    assert_eq!(world.run(&["held", "retry", &id]).0, 1);
    world.database.execute("INSERT INTO account VALUES (99, 0)");
    world.deliver(&[points("evt-3", 1, 1)]).await;
    assert_eq!((world.database.balance(99), world.database.held()), (0, vec!["in_hand".into(); 2]));
    world.database.execute("INSERT INTO account VALUES (98, 0)");
    assert_eq!(world.run(&correct).0, 0);
    let running = world.start().await;
    eventually("the other copy is compared", || world.database.held().is_empty()).await;
    running.drain().await;
    assert_eq!((world.database.balance(98), world.database.balance(99)), (10, 0));
}

/// Another program with the same consumer has the queue.
async fn who_does_not_know_a_queue_leaves_its_messages_as_they_are(kind: Kind) {
    let world = World::new(kind);
    world.deliver(&[points("evt-1", 99, 5)]).await;
    let (text, own) = (world.text(), world.file());
    std::fs::write(&own, text.replace("\"orders\"", "\"others\"")).unwrap();
    let (code, output, _) = run(hapax().args(["held", "retry", "--all", "--config"]).arg(&own));
    assert!(code == 1 && output.contains("is not configured"), "{output}");
    let discard = ["held", "discard", "1", "--yes", "--note", "by hand", "--config"];
    let (code, _, errors) = run(hapax().args(discard).arg(&own));
    assert!(code == 1 && errors.contains("nothing was changed"), "{errors}");
    // This one knows it, and reads the payload otherwise.
    std::fs::write(&own, text.replace(":points", ":amount")).unwrap();
    let (code, output, _) = run(hapax().args(["held", "retry", "1", "--config"]).arg(&own));
    assert!(code == 1 && output.contains("still held (rejected)"), "{output}");
    world.database.execute("INSERT INTO account VALUES (99, 0)");
    let running = world.start().await;
    eventually("it is applied", || world.database.balance(99) == 5).await;
    running.drain().await;
}

/// A message that is held, as a service has it in memory.
async fn with_one_held(kind: Kind) -> (World, HeldMessage) {
    let world = World::new(kind);
    world.deliver(&[points("evt-1", 99, 1)]).await;
    let find = |tx: &mut Tx| find_held(tx, "points-service", 1);
    let found = world.database.store().read_here(find).unwrap().unwrap();
    (world, found)
}

/// A service that was trying it as a person took it in hand does not take it back.
async fn what_is_in_hand_stays_there(kind: Kind) {
    let (world, taken) = with_one_held(kind).await;
    let store = world.database.store();
    world.database.execute("UPDATE held_message SET next_try = NULL, reason = 'in_hand'");
    let read_later = HeldMessage { next_try: None, ..taken.clone() };
    for message in [&taken, &read_later] {
        let renewal = Renewal {
            message,
            event: Some(("evt-1", "points.awarded")),
            reason: HoldReason::Failing,
            detail: "it failed again",
            tries: 0,
            next_try: taken.next_try,
            failing_since: None,
            in_doubt_since: None,
        };
        store
            .transact_here(|tx| renew(tx, "points-service", std::slice::from_ref(&renewal)))
            .unwrap();
    }
    let left = || world.database.number("SELECT count(*) FROM held_message WHERE next_try IS NULL");
    assert_eq!(left(), 1);
    let (code, output) = world.run(&["held", "retry", "--all"]);
    assert!(code == 1 && output.contains("left to whoever corrects it"), "{output}");
    let all = |tx: &mut Tx| schedule_some(tx, "points-service", taken.cause, (0, 9), 9);
    store.transact_here(all).unwrap();
    assert_eq!(left(), 1);
}

/// Each of them begins to count it.
async fn the_first_messages_of_a_cause_can_come_at_the_same_moment(kind: Kind) {
    const MESSAGES: i64 = 8;
    let world = World::new(kind);
    let bodies: Vec<String> = (0..MESSAGES).map(|n| points(&format!("evt-{n}"), 99, 1)).collect();
    world.deliver(&bodies).await;
    let store = world.database.store();
    let begin = Barrier::new(MESSAGES as usize);
    std::thread::scope(|scope| {
        for id in 1..=MESSAGES {
            let (store, begin) = (&store, &begin);
            scope.spawn(move || {
                let find = |tx: &mut Tx| find_held(tx, "points-service", id);
                let message = store.read_here(find).unwrap().unwrap();
                let renewal = Renewal::of(&message, HoldReason::InHand);
                begin.wait();
                let renew =
                    |tx: &mut Tx| renew(tx, "points-service", std::slice::from_ref(&renewal));
                store.transact_here(renew).unwrap();
            });
        }
    });
    let counted = "SELECT messages FROM held_cause WHERE reason = 'in_hand'";
    assert_eq!(world.database.number(counted), MESSAGES);
}

/// MariaDB tells after an error in which line of the procedure it arose.
#[test]
fn what_a_procedure_meets_is_known_by_its_own_number_on_mysql() {
    common::block_on(async {
        let world = World::with_procedure(
            "UPDATE account SET balance = balance + points WHERE id = account",
        );
        // 5.7 ignores CHECK, so there the column's range rejects the value.
        world.database.execute(if world.database.is_mysql_5_7() {
            "ALTER TABLE account MODIFY balance TINYINT NOT NULL"
        } else {
            "ALTER TABLE account ADD CHECK (balance < 100)"
        });
        world.deliver(&[points("evt-1", 1, 1_000), points("evt-2", 1, 1)]).await;
        assert_eq!(
            (world.database.held(), world.database.balance(1)),
            (vec!["rejected".into()], 1)
        );
    });
}

/// A procedure that settles its own errors would do so each time.
#[test]
fn what_ended_its_transaction_alone_is_not_tried_again_on_mysql() {
    for end in ["", "SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'it is settled';"] {
        common::block_on(what_ended_its_transaction_so_is_not_tried_again(end));
    }
}

async fn what_ended_its_transaction_so_is_not_tried_again(end: &str) {
    let world = World::with_procedure(&format!(
            "BEGIN
                 ROLLBACK; UPDATE account SET balance = balance - 5 WHERE id = account; COMMIT; {end}
             END",
        ));
    world.deliver(&[points("evt-1", 1, 1)]).await;
    // A copy, and another payload under its id.
    world.deliver(&[points("evt-1", 1, 1) + " ", points("evt-1", 2, 1)]).await;
    assert_eq!((world.database.balance(1), world.database.balance(2)), (-5, 0));
    let waiting = "SELECT count(*) FROM held_message WHERE next_try IS NOT NULL";
    assert_eq!((world.database.held().len(), world.database.number(waiting)), (2, 0));

    // Nor is what a person tried while its type was paused.
    world.run(&["pause", "--type", "points.awarded"]);
    world.deliver(&[points("evt-3", 3, 1)]).await;
    let id = world.held("paused");
    assert_eq!(world.run(&["held", "retry", &id]).0, 1);
    world.run(&["resume", "--type", "points.awarded"]);
    world.deliver(&[points("evt-4", 4, 1)]).await;
    assert_eq!((world.database.balance(3), world.database.number(waiting)), (-5, 0));
}

/// In company, too, it is known which of them did it: each of them does it once.
#[test]
fn events_that_end_their_transaction_take_effect_once_each_on_mysql() {
    common::block_on(async {
        let world = World::with_procedure(
            "BEGIN
                 ROLLBACK; UPDATE account SET balance = balance + points WHERE id = account; COMMIT;
             END",
        );
        let bodies: Vec<String> =
            (0..40).map(|n| points(&format!("evt-{n}"), 1 + n % 9, 1)).collect();
        world.deliver(&bodies).await;
        assert_eq!(world.database.held(), vec!["unclear"; 40]);
        assert_eq!(world.database.number("SELECT sum(balance) FROM account"), 40);
    });
}

/// A service has a held message in memory when the database comes back as a copy in which the id is another one's.
async fn a_row_of_another_copy_of_the_database_is_another_message(kind: Kind) {
    let (world, found) = with_one_held(kind).await;
    let store = world.database.store();
    world.database.execute("UPDATE held_message SET message_id = 'another'");
    let release = |tx: &mut Tx| {
        let locked = lock(tx, &[&found])?;
        release(tx, "points-service", &[&found], &locked)
    };
    store.transact_here(release).unwrap();
    assert_eq!(world.database.held().len(), 1);
}

/// The service is faster than his answer, and he may have paid by hand.
async fn who_discards_what_was_applied_meanwhile_is_told(kind: Kind) {
    let world = World::new(kind);
    world.deliver(&[points("evt-1", 99, 5)]).await;
    let id = world.held("failing");
    let mut command = hapax();
    command.args(["held", "discard", &id, "--config"]).arg(world.file());
    let mut discard = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut output = discard.stdout.take().unwrap();
    let mut question = [0; 16];
    output.read_exact(&mut question).unwrap();
    world.database.execute("INSERT INTO account VALUES (99, 0)");
    assert_eq!(world.run(&["held", "retry", &id]).0, 0);
    discard.stdin.take().unwrap().write_all(b"yes\n").unwrap();
    let mut text = String::new();
    output.read_to_string(&mut text).unwrap();
    assert_eq!(discard.wait().unwrap().code(), Some(1), "{text}");
    assert!(text.contains("applied or settled before"), "{text}");
}

/// An ordinary procedure with a transaction of its own, as a declared statement calls it.
#[test]
fn a_procedure_that_commits_loses_nothing_on_mysql() {
    common::block_on(async {
        let world = World::with_procedure(
            "BEGIN
                 START TRANSACTION;
                 IF account = 7 THEN
                     SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'account 7 is closed';
                 END IF;
                 UPDATE account SET balance = balance + points WHERE id = account;
                 COMMIT;
             END",
        );
        let bodies: Vec<String> = (1..=10).map(|n| points(&format!("evt-{n}"), n, 5)).collect();
        world.deliver(&bodies).await;
        assert_eq!(world.database.held(), vec!["unclear"; 10], "none is gone without a trace");
        assert_eq!(world.database.balance(7), 0);
        let list = world.json(&["held", "list", "--json"]);
        let refused = list.iter().find(|held| held["event_id"] == "evt-7").unwrap();
        let refused = refused["id"].to_string();
        assert_eq!(world.state("evt-7"), "unclear");
        let (code, output) = world.run(&["held", "retry", &refused]);
        assert!(code == 1 && output.contains("unclear"), "{output}");
        // The procedure is mended, and a person has seen that account 7 got nothing.
        world.database.batch(
            "DROP PROCEDURE award;
             CREATE PROCEDURE award(account BIGINT, points BIGINT)
                 UPDATE account SET balance = balance + points WHERE id = account",
        );
        let (code, output) = world.run(&["held", "retry", &refused, "--not-applied"]);
        assert_eq!((code, world.database.balance(7)), (0, 5), "{output}");
        assert_eq!(world.state("evt-7"), "applied");
        assert_eq!(world.database.held().len(), 9);
    });
}

async fn what_a_person_settled_is_a_duplicate_for_ever(kind: Kind) {
    let world = World::new(kind);
    world.deliver(&[points("evt-1", 99, 5), "no event".into()]).await;
    let (failing, malformed) = (world.held("failing"), world.held("malformed"));
    let discard = ["held", "discard", &failing, &malformed, "--yes", "--note", "paid by hand"];
    let (code, output) = world.run(&discard);
    assert_eq!(code, 0, "{output}");
    assert_eq!(world.state("evt-1"), "settled by hand");
    let decisions = "SELECT decision AS value FROM held_decision ORDER BY id";
    assert_eq!(world.database.texts(decisions), ["settled", "dismissed"]);
    world.database.execute("INSERT INTO account VALUES (99, 0)");
    world.deliver(&[points("evt-1", 99, 5)]).await;
    assert_eq!((world.database.balance(99), world.database.held().len()), (0, 0));
    let (_, output) = world.run(&["inspect", "evt-1"]);
    assert!(output.contains("settled by hand") && output.contains("paid by hand"), "{output}");
}

/// A person discards a message while a service tries it from the table: one of them wins, and the other
/// is told.
async fn a_person_and_the_service_never_both_settle_an_event(kind: Kind) {
    const EVENTS: i64 = 12;
    let world = World::new(kind);
    let bodies: Vec<String> = (0..EVENTS).map(|n| points(&format!("evt-{n}"), 99, 1)).collect();
    world.deliver(&bodies).await;
    assert_eq!(world.database.held().len() as i64, EVENTS);
    world.database.execute("INSERT INTO account VALUES (99, 0)");
    let ids: Vec<String> =
        world.json(&["held", "list", "--json"]).iter().map(|held| held["id"].to_string()).collect();
    let file = world.file();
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
    assert_eq!((world.database.balance(99), world.database.held().len()), (applied, 0));
    assert_eq!(applied + settled, EVENTS, "{retried}{discarded}");
}

async fn a_corrected_payload_is_applied_instead_of_what_came(kind: Kind) {
    let applier = format!("[payloads]\nkeep = [\"points.awarded\"]\n{POINTS_APPLIER}");
    let world = World { more: applier, ..World::new(kind) };
    let (wrong, other) = (points("evt-1", 99, 5), points("evt-1", 98, 5));
    world.deliver(&[wrong.clone(), other]).await;
    assert_eq!(world.database.held(), ["failing", "failing"]);
    let listed = world.json(&["held", "list", "--json"]);
    let id = listed[0]["id"].to_string();
    let payload = world.database.folder.path().join("payload.json");
    std::fs::write(&payload, r#"{"account_id": 2, "points": 5}"#).unwrap();
    let payload = payload.to_str().unwrap();
    let (code, output) =
        world.run(&["held", "retry", &id, "--payload", payload, "--note", "account 99 is 2"]);
    assert_eq!(code, 0, "{output}");
    assert_eq!((world.database.balance(2), world.database.held().len()), (5, 1));
    assert_eq!(world.state("evt-1"), "applied with a corrected payload");
    // The other message said something else, and is left to people.
    let (_, output) = world.run(&["held", "retry", "--all"]);
    assert!(output.contains("still held (conflict)"), "{output}");
    let conflict = world.held("conflict");
    let (code, output) =
        world.run(&["held", "discard", &conflict, "--yes", "--note", "the producer had it wrong"]);
    assert_eq!(code, 0, "{output}");
    // The claim keeps what was received, so its copies are duplicates.
    let first = if listed[0]["detail"].as_str().is_some() { wrong } else { unreachable!() };
    world.deliver(&[first]).await;
    assert_eq!((world.database.balance(2), world.database.held().len()), (5, 0));
    // Nor does the producer's own correction, if it is the same.
    world.deliver(&[points("evt-1", 2, 5)]).await;
    assert_eq!((world.database.balance(2), world.database.held().len()), (5, 0));
    // What he mends in another way is compared with what was applied.
    world.deliver(&[points("evt-1", 2, 7)]).await;
    let (_, output) = world.run(&["held", "show", &world.held("conflict")]);
    assert!(output.contains("≠ payload/points: 5 was applied, 7 came"), "{output}");
    assert!(!output.contains("account_id: 99"), "{output}");
    // Applied again is what was applied, and not what came.
    let again = ["apply-again", "evt-1", "--yes", "--note", "lost", "--payload", payload];
    std::fs::write(payload, r#"{"account_id": 99, "points": 5}"#).unwrap();
    let (code, output) = world.run(&again);
    assert!(code == 1 && output.contains("not the payload that was applied"), "{output}");
    std::fs::write(payload, r#"{"account_id": 2, "points": 5}"#).unwrap();
    assert_eq!((world.run(&again).0, world.database.balance(2)), (0, 10));
}

/// Another payload of it was applied meanwhile.
async fn a_correction_of_what_is_a_conflict_by_now_says_so(kind: Kind) {
    let (world, _) = with_one_held(kind).await;
    world.database.execute("UPDATE held_message SET reason = 'rejected', next_try = NULL");
    world.deliver(&[points("evt-1", 1, 7)]).await;
    let payload = world.database.folder.path().join("payload.json");
    std::fs::write(&payload, r#"{"account_id": 1, "points": 5}"#).unwrap();
    let id = world.held("rejected");
    for _ in 0..2 {
        let correct = ["held", "retry", &id, "--payload", payload.to_str().unwrap()];
        let (code, output) = world.run(&correct);
        assert!(code == 1 && output.contains("still held (conflict)"), "{output}");
        assert_eq!(
            (world.database.balance(1), world.database.held()),
            (7, vec!["conflict".into()])
        );
    }
}

/// Its producer had sent it again.
async fn a_correction_that_comes_too_late_leaves_nothing_held(kind: Kind) {
    let (world, _) = with_one_held(kind).await;
    world.database.execute("UPDATE held_message SET reason = 'rejected', next_try = NULL");
    world.database.execute("INSERT INTO account VALUES (99, 0)");
    world.deliver(&[points("evt-1", 99, 1) + " "]).await;
    assert_eq!((world.database.balance(99), world.database.held().len()), (1, 1));
    let payload = world.database.folder.path().join("payload.json");
    std::fs::write(&payload, r#"{"account_id": 1, "points": 5}"#).unwrap();
    let id = world.held("rejected");
    let (_, output) = world.run(&["held", "retry", &id, "--payload", payload.to_str().unwrap()]);
    assert!(output.contains("before"), "{output}");
    assert_eq!((world.database.balance(1), world.database.held().len()), (0, 0));
}

/// A procedure that commits would do so for good.
#[test]
fn what_could_not_be_taken_back_is_not_tried_on_mysql() {
    common::block_on(async {
        let mut world = World::new(Kind::Mysql);
        world.deliver(&[points("evt-1", 99, 5)]).await;
        world.database.batch(
            "CREATE PROCEDURE award(account BIGINT, points BIGINT) BEGIN
                 UPDATE account SET balance = balance + points WHERE id = 1; COMMIT;
             END;
             CREATE TABLE log (n BIGINT) ENGINE = MyISAM",
        );
        let update = "UPDATE account SET balance = balance + :points WHERE id = :account_id";
        for (statement, reason) in [
            ("CALL award(:account_id, :points)", "can commit by itself"),
            ("INSERT INTO log VALUES (:points)", "the table log cannot roll back"),
        ] {
            world.more = POINTS_APPLIER.replace(update, statement).replace("rows = 1", "");
            _ = world.run(&["check"]);
            let (code, output) = world.run(&["try", &points("evt-2", 1, 5)]);
            assert!(code == 1 && output.contains(reason), "{output}");
        }
        assert_eq!(
            (world.database.balance(1), world.database.number("SELECT count(*) FROM log")),
            (0, 0)
        );
    });
}

/// Long transactions of others are in nobody's way.
#[test]
fn what_is_unclear_is_settled_beside_a_long_transaction_on_mysql() {
    common::block_on(async {
        let world = World { more: String::new(), ..World::new(Kind::Mysql) };
        let statement = "CREATE TABLE IF NOT EXISTS monthly (id INT)";
        let service = world.service().applier("points.awarded", Meddler { statement });
        let running = service.start().await.unwrap();
        world.send(&[points("evt-1", 1, 1)]).await;
        until_settled(&world.emulator, "orders", &world.database).await;
        running.drain().await;
        let id = world.held("unclear");
        let long = |tx: &mut Tx| {
            diesel::sql_query("INSERT INTO processed_event_open VALUES (7, x'00')").execute(tx)?;
            Ok(world.run(&["held", "discard", &id, "--yes"]))
        };
        let (code, output) = world.database.store().transact_here(long).unwrap();
        assert_eq!(code, 0, "{output}");
        assert_eq!(world.state("evt-1"), "settled by hand");
    });
}

fn dated(id: &str, at: DateTime<Utc>) -> String {
    let at = at.to_rfc3339();
    points(id, 1, 1).replace("\"payload\"", &format!("\"occurred_at\":\"{at}\",\"payload\""))
}

async fn the_first_copys_time_counts(kind: Kind) {
    let world = World::new(kind);
    let first = Utc::now() - TimeDelta::days(30);
    world.deliver(&[dated("evt-1", first)]).await;
    world.deliver(&[dated("evt-1", Utc::now())]).await;
    assert_eq!((world.database.balance(1), world.database.held().len()), (1, 0));
    let (_, output) = world.run(&["inspect", "evt-1"]);
    assert!(output.contains(&first.format("%FT%T").to_string()), "{output}");
    assert!(output.contains("the first copy's"), "{output}");
}

const RETENTION: &str = r#"
        [[retention]]
        event_type = "points.awarded"
        keep = "2 days"
        event_time = "occurred_at"
        producer_retries = "0s"
        max_held = "0s"
"#;

/// Enough events of today for the horizon to believe that time has passed.
fn witnesses() -> Vec<String> {
    (0..=100).map(|n| dated(&format!("today-{n}"), Utc::now())).collect()
}

async fn an_instance_without_the_retention_obeys_it(kind: Kind) {
    let mut world = World::new(kind);
    let old_instance = world.start().await;
    let old = dated("old", Utc::now() - TimeDelta::days(5));
    world.send(std::slice::from_ref(&old)).await;
    until_empty(&world.emulator, "orders").await;
    world.more = format!("rewind = \"0s\"\nmax_unacked = \"60s\"\n{POINTS_APPLIER}{RETENTION}");
    let newer_instance = world.start().await;
    newer_instance.drain().await;
    // From now on the old one dates its claims, too, or they would never be forgotten.
    world.send(&[dated("old-2", Utc::now() - TimeDelta::days(5))]).await;
    world.send(&witnesses()).await;
    until_empty(&world.emulator, "orders").await;
    assert_eq!(world.purge().await, 1);
    let balance = world.database.balance(1);
    world.send(&[dated("old-2", Utc::now() - TimeDelta::days(5))]).await;
    until_empty(&world.emulator, "orders").await;
    assert_eq!(world.database.balance(1), balance, "the old instance refuses it as well");
    assert_eq!(world.database.held(), ["past_horizon"]);
    old_instance.drain().await;
}

async fn a_queue_keeps_its_identity_when_its_name_at_the_endpoint_changes(kind: Kind) {
    let mut world = World::new(kind);
    world.deliver(&[points("evt-1", 99, 5)]).await;
    world.database.execute("INSERT INTO account VALUES (99, 0)");
    world.more = format!("name_at_endpoint = \"orders-v2\"\n{POINTS_APPLIER}");
    let (code, output) = world.run(&["held", "retry", "--all"]);
    assert_eq!((code, world.database.balance(99)), (0, 5), "{output}");
    let running = world.start().await;
    send_all(&client(&world.emulator.endpoint()), "orders-v2", &[points("evt-2", 1, 5)]).await;
    until_empty(&world.emulator, "orders-v2").await;
    running.drain().await;
    assert_eq!(world.database.balance(1), 5);
    world.more.push_str(&format!(
        "\n[[queue]]\nname = \"orders\"\nendpoint = \"{}\"\n",
        "http://127.0.0.1:1"
    ));
    let (code, output) = world.run(&["check"]);
    assert!(code == 2 && output.contains("two queues of this name"), "{output}");
}

/// A trigger refuses one account in words that PostgreSQL uses for a missing operator.
async fn what_a_trigger_says_is_not_taken_for_the_databases_trouble(kind: Kind) {
    let world = World::new(kind);
    world.database.batch(match kind {
        Kind::Sqlite => {
            "CREATE TRIGGER refuse BEFORE UPDATE ON account WHEN new.id = 7 BEGIN
                 SELECT RAISE(ABORT, 'operator 77 does not exist'); END"
        }
        Kind::Postgres => {
            "CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                 IF new.id = 7 THEN RAISE EXCEPTION 'operator 77 does not exist'; END IF;
                 RETURN new; END $$;
             CREATE TRIGGER refuse BEFORE UPDATE ON account FOR EACH ROW EXECUTE FUNCTION refuse()"
        }
        Kind::Mysql => {
            "CREATE TRIGGER refuse BEFORE UPDATE ON account FOR EACH ROW IF new.id = 7 THEN
                 SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'operator 77 does not exist'; END IF"
        }
    });
    let bodies: Vec<String> = (1..=10).map(|n| points(&format!("evt-{n}"), n, 5)).collect();
    world.deliver(&bodies).await;
    assert_eq!(world.database.number("SELECT sum(balance) FROM account"), 45);
    assert_eq!(world.database.held().len(), 1, "its neighbours are applied");
}

/// What is committed while no standby answers can be seen by others, and a failover would lose it.
#[test]
fn a_duplicate_is_deleted_only_when_its_claim_is_as_durable_as_a_new_one() {
    common::block_on(async {
        let server = PrivateServer::start_new(Kind::Postgres);
        let mut world = World::on(Database::on(&server).with_accounts(1));
        world.emulator = emulator(&["orders:visibility_timeout=2"]);
        let running = world.start().await;
        world.send(&[points("evt-0", 1, 1)]).await;
        until_empty(&world.emulator, "orders").await;
        let standby = |names: &str| {
            world
                .database
                .batch(&format!("ALTER SYSTEM SET synchronous_standby_names = '{names}'"));
            world.database.batch("SELECT pg_reload_conf()");
        };
        standby("away");
        world.send(&[points("evt-1", 1, 1)]).await;
        let waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
        let waits = || world.database.number(waiting) > 0;
        eventually("the commit waits for the standby", waits).await;
        // The session ends, and with it the wait: the claim can be seen from now on.
        let killer = world.database.store();
        eventually("its claim can be seen", || {
            kill_one(&killer, Kind::Postgres);
            world.database.processed() == 2
        })
        .await;
        eventually("the next delivery waits, too", waits).await;
        assert_eq!(left_in(&world.emulator, "orders"), 1, "its message is not deleted");
        standby("");
        until_empty(&world.emulator, "orders").await;
        running.drain().await;
        assert_eq!(world.database.balance(1), 2);
    });
}

#[test]
fn a_database_file_that_is_replaced_is_noticed_before_anything_is_deleted() {
    common::block_on(async {
        let world = World::new(Kind::Sqlite);
        let path = world.database.folder.path().join("test.db");
        let backup = world.database.folder.path().join("backup.db");
        world.deliver(&[points("evt-0", 1, 1)]).await;
        world.database.batch(&format!("VACUUM INTO '{}'", backup.display()));
        let running = world.start().await;
        world.send(&[points("evt-1", 1, 1)]).await;
        until_empty(&world.emulator, "orders").await;
        for suffix in ["-wal", "-shm"] {
            _ = std::fs::remove_file(format!("{}{suffix}", path.display()));
        }
        std::fs::rename(&backup, &path).unwrap();
        world.send(&[points("evt-2", 1, 1)]).await;
        until_empty(&world.emulator, "orders").await;
        running.drain().await;
        assert_eq!(world.state("evt-2"), "applied", "in the file that is there now");
        assert_eq!(world.database.balance(1), 2);
    });
}

/// Nor do as many as it takes to witness a time.
async fn events_stamped_a_year_ahead_forget_nothing(kind: Kind) {
    let mut world = World::new(kind);
    let more = "rewind = \"0s\"\nmax_unacked = \"60s\"\n";
    world.more = format!("{more}{POINTS_APPLIER}{RETENTION}");
    let recent = dated("recent", Utc::now() - TimeDelta::hours(3));
    let bodies = [vec![recent.clone()], witnesses()].concat();
    world.deliver(&bodies).await;
    let next_year = Utc::now() + TimeDelta::days(365);
    let ahead = (0..=100).map(|number| dated(&format!("ahead-{number}"), next_year));
    world.deliver(&ahead.collect::<Vec<_>>()).await;
    assert_eq!(world.database.held().len(), 0, "they are applied like any other");
    world.purge().await;
    world.deliver(&[recent, dated("new", Utc::now())]).await;
    assert_eq!(world.database.balance(1), 204, "{kind:?}");
    assert_eq!(world.database.held().len(), 0);
}
