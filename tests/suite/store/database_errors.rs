//! Provokes errors on real servers and checks how each backend classifies them.

use crate::common;
use std::sync::Barrier;
use std::time::Duration;

use crate::common::{
    Database, Kind, PrivateServer, RestrictedUser, store_at, store_with, store_with_timeout,
};
use diesel::connection::SimpleConnection;
use diesel::result::Error;
use diesel::{RunQueryDsl, sql_query};
use hapax::Tx;
use hapax::internals::store::{
    ErrorClass, EventKey, TxContext, connection_limit, migrate, server_warnings,
};
use hapax::store::{DatabaseError, Store, TransactionError};

use ErrorClass::{ConnectionLost, Contended, Permanent, Transient, Unavailable};

crate::on_each_database!(
    a_deadlock_is_contention,
    a_lock_timeout_is_retryable,
    a_serialization_failure_is_contention,
    a_cancelled_statement_is_transient,
    a_statement_timeout_is_transient,
    a_killed_connection_is_replaced,
    a_full_disk_makes_the_database_unavailable,
    the_connection_limit_is_reported_until_a_connection_is_free,
    a_missing_table_or_column_is_transient,
    a_missing_privilege_is_transient,
    constraint_violations_are_classified_by_kind,
);

fn run(tx: &mut Tx, sql: &str) -> Result<(), Error> {
    sql_query(sql).execute(tx).map(drop)
}

fn transaction(
    store: &Store,
    work: impl FnOnce(&mut Tx) -> Result<(), Error>,
) -> Result<(), DatabaseError> {
    store.transact_with(store.frame(), |tx, _| work(tx)).map_err(|error| match error {
        TransactionError::Database(error) => error,
        TransactionError::Store(error) => panic!("{error}"),
    })
}

/// The error message of a transaction that is expected to get no connection.
fn connection_error(store: &Store) -> String {
    store.transact_here(|_| Ok(())).unwrap_err().to_string()
}

#[track_caller]
fn assert_class(result: Result<(), DatabaseError>, expected: ErrorClass) {
    let error = result.unwrap_err();
    assert_eq!(error.class, expected, "{error}");
}

const FIRST: &str = "UPDATE account SET balance = balance + 1 WHERE id = 1";
const SECOND: &str = "UPDATE account SET balance = balance + 1 WHERE id = 2";

/// SQLite has one writer at a time, so it cannot deadlock.
async fn a_deadlock_is_contention(kind: Kind) {
    let database = Database::new(kind).with_accounts(2);
    let store = database.store();
    let both_hold_one = Barrier::new(2);
    let cross = |first: &'static str, second: &'static str| {
        transaction(&store, |tx| {
            run(tx, first)?;
            if kind != Kind::Sqlite {
                both_hold_one.wait();
            }
            run(tx, second)
        })
    };
    let results = std::thread::scope(|scope| {
        let other = scope.spawn(|| cross(SECOND, FIRST));
        [cross(FIRST, SECOND), other.join().unwrap()]
    });
    let committed = results.iter().filter(|result| result.is_ok()).count();
    results.into_iter().filter(Result::is_err).for_each(|failed| assert_class(failed, Contended));
    assert_eq!(committed, if kind == Kind::Sqlite { 2 } else { 1 });
    assert_eq!(database.balance(1), committed as i64);
}

async fn a_lock_timeout_is_retryable(kind: Kind) {
    let database = Database::new(kind).with_accounts(1);
    let (holder, waiter) = (database.store(), database.store());
    transaction(&holder, |tx| {
        run(tx, FIRST)?;
        let waited = transaction(&waiter, |tx| {
            match kind {
                Kind::Sqlite => {}
                Kind::Postgres => run(tx, "SET LOCAL lock_timeout = '50ms'")?,
                Kind::Mysql => run(tx, "SET SESSION innodb_lock_wait_timeout = 1")?,
            }
            run(tx, FIRST)
        });
        assert_class(waited, if kind == Kind::Sqlite { Transient } else { Contended });
        Ok(())
    })
    .unwrap();
    assert_eq!(database.balance(1), 1);
}

