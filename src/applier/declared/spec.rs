//! An `[[applier]]` as it is written in the configuration.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::applier::emit::EmitSpec;
use crate::applier::parameter::ParameterSpec;

/// An `[[applier]]` of the configuration.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeclaredApplierSpec {
    /// The event type.
    pub event_type: String,
    /// What is done with an event, in one transaction.
    pub sql: StatementsSpec,
    /// Rows that each statement must change that changes any; another number fails the event.
    pub rows: Option<Rows>,
    /// What is said of parameters whose names do not say enough.
    #[serde(default)]
    pub parameters: BTreeMap<String, ParameterSpec>,
    /// What is sent once the event is committed.
    #[serde(default)]
    pub emit: Vec<EmitSpec>,
}

/// One statement, or several that run in this order.
#[derive(Debug, Clone, Deserialize)]
#[serde(
    untagged,
    expecting = "expected a statement, or a list of statements; each is a string or a table with sql and optionally rows and for_each"
)]
pub enum StatementsSpec {
    /// Several. This comes first because serde would also read a list as the fields of a table.
    Several(Vec<StatementSpec>),
    /// One.
    One(StatementSpec),
}

/// A statement of a list.
#[derive(Debug, Clone, Deserialize)]
#[serde(
    untagged,
    deny_unknown_fields,
    expecting = "expected a statement, or a table with sql and optionally rows and for_each"
)]
pub enum StatementSpec {
    /// Its text.
    Text(String),
    /// Its text with options.
    Table {
        /// The text.
        sql: String,
        /// The rows; any number if not given.
        rows: Option<Rows>,
        /// An array of the payload, as `:name`. The statement runs once per element.
        for_each: Option<String>,
    },
}

/// Rows that a statement must change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(untagged, expecting = "expected a number of rows, or \"events\"")]
pub enum Rows {
    /// So many for each event.
    Number(usize),
    /// Those of a whole batch.
    Of(RowsOf),
}

/// What a batch's rows are as many as.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RowsOf {
    /// Its events.
    Events,
}

/// What is wrong with a declared applier: the key within the applier, and why.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{key}: {reason}")]
pub struct DeclaredApplierError {
    /// The key below `applier[N]`.
    pub key: String,
    /// What is wrong and what to do.
    pub reason: String,
}
