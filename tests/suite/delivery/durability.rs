//! No event is lost to a misleading error, a failover or a restored database.

use hapax::Tx;
use hapax::internals::store::{delete_held, lock_held};

use super::fixture::{Fixture, with_one_held};
use crate::common;
use crate::common::{
    Database, Kind, PrivateServer, emulator, eventually, kill_random_session, left_in, points,
    until_empty,
};

crate::on_each_database!(
    a_reused_row_id_does_not_release_another_message,
    a_trigger_error_is_not_mistaken_for_a_database_failure
);

/// MariaDB follows the error with a note that gives the line in the procedure.
#[test]
fn a_procedure_error_is_classified_by_its_own_code_on_mysql() {
    common::block_on(async {
        let fixture = Fixture::with_procedure(
            "UPDATE account SET balance = balance + points WHERE id = account",
        );
        // 5.7 ignores CHECK, so there the column's range rejects the value.
        fixture.database.execute(if fixture.database.is_mysql_5_7() {
            "ALTER TABLE account MODIFY balance TINYINT NOT NULL"
        } else {
            "ALTER TABLE account ADD CHECK (balance < 100)"
        });
        fixture.deliver(&[points("evt-1", 1, 1_000), points("evt-2", 1, 1)]).await;
        assert_eq!(
            (fixture.database.held(), fixture.database.balance(1)),
            (vec!["rejected".into()], 1)
        );
    });
}

/// After a database restore, a row ID that the service has in memory may refer to another message.
async fn a_reused_row_id_does_not_release_another_message(kind: Kind) {
    let (fixture, found) = with_one_held(kind).await;
    let store = fixture.database.store();
    fixture.database.execute("UPDATE held_message SET message_id = 'another'");
    let release = |tx: &mut Tx| {
        let locked = lock_held(tx, &[&found])?;
        delete_held(tx, "points-service", &[&found], &locked)
    };
    store.transact_here(release).unwrap();
    assert_eq!(fixture.database.held().len(), 1);
}

/// The trigger's message imitates PostgreSQL's error for a missing SQL operator.
async fn a_trigger_error_is_not_mistaken_for_a_database_failure(kind: Kind) {
    let fixture = Fixture::new(kind);
    fixture.database.batch(match kind {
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
    fixture.deliver(&bodies).await;
    assert_eq!(fixture.database.number("SELECT sum(balance) FROM account"), 45);
    assert_eq!(fixture.database.held().len(), 1, "only the failing event is held");
}

/// A commit that the standby has not confirmed can become visible, yet be lost in a failover.
#[test]
fn a_duplicate_is_deleted_only_when_its_claim_is_as_durable_as_a_new_one() {
    common::block_on(async {
        let server = PrivateServer::start_new(Kind::Postgres);
        let mut fixture = Fixture::on(Database::on(&server).with_accounts(1));
        fixture.emulator = emulator(&["orders:visibility_timeout=2"]);
        let running = fixture.start().await;
        fixture.send(&[points("evt-0", 1, 1)]).await;
        until_empty(&fixture.emulator, "orders").await;
        let standby = |names: &str| {
            fixture
                .database
                .batch(&format!("ALTER SYSTEM SET synchronous_standby_names = '{names}'"));
            fixture.database.batch("SELECT pg_reload_conf()");
        };
        standby("away");
        fixture.send(&[points("evt-1", 1, 1)]).await;
        let waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
        let waits = || fixture.database.number(waiting) > 0;
        eventually("the commit waits for the standby", waits).await;
        // Killing the session ends the wait and makes the unreplicated claim visible.
        let killer = fixture.database.store();
        eventually("the claim is visible", || {
            kill_random_session(&killer, Kind::Postgres);
            fixture.database.processed() == 2
        })
        .await;
        eventually("the next delivery waits, too", waits).await;
        assert_eq!(left_in(&fixture.emulator, "orders"), 1, "the message must stay in the queue");
        standby("");
        until_empty(&fixture.emulator, "orders").await;
        running.drain().await;
        assert_eq!(fixture.database.balance(1), 2);
    });
}

#[test]
fn a_replaced_database_file_is_detected_before_messages_are_deleted() {
    common::block_on(async {
        let fixture = Fixture::new(Kind::Sqlite);
        let path = fixture.database.folder.path().join("test.db");
        let backup = fixture.database.folder.path().join("backup.db");
        fixture.deliver(&[points("evt-0", 1, 1)]).await;
        fixture.database.batch(&format!("VACUUM INTO '{}'", backup.display()));
        let running = fixture.start().await;
        fixture.send(&[points("evt-1", 1, 1)]).await;
        until_empty(&fixture.emulator, "orders").await;
        for suffix in ["-wal", "-shm"] {
            _ = std::fs::remove_file(format!("{}{suffix}", path.display()));
        }
        std::fs::rename(&backup, &path).unwrap();
        fixture.send(&[points("evt-2", 1, 1)]).await;
        until_empty(&fixture.emulator, "orders").await;
        running.drain().await;
        assert_eq!(fixture.state("evt-2"), "applied", "the claim must be in the new file");
        assert_eq!(fixture.database.balance(1), 2);
    });
}