/// Only PostgreSQL and MariaDB report serialization failures.
async fn a_serialization_failure_is_contention(kind: Kind) {
    let database = Database::new(kind).with_accounts(1);
    let (reader, writer) = (database.store(), database.store());
    let result = match kind {
        Kind::Sqlite => return,
        Kind::Mysql if !database.is_mariadb() => return,
        Kind::Postgres => transaction(&reader, |tx| {
            tx.batch_execute("COMMIT; BEGIN ISOLATION LEVEL REPEATABLE READ")?;
            run(tx, "SELECT * FROM account")?;
            transaction(&writer, |tx| run(tx, FIRST)).unwrap();
            run(tx, FIRST)
        }),
        Kind::Mysql => transaction(&reader, |tx| {
            tx.batch_execute(
                "SET SESSION innodb_snapshot_isolation = ON;
                 COMMIT;
                 SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ;
                 START TRANSACTION",
            )?;
            run(tx, "SELECT * FROM account")?;
            transaction(&writer, |tx| run(tx, FIRST)).unwrap();
            run(tx, FIRST)
        }),
    };
    assert_class(result, Contended);
    assert_eq!(database.balance(1), 1);
}

/// A statement that runs for 30 s and fails if it is interrupted.
fn slow(kind: Kind) -> &'static str {
    match kind {
        Kind::Sqlite => panic!("SQLite has no such function"),
        Kind::Postgres => "SELECT pg_sleep(30)",
        // MariaDB reports an interrupted SLEEP as an error only if the query reads a table.
        Kind::Mysql => "SELECT count(*) FROM information_schema.tables WHERE SLEEP(30) = 0",
    }
}

/// Waits for the slow statement to start, then interrupts it from another session. `how` is a
/// PostgreSQL function or a MySQL command.
fn interrupt(database: &Database, how: &str) {
    let deadline = std::time::Instant::now() + common::DEADLINE;
    let found = loop {
        assert!(std::time::Instant::now() < deadline, "the slow statement did not start");
        let running = |connection: &mut Tx| {
            common::other_sessions(connection, database.kind, slow(database.kind))
        };
        if let [id] = database.store().run_alone(running).unwrap().as_slice() {
            break *id;
        }
        std::thread::sleep(Duration::from_millis(10));
    };
    match database.kind {
        Kind::Mysql => database.execute(&format!("{how} {found}")),
        _ => database.execute(&format!("SELECT {how}({found})")),
    }
}

async fn a_cancelled_statement_is_transient(kind: Kind) {
    let how = match kind {
        Kind::Sqlite => return,
        Kind::Postgres => "pg_cancel_backend",
        Kind::Mysql => "KILL QUERY",
    };
    let database = Database::new(kind);
    let store = database.store();
    std::thread::scope(|scope| {
        let cancelled = scope.spawn(|| transaction(&store, |tx| run(tx, slow(kind))));
        interrupt(&database, how);
        assert_class(cancelled.join().unwrap(), Transient);
    });
}

/// SQLite has no statement timeout.
async fn a_statement_timeout_is_transient(kind: Kind) {
    if kind == Kind::Sqlite {
        return;
    }
    let database = Database::new(kind);
    let frame = TxContext::new(Duration::from_millis(50));
    let result = database.store().transact_with(frame, |tx, _| run(tx, slow(kind)));
    let Err(TransactionError::Database(error)) = result else { panic!("{result:?}") };
    assert_eq!(error.class, Transient, "{error}");
}

