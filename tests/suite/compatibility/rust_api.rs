//! A program that uses every function and trait in the release's docs/api.txt.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{Debug, Display};
use std::path::Path;
use std::process::ExitCode;
use std::sync::{Arc, Mutex};

use chrono::{DateTime, Utc};
use diesel::prelude::*;
use diesel_migrations::{EmbeddedMigrations, embed_migrations};
use hapax::test::{Home, Verdict, World};
use hapax::{
    Applier, Config, ConfigError, Error, Event, Observation, Observer, RunningService, Service,
    ServiceError, Tx,
};

use crate::common::{self, Database, Kind, points};

const MIGRATIONS: EmbeddedMigrations = embed_migrations!("tests/data/migrations");
const SCHEMA: &str = "CREATE TABLE account (id BIGINT PRIMARY KEY, balance BIGINT NOT NULL);
                      INSERT INTO account VALUES (1, 0);";

diesel::table! {
    account (id) {
        id -> BigInt,
        balance -> BigInt,
    }
}

#[derive(serde::Deserialize)]
struct Awarded {
    account_id: i64,
    points: i64,
}

fn award(tx: &mut Tx, event: &Event<Awarded>) -> Result<(), Error> {
    hapax::ensure!(event.points >= 0, "{} is negative", event.points);
    if event.payload.points == 0 {
        return Err(Error::reject("no points"));
    }
    let changed = diesel::update(account::table.find(event.account_id))
        .set(account::balance.eq(account::balance + event.points))
        .execute(tx)?;
    if changed == 0 {
        return Err(Error::retry("no such account"));
    }
    event.emit("news", "points.changed", &event.points)?;
    event.emit_in_order(event.account_id, "news", "account.changed", &event.event_id)
}

/// Implements only the required items.
struct Minimal;

impl Applier for Minimal {
    type Payload = Awarded;

    fn apply(&self, tx: &mut Tx, event: &Event<'_, Awarded>) -> Result<(), Error> {
        award(tx, event)
    }
}

/// Overrides every provided method.
struct Batched;

impl Applier<Tx> for Batched {
    type Payload = Awarded;

    fn apply(&self, tx: &mut Tx, event: &Event<'_, Awarded>) -> Result<(), Error> {
        award(tx, event)
    }

