mod block;
mod claims;
mod connect;
mod errors;
mod literal;
mod messages;
mod packet;
mod schema;
mod script;
mod server;
mod sql_mode;
mod time;
mod transaction;
mod types;

pub use connect::{KIND, open};
