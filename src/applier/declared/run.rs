use std::sync::{Arc, MutexGuard};

use diesel::result::QueryResult;

use super::batch::batch;
use super::definition::{DeclaredApplier, PreparedApplier};
use crate::applier::error::{Cause, Error};
use crate::applier::event::RawEvent;
use crate::applier::ordering::OrderingRule;
use crate::applier::prepared::{Part, Prepared};
use crate::applier::registry::AnyApplier;
use crate::event::json::Json;
use crate::sql::Statement;
use crate::store::{DbConnection, ErrorClass, Failure, Step, StepValues, Value, check_deadline};
use crate::support::sync::lock;

/// An event's index in the batch, and its values for each statement.
type Row<'a> = (usize, Vec<StepValues<'a>>);

impl AnyApplier for DeclaredApplier {
    fn ordering(&self) -> Option<&OrderingRule> {
        self.ordering.as_ref()
    }

    fn skip_reason(&self, event: &RawEvent<'_>) -> Result<Option<String>, String> {
        if self.condition.is_empty() {
            return Ok(None);
        }
        Ok(self.condition.skip(&event.payload.fields(), None)?.map(|skip| skip.to_string()))
    }

    fn may_commit(&self) -> bool {
        self.may_commit
    }

    fn apply(&self, tx: &mut DbConnection, events: &[RawEvent<'_>]) -> Result<Vec<Failure>, Error> {
        let applied = self.run(tx, events);
        // Failed guards are routine for ordered events, and no sign of a changed column.
        let is_routine = |failure: &Failure| self.ordering.is_some() && failure.is_wrong_count();
        if !matches!(&applied, Ok(failures) if failures.iter().all(is_routine)) {
            self.cached().take();
        }
        applied
    }
}

impl DeclaredApplier {
    fn cached(&self) -> MutexGuard<'_, Option<Arc<PreparedApplier>>> {
        lock(&self.prepared)
    }

    pub(super) fn prepare(&self, tx: &mut DbConnection) -> QueryResult<Arc<PreparedApplier>> {
        let mut cached = self.cached();
        if let Some(known) = &*cached {
            let mut is_current = true;
            for prepared in known.emits.iter().chain([&known.statements]) {
                is_current &= prepared.is_current(tx)?;
            }
            if is_current {
                return Ok(known.clone());
            }
        }
        let statements = Prepared::new(tx, &self.steps)?;
        let emits = self.emits.iter().map(|emit| emit.prepare(tx)).collect::<QueryResult<_>>()?;
        Ok(cached.insert(Arc::new(PreparedApplier { statements, emits })).clone())
    }

    /// The converted values of all events, or the events whose values do not fit.
    fn rows<'a>(
        &self,
        prepared: &Prepared,
        events: &[RawEvent<'a>],
        payloads: &[Json<'a>],
    ) -> Result<Vec<Row<'a>>, Vec<Failure>> {
        let (mut rows, mut failures) = (Vec::with_capacity(events.len()), Vec::new());
        for (index, (event, payload)) in events.iter().zip(payloads).enumerate() {
            match prepared.values(event, payload, self.storage) {
                Ok(values) => rows.push((index, values)),
                Err(reason) => {
                    failures.push(Failure { event: index, class: ErrorClass::Permanent, reason });
                }
            }
        }
        if failures.is_empty() { Ok(rows) } else { Err(failures) }
    }

    fn key<'r, 'a>(&self, (_, steps): &'r Row<'a>) -> impl Iterator<Item = &'r Value<'a>> {
        let key = self.row_keys.iter().find(|key| steps[key.step].count > 0);
        let (step, inputs) = key.map_or((0, &[][..]), |key| (key.step, &key.inputs));
        inputs.iter().map(move |input| &steps[step].values[*input])
    }

