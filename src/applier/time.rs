//! Converts values for date and time columns, so that the database never guesses a format or zone.

use chrono::{DateTime, Datelike, FixedOffset, NaiveDateTime, NaiveTime, Timelike, Utc};

use crate::event::{TimeError, TimeFormat, Timestamp, Zone};
use crate::sql::Dialect;
use crate::store::{BackendInfo, TIME_FORMAT, TimeType, Value};

#[derive(Debug, Clone, Copy)]
pub struct Use {
    pub time_type: TimeType,
    /// Whether the statement may replace the value first, as in `NULLIF(:value, 0)`.
    pub is_conditional: bool,
}

#[derive(Debug, Clone, Copy)]
pub struct Storage {
    /// `database.time_zone`.
    pub zone: Option<Zone>,
    pub dialect: Dialect,
    /// Whether the database has date and time types. SQLite stores any value as it is given.
    has_time_types: bool,
    /// Whether the database accepts a UTC offset for every time type.
    reads_offsets: bool,
}

impl Storage {
    pub fn of(database: &BackendInfo) -> Self {
        let (has_time_types, reads_offsets) =
            (database.has_time_types, database.reads_time_offsets);
        Self { zone: None, dialect: database.dialect, has_time_types, reads_offsets }
    }

    pub fn zones(self, payload: Zone) -> Zones {
        Zones { payload, database: self.zone.unwrap_or_default() }
    }

    /// Whether times are converted to the column's format. This is opt-in on SQLite, where
    /// converted times would not compare correctly with existing rows.
    pub fn converts(self, payload: Zone, format: Option<TimeFormat>) -> bool {
        self.has_time_types || self.zone.is_some() || payload != Zone::UTC || format.is_some()
    }

    /// The text of an event's time within `:batch`.
    pub fn batch_text(self, time: DateTime<Utc>) -> String {
        let zone = self.zone.unwrap_or_default();
        let local = zone.local(time);
        let offset = if self.reads_offsets && zone != Zone::UTC { "%:z" } else { "" };
        format!("{}{}", local.format(TIME_FORMAT), local.format(offset))
    }
}

#[derive(Debug, Clone, Copy)]
pub struct Zones {
    /// The default zone for payload times.
    pub payload: Zone,
    /// The zone assumed for columns without a time zone.
    pub database: Zone,
}

impl Zones {
    /// `timestamp` in the database's zone. A calendar date is the same day in every zone.
    fn in_database(self, timestamp: Timestamp) -> Result<DateTime<FixedOffset>, TimeError> {
        let is_date = matches!(timestamp, Timestamp::Date(_));
        let time = timestamp.instant(if is_date { self.database } else { self.payload })?;
        Ok(self.database.local(time))
    }
}

/// Formats a time so that the `target` column reads it unambiguously.
pub fn for_column<'a>(
    value: &Value<'a>,
    format: TimeFormat,
    target: Use,
    zones: Zones,
) -> Result<Value<'a>, TimeError> {
    let text = match value {
        Value::Null => return Ok(Value::Null),
        Value::Time(time) => return render(Timestamp::Instant(time.to_utc()), target, zones),
        Value::Text(text) => text.as_ref(),
        Value::Decimal(digits) => digits,
        Value::Integer(number) => &number.to_string(),
        Value::Boolean(_) => return Err(TimeError::WrongType("a boolean")),
        Value::Json(_) | Value::Array(_) => {
            return Err(TimeError::WrongType("an array or an object"));
        }
        Value::Bytes(_) => return Err(TimeError::WrongType("binary data")),
    };
    // Blank values and -1 mean "no time"; the statement handles them itself.
    if target.is_conditional && (is_blank(text) || text == "-1") {
        return Ok(value.clone());
    }
    match Timestamp::parse(text, format) {
        Err(_) if target.time_type == TimeType::TimeOfDay && is_time_of_day(value) => {
            Ok(value.clone())
        }
        timestamp => render(timestamp?, target, zones),
    }
}

fn is_blank(text: &str) -> bool {
    !text.contains(|c| matches!(c, '1'..='9'))
}

/// Whether `text` is MySQL's value for "no date".
pub fn is_zero_date(text: &str) -> bool {
    text.starts_with("0000-00-00") && is_blank(text)
}

/// Whether the part after the hours has an offset or a zone name, which the database would drop.
fn names_zone(time: &str) -> bool {
    let words = time.split(|c: char| !c.is_ascii_alphabetic()).filter(|word| !word.is_empty());
    let is_half = |word: &str| ["am", "pm"].iter().any(|half| word.eq_ignore_ascii_case(half));
    time.contains(['+', '-']) || words.into_iter().any(|word| !is_half(word))
}

/// `07:30`, `073000`, or a duration such as `-100:00:00`, which MySQL's TIME also holds.
fn is_time_of_day(value: &Value<'_>) -> bool {
    let Value::Text(text) = value else { return false };
    match text.split_once(':') {
        Some((hours, rest)) => {
            !names_zone(rest) && hours.split_whitespace().all(|part| part.parse::<i16>().is_ok())
        }
        None => text.len() == 6 && NaiveTime::parse_from_str(text, "%H%M%S").is_ok(),
    }
}

fn render(timestamp: Timestamp, target: Use, zones: Zones) -> Result<Value<'static>, TimeError> {
    let local: NaiveDateTime = match (target.time_type, timestamp) {
        (TimeType::SessionInstant(session), _) => {
            let local = session.local(zones.in_database(timestamp)?.to_utc()).naive_local();
            session.instants(local).single().ok_or(TimeError::RepeatedInSession(session))?;
            local
        }
        (TimeType::TimeOfDay, Timestamp::Date(_)) => return Err(TimeError::DateOnly),
        (_, Timestamp::Date(date)) => date.into(),
        _ => zones.in_database(timestamp)?.naive_local(),
    };
    if !(1..=9999).contains(&local.year()) {
        return Err(TimeError::OutOfRange);
    }
    if target.time_type == TimeType::Instant {
        return zones.in_database(timestamp).map(Value::Time);
    }
    // Use the usual format, because SQLite and MySQL's NULLIF compare times as text.
    let has_fraction = local.nanosecond() >= 1_000;
    let pattern = match (target.time_type, timestamp) {
        (TimeType::Date, _) | (TimeType::DateOrDateTime, Timestamp::Date(_)) => "%F",
        (_, Timestamp::Date(_)) if target.is_conditional => "%F",
        (TimeType::TimeOfDay, _) if has_fraction => "%T%.6f",
        (TimeType::TimeOfDay, _) => "%T",
        _ if has_fraction => "%F %T%.6f",
        _ => "%F %T",
    };
    Ok(Value::Text(local.format(pattern).to_string().into()))
}
