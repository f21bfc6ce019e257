//! Infers parameter types on PostgreSQL, then refines them using the column types.

use diesel::connection::SimpleConnection;
use diesel::prelude::*;
use diesel::result::Error;
use diesel::sql_types::{Array, Text};

use super::errors::sqlstate;
use super::literal::quoted;
use crate::sql::{Destination, Role, Statement, Table, Use, Verb};
use crate::store::backend::catalog::{Catalog, CatalogColumn};
use crate::store::types::{ColumnType, ParameterTarget, TimeType};

/// A value for a domain is bound as the base type, because a cast to the domain would truncate
/// text.
const PARAMETER_TYPES: &str = "SELECT parameter_types::text[] AS types, ARRAY(
        WITH RECURSIVE base (place, type) AS (
            SELECT place, type::oid FROM unnest(parameter_types) WITH ORDINALITY AS given (type, place)
            UNION ALL
            SELECT place, typbasetype FROM base JOIN pg_type ON oid = type AND typtype = 'd')
        SELECT type::regtype::text FROM base JOIN pg_type ON oid = type WHERE typtype <> 'd' ORDER BY place
    ) AS base_types FROM pg_prepared_statements WHERE name = $1";

/// Raised when a type has changed since the values were converted.
const TYPE_CHANGED: &str = "RAISE EXCEPTION USING ERRCODE = 'HPX03', \
                            MESSAGE = 'the type of a column changed after the statement was prepared'";

#[derive(QueryableByName)]
struct ParameterTypes {
    #[diesel(sql_type = Array<Text>)]
    types: Vec<String>,
    #[diesel(sql_type = Array<Text>)]
    base_types: Vec<String>,
}

/// A statement's parameter types, and a PL/pgSQL check that fails if they change.
struct Inferred {
    types: Vec<String>,
    guard: String,
}

/// Returns a statement's parameter types, and SQL that detects later type changes.
pub fn targets(
    connection: &mut PgConnection,
    statement: &Statement,
) -> QueryResult<(Vec<ParameterTarget>, String)> {
    if statement.verb() == Verb::Call {
        // A call cannot be prepared, so its values are untyped literals.
        return Ok((statement.parameter_names().map(|_| target("")).collect(), String::new()));
    }
    let Inferred { mut types, mut guard } = infer(connection, statement)?;
    let (mut catalog, mut targets) = (Catalog::default(), Vec::new());
    for (index, used) in statement.uses().iter().enumerate() {
        let Some(used) = used else {
            targets.push(target(&types[index]));
            continue;
        };
        let found = catalog.column(&used.destination, |table, _| {
            diesel::sql_query(columns_of(table)).load(connection)
        })?;
        let column = found.as_ref().map(|(_, column)| column);
        if let Some(better) = better_type(statement, used, &types[index], column) {
            let inferred = std::mem::replace(&mut types[index], better.to_owned());
            if !is_valid_with(connection, statement, &types)? {
                types[index] = inferred;
            } else if let Some((table, column)) = &found {
                guard += &column_guard(table, column);
            }
        }
        targets.push(with_limits(target(&types[index]), used, column));
    }
    Ok((targets, guard))
}

/// Repeated parameters share a placeholder, which helps type inference. Times are also inferred
/// separately, because one field may go into both a `date` and a `timestamptz`.
fn infer(connection: &mut PgConnection, statement: &Statement) -> QueryResult<Inferred> {
    let mut shared = match infer_with(connection, statement, |_| false) {
        Err(error) if is_invalid_statement(&error) => {
            return infer_with(connection, statement, |_| true).map_err(|_| error);
        }
        shared => shared?,
    };
    let is_time = |name: &String| matches!(column_type(name), ColumnType::Time(_));
    if shared.types.iter().filter(|name| is_time(name)).count() < 2 {
        return Ok(shared);
    }
    let separate = match infer_with(connection, statement, |index| is_time(&shared.types[index])) {
        Err(error) if is_invalid_statement(&error) => return Ok(shared),
        separate => separate?,
    };
    for (name, own) in shared.types.iter_mut().zip(separate.types).filter(|(_, own)| is_time(own)) {
        *name = own;
    }
    Ok(Inferred { guard: separate.guard, ..shared })
}

