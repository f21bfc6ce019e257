//! A script on SQLite, which runs in this process: statement by statement.

use diesel::connection::SimpleConnection;
use diesel::prelude::*;
use diesel::query_builder::{AstPass, Query, QueryFragment, QueryId};
use diesel::result::QueryResult;
use diesel::serialize::{IsNull, Output, ToSql};
use diesel::sql_types::{BigInt, Binary, Bool, Double, Nullable, Text, Untyped};
use diesel::sqlite::{Sqlite, SqliteConnection};

use super::super::answers::{Number, Sentence};
use crate::sql::Statement;
use crate::store::bound::Bound;
use crate::store::column::Target;
use crate::store::script::{Failure, Plan, Scripts, Shown, Step, StepValues};
use crate::store::value::{TIME_FORMAT, Value, is_double};

impl Scripts for SqliteConnection {
    fn plan(&mut self, steps: &[Step]) -> QueryResult<Plan> {
        let mut targets = Vec::new();
        for Step { statement, .. } in steps {
            self.batch_execute(&format!("EXPLAIN {}", statement.sql(|_| "NULL".to_owned())))?;
            targets.push(super::types::targets(self, statement)?);
        }
        let version: Number =
            diesel::sql_query("SELECT schema_version AS number FROM pragma_schema_version")
                .get_result(self)?;
        let unchanged = format!(
            "SELECT schema_version = {} AS number FROM pragma_schema_version",
            version.number
        );
        Ok(Plan { steps: steps.to_vec(), targets, unchanged, ..Plan::default() })
    }

    /// Nobody else changes them while this transaction may write.
    fn is_current(&mut self, plan: &Plan) -> QueryResult<bool> {
        let mut is_current = || diesel::sql_query(&plan.unchanged).get_result::<Number>(self);
        Ok(plan.unchanged.is_empty() || is_current()?.number == 1)
    }

    fn run(&mut self, plan: &Plan, events: &[&[StepValues<'_>]]) -> QueryResult<Vec<Failure>> {
        // One that fails takes those since the last failure back with it; they are run once more, and then the next.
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
                    // An error if the whole transaction is gone.
                    self.batch_execute("ROLLBACK TO hapax_events; RELEASE hapax_events")?;
                    until = failure.event;
                    failures.push(failure);
                }
            }
        }
        Ok(failures)
    }

    fn show(
        &mut self,
        statement: &Statement,
        _: &[Target],
        values: &[Value<'_>],
    ) -> QueryResult<Shown> {
        Ok(Shown { changed: execute(self, statement, values)?, rows: Vec::new() })
    }

    fn bodies(
        &mut self,
        statement: &Statement,
        _: &[Target],
        values: &[Value<'_>],
    ) -> QueryResult<Vec<String>> {
        let rows: Vec<Sentence> = Bodies(Bound::new(statement, values)).load(self)?;
        Ok(rows.into_iter().map(|row| row.sentence).collect())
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

/// The types that SQLite does not have, as text.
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
