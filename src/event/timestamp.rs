//! The time formats that producers send. A value with several plausible meanings is an error.

use chrono::{
    DateTime, Datelike, MappedLocalTime, NaiveDate, NaiveDateTime, NaiveTime, TimeDelta, Timelike,
    Utc,
};
use serde::Deserialize;

use super::digest::canonical_number;
use super::json::{Json, Node};
use super::time::parse_time;
use super::zone::Zone;

/// Longest text that is tried in formats other than RFC 3339.
const MAX_TIME_BYTES: usize = 100;
const YEAR_FIRST: [&str; 5] = ["%Y-%m-%d", "%Y/%m/%d", "%Y.%m.%d", "%Y年%m月%d日", "%Y-%B-%d"];
const DAY_FIRST: [&str; 3] = ["%d/%m/%Y", "%d-%m-%Y", "%d.%m.%Y"];
const MONTH_FIRST: [&str; 3] = ["%m/%d/%Y", "%m-%d-%Y", "%m.%d.%Y"];
const MONTH_NAMED: [&str; 6] =
    ["%B %d, %Y", "%B %d %Y", "%d %B %Y", "%d-%B-%Y", "%A, %B %d, %Y", "%A, %d %B %Y"];
const TIMES_OF_DAY: [&str; 4] = ["%I:%M:%S%.f %p", "%I:%M %p", "%H:%M:%S%.f", "%H:%M"];
const NANOS_PER_SECOND: u32 = 1_000_000_000;

/// How numbers, strings of digits and dates like 01/03/2026 are read. Other values need no format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema, serde::Serialize))]
#[serde(rename_all = "snake_case")]
pub enum TimeFormat {
    /// By the number of digits: 10 are seconds, 13 milliseconds, and 8, 14 or 17 are compact.
    #[default]
    Auto,
    /// Seconds since 1970-01-01T00:00:00Z.
    EpochSeconds,
    /// Milliseconds since the Unix epoch.
    EpochMillis,
    /// Microseconds since the Unix epoch.
    EpochMicros,
    /// Nanoseconds since the Unix epoch.
    EpochNanos,
    /// Days since 1970-01-01.
    EpochDays,
    /// `yyyyMMdd`, optionally followed by `HH`, `mm`, `ss` and `SSS`.
    Compact,
    /// 01/03/2026 is 1 March.
    DayFirst,
    /// 01/03/2026 is 3 January.
    MonthFirst,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeError {
    /// A JSON value other than a string or a number.
    WrongType(&'static str),
    /// An unsupported format, or a date that does not exist.
    Invalid,
    /// A number whose unit cannot be inferred.
    AmbiguousNumber,
    /// The day and the month could be swapped.
    AmbiguousDate,
    /// The year is not between 1 and 9999 in the database's zone.
    OutOfRange,
    /// A number that is not a time in the configured format.
    FormatMismatch,
    /// A date where an instant is needed.
    DateOnly,
    /// The zone's clocks show this time twice.
    Repeated(Zone),
    /// The zone's clocks skip this time.
    Skipped(Zone),
    /// The database needs a local time, which is ambiguous in the session's zone.
    RepeatedInSession(Zone),
}

impl TimeError {
    /// The error message for `field`. `format_setting` is the key that sets its [`TimeFormat`].
    pub fn explain(&self, field: &str, format_setting: &str) -> String {
        let clock_change = |problem: &str, zone: &Zone| {
            format!(
                "{field} is a local time that {problem} in {zone} because of a clock change; add \
                 an offset to the value, or set envelope.time_zone to the producer's fixed offset"
            )
        };
        match self {
            Self::WrongType(kind) => format!("{field} is {kind}, not a time"),
            Self::Invalid => format!(
                "{field} is not a valid time; use RFC 3339, yyyy-MM-dd HH:mm:ss, yyyyMMddHHmmss, \
                 or epoch seconds or milliseconds"
            ),
            Self::AmbiguousNumber => format!(
                "{field} is ambiguous as a time; use RFC 3339, or set {format_setting} to \
                 \"epoch_seconds\", \"epoch_millis\", \"epoch_micros\", \"epoch_nanos\", \
                 \"epoch_days\" or \"compact\""
            ),
            Self::AmbiguousDate => format!(
                "{field} is ambiguous as a date; set {format_setting} to \"day_first\" or \
                 \"month_first\""
            ),
            Self::OutOfRange => format!(
                "{field} is outside the years 1 to 9999 in database.time_zone; correct the value"
            ),
            Self::RepeatedInSession(zone) => format!(
                "{field} is in the hour that {zone} repeats, which is ambiguous for a TIMESTAMP \
                 column; use a DATETIME column, or set database.time_zone to a fixed offset"
            ),
            Self::FormatMismatch => format!(
                "{field} is not a time in the years 1 to 9999 in the format that \
                 {format_setting} specifies; correct the setting or the value"
            ),
            Self::DateOnly => {
                format!("{field} is a date without a time of day; use a full time, as in RFC 3339")
            }
            Self::Repeated(zone) => clock_change("is ambiguous", zone),
            Self::Skipped(zone) => clock_change("does not exist", zone),
        }
    }
}

/// A parsed time, before a default zone is applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Timestamp {
    Instant(DateTime<Utc>),
    /// A date and time without a zone.
    Local(NaiveDateTime),
    Date(NaiveDate),
}

/// Parses a point in time, using `zone` as the default zone.
pub fn read_time(
    value: &Json<'_>,
    format: TimeFormat,
    zone: Zone,
) -> Result<DateTime<Utc>, TimeError> {
    match Timestamp::read(value, format)? {
        Timestamp::Date(_) if format == TimeFormat::Auto => Err(TimeError::DateOnly),
        timestamp => timestamp.instant(zone),
    }
}

impl Timestamp {
    pub fn read(value: &Json<'_>, format: TimeFormat) -> Result<Self, TimeError> {
        match &value.node {
            Node::String(text) => Self::parse(text, format),
            Node::Number(text) => from_number(text, format),
            _ => Err(TimeError::WrongType(value.kind())),
        }
    }

