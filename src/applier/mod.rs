//! Appliers turn events into database changes. They are written in Rust or declared as SQL.

mod api;
mod condition;
mod convert;
mod declared;
mod emit;
mod error;
mod event;
mod input;
mod number;
mod ordering;
mod parameter;
mod prepared;
mod registry;
mod rejection;
mod step;
mod time;

pub use api::{Applier, Tx};
pub(crate) use declared::DryRunReport;
pub use declared::{DeclaredApplier, DeclaredApplierError, DeclaredApplierSpec};
pub(crate) use error::Cause;
pub use error::Error;
pub use event::Event;
pub(crate) use event::RawEvent;
pub(crate) use parameter::METADATA_PARAMETERS;
pub(crate) use registry::{AnyApplier, Registry};
