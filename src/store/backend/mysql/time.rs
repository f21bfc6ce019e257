use diesel::prelude::*;
use diesel::result::Error;

use crate::event::Zone;
use crate::store::backend::rows::{NumberRow, on_primary};
use crate::store::time_zone::{ZoneSample, fallback_offset};

pub fn zone_setting(connection: &mut MysqlConnection, zone: Zone) -> QueryResult<String> {
    if zone == Zone::UTC {
        return Ok("'+00:00'".to_owned());
    }
    let query = diesel::sql_query(format!(
        "SELECT COUNT(CONVERT_TZ(UTC_TIMESTAMP(), '+00:00', '{zone}')) AS number"
    ));
    let known: NumberRow = on_primary(connection, |connection| query.get_result(connection))?;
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

pub fn parse_zone(text: &str) -> QueryResult<Zone> {
    text.parse::<Zone>().map_err(|error| Error::DeserializationError(error.into()))
}
