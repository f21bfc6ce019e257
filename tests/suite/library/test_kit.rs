//! `hapax::test` detects each kind of faulty applier and explains the fault.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicI64, Ordering};

use diesel::connection::{SimpleConnection, TransactionManager};
use diesel::prelude::*;
use diesel::sql_types::Text;
use hapax::test::{Home, Verdict, on};
use hapax::{Applier, Error, Event, Service, Tx};

use crate::common::{Database, Kind, points, store_at};

crate::on_each_database!(
    delivery_returns_verdicts_and_the_tables_can_be_queried,
    a_correct_applier_passes,
    each_faulty_applier_is_detected,
    backend_specific_connections_support_upserts,
);

diesel::table! {
    account (id) {
        id -> BigInt,
        balance -> BigInt,
    }
}

#[derive(serde::Deserialize)]
struct Points {
    account_id: i64,
    points: i64,
}

fn add(tx: &mut Tx, account: i64, points: i64) -> QueryResult<usize> {
    diesel::update(account::table.find(account))
        .set(account::balance.eq(account::balance + points))
        .execute(tx)
}

fn award(tx: &mut Tx, event: &Event<Points>) -> Result<(), Error> {
    hapax::ensure!(add(tx, event.account_id, event.points)? == 1, "there is no such account");
    Ok(())
}

fn service(apply: fn(&mut Tx, &Event<Points>) -> Result<(), Error>) -> Service {
    Service::new().on("points.awarded", apply)
}

/// Accounts 1 and 2, and a table with a generated ID and a timestamp.
fn schema(kind: Kind) -> String {
    let id = match kind {
        Kind::Sqlite => "INTEGER PRIMARY KEY",
        Kind::Postgres => "BIGSERIAL PRIMARY KEY",
        Kind::Mysql => "BIGINT AUTO_INCREMENT PRIMARY KEY",
    };
    format!(
        "CREATE TABLE account (id BIGINT NOT NULL PRIMARY KEY, balance BIGINT NOT NULL);
         INSERT INTO account VALUES (1, 0), (2, 0);
         CREATE TABLE entry (id {id}, points BIGINT NOT NULL, note VARCHAR(20), at TIMESTAMP NULL)"
    )
}

fn events() -> [String; 3] {
    [points("evt-1", 1, 10), points("evt-2", 2, 1), points("evt-3", 1, 5)]
}

/// The user's database. The test kit creates its scratch databases on the same server.
fn home(kind: Kind) -> (Database, Home) {
    let database = Database::new(kind);
    let home = on(&database.url);
    (database, home)
}

async fn delivery_returns_verdicts_and_the_tables_can_be_queried(kind: Kind) {
    let (_database, home) = home(kind);
    let world = home.world(service(award), &schema(kind));
    let [first, second, third] = events();
    let all = world.deliver_together(&[&first, &second, &first, "{", &third]);
    assert_eq!(all[..3], [Verdict::Applied, Verdict::Applied, Verdict::Duplicate]);
    assert!(matches!(&all[3], Verdict::Held(_)) && all[4] == Verdict::Applied, "{all:?}");
    assert!(matches!(world.deliver(&points("evt-1", 1, 11)), Verdict::Conflict(_)));
    let refused = Verdict::Held("there is no such account".into());
    assert_eq!(world.deliver(&points("evt-4", 7, 1)), refused);
    let unknown = world.deliver(&points("evt-5", 1, 1).replace("awarded", "burnt"));
    assert!(matches!(unknown, Verdict::Held(reason) if reason.contains("points.burnt")));
    let balances = account::table.order(account::id).select(account::balance);
    assert_eq!(world.query(|db| balances.load::<i64>(db)), [15, 1]);
}

async fn a_correct_applier_passes(kind: Kind) {
    fn enter(tx: &mut Tx, event: &Event<Points>) -> Result<(), Error> {
        let insert = format!("INSERT INTO entry (points) VALUES ({})", event.points);
        diesel::sql_query(insert).execute(tx)?;
        event.emit("mail", "points.entered", &event.points)?;
        award(tx, event)
    }
    let (_database, home) = home(kind);
    let world = home.world(service(enter), &schema(kind));
    events().iter().for_each(|event| assert_eq!(world.deliver(event), Verdict::Applied));
    assert_eq!(world.sent("mail"), ["10", "1", "5"]);
    assert_eq!(home.exactly_once(|| service(enter), &schema(kind), events()), Vec::<String>::new());
    home.in_any_order(|| service(enter), &schema(kind), events());

    fn stamp(tx: &mut Tx, event: &Event<Points>) -> Result<(), Error> {
        diesel::sql_query("INSERT INTO entry (points, at) VALUES (1, CURRENT_TIMESTAMP)")
            .execute(tx)?;
        let note = format!("UPDATE entry SET note = '{}'", rand::random::<u32>());
        diesel::sql_query(note).execute(tx)?;
        award(tx, event)
    }
    let notes = home.exactly_once(|| service(stamp), &schema(kind), events());
    assert!(
        notes.iter().any(|note| note.starts_with("entry.note differs between runs")),
        "{notes:?}"
    );
}

/// The first difference, as `exactly_once` prints it.
fn report(home: &Home, kind: Kind, service: impl Fn() -> Service) -> String {
    let drill = AssertUnwindSafe(|| home.exactly_once(service, &schema(kind), events()));
    let panic = catch_unwind(drill).expect_err("the fault must be detected");
    let report = *panic.downcast::<String>().unwrap();
    println!("{report}\n");
    report
}

