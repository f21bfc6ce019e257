//! Time zones and time parameters on PostgreSQL.

use diesel::connection::SimpleConnection;
use diesel::prelude::*;
use diesel::result::Error;

use super::script::{number_of, parameter_types};
use super::sqlstate;
use crate::event::Zone;
use crate::store::statement::{Statement, Verb};
use crate::store::time_column::{TimeType, TimeUse};
use crate::store::time_zone::{ZoneSample, fallback_offset};

const INVALID_PARAMETER_VALUE: &str = "22023";

/// The value for `SET TIME ZONE`.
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

/// PostgreSQL gives a parameter one type, but a time may go into both a `date` and a `timestamptz`.
/// So each use of a time is also typed separately, where the server can do that.
pub fn uses(
    connection: &mut PgConnection,
    statement: &Statement,
) -> QueryResult<Vec<Option<TimeUse>>> {
    if statement.verb() == Verb::Call || statement.is_of_batch() {
        return Ok(vec![None; statement.named().count()]);
    }
    let types = match time_types(connection, statement, |_| false) {
        Ok(shared) if shared.iter().flatten().count() < 2 => shared,
        Ok(shared) => match time_types(connection, statement, |index| shared[index].is_some()) {
            Ok(separate) => {
                separate.into_iter().zip(shared).map(|(own, all)| own.or(all)).collect()
            }
            Err(error) if is_invalid_statement(&error) => shared,
            Err(error) => return Err(error),
        },
        Err(error) if is_invalid_statement(&error) => {
            time_types(connection, statement, |_| true).map_err(|_| error)?
        }
        Err(error) => return Err(error),
    };
    let to_use = |time_type| TimeUse { time_type, is_conditional: false };
    Ok(types.into_iter().map(|found| found.map(to_use)).collect())
}

fn is_invalid_statement(error: &Error) -> bool {
    sqlstate(error).is_some_and(|state| state.starts_with("42"))
}

/// The type of each use. Uses of one name share a placeholder, except where `is_separate`.
fn time_types(
    connection: &mut PgConnection,
    statement: &Statement,
    is_separate: impl Fn(usize) -> bool,
) -> QueryResult<Vec<Option<TimeType>>> {
    let (mut names, mut numbers) = (Vec::new(), Vec::new());
    let sql = statement.sql(|name| {
        let index = numbers.len();
        let name = if is_separate(index) { index.to_string() } else { name.to_owned() };
        numbers.push(number_of(&mut names, &name));
        format!("${}", numbers[index])
    });
    // The savepoint keeps the transaction usable after an error.
    let found = connection.transaction(|connection| parameter_types(connection, "", &sql))?;
    let time_type = |number: usize| match found.base_types.get(number - 1)?.as_str() {
        "date" => Some(TimeType::Date),
        "time without time zone" => Some(TimeType::TimeOfDay),
        "timestamp without time zone" => Some(TimeType::DateTime),
        "timestamp with time zone" => Some(TimeType::Instant),
        _ => None,
    };
    Ok(numbers.into_iter().map(time_type).collect())
}
