//! All tests that need more than one module of hapax: real databases, the emulator, processes.
//! `tests/run` starts the servers they need; the file `common/mod.rs` has what they share.

mod common;

mod admin;
mod alerts;
mod carry_over;
mod cli;
mod compatibility;
mod connections;
mod contention;
mod credentials;
mod database_errors;
mod declared;
mod documentation;
mod drill;
mod embedding;
mod emulator;
mod encryption;
mod envelope;
mod event_files;
mod examples;
mod fuzzing;
mod galera;
mod held;
mod init;
mod model;
mod network;
mod new;
mod once;
mod outage;
mod outbox;
mod outbox_model;
mod page;
mod pipeline;
mod proxy;
mod rescue;
mod retention;
mod sdk;
mod store;
mod storm;
mod supervision;
mod test_kit;
mod time_formats;
mod time_zones;
mod traces;
