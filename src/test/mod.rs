//! Tests appliers against a real database in `cargo test`, without a queue or a configuration file.
//!
//! ```
//! use diesel::prelude::*;
//! use hapax::test::{Verdict, exactly_once, world};
//! use hapax::{Error, Event, Service, Tx};
//!
//! # diesel::table! { account (id) { id -> BigInt, balance -> BigInt, } }
//! # #[derive(serde::Deserialize)] struct Awarded { account_id: i64, points: i64 }
//! # fn award(tx: &mut Tx, event: &Event<Awarded>) -> Result<(), Error> {
//! #     diesel::update(account::table.find(event.account_id))
//! #         .set(account::balance.eq(account::balance + event.points)).execute(tx)?;
//! #     Ok(())
//! # }
//! fn points() -> Service {
//!     Service::new().on("points.awarded", award)
//! }
//!
//! const SCHEMA: &str = "CREATE TABLE account (id BIGINT PRIMARY KEY, balance BIGINT NOT NULL);
//!                       INSERT INTO account VALUES (1, 0)";
//! const EVENT: &str = r#"{"event_id": "evt-1", "event_type": "points.awarded",
//!                         "payload": {"account_id": 1, "points": 10}}"#;
//!
//! let world = world(points(), SCHEMA);
//! assert_eq!(world.deliver(EVENT), Verdict::Applied);
//! assert_eq!(world.deliver(EVENT), Verdict::Duplicate);
//! let balance: i64 = world.query(|db| account::table.find(1).select(account::balance).first(db));
//! assert_eq!(balance, 10);
//!
//! exactly_once(points, SCHEMA, [EVENT]);
//! ```
//!
//! By default, each test uses a SQLite file in the temporary directory. Use [`on`] to test against
//! a server, where each test gets its own schema (PostgreSQL) or database (MySQL).

mod drills;
mod home;
mod isolation;
mod tables;
mod verdict;
mod world;

pub(crate) use home::drill;
pub use home::{Home, configured, exactly_once, in_any_order, on, world};
pub use verdict::Verdict;
pub use world::World;
