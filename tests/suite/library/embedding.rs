//! The service embedded in other programs.

use std::net::TcpStream;
use std::time::{Duration, Instant};

use diesel::prelude::*;
use diesel_migrations::{EmbeddedMigrations, embed_migrations};
use hapax::config::Config;
use hapax::{Error, Event, Service, ServiceError};
use tokio::net::TcpListener;
use tokio::sync::oneshot;

use super::examples::within_axum::serve;
use crate::common::{
    DEADLINE, Database, Kind, POINTS_APPLIER, block_on, client, config_text, emulator, eventually,
    parse_config, points, send_all,
};

crate::on_each_database!(user_migrations_have_a_separate_history);

fn config(database: &Database, endpoint: &str, more: &str) -> Config {
    parse_config(&config_text(database, endpoint, more))
}

#[test]
fn a_web_service_on_plain_tokio_applies_events() {
    block_on(async {
        let database = Database::new(Kind::Sqlite).with_accounts(1);
        let emulator = emulator(&["orders"]);
        let config = config(&database, &emulator.endpoint(), "");
        let (stop, stopped) = oneshot::channel();
        let (address_tx, address) = oneshot::channel();
        let program = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.unwrap().block_on(async {
                let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
                address_tx.send(listener.local_addr().unwrap()).unwrap();
                serve(config, listener, async { drop(stopped.await) }).await.unwrap();
            });
        });
        let url = format!("http://{}/readyz", address.await.unwrap());
        let start = Instant::now();
        while reqwest::get(&url).await.unwrap().status() != 200 {
            assert!(start.elapsed() < DEADLINE, "the service never became ready");
        }
        send_all(&client(&emulator.endpoint()), "orders", &[points("evt-1", 1, 5)]).await;
        eventually("the event is applied", || database.balance(1) == 5).await;
        stop.send(()).unwrap();
        tokio::task::spawn_blocking(|| program.join().unwrap()).await.unwrap();
    });
}

#[test]
fn two_services_run_concurrently_without_a_caller_runtime() {
    block_on(async {
        let emulator = emulator(&["orders", "refunds"]);
        let [one, other] = [(); 2].map(|()| Database::new(Kind::Sqlite).with_accounts(1));
        let first = config(&one, &emulator.endpoint(), POINTS_APPLIER);
        let mut second = config(&other, &emulator.endpoint(), POINTS_APPLIER);
        second.queues[0].name = "refunds".to_owned();
        let (stop, stopped) = std::sync::mpsc::channel::<()>();
        let program = std::thread::spawn(move || {
            let services = [first, second].map(|config| Service::new().start(config).unwrap());
            _ = stopped.recv();
            services.iter().for_each(hapax::RunningService::blocking_drain);
        });
        let client = client(&emulator.endpoint());
        send_all(&client, "orders", &[points("evt-1", 1, 5)]).await;
        send_all(&client, "refunds", &[points("evt-1", 1, -5)]).await;
        eventually("both events are applied", || (one.balance(1), other.balance(1)) == (5, -5))
            .await;
        drop(stop);
        tokio::task::spawn_blocking(|| program.join().unwrap()).await.unwrap();
    });
}

#[test]
fn a_service_reports_health_issues_and_stops_on_drop() {
    block_on(async {
        let emulator = emulator(&["orders"]);
        let mut database = Database::new(Kind::Sqlite).with_accounts(1);
        let admin = format!("{POINTS_APPLIER}\n[admin]\nlisten = \"127.0.0.1:0\"");
        let running =
            Service::new().start(config(&database, &emulator.endpoint(), &admin)).unwrap();
        running.ready().await.unwrap();
        let address = running.admin_address().unwrap();
        assert!(TcpStream::connect(address).is_ok());
        drop(running);
        eventually("the service stops", || TcpStream::connect(address).is_err()).await;

        database.url = "postgres://nobody@127.0.0.1:1/none".to_owned();
        let running = Service::new().start(config(&database, &emulator.endpoint(), POINTS_APPLIER));
        let running = running.unwrap();
        let start = Instant::now();
        while !running.troubles().await.contains_key("database") {
            assert!(start.elapsed() < DEADLINE, "{:?}", running.troubles().await);
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        running.drain().await;
        assert_eq!(running.troubles().await["service"], "the service has stopped");
    });
}

#[test]
fn an_applier_for_another_backend_fails_startup() {
    #[derive(serde::Deserialize)]
    struct Nothing {}

    fn apply(tx: &mut PgConnection, _: &Event<Nothing>) -> Result<(), Error> {
        diesel::sql_query("SELECT 1").execute(tx)?;
        Ok(())
    }

    let database = Database::new(Kind::Sqlite);
    let service = Service::new().on("report.requested", apply);
    let error = service.start(config(&database, "http://127.0.0.1:1", "")).err().unwrap();
    assert!(matches!(error, ServiceError::OtherDatabase { .. }), "{error}");
    let text = error.to_string();
    assert!(text.contains("postgres") && text.contains("sqlite:"), "{text}");
}

const MIGRATIONS: EmbeddedMigrations = embed_migrations!("tests/data/migrations");

const REBUILD: EmbeddedMigrations = embed_migrations!("tests/data/sqlite");
const ORPHANS: EmbeddedMigrations = embed_migrations!("tests/data/orphans");

/// Rebuilding a table must not cascade deletes, and a migration that orphans rows must fail.
#[test]
fn sqlite_migrations_preserve_referencing_rows() {
    crate::common::block_on(async {
        let database = Database::new(Kind::Sqlite).with_accounts(1);
        let start = async |migrations| {
            let config = config(&database, "http://127.0.0.1:1", POINTS_APPLIER);
            let running = Service::new().migrations(migrations).start(config).unwrap();
            let started = running.ready().await.map_err(|error| error.to_string());
            running.drain().await;
            started
        };
        start(REBUILD).await.unwrap();
        assert_eq!(database.number("SELECT count(*) FROM booking"), 1);
        let error = start(ORPHANS).await.unwrap_err();
        assert!(error.contains("rows that violate a foreign key"), "{error}");
        assert_eq!(
            database.number("SELECT count(*) FROM customer"),
            1,
            "the migration must roll back"
        );
    });
}

async fn user_migrations_have_a_separate_history(kind: Kind) {
    let database = Database::new(kind).with_accounts(1);
    let emulator = emulator(&["orders"]);
    for _ in 0..2 {
        let config = config(&database, &emulator.endpoint(), POINTS_APPLIER);
        let running = Service::new().migrations(MIGRATIONS).start(config).unwrap();
        running.ready().await.unwrap();
        running.drain().await;
    }
    let versions = |table: &str| database.texts(&format!("SELECT version AS value FROM {table}"));
    assert_eq!(versions("__diesel_schema_migrations"), ["20261201000001"]);
    assert!(versions("hapax_migration").contains(&"20261201000001".to_owned()));
    assert_eq!(database.number("SELECT count(*) FROM entry"), 0);
}
