//! `hapax init`: generates a configuration from sample messages.

mod children;
mod command;
mod fields;
mod identity;
mod layout;
mod proposal;
mod schema;
mod settings;
mod statement;
mod template;
mod values;

pub use command::{InitArgs, init};
pub use template::Template;
