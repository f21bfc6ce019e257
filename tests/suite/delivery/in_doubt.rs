//! Appliers and procedures that end hapax's transaction, leaving events in doubt.

use diesel::connection::SimpleConnection;
use diesel::prelude::*;
use hapax::{Applier, Error, Event, Tx};
use serde_json::Value;

use super::fixture::Fixture;
use crate::common;
use crate::common::{Kind, POINTS_APPLIER, eventually, points, until_empty, until_settled};

crate::on_each_database!(
    an_applier_that_commits_by_itself_loses_nothing,
    an_event_stays_in_doubt_until_an_operator_resolves_it,
    not_applied_does_not_override_a_later_claim
);

/// Ends hapax's transaction with `statement`, then updates an account.
struct CommittingApplier {
    statement: &'static str,
}

impl Applier for CommittingApplier {
    type Payload = Value;

    fn apply(&self, tx: &mut Tx, event: &Event<'_, Value>) -> Result<(), Error> {
        tx.batch_execute(self.statement)?;
        let sql = "UPDATE account SET balance = balance + 1 WHERE id = 1";
        diesel::sql_query(sql).execute(tx)?;
        match event.event_id {
            "fails" => Err(Error::retry("failed after ending the transaction")),
            _ => Ok(()),
        }
    }
}

async fn an_applier_that_commits_by_itself_loses_nothing(kind: Kind) {
    let statements: &[&str] = match kind {
        Kind::Mysql => &["CREATE TABLE IF NOT EXISTS monthly (id INT)"],
        Kind::Sqlite => &["COMMIT"],
        // The client library cannot detect COMMIT AND CHAIN.
        Kind::Postgres => &["COMMIT", "COMMIT AND CHAIN", "COMMIT AND CHAIN; SELECT 1 / 0"],
    };
    for statement in statements {
        let fixture = Fixture { settings: String::new(), ..Fixture::new(kind) };
        let service = fixture.service().applier("points.awarded", CommittingApplier { statement });
        let running = service.start().await.unwrap();
        fixture.send(&[points("works", 1, 1), points("fails", 1, 1)]).await;
        until_empty(&fixture.emulator, "orders").await;
        running.drain().await;
        assert_eq!(
            fixture.database.held(),
            ["unclear", "unclear"],
            "{statement}: neither event may count as applied"
        );
    }
}

/// Rolls back hapax's transaction for one event, but reports success.
struct RollbackApplier;

