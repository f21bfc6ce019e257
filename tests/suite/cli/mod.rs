//! Commands, run through the `hapax` binary.

mod commands;
mod drill;
mod event_files;
mod fixture;
mod init;
mod init_single_event;
mod privileges;
mod run;
