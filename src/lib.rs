//! hapax (Greek for "once") applies business events from TDMQ for CMQ to a SQL database exactly
//! once, however often the queue delivers them.
//!
//! To write appliers in Rust, register one function for each event type:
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
//! Depend on `diesel = { version = "2.4", default-features = false }`, because the types of other
//! versions are incompatible. `hapax new NAME` generates such a project.
//!
//! The program has all commands of the `hapax` binary, and runs these functions alongside the
//! appliers in its configuration. Use the [`test`](mod@test) module to test the functions, and
//! [`Service::start`] to embed hapax in another application.

#![cfg_attr(not(feature = "internals"), warn(missing_docs))]
// Many internal items are used only by the CLI. Builds with the CLI report unused code.
#![cfg_attr(not(feature = "cli"), allow(dead_code, unused_imports))]

mod actors;
mod admin;
#[cfg(feature = "cli")]
mod cli;
mod executor;
#[cfg(feature = "cli")]
mod input;
mod ops;
mod outcome;
mod scheduler;
mod service;
mod sql;
mod support;
mod telemetry;
pub mod test;

// These modules export only the types that the documented API exposes, under their released paths.
#[doc(hidden)]
pub mod applier;
#[doc(hidden)]
pub mod cmq;
#[doc(hidden)]
pub mod config;
#[doc(hidden)]
pub mod event;
#[doc(hidden)]
pub mod outbox;
#[doc(hidden)]
pub mod store;

#[cfg(feature = "emulator")]
#[doc(hidden)]
pub mod emulator;
#[cfg(feature = "internals")]
#[doc(hidden)]
pub mod internals;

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
