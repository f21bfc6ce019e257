//! The event time used for retention, which must be the same for every copy of an event.

use std::fmt;
use std::str::FromStr;

use chrono::{DateTime, SubsecRound, Utc};
use serde::Deserialize;

use super::decoded::DecodedEvent;
use super::malformed::Malformed;
use crate::support::bounded::Integer;

/// Where an event type's time comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum EventTimeSource {
    /// The envelope's `occurred_at`. A copy with a different time is held as a conflict.
    OccurredAt,
    /// The id is a UUID of version 7 (RFC 9562, section 5.7).
    #[serde(rename = "uuidv7")]
    UuidV7,
    /// The id is a ULID (github.com/ulid/spec).
    Ulid,
    /// The id is a decimal number, the upper bits of which are milliseconds since an epoch.
    Snowflake {
        /// The epoch, in milliseconds since 1970.
        epoch_millis: u64,
        /// The number of low bits that are not part of the timestamp.
        #[serde(default = "default_shift_bits", with = "Integer::<u32, 0, 63>")]
        shift_bits: u32,
    },
}

fn default_shift_bits() -> u32 {
    22
}

impl fmt::Display for EventTimeSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OccurredAt => f.write_str("occurred_at"),
            Self::UuidV7 => f.write_str("uuidv7"),
            Self::Ulid => f.write_str("ulid"),
            Self::Snowflake { epoch_millis, shift_bits } => {
                write!(f, "snowflake from {epoch_millis} ms, shifted by {shift_bits} bits")
            }
        }
    }
}

impl FromStr for EventTimeSource {
    type Err = ();

    /// Parses the output of `Display`, which is stored in the database.
    fn from_str(text: &str) -> Result<Self, ()> {
        match text {
            "occurred_at" => Ok(Self::OccurredAt),
            "uuidv7" => Ok(Self::UuidV7),
            "ulid" => Ok(Self::Ulid),
            _ => {
                let numbers = text.strip_prefix("snowflake from ").ok_or(())?;
                let (epoch, shift) = numbers.split_once(" ms, shifted by ").ok_or(())?;
                Ok(Self::Snowflake {
                    epoch_millis: epoch.parse().map_err(drop)?,
                    shift_bits: shift.strip_suffix(" bits").ok_or(())?.parse().map_err(drop)?,
                })
            }
        }
    }
}

/// Parses an RFC 3339 time. Databases cannot store a leap second, so it becomes the following
/// second, as in PostgreSQL.
pub fn parse_time(text: &str) -> Result<DateTime<Utc>, chrono::ParseError> {
    let time = DateTime::parse_from_rfc3339(text)?.to_utc();
    let within_leap = time.timestamp_subsec_nanos().checked_sub(1_000_000_000);
    let after = |nanos| DateTime::from_timestamp(time.timestamp() + 1, nanos);
    Ok(within_leap.and_then(after).unwrap_or(time))
}

impl EventTimeSource {
    /// The event's time, truncated to microseconds like a database timestamp.
    pub fn time_of(self, event: &DecodedEvent) -> Result<DateTime<Utc>, Malformed> {
        let time = match self {
            Self::OccurredAt => event.occurred_at.ok_or_else(|| {
                Malformed::new("the event has no occurred_at, which retention.event_time requires")
            })?,
            source => time_of_id(source, &event.id)?,
        };
        Ok(time.trunc_subsecs(6))
    }
}

fn time_of_id(source: EventTimeSource, id: &str) -> Result<DateTime<Utc>, Malformed> {
    // In a composite id, the last part contains the timestamp.
    let id = id.rsplit(' ').next().unwrap_or(id);
    let (millis, what) = match source {
        EventTimeSource::UuidV7 => (uuid_v7_millis(id), "a UUID of version 7"),
        EventTimeSource::Ulid => (ulid_millis(id), "a ULID"),
        EventTimeSource::Snowflake { epoch_millis, shift_bits } => {
            let number = id.parse::<u64>().ok().filter(|_| !id.starts_with('+'));
            let millis =
                number.and_then(|number| number.checked_shr(shift_bits)?.checked_add(epoch_millis));
            (millis, "a Snowflake number")
        }
        EventTimeSource::OccurredAt => (None, "a time"),
    };
    millis
        .and_then(|millis| DateTime::from_timestamp_millis(i64::try_from(millis).ok()?))
        .ok_or_else(|| Malformed(format!("the event id is not {what}; check retention.event_time")))
}

