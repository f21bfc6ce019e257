//! Validates an applier's configuration without a database.

use std::collections::BTreeMap;
use std::sync::Mutex;

use super::definition::{DeclaredApplier, RowKey, statement_key};
use super::spec::{
    DeclaredApplierError, DeclaredApplierSpec, Rows, RowsOf, StatementSpec, StatementsSpec,
};
use crate::applier::condition::Condition;
use crate::applier::emit::{Emit, EmitSpec};
use crate::applier::ordering::OrderingRule;
use crate::applier::parameter::{METADATA_PARAMETERS, ParameterSpec};
use crate::applier::step::DeclaredStep;
use crate::applier::time::Storage;
use crate::sql::{BATCH, Statement, Verb};
use crate::store::{BackendInfo, Step};

type Parameters = BTreeMap<String, ParameterSpec>;

fn invalid(key: &str, reason: impl Into<String>) -> DeclaredApplierError {
    DeclaredApplierError { key: key.to_owned(), reason: reason.into() }
}

impl DeclaredApplier {
    pub fn new(
        spec: DeclaredApplierSpec,
        database: &BackendInfo,
    ) -> Result<Self, DeclaredApplierError> {
        if spec.event_type.is_empty() {
            return Err(invalid("event_type", "must not be empty"));
        }
        let steps = steps(spec.sql, spec.rows, &spec.parameters, database)?;
        let has_calls = steps.iter().any(|it| it.step.statement.verb() == Verb::Call);
        let ordering = OrderingRule::new(
            spec.ordering_key.as_deref(),
            spec.order_by.as_deref(),
            &spec.parameters,
        )
        .map_err(|(key, reason)| invalid(key, reason))?;
        let condition =
            Condition::new(spec.when.as_ref(), spec.unless.as_ref(), false, &spec.parameters)
                .map_err(|(key, reason)| invalid(key, reason))?;
        let applier = Self {
            condition,
            ordering,
            event_type: spec.event_type,
            row_keys: row_keys(&steps),
            steps,
            emits: emits(spec.emit, &spec.parameters, database)?,
            may_commit: has_calls && database.procedures_commit,
            storage: Storage::of(database),
            prepared: Mutex::default(),
        };
        for (name, parameter) in &spec.parameters {
            applier
                .check_parameter(name, parameter)
                .map_err(|reason| invalid(&format!("parameters.{name}"), reason))?;
        }
        Ok(applier)
    }

    fn check_parameter(&self, name: &str, spec: &ParameterSpec) -> Result<(), String> {
        let only_optional = ParameterSpec { optional: true, ..ParameterSpec::default() };
        let is_optional_time = name == "occurred_at" && *spec == only_optional;
        if METADATA_PARAMETERS.contains(&name) && spec.pointer.is_none() && !is_optional_time {
            return Err(format!(
                "this parameter is event metadata and takes no settings; to use the payload field \
                 of that name, add pointer = \"/{name}\""
            ));
        }
        let inputs = self.inputs().map(|input| &input.name);
        let emitted = self.other_parameters().map(|(name, _)| name);
        if !inputs.chain(emitted).any(|used| used == name) {
            return Err(format!("no statement uses this parameter; remove it, or use :{name}"));
        }
        if spec.optional && self.statements().any(|statement| statement.null_propagates(name)) {
            return Err(format!(
                "a calculation with NULL gives NULL, so an event without {name} would erase the \
                 result; write coalesce(:{name}, 0)"
            ));
        }
        Ok(())
    }
}

fn steps(
    sql: StatementsSpec,
    default_rows: Option<Rows>,
    parameters: &Parameters,
    database: &BackendInfo,
) -> Result<Vec<DeclaredStep>, DeclaredApplierError> {
    let specs = match sql {
        StatementsSpec::Several(specs) => specs,
        StatementsSpec::One(StatementSpec::Text(sql)) => {
            vec![StatementSpec::Table {
                sql,
                rows: default_rows,
                for_each: None,
                when: None,
                unless: None,
            }]
        }
        StatementsSpec::One(StatementSpec::Table { sql, rows, for_each, when, unless }) => {
            vec![StatementSpec::Table { sql, rows: rows.or(default_rows), for_each, when, unless }]
        }
    };
    let mut steps = Vec::with_capacity(specs.len());
    for (index, spec) in specs.iter().enumerate() {
        let key = statement_key(index, specs.len());
        let (StatementSpec::Text(sql) | StatementSpec::Table { sql, .. }) = spec;
        let statement = Statement::parse(sql, database.dialect)
            .map_err(|error| invalid(&key, error.to_string()))?;
        // Statements in a list inherit the applier's `rows` if they report a row count.
        let inherited =
            default_rows.filter(|rows| check(&statement, Some(*rows), database).is_ok());
        let (rows, for_each, condition) = match spec {
            StatementSpec::Text(_) => (inherited, None, Condition::default()),
            StatementSpec::Table { rows, for_each: None, when: None, unless: None, .. } => {
                (*rows, None, Condition::default())
            }
            StatementSpec::Table { rows, for_each, when, unless, .. } => {
                let condition =
                    Condition::new(when.as_ref(), unless.as_ref(), for_each.is_some(), parameters)
                        .map_err(|(name, reason)| invalid(&format!("{key}.{name}"), reason))?;
                (rows.or(inherited), for_each.as_deref(), condition)
            }
        };
        check(&statement, rows, database).map_err(|reason| invalid(&key, reason))?;
        let array = for_each.map(|text| array_name(text, &statement, database)).transpose();
        let array = array.map_err(|reason| invalid(&format!("{key}.for_each"), reason))?;
        let rows = rows.map(|rows| if let Rows::Number(rows) = rows { rows } else { 1 });
        let repeats = array.is_some() || !condition.is_empty();
        let step = Step { statement, rows, number: index + 1, repeats };
        steps.push(DeclaredStep::new(step, array, condition, parameters));
    }
    if steps.is_empty() {
        return Err(invalid("sql", "there is no statement"));
    }
    if default_rows.is_some() && steps.iter().all(|it| it.step.rows.is_none()) {
        return Err(invalid("rows", "does not apply to any statement in the list; remove it"));
    }
    Ok(steps)
}