fn infer_with(
    connection: &mut PgConnection,
    statement: &Statement,
    is_separate: impl Fn(usize) -> bool,
) -> QueryResult<Inferred> {
    let numbers = placeholders(statement, |index| is_separate(index).then_some(index));
    let sql = statement.sql_by_position(|index| format!("${}", numbers[index] + 1));
    let found = prepare(connection, if statement.uses_batch() { "(jsonb)" } else { "" }, &sql)?;
    if numbers.is_empty() {
        return Ok(Inferred { types: Vec::new(), guard: String::new() });
    }
    let guard = format!(
        "EXECUTE {};
SELECT array_to_string(parameter_types::text[], ' ') INTO hapax_types FROM pg_prepared_statements
    WHERE name = 'hapax_types';
EXECUTE 'DEALLOCATE hapax_types';
IF hapax_types <> {} THEN {TYPE_CHANGED}; END IF;\n",
        quoted(&format!("PREPARE hapax_types AS {sql}")),
        quoted(&found.types.join(" "))
    );
    Ok(Inferred {
        types: numbers.iter().map(|number| found.base_types[*number].clone()).collect(),
        guard,
    })
}

/// Assigns placeholder numbers from 0. Parameters with equal name and `key` share a number.
pub fn placeholders<K: PartialEq>(statement: &Statement, key: impl Fn(usize) -> K) -> Vec<usize> {
    let mut seen = Vec::new();
    let number = |(index, name)| {
        let entry = (name, key(index));
        seen.iter().position(|known| *known == entry).unwrap_or_else(|| {
            seen.push(entry);
            seen.len() - 1
        })
    };
    statement.parameter_names().enumerate().map(number).collect()
}

fn prepare(connection: &mut PgConnection, given: &str, sql: &str) -> QueryResult<ParameterTypes> {
    let name = format!("hapax_{:016x}", rand::random::<u64>());
    // The savepoint keeps the transaction usable after an error.
    connection.transaction(|connection| {
        connection.batch_execute(&format!("PREPARE {name}{given} AS {sql}"))?;
        let found =
            diesel::sql_query(PARAMETER_TYPES).bind::<Text, _>(&name).get_result(connection)?;
        connection.batch_execute(&format!("DEALLOCATE {name}"))?;
        Ok(found)
    })
}

fn is_valid_with(
    connection: &mut PgConnection,
    statement: &Statement,
    types: &[String],
) -> QueryResult<bool> {
    let numbers = placeholders(statement, |index| &types[index]);
    let sql = statement
        .sql_by_position(|index| format!("CAST(${} AS {})", numbers[index] + 1, types[index]));
    match prepare(connection, "", &sql) {
        Err(error) if is_invalid_statement(&error) => Ok(false),
        prepared => prepared.map(|_| true),
    }
}

fn is_invalid_statement(error: &Error) -> bool {
    sqlstate(error).is_some_and(|state| state.starts_with("42"))
}

/// A replacement for an inferred type that is too narrow. The server takes `integer` from the
/// literal in `:amount * 100` or `coalesce(:amount, 0)`, and `double precision` from
/// `floor(:amount)`.
fn better_type(
    statement: &Statement,
    used: &Use,
    inferred: &str,
    column: Option<&CatalogColumn>,
) -> Option<&'static str> {
    let is_integer = matches!(column_type(inferred), ColumnType::Integer(_));
    let is_direct = matches!(used.role, Role::Value | Role::Term);
    let better = match (used.role, column.map(base_name)) {
        (_, Some("numeric" | "real" | "double precision")) if is_integer && is_direct => "numeric",
        (_, Some("bigint")) if is_integer && is_direct => "bigint",
        // The type was inferred from another occurrence, and would turn "0012" into 12.
        (Role::Value, Some("text" | "character varying"))
            if used.is_stored && column_type(inferred).is_numeric() =>
        {
            "text"
        }
        // Integer division must stay integer division, and an integer column's index must stay
        // usable.
        (Role::Factor, column)
            if is_integer && (statement.divides() || column.is_some() && !used.is_stored) =>
        {
            "bigint"
        }
        (Role::Factor, _) if is_integer => "numeric",
        (Role::Factor | Role::Term, _) if inferred == "double precision" => "numeric",
        (Role::Value, None) if is_integer && matches!(used.destination, Destination::Number) => {
            "numeric"
        }
        _ => return None,
    };
    (better != inferred).then_some(better)
}

