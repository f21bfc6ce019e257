mod command;
mod discard;
mod list;
mod retry;
mod select;
mod show;

pub use command::{HeldCommand, held};
