//! A script on SQLite, which runs in this process: statement by statement.

use diesel::connection::SimpleConnection;
use diesel::prelude::*;
use diesel::query_builder::{AstPass, Query, QueryFragment, QueryId};
use diesel::result::QueryResult;
use diesel::serialize::{IsNull, Output, ToSql};
use diesel::sql_types::{BigInt, Binary, Bool, Double, Nullable, Text, Untyped};
use diesel::sqlite::{Sqlite, SqliteConnection};

use super::super::answers::{ColumnOf, Number, Sentence};
use crate::store::database::ErrorClass;
use crate::store::script::{Failure, Plan, Script, Scripts, Shown, Step};
use crate::store::statement::{Bound, Statement, TIME_FORMAT, Value};
use crate::store::time_column::TimeUse;

/// What columns of a name hold, by its rules for types (<https://www.sqlite.org/datatype3.html>), but for those that mean times,
/// mostly.
const COLUMNS: &str = "SELECT s.name AS of_table, CASE WHEN c.type LIKE '%INT%' THEN 'integer'
    WHEN c.type LIKE '%CHAR%' OR c.type LIKE '%CLOB%' OR c.type LIKE '%TEXT%' THEN 'text'
    WHEN c.type LIKE '%REAL%' OR c.type LIKE '%FLOA%' OR c.type LIKE '%DOUB%' OR c.type LIKE '%DEC%'
    OR c.type LIKE '%NUM%' THEN 'number' ELSE '' END AS holds
    FROM sqlite_schema AS s, pragma_table_info(s.name) AS c
    WHERE s.type = 'table' AND lower(c.name) = lower(?)";

impl Scripts for SqliteConnection {
    fn time_uses(&mut self, statement: &Statement) -> QueryResult<Vec<Option<TimeUse>>> {
        super::time::uses(self, statement)
    }

    fn plan(&mut self, script: &Script) -> QueryResult<Plan> {
        for step in &script.steps {
            let sql = step.statement.sql(|_| "NULL".to_owned());
            self.batch_execute(&format!("EXPLAIN {sql}"))?;
        }
        let columns = script.columns(|name| {
            let found: Vec<ColumnOf> =
                diesel::sql_query(COLUMNS).bind::<Text, _>(name).load(self)?;
            Ok(found.into_iter().map(ColumnOf::read).collect())
        })?;
        let version: Number =
            diesel::sql_query("SELECT schema_version AS number FROM pragma_schema_version")
                .get_result(self)?;
        let unchanged = format!(
            "SELECT schema_version = {} AS number FROM pragma_schema_version",
            version.number
        );
        Ok(Plan { columns, unchanged, ..Plan::default() })
    }

    /// Nobody else changes them while this transaction may write.
    fn is_current(&mut self, plan: &Plan) -> QueryResult<bool> {
        let mut is_current = || diesel::sql_query(&plan.unchanged).get_result::<Number>(self);
        Ok(plan.unchanged.is_empty() || is_current()?.number == 1)
    }

    fn run(
        &mut self,
        script: &Script,
        _: &Plan,
        events: &[Vec<Value<'_>>],
    ) -> QueryResult<Vec<Failure>> {
        // One that fails takes those since the last failure back with it; they are run once more, and then the next.
        let mut failures = Vec::new();
        let (mut done, mut until) = (0, events.len());
        while done < events.len() {
            self.batch_execute("SAVEPOINT hapax_events")?;
            let failed = (done..until).find_map(|event| {
                let failed = run_one(self, script, &events[event])?;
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
        script: &Script,
        step: &Step,
        _: &[String],
        values: &[Value<'_>],
    ) -> QueryResult<Shown> {
        let bound = step.statement.bind(|name| &values[script.place(name)]);
        Ok(Shown { changed: bound.execute(self)?, rows: Vec::new() })
    }

    fn bodies(
        &mut self,
        script: &Script,
        _: &[String],
        values: &[Value<'_>],
    ) -> QueryResult<Vec<String>> {
        let bound = script.steps[0].statement.bind(|name| &values[script.place(name)]);
        let rows: Vec<Sentence> = Bodies(bound).load(self)?;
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

/// Why the event failed, if it did.
fn run_one(
    connection: &mut SqliteConnection,
    script: &Script,
    values: &[Value<'_>],
) -> Option<QueryResult<(ErrorClass, String)>> {
    script.steps.iter().find_map(|step| {
        let ran = step.statement.bind(|name| &values[script.place(name)]).execute(connection);
        step.judge(connection, ran).transpose()
    })
}

impl QueryFragment<Sqlite> for Bound<'_> {
    fn walk_ast<'b>(&'b self, mut out: AstPass<'_, 'b, Sqlite>) -> QueryResult<()> {
        self.walk(&mut out, |out, value| match value {
            Value::Boolean(value) => out.push_bind_param::<Bool, _>(value),
            Value::Integer(number) => out.push_bind_param::<BigInt, _>(number),
            Value::Decimal(digits) if is_double(digits) => {
                out.push_bind_param::<Nullable<Double>, _>(value)
            }
            Value::Bytes(bytes) => out.push_bind_param::<Binary, _>(bytes),
            Value::Null | Value::Decimal(_) | Value::Text(_) | Value::Json(_) | Value::Time(_) => {
                out.push_bind_param::<Nullable<Text>, _>(value)
            }
        })
    }
}

/// Whether SQLite, which knows no decimals, can give the same digits back. Others are kept as text.
fn is_double(digits: &str) -> bool {
    digits.parse::<f64>().is_ok_and(|number| number.to_string() == digits)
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
