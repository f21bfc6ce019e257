//! Runs declared statements on MariaDB and MySQL. MariaDB 10.6 and later run a whole batch in an
//! anonymous block. Other servers take one round trip per statement and event.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use diesel::connection::SimpleConnection;
use diesel::mysql::Mysql;
use diesel::prelude::*;
use diesel::query_builder::{AstPass, QueryFragment, QueryId};
use diesel::serialize::{IsNull, Output, ToSql};
use diesel::sql_types::{BigInt, Binary, Bool, Nullable, Numeric, Text};

use super::block::{COLUMNS_CHANGED, EVENTS_FAILED, block};
use super::errors::classify_error_number;
use super::literal::{literal, quoted};
use super::types::Types;
use crate::sql::{Statement, Verb};
use crate::store::backend::bound::Bound;
use crate::store::backend::rows::{NumberRow, TextRow};
use crate::store::backend::script::{
    Failure, Plan, ScriptOps, StatementOutput, Step, StepValues, columns_changed,
};
use crate::store::backend::traits::TransactionOps;
use crate::store::types::{ErrorClass, ParameterTarget, TIME_FORMAT, Value};

/// Below MariaDB's default `max_allowed_packet`. A larger batch runs statement by statement.
const MAX_BLOCK_BYTES: usize = 15 << 20;

/// MySQL 8 types the parameter in `FROM (SELECT ?) AS t` as VARCHAR(16383), and truncates a longer
/// value without a warning. A literal keeps its length.
const MAX_DERIVED_BYTES: usize = 16_383;

impl ScriptOps for MysqlConnection {
    fn plan(&mut self, steps: &[Step]) -> QueryResult<Plan> {
        let (mut steps, mut targets, mut types) = (steps.to_vec(), Vec::new(), Types::default());
        for step in &mut steps {
            let sent = match prepare(self, &step.statement) {
                Ok(()) => step.statement.clone(),
                Err(error) if error.to_string().starts_with("Illegal mix of collations") => {
                    let converted =
                        types.with_column_charsets(self, &step.statement).ok_or(error)?;
                    prepare(self, &converted)?;
                    converted
                }
                Err(error) => return Err(error),
            };
            // EXPLAIN locks the table definitions until the transaction ends. It fails for CALL.
            _ = self.batch_execute(&format!("EXPLAIN {}", sent.sql(|_| "NULL".to_owned())));
            targets.push(types.targets(self, &step.statement)?);
            step.statement = sent;
        }
        // Only MariaDB 10.6 and later execute this versioned comment.
        let has_blocks: NumberRow =
            diesel::sql_query("SELECT 0 /*M!100600 + 1 */ AS number").get_result(self)?;
        let (unchanged, runs_on_server) = (types.unchanged(self), has_blocks.number > 0);
        Ok(Plan { steps, targets, unchanged, runs_on_server, ..Plan::default() })
    }

