use std::fmt;
use std::str::FromStr;

use chrono::{
    DateTime, FixedOffset, MappedLocalTime, NaiveDateTime, Offset, TimeDelta, TimeZone, Utc,
};
use chrono_tz::Tz;
use serde::Deserialize;

/// The offsets in use on Earth, in seconds east of UTC.
const OFFSETS: std::ops::RangeInclusive<i32> = -12 * 3600..=14 * 3600;

/// A time zone, written as `"+08:00"`, `"Asia/Shanghai"` or `"UTC"`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(with = "String"))]
#[serde(try_from = "String")]
pub struct Zone(Rule);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rule {
    Fixed(FixedOffset),
    Named(Tz),
}

/// A string that is not a time zone.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not a time zone; use an offset from -12:00 to +14:00, such as \"+08:00\", or an \
     IANA name, such as \"Asia/Shanghai\""
)]
pub struct ZoneError(String);

impl Zone {
    pub const UTC: Self = Self(Rule::Fixed(FixedOffset::east_opt(0).unwrap()));

    /// The zone that is always `seconds` east of UTC, if that is a valid offset.
    pub fn east(seconds: i32) -> Option<Self> {
        let is_valid = OFFSETS.contains(&seconds) && seconds % 60 == 0;
        FixedOffset::east_opt(seconds).filter(|_| is_valid).map(|offset| Self(Rule::Fixed(offset)))
    }

    /// The IANA name, unless the zone is a plain offset.
    pub fn name(self) -> Option<&'static str> {
        match self.0 {
            Rule::Fixed(_) => None,
            Rule::Named(zone) => Some(zone.name()),
        }
    }

    /// Converts `time` to this zone.
    pub fn local(self, time: DateTime<Utc>) -> DateTime<FixedOffset> {
        time.with_timezone(&match self.0 {
            Rule::Fixed(offset) => offset,
            Rule::Named(zone) => zone.offset_from_utc_datetime(&time.naive_utc()).fix(),
        })
    }

    /// Converts a local time to UTC. A clock change can give zero or two results.
    pub fn instants(self, local: NaiveDateTime) -> MappedLocalTime<DateTime<Utc>> {
        match self.0 {
            Rule::Fixed(offset) => offset.from_local_datetime(&local).map(|time| time.to_utc()),
            Rule::Named(zone) => zone.from_local_datetime(&local).map(|time| time.to_utc()),
        }
    }

    /// The zone's offset, if it does not change in the two years after `now`. Past changes do not
    /// count: Asia/Shanghai had daylight saving time until 1991.
    pub fn fixed_offset(self, now: DateTime<Utc>) -> Option<FixedOffset> {
        let offset_in = |weeks| *self.local(now + TimeDelta::weeks(weeks)).offset();
        let offset = offset_in(0);
        (1..=104).all(|weeks| offset_in(weeks) == offset).then_some(offset)
    }
}

impl Default for Zone {
    fn default() -> Self {
        Self::UTC
    }
}

impl FromStr for Zone {
    type Err = ZoneError;

    fn from_str(text: &str) -> Result<Self, ZoneError> {
        let zone = if let Some(offset) = text.strip_prefix('+') {
            offset_seconds(offset).and_then(Self::east)
        } else if let Some(offset) = text.strip_prefix('-') {
            offset_seconds(offset).and_then(|seconds| Self::east(-seconds))
        } else if ["Z", "UTC", "GMT", "Etc/UTC"].iter().any(|utc| text.eq_ignore_ascii_case(utc)) {
            Some(Self::UTC)
        } else {
            text.parse().ok().map(|zone| Self(Rule::Named(zone)))
        };
        zone.ok_or_else(|| ZoneError(text.to_owned()))
    }
}

/// Parses `08:00`, `8:00`, `0800` or `08`. chrono's parser would ignore trailing text.
fn offset_seconds(text: &str) -> Option<i32> {
    let (hours, minutes) = match text.split_once(':') {
        Some(parts) => parts,
        None if text.len() == 4 => text.split_at_checked(2)?,
        None => (text, "00"),
    };
    let is_digits = hours.bytes().chain(minutes.bytes()).all(|byte| byte.is_ascii_digit());
    if !is_digits || hours.len() > 2 || minutes.len() != 2 {
        return None;
    }
    let (hours, minutes): (i32, i32) = (hours.parse().ok()?, minutes.parse().ok()?);
    (minutes < 60).then_some(hours * 3600 + minutes * 60)
}

impl TryFrom<String> for Zone {
    type Error = ZoneError;

    fn try_from(text: String) -> Result<Self, ZoneError> {
        text.parse()
    }
}

impl fmt::Display for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            _ if *self == Self::UTC => f.write_str("UTC"),
            Rule::Fixed(offset) => offset.fmt(f),
            Rule::Named(zone) => f.write_str(zone.name()),
        }
    }
}
