//! The admin UI, health endpoints, metrics, alerts and traces.

mod alerts;
mod endpoints;
mod escaping;
mod traces;
mod ui;
