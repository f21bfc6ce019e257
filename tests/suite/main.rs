//! Integration tests with real databases, the emulator and hapax processes.
//! `tests/run` starts the database servers.

mod common;

mod admin;
mod appliers;
mod cli;
mod cmq;
mod compatibility;
mod delivery;
mod documentation;
mod faults;
mod library;
mod messages;
mod model;
mod new;
mod outbox;
mod store;