async fn a_killed_connection_is_replaced(kind: Kind) {
    let how = match kind {
        Kind::Sqlite => return,
        Kind::Postgres => "pg_terminate_backend",
        Kind::Mysql => "KILL",
    };
    let database = Database::new(kind).with_accounts(1);
    let store = store_with(&database.url, 1);
    std::thread::scope(|scope| {
        let killed = scope.spawn(|| {
            transaction(&store, |tx| {
                run(tx, FIRST)?;
                run(tx, slow(kind))
            })
        });
        interrupt(&database, how);
        assert_class(killed.join().unwrap(), ConnectionLost);
    });
    transaction(&store, |tx| run(tx, FIRST)).unwrap();
    assert_eq!(database.balance(1), 1);
}

async fn a_full_disk_makes_the_database_unavailable(kind: Kind) {
    let database = Database::new(kind);
    let store = store_with(&database.url, 1);
    let fill = match kind {
        Kind::Sqlite => {
            database.execute("CREATE TABLE t (a BLOB)");
            transaction(&store, |tx| run(tx, "PRAGMA max_page_count = 100")).unwrap();
            "INSERT INTO t VALUES (zeroblob(1000000))"
        }
        Kind::Postgres => {
            // The test cannot fill a disk, but this error has the same SQLSTATE class (53).
            let (_, name) = database.url.rsplit_once('/').unwrap();
            database.execute(&format!("ALTER DATABASE {name} SET temp_file_limit = '1MB'"));
            database.execute(&format!("ALTER DATABASE {name} SET work_mem = '64kB'"));
            database.execute("CREATE TABLE t (a BIGINT)");
            "INSERT INTO t SELECT a FROM generate_series(1, 200000) AS a ORDER BY -a"
        }
        Kind::Mysql => {
            database.batch(
                "SET SESSION max_heap_table_size = 16384;
                 CREATE TABLE t (a CHAR(250)) ENGINE = MEMORY",
            );
            "INSERT INTO t SELECT 'x' FROM information_schema.collations"
        }
    };
    assert_class(transaction(&store, |tx| run(tx, fill)), Unavailable);
}

/// Every connection would fail in the same way, so reconnecting would loop forever.
#[test]
fn a_transaction_that_cannot_begin_is_refused_on_mysql() {
    let database = Database::new(Kind::Mysql);
    database.batch(
        "SET SESSION max_heap_table_size = 16384; DROP TABLE IF EXISTS processed_event_open;
         CREATE TABLE processed_event_open (id BIGINT UNSIGNED, event_keys BINARY(250)) ENGINE = MEMORY",
    );
    let store = store_with(&database.url, 1);
    let fill = "INSERT INTO processed_event_open SELECT 1, 'x' FROM information_schema.collations";
    assert_class(transaction(&store, |tx| run(tx, fill)), Unavailable);
    let (sender, receiver) = std::sync::mpsc::channel();
    let url = database.url.clone();
    std::thread::spawn(move || {
        let mut frame = TxContext::new(Duration::from_secs(1));
        frame.claims.push(EventKey::new("consumer", "evt-1"));
        let begun = store_with(&url, 1).transact_with(frame, |_, _| Ok(()));
        sender.send(begun).unwrap();
    });
    let begun = receiver.recv_timeout(Duration::from_secs(10)).expect("retries must be bounded");
    assert!(begun.unwrap_err().to_string().contains("full"));
}

async fn the_connection_limit_is_reported_until_a_connection_is_free(kind: Kind) {
    if kind == Kind::Sqlite {
        return;
    }
    let database = Database::new(kind).with_accounts(1);
    let user = RestrictedUser::new(&database, 1);
    let connect_timeout = Duration::from_secs(1);
    let first = store_at(&user.url);
    let second = store_with_timeout(&user.url, connect_timeout);
    first
        .transact_here(|tx| {
            assert_eq!(connection_limit(tx).unwrap(), Some(1));
            let refused = connection_error(&second);
            assert!(refused.contains("connections"), "{refused}");
            assert!(!refused.contains(":p@"), "{refused}");
            Ok(())
        })
        .unwrap();
    drop(first);
    let first = store_at(&user.url);
    transaction(&first, |tx| run(tx, "SELECT 1")).unwrap();
}