    fn apply_batch(&self, tx: &mut Tx, events: &[Event<'_, Awarded>]) -> Result<(), Error> {
        events.iter().try_for_each(|event| award(tx, event))
    }

    fn row(&self, payload: &Awarded) -> String {
        payload.account_id.to_string()
    }
}

fn service() -> Service {
    Service::new().migrations(MIGRATIONS).on("points.awarded", award)
}

macro_rules! implements {
    ($type:ty: $($bounds:tt)+) => {
        const _: () = {
            const fn check<T: $($bounds)+>() {}
            check::<$type>();
        };
    };
}

implements!(Config: Clone + Debug + Send + Sync);
implements!(ConfigError: Clone + Eq + std::error::Error + Send + Sync);
implements!(Error: Debug + Display + From<std::io::Error>);
implements!(Event<'static, i64>: Copy + Debug + std::ops::Deref<Target = i64>);
implements!(Observation<'static>: Clone + Debug + Eq + Send + Sync);
implements!(RunningService: Clone + Send + Sync);
implements!(Service: Clone + Default + Send + Sync);
implements!(ServiceError: Clone + std::error::Error + From<ConfigError> + Send + Sync);
implements!(Verdict: Clone + Debug + Display + Eq);
implements!(Tx: hapax::Connection + diesel::Connection);
implements!(SqliteConnection: hapax::Connection);
implements!(PgConnection: hapax::Connection);
#[cfg(feature = "mysql")]
implements!(MysqlConnection: hapax::Connection);

const _: fn(Service) -> ExitCode = hapax::main;
const _: fn(Service, Config) -> Result<(), ServiceError> = Service::run;
const _: fn(&RunningService) = RunningService::blocking_drain;
const _: fn(&Path, String) -> ConfigError = ConfigError::of_file;
const _: fn(Config) -> ConfigError = |config| ConfigError::new(config.places, config.notes);
const _: fn(&Config) = |config| drop([config.store(), config.store_with(1_u32)]);
const _: fn(Event<()>) = |event| {
    let _: [&str; 4] = [event.event_id, event.event_type, event.queue, event.message_id];
    let _: Option<DateTime<Utc>> = event.occurred_at;
};

fn assert_verdicts(world: &World) {
    assert_eq!(world.deliver(&points("a", 1, 5)), Verdict::Applied);
    assert_eq!(world.sent("news"), ["5", "\"a\""]);
    let verdicts = world.deliver_together(&[&points("a", 1, 5), &points("b", 1, 2)]);
    assert_eq!(verdicts, [Verdict::Duplicate, Verdict::Applied]);
    assert!(matches!(world.deliver(&points("a", 1, 6)), Verdict::Conflict(_)));
    assert!(matches!(world.deliver(&points("c", 1, -1)), Verdict::Held(_)));
    assert!(matches!(world.deliver(&points("d", 1, 0)), Verdict::Held(_)));
    assert!(matches!(world.deliver(&points("e", 2, 1)), Verdict::Retried(_)));
    assert_eq!(world.query(|tx| account::table.select(account::balance).first::<i64>(tx)), 7);
}

#[test]
fn the_test_kit_runs_functions_and_appliers() {
    let events = [points("a", 1, 5), points("b", 1, 2)];
    assert_verdicts(&hapax::test::world(service(), SCHEMA));
    let _: Vec<String> = hapax::test::exactly_once(service, SCHEMA, &events);
    hapax::test::in_any_order(service, SCHEMA, &events);

    let database = Database::new(Kind::Sqlite);
    let home: Home = hapax::test::on(&database.url);
    assert_verdicts(&home.world(Service::new().applier("points.awarded", Minimal), SCHEMA));
    let batched = || Service::default().applier("points.awarded", Batched);
    let _: Vec<String> = home.exactly_once(batched, SCHEMA, &events);
    home.in_any_order(batched, SCHEMA, &events);
}

#[test]
fn an_embedded_service_applies_events_and_emits_with_fixed_keys() {
    common::block_on(async {
        let database = Database::new(Kind::Sqlite).with_accounts(1);
        let emulator = common::emulator(&["orders", "news"]);
        let endpoint = emulator.endpoint();
        let extra = format!(
            "[admin]\nlisten = '127.0.0.1:0'\n\
             [[target]]\nname = 'news'\nqueue = 'news'\nendpoint = '{endpoint}'"
        );
        let file = database.folder.path().join("hapax.toml");
        std::fs::write(&file, common::config_text(&database, &endpoint, &extra)).unwrap();
        let config = Config { consumer: "test".to_owned(), ..Config::load(file).unwrap() };
        assert!(matches!(Service::new().start(config.clone()), Err(ServiceError::NoApplier)));

        let keys = Arc::new(Mutex::new(BTreeSet::new()));
        let sent = keys.clone();
        let observer: Observer = Arc::new(move |observation| {
            if let Observation::Sent { key, .. } = observation {
                sent.lock().unwrap().insert(format!("{:032x}", u128::from_be_bytes(**key)));
            }
        });
        let running: RunningService = service().observe(observer).start(config).unwrap();
        running.ready().await.unwrap();
        assert!(running.admin_address().unwrap().ip().is_loopback());
        common::send_all(&common::client(&endpoint), "orders", &[points("evt-1", 1, 5)]).await;
        common::eventually("both messages are sent", || keys.lock().unwrap().len() == 2).await;
        let _: BTreeMap<String, String> = running.troubles().await;
        running.drain().await;
        running.ended().await.unwrap();

        assert_eq!(database.balance(1), 5);
        // Emit 0, rows 0 and 1, by the formula in tests/data/releases/bf3cea0/README.md.
        let expected = ["d9fea0e8157bda896cefbb1b7b93acba", "75bdff31a6248a845049aae31b715e7d"];
        assert_eq!(*keys.lock().unwrap(), expected.map(String::from).into());
    });
}
