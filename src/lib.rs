//! *hapax* (Greek: once) takes business events from TDMQ for CMQ queues into a SQL database, each of
//! them once, however often it is delivered.
//!
//! A service of your own is a function for each event type:
//!
//! ```no_run
//! use diesel::prelude::*;
//! use hapax::{Error, Event, Service, Tx};
//!
//! diesel::table! {
//!     orders (id) {
//!         id -> BigInt,
//!         refunded -> Bool,
//!     }
//! }
//!
//! #[derive(serde::Deserialize)]
//! struct Refunded {
//!     order_id: i64,
//! }
//!
//! fn refund(tx: &mut Tx, event: &Event<Refunded>) -> Result<(), Error> {
//!     let changed = diesel::update(orders::table.find(event.order_id))
//!         .set(orders::refunded.eq(true))
//!         .execute(tx)?;
//!     hapax::ensure!(changed == 1, "there is no order {}", event.order_id);
//!     Ok(())
//! }
//!
//! fn main() -> std::process::ExitCode {
//!     hapax::main(Service::new().on("order.refunded", refund))
//! }
//! ```
//!
//! The program needs `diesel = { version = "2.4", default-features = false }`: another version of it has other types.
//! `hapax new NAME` writes such a program.
//!
//! It does all that the `hapax` binary does (`run`, `check`, `held retry` …), with these functions besides
//! what its configuration declares. [`test`](mod@test) has what its tests need, and [`Service::start`] runs within a program of
//! another kind.
//!
//! All else that is public is for hapax's own tests, and may change at any time.

#![warn(missing_docs)]

#[doc(hidden)]
pub mod actors;
mod admin;
#[doc(hidden)]
pub mod applier;
#[cfg(feature = "cli")]
mod cli;
#[doc(hidden)]
pub mod cmq;
#[doc(hidden)]
pub mod config;
#[cfg(feature = "emulator")]
#[doc(hidden)]
pub mod emulator;
#[doc(hidden)]
pub mod event;
#[doc(hidden)]
pub mod executor;
mod input;
mod ops;
#[doc(hidden)]
pub mod outbox;
mod outcome;
#[doc(hidden)]
pub mod scheduler;
mod service;
#[doc(hidden)]
pub mod sql;
#[doc(hidden)]
pub mod store;
mod support;
mod telemetry;
pub mod test;

pub use applier::{Applier, Error, Event, Tx};
#[cfg(feature = "cli")]
pub use cli::main;
pub use config::{Config, ConfigError};
pub use service::{RunningService, Service, ServiceError};
pub use store::Connection;
pub use telemetry::{Observation, Observer};
// Earlier releases exported these.
#[doc(hidden)]
pub use {diesel, store::DbConnection};
