//! A script on MariaDB and MySQL. MariaDB loops over the events at the server, in an anonymous block; MySQL has
//! none, nor has MariaDB before 10.6 all that it needs, so there each event takes a round trip a statement.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use diesel::connection::SimpleConnection;
use diesel::mysql::{Mysql, MysqlConnection};
use diesel::prelude::*;
use diesel::query_builder::{AstPass, QueryFragment, QueryId};
use diesel::result::QueryResult;
use diesel::serialize::{IsNull, Output, ToSql};
use diesel::sql_types::{BigInt, Binary, Bool, Nullable, Numeric, Text};

use super::super::answers::{ColumnOf, Number, Sentence};
use super::{class_of_number, push_hex};
use crate::store::database::{Database, ErrorClass};
use crate::store::script::{Failure, Plan, Script, Scripts, Shown, Step, columns_changed};
use crate::store::statement::{Bound, Statement, TIME_FORMAT, Value, Verb, names_schema};
use crate::store::time_column::TimeUse;

/// Digits of a DECIMAL, and those of them behind the point, that MySQL and MariaDB both keep (their manuals).
const MAX_DIGITS: (usize, usize) = (65, 30);
/// With this the block tells of events that failed; which they are stands in a variable then.
const EVENTS_FAILED: &str = "hapax: events failed";

/// With this it tells that a column holds something else than the values were made for.
const COLUMNS_CHANGED: &str = "hapax: columns changed";

/// Columns, by schema and table.
type Met = BTreeMap<(Option<String>, String), BTreeSet<String>>;

/// What columns of a name hold in a schema.
const COLUMNS: &str = "SELECT table_name AS of_table, CASE WHEN data_type LIKE '%int' THEN 'whole'
    WHEN numeric_precision IS NOT NULL THEN 'number'
    WHEN data_type LIKE '%char' OR data_type LIKE '%text' OR data_type = 'enum' THEN 'text'
    ELSE '' END AS holds
    FROM information_schema.columns WHERE table_schema = coalesce(?, DATABASE()) AND column_name = ?";

impl Scripts for MysqlConnection {
    fn time_uses(&mut self, statement: &Statement) -> QueryResult<Vec<Option<TimeUse>>> {
        super::time::uses(self, statement)
    }

    fn plan(&mut self, script: &Script) -> QueryResult<Plan> {
        for step in &script.steps {
            let text = quoted(&step.statement.sql(|_| "?".to_owned()));
            self.batch_execute(&format!("PREPARE hapax FROM {text}; DEALLOCATE PREPARE hapax"))?;
            // From now on nobody changes its tables until this transaction ends. What has no plan, such as a CALL, has no columns either.
            let explain = step.statement.sql(|_| "NULL".to_owned());
            _ = self.batch_execute(&format!("EXPLAIN {explain}"));
        }
        let text: String =
            script.steps.iter().map(|step| step.statement.sql(|_| String::new())).collect();
        // A table of a schema that is named is not the one of this name here, so those come first.
        let mut schemas = Vec::new();
        if text.contains('.') {
            let named = self.schemas()?.into_iter().filter(|schema| names_schema(&text, schema));
            schemas.extend(named.map(Some));
        }
        schemas.push(None);
        let mut met = Met::new();
        let columns = script.columns(|name| {
            let mut found = BTreeMap::new();
            for schema in &schemas {
                let of_name = diesel::sql_query(COLUMNS).bind::<Nullable<Text>, _>(schema);
                let columns: Vec<ColumnOf> = of_name.bind::<Text, _>(&name).load(self)?;
                for column in columns {
                    let mut statements = script.steps.iter().map(|step| &step.statement);
                    let is_named =
                        statements.any(|statement| statement.uses_table(&column.of_table));
                    if is_named && !column.holds.is_empty() {
                        let of_table = met.entry((schema.clone(), column.of_table.clone()));
                        of_table.or_default().insert(name.clone());
                    }
                    let (table, holds) = column.read();
                    found.entry(table).or_insert(holds);
                }
            }
            Ok(found.into_iter().collect())
        })?;
        for step in &script.steps {
            for (table, column) in super::time::used_columns(self, &step.statement)? {
                met.entry((table.schema, table.name)).or_default().insert(column);
            }
        }
        // The comment is for MariaDB since 10.6, which has all that the block needs.
        let has_blocks: Number =
            diesel::sql_query("SELECT 0 /*M!100600 + 1 */ AS number").get_result(self)?;
        let (unchanged, is_at_server) = (unchanged(self, &met), has_blocks.number > 0);
        Ok(Plan { columns, unchanged, is_at_server, ..Plan::default() })
    }