fn uuid_v7_millis(id: &str) -> Option<u64> {
    let groups: Vec<&str> = id.split('-').collect();
    let lengths = [8, 4, 4, 4, 12];
    let is_uuid = groups.len() == lengths.len()
        && groups.iter().zip(lengths).all(|(group, length)| {
            group.len() == length && group.bytes().all(|byte| byte.is_ascii_hexdigit())
        });
    let variant = groups.get(3)?.chars().next()?.to_ascii_lowercase();
    let is_v7 = is_uuid && groups[2].starts_with('7') && matches!(variant, '8' | '9' | 'a' | 'b');
    is_v7.then(|| u64::from_str_radix(&format!("{}{}", groups[0], groups[1]), 16).ok()).flatten()
}

fn ulid_millis(id: &str) -> Option<u64> {
    const ALPHABET: &str = "0123456789ABCDEFGHJKMNPQRSTVWXYZ";
    const LENGTH: usize = 26;
    const TIME_LENGTH: usize = 10;
    let digits = id.chars().map(|c| ALPHABET.find(c.to_ascii_uppercase()));
    let digits: Vec<u64> = digits.map(|at| at.map(|at| at as u64)).collect::<Option<_>>()?;
    let fits = digits.len() == LENGTH && digits[0] < 8;
    fits.then(|| digits[..TIME_LENGTH].iter().fold(0, |millis, digit| millis << 5 | digit))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn millis(source: EventTimeSource, id: &str) -> Option<i64> {
        time_of_id(source, id).ok().map(|time| time.timestamp_millis())
    }

    #[test]
    fn a_leap_second_becomes_the_following_second() {
        for (text, expected) in [
            ("2016-12-31T23:59:60.25Z", Some("2017-01-01T00:00:00.250Z")),
            ("2016-12-31T23:59:59Z", Some("2016-12-31T23:59:59Z")),
            ("2026-01-01T12:00:00+14:00", Some("2025-12-31T22:00:00Z")),
            ("2026-01-01T24:00:00Z", None),
        ] {
            let expected = expected.map(|text| parse_time(text).unwrap());
            assert_eq!(parse_time(text).ok(), expected, "{text}");
        }
    }

    #[test]
    fn timestamps_are_extracted_from_ids() {
        use EventTimeSource::{Snowflake, Ulid, UuidV7};
        let twitter = Snowflake { epoch_millis: 1_288_834_974_657, shift_bits: 22 };
        for (source, id, expected) in [
            // RFC 9562, appendix A.6.
            (UuidV7, "017F22E2-79B0-7CC3-98C4-DC0C0C07398F", Some(1_645_557_742_000)),
            (UuidV7, "/orders 017f22e2-79b0-7cc3-98c4-dc0c0c07398f", Some(1_645_557_742_000)),
            (UuidV7, "017f22e2-79b0-4cc3-98c4-dc0c0c07398f", None),
            (UuidV7, "017f22e279b07cc398c4dc0c0c07398f", None),
            (UuidV7, "017f22e2-79b0-7cc3-18c4-dc0c0c07398f", None),
            (UuidV7, "017f22e2-79b0-7cc3-98c4-dc0c0c07398é", None),
            // The example of the ULID specification.
            (Ulid, "01ARZ3NDEKTSV4RRFFQ69G5FAV", Some(1_469_922_850_259)),
            (Ulid, "01arz3ndektsv4rrffq69g5fav", Some(1_469_922_850_259)),
            (Ulid, "81ARZ3NDEKTSV4RRFFQ69G5FAV", None),
            (Ulid, "01ARZ3NDEKTSV4RRFFQ69G5FAI", None),
            (Ulid, "01ARZ3NDEK", None),
            (twitter, "1541815603606036480", Some(1_656_432_460_105)),
            (twitter, "+1541815603606036480", None),
            (twitter, "evt-1", None),
            (Snowflake { epoch_millis: u64::MAX, shift_bits: 0 }, "1", None),
        ] {
            assert_eq!(millis(source, id), expected, "{source:?} {id}");
        }
    }

    #[test]
    fn a_source_round_trips_through_its_string_form() {
        for source in [
            EventTimeSource::OccurredAt,
            EventTimeSource::UuidV7,
            EventTimeSource::Ulid,
            EventTimeSource::Snowflake { epoch_millis: 1_288_834_974_657, shift_bits: 22 },
        ] {
            assert_eq!(source.to_string().parse(), Ok(source));
        }
        assert_eq!("snowflake".parse::<EventTimeSource>(), Err(()));
    }

    #[test]
    fn an_event_without_a_time_is_rejected() {
        let event = crate::event::Envelope::default()
            .read(r#"{"event_id":"1","event_type":"t","payload":1}"#)
            .unwrap();
        assert!(EventTimeSource::OccurredAt.time_of(&event).is_err());
        assert!(EventTimeSource::UuidV7.time_of(&event).is_err());
    }
}
