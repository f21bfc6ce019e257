//! Time zones and time columns on MySQL and MariaDB.

use diesel::prelude::*;
use diesel::result::Error;
use diesel::sql_types::{Nullable, Text};

use super::super::answers::{Number, Sentence};
use crate::event::Zone;
use crate::store::session::at_primary;
use crate::store::statement::Statement;
use crate::store::statement::destination::{Destination, Table};
use crate::store::time_column::{Catalog, TableColumn, TimeType, TimeUse};
use crate::store::time_zone::{ZoneSample, fallback_offset};

/// The value for `SET time_zone`.
pub fn zone_setting(connection: &mut MysqlConnection, zone: Zone) -> QueryResult<String> {
    if zone == Zone::UTC {
        return Ok("'+00:00'".to_owned());
    }
    let query = diesel::sql_query(format!(
        "SELECT COUNT(CONVERT_TZ(UTC_TIMESTAMP(), '+00:00', '{zone}')) AS number"
    ));
    let known: Number = at_primary(connection, |connection| query.get_result(connection))?;
    if known.number > 0 {
        return Ok(format!("'{zone}'"));
    }
    let offset = fallback_offset(zone, "load the time zone tables with mysql_tzinfo_to_sql")?;
    zone_setting(connection, parse_zone(&offset)?)
}

pub fn sample_default_zone(connection: &mut MysqlConnection) -> QueryResult<Vec<ZoneSample>> {
    diesel::sql_query(
        "SELECT IF(@@global.time_zone = 'SYSTEM', @@system_time_zone, @@global.time_zone) AS name,
             moment, TIMESTAMPDIFF(SECOND, moment, CONVERT_TZ(moment, '+00:00', @@global.time_zone))
                 AS seconds_east
         FROM (SELECT UTC_TIMESTAMP() + INTERVAL n QUARTER AS moment
               FROM (SELECT 0 AS n UNION SELECT 1 UNION SELECT 2 UNION SELECT 3) AS q) AS moments",
    )
    .load(connection)
}

pub fn uses(
    connection: &mut MysqlConnection,
    statement: &Statement,
) -> QueryResult<Vec<Option<TimeUse>>> {
    let mut catalog = Catalog::default();
    let uses = statement.uses(super::KIND.rules).into_iter().map(|found| {
        let Some(found) = found else { return Ok(None) };
        let column = catalog.column(&found.destination, |table| columns(connection, table))?;
        let time_type = match (&found.destination, column) {
            (Destination::TimeFunction, _) => Some(TimeType::DateOrDateTime),
            (_, Some((_, column))) => time_type(connection, &column)?,
            (_, None) => None,
        };
        Ok(time_type.map(|time_type| TimeUse::of(time_type, &found)))
    });
    uses.collect()
}

/// The time columns that the statement's parameters are converted for.
pub fn used_columns(
    connection: &mut MysqlConnection,
    statement: &Statement,
) -> QueryResult<Vec<(Table, String)>> {
    let (mut catalog, mut used) = (Catalog::default(), Vec::new());
    for found in statement.uses(super::KIND.rules).into_iter().flatten() {
        let column = catalog.column(&found.destination, |table| columns(connection, table))?;
        if let Some((table, column)) = column
            && time_type(connection, &column)?.is_some()
        {
            used.push((table.clone(), column.name));
        }
    }
    Ok(used)
}

/// Invisible columns come last, because an INSERT without a column list skips them.
fn columns(connection: &mut MysqlConnection, table: &Table) -> QueryResult<Vec<TableColumn>> {
    diesel::sql_query(
        "SELECT column_name AS name, data_type AS sql_type FROM information_schema.columns
         WHERE table_schema = coalesce(?, DATABASE()) AND table_name = ?
         ORDER BY extra LIKE '%INVISIBLE%', ordinal_position",
    )
    .bind::<Nullable<Text>, _>(&table.schema)
    .bind::<Text, _>(&table.name)
    .load(connection)
}

fn time_type(
    connection: &mut MysqlConnection,
    column: &TableColumn,
) -> QueryResult<Option<TimeType>> {
    Ok(match column.sql_type.as_str() {
        "date" => Some(TimeType::Date),
        "time" => Some(TimeType::TimeOfDay),
        "datetime" => Some(TimeType::DateTime),
        // The session may use an offset in place of the named zone; they differ for past dates.
        "timestamp" => {
            let query = diesel::sql_query("SELECT @@session.time_zone AS sentence");
            let zone: Sentence = query.get_result(connection)?;
            Some(TimeType::SessionInstant(parse_zone(&zone.sentence)?))
        }
        _ => None,
    })
}

fn parse_zone(text: &str) -> QueryResult<Zone> {
    text.parse::<Zone>().map_err(|error| Error::DeserializationError(error.into()))
}
