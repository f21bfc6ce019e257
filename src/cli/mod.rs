//! The command line, with one module per subcommand.

// Declared first, so that the other modules can use its macros.
#[macro_use]
mod output;

mod apply_again;
mod args;
mod check;
mod command;
mod context;
mod database;
mod demo;
mod dev;
mod drill;
mod emulator;
mod event_file;
mod explain;
mod failure;
mod held;
mod init;
mod inspect;
mod logging;
mod migrate;
mod new;
mod outbox;
mod packaging;
mod pause;
mod preflight;
mod prompt;
mod purge;
mod reload;
mod run;
mod sandbox;
mod send;
mod try_event;
mod verify;

pub use command::main;
