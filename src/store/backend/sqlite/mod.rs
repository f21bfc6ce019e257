mod claims;
mod connect;
mod messages;
mod schema;
mod script;
mod server;
mod transaction;
mod types;

pub use connect::{KIND, open};
