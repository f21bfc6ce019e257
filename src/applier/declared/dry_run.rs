//! Applies one event statement by statement, for `hapax try`.

use std::collections::BTreeMap;

use diesel::result::QueryResult;

use super::batch::batch;
use super::definition::DeclaredApplier;
use crate::applier::event::RawEvent;
use crate::applier::prepared::Part;
use crate::applier::step::DeclaredStep;
use crate::event::json::Json;
use crate::store::{
    DbConnection, Emission, ErrorClass, ParameterTarget, StatementOutput, Step, StepValues, Value,
};

#[derive(Default)]
pub struct DryRunReport {
    /// The name, source field, value and SQL type of each parameter.
    pub parameters: Vec<(String, String, String, String)>,
    /// The result of each statement, up to and including the first failure.
    pub statements: Vec<Result<StatementOutput, (ErrorClass, String)>>,
    pub messages: Vec<Emission>,
    /// Why the whole event is skipped. If set, the other fields are empty.
    pub skip_reason: Option<String>,
    /// The reason for each skipped statement, by its index in `statements`.
    pub skipped_statements: BTreeMap<usize, String>,
    /// The target and reason of each skipped `emit` entry.
    pub skipped_emits: Vec<(String, String)>,
}

impl DeclaredApplier {
    /// Applies one event and records each step. The caller must roll the transaction back.
    ///
    /// # Errors
    /// The database rejects a statement, or a value is missing or does not fit.
    pub fn show(
        &self,
        tx: &mut DbConnection,
        event: &RawEvent<'_>,
    ) -> Result<DryRunReport, String> {
        let payload = event.payload.fields();
        let mut trial = DryRunReport::default();
        if let Some(skip) = self.condition.skip(&payload, None)? {
            trial.skip_reason = Some(skip.to_string());
            return Ok(trial);
        }
        if let Some(rule) = &self.ordering {
            rule.position(event, &payload)?;
        }
        let prepared = self.prepare(tx).map_err(|error| error.to_string())?;
        let values = prepared.statements.values(event, &payload, self.storage)?;
        for (index, step) in self.steps.iter().enumerate() {
            let skip = step.condition.skip(&payload, None)?;
            trial.skipped_statements.extend(skip.map(|skip| (index, skip.to_string())));
        }
        for part in &prepared.statements.parts {
            match part {
                Part::Each(plan, range) => {
                    for ((step, targets), index) in
                        plan.steps.iter().zip(&plan.targets).zip(range.clone())
                    {
                        trial.add_parameters(
                            &self.steps[index],
                            targets,
                            &values[index],
                            &payload,
                        )?;
                        if !trial.has_failed() {
                            trial.statements.push(execute(tx, step, targets, &values[index]));
                        }
                    }
                }
                Part::Batch(step) if values[step.number - 1].count == 0 => {
                    trial.statements.push(Ok(StatementOutput::default()));
                }
                Part::Batch(step) => {
                    let batch =
                        batch(&[*event], std::slice::from_ref(&payload), &[0], self.storage)
                            .map_err(|failure| failure.reason)?;
                    let changed =
                        tx.backend().execute_for_batch(&step.statement, &Value::Json(batch.into()));
                    let shown =
                        changed.map(|changed| StatementOutput { changed, rows: Vec::new() });
                    trial.statements.push(outcome(tx, step, shown));
                }
            }
            if trial.has_failed() {
                return Ok(trial);
            }
        }
        for (emit, query) in self.emits.iter().zip(&prepared.emits) {
            let skip = emit.condition.skip(&payload, None)?;
            trial.skipped_emits.extend(skip.map(|skip| (emit.target.clone(), skip.to_string())));
            emit.run(tx, event, &payload, query, self.storage)
                .map_err(|error| error.to_string())?;
        }
        trial.messages = event.emissions.take();
        Ok(trial)
    }
}

impl DryRunReport {
    fn has_failed(&self) -> bool {
        self.statements.last().is_some_and(Result::is_err)
    }

    fn add_parameters(
        &mut self,
        step: &DeclaredStep,
        targets: &[ParameterTarget],
        values: &StepValues<'_>,
        payload: &Json<'_>,
    ) -> Result<(), String> {
        let items = step.items(payload)?.unwrap_or_default();
        for (index, values) in values.executions().enumerate() {
            for ((input, target), value) in step.inputs.iter().zip(targets).zip(values) {
                let (field, text) = (input.field(items.get(index)), value.to_string());
                if !self
                    .parameters
                    .iter()
                    .any(|it| it.1 == field && it.0 == input.name && it.2 == text)
                {
                    let sql_type =
                        if target.sql_type.is_empty() { value.kind() } else { &target.sql_type };
                    self.parameters.push((input.name.clone(), field, text, sql_type.to_owned()));
                }
            }
        }
        Ok(())
    }
}

/// Runs every execution of a step and adds up their results.
fn execute(
    tx: &mut DbConnection,
    step: &Step,
    targets: &[ParameterTarget],
    values: &StepValues<'_>,
) -> Result<StatementOutput, (ErrorClass, String)> {
    let mut total = StatementOutput::default();
    for values in values.executions() {
        let shown = tx.backend().dry_run(&step.statement, targets, values);
        let StatementOutput { changed, rows } = outcome(tx, step, shown)?;
        total.changed += changed;
        total.rows.extend(rows);
    }
    Ok(total)
}

fn outcome(
    tx: &mut DbConnection,
    step: &Step,
    shown: QueryResult<StatementOutput>,
) -> Result<StatementOutput, (ErrorClass, String)> {
    let shown = shown.map_err(|error| (tx.backend().classify(&error), error.to_string()))?;
    step.wrong_count(shown.changed).map_or(Ok(shown), Err)
}
