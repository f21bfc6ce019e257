//! Plans and runs the statements of a declared applier.

#![allow(dead_code, reason = "each backend uses only some of these items")]

use diesel::result::{Error, QueryResult};

use super::traits::TransactionOps;
use crate::sql::Statement;
use crate::store::deadline::check_deadline;
use crate::store::types::{ErrorClass, ParameterTarget, Value};

#[derive(Debug, Clone)]
pub struct Step {
    pub statement: Statement,
    /// The number of rows that each execution must change, if it is checked.
    pub rows: Option<usize>,
    /// The statement's 1-based position in the applier.
    pub number: usize,
    /// Whether the number of executions depends on the event, through `for_each` or a condition.
    pub repeats: bool,
}

/// Statements that each event runs in order, prepared for one database.
#[derive(Debug, Clone, Default)]
pub struct Plan {
    pub steps: Vec<Step>,
    /// The parameter types of each step.
    pub targets: Vec<Vec<ParameterTarget>>,
    /// MySQL and SQLite: a query that returns 1 while the column types are unchanged.
    pub unchanged: String,
    /// PostgreSQL: the block that runs a batch.
    pub block: String,
    /// Whether the server runs a whole batch in one round trip.
    pub runs_on_server: bool,
}

#[derive(Debug)]
pub struct StepValues<'a> {
    /// The number of executions: 1, unless the step repeats.
    pub count: usize,
    /// The values of all executions, one after the other.
    pub values: Vec<Value<'a>>,
}

impl<'a> StepValues<'a> {
    pub fn executions(&self) -> impl Iterator<Item = &[Value<'a>]> {
        let width = self.values.len().checked_div(self.count).unwrap_or(0);
        (0..self.count).map(move |index| &self.values[index * width..][..width])
    }
}

pub trait ScriptOps {
    /// Validates the statements on the database and finds their parameter types.
    fn plan(&mut self, steps: &[Step]) -> QueryResult<Plan>;

    /// Whether the plan's column types are current. Backends where types can change mid-transaction
    /// check in [`Self::run`] instead.
    fn is_current(&mut self, _: &Plan) -> QueryResult<bool> {
        Ok(true)
    }

    /// Runs the plan for each event in order, in one round trip if the server can. Returns the
    /// events that failed; the caller then rolls back and applies the others without them.
    fn run(&mut self, plan: &Plan, events: &[&[StepValues<'_>]]) -> QueryResult<Vec<Failure>>;

    fn dry_run(
        &mut self,
        statement: &Statement,
        targets: &[ParameterTarget],
        values: &[Value<'_>],
    ) -> QueryResult<StatementOutput>;

    /// Runs a query, and returns the column `body` of its rows.
    fn query_bodies(
        &mut self,
        statement: &Statement,
        targets: &[ParameterTarget],
        values: &[Value<'_>],
    ) -> QueryResult<Vec<String>>;

    /// Executes a statement whose only parameter is a whole batch. Returns the affected row count.
    fn execute_for_batch(&mut self, statement: &Statement, batch: &Value<'_>)
    -> QueryResult<usize>;
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    pub event: usize,
    pub class: ErrorClass,
    pub reason: String,
}

impl Failure {
    /// Whether a statement changed an unexpected number of rows. Server-side blocks report that
    /// with the same text as [`Step::wrong_count`].
    pub fn is_wrong_count(&self) -> bool {
        self.reason.starts_with("statement ") && self.reason.contains(" rows instead of ")
    }
}

/// Forces a retry, because the values were converted for column types that have since changed.
pub fn columns_changed() -> Error {
    Error::QueryBuilderError("a column's type changed after the statement was prepared".into())
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StatementOutput {
    /// The number of rows changed or returned.
    pub changed: usize,
    /// The rows as JSON (PostgreSQL only).
    pub rows: Vec<String>,
}

impl Plan {
    /// Runs one event's statements one at a time. Returns why the event failed, if it did.
    /// Errors that the event did not cause are propagated.
    pub(super) fn run_event<C: TransactionOps>(
        &self,
        connection: &mut C,
        event: &[StepValues<'_>],
        execute: impl Fn(&mut C, &Statement, &[Value<'_>]) -> QueryResult<usize>,
    ) -> QueryResult<Option<(ErrorClass, String)>> {
        for (step, values) in self.steps.iter().zip(event) {
            for values in values.executions() {
                check_deadline()?;
                let result = execute(connection, &step.statement, values);
                if let Some(failure) = step.check_result(connection, result)? {
                    return Ok(Some(failure));
                }
            }
        }
        Ok(None)
    }
}

impl Step {
    pub fn wrong_count(&self, changed: usize) -> Option<(ErrorClass, String)> {
        let (number, rows) = (self.number, self.rows.filter(|rows| *rows != changed)?);
        Some((
            ErrorClass::Transient,
            format!("statement {number} changed {changed} rows instead of {rows}"),
        ))
    }

    /// Checks one execution's result. Propagates errors that the event did not cause.
    fn check_result(
        &self,
        connection: &mut impl TransactionOps,
        result: QueryResult<usize>,
    ) -> QueryResult<Option<(ErrorClass, String)>> {
        match result {
            Ok(changed) => Ok(self.wrong_count(changed)),
            Err(error) => match connection.classify(&error) {
                class @ (ErrorClass::Permanent | ErrorClass::Transient) => {
                    // The statement may have been cancelled because other events used up the time.
                    check_deadline()?;
                    Ok(Some((class, error.to_string())))
                }
                _ => Err(error),
            },
        }
    }
}
