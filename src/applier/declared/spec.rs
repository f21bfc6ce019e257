use std::collections::BTreeMap;

use serde::Deserialize;

use crate::applier::condition::ConditionSpec;
use crate::applier::emit::EmitSpec;
use crate::applier::parameter::ParameterSpec;

/// The SQL that applies the events of one type. `${…}` is not expanded in this table.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct DeclaredApplierSpec {
    /// The event type to apply.
    #[cfg_attr(test, schemars(length(min = 1)))]
    pub event_type: String,
    /// The statements to run in the event's transaction. `:name` binds the payload field `name`.
    pub sql: StatementsSpec,
    /// The number of rows that each writing statement must change. Any other count fails the event.
    pub rows: Option<Rows>,
    /// Parameter settings, by name.
    #[serde(default)]
    pub parameters: BTreeMap<String, ParameterSpec>,
    /// The messages to send after the event is committed.
    #[serde(default)]
    pub emit: Vec<EmitSpec>,
    /// Events with the same value of this field are applied in order. Example: `":order_id"`.
    pub ordering_key: Option<String>,
    /// A number or time that sorts the waiting events of one key. Example: `":version"`.
    pub order_by: Option<String>,
    /// Skips the event if any of these payload fields does not match. Each test is a value, a
    /// list of values, `{ present = true }` or `{ present = false }`.
    pub when: Option<ConditionSpec>,
    /// Skips the event if all of these payload fields match. Takes the same tests as `when`.
    pub unless: Option<ConditionSpec>,
}

/// One statement, or several that run in this order.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(
    untagged,
    expecting = "expected a statement, or a list of statements; each is a string or a table with sql and optionally rows, for_each, and the tables when and unless"
)]
pub enum StatementsSpec {
    // Listed first because serde would also read a list as the fields of a table.
    Several(Vec<StatementSpec>),
    One(StatementSpec),
}

/// An SQL statement, or a table with the statement and its options.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(
    untagged,
    deny_unknown_fields,
    expecting = "expected a statement, or a table with sql and optionally rows, for_each, and the tables when and unless"
)]
pub enum StatementSpec {
    Text(String),
    Table {
        /// The SQL statement.
        sql: String,
        /// The number of rows that the statement must change.
        rows: Option<Rows>,
        /// An array of the payload, as `:name`. The statement runs once per element.
        for_each: Option<String>,
        /// Skips the statement if any of these payload fields does not match. Each test is a value, a
        /// list of values, `{ present = true }` or `{ present = false }`.
        when: Option<ConditionSpec>,
        /// Skips the statement if all of these payload fields match. Takes the same tests as `when`.
        unless: Option<ConditionSpec>,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged, expecting = "expected a number of rows, or \"events\"")]
pub enum Rows {
    /// This many rows per event.
    Number(usize),
    Of(RowsOf),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum RowsOf {
    /// One row per event, for a statement with `:batch`.
    Events,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{key}: {reason}")]
pub struct DeclaredApplierError {
    /// The key below `applier[N]`.
    pub key: String,
    pub reason: String,
}
