use diesel::connection::SimpleConnection;
use diesel::prelude::*;

use super::errors::sqlstate;
use crate::event::Zone;
use crate::store::time_zone::{ZoneSample, fallback_offset};

const INVALID_PARAMETER_VALUE: &str = "22023";

pub fn zone_setting(connection: &mut PgConnection, zone: Zone) -> QueryResult<String> {
    let offset = match zone.name() {
        None if zone == Zone::UTC => return Ok("'UTC'".to_owned()),
        None => zone.to_string(),
        Some(name) => {
            match connection.batch_execute(&format!("SELECT timezone('{name}', now())")) {
                Ok(()) => return Ok(format!("'{name}'")),
                Err(error) if sqlstate(&error).as_deref() == Some(INVALID_PARAMETER_VALUE) => {
                    fallback_offset(zone, "update the server's time zone data")?
                }
                Err(error) => return Err(error),
            }
        }
    };
    // As a string, '+08:00' would be a POSIX zone eight hours west of UTC.
    Ok(format!("INTERVAL '{offset}' HOUR TO MINUTE"))
}

pub fn sample_default_zone(connection: &mut PgConnection) -> QueryResult<Vec<ZoneSample>> {
    connection.batch_execute("SET LOCAL TIME ZONE DEFAULT")?;
    diesel::sql_query(
        "SELECT current_setting('TimeZone') AS name, t AT TIME ZONE 'UTC' AS moment,
             extract(timezone FROM t)::bigint AS seconds_east
         FROM generate_series(now(), now() + interval '1 year', interval '1 month') AS t",
    )
    .load(connection)
}
