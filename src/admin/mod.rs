//! The service as seen from outside: metrics, health, status, and the page for whoever is on call.

mod access;
pub mod escape;
mod history;
mod http;
mod metrics;
mod page;
mod throttle;
mod traces;

pub use http::{AdminServer, Insight, Seen, Window};
pub use metrics::Metrics;
pub use traces::Traces;

/// Connections to the database that the page has: one to look, one to act.
pub const PAGE_CONNECTIONS: u32 = 2;