async fn each_faulty_applier_is_detected(kind: Kind) {
    let (database, home) = home(kind);
    let assert_reports = |service: fn() -> Service, parts: &[&str]| {
        let report = report(&home, kind, service);
        parts
            .iter()
            .for_each(|part| assert!(report.contains(part), "{report}\n\nshould say {part:?}"));
    };
    assert_reports(
        || Service::new().applier("points.awarded", StatefulApplier(AtomicI64::new(0))),
        &[
            "applied after two rollbacks",
            "table account\n  - id 1, balance 16\n",
            "keeps state between events",
        ],
    );
    assert_reports(
        || Service::new().applier("points.awarded", LossyBatchApplier),
        &["in a single batch", "- id 1, balance 15\n  + id 1, balance 10\n", "`apply_batch`"],
    );
    assert_reports(
        || {
            service(|tx, event| {
                _ = add(tx, event.account_id, event.points);
                Ok(())
            })
        },
        &["\"evt-1\" succeeded although its tables were missing", "ignores database errors"],
    );
    assert_reports(
        || {
            service(|tx, event| {
                add(tx, event.account_id, event.points)?;
                Ok(tx.batch_execute("COMMIT")?)
            })
        },
        &["\"evt-1\" is not applied", "the transaction ended before hapax could commit it"],
    );
    assert_reports(
        || {
            service(|tx, event| {
                <Tx as Connection>::TransactionManager::begin_transaction(tx)?;
                add(tx, event.account_id, event.points)?;
                Ok(())
            })
        },
        &["\"evt-1\" is not applied", "left a nested transaction open"],
    );
    // SQLite lets one connection write at a time.
    if kind != Kind::Sqlite {
        let url = database.url.clone();
        let outside = move || {
            let url = url.clone();
            Service::new().on("points.awarded", move |tx: &mut Tx, event: &Event<Points>| {
                let place = place(tx)?;
                let sql = format!("INSERT INTO {place}.entry (points) VALUES ({})", event.points);
                store_at(&url).run_alone(|other| other.batch_execute(&sql))??;
                award(tx, event)
            })
        };
        let report = report(&home, kind, outside);
        assert!(report.starts_with("\"evt-1\" left changes behind after a rollback"), "{report}");
        assert!(report.contains("+ id (new), points 10") && report.contains("outside"), "{report}");
    }
}

/// The transaction's current schema (PostgreSQL) or database (MySQL).
fn place(tx: &mut Tx) -> QueryResult<String> {
    #[derive(QueryableByName)]
    struct Row {
        #[diesel(sql_type = Text)]
        place: String,
    }
    let sql = match tx {
        Tx::Postgres(_) => "SELECT current_schema()::text AS place",
        _ => "SELECT DATABASE() AS place",
    };
    diesel::sql_query(sql).get_result::<Row>(tx).map(|row| row.place)
}

/// Deliberately faulty: keeps a running total in memory.
struct StatefulApplier(AtomicI64);

impl Applier for StatefulApplier {
    type Payload = Points;

    fn apply(&self, tx: &mut Tx, event: &Event<Points>) -> Result<(), Error> {
        let all = self.0.fetch_add(event.points, Ordering::SeqCst) + event.points;
        let account = account::table.find(event.account_id);
        diesel::update(account).set(account::balance.eq(all)).execute(tx)?;
        Ok(())
    }
}

/// Deliberately faulty: applies only one event per account in a batch.
struct LossyBatchApplier;

impl Applier for LossyBatchApplier {
    type Payload = Points;

    fn apply(&self, tx: &mut Tx, event: &Event<Points>) -> Result<(), Error> {
        award(tx, event)
    }

    fn apply_batch(&self, tx: &mut Tx, events: &[Event<Points>]) -> Result<(), Error> {
        let rows = events.iter().rev().map(|event| (event.account_id, event.points));
        for (account, points) in rows.collect::<BTreeMap<_, _>>() {
            add(tx, account, points)?;
        }
        Ok(())
    }
}

/// `Tx` supports neither upserts nor RETURNING.
async fn backend_specific_connections_support_upserts(kind: Kind) {
    macro_rules! upsert {
        ($event:ident, $conflict:expr) => {
            diesel::insert_into(account::table)
                .values((account::id.eq($event.account_id), account::balance.eq($event.points)))
                .on_conflict($conflict)
                .do_update()
                .set(account::balance.eq(account::balance + $event.points))
        };
    }
    fn postgres(tx: &mut PgConnection, event: &Event<Points>) -> Result<(), Error> {
        let upsert = upsert!(event, account::id);
        let balance: i64 = upsert.returning(account::balance).get_result(tx)?;
        hapax::ensure!(balance >= event.points, "a balance of {balance}");
        Ok(())
    }
    fn sqlite(tx: &mut SqliteConnection, event: &Event<Points>) -> Result<(), Error> {
        let upsert = upsert!(event, account::id);
        let balance: i64 = upsert.returning(account::balance).get_result(tx)?;
        hapax::ensure!(balance >= event.points, "a balance of {balance}");
        Ok(())
    }
    fn mysql(tx: &mut MysqlConnection, event: &Event<Points>) -> Result<(), Error> {
        upsert!(event, diesel::dsl::DuplicatedKeys).execute(tx)?;
        Ok(())
    }
    let service = || match kind {
        Kind::Sqlite => Service::new().on("points.awarded", sqlite),
        Kind::Postgres => Service::new().on("points.awarded", postgres),
        Kind::Mysql => Service::new().on("points.awarded", mysql),
    };
    let (_database, home) = home(kind);
    home.exactly_once(service, &schema(kind), [points("evt-1", 1, 10), points("evt-2", 9, 1)]);
}
