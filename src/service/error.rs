use std::net::SocketAddr;

use crate::cmq::{CmqError, ProviderError};
use crate::config::ConfigError;
use crate::store::StoreError;

/// The reason that a service failed to start or stopped unexpectedly.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ServiceError {
    /// The configuration is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// More than one applier is registered for this event type.
    #[error("there are two appliers for the event type {0:?}; keep one of them")]
    Twice(String),
    /// An applier's connection type does not match the configured database.
    #[error(
        "the applier for the event type {event_type:?} is written for {wanted}, but database.url \
         is {found}; change database.url, or use `&mut hapax::Tx`, which works with any database"
    )]
    OtherDatabase {
        /// The applier's event type.
        event_type: String,
        /// The database that the applier requires, as a Cargo feature name.
        wanted: &'static str,
        /// The configured URL, without a password.
        found: String,
    },
    /// No applier is registered in Rust or declared in the configuration.
    #[error(
        "there is no applier, so every message would be held; declare an [[applier]] in the \
         configuration, or add one in Rust"
    )]
    NoApplier,
    /// The CMQ credentials are missing or unreadable.
    #[error(transparent)]
    Credentials(#[from] ProviderError),
    /// The HTTP client for a queue or target could not be created.
    #[error(transparent)]
    Client(#[from] CmqError),
    /// Database authentication failed. Contains the URL without its password, and the server's
    /// error.
    #[error("database.url: authentication failed for {0}: {1}")]
    Refused(String, String),
    /// The database is unavailable.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// hapax's tables could not be migrated or read.
    #[error("cannot prepare hapax's tables: {0}")]
    Migration(String),
    /// A migration passed to [`Service::migrations`](crate::Service::migrations) failed.
    #[error("the application's migrations failed: {0}")]
    OwnMigration(String),
    /// The retention settings conflict with the policy stored in the database.
    #[error("retention: {0}")]
    Retention(String),
    /// The admin server could not listen on this address.
    #[error("admin.listen: cannot listen on {0}: {1}")]
    Admin(SocketAddr, String),
    /// The trace exporter could not be started.
    #[error("traces: {0}")]
    Traces(String),
    /// The actors reached their restart limit, or the service thread panicked.
    #[error("the service stopped after a fatal error: {0}")]
    GivenUp(String),
}