async fn a_missing_table_or_column_is_transient(kind: Kind) {
    let database = Database::new(kind).with_accounts(1);
    let store = database.store();
    for sql in ["INSERT INTO nowhere VALUES (1)", "UPDATE account SET missing = 1"] {
        assert_class(transaction(&store, |tx| run(tx, sql)), Transient);
    }
}

async fn a_missing_privilege_is_transient(kind: Kind) {
    let database = Database::new(kind).with_accounts(1);
    if kind == Kind::Sqlite {
        let store = store_with(&database.url, 1);
        transaction(&store, |tx| run(tx, "PRAGMA query_only = ON")).unwrap();
        return transaction(&store, |tx| run(tx, FIRST)).expect("the connection is replaced");
    }
    let user = RestrictedUser::new(&database, 4);
    let store = store_at(&user.url);
    assert_class(transaction(&store, |tx| run(tx, FIRST)), Transient);
    drop(store);
}

async fn constraint_violations_are_classified_by_kind(kind: Kind) {
    let database = Database::new(kind).with_accounts(1);
    database.execute("CREATE TABLE c (n BIGINT NOT NULL CHECK (n > 0))");
    database.execute(
        "CREATE TABLE child (parent BIGINT NOT NULL, FOREIGN KEY (parent) REFERENCES account (id))",
    );
    let store = database.store();
    let checked = transaction(&store, |tx| run(tx, "INSERT INTO c VALUES (0)"));
    if database.is_mysql_5_7() {
        checked.expect("MySQL 5.7 ignores CHECK constraints");
    } else {
        assert_class(checked, Permanent);
    }
    for (sql, class) in [
        ("INSERT INTO account VALUES (2, NULL)", Permanent),
        // The conflicting row may be deleted later, and the parent row may be inserted.
        ("INSERT INTO account VALUES (1, 0)", Transient),
        ("INSERT INTO child VALUES (9)", Transient),
    ] {
        assert_class(transaction(&store, |tx| run(tx, sql)), class);
    }
}

#[test]
fn unsafe_postgres_settings_cause_warnings() {
    let database = Database::new(Kind::Postgres);
    let found = |store: &Store| store.transact_here(server_warnings).unwrap();
    assert_eq!(found(&database.store()), Vec::<String>::new());
    let name = database.url.rsplit_once('/').unwrap().1;
    database.execute(&format!("ALTER DATABASE {name} SET synchronous_commit = off"));
    let warning = found(&database.store()).remove(0);
    assert!(warning.starts_with("synchronous_commit is off"), "{warning}");
}

#[test]
fn unsafe_mysql_settings_cause_warnings() {
    let found = |store: &Store| store.transact_here(server_warnings).unwrap();
    let database = Database::new(Kind::Mysql).with_accounts(1);
    assert_eq!(found(&database.store()), Vec::<String>::new());
    database.execute("CREATE TABLE log (n INT) ENGINE = MyISAM");
    let warning = found(&database.store()).remove(0);
    assert!(warning.starts_with("the table log uses the MyISAM engine"), "{warning}");
    database.store().run_alone(migrate).unwrap().unwrap();
    let name = database.url.rsplit_once('/').unwrap().1;
    let user = format!("worker_{name}");
    database.batch(&format!(
        "CREATE USER {user}@'%'; GRANT SELECT, INSERT, UPDATE ON {name}.* TO {user}@'%'"
    ));
    let warning = found(&store_at(&database.url.replace("root@", &format!("{user}@")))).remove(0);
    database.batch(&format!("DROP USER {user}@'%'"));
    assert!(warning.starts_with("DELETE command denied to user"), "{warning}");
}

