//! Range-checked configuration values. With `#[serde(with = "Seconds::<1, 60>")]`, the parser and
//! the JSON Schema use the same inclusive bounds. The field may be an `Option`.

use std::fmt;
use std::time::Duration;

use serde::de::{Deserialize, Deserializer, Error, Visitor};

pub const NAME_RULE: &str =
    "must begin with a letter and have at most 64 letters, digits, hyphens or underscores";

pub struct Integer<T, const MIN: u64, const MAX: u64>(pub T);

impl<T: TryFrom<u64>, const MIN: u64, const MAX: u64> Integer<T, MIN, MAX> {
    pub fn deserialize<'de, U: From<T>, D: Deserializer<'de>>(input: D) -> Result<U, D::Error> {
        let value = i64::deserialize(input)?;
        let valid = u64::try_from(value).ok().filter(|number| (MIN..=MAX).contains(number));
        let valid = valid.and_then(|number| T::try_from(number).ok()).map(U::from);
        valid.ok_or_else(|| Error::custom(format!("must be from {MIN} to {MAX}, got {value}")))
    }
}

impl<'de, T: TryFrom<u64>, const MIN: u64, const MAX: u64> Deserialize<'de>
    for Integer<T, MIN, MAX>
{
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        Self::deserialize::<T, D>(input).map(Self)
    }
}

/// A duration like `"30s"` or `"7 days"`, with bounds in seconds.
#[derive(serde::Deserialize)]
pub struct Seconds<const MIN: u64, const MAX: u64>(
    #[serde(with = "Seconds::<MIN, MAX>")] pub Duration,
);

impl<const MIN: u64, const MAX: u64> Seconds<MIN, MAX> {
    pub fn deserialize<'de, U: From<Duration>, D: Deserializer<'de>>(
        input: D,
    ) -> Result<U, D::Error> {
        let value = input.deserialize_str(DurationVisitor)?;
        if (Duration::from_secs(MIN)..=Duration::from_secs(MAX)).contains(&value) {
            return Ok(value.into());
        }
        let (min, max) = (format_seconds(MIN), format_seconds(MAX));
        let value = humantime::format_duration(value);
        Err(Error::custom(format!("must be from {min} to {max}, got {value}")))
    }
}

fn format_seconds(seconds: u64) -> String {
    match (seconds / 86_400, seconds % 86_400) {
        (1, 0) => "1 day".to_owned(),
        (days @ 2.., 0) => format!("{days} days"),
        _ => humantime::format_duration(Duration::from_secs(seconds)).to_string(),
    }
}

struct DurationVisitor;

impl Visitor<'_> for DurationVisitor {
    type Value = Duration;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a duration with a unit, such as \"30s\", \"12h\" or \"7 days\"")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Duration, E> {
        humantime::parse_duration(text).map_err(|error| {
            E::custom(format!("{text:?} is not a duration like \"30s\" or \"7 days\": {error}"))
        })
    }
}

/// Building blocks of the configuration schema. schemars calls `serialize` for default values.
#[cfg(test)]
pub mod schema {
    use std::borrow::Cow;

    use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
    use serde::{Serialize, Serializer};

    use super::*;

    pub const NAME: &str = "^[A-Za-z][A-Za-z0-9_-]{0,63}$";
    pub const HTTP_URL: &str = "^[Hh][Tt][Tt][Pp][Ss]?:";
    const UNITS: &str = "nanos|[nuµm]?s|[num]?sec|millis|secs|[mhdwMy]|\
                         (second|min|minute|hr|hour|day|wk|week|month|yr|year)s?";

    /// Requires exactly one of `groups`, each a space-separated list of keys.
    pub fn one_of(groups: &[&str]) -> impl FnMut(&mut Schema) {
        let required = |keys: &&str| json_schema!({"required": Vec::from_iter(keys.split(' '))});
        move |schema| _ = schema.insert("oneOf".into(), groups.iter().map(required).collect())
    }

    impl<T, const MIN: u64, const MAX: u64> Integer<T, MIN, MAX> {
        pub fn serialize<S: Serializer>(value: &impl Serialize, out: S) -> Result<S::Ok, S::Error> {
            value.serialize(out)
        }
    }

    impl<T, const MIN: u64, const MAX: u64> JsonSchema for Integer<T, MIN, MAX> {
        fn schema_name() -> Cow<'static, str> {
            format!("Integer_{MIN}_{MAX}").into()
        }

        fn json_schema(_: &mut SchemaGenerator) -> Schema {
            let range = format!("Range: {MIN} to {MAX}.");
            json_schema!({"type": "integer", "minimum": MIN, "maximum": MAX, "$comment": range})
        }
    }

    impl<const MIN: u64, const MAX: u64> Seconds<MIN, MAX> {
        pub fn serialize<S: Serializer>(
            value: &(impl Copy + Into<Option<Duration>>),
            out: S,
        ) -> Result<S::Ok, S::Error> {
            (*value).into().map(|value| format_seconds(value.as_secs())).serialize(out)
        }
    }

    impl<const MIN: u64, const MAX: u64> JsonSchema for Seconds<MIN, MAX> {
        fn schema_name() -> Cow<'static, str> {
            format!("Seconds_{MIN}_{MAX}").into()
        }

        fn json_schema(_: &mut SchemaGenerator) -> Schema {
            let range = format!("Range: {} to {}.", format_seconds(MIN), format_seconds(MAX));
            let pattern = format!(r"^(0|\s*([0-9][0-9.\s]*({UNITS})\s*)+)$");
            json_schema!({"type": "string", "pattern": pattern, "$comment": range})
        }
    }
}
