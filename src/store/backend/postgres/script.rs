//! Runs declared statements on PostgreSQL, in one anonymous block per batch. The block needs no
//! session state or privilege, so it works behind any proxy. Values are passed in a
//! transaction-local setting, which keeps the SQL constant for statistics and keeps payloads out of
//! the server log.

use diesel::connection::SimpleConnection;
use diesel::pg::Pg;
use diesel::prelude::*;
use diesel::query_builder::{AstPass, QueryFragment};
use diesel::result::Error;
use diesel::serialize::{IsNull, Output, ToSql};
use diesel::sql_types::{Bool, Jsonb, Nullable, Text};

use super::block::{self, EVENTS_FAILED};
use super::errors::{classify_sqlstate, sqlstate};
use super::literal::literal;
use super::types;
use crate::sql::{Statement, Verb};
use crate::store::backend::bound::Bound;
use crate::store::backend::rows::TextRow;
use crate::store::backend::script::{Failure, Plan, ScriptOps, StatementOutput, Step, StepValues};
use crate::store::types::{ParameterTarget, Value};

impl ScriptOps for PgConnection {
    fn plan(&mut self, steps: &[Step]) -> QueryResult<Plan> {
        let found = steps.iter().map(|step| types::targets(self, &step.statement));
        let (targets, guards): (Vec<_>, String) = found.collect::<QueryResult<_>>()?;
        let block = block::block(steps, &targets, &guards);
        Ok(Plan { steps: steps.to_vec(), targets, block, runs_on_server: true, ..Plan::default() })
    }

    fn run(&mut self, plan: &Plan, events: &[&[StepValues<'_>]]) -> QueryResult<Vec<Failure>> {
        // `IS NULL` stops the server from echoing the whole value.
        let set = set_config("hapax.events", block::input(&plan.steps, events), true).is_null();
        diesel::select(set).execute(self)?;
        match self.batch_execute(&plan.block) {
            Ok(()) => Ok(Vec::new()),
            Err(error) if sqlstate(&error).as_deref() == Some(EVENTS_FAILED) => failures(&error),
            Err(error) => Err(error),
        }
    }

    fn dry_run(
        &mut self,
        statement: &Statement,
        targets: &[ParameterTarget],
        values: &[Value<'_>],
    ) -> QueryResult<StatementOutput> {
        let sql =
            statement.sql_by_position(|index| literal(&values[index], &targets[index].sql_type));
        // WITH and MERGE statements cannot always be wrapped in a CTE to return their rows.
        let is_plain = !["with", "merge"].iter().any(|word| statement.begins_with(word));
        let shown = match (statement.verb(), statement.returns_rows()) {
            (Verb::Query, _) if is_plain => format!("({sql}\n)"),
            (Verb::Change, false) if is_plain => format!("({sql}\nRETURNING *)"),
            (Verb::Change, true) if is_plain => format!("({sql}\n)"),
            _ => {
                let changed = diesel::sql_query(sql).execute(self)?;
                return Ok(StatementOutput { changed, rows: Vec::new() });
            }
        };
        let sql =
            format!("WITH hapax AS {shown} SELECT to_jsonb(hapax)::text AS sentence FROM hapax");
        let rows: Vec<TextRow> = diesel::sql_query(sql).load(self)?;
        Ok(StatementOutput {
            changed: rows.len(),
            rows: rows.into_iter().map(|row| row.text).collect(),
        })
    }

    fn query_bodies(
        &mut self,
        statement: &Statement,
        targets: &[ParameterTarget],
        values: &[Value<'_>],
    ) -> QueryResult<Vec<String>> {
        let sql =
            statement.sql_by_position(|index| literal(&values[index], &targets[index].sql_type));
        let sql = format!("SELECT coalesce(body::text, '') AS sentence FROM ({sql}\n) AS hapax");
        let rows: Vec<TextRow> = diesel::sql_query(sql).load(self)?;
        Ok(rows.into_iter().map(|row| row.text).collect())
    }

    fn execute_for_batch(
        &mut self,
        statement: &Statement,
        batch: &Value<'_>,
    ) -> QueryResult<usize> {
        Bound::new(statement, std::iter::repeat(batch)).execute(self)
    }
}

diesel::define_sql_function! {
    fn set_config(name: Text, value: Text, is_local: Bool) -> Text;
}

fn failures(error: &Error) -> QueryResult<Vec<Failure>> {
    let Error::DatabaseError(_, information) = error else { return Ok(Vec::new()) };
    let details = information.details().unwrap_or_default();
    let found: Vec<(usize, String, String)> = serde_json::from_str(details)
        .map_err(|error| Error::DeserializationError(Box::new(error)))?;
    let failure = |(event, state, reason): (usize, String, String)| Failure {
        event,
        class: classify_sqlstate(Some(&state)),
        reason,
    };
    Ok(found.into_iter().map(failure).collect())
}

/// Only `:batch` is bound as a parameter. Other values go through the block.
impl QueryFragment<Pg> for Bound<'_> {
    fn walk_ast<'b>(&'b self, mut out: AstPass<'_, 'b, Pg>) -> QueryResult<()> {
        self.walk(&mut out, |out, value| match value {
            Value::Json(_) => out.push_bind_param::<Nullable<Jsonb>, _>(value),
            _ => Err(Error::SerializationError("only :batch can be bound as a parameter".into())),
        })
    }
}

/// The binary form of jsonb is a version byte and the text (`jsonb_recv` in PostgreSQL's
/// `jsonb.c`).
impl ToSql<Nullable<Jsonb>, Pg> for Value<'_> {
    fn to_sql<'b>(&'b self, out: &mut Output<'b, '_, Pg>) -> diesel::serialize::Result {
        let Self::Json(text) = self else { return Ok(IsNull::Yes) };
        std::io::Write::write_all(out, &[1])?;
        std::io::Write::write_all(out, text.as_bytes())?;
        Ok(IsNull::No)
    }
}
