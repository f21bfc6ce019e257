//! Appliers declared in the configuration: SQL with named values from the event.

mod batch;
mod build;
mod definition;
mod dry_run;
mod example;
mod run;
mod spec;

pub use definition::DeclaredApplier;
pub use dry_run::DryRunReport;
pub use spec::{DeclaredApplierError, DeclaredApplierSpec};
