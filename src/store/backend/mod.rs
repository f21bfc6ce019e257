//! Database-specific code.
//!
//! A new database needs a diesel backend, a module here, entries in `connection.rs`, a Cargo
//! feature, a directory in `migrations` (one migration that creates the current tables is enough),
//! and support in `tests/suite/common`.

mod bound;
mod catalog;
pub mod info;
#[cfg(feature = "mysql")]
pub mod mysql;
#[cfg(feature = "postgres")]
pub mod postgres;
pub mod rows;
pub mod script;
#[cfg(feature = "sqlite")]
pub mod sqlite;
pub mod traits;