    fn run(&self, tx: &mut DbConnection, events: &[RawEvent<'_>]) -> Result<Vec<Failure>, Error> {
        let payloads: Vec<Json<'_>> = events.iter().map(|event| event.payload.fields()).collect();
        let keys = match self.ordering.as_ref().map(|rule| rule.keys(events, &payloads)).transpose()
        {
            Ok(keys) => keys,
            Err(failures) => return Ok(failures),
        };
        let was_cached = self.cached().is_some();
        let mut prepared = self.prepare(tx)?;
        let mut rows = self.rows(&prepared.statements, events, &payloads);
        if rows.is_err() && was_cached {
            // A column may have been widened since the plan was made.
            self.cached().take();
            prepared = self.prepare(tx)?;
            rows = self.rows(&prepared.statements, events, &payloads);
        }
        let mut rows = match rows {
            Ok(rows) => rows,
            Err(failures) => return Ok(failures),
        };
        // Processes that lock rows in the same order cannot deadlock.
        match &keys {
            Some(keys) => rows.sort_by_key(|(index, _)| &keys[*index]),
            None => rows.sort_by(|one, other| self.key(one).cmp(self.key(other))),
        }
        // A `:batch` statement has no order, so events of one key must run in separate rounds.
        let mut rounds = vec![0; events.len()];
        if let Some(keys) = keys.filter(|_| self.statements().any(Statement::uses_batch)) {
            for (&(previous, _), &(index, _)) in rows.iter().zip(rows.iter().skip(1)) {
                if keys[index].is_some() && keys[index] == keys[previous] {
                    rounds[index] = rounds[previous] + 1;
                }
            }
            rows.sort_by_key(|(index, _)| rounds[*index]);
        }
        // The query of an `emit` must see the state after its own event, not after later ones.
        let has_query = prepared.emits.iter().any(|query| !query.parts.is_empty());
        for rows in rows.chunk_by(|one, other| !has_query && rounds[one.0] == rounds[other.0]) {
            let failures = self.run_together(tx, &prepared, events, &payloads, rows)?;
            if !failures.is_empty() {
                return Ok(failures);
            }
        }
        Ok(Vec::new())
    }

    fn run_together(
        &self,
        tx: &mut DbConnection,
        prepared: &PreparedApplier,
        events: &[RawEvent<'_>],
        payloads: &[Json<'_>],
        rows: &[Row<'_>],
    ) -> Result<Vec<Failure>, Error> {
        let mut order: Vec<usize> = rows.iter().map(|(index, _)| *index).collect();
        for part in &prepared.statements.parts {
            check_deadline()?;
            match part {
                Part::Each(plan, steps) => {
                    let values: Vec<_> = rows.iter().map(|(_, all)| &all[steps.clone()]).collect();
                    let mut failures = tx.backend().run(plan, &values)?;
                    if !failures.is_empty() {
                        failures
                            .iter_mut()
                            .for_each(|failure| failure.event = order[failure.event]);
                        return Ok(failures);
                    }
                }
                Part::Batch(Step { statement, rows: expected_rows, number, .. }) => {
                    let selected = rows.iter().filter(|(_, steps)| steps[number - 1].count > 0);
                    let order: Vec<usize> = selected.map(|(index, _)| *index).collect();
                    if order.is_empty() {
                        continue;
                    }
                    let batch = match batch(events, payloads, &order, self.storage) {
                        Ok(batch) => Value::Json(batch.into()),
                        Err(failure) => return Ok(vec![failure]),
                    };
                    let (changed, count) =
                        (tx.backend().execute_for_batch(statement, &batch)?, order.len());
                    if expected_rows.is_some() && changed != count {
                        let reason = format!(
                            "statement {number} changed {changed} rows, and the batch has {count} events"
                        );
                        return match order[..] {
                            [event] => {
                                Ok(vec![Failure { event, class: ErrorClass::Transient, reason }])
                            }
                            _ => Err(Error::retry(reason)),
                        };
                    }
                }
            }
        }
        // Messages keep the order in which their events arrived.
        order.sort_unstable();
        for event in order {
            for (emit, query) in self.emits.iter().zip(&prepared.emits) {
                match emit.run(tx, &events[event], &payloads[event], query, self.storage) {
                    Err(Error { cause: Cause::Rejected(reason), .. }) => {
                        return Ok(vec![Failure { event, class: ErrorClass::Permanent, reason }]);
                    }
                    result => result?,
                }
            }
        }
        Ok(Vec::new())
    }
}
