//! Databases behind a transaction pooler or a read/write splitting proxy.

use crate::common::{
    Database, Kind, POINTS_APPLIER, PgBouncer, PrivateServer, SERVER_CONNECTIONS, Splitter,
    TestService, block_on, client, config_text, emulator, parse_config, points, send_all,
    store_with, until_settled,
};

use std::sync::Barrier;

use diesel::prelude::*;
use hapax::Tx;

#[test]
fn two_services_share_three_connections_through_a_transaction_pooling_proxy() {
    block_on(async {
        let database = Database::new(Kind::Postgres).with_accounts(10);
        let mut url: url::Url = database.url.parse().unwrap();
        let proxy = PgBouncer::in_front_of(&url);
        url.set_port(Some(proxy.port)).unwrap();
        let emulator = emulator(&["orders"]);
        let bodies: Vec<String> =
            (0..1_000).map(|n| points(&format!("evt-{}", n / 2), 1 + n / 2 % 10, 1)).collect();
        send_all(&client(&emulator.endpoint()), "orders", &bodies).await;
        let service = || {
            let text = config_text(&database, &emulator.endpoint(), POINTS_APPLIER);
            let mut config = parse_config(&text);
            config.database.url = url.as_str().parse().unwrap();
            TestService::new(config)
        };
        let (one, other) = (service().start().await.unwrap(), service().start().await.unwrap());
        until_settled(&emulator, "orders", &database).await;
        let connections = database.number(
            "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database()
             AND pid <> pg_backend_pid()",
        );
        one.drain().await;
        other.drain().await;
        assert!((1..=SERVER_CONNECTIONS).contains(&connections), "{connections}");
        assert_eq!(database.number("SELECT sum(balance) FROM account"), 500);
        assert_eq!((database.processed(), database.held().len()), (500, 0));
    });
}

diesel::table! { account (id) { id -> BigInt, balance -> BigInt, } }

type Read = fn(&mut Tx) -> QueryResult<i64>;

/// diesel numbers prepared statements per connection, so this query and [`balance`] would get the
/// same name on their two connections.
fn id(tx: &mut Tx) -> QueryResult<i64> {
    account::table.find(7).select(account::id).first(tx)
}

fn balance(tx: &mut Tx) -> QueryResult<i64> {
    account::table.find(7).select(account::balance).first(tx)
}

/// In a shared session, a prepared statement name may refer to another client's statement.
#[test]
fn connections_that_share_sessions_run_their_own_statements() {
    let database = Database::new(Kind::Postgres).with_accounts(10);
    let mut url: url::Url = database.url.parse().unwrap();
    let proxy = PgBouncer::in_front_of(&url);
    url.set_port(Some(proxy.port)).unwrap();
    let connections = [store_with(url.as_str(), 1), store_with(url.as_str(), 1)];
    let queries: [(Read, i64); 2] = [(id, 7), (balance, 0)];
    let both_began = Barrier::new(2);
    // Run concurrently, so that each connection gets its own session.
    std::thread::scope(|scope| {
        for (store, (read, expected)) in connections.iter().zip(queries) {
            let both_began = &both_began;
            scope.spawn(move || {
                let work = |tx: &mut Tx| read(tx).inspect(|_| _ = both_began.wait());
                assert_eq!(store.transact_here(work).unwrap(), expected);
            });
        }
    });
    // Run sequentially, so that both connections get the most recently released session.
    for _ in 0..3 {
        for (store, (read, expected)) in connections.iter().zip(queries) {
            assert_eq!(store.transact_here(read).unwrap(), expected);
        }
    }
}

/// A primary and its replica, which lags by one second.
fn primary_and_replica() -> [PrivateServer; 2] {
    let start = |options: [&str; 3]| {
        PrivateServer::start_with(Kind::Mysql, |_| options.map(str::to_owned).to_vec())
    };
    let primary = start(["--log-bin=changes", "--binlog-format=ROW", "--server-id=1"]);
    let replica = start(["--read-only=ON", "--skip-slave-start", "--server-id=2"]);
    let database = Database::on(&replica);
    // MySQL 8.0.23 introduced the new keywords, and 8.4 removed the old ones.
    let (change, source, role) = if database.is_mariadb() || database.is_mysql_5_7() {
        ("MASTER", "MASTER", "SLAVE")
    } else {
        ("REPLICATION SOURCE", "SOURCE", "REPLICA")
    };
    database.batch(&format!(
        "CHANGE {change} TO {source}_HOST = '127.0.0.1', {source}_PORT = {},
             {source}_USER = 'root', {source}_DELAY = 1;
         START {role}",
        primary.port()
    ));
    [primary, replica]
}

/// A lookup on the lagging replica would miss a recent claim.
#[test]
fn read_write_splitting_is_safe_on_mysql() {
    block_on(events_are_applied_once_behind_a_splitter());
}

async fn events_are_applied_once_behind_a_splitter() {
    const EVENTS: usize = 300;
    let [primary, replica] = primary_and_replica();
    let start =
        |split_transactions| Splitter::start(primary.port(), replica.port(), split_transactions);
    let (proxy, unsafe_proxy) = (start(false), start(true));
    let database = Database::on(&primary).with_accounts(10);
    let url_through = |proxy: &Splitter| {
        database.url.replace(&format!(":{}/", primary.port()), &format!(":{}/", proxy.port))
    };
    let refusal = store_with(&url_through(&unsafe_proxy), 1).try_connection().unwrap_err().0;
    assert!(refusal.contains("a replica, which lags behind"), "{refusal}");

    let emulator = emulator(&["orders"]);
    let text = config_text(&database, &emulator.endpoint(), POINTS_APPLIER);
    let config = parse_config(&text.replace(&database.url, &url_through(&proxy)));
    let running = TestService::new(config).start().await.unwrap();
    let event = |number: usize| points(&format!("evt-{number}"), 1 + number as i64 % 10, 1);
    for _ in 0..3 {
        let bodies: Vec<String> = (0..EVENTS).map(event).collect();
        send_all(&client(&emulator.endpoint()), "orders", &bodies).await;
        until_settled(&emulator, "orders", &database).await;
    }
    running.drain().await;
    println!("{} statements went to the replica", proxy.reads());
    assert_eq!(database.number("SELECT sum(balance) FROM account"), EVENTS as i64);
    assert_eq!((database.processed(), database.held().len()), (EVENTS as i64, 0));
}