#[test]
fn only_harmful_mysql_server_options_cause_warnings() {
    const SETTINGS: [&str; 7] = [
        "--log-bin=binary",
        "--sync-binlog=0",
        "--server-id=1",
        "--binlog-format=STATEMENT",
        "--max-allowed-packet=1048576",
        "--transaction-isolation=SERIALIZABLE",
        "--sql-mode=",
    ];
    let server = PrivateServer::start_with(Kind::Mysql, |_| SETTINGS.map(str::to_owned).into());
    let database = Database::on(&server);
    database.batch("SET SESSION binlog_format = ROW; CREATE TABLE word (text LONGTEXT)");
    let mut reported = database.store().transact_here(server_warnings).unwrap();
    // Ignore warnings about the system tables, which are in this database.
    reported.retain(|warning| !warning.starts_with("the table "));
    assert!(reported[0].starts_with("sync_binlog is 0"), "{reported:?}");
    assert!(reported[1].starts_with("binlog_format is STATEMENT"), "{reported:?}");
    assert!(reported[2].starts_with("max_allowed_packet is 1048576"), "{reported:?}");
    assert_eq!(reported.len(), 3, "{reported:?}");
    let write = |tx: &mut _| run(tx, "INSERT INTO word VALUES ('a')");
    let refused = transaction(&database.store(), write).unwrap_err();
    assert!(refused.to_string().contains("BINLOG_FORMAT = STATEMENT"), "{refused}");

    // A batch of these events exceeds max_allowed_packet.
    database.batch("SET GLOBAL binlog_format = ROW");
    let text = "x".repeat(100_000);
    let event =
        |n| format!(r#"{{"event_id":"{n}","event_type":"word","payload":{{"text":"{text}"}}}}"#);
    let bodies: Vec<String> = (0..32).map(event).collect();
    common::block_on(async {
        let emulator = common::emulator(&["orders"]);
        let client = common::client(&emulator.endpoint());
        for body in &bodies {
            client.send_message("orders", body, 0).await.unwrap();
        }
        let applier =
            "[[applier]]\nevent_type = \"word\"\nsql = \"INSERT INTO word VALUES (:text)\"";
        let config = common::config_text(&database, &emulator.endpoint(), applier);
        let service = common::TestService::new(common::parse_config(&config));
        let running = service.start().await.unwrap();
        common::until_settled(&emulator, "orders", &database).await;
        running.drain().await;
    });
    assert_eq!(database.held(), Vec::<String>::new());
    assert_eq!(database.number("SELECT count(*) FROM word"), 32);
}

#[test]
fn a_postgres_standby_is_refused_until_it_is_promoted() {
    let server = PrivateServer::start_new(Kind::Postgres);
    let database = Database::on(&server).with_accounts(1);
    let connect_timeout = Duration::from_secs(1);
    let store = store_with_timeout(&database.url, connect_timeout);
    transaction(&store, |tx| run(tx, FIRST)).unwrap();
    server.stop();
    server.become_standby();
    server.start();
    let refused = connection_error(&store);
    assert!(refused.contains("cannot set transaction read-write mode"), "{refused}");
    server.promote();
    transaction(&store, |tx| run(tx, FIRST)).unwrap();
    assert_eq!(database.balance(1), 2);
}

#[test]
fn read_only_mysql_is_refused_and_strict_mode_is_enforced() {
    let server = PrivateServer::start_new(Kind::Mysql);
    let database = Database::on(&server).with_accounts(1);
    let connect_timeout = Duration::from_secs(1);
    let store = store_with_timeout(&database.url, connect_timeout);
    database.batch("SET GLOBAL read_only = ON");
    let refused = connection_error(&store);
    assert!(refused.contains("read-only"), "{refused}");
    database.batch("SET GLOBAL read_only = OFF; CREATE TABLE word (text CHAR(3))");
    transaction(&store, |tx| run(tx, FIRST)).unwrap();
    for mode in ["", "ANSI_QUOTES,NO_BACKSLASH_ESCAPES"] {
        database.batch(&format!("SET GLOBAL sql_mode = '{mode}'"));
        let fresh = store_at(&database.url);
        let too_long = |tx: &mut _| run(tx, r#"INSERT INTO word VALUES ("it\'s")"#);
        assert_class(transaction(&fresh, too_long), Permanent);
    }
}
