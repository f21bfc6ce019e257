//! Time columns on SQLite, which has no time types: the declared type shows what is meant.

use diesel::prelude::*;
use diesel::sql_types::Text;

use crate::store::statement::Statement;
use crate::store::time_column::{Catalog, TimeType, TimeUse};

const COLUMNS: &str = "SELECT name, lower(type) AS sql_type FROM pragma_table_info(?) ORDER BY cid";

pub fn uses(
    connection: &mut SqliteConnection,
    statement: &Statement,
) -> QueryResult<Vec<Option<TimeUse>>> {
    let mut catalog = Catalog::default();
    let uses = statement.uses(super::KIND.rules).into_iter().map(|found| {
        let Some(found) = found else { return Ok(None) };
        let column = catalog.column(&found.destination, |table| {
            diesel::sql_query(COLUMNS).bind::<Text, _>(&table.name).load(connection)
        })?;
        let time_type = column.and_then(|(_, column)| time_type(&column.sql_type));
        Ok(time_type.map(|time_type| TimeUse::of(time_type, &found)))
    });
    uses.collect()
}

fn time_type(declared: &str) -> Option<TimeType> {
    match declared.split([' ', '(']).next()? {
        "date" => Some(TimeType::Date),
        "time" => Some(TimeType::TimeOfDay),
        "datetime" | "timestamp" | "timestamptz" => Some(TimeType::DateTime),
        _ => None,
    }
}
