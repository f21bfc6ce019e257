//! Session and server time zones.

use chrono::{NaiveDateTime, Utc};
use diesel::QueryableByName;
use diesel::result::{Error, QueryResult};
use diesel::sql_types::{BigInt, Text, Timestamp};

use crate::event::Zone;

/// The prefix that marks unsupported-zone errors, because the pool reports errors only as text.
const UNSUPPORTED: &str = "database.time_zone: ";

/// The offset of the server's default zone at one moment.
#[derive(QueryableByName)]
pub struct ZoneSample {
    /// The zone's name, which may be an ambiguous abbreviation such as CST.
    #[diesel(sql_type = Text)]
    name: String,
    #[diesel(sql_type = Timestamp)]
    moment: NaiveDateTime,
    #[diesel(sql_type = BigInt)]
    seconds_east: i64,
}

/// The zone that explains all `samples`: the named one, or else a fixed offset. Names alone are not
/// reliable: CST is both China and Chicago, and PostgreSQL reads the name "+08:00" as west of UTC.
pub(super) fn identify(samples: &[ZoneSample]) -> Option<Zone> {
    let fits = |zone: &Zone| {
        samples.iter().all(|sample| {
            let offset = zone.local(sample.moment.and_utc()).offset().local_minus_utc();
            i64::from(offset) == sample.seconds_east
        })
    };
    let named = samples.first().and_then(|sample| sample.name.parse().ok());
    let fixed = samples.first().and_then(|sample| Zone::east(sample.seconds_east.try_into().ok()?));
    [Some(Zone::UTC), named, fixed].into_iter().flatten().find(fits)
}

/// Warns that `database.time_zone` is unset, unless the server uses UTC.
pub(super) fn mismatch_warning(server: Option<Zone>) -> Option<String> {
    let (zone, value) = match server {
        Some(zone) if zone == Zone::UTC => return None,
        Some(zone) => (zone.to_string(), format!("\"{zone}\"")),
        None => ("a zone with daylight saving time".to_owned(), "its IANA name".to_owned()),
    };
    Some(format!(
        "the server's time zone is {zone}, but hapax uses UTC for NOW(), column defaults and bound \
         times; set database.time_zone to {value} to match other clients, or to \"UTC\" to keep UTC"
    ))
}

/// The offset to use in place of a named `zone` that the server does not know.
#[allow(dead_code, reason = "SQLite has no session time zone")]
pub(super) fn fallback_offset(zone: Zone, remedy: &str) -> QueryResult<String> {
    let reason = match (zone.name(), zone.fixed_offset(Utc::now())) {
        (Some(_), Some(offset)) => return Ok(offset.to_string()),
        (Some(_), None) => format!(
            "the server does not know {zone}, and a fixed offset cannot replace it because it has \
             daylight saving time; {remedy}"
        ),
        (None, _) => format!("the server does not support the offset {zone}; use a named zone"),
    };
    Err(Error::QueryBuilderError(format!("{UNSUPPORTED}{reason}").into()))
}

/// Why the server cannot use `database.time_zone`, if that is the cause of a connection error.
pub fn unsupported_time_zone(connection_error: &str) -> Option<&str> {
    connection_error.strip_prefix(UNSUPPORTED)
}