impl Applier for RollbackApplier {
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

/// MySQL is excluded: its client library does not report the rollback, so later events in the batch
/// are autocommitted.
#[test]
fn a_rollback_by_one_event_does_not_affect_the_others() {
    for kind in [Kind::Sqlite, Kind::Postgres] {
        common::block_on(async {
            let fixture = Fixture { settings: String::new(), ..Fixture::new(kind) };
            let names = (0..60).map(|number| match number {
                40 => "spoils".to_owned(),
                _ => format!("evt-{number}"),
            });
            fixture.send(&names.map(|name| points(&name, 1, 1)).collect::<Vec<_>>()).await;
            let service = fixture.service().applier("points.awarded", RollbackApplier);
            let running = service.start().await.unwrap();
            until_settled(&fixture.emulator, "orders", &fixture.database).await;
            running.drain().await;
            assert_eq!(fixture.database.held(), ["unclear"], "{kind:?}");
            // The update after the ROLLBACK persists, but only once, because the event is not
            // retried.
            assert_eq!(fixture.database.balance(1), 60, "{kind:?}");
        });
    }
}

/// Consecutive failures suspend the event type, so most events are held before a second attempt.
async fn an_event_stays_in_doubt_until_an_operator_resolves_it(kind: Kind) {
    const EVENTS: usize = 21;
    let statement = match kind {
        Kind::Mysql => "CREATE TABLE IF NOT EXISTS monthly (id INT)",
        Kind::Sqlite | Kind::Postgres => "COMMIT",
    };
    let mut fixture = Fixture { settings: String::new(), ..Fixture::new(kind) };
    let service = fixture.service().applier("points.awarded", CommittingApplier { statement });
    let running = service.start().await.unwrap();
    for number in 0..EVENTS {
        fixture.send(&[points(&format!("evt-{number}"), 99, 5)]).await;
        eventually("the event is attempted", || {
            fixture.database.try_processed() > Some(number as i64)
        })
        .await;
    }
    until_settled(&fixture.emulator, "orders", &fixture.database).await;
    running.drain().await;
    assert_eq!(fixture.database.held(), vec!["unclear"; EVENTS], "no event may count as applied");
    // The operator declares the event not applied, but the retry fails on a missing account.
    fixture.settings = POINTS_APPLIER.to_owned();
    let id = fixture.json(&["held", "list", "--json"])[0]["id"].to_string();
    let (code, output) = fixture.run(&["held", "retry", &id, "--not-applied"]);
    assert!(code == 1 && output.contains("still held (unclear)"), "{output}");
    assert_eq!(fixture.database.held().len(), EVENTS);
    fixture.database.execute("INSERT INTO account VALUES (99, 0)");
    let (code, output) = fixture.run(&["held", "retry", &id, "--not-applied"]);
    assert_eq!((code, fixture.database.balance(99)), (0, 5), "{output}");
}

/// Two copies are held and a third arrives later. The bodies differ only in whitespace.
async fn not_applied_does_not_override_a_later_claim(kind: Kind) {
    let fixture = Fixture::new(kind);
    let copy = |spaces: usize| points("evt-1", 99, 5) + &" ".repeat(spaces);
    fixture.deliver(&[copy(0), copy(1)]).await;
    assert_eq!(fixture.database.held().len(), 2);
    fixture.database.execute("UPDATE held_message SET reason = 'unclear', next_try = NULL");
    fixture.database.execute("INSERT INTO account VALUES (99, 0)");
    fixture.deliver(&[copy(2)]).await;
    assert_eq!(fixture.database.balance(99), 5);
    let (code, output) = fixture.run(&["apply-again", "evt-1", "--yes", "--note", "none was paid"]);
    assert!(code == 1 && output.contains("the event is in doubt"), "{output}");
    let (code, output) = fixture.run(&["held", "retry", "--all", "--not-applied"]);
    assert!(code == 1 && output.contains("claimed since it was held"), "{output}");
    assert_eq!(fixture.database.balance(99), 5, "--not-applied must not override the later claim");
    let (code, output) = fixture.run(&["held", "retry", "--all", "--not-applied"]);
    assert!(code == 1 && fixture.database.balance(99) == 5, "a repeat must also fail: {output}");
    let ids =
        fixture.json(&["held", "list", "--json"]).into_iter().map(|held| held["id"].to_string());
    for id in ids {
        fixture.run(&["held", "discard", &id, "--yes"]);
    }
    assert_eq!((fixture.database.held().len(), fixture.database.balance(99)), (0, 5));
}

/// A procedure that rolls back and commits would repeat its effect on every retry.
#[test]
fn an_event_that_ended_its_transaction_is_not_retried_on_mysql() {
    for end in ["", "SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'it is settled';"] {
        common::block_on(assert_procedure_is_not_retried(end));
    }
}

async fn assert_procedure_is_not_retried(end: &str) {
    let fixture = Fixture::with_procedure(&format!(
            "BEGIN
                 ROLLBACK; UPDATE account SET balance = balance - 5 WHERE id = account; COMMIT; {end}
             END",
        ));
    fixture.deliver(&[points("evt-1", 1, 1)]).await;
    // Send a duplicate and a conflicting payload.
    fixture.deliver(&[points("evt-1", 1, 1) + " ", points("evt-1", 2, 1)]).await;
    assert_eq!((fixture.database.balance(1), fixture.database.balance(2)), (-5, 0));
    let waiting = "SELECT count(*) FROM held_message WHERE next_try IS NOT NULL";
    assert_eq!((fixture.database.held().len(), fixture.database.number(waiting)), (2, 0));

    // The same applies to an event that an operator retries while its type is paused.
    fixture.run(&["pause", "--type", "points.awarded"]);
    fixture.deliver(&[points("evt-3", 3, 1)]).await;
    let id = fixture.held("paused");
    assert_eq!(fixture.run(&["held", "retry", &id]).0, 1);
    fixture.run(&["resume", "--type", "points.awarded"]);
    fixture.deliver(&[points("evt-4", 4, 1)]).await;
    assert_eq!((fixture.database.balance(3), fixture.database.number(waiting)), (-5, 0));
}

/// hapax must identify which event in a batch ended the transaction.
#[test]
fn events_that_end_their_transaction_take_effect_once_each_on_mysql() {
    common::block_on(async {
        let fixture = Fixture::with_procedure(
            "BEGIN
                 ROLLBACK; UPDATE account SET balance = balance + points WHERE id = account; COMMIT;
             END",
        );
        let bodies: Vec<String> =
            (0..40).map(|n| points(&format!("evt-{n}"), 1 + n % 9, 1)).collect();
        fixture.deliver(&bodies).await;
        assert_eq!(fixture.database.held(), vec!["unclear"; 40]);
        assert_eq!(fixture.database.number("SELECT sum(balance) FROM account"), 40);
    });
}

#[test]
fn a_procedure_that_commits_loses_nothing_on_mysql() {
    common::block_on(async {
        let fixture = Fixture::with_procedure(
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
        fixture.deliver(&bodies).await;
        assert_eq!(fixture.database.held(), vec!["unclear"; 10], "every event must be held");
        assert_eq!(fixture.database.balance(7), 0);
        let list = fixture.json(&["held", "list", "--json"]);
        let refused = list.iter().find(|held| held["event_id"] == "evt-7").unwrap();
        let refused = refused["id"].to_string();
        assert_eq!(fixture.state("evt-7"), "unclear");
        let (code, output) = fixture.run(&["held", "retry", &refused]);
        assert!(code == 1 && output.contains("unclear"), "{output}");
        // The operator fixes the procedure and has verified that account 7 was not credited.
        fixture.database.batch(
            "DROP PROCEDURE award;
             CREATE PROCEDURE award(account BIGINT, points BIGINT)
                 UPDATE account SET balance = balance + points WHERE id = account",
        );
        let (code, output) = fixture.run(&["held", "retry", &refused, "--not-applied"]);
        assert_eq!((code, fixture.database.balance(7)), (0, 5), "{output}");
        assert_eq!(fixture.state("evt-7"), "applied");
        assert_eq!(fixture.database.held().len(), 9);
    });
}

/// A committing procedure or a MyISAM table would make the dry run's changes permanent.
#[test]
fn a_dry_run_refuses_statements_that_cannot_roll_back_on_mysql() {
    common::block_on(async {
        let mut fixture = Fixture::new(Kind::Mysql);
        fixture.deliver(&[points("evt-1", 99, 5)]).await;
        fixture.database.batch(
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
            fixture.settings = POINTS_APPLIER.replace(update, statement).replace("rows = 1", "");
            _ = fixture.run(&["check"]);
            let (code, output) = fixture.run(&["try", &points("evt-2", 1, 5)]);
            assert!(code == 1 && output.contains(reason), "{output}");
        }
        assert_eq!(
            (fixture.database.balance(1), fixture.database.number("SELECT count(*) FROM log")),
            (0, 0)
        );
    });
}

#[test]
fn a_long_transaction_does_not_block_discarding_an_in_doubt_event_on_mysql() {
    common::block_on(async {
        let fixture = Fixture { settings: String::new(), ..Fixture::new(Kind::Mysql) };
        let statement = "CREATE TABLE IF NOT EXISTS monthly (id INT)";
        let service = fixture.service().applier("points.awarded", CommittingApplier { statement });
        let running = service.start().await.unwrap();
        fixture.send(&[points("evt-1", 1, 1)]).await;
        until_settled(&fixture.emulator, "orders", &fixture.database).await;
        running.drain().await;
        let id = fixture.held("unclear");
        let long = |tx: &mut Tx| {
            diesel::sql_query("INSERT INTO processed_event_open VALUES (7, x'00')").execute(tx)?;
            Ok(fixture.run(&["held", "discard", &id, "--yes"]))
        };
        let (code, output) = fixture.database.store().transact_here(long).unwrap();
        assert_eq!(code, 0, "{output}");
        assert_eq!(fixture.state("evt-1"), "settled by hand");
    });
}
