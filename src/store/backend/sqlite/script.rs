//! Runs declared statements on SQLite, one at a time.

use diesel::connection::SimpleConnection;
use diesel::prelude::*;
use diesel::query_builder::{AstPass, Query, QueryFragment, QueryId};
use diesel::serialize::{IsNull, Output, ToSql};
use diesel::sql_types::{BigInt, Binary, Bool, Double, Nullable, Text, Untyped};
use diesel::sqlite::Sqlite;

use crate::sql::Statement;
use crate::store::backend::bound::Bound;
use crate::store::backend::rows::{NumberRow, TextRow};
use crate::store::backend::script::{Failure, Plan, ScriptOps, StatementOutput, Step, StepValues};
use crate::store::types::{ParameterTarget, TIME_FORMAT, Value, is_double};

impl ScriptOps for SqliteConnection {
    fn plan(&mut self, steps: &[Step]) -> QueryResult<Plan> {
        let mut targets = Vec::new();
        for Step { statement, .. } in steps {
            self.batch_execute(&format!("EXPLAIN {}", statement.sql(|_| "NULL".to_owned())))?;
            targets.push(super::types::targets(self, statement)?);
        }
        let version: NumberRow =
            diesel::sql_query("SELECT schema_version AS number FROM pragma_schema_version")
                .get_result(self)?;
        let unchanged = format!(
            "SELECT schema_version = {} AS number FROM pragma_schema_version",
            version.number
        );
        Ok(Plan { steps: steps.to_vec(), targets, unchanged, ..Plan::default() })
    }

    /// The schema cannot change later, because this transaction holds the write lock.
    fn is_current(&mut self, plan: &Plan) -> QueryResult<bool> {
        let mut is_current = || diesel::sql_query(&plan.unchanged).get_result::<NumberRow>(self);
        Ok(plan.unchanged.is_empty() || is_current()?.number == 1)
    }

    fn run(&mut self, plan: &Plan, events: &[&[StepValues<'_>]]) -> QueryResult<Vec<Failure>> {
        // A failure rolls back all events since the previous failure. Rerun those, skip the failed
        // event, and continue.
        let mut failures = Vec::new();
        let (mut done, mut until) = (0, events.len());
        while done < events.len() {
            self.batch_execute("SAVEPOINT hapax_events")?;
            let failed = (done..until).find_map(|event| {
                let failed = plan.run_event(self, events[event], execute).transpose()?;
                Some(failed.map(|(class, reason)| Failure { event, class, reason }))
            });
            match failed.transpose()? {
                None => {
                    done = until + 1;
                    until = events.len();
                    self.batch_execute("RELEASE hapax_events")?;
                }
                Some(failure) => {
                    // ROLLBACK TO fails if the error ended the whole transaction.
                    self.batch_execute("ROLLBACK TO hapax_events; RELEASE hapax_events")?;
                    until = failure.event;
                    failures.push(failure);
                }
            }
        }
        Ok(failures)
    }

    fn dry_run(
        &mut self,
        statement: &Statement,
        _: &[ParameterTarget],
        values: &[Value<'_>],
    ) -> QueryResult<StatementOutput> {
        Ok(StatementOutput { changed: execute(self, statement, values)?, rows: Vec::new() })
    }

    fn query_bodies(
        &mut self,
        statement: &Statement,
        _: &[ParameterTarget],
        values: &[Value<'_>],
    ) -> QueryResult<Vec<String>> {
        let rows: Vec<TextRow> = Bodies(Bound::new(statement, values)).load(self)?;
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

struct Bodies<'a>(Bound<'a>);

impl QueryFragment<Sqlite> for Bodies<'_> {
    fn walk_ast<'b>(&'b self, mut out: AstPass<'_, 'b, Sqlite>) -> QueryResult<()> {
        out.push_sql("SELECT coalesce(CAST(body AS TEXT), '') AS sentence FROM (");
        self.0.walk_ast(out.reborrow())?;
        out.push_sql("\n)");
        Ok(())
    }
}

impl QueryId for Bodies<'_> {
    type QueryId = ();
    const HAS_STATIC_QUERY_ID: bool = false;
}

impl Query for Bodies<'_> {
    type SqlType = Untyped;
}

impl<C> RunQueryDsl<C> for Bodies<'_> {}

fn execute(
    connection: &mut SqliteConnection,
    statement: &Statement,
    values: &[Value<'_>],
) -> QueryResult<usize> {
    Bound::new(statement, values).execute(connection)
}

impl QueryFragment<Sqlite> for Bound<'_> {
    fn walk_ast<'b>(&'b self, mut out: AstPass<'_, 'b, Sqlite>) -> QueryResult<()> {
        self.walk(&mut out, |out, value| match value {
            Value::Boolean(value) => out.push_bind_param::<Bool, _>(value),
            Value::Integer(number) => out.push_bind_param::<BigInt, _>(number),
            Value::Decimal(digits) if is_double(digits) => {
                out.push_bind_param::<Nullable<Double>, _>(value)
            }
            Value::Array(_) => unreachable!("only PostgreSQL has arrays"),
            Value::Bytes(bytes) => out.push_bind_param::<Binary, _>(bytes),
            Value::Null | Value::Decimal(_) | Value::Text(_) | Value::Json(_) | Value::Time(_) => {
                out.push_bind_param::<Nullable<Text>, _>(value)
            }
        })
    }
}

impl ToSql<Nullable<Double>, Sqlite> for Value<'_> {
    fn to_sql<'b>(&'b self, out: &mut Output<'b, '_, Sqlite>) -> diesel::serialize::Result {
        let Self::Decimal(digits) = self else { return Ok(IsNull::Yes) };
        out.set_value(digits.parse::<f64>()?);
        Ok(IsNull::No)
    }
}

/// Binds decimals, JSON and times as text, because SQLite has no such types.
impl ToSql<Nullable<Text>, Sqlite> for Value<'_> {
    fn to_sql<'b>(&'b self, out: &mut Output<'b, '_, Sqlite>) -> diesel::serialize::Result {
        match self {
            Self::Text(text) | Self::Json(text) => out.set_value(text.as_ref()),
            Self::Decimal(digits) => out.set_value(digits.as_str()),
            Self::Time(time) => out.set_value(time.format(TIME_FORMAT).to_string()),
            _ => return Ok(IsNull::Yes),
        }
        Ok(IsNull::No)
    }
}
