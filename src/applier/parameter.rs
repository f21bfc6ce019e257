//! Parameters: where a value comes from, and what the configuration declares it to be.

use base64::prelude::{BASE64_STANDARD, Engine};
use chrono::{DateTime, Utc};
use serde::Deserialize;

use super::event::RawEvent;
use super::number;
use super::rejection::{Rejection, Remedy};
use crate::event::json::{Json, Node};
use crate::event::{Pointer, TimeFormat};
use crate::store::Value;

/// Settings for one `:name` parameter.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ParameterSpec {
    /// A JSON Pointer into the payload. By default, `:customer.id` reads `/customer/id`.
    pub pointer: Option<Pointer>,
    /// The value's type. By default it is inferred from the JSON value and the column.
    #[serde(rename = "type")]
    pub kind: Option<Kind>,
    /// How an ambiguous time is read.
    pub time_format: Option<TimeFormat>,
    /// Whether a missing or null field is allowed and bound as NULL.
    #[serde(default)]
    pub optional: bool,
}

/// A declared type. Numbers may arrive as strings, which producers use to avoid rounding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// A whole number.
    Integer,
    /// An exact decimal number.
    Decimal,
    /// A string.
    Text,
    /// A point in time.
    Timestamp,
    /// Bytes in Base64.
    Bytes,
    /// True or false.
    Boolean,
    /// Any JSON value, bound as JSON text.
    Json,
}

impl Kind {
    /// A sample value; a number if the type is unknown.
    pub fn example(kind: Option<Self>) -> serde_json::Value {
        match kind {
            Some(Self::Text) => "text".into(),
            Some(Self::Timestamp) => "2026-01-01T00:00:00Z".into(),
            Some(Self::Bytes) => "AAE=".into(),
            Some(Self::Boolean) => true.into(),
            Some(Self::Json) => serde_json::json!({}),
            None | Some(Self::Integer | Self::Decimal) => 1.into(),
        }
    }

    fn description(self) -> &'static str {
        match self {
            Self::Integer => "a 64-bit integer",
            Self::Decimal => "a number",
            Self::Text => "a string",
            Self::Timestamp => "a time",
            Self::Bytes => "a Base64 string",
            Self::Boolean => "a boolean",
            Self::Json => "JSON",
        }
    }
}

/// Parameters that refer to the event's metadata, even if the payload has such a field.
pub const METADATA_PARAMETERS: [&str; 4] = ["event_id", "event_type", "occurred_at", "message_id"];

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Parameter {
    EventId,
    EventType,
    OccurredAt {
        optional: bool,
    },
    MessageId,
    Payload {
        pointer: Pointer,
        kind: Option<Kind>,
        time_format: Option<TimeFormat>,
        optional: bool,
    },
}

impl Parameter {
    pub fn new(name: &str, spec: Option<&ParameterSpec>) -> Self {
        match (name, spec) {
            ("event_id", None) => Self::EventId,
            ("event_type", None) => Self::EventType,
            ("occurred_at", None) => Self::OccurredAt { optional: false },
            ("occurred_at", Some(ParameterSpec { pointer: None, optional, .. })) => {
                Self::OccurredAt { optional: *optional }
            }
            ("message_id", None) => Self::MessageId,
            _ => Self::at(&format!(".{name}"), spec),
        }
    }

    /// The field at a path such as `.customer.id`, unless `spec` has a pointer.
    pub(super) fn at(path: &str, spec: Option<&ParameterSpec>) -> Self {
        let ParameterSpec { pointer, kind, time_format, optional } =
            spec.cloned().unwrap_or_default();
        let pointer = pointer.unwrap_or_else(|| {
            path.replace('.', "/").parse().expect("a name has nothing to escape")
        });
        Self::Payload { pointer, kind, time_format, optional }
    }

