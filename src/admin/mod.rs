//! The service as seen from outside: metrics, health, status, and the page for whoever is on call.

mod access;
mod history;
mod http;
mod metrics;
mod page;
mod throttle;

pub use http::{AdminServer, RuntimeHandles, Seen, Window};
pub use metrics::Metrics;

/// Connections to the database that the page has: one to look, one to act.
pub const PAGE_CONNECTIONS: u32 = 2;