/// Adds the column's limits to a parameter's type.
fn with_limits(
    mut target: ParameterTarget,
    used: &Use,
    column: Option<&CatalogColumn>,
) -> ParameterTarget {
    target.is_operand =
        target.column_type.is_numeric() && matches!(used.role, Role::Term | Role::Factor);
    if target.column_type == ColumnType::Json
        && matches!(used.destination, Destination::JsonDocument)
    {
        target.column_type = ColumnType::JsonDocument;
    }
    let Some(column) = column.filter(|_| used.is_stored && !used.is_conditional) else {
        return target;
    };
    match (used.role, &mut target.column_type, column_type(base_name(column))) {
        (
            Role::Value | Role::Term,
            own @ ColumnType::Number(_),
            integer @ ColumnType::Integer(_),
        ) => *own = integer,
        (Role::Value, ColumnType::Number(digits), ColumnType::Number(_)) if !used.is_clamped => {
            *digits = column.integer_digits();
        }
        (Role::Value, ColumnType::Text { max_chars, .. }, ColumnType::Text { .. }) => {
            *max_chars = column.length();
        }
        _ => {}
    }
    target
}

fn base_name(column: &CatalogColumn) -> &str {
    let name = column.sql_type.split('(').next().unwrap_or_default();
    if column.sql_type.ends_with("[]") { "array" } else { name }
}

/// The query for a table's columns. The name may have been quoted or unquoted.
fn columns_of(table: &Table) -> String {
    let parts = table.schema.iter().chain([&table.name]);
    let path: Vec<_> = parts.map(|name| format!("\"{}\"", name.replace('"', "\"\""))).collect();
    let path = path.join(".");
    format!(
        "SELECT attname::text AS name, format_type(atttypid, atttypmod) AS sql_type, NULL::text AS collation_name
         FROM pg_attribute WHERE attrelid = coalesce(to_regclass({}), to_regclass({}))
             AND attnum > 0 AND NOT attisdropped ORDER BY attnum",
        quoted(&path),
        quoted(&path.to_ascii_lowercase())
    )
}

fn column_guard(table: &Table, column: &CatalogColumn) -> String {
    let (columns, name, sql_type) =
        (columns_of(table), quoted(&column.name), quoted(&column.sql_type));
    format!(
        "IF NOT EXISTS (SELECT FROM ({columns}) AS c WHERE name = {name} AND sql_type = {sql_type})
THEN {TYPE_CHANGED}; END IF;\n"
    )
}

fn target(sql_type: &str) -> ParameterTarget {
    ParameterTarget::new(column_type(sql_type), sql_type)
}

fn column_type(sql_type: &str) -> ColumnType {
    match sql_type {
        "smallint" => ColumnType::signed(16),
        "integer" => ColumnType::signed(32),
        "bigint" => ColumnType::signed(64),
        "numeric" | "real" | "double precision" => ColumnType::Number(None),
        "text" | "character varying" | "character" => ColumnType::TEXT,
        "boolean" => ColumnType::Boolean,
        "uuid" => ColumnType::Uuid,
        "bytea" => ColumnType::Bytes,
        "json" | "jsonb" => ColumnType::Json,
        "date" => ColumnType::Time(TimeType::Date),
        "time without time zone" => ColumnType::Time(TimeType::TimeOfDay),
        "timestamp without time zone" => ColumnType::Time(TimeType::DateTime),
        "timestamp with time zone" => ColumnType::Time(TimeType::Instant),
        _ => match sql_type.strip_suffix("[]") {
            Some(element) => ColumnType::Array(Box::new(target(element))),
            None => ColumnType::Other,
        },
    }
}
