//! Builds, starts and stops a service.

mod builder;
mod database;
mod error;
mod id_settings;
pub(crate) mod mysql_lint;
mod running;
mod startup;

pub use builder::Service;
pub(crate) use builder::unknown_types;
pub(crate) use database::{
    RetentionMode, check_retention, server_warnings, unknown_queue_warning, unknown_target_warning,
};
pub use error::ServiceError;
pub(crate) use id_settings::id_changes;
pub use running::RunningService;
