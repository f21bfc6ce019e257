use crate::event::hex;
use crate::store::types::{TIME_FORMAT, Value};

pub fn literal(value: &Value<'_>) -> String {
    match value {
        Value::Null => "NULL".to_owned(),
        Value::Boolean(value) => value.to_string(),
        Value::Integer(number) => number.to_string(),
        Value::Decimal(digits) => digits.clone(),
        Value::Text(text) | Value::Json(text) => quoted(text),
        Value::Time(time) => quoted(&time.format(TIME_FORMAT).to_string()),
        Value::Bytes(bytes) => format!("x'{}'", hex(bytes)),
        Value::Array(_) => unreachable!("only PostgreSQL has arrays"),
    }
}

/// A string literal. Backslash escapes are always enabled in hapax's sessions.
pub fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}