    /// The event's time. A missing time is an error unless it is declared optional, because a
    /// comparison with NULL matches no row and the event would silently have no effect.
    pub fn time<'a>(&self, event: &'a RawEvent<'_>) -> Result<Option<&'a DateTime<Utc>>, String> {
        match (&event.occurred_at, self) {
            (None, Self::OccurredAt { optional: false }) => Err(
                "the event has no time; if that is valid, add occurred_at = { optional = true } \
                 to [applier.parameters]"
                    .into(),
            ),
            (time, _) => Ok(time.as_ref()),
        }
    }

    pub(super) fn time_format(&self) -> Option<TimeFormat> {
        if let Self::Payload { time_format, .. } = self { *time_format } else { None }
    }

    pub(super) fn pointer(&self) -> Option<&Pointer> {
        if let Self::Payload { pointer, .. } = self { Some(pointer) } else { None }
    }

    pub(super) fn kind(&self) -> Option<Kind> {
        if let Self::Payload { kind, .. } = self { *kind } else { None }
    }

    pub(super) fn is_optional(&self) -> bool {
        matches!(self, Self::Payload { optional: true, .. })
    }
}

impl std::fmt::Display for Parameter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::EventId => f.write_str("the event's id"),
            Self::EventType => f.write_str("the event's type"),
            Self::OccurredAt { .. } => f.write_str("the event's time"),
            Self::MessageId => f.write_str("the message's id"),
            Self::Payload { pointer, .. } => write!(f, "{pointer} of the payload"),
        }
    }
}

pub fn missing(path: &str, name: &str, is_null: bool) -> String {
    let null = if is_null { " (it is null)" } else { "" };
    format!("the payload has no {path}{null}; if that is valid, {}", Remedy::OPTIONAL.text(name))
}

/// Converts a JSON value to its declared type, or infers the type if none is declared.
pub fn read<'a>(
    json: &Json<'a>,
    kind: Option<Kind>,
    optional: bool,
) -> Result<Value<'a>, Rejection> {
    let value = match (&json.node, kind) {
        (Node::Null, _) => return Ok(Value::Null),
        (Node::Array(_) | Node::Object(_), _) | (_, Some(Kind::Json)) => {
            if has_nul(json) {
                return Err(Rejection::new(
                    "has a string with NUL",
                    "JSON without NUL",
                    Remedy::UseBinaryColumn,
                ));
            }
            Value::Json(json.text.into())
        }
        (Node::Bool(value), _) => Value::Boolean(*value),
        (Node::Number(text), _) => number::from_json(text)?,
        (Node::String(text), _) => Value::Text(text.clone()),
    };
    let Some(kind) = kind else { return Ok(value) };
    let reject =
        |problem: &str| Rejection::new(problem, kind.description(), Remedy::ChangeDeclaration);
    let value = match (kind, &value) {
        (Kind::Integer | Kind::Decimal | Kind::Boolean, Value::Text(text)) if text.is_empty() => {
            let empty =
                || Rejection::new("is an empty string", kind.description(), Remedy::OPTIONAL);
            return optional.then_some(Value::Null).ok_or_else(empty);
        }
        (Kind::Integer | Kind::Decimal, Value::Text(text)) => {
            number::from_text(text).ok_or_else(|| reject("is a string that is not a number"))?
        }
        (Kind::Bytes, Value::Text(text)) => Value::Bytes(
            BASE64_STANDARD.decode(text.as_ref()).map_err(|_| reject("is not Base64"))?,
        ),
        (Kind::Boolean, _) => {
            Value::Boolean(boolean(&value).ok_or_else(|| reject("is not true or false"))?)
        }
        (Kind::Json, _)
        | (Kind::Text | Kind::Timestamp, Value::Text(_))
        | (
            Kind::Integer | Kind::Decimal | Kind::Timestamp,
            Value::Integer(_) | Value::Decimal(_),
        ) => value,
        _ => return Err(reject(&format!("is {}", json.kind()))),
    };
    match (kind, value) {
        (Kind::Integer, Value::Decimal(_)) => Err(reject("has a fraction or is too large")),
        (_, value) => Ok(value),
    }
}