    fn misfit(&self, _: &Plan, values: &[Value<'_>]) -> Option<&'static str> {
        values.iter().find_map(too_long)
    }

    fn run(
        &mut self,
        script: &Script,
        plan: &Plan,
        events: &[Vec<Value<'_>>],
    ) -> QueryResult<Vec<Failure>> {
        if !plan.is_at_server {
            let failures = run_here(self, script, plan, events)?;
            // Whoever uses a table keeps it as it is until his transaction ends.
            if failures.is_empty() && !plan.unchanged.is_empty() {
                let is_unchanged: Number = diesel::sql_query(&plan.unchanged).get_result(self)?;
                if is_unchanged.number == 0 {
                    return Err(columns_changed());
                }
            }
            return Ok(failures);
        }
        let Err(error) = self.batch_execute(&block(script, plan, events)) else {
            return Ok(Vec::new());
        };
        if error.to_string().starts_with(COLUMNS_CHANGED) {
            return Err(columns_changed());
        }
        if !error.to_string().starts_with(EVENTS_FAILED) {
            return match self.class_of(&error) {
                // Strict mode makes errors of warnings ("Data truncated"), and no handler sees these.
                ErrorClass::Never | ErrorClass::Later if events.len() > 1 => {
                    self.batch_execute("ROLLBACK TO SAVEPOINT hapax")?;
                    match run_here(self, script, plan, events)? {
                        failures if failures.is_empty() => Err(error),
                        failures => Ok(failures),
                    }
                }
                _ => Err(error),
            };
        }
        let failed: Sentence =
            diesel::sql_query("SELECT @hapax_failed AS sentence").get_result(self)?;
        let found: Vec<(usize, i64, Option<String>)> =
            serde_json::from_str(&format!("[{}]", failed.sentence))
                .map_err(|error| diesel::result::Error::DeserializationError(Box::new(error)))?;
        // A text that does not fit its character set is none.
        let failure = |(event, number, reason): (usize, i64, Option<String>)| Failure {
            event,
            class: class_of_number(number),
            reason: reason.unwrap_or_else(|| format!("error {number}")),
        };
        Ok(found.into_iter().map(failure).collect())
    }

    fn show(
        &mut self,
        script: &Script,
        step: &Step,
        _: &[String],
        values: &[Value<'_>],
    ) -> QueryResult<Shown> {
        Ok(Shown { changed: execute(self, script, step, values, "")?, rows: Vec::new() })
    }

    fn bodies(
        &mut self,
        script: &Script,
        _: &[String],
        values: &[Value<'_>],
    ) -> QueryResult<Vec<String>> {
        let statement = &script.steps[0].statement;
        let mut sql = statement.sql(|name| literal(&values[script.place(name)]));
        // MariaDB drops the order of a query within another one that has no limit, and messages are numbered in it.
        let has_end = ["LIMIT", "FETCH", "FOR", "LOCK"].iter().any(|word| statement.has_word(word));
        if statement.has_word("ORDER") && !has_end {
            sql.push_str("\nLIMIT 18446744073709551615");
        }
        let sql =
            format!("SELECT coalesce(CAST(body AS CHAR), '') AS sentence FROM ({sql}\n) AS hapax");
        let rows: Vec<Sentence> = diesel::sql_query(sql).load(self)?;
        Ok(rows.into_iter().map(|row| row.sentence).collect())
    }
}

/// diesel does not read the rows of a prepared statement that it executes, and whoever comes next waits for them. So
/// what answers with rows, or may, goes as text.
fn execute(
    connection: &mut MysqlConnection,
    script: &Script,
    step: &Step,
    values: &[Value<'_>],
    tag: &str,
) -> QueryResult<usize> {
    let statement = &step.statement;
    if statement.verb() == Verb::Change && !statement.returns_rows() {
        let bound = statement.bind(|name| &values[script.place(name)]);
        return Tagged { bound, tag }.execute(connection);
    }
    let sql = statement.sql(|name| literal(&values[script.place(name)]));
    connection.batch_execute(&sql).map(|()| 0)
}

fn literal(value: &Value<'_>) -> String {
    match value {
        Value::Null => "NULL".to_owned(),
        Value::Boolean(value) => value.to_string(),
        Value::Integer(number) => number.to_string(),
        Value::Decimal(digits) => digits.clone(),
        Value::Text(text) | Value::Json(text) => quoted(text),
        Value::Time(time) => quoted(&time.format(TIME_FORMAT).to_string()),
        Value::Bytes(bytes) => {
            let mut hex = String::new();
            push_hex(&mut hex, bytes);
            format!("x'{hex}'")
        }
    }
}

/// Event by event, up to the first that fails.
fn run_here(
    connection: &mut MysqlConnection,
    script: &Script,
    plan: &Plan,
    events: &[Vec<Value<'_>>],
) -> QueryResult<Vec<Failure>> {
    let column_types = BuildHasherDefault::<DefaultHasher>::new().hash_one(&plan.unchanged);
    let tag = format!("/* {column_types:x} */ ");
    for (event, values) in events.iter().enumerate() {
        for step in &script.steps {
            let ran = execute(connection, script, step, values, &tag);
            if let Some((class, reason)) = step.judge(connection, ran)? {
                return Ok(vec![Failure { event, class, reason }]);
            }
        }
    }
    Ok(Vec::new())
}

/// The block. Statements are executed with parameters and not with the block's variables in them, for these have
/// another collation and precision than a value has that comes alone. So events whose values differ in type
/// have loops of their own.
fn block(script: &Script, plan: &Plan, events: &[Vec<Value<'_>>]) -> String {
    let mut sql = "BEGIN NOT ATOMIC
DECLARE hapax_at INT DEFAULT 0; DECLARE hapax_changed, hapax_number, hapax_last BIGINT;
DECLARE hapax_text, hapax_failed LONGTEXT CHARACTER SET utf8mb4;\n"
        .to_owned();
    for step in &script.steps {
        let text = quoted(&step.statement.sql(|_| "?".to_owned()));
        _ = writeln!(sql, "PREPARE hapax_{} FROM {text};", step.number);
    }
    let types = |values: &[Value<'_>]| values.iter().map(column_type).collect::<Vec<_>>();
    for alike in events.chunk_by(|one, next| types(one) == types(next)) {
        let mut rows = String::from("[");
        for (index, values) in alike.iter().enumerate() {
            rows.push_str(if index == 0 { "[" } else { ",[" });
            for (index, value) in values.iter().enumerate() {
                rows.push_str(if index == 0 { "" } else { "," });
                push_json(&mut rows, value);
            }
            rows.push(']');
        }
        rows.push(']');
        let columns = types(&alike[0]);
        let columns = columns.iter().enumerate().map(|(number, sql_type)| {
            format!(", c{number} {sql_type} PATH '$[{number}]' ERROR ON ERROR")
        });
        _ = write!(
            sql,
            "FOR hapax IN (SELECT * FROM JSON_TABLE({}, '$[*]' COLUMNS (n FOR ORDINALITY{})) AS given) DO
  BEGIN
    DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN
      GET DIAGNOSTICS hapax_last = NUMBER;
      GET DIAGNOSTICS CONDITION hapax_last hapax_number = MYSQL_ERRNO, hapax_text = MESSAGE_TEXT;
      IF hapax_number NOT IN (1020, 1205, 1213, 1317, 1969) THEN
        ROLLBACK TO SAVEPOINT hapax_event;
        SET hapax_failed = CONCAT_WS(',', hapax_failed,
          CONCAT('[', hapax_at, ',', hapax_number, ',', COALESCE(JSON_QUOTE(hapax_text), 'null'), ']'));
      ELSE
        RESIGNAL;
      END IF;
    END;
    SAVEPOINT hapax_event;
{steps}  END;
  SET hapax_at = hapax_at + 1;
END FOR;
",
            quoted(&rows),
            columns.collect::<String>(),
            steps = steps(script, &alike[0]),
        );
    }
    if !plan.unchanged.is_empty() {
        _ = writeln!(
            sql,
            "IF ({}) = 0 THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = '{COLUMNS_CHANGED}'; END IF;",
            plan.unchanged
        );
    }
    _ = write!(
        sql,
        "IF hapax_failed IS NOT NULL THEN
  SET @hapax_failed = hapax_failed;
  SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = '{EVENTS_FAILED}';
END IF;
END"
    );
    sql
}

/// A query that gives 1 while these columns hold what they do. `information_schema` would take as long as a dozen events; that there is no row
/// to look at takes no time, and NULL has its column's type: 1 / 3 has other digits for each kind of number.
fn unchanged(connection: &mut MysqlConnection, met: &Met) -> String {
    let mut conditions = Vec::with_capacity(met.len());
    for ((schema, table), columns) in met {
        let schema = schema.as_ref().map_or(String::new(), |schema| format!("`{schema}`."));
        // The length tells DATE from DATETIME.
        let kind = |name: &String| {
            format!(
                "COLLATION(MAX(`{name}`)), IFNULL(MAX(`{name}`), 1) / 3, \
                 LENGTH(IFNULL(MAX(`{name}`), DATE '2000-01-01'))"
            )
        };
        let kinds: Vec<String> = columns.iter().map(kind).collect();
        let kinds = kinds.join(", ");
        let look = format!(
            "SELECT CONCAT_WS(' ', {kinds}) AS sentence FROM {schema}`{table}` WHERE FALSE"
        );
        // Who may only insert cannot look.
        if let Ok(now) = diesel::sql_query(&look).get_result::<Sentence>(connection) {
            conditions.push(format!("({look}) = {}", quoted(&now.sentence)));
        }
    }
    match conditions.is_empty() {
        true => String::new(),
        false => format!("SELECT {} AS number", conditions.join(" AND ")),
    }
}

/// What is done for each event whose values have the types of `values`.
fn steps(script: &Script, values: &[Value<'_>]) -> String {
    let bound = |name: &str| match script.place(name) {
        place if matches!(values[place], Value::Bytes(_)) => format!("UNHEX(hapax.c{place})"),
        place => format!("hapax.c{place}"),
    };
    let mut sql = String::new();
    for step in &script.steps {
        let number = step.number;
        let values: Vec<String> = step.statement.named().map(bound).collect();
        let using = if values.is_empty() { "" } else { " USING " };
        _ = writeln!(sql, "    EXECUTE hapax_{number}{using}{};", values.join(", "));
        if let Some(rows) = step.rows {
            _ = writeln!(
                sql,
                "    SET hapax_changed = ROW_COUNT(); IF hapax_changed <> {rows} THEN
      SET hapax_text = CONCAT('statement {number} changed ', hapax_changed, ' rows instead of {rows}');
      SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = hapax_text; END IF;"
            );
        }
    }
    sql
}

/// The type that a bound value has.
fn column_type(value: &Value<'_>) -> String {
    match value {
        Value::Integer(_) => "BIGINT".to_owned(),
        Value::Boolean(_) => "TINYINT".to_owned(),
        Value::Decimal(digits) => {
            let (before, behind) = digits_of(digits);
            format!("DECIMAL({}, {behind})", before + behind)
        }
        // Bytes as hexadecimal digits.
        Value::Null | Value::Text(_) | Value::Json(_) | Value::Time(_) | Value::Bytes(_) => {
            "LONGTEXT CHARACTER SET utf8mb4".to_owned()
        }
    }
}

/// Digits before and behind the point.
fn digits_of(number: &str) -> (usize, usize) {
    let number = number.trim_start_matches('-');
    let (before, behind) = number.split_once('.').unwrap_or((number, ""));
    (before.len(), behind.len())
}

fn too_long(value: &Value<'_>) -> Option<&'static str> {
    let Value::Decimal(digits) = value else { return None };
    let (before, behind) = digits_of(digits);
    (before + behind > MAX_DIGITS.0 || behind > MAX_DIGITS.1).then_some(
        "a number has more digits than the database keeps: 65, 30 of them behind the point",
    )
}

fn push_json(out: &mut String, value: &Value<'_>) {
    let text = |text: &str| serde_json::to_string(text).expect("text can be written");
    match value {
        Value::Null => out.push_str("null"),
        Value::Boolean(value) => _ = write!(out, "{}", u8::from(*value)),
        Value::Integer(number) => _ = write!(out, "{number}"),
        Value::Decimal(digits) => out.push_str(digits),
        Value::Text(value) | Value::Json(value) => out.push_str(&text(value)),
        Value::Time(time) => _ = write!(out, "\"{}\"", time.format(TIME_FORMAT)),
        Value::Bytes(bytes) => {
            out.push('"');
            push_hex(out, bytes);
            out.push('"');
        }
    }
}

/// As a literal; the session's mode is such that a backslash escapes.
fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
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

/// MySQL takes a decimal as its digits.
impl ToSql<Numeric, Mysql> for Value<'_> {
    fn to_sql<'b>(&'b self, out: &mut Output<'b, '_, Mysql>) -> diesel::serialize::Result {
        let Self::Decimal(digits) = self else { return Ok(IsNull::Yes) };
        std::io::Write::write_all(out, digits.as_bytes())?;
        Ok(IsNull::No)
    }
}
