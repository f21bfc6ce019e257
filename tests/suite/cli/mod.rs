//! Commands, run through the `hapax` binary.

mod commands;
mod drill;
mod event_files;
mod init;
