//! Fixtures and helpers shared by the integration tests.

pub mod browser;
mod database;
mod environment;
mod kind;
mod pgbouncer;
mod process;
mod queue;
mod receiver;
mod recorder;
mod server;
mod service;
mod splitter;
mod tcp_proxy;
mod waiting;

pub use database::*;
pub use environment::*;
pub use kind::*;
pub use pgbouncer::*;
pub use process::*;
pub use queue::*;
pub use receiver::*;
pub use recorder::*;
pub use server::*;
pub use service::*;
pub use splitter::*;
pub use tcp_proxy::*;
pub use waiting::*;
