//! Appliers declared in the configuration: SQL with named values from the event.

mod batch;
mod build;
mod dry_run;
mod run;
mod spec;

use std::sync::{Arc, Mutex};

pub use self::dry_run::Trial;
pub use self::spec::{
    DeclaredApplierError, DeclaredApplierSpec, Rows, RowsOf, StatementSpec, StatementsSpec,
};
use super::emit::Emit;
use super::input::{DeclaredStep, Input, Scope};
use super::parameter::{Kind, Parameter};
use super::prepared::Prepared;
use super::time::Storage;
use crate::event::{Pointer, Zone};
use crate::sql::{self, Statement};
use crate::store::Store;

/// An applier made of SQL.
pub struct DeclaredApplier {
    event_type: String,
    steps: Vec<DeclaredStep>,
    /// The values by which a batch is sorted.
    row_key: Vec<KeyPosition>,
    emits: Vec<Emit>,
    may_commit: bool,
    storage: Storage,
    /// Cleared after a failure, because a column may have changed.
    prepared: Mutex<Option<Arc<PreparedApplier>>>,
}

struct KeyPosition {
    step: usize,
    input: usize,
}

struct PreparedApplier {
    statements: Prepared,
    /// One for each `emit`; empty if that has no query.
    emits: Vec<Prepared>,
}

/// The configuration key of a statement.
fn statement_key(index: usize, count: usize) -> String {
    if count > 1 { format!("sql[{index}]") } else { "sql".to_owned() }
}

impl DeclaredApplier {
    /// The same applier for a database whose `time_zone` is `zone`.
    #[must_use]
    pub fn with_time_zone(mut self, zone: Option<Zone>) -> Self {
        self.storage.zone = zone;
        self
    }

    /// Whose events it applies.
    pub fn event_type(&self) -> &str {
        &self.event_type
    }

    /// Where it sends messages to: the target's name, and the message's place among those to the same target.
    pub fn sends(&self) -> impl Iterator<Item = (&str, u16)> {
        self.emits.iter().map(|emit| (emit.target.as_str(), emit.place))
    }

    /// The payload fields that the statements and emitted messages use.
    pub(crate) fn payload_fields(&self) -> impl Iterator<Item = &Pointer> {
        let sent = self.emits.iter().flat_map(Emit::parameters).map(|(_, parameter)| parameter);
        let inputs = self.steps.iter().flat_map(DeclaredStep::all_inputs);
        let inputs = inputs.filter(|input| input.scope == Scope::Event);
        sent.chain(inputs.map(|input| &input.parameter)).filter_map(Parameter::pointer)
    }

    /// A payload with every field that the statements and messages use.
    pub fn example(&self) -> serde_json::Value {
        let put = |root: &mut serde_json::Value, parameter: &Parameter, value| {
            if let Some(pointer) = parameter.pointer() {
                pointer.put(root, value);
            }
        };
        let mut payload = serde_json::json!({});
        for (_, parameter) in self.emits.iter().flat_map(Emit::parameters) {
            put(&mut payload, parameter, Kind::example(parameter.kind()));
        }
        let fill = |root: &mut serde_json::Value, step: &DeclaredStep, scope| {
            for Input { name, parameter, .. } in step.inputs.iter().filter(|it| it.scope == scope) {
                let is_list = self.statements().any(|statement| statement.reads_as_json(name));
                put(
                    root,
                    parameter,
                    if is_list { serde_json::json!([]) } else { Kind::example(parameter.kind()) },
                );
            }
        };
        self.steps.iter().for_each(|step| fill(&mut payload, step, Scope::Event));
        for array in self.steps.iter().filter_map(|step| step.array.as_ref()) {
            let mut item = serde_json::json!({});
            let steps = self.steps.iter().filter(|step| step.array.as_ref() == Some(array));
            steps.for_each(|step| fill(&mut item, step, Scope::Item));
            put(&mut payload, &array.parameter, serde_json::json!([item]));
        }
        payload
    }

    /// Has the database validate the statements, and returns its errors.
    pub fn check(&self, store: &Store) -> Vec<DeclaredApplierError> {
        let statements = self.steps.iter().enumerate().filter_map(|(index, it)| {
            let error = store
                .transact_here(|tx| tx.database().plan(std::slice::from_ref(&it.step)))
                .err()?;
            Some((statement_key(index, self.steps.len()), error.to_string()))
        });
        let sent = self.emits.iter().enumerate().filter_map(|(index, emit)| {
            let error = store.read_here(|tx| emit.check(tx)).err()?;
            Some((format!("emit[{index}].sql"), error.to_string()))
        });
        statements.chain(sent).map(|(key, reason)| DeclaredApplierError { key, reason }).collect()
    }

    /// Its statements, without the queries of `emit`.
    pub fn statements(&self) -> impl Iterator<Item = &Statement> {
        self.steps.iter().map(|it| &it.step.statement)
    }

    /// The queries of `emit`, each with the index of its entry.
    pub fn queries(&self) -> impl Iterator<Item = (usize, &Statement)> {
        self.emits.iter().enumerate().filter_map(|(index, emit)| Some((index, emit.query()?)))
    }

    /// Why a trial of it could not be taken back, if it could not.
    pub fn lasting(&self, store: &Store) -> Option<String> {
        if self.may_commit {
            return Some("it calls a procedure, which can commit by itself".to_owned());
        }
        store.read_here(|tx| tx.database().lasting()).ok()?
    }

    /// Warnings about likely mistakes in the statements.
    pub fn concerns(&self) -> Vec<String> {
        let statements = self.steps.iter().map(|it| (&it.step.statement, it.step.rows.is_some()));
        sql::lint(&statements.collect::<Vec<_>>())
    }
}

impl std::fmt::Debug for DeclaredApplier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "DeclaredApplier({})", self.event_type)
    }
}