    fn run(&mut self, plan: &Plan, events: &[&[StepValues<'_>]]) -> QueryResult<Vec<Failure>> {
        let block = plan.runs_on_server.then(|| block(plan, events));
        let Some(block) = block.filter(|block| block.len() <= MAX_BLOCK_BYTES) else {
            let failures = run_one_by_one(self, plan, events)?;
            // The statements hold metadata locks now, so the types cannot change after this check.
            if failures.is_empty() && !plan.unchanged.is_empty() {
                let is_unchanged: NumberRow =
                    diesel::sql_query(&plan.unchanged).get_result(self)?;
                if is_unchanged.number == 0 {
                    return Err(columns_changed());
                }
            }
            return Ok(failures);
        };
        let Err(error) = self.batch_execute(&block) else {
            return Ok(Vec::new());
        };
        if error.to_string().starts_with(COLUMNS_CHANGED) {
            return Err(columns_changed());
        }
        if !error.to_string().starts_with(EVENTS_FAILED) {
            return match self.classify(&error) {
                // Strict mode turns warnings ("Data truncated") into errors that bypass handlers.
                ErrorClass::Permanent | ErrorClass::Transient if events.len() > 1 => {
                    self.batch_execute("ROLLBACK TO SAVEPOINT hapax")?;
                    match run_one_by_one(self, plan, events)? {
                        failures if failures.is_empty() => Err(error),
                        failures => Ok(failures),
                    }
                }
                _ => Err(error),
            };
        }
        let failed: TextRow =
            diesel::sql_query("SELECT @hapax_failed AS sentence").get_result(self)?;
        let found: Vec<(usize, i64, Option<String>)> =
            serde_json::from_str(&format!("[{}]", failed.text))
                .map_err(|error| diesel::result::Error::DeserializationError(Box::new(error)))?;
        // The message is NULL if it is invalid in its character set.
        let failure = |(event, number, reason): (usize, i64, Option<String>)| Failure {
            event,
            class: classify_error_number(number),
            reason: reason.unwrap_or_else(|| format!("error {number}")),
        };
        Ok(found.into_iter().map(failure).collect())
    }

    fn dry_run(
        &mut self,
        statement: &Statement,
        _: &[ParameterTarget],
        values: &[Value<'_>],
    ) -> QueryResult<StatementOutput> {
        Ok(StatementOutput { changed: execute(self, statement, values, "")?, rows: Vec::new() })
    }

    fn query_bodies(
        &mut self,
        statement: &Statement,
        _: &[ParameterTarget],
        values: &[Value<'_>],
    ) -> QueryResult<Vec<String>> {
        let mut sql = statement.sql_by_position(|index| literal(&values[index]));
        // MariaDB ignores ORDER BY in a subquery without LIMIT, but message keys depend on the
        // order.
        if statement.needs_limit_for_order() {
            sql.push_str("\nLIMIT 18446744073709551615");
        }
        let sql =
            format!("SELECT coalesce(CAST(body AS CHAR), '') AS sentence FROM ({sql}\n) AS hapax");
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

/// Statements that may return rows are sent unprepared. diesel's `execute` leaves the rows of a
/// prepared statement unread, which would block the next query.
fn execute(
    connection: &mut MysqlConnection,
    statement: &Statement,
    values: &[Value<'_>],
    tag: &str,
) -> QueryResult<usize> {
    let with_literals = || statement.sql_by_position(|index| literal(&values[index]));
    if statement.verb() != Verb::Change || statement.returns_rows() {
        return connection.batch_execute(&with_literals()).map(|()| 0);
    }
    if values.iter().any(|value| value.size() > MAX_DERIVED_BYTES) && statement.contains_query() {
        return diesel::sql_query(with_literals()).execute(connection);
    }
    Tagged { bound: Bound::new(statement, values), tag }.execute(connection)
}

fn prepare(connection: &mut MysqlConnection, statement: &Statement) -> QueryResult<()> {
    let text = quoted(&statement.sql(|_| "?".to_owned()));
    connection.batch_execute(&format!("PREPARE hapax FROM {text}; DEALLOCATE PREPARE hapax"))
}

fn run_one_by_one(
    connection: &mut MysqlConnection,
    plan: &Plan,
    events: &[&[StepValues<'_>]],
) -> QueryResult<Vec<Failure>> {
    let column_types = BuildHasherDefault::<DefaultHasher>::new().hash_one(&plan.unchanged);
    let tag = format!("/* {column_types:x} */ ");
    let mut failures = Vec::new();
    for (event, values) in events.iter().enumerate() {
        let failed = plan.run_event(connection, values, |connection, statement, values| {
            execute(connection, statement, values, &tag)
        })?;
        // An event whose first statement matched no row has changed nothing, so later events can
        // still be checked. One pass then finds all events that are ahead of their predecessors.
        let first = plan.steps.iter().zip(*values).find(|(_, values)| values.count > 0);
        let matched_nothing = || first.filter(|(_, values)| values.count == 1)?.0.wrong_count(0);
        let can_continue = failed.is_none() || failed == matched_nothing();
        failures.extend(failed.map(|(class, reason)| Failure { event, class, reason }));
        if !can_continue {
            break;
        }
    }
    Ok(failures)
}

/// A statement preceded by a comment that identifies the column types it was planned for.
///
/// MySQL 8.0 keeps a prepared statement's parameter types after ALTER TABLE, and would store '0012'
/// as '12' in a column that used to be numeric. diesel caches statements by their text, so a new
/// comment makes every pooled connection prepare the statement again.
struct Tagged<'a> {
    bound: Bound<'a>,
    tag: &'a str,
}

impl QueryId for Tagged<'_> {
    type QueryId = ();
    const HAS_STATIC_QUERY_ID: bool = false;
}

impl RunQueryDsl<MysqlConnection> for Tagged<'_> {}

impl QueryFragment<Mysql> for Tagged<'_> {
    fn walk_ast<'b>(&'b self, mut out: AstPass<'_, 'b, Mysql>) -> QueryResult<()> {
        out.push_sql(self.tag);
        self.bound.walk_ast(out)
    }
}

impl QueryFragment<Mysql> for Bound<'_> {
    fn walk_ast<'b>(&'b self, mut out: AstPass<'_, 'b, Mysql>) -> QueryResult<()> {
        self.walk(&mut out, |out, value| match value {
            Value::Boolean(value) => out.push_bind_param::<Bool, _>(value),
            Value::Integer(number) => out.push_bind_param::<BigInt, _>(number),
            Value::Decimal(_) => out.push_bind_param::<Numeric, _>(value),
            Value::Array(_) => unreachable!("only PostgreSQL has arrays"),
            Value::Bytes(bytes) => out.push_bind_param::<Binary, _>(bytes),
            Value::Null | Value::Text(_) | Value::Json(_) | Value::Time(_) => {
                out.push_bind_param::<Nullable<Text>, _>(value)
            }
        })
    }
}

/// JSON is text in the connection's utf8mb4; a time is text in the session's time zone.
impl ToSql<Nullable<Text>, Mysql> for Value<'_> {
    fn to_sql<'b>(&'b self, out: &mut Output<'b, '_, Mysql>) -> diesel::serialize::Result {
        use std::io::Write;
        match self {
            Self::Text(text) | Self::Json(text) => out.write_all(text.as_bytes())?,
            Self::Time(time) => write!(out, "{}", time.format(TIME_FORMAT))?,
            _ => return Ok(IsNull::Yes),
        }
        Ok(IsNull::No)
    }
}

/// Decimals are sent as text.
impl ToSql<Numeric, Mysql> for Value<'_> {
    fn to_sql<'b>(&'b self, out: &mut Output<'b, '_, Mysql>) -> diesel::serialize::Result {
        let Self::Decimal(digits) = self else { return Ok(IsNull::Yes) };
        std::io::Write::write_all(out, digits.as_bytes())?;
        Ok(IsNull::No)
    }
}
