//! Numbers and times with their limits, checked where they are read.

use std::fmt;
use std::time::Duration;

use serde::de::{Deserialize, Deserializer, Error, Visitor};

/// A whole number from `MIN` to `MAX`.
///
/// # Errors
/// It is none, or another.
pub fn number<'de, const MIN: u64, const MAX: u64, T, D>(deserializer: D) -> Result<T, D::Error>
where
    T: TryFrom<u64>,
    D: Deserializer<'de>,
{
    let given = i64::deserialize(deserializer)?;
    let fitting = u64::try_from(given).ok().filter(|number| (MIN..=MAX).contains(number));
    let fitting = fitting.and_then(|number| T::try_from(number).ok());
    fitting.ok_or_else(|| Error::custom(format!("it must be from {MIN} to {MAX}, and is {given}")))
}

/// As [`number`], where there may be none.
///
/// # Errors
/// As [`number`].
pub fn optional_number<'de, const MIN: u64, const MAX: u64, T, D>(
    deserializer: D,
) -> Result<Option<T>, D::Error>
where
    T: TryFrom<u64>,
    D: Deserializer<'de>,
{
    number::<MIN, MAX, T, D>(deserializer).map(Some)
}

/// A time like `"30s"` or `"7 days"`, from `MIN` to `MAX` seconds.
///
/// # Errors
/// It is none, or another.
pub fn duration<'de, const MIN: u64, const MAX: u64, D>(
    deserializer: D,
) -> Result<Duration, D::Error>
where
    D: Deserializer<'de>,
{
    let given = deserializer.deserialize_str(Text)?;
    let seconds = |seconds: u64| match seconds % 86_400 {
        0 if seconds == 86_400 => "1 day".to_owned(),
        0 if seconds > 0 => format!("{} days", seconds / 86_400),
        _ => humantime::format_duration(Duration::from_secs(seconds)).to_string(),
    };
    match (Duration::from_secs(MIN)..=Duration::from_secs(MAX)).contains(&given) {
        true => Ok(given),
        false => Err(Error::custom(format!(
            "it must be from {} to {}, and is {}",
            seconds(MIN),
            seconds(MAX),
            humantime::format_duration(given)
        ))),
    }
}

/// As [`duration`], where there may be none.
///
/// # Errors
/// As [`duration`].
pub fn optional_duration<'de, const MIN: u64, const MAX: u64, D>(
    deserializer: D,
) -> Result<Option<Duration>, D::Error>
where
    D: Deserializer<'de>,
{
    duration::<MIN, MAX, D>(deserializer).map(Some)
}

struct Text;

impl Visitor<'_> for Text {
    type Value = Duration;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a time with its unit, such as \"30s\", \"12h\" or \"7 days\"")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Duration, E> {
        humantime::parse_duration(text).map_err(|error| {
            E::custom(format!("{text:?} is no time like \"30s\" or \"7 days\": {error}"))
        })
    }
}
