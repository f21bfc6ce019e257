use std::borrow::Cow;

use chrono::{DateTime, FixedOffset};

/// A parameter value at full precision. Values sort the same way on every instance.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Value<'a> {
    Null,
    Boolean(bool),
    Integer(i64),
    /// A number that is not an `i64`, in plain decimal notation without redundant zeros.
    Decimal(String),
    Text(Cow<'a, str>),
    /// An array or object, as JSON text.
    Json(Cow<'a, str>),
    /// A point in time, with the offset of the database's zone.
    Time(DateTime<FixedOffset>),
    Bytes(Vec<u8>),
    /// A PostgreSQL array.
    Array(Vec<Value<'a>>),
}

impl Value<'_> {
    pub fn into_owned(self) -> Value<'static> {
        match self {
            Self::Null => Value::Null,
            Self::Boolean(value) => Value::Boolean(value),
            Self::Integer(number) => Value::Integer(number),
            Self::Decimal(digits) => Value::Decimal(digits),
            Self::Text(text) => Value::Text(text.into_owned().into()),
            Self::Json(text) => Value::Json(text.into_owned().into()),
            Self::Time(time) => Value::Time(time),
            Self::Bytes(bytes) => Value::Bytes(bytes),
            Self::Array(elements) => {
                Value::Array(elements.into_iter().map(Self::into_owned).collect())
            }
        }
    }

    /// The approximate encoded size in bytes.
    pub fn size(&self) -> usize {
        match self {
            Self::Text(text) | Self::Json(text) => text.len(),
            Self::Decimal(digits) => digits.len(),
            Self::Bytes(bytes) => bytes.len(),
            Self::Array(elements) => elements.iter().map(Self::size).sum(),
            _ => 8,
        }
    }

    pub fn kind(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean(_) => "boolean",
            Self::Integer(_) => "integer",
            Self::Decimal(_) => "decimal",
            Self::Text(_) => "text",
            Self::Json(_) => "json",
            Self::Time(_) => "timestamp",
            Self::Bytes(_) => "bytes",
            Self::Array(_) => "array",
        }
    }
}

impl std::fmt::Display for Value<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Null => f.write_str("NULL"),
            Self::Boolean(value) => write!(f, "{value}"),
            Self::Integer(number) => write!(f, "{number}"),
            Self::Decimal(text) => f.write_str(text),
            Self::Json(text) => f.write_str(text),
            Self::Text(text) => write!(f, "{text:?}"),
            Self::Time(time) => write!(f, "{}", time.format(TIME_FORMAT)),
            Self::Bytes(bytes) => write!(f, "{} bytes", bytes.len()),
            Self::Array(elements) => {
                write!(
                    f,
                    "[{}]",
                    elements.iter().map(Self::to_string).collect::<Vec<_>>().join(", ")
                )
            }
        }
    }
}

/// The format of times bound as strings. All backends store microseconds.
pub const TIME_FORMAT: &str = "%F %T%.6f";

/// Whether a decimal number survives a round trip through `f64`.
pub fn is_double(digits: &str) -> bool {
    digits.parse::<f64>().is_ok_and(|number| number.to_string() == digits)
}