pub fn boolean(value: &Value<'_>) -> Option<bool> {
    match value {
        Value::Boolean(value) => Some(*value),
        Value::Integer(number @ (0 | 1)) => Some(*number == 1),
        Value::Text(text) => match text.trim_ascii().to_ascii_lowercase().as_str() {
            "true" | "t" | "yes" | "y" | "on" | "1" => Some(true),
            "false" | "f" | "no" | "n" | "off" | "0" => Some(false),
            _ => None,
        },
        _ => None,
    }
}

fn has_nul(json: &Json<'_>) -> bool {
    match &json.node {
        Node::String(text) => text.contains('\0'),
        Node::Array(elements) => elements.iter().any(has_nul),
        Node::Object(members) => {
            members.iter().any(|(key, value)| key.contains('\0') || has_nul(value))
        }
        Node::Null | Node::Bool(_) | Node::Number(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::json::parse;

    fn value(kind: Option<Kind>, json: &str) -> Result<Value<'_>, Rejection> {
        read(&parse(json).unwrap(), kind, false)
    }

    #[test]
    fn values_are_exact() {
        use Kind::*;
        let decimal = |text: &str| Value::Decimal(text.into());
        for (kind, json, expected) in [
            (None, "9007199254740993", Value::Integer(9_007_199_254_740_993)),
            (Some(Integer), "\"9007199254740993\"", Value::Integer(9_007_199_254_740_993)),
            (None, "-9223372036854775808", Value::Integer(i64::MIN)),
            (None, "10.0", Value::Integer(10)),
            (None, "1e1", Value::Integer(10)),
            (None, "9223372036854775808", decimal("9223372036854775808")),
            (None, "0.10", decimal("0.1")),
            (None, "-0.0012", decimal("-0.0012")),
            (None, "-12.5e-3", decimal("-0.0125")),
            (None, "123456789012345678.90", decimal("123456789012345678.9")),
            (None, r#""é\n""#, Value::Text("é\n".into())),
            (None, "\"5\"", Value::Text("5".into())),
            (None, "true", Value::Boolean(true)),
            (None, r#"{"a": 1.0}"#, Value::Json(r#"{"a": 1.0}"#.into())),
            (Some(Bytes), "\"AAE=\"", Value::Bytes(vec![0, 1])),
        ] {
            assert_eq!(value(kind, json).unwrap(), expected, "{kind:?} {json}");
        }
    }

    #[test]
    fn invalid_values_are_rejected() {
        use Kind::*;
        for (kind, json) in [
            (Some(Integer), "1.5"),
            (Some(Integer), "\"1.5\""),
            (Some(Text), "1"),
            (None, "1e1000000000"),
            (None, "1e-1000000000"),
            (None, "1e2000"),
            (None, r#"{"a":["\u0000"]}"#),
            (None, r#"{"\u0000":1}"#),
            (Some(Decimal), "\"\""),
            (Some(Decimal), "\" 1\u{a0}\""),
            (Some(Decimal), "\"1_000\""),
            (Some(Decimal), "\"0x10\""),
            (Some(Decimal), "\"NaN\""),
            (Some(Decimal), "true"),
            (Some(Timestamp), "true"),
            (Some(Bytes), "\"*\""),
        ] {
            assert!(value(kind, json).is_err(), "{kind:?} {json}");
        }
    }

    #[test]
    fn the_name_determines_the_default_pointer() {
        let pointer = |name: &str| match Parameter::new(name, None) {
            Parameter::Payload { pointer, .. } => pointer.to_string(),
            other => panic!("{other:?}"),
        };
        assert_eq!(pointer("account_id"), "/account_id");
        assert_eq!(pointer("items.0.sku"), "/items/0/sku");
        assert_eq!(Parameter::new("event_id", None), Parameter::EventId);
    }
}
