//! Appliers declared in the configuration: SQL, with values from the event by their names.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use diesel::result::QueryResult;
use serde::Deserialize;

use super::emit::{Emit, EmitSpec};
use super::parameter::{Kind as ValueKind, OF_THE_EVENT, Parameter, ParameterSpec, values};
use super::prepared::{Prepared, TimeParameter};
use super::registry::AnyApplier;
use super::time::Storage;
use super::{Cause, Error, RawEvent};
use crate::event::Zone;
use crate::event::json::{Json, Node};
use crate::store::{
    BATCH, DbConnection, Emission, ErrorClass, Failure, Kind, Script, Shown, Statement, Step,
    Store, Value, Verb,
};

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
#[serde(untagged, expecting = "expected a statement, or a list of statements")]
pub enum StatementsSpec {
    /// One.
    One(String),
    /// Several.
    Several(Vec<StatementSpec>),
}

/// A statement of a list.
#[derive(Debug, Clone, Deserialize)]
#[serde(
    untagged,
    deny_unknown_fields,
    expecting = "expected a statement, or one with its number of rows: { sql = \"…\", rows = 1 }"
)]
pub enum StatementSpec {
    /// Its text.
    Text(String),
    /// Its text, and rows that it must change.
    Counted {
        /// The text.
        sql: String,
        /// The rows; any number if not given.
        rows: Option<Rows>,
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

/// An applier made of SQL.
pub struct DeclaredApplier {
    event_type: String,
    /// The parameters, in the order in which an event's values come.
    names: Vec<String>,
    /// What they stand for.
    parameters: Vec<Parameter>,
    parts: Vec<Part>,
    /// How many there are in all.
    statements: usize,
    /// The places of the parameters that are most likely to say which row an event changes.
    row_parameters: Vec<usize>,
    emits: Vec<Emit>,
    may_commit: bool,
    storage: Storage,
    /// What the database said of the parts, and then of what is sent. After a failure it is asked again: a column may have
    /// changed.
    plans: Mutex<Option<Arc<Vec<Prepared>>>>,
}

/// What an applier does with one event.
pub struct Trial {
    /// Each parameter: its name, where it comes from, its value, and the type as which a statement takes it.
    pub parameters: Vec<(String, String, String, String)>,
    /// What each statement did, up to the first that failed: what that means, and why.
    pub statements: Vec<Result<Shown, (ErrorClass, String)>>,
    /// What the event sends.
    pub messages: Vec<Emission>,
}

/// Statements that run one after the other.
enum Part {
    /// For each event.
    Each(Script),
    /// Once for a batch.
    Batch { statement: Statement, counts_events: bool, number: usize },
}

impl DeclaredApplier {
    /// Parses the statements by the rules of `database`.
    ///
    /// # Errors
    /// A statement cannot be parsed, or something is said of a parameter that none of them has.
    pub fn new(spec: DeclaredApplierSpec, database: &Kind) -> Result<Self, DeclaredApplierError> {
        let refuse =
            |key: &str, reason: String| DeclaredApplierError { key: key.to_owned(), reason };
        if spec.event_type.is_empty() {
            return Err(refuse("event_type", "it is empty".into()));
        }
        let statements = match spec.sql {
            StatementsSpec::One(sql) => vec![StatementSpec::Counted { sql, rows: spec.rows }],
            StatementsSpec::Several(statements) => statements,
        };
        if statements.is_empty() {
            return Err(refuse("sql", "there is no statement".into()));
        }
        let is_list = statements.len() > 1;
        let may_miss = ParameterSpec { optional: true, ..ParameterSpec::default() };
        let of_event = |(name, said): &(&String, &ParameterSpec)| {
            let is_said = name.as_str() == "occurred_at" && **said == may_miss;
            OF_THE_EVENT.contains(&name.as_str()) && said.pointer.is_none() && !is_said
        };
        if let Some((name, _)) = spec.parameters.iter().find(of_event) {
            let reason = format!(
                "it is the event's own, of which nothing has to be said; if the payload's is meant, say its place: pointer = \"/{name}\""
            );
            return Err(refuse(&format!("parameters.{name}"), reason));
        }
        let mut parsed = Vec::with_capacity(statements.len());
        for (index, given) in statements.into_iter().enumerate() {
            let key = if is_list { format!("sql[{index}]") } else { "sql".to_owned() };
            let (StatementSpec::Text(sql) | StatementSpec::Counted { sql, .. }) = &given;
            let statement = Statement::parse(sql, database.rules)
                .map_err(|error| refuse(&key, error.to_string()))?;
            let rows = match given {
                StatementSpec::Counted { rows, .. } => rows,
                // Of a list, it is said for those that it can be true of.
                StatementSpec::Text(_) => {
                    spec.rows.filter(|rows| check(&statement, Some(*rows), database).is_ok())
                }
            };
            check(&statement, rows, database).map_err(|reason| refuse(&key, reason))?;
            parsed.push((statement, rows));
        }
        if spec.rows.is_some() && parsed.iter().all(|(_, rows)| rows.is_none()) {
            let reason = "no statement of the list can have this number of rows; remove it";
            return Err(refuse("rows", reason.into()));
        }
        let names: BTreeSet<&str> =
            parsed.iter().flat_map(|(statement, _)| statement.named()).collect();
        let names: Vec<String> =
            names.into_iter().filter(|name| *name != BATCH).map(str::to_owned).collect();
        let emits = spec.emit.into_iter().enumerate().map(|(index, emit)| {
            Emit::new(emit, &spec.parameters, database)
                .map_err(|(key, reason)| refuse(&format!("emit[{index}].{key}"), reason))
        });
        let mut emits = emits.collect::<Result<Vec<_>, _>>()?;
        let mut places: BTreeMap<String, u16> = BTreeMap::new();
        for emit in &mut emits {
            let place = places.entry(emit.target.clone()).or_default();
            emit.place = *place;
            *place += 1;
        }
        let is_sent =
            |name: &String| emits.iter().flat_map(Emit::parameters).any(|(sent, _)| sent == name);
        let is_unused = |name: &&String| !names.contains(name) && !is_sent(name);
        if let Some(unused) = spec.parameters.keys().find(is_unused) {
            let reason = "no statement uses it; remove it, or write it as :name in a statement";
            return Err(refuse(&format!("parameters.{unused}"), reason.into()));
        }
        let is_optional = |name: &str| spec.parameters.get(name).is_some_and(|said| said.optional);
        let of_missing = |(statement, _): &(Statement, _)| {
            let names = statement.named().filter(|name| is_optional(name));
            names.into_iter().find(|name| statement.calculates_with(name)).map(str::to_owned)
        };
        if let Some(name) = parsed.iter().find_map(of_missing) {
            let reason = format!(
                "what is calculated with NULL is NULL, and would be lost where there is no {name}; write coalesce(:{name}, 0), or 0.0 for a column with a fraction"
            );
            return Err(refuse(&format!("parameters.{name}"), reason));
        }
        let place = |wanted: &str| names.iter().position(|name| name == wanted);
        let row_parameters = row_parameters(&parsed).into_iter().filter_map(place).collect();
        // PostgreSQL refuses what does not fit a column; others round it, or take a text for 0.
        let is_guarded = !database.tells_types;
        let parameter = |name: &String| {
            let parameter = Parameter::new(name, spec.parameters.get(name), is_guarded);
            let is_number = parsed.iter().any(|(statement, _)| statement.takes_number(name));
            if is_guarded && is_number { parameter.or_integer() } else { parameter }
        };
        let parameters = names.iter().map(parameter).collect();
        let statements = parsed.len();
        let has_calls = parsed.iter().any(|(statement, _)| statement.verb() == Verb::Call);
        let may_commit = has_calls && database.procedures_commit;
        let (parts, plans) = (parts(parsed, &names), Mutex::default());
        Ok(Self {
            event_type: spec.event_type,
            names,
            parameters,
            parts,
            statements,
            row_parameters,
            emits,
            may_commit,
            storage: Storage::of(database),
            plans,
        })
    }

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
    pub(crate) fn payload_fields(&self) -> impl Iterator<Item = &crate::event::Pointer> {
        let sent = self.emits.iter().flat_map(Emit::parameters).map(|(_, parameter)| parameter);
        sent.chain(&self.parameters).filter_map(|parameter| match parameter {
            Parameter::Payload { pointer, .. } => Some(pointer),
            _ => None,
        })
    }

    /// A payload that has all that the statements and messages name.
    pub fn example(&self) -> serde_json::Value {
        let mut payload = serde_json::json!({});
        let sent = self.emits.iter().flat_map(Emit::parameters).map(|(_, parameter)| parameter);
        // What a statement has is of the statement's kind.
        for parameter in sent.chain(&self.parameters) {
            if let Parameter::Payload { pointer, kind, .. } = parameter {
                pointer.put(&mut payload, ValueKind::example(*kind));
            }
        }
        for (name, parameter) in self.names.iter().zip(&self.parameters) {
            let is_list = self.statements().any(|statement| statement.reads_as_json(name));
            if let Parameter::Payload { pointer, .. } = parameter
                && is_list
            {
                // Nobody knows what its elements have.
                pointer.put(&mut payload, serde_json::json!([]));
            }
        }
        payload
    }

    /// Lets the database read the statements; returns what it says against them.
    pub fn check(&self, store: &Store) -> Vec<DeclaredApplierError> {
        let is_list = self.statements > 1;
        let statements = self.parts.iter().flat_map(Part::each).filter_map(|script| {
            let number = script.steps[0].number;
            let key = if is_list { format!("sql[{}]", number - 1) } else { "sql".to_owned() };
            let error = store.transact_here(|tx| Prepared::new(tx, &script)).err()?;
            Some(DeclaredApplierError { key, reason: error.to_string() })
        });
        let statements: Vec<_> = statements.collect();
        // What does not fit together.
        let scripts = self.parts.iter().filter_map(Part::script);
        let whole = scripts.filter(|_| statements.is_empty()).filter_map(|script| {
            let error = store.transact_here(|tx| Prepared::new(tx, script)).err()?;
            Some(DeclaredApplierError { key: "sql".to_owned(), reason: error.to_string() })
        });
        let whole: Vec<_> = whole.collect();
        let sent = self.emits.iter().enumerate().filter_map(|(index, emit)| {
            let error = store.read_here(|tx| emit.check(tx)).err()?;
            Some(DeclaredApplierError {
                key: format!("emit[{index}].sql"),
                reason: error.to_string(),
            })
        });
        statements.into_iter().chain(whole).chain(sent).collect()
    }

    /// Its statements, but for those that only read what is sent.
    pub fn statements(&self) -> impl Iterator<Item = &Statement> {
        self.parts.iter().flat_map(|part| match part {
            Part::Each(script) => script.steps.iter().map(|step| &step.statement).collect(),
            Part::Batch { statement, .. } => vec![statement],
        })
    }

    /// Why a trial of it could not be taken back, if it could not.
    pub fn lasting(&self, store: &Store) -> Option<String> {
        if self.may_commit {
            return Some("it calls a procedure, which can commit by itself".to_owned());
        }
        store.read_here(|tx| tx.database().lasting()).ok()?
    }

    /// What of the statements is likely to be a mistake.
    pub fn concerns(&self) -> Vec<String> {
        let steps: Vec<&Step> =
            self.parts.iter().filter_map(Part::script).flat_map(|script| &script.steps).collect();
        let foreign_id = steps.iter().enumerate().filter_map(|(place, step)| {
            let function = step.statement.last_id()?;
            let mut before = steps[..place].iter().rev();
            let insert = before.find(|step| step.statement.has_word("INSERT"));
            let is_sure = |step: &&Step| step.rows.is_some() || step.statement.always_inserts();
            (!insert.is_some_and(is_sure)).then(|| {
                format!(
                    "statement {} uses {function}, which tells of the last row that was inserted, and perhaps none was for this \
                     event: then it is another one's; look the row up, or say of the INSERT before it: rows = 1",
                    step.number
                )
            })
        });
        let overwritten = steps.iter().filter_map(|step| {
            let column = step.statement.overwritten()?;
            Some(format!(
                "statement {} sets {column} whatever it was before, and an event that was held can come hours \
                 after younger ones; keep the time beside it: SET {column} = …, changed_at = :occurred_at \
                 WHERE … AND (changed_at IS NULL OR changed_at <= :occurred_at)",
                step.number
            ))
        });
        let missing = steps.iter().filter_map(|step| {
            let may_miss = step.rows.is_none() && step.statement.may_find_nothing();
            may_miss.then(|| {
                format!(
                    "statement {} changes nothing where its row is not there, and the event counts as applied; if the row \
                     has to be there, say so: rows = 1",
                    step.number
                )
            })
        });
        overwritten.chain(missing).chain(foreign_id).collect()
    }

    /// Applies one event step by step, for a person to see. The transaction is to be rolled back.
    ///
    /// # Errors
    /// A statement cannot be read by the database, or a parameter has no value; the text says which.
    pub fn show(&self, tx: &mut DbConnection, event: &RawEvent<'_>) -> Result<Trial, String> {
        let payload = event.payload.fields();
        let plans = self.plans(tx).map_err(|error| error.to_string())?;
        let values = self.values(tx, &plans, (event, &payload))?;
        let mut trial =
            Trial { parameters: Vec::new(), statements: Vec::new(), messages: Vec::new() };
        for (part, prepared) in self.parts.iter().zip(plans.iter()) {
            match part {
                Part::Each(_) => {
                    let Prepared { script, plan, .. } = prepared;
                    for (index, step) in script.steps.iter().enumerate() {
                        let types = plan.types.get(index).map_or(&[][..], Vec::as_slice);
                        self.note_parameters(&mut trial, prepared, step, types, &values);
                        let shown = tx.database().show(script, step, types, &values);
                        trial.add(tx, step.rows, step.number, shown);
                    }
                }
                Part::Batch { statement, counts_events, number } => {
                    let batch =
                        batch(&[*event], std::slice::from_ref(&payload), &[0], self.storage)
                            .map_err(|failure| failure.reason)?;
                    let changed = tx.database().run_over(statement, &Value::Json(batch.into()));
                    let shown = changed.map(|changed| Shown { changed, rows: Vec::new() });
                    trial.add(tx, counts_events.then_some(1), *number, shown);
                }
            }
            if trial.statements.last().is_some_and(Result::is_err) {
                return Ok(trial);
            }
        }
        for (emit, prepared) in self.emits.iter().zip(&plans[self.parts.len()..]) {
            emit.run(tx, event, &payload, prepared, self.storage)
                .map_err(|error| error.to_string())?;
        }
        trial.messages = event.emissions.take();
        Ok(trial)
    }

    fn note_parameters(
        &self,
        trial: &mut Trial,
        prepared: &Prepared,
        step: &Step,
        types: &[String],
        values: &[Value<'_>],
    ) {
        let mut seen = Vec::new();
        for name in step.statement.named() {
            if seen.contains(&name) {
                continue;
            }
            let place = prepared.script.place(name);
            let time = prepared.time_at(place);
            let source = time.map_or(place, |time| time.source);
            let kind = time.map_or(values[place].kind(), TimeParameter::type_name);
            let sql_type = types.get(seen.len()).cloned();
            let sql_type = sql_type.unwrap_or_else(|| kind.to_owned());
            seen.push(name);
            let from = self.parameters[source].to_string();
            let entry = (self.names[source].clone(), from, values[place].to_string(), sql_type);
            if !trial.parameters.contains(&entry) {
                trial.parameters.push(entry);
            }
        }
    }

    fn known_plans(&self) -> MutexGuard<'_, Option<Arc<Vec<Prepared>>>> {
        self.plans.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn plans(&self, tx: &mut DbConnection) -> QueryResult<Arc<Vec<Prepared>>> {
        let mut known = self.known_plans();
        if let Some(plans) = &*known {
            let mut is_current = true;
            for Prepared { plan, .. } in plans.iter() {
                is_current &= tx.database().is_current(plan)?;
            }
            if is_current {
                return Ok(plans.clone());
            }
        }
        let (mut plans, mut names) = (Vec::new(), self.names.clone());
        for part in &self.parts {
            let prepared = part.script().map(|script| Prepared::sharing(tx, script, &mut names));
            plans.push(prepared.transpose()?.unwrap_or_default());
        }
        for emit in &self.emits {
            let prepared = emit.script().map(|script| Prepared::new(tx, script));
            plans.push(prepared.transpose()?.unwrap_or_default());
        }
        Ok(known.insert(Arc::new(plans)).clone())
    }

    /// An event's values, converted for the columns that they go into.
    fn values<'a>(
        &self,
        tx: &mut DbConnection,
        plans: &[Prepared],
        event: (&RawEvent<'a>, &Json<'a>),
    ) -> Result<Vec<Value<'a>>, String> {
        values(tx, (&self.names, &self.parameters), &plans[..self.parts.len()], self.storage, event)
    }

    /// Each event's values as its columns hold them, after its place; or the events that have none such.
    fn rows<'a>(
        &'a self,
        tx: &mut DbConnection,
        plans: &[Prepared],
        events: &'a [RawEvent<'_>],
        payloads: &'a [Json<'_>],
    ) -> Result<Vec<(usize, Vec<Value<'a>>)>, Vec<Failure>> {
        let mut rows = Vec::with_capacity(events.len());
        let mut failures = Vec::new();
        for (event, (context, payload)) in events.iter().zip(payloads).enumerate() {
            match self.values(tx, plans, (context, payload)) {
                Ok(values) => rows.push((event, values)),
                Err(reason) => {
                    failures.push(Failure { event, class: ErrorClass::Never, reason });
                }
            }
        }
        if failures.is_empty() { Ok(rows) } else { Err(failures) }
    }

    fn run(&self, tx: &mut DbConnection, events: &[RawEvent<'_>]) -> Result<Vec<Failure>, Error> {
        let payloads: Vec<Json<'_>> = events.iter().map(|event| event.payload.fields()).collect();
        let was_planned = self.known_plans().is_some();
        let mut plans = self.plans(tx)?;
        let mut fitting = self.rows(tx, &plans, events, &payloads);
        if fitting.is_err() && was_planned {
            // Columns may hold something else by now.
            self.known_plans().take();
            plans = self.plans(tx)?;
            fitting = self.rows(tx, &plans, events, &payloads);
        }
        let mut rows = match fitting {
            Ok(rows) => rows,
            Err(failures) => return Ok(failures),
        };
        // In the order of their rows, by which every process locks them: so none waits for another in a circle.
        rows.sort_by(|(_, one), (_, other)| {
            let mut places = self.row_parameters.iter();
            let found =
                places.find_map(|at| Some(one[*at].cmp(&other[*at])).filter(|it| it.is_ne()));
            found.unwrap_or(Ordering::Equal)
        });
        let (order, values): (Vec<usize>, Vec<Vec<Value<'_>>>) = rows.into_iter().unzip();
        // A query for messages has to find what its event has left, and not the next ones.
        let together = if self.emits.iter().any(|emit| emit.script().is_some()) {
            1
        } else {
            order.len().max(1)
        };
        for (order, values) in order.chunks(together).zip(values.chunks(together)) {
            let failures = self.run_together(tx, (events, &payloads, order), values, &plans)?;
            if !failures.is_empty() {
                return Ok(failures);
            }
        }
        Ok(Vec::new())
    }

    /// Runs all statements for the events of `order`, and lets them send their messages.
    fn run_together(
        &self,
        tx: &mut DbConnection,
        (events, payloads, order): (&[RawEvent<'_>], &[Json<'_>], &[usize]),
        values: &[Vec<Value<'_>>],
        plans: &[Prepared],
    ) -> Result<Vec<Failure>, Error> {
        for (part, prepared) in self.parts.iter().zip(plans) {
            match part {
                Part::Each(_) => {
                    let Prepared { script, plan, .. } = prepared;
                    let mut failures = tx.database().run(script, plan, values)?;
                    if !failures.is_empty() {
                        failures
                            .iter_mut()
                            .for_each(|failure| failure.event = order[failure.event]);
                        return Ok(failures);
                    }
                }
                Part::Batch { statement, counts_events, number } => {
                    let batch = match batch(events, payloads, order, self.storage) {
                        Ok(batch) => Value::Json(batch.into()),
                        Err(failure) => return Ok(vec![failure]),
                    };
                    let changed = tx.database().run_over(statement, &batch)?;
                    if *counts_events && changed != order.len() {
                        let count = order.len();
                        return Err(Error::retry(format!(
                            "statement {number} changed {changed} rows, and the batch has {count} events"
                        )));
                    }
                }
            }
        }
        // What they send keeps the order in which they came.
        let mut order = order.to_vec();
        order.sort_unstable();
        for event in &order {
            for (emit, prepared) in self.emits.iter().zip(&plans[self.parts.len()..]) {
                match emit.run(tx, &events[*event], &payloads[*event], prepared, self.storage) {
                    Ok(()) => {}
                    Err(Error { cause: Cause::Rejected(reason), .. }) => {
                        let class = ErrorClass::Never;
                        return Ok(vec![Failure { event: *event, class, reason }]);
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(Vec::new())
    }
}

impl Trial {
    fn add(
        &mut self,
        tx: &mut DbConnection,
        expected: Option<usize>,
        number: usize,
        shown: QueryResult<Shown>,
    ) {
        let shown = shown.map_err(|error| (tx.database().class_of(&error), error.to_string()));
        self.statements.push(match (shown, expected) {
            (Ok(Shown { changed, .. }), Some(expected)) if changed != expected => {
                let reason =
                    format!("statement {number} changed {changed} rows instead of {expected}");
                Err((ErrorClass::Later, reason))
            }
            (shown, _) => shown,
        });
    }
}

impl Part {
    /// A script for each of its statements.
    fn each(&self) -> Vec<Script> {
        match self {
            Self::Each(script) => script.each().collect(),
            Self::Batch { statement, number, .. } => {
                let step = Step { statement: statement.clone(), rows: None, number: *number };
                vec![Script { steps: vec![step], parameters: vec![BATCH.to_owned()] }]
            }
        }
    }

    fn script(&self) -> Option<&Script> {
        match self {
            Self::Each(script) => Some(script),
            Self::Batch { .. } => None,
        }
    }
}

/// What is wrong with a statement and the rows that it must change.
fn check(statement: &Statement, rows: Option<Rows>, database: &Kind) -> Result<(), String> {
    if rows.is_some() && database.counts_upserts_twice && statement.counts_otherwise() {
        return Err("MySQL and MariaDB count a row that was there already as two, and none of a statement that returns rows; \
                    leave `rows` out, the statement has its row in any case"
            .into());
    }
    if statement.is_of_batch() {
        if let Some(name) = statement.named().find(|name| *name != BATCH) {
            return Err(format!(
                "it runs once for all events of :{BATCH}, so there is no single :{name}; read it from the \
                 elements of :{BATCH}"
            ));
        }
        if let Some(Rows::Number(_)) = rows {
            let reason = "it runs once for a batch of any size; rows = \"events\" demands as many rows as the \
                          batch has events";
            return Err(reason.into());
        }
        if statement.updates_once_for_many() {
            let reason = "an UPDATE changes a row once, however many events of :batch are for it, and the others \
                          would be lost; sum them up by row with GROUP BY";
            return Err(reason.into());
        }
    } else if let Some(Rows::Of(RowsOf::Events)) = rows {
        return Err(format!("rows = \"events\" goes with :{BATCH}; write a number of rows"));
    }
    match statement.verb() {
        Verb::Query | Verb::Call if rows.is_some() => Err(
            "rows counts changed rows, and this statement is no INSERT, UPDATE, DELETE, REPLACE or MERGE; say \
             it for the others: { sql = \"…\", rows = 1 }"
                .into(),
        ),
        _ => Ok(()),
    }
}

/// The parameters by which the first statement that does so finds one row, or else the first that is looked for, or named. Events
/// of one row have the same values, and so keep their order.
fn row_parameters(statements: &[(Statement, Option<Rows>)]) -> Vec<&str> {
    let is_of_payload = |name: &&str| *name != BATCH && !OF_THE_EVENT.contains(name);
    let statements = || statements.iter().map(|(statement, _)| statement);
    let names_of_row = |statement| -> Vec<&str> {
        names_of_row(statement).into_iter().filter(is_of_payload).collect()
    };
    let sought = || statements().flat_map(Statement::sought).find(is_of_payload);
    let named = || statements().flat_map(Statement::named).find(is_of_payload);
    let found = statements().map(names_of_row).find(|names| !names.is_empty());
    found.unwrap_or_else(|| sought().or_else(named).into_iter().collect())
}

/// What a statement looks for, whole, in columns that it leaves as they are.
fn names_of_row(statement: &Statement) -> Vec<&str> {
    let columns = statement.columns().into_iter().filter(|met| met.is_sought && met.is_exact);
    let names = columns.map(|met| met.parameter);
    names.filter(|name| !statement.changes_what_it_seeks(name)).collect()
}

/// Statements for each event stay together: the second of one event comes before the first of the next, as if
/// each had come alone.
fn parts(statements: Vec<(Statement, Option<Rows>)>, parameters: &[String]) -> Vec<Part> {
    let mut parts = Vec::new();
    for (index, (statement, rows)) in statements.into_iter().enumerate() {
        let number = index + 1;
        if statement.is_of_batch() {
            parts.push(Part::Batch { statement, counts_events: rows.is_some(), number });
            continue;
        }
        let rows = match rows {
            Some(Rows::Number(rows)) => Some(rows),
            _ => None,
        };
        let step = Step { statement, rows, number };
        match parts.last_mut() {
            Some(Part::Each(script)) => script.steps.push(step),
            _ => parts
                .push(Part::Each(Script { steps: vec![step], parameters: parameters.to_vec() })),
        }
    }
    parts
}

/// The events as a JSON array of their payloads, each with its own `event_id`, `event_type`, `occurred_at` and
/// `message_id`, whatever the payload has by these names.
fn batch(
    events: &[RawEvent<'_>],
    payloads: &[Json<'_>],
    order: &[usize],
    storage: Storage,
) -> Result<String, Failure> {
    let mut text = String::from("[");
    for event in order {
        let (context, payload) = (&events[*event], &payloads[*event]);
        let Node::Object(members) = &payload.node else {
            let reason = format!("the payload is {}; :{BATCH} takes objects", payload.kind());
            return Err(Failure { event: *event, class: ErrorClass::Never, reason });
        };
        let time = context.occurred_at.map(|time| storage.batch_text(time));
        let added = [
            ("event_id", Some(context.event_id)),
            ("event_type", Some(context.event_type)),
            ("occurred_at", time.as_deref()),
            ("message_id", Some(context.message_id)),
        ];
        let quoted = |text: &str| serde_json::to_string(text).expect("text can be written");
        let added = added
            .into_iter()
            .map(|(name, value)| format!("\"{name}\":{}", value.map_or("null".to_owned(), quoted)));
        let own = members.iter().filter(|(name, _)| !OF_THE_EVENT.contains(&name.as_ref()));
        let own = own.map(|(name, value)| format!("{}:{}", quoted(name), value.text));
        text.push_str(if text.len() == 1 { "{" } else { ",{" });
        text.push_str(&added.chain(own).collect::<Vec<_>>().join(","));
        text.push('}');
    }
    text.push(']');
    Ok(text)
}

impl std::fmt::Debug for DeclaredApplier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "DeclaredApplier({})", self.event_type)
    }
}

impl AnyApplier for DeclaredApplier {
    fn may_commit(&self) -> bool {
        self.may_commit
    }

    fn apply(&self, tx: &mut DbConnection, events: &[RawEvent<'_>]) -> Result<Vec<Failure>, Error> {
        let applied = self.run(tx, events);
        if !matches!(&applied, Ok(failures) if failures.is_empty()) {
            self.known_plans().take();
        }
        applied
    }
}