fn array_name<'a>(
    text: &'a str,
    statement: &Statement,
    database: &BackendInfo,
) -> Result<&'a str, String> {
    if statement.uses_batch() {
        return Err(format!("a statement with :{BATCH} runs once per batch; remove for_each"));
    }
    let is_field = |name: &&str| {
        let probe = Statement::parse(&format!("SELECT :{name}"), database.dialect);
        probe.is_ok_and(|it| it.parameter_names().eq([*name]))
            && *name != BATCH
            && !METADATA_PARAMETERS.contains(name)
    };
    let name = text.strip_prefix(':').filter(is_field);
    name.ok_or_else(|| "expected a parameter that names a payload array, such as \":items\"".into())
}

fn emits(
    specs: Vec<EmitSpec>,
    parameters: &Parameters,
    database: &BackendInfo,
) -> Result<Vec<Emit>, DeclaredApplierError> {
    let mut emits: Vec<Emit> = Vec::new();
    for (index, spec) in specs.into_iter().enumerate() {
        let mut emit = Emit::new(spec, parameters, database)
            .map_err(|(key, reason)| invalid(&format!("emit[{index}].{key}"), reason))?;
        let previous = emits.iter().rfind(|other| other.target == emit.target);
        emit.position = previous.map_or(0, |previous| previous.position + 1);
        emits.push(emit);
    }
    Ok(emits)
}

fn check(statement: &Statement, rows: Option<Rows>, database: &BackendInfo) -> Result<(), String> {
    if rows.is_some() && database.counts_upserts_twice && statement.has_unreliable_mysql_row_count()
    {
        let reason = "MySQL and MariaDB count an upserted or replaced row twice, and report no \
                      count with RETURNING; remove `rows` from this statement";
        return Err(reason.into());
    }
    if statement.uses_batch() {
        if let Some(name) = statement.parameter_names().find(|name| *name != BATCH) {
            return Err(format!(
                "a statement with :{BATCH} runs once per batch and cannot use :{name}; read the \
                 field from the elements of :{BATCH}"
            ));
        }
        if let Some(Rows::Number(_)) = rows {
            let reason = "a statement with :batch cannot have a fixed row count; use \
                          rows = \"events\" to require one row per event";
            return Err(reason.into());
        }
        if statement.has_ungrouped_batch_update() {
            let reason = "an UPDATE changes a row once, so further events in :batch for that row \
                          would be lost; aggregate the events with GROUP BY";
            return Err(reason.into());
        }
    } else if let Some(Rows::Of(RowsOf::Events)) = rows {
        return Err(format!("rows = \"events\" requires :{BATCH}; use a number instead"));
    }
    match statement.verb() {
        Verb::Query | Verb::Call if rows.is_some() => Err(
            "rows counts changed rows, so the outermost statement must be INSERT, UPDATE, DELETE, \
             REPLACE or MERGE; remove rows from this statement"
                .into(),
        ),
        _ => Ok(()),
    }
}

/// Lists the parameters that most likely identify the changed row. In order of preference: the
/// first WHERE key, the first WHERE parameter, the first parameter.
fn row_keys(steps: &[DeclaredStep]) -> Vec<RowKey> {
    let keys = |names_in: fn(&Statement) -> Vec<&str>, limit: usize| {
        steps.iter().enumerate().filter(|(_, it)| it.array.is_none()).filter_map(
            move |(step, it)| {
                let names = names_in(&it.step.statement)
                    .into_iter()
                    .filter(|name| !METADATA_PARAMETERS.contains(name));
                let inputs =
                    names.filter_map(|name| it.inputs.iter().rposition(|input| input.name == name));
                let inputs: Vec<_> = inputs.take(limit).collect();
                (!inputs.is_empty()).then_some(RowKey { step, inputs })
            },
        )
    };
    keys(Statement::row_key_parameters, usize::MAX)
        .chain(keys(|statement| statement.where_parameters().collect(), 1))
        .chain(keys(|statement| statement.parameter_names().collect(), 1))
        .collect()
}
