use std::sync::{Arc, Mutex};

use super::spec::DeclaredApplierError;
use crate::applier::condition::Condition;
use crate::applier::emit::Emit;
use crate::applier::input::{Input, Scope};
use crate::applier::ordering::OrderingRule;
use crate::applier::parameter::Parameter;
use crate::applier::prepared::Prepared;
use crate::applier::step::DeclaredStep;
use crate::applier::time::Storage;
use crate::event::{Pointer, Zone};
use crate::sql::{self, Statement};
use crate::store::Store;

/// An applier declared as SQL in the configuration.
pub struct DeclaredApplier {
    pub(super) event_type: String,
    pub(super) steps: Vec<DeclaredStep>,
    /// The values by which a batch is sorted. An event uses the first key whose statement it runs.
    pub(super) row_keys: Vec<RowKey>,
    pub(super) emits: Vec<Emit>,
    pub(super) ordering: Option<OrderingRule>,
    pub(super) condition: Condition,
    pub(super) may_commit: bool,
    pub(super) storage: Storage,
    /// Cleared after a failure, because a column may have changed.
    pub(super) prepared: Mutex<Option<Arc<PreparedApplier>>>,
}

pub(super) struct RowKey {
    pub(super) step: usize,
    pub(super) inputs: Vec<usize>,
}

pub(super) struct PreparedApplier {
    pub(super) statements: Prepared,
    /// The prepared query of each `emit` entry; empty for an entry without a query.
    pub(super) emits: Vec<Prepared>,
}

pub(super) fn statement_key(index: usize, count: usize) -> String {
    if count > 1 { format!("sql[{index}]") } else { "sql".to_owned() }
}

impl DeclaredApplier {
    /// Sets the database's time zone.
    #[must_use]
    pub fn with_time_zone(mut self, zone: Option<Zone>) -> Self {
        self.storage.zone = zone;
        self
    }

    /// The parameters that are used outside the statements.
    pub(super) fn other_parameters(&self) -> impl Iterator<Item = (&String, &Parameter)> {
        let ordering = self.ordering.iter().flat_map(OrderingRule::parameters);
        self.emits.iter().flat_map(Emit::parameters).chain(ordering)
    }

    /// Every condition, ending with that of the applier itself.
    pub(super) fn conditions(&self) -> impl Iterator<Item = &Condition> {
        let steps = self.steps.iter().map(|step| &step.condition);
        self.emits.iter().map(|emit| &emit.condition).chain(steps).chain([&self.condition])
    }

    /// The inputs of all statements and conditions.
    pub(super) fn inputs(&self) -> impl Iterator<Item = &Input> {
        let tested = self.conditions().flat_map(Condition::inputs);
        self.steps.iter().flat_map(DeclaredStep::all_inputs).chain(tested)
    }

    pub fn event_type(&self) -> &str {
        &self.event_type
    }

    /// Each `emit` entry's target name, and its index among the entries for that target.
    pub fn sends(&self) -> impl Iterator<Item = (&str, u16)> {
        self.emits.iter().map(|emit| (emit.target.as_str(), emit.position))
    }

    /// The payload fields that the statements, conditions and emitted messages use.
    pub(crate) fn payload_fields(&self) -> impl Iterator<Item = &Pointer> {
        let sent = self.other_parameters().map(|(_, parameter)| parameter);
        let inputs = self.inputs().filter(|input| input.scope == Scope::Event);
        sent.chain(inputs.map(|input| &input.parameter)).filter_map(Parameter::pointer)
    }

    /// Has the database validate the statements, and returns its errors.
    pub fn check(&self, store: &Store) -> Vec<DeclaredApplierError> {
        let statements = self.steps.iter().enumerate().filter_map(|(index, it)| {
            let error = store
                .transact_here(|tx| tx.backend().plan(std::slice::from_ref(&it.step)))
                .err()?;
            Some((statement_key(index, self.steps.len()), error.to_string()))
        });
        let sent = self.emits.iter().enumerate().filter_map(|(index, emit)| {
            let error = store.read_here(|tx| emit.check(tx)).err()?;
            Some((format!("emit[{index}].sql"), error.to_string()))
        });
        statements.chain(sent).map(|(key, reason)| DeclaredApplierError { key, reason }).collect()
    }

    /// The applier's statements, excluding `emit` queries.
    pub fn statements(&self) -> impl Iterator<Item = &Statement> {
        self.steps.iter().map(|it| &it.step.statement)
    }

    /// The queries of `emit`, each with the index of its entry.
    pub fn queries(&self) -> impl Iterator<Item = (usize, &Statement)> {
        self.emits.iter().enumerate().filter_map(|(index, emit)| Some((index, emit.query()?)))
    }

    /// The reason why a dry run could not be rolled back, if there is one.
    pub fn lasting(&self, store: &Store) -> Option<String> {
        if self.may_commit {
            return Some("the applier calls a procedure, which can commit by itself".to_owned());
        }
        store.read_here(|tx| tx.backend().rollback_hazard()).ok()?
    }

    /// Warnings about likely mistakes in the statements.
    pub fn concerns(&self) -> Vec<String> {
        let statements = self.steps.iter().map(|it| (&it.step.statement, it.step.rows.is_some()));
        let may_run_without = |index: usize, earlier: usize| {
            let condition = &self.steps[earlier].condition;
            !condition.is_empty() && *condition != self.steps[index].condition
        };
        sql::lint(&statements.collect::<Vec<_>>(), may_run_without)
    }
}

impl std::fmt::Debug for DeclaredApplier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "DeclaredApplier({})", self.event_type)
    }
}