    pub fn parse(text: &str, format: TimeFormat) -> Result<Self, TimeError> {
        if let Ok(time) = parse_time(text) {
            return Ok(Self::Instant(time));
        }
        let text = text.trim();
        if text.len() > MAX_TIME_BYTES {
            return Err(TimeError::Invalid);
        }
        let unsigned = text.strip_prefix('-').unwrap_or(text);
        if unsigned.splitn(2, '.').all(|part| !part.is_empty() && digits(part) == part.len()) {
            return from_number(text, format);
        }
        from_text(text, format)
    }

    /// Resolves the time in `zone`; a date means midnight. Fails if a clock change skips or repeats
    /// the local time.
    pub fn instant(self, zone: Zone) -> Result<DateTime<Utc>, TimeError> {
        let local = match self {
            Self::Instant(time) => return Ok(time),
            Self::Local(local) => local,
            Self::Date(date) => date.into(),
        };
        match zone.instants(local) {
            MappedLocalTime::Single(time) => Ok(time),
            MappedLocalTime::Ambiguous(..) => Err(TimeError::Repeated(zone)),
            MappedLocalTime::None => Err(TimeError::Skipped(zone)),
        }
    }
}

fn digits(text: &str) -> usize {
    text.bytes().take_while(u8::is_ascii_digit).count()
}

fn from_number(text: &str, format: TimeFormat) -> Result<Timestamp, TimeError> {
    let timestamp = billionths(text).and_then(|number| from_billionths(number, format));
    timestamp.ok_or(match format {
        TimeFormat::Auto => TimeError::AmbiguousNumber,
        _ => TimeError::FormatMismatch,
    })
}

/// Parses a number and scales it by 10^9 exactly; `f64` would lose precision.
fn billionths(text: &str) -> Option<i128> {
    let canonical = canonical_number(text).ok()?;
    let (digits, exponent) = canonical.split_once('e').unwrap_or((&canonical, "0"));
    let digits: i128 = digits.parse().ok()?;
    let exponent = exponent.parse::<i32>().ok()?.checked_add(9)?;
    let scale = 10_i128.checked_pow(exponent.unsigned_abs())?;
    if exponent < 0 { Some(digits / scale) } else { digits.checked_mul(scale) }
}

fn from_billionths(number: i128, format: TimeFormat) -> Option<Timestamp> {
    let split = |number: i128| {
        let whole = i64::try_from(number.div_euclid(NANOS_PER_SECOND.into())).ok()?;
        Some((whole, u32::try_from(number.rem_euclid(NANOS_PER_SECOND.into())).ok()?))
    };
    let since_epoch = |nanos: i128| {
        let (seconds, nanos) = split(nanos)?;
        DateTime::from_timestamp(seconds, nanos).filter(|time| (1..=9999).contains(&time.year()))
    };
    let (whole, fraction) = split(number)?;
    match (format, whole.checked_ilog10().map_or(0, |log| log + 1)) {
        (TimeFormat::EpochSeconds, _) | (TimeFormat::Auto, 10) => {
            since_epoch(number).map(Timestamp::Instant)
        }
        (TimeFormat::EpochMillis, _) | (TimeFormat::Auto, 13) => {
            since_epoch(number / 1_000).map(Timestamp::Instant)
        }
        (TimeFormat::EpochMicros, _) => since_epoch(number / 1_000_000).map(Timestamp::Instant),
        (TimeFormat::EpochNanos, _) => since_epoch(whole.into()).map(Timestamp::Instant),
        (TimeFormat::EpochDays, _) if fraction == 0 => {
            since_epoch(number * 86_400).map(|time| Timestamp::Date(time.date_naive()))
        }
        (TimeFormat::Compact, _) | (TimeFormat::Auto, 8 | 14 | 17) => {
            compact(&u64::try_from(whole).ok()?.to_string(), fraction)
        }
        _ => None,
    }
}

fn compact(digits: &str, nanos: u32) -> Option<Timestamp> {
    let field = |range: std::ops::Range<usize>| digits.get(range).unwrap_or("0").parse().ok();
    let date = NaiveDate::parse_from_str(digits.get(..8)?, "%Y%m%d").ok()?;
    let nanos = match (digits.len(), nanos) {
        (8, 0) => return Some(Timestamp::Date(date)),
        (10 | 12, 0) | (14, _) => nanos,
        (17, 0) => field(14..17)? * 1_000_000,
        _ => return None,
    };
    date.and_hms_nano_opt(field(8..10)?, field(10..12)?, field(12..14)?, nanos)
        .map(Timestamp::Local)
}

fn from_text(text: &str, format: TimeFormat) -> Result<Timestamp, TimeError> {
    let (date, rest) = leading_date(text, format)?;
    if rest.is_empty() {
        return Ok(Timestamp::Date(date));
    }
    let rest = rest.trim_start_matches(['T', 't', ',', ' ']);
    let formats: &[&str] = if digits(rest) == 6 { &["%H%M%S%.f"] } else { &TIMES_OF_DAY };
    let time = formats.iter().find_map(|format| NaiveTime::parse_and_remainder(rest, format).ok());
    let (time, suffix) = time.ok_or(TimeError::Invalid)?;
    // Adding the parts rolls a leap second over to the next second, as in `parse_time`.
    let local = Timestamp::Local(
        NaiveDateTime::from(date)
            + TimeDelta::seconds(time.num_seconds_from_midnight().into())
            + TimeDelta::nanoseconds(time.nanosecond().into()),
    );
    if suffix.is_empty() {
        return Ok(local);
    }
    let zone = zone_suffix(suffix.trim_start()).ok_or(TimeError::Invalid)?;
    local.instant(zone).map(Timestamp::Instant)
}

/// CST, IST and BST are left out because each names several zones.
fn zone_suffix(text: &str) -> Option<Zone> {
    let hours = match text {
        "PST" => -8,
        "PDT" | "MST" => -7,
        "MDT" => -6,
        "CDT" | "EST" => -5,
        "EDT" => -4,
        "WET" => 0,
        "CET" => 1,
        "CEST" | "EET" => 2,
        "EEST" | "MSK" => 3,
        "HKT" | "SGT" => 8,
        "JST" | "KST" => 9,
        _ => return text.parse().ok(),
    };
    Zone::east(hours * 3600)
}

fn leading_date(text: &str, format: TimeFormat) -> Result<(NaiveDate, &str), TimeError> {
    // chrono would read the two-digit year 26 as AD 26.
    let first_year = if digits(text) >= 4 { 1 } else { 1000 };
    let parse = |patterns: &[&str]| {
        let date = patterns.iter().find_map(|it| NaiveDate::parse_and_remainder(text, it).ok());
        date.filter(|(date, _)| (first_year..=9999).contains(&date.year()))
    };
    let date = match (digits(text), format) {
        (4, _) => parse(&YEAR_FIRST),
        (8 | 14, _) => parse(&["%Y%m%d"]),
        (_, TimeFormat::DayFirst) => parse(&DAY_FIRST),
        (_, TimeFormat::MonthFirst) => parse(&MONTH_FIRST),
        _ => match (parse(&DAY_FIRST), parse(&MONTH_FIRST)) {
            (Some(one), Some(other)) if one != other => return Err(TimeError::AmbiguousDate),
            (one, other) => one.or(other),
        },
    };
    date.or_else(|| parse(&MONTH_NAMED)).ok_or(TimeError::Invalid)
}
