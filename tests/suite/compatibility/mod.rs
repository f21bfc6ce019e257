//! Guards the two promises in docs/upgrading.md against the data in tests/data/releases.
//!
//! These tests use the binary, SQL and the documented API, and match no message text, so that a
//! refactoring does not have to touch them. If one fails, fix the product, not the expectation.

mod configuration;
mod exposed_types;
mod fixture;
mod interfaces;
mod keys;
mod legacy;
mod migrations;
mod old_database;
mod rust_api;
