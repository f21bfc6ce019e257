//! The admin HTTP server: health checks, metrics, the admin UI and its JSON API.

mod auth;
mod history;
mod monitoring;
mod openapi;
mod params;
mod response;
mod routes;
mod server;
mod state;
mod throttle;
mod ui;

pub use server::AdminServer;
pub use state::{ADMIN_CONNECTIONS, RuntimeHandles, ServiceInfo, StateHandle};
