//! Loads and validates the configuration.

mod document;
mod envelopes;
mod error;
mod file;
mod interpolate;
mod legacy;
mod load;
mod model;
#[cfg(test)]
mod schema;
mod sections;
mod validate;

pub use error::{ConfigError, Places, Problem};
pub(crate) use interpolate::hash_of;
pub use model::Config;
pub use sections::{
    Admin, Database, Held, Log, LogFormat, Payloads, Queue, Retention, Supervision, Traces,
};
