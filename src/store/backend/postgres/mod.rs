mod block;
mod claims;
mod connect;
mod errors;
mod literal;
mod messages;
mod schema;
mod script;
mod server;
mod text;
mod time;
mod transaction;
mod types;

pub use connect::{KIND, open};
pub use text::unescape;
