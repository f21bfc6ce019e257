//! Declared column types on SQLite, which does not enforce them.

use diesel::prelude::*;
use diesel::sql_types::Text;

use crate::sql::Statement;
use crate::store::backend::catalog::{self, Catalog, CatalogColumn};
use crate::store::types::{ColumnType, ParameterTarget, TimeType};

const COLUMNS: &str = "SELECT name, lower(type) AS sql_type, NULL AS collation_name
    FROM pragma_table_info(?) ORDER BY cid";

pub fn targets(
    connection: &mut SqliteConnection,
    statement: &Statement,
) -> QueryResult<Vec<ParameterTarget>> {
    let mut catalog = Catalog::default();
    let targets = statement.uses().iter().map(|used| {
        let Some(used) = used else { return Ok(ParameterTarget::default()) };
        let column = catalog.column(&used.destination, |table, _| {
            diesel::sql_query(COLUMNS).bind::<Text, _>(&table.name).load(connection)
        })?;
        let column =
            column.map(|(_, column)| ParameterTarget::new(column_type(&column), &column.sql_type));
        let column = ParameterTarget { allows_zero_date: true, ..column.unwrap_or_default() };
        Ok(catalog::target(used, column, false))
    });
    targets.collect()
}

/// Apart from the time types, these are the affinity rules of
/// <https://www.sqlite.org/datatype3.html>.
fn column_type(column: &CatalogColumn) -> ColumnType {
    let has = |parts: &[&str]| parts.iter().any(|part| column.sql_type.contains(part));
    match column.type_name() {
        "date" => ColumnType::Time(TimeType::Date),
        "time" => ColumnType::Time(TimeType::TimeOfDay),
        "datetime" | "timestamp" | "timestamptz" => ColumnType::Time(TimeType::DateTime),
        _ if has(&["int"]) => ColumnType::signed(64),
        _ if has(&["char", "clob", "text"]) => ColumnType::TEXT,
        _ if has(&["blob"]) => ColumnType::Bytes,
        _ if has(&["real", "floa", "doub"]) => ColumnType::Number(None),
        _ if has(&["dec", "num"]) => ColumnType::DoubleDecimal,
        _ => ColumnType::Unknown,
    }
}
