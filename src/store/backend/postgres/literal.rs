//! Values in PostgreSQL's text form.

use std::fmt::Write;

use crate::store::types::{TIME_FORMAT, Value};

/// A SQL literal of type `sql_type`, which defaults to text.
pub fn literal(value: &Value<'_>, sql_type: &str) -> String {
    let mut element = String::new();
    push_element(&mut element, value);
    let text = format!("({}::text[])[1]", quoted(&format!("{{{element}}}")));
    if sql_type.is_empty() { text } else { cast(&text, sql_type) }
}

/// Casts text to a type. Without a length, `character` and `bit` would mean a length of one.
pub fn cast(text: &str, sql_type: &str) -> String {
    match sql_type {
        // Cast through numeric: the string 12.5 means 125 in locales that group digits with a dot.
        "money" => format!(
            "CASE WHEN {text} ~ '^-?[0-9.]+$' THEN CAST(CAST({text} AS numeric) AS money) ELSE CAST({text} AS money) END"
        ),
        "character" => format!("CAST({text} AS bpchar)"),
        "bit" => format!("CAST({text} AS bit varying)"),
        "character[]" => format!("CAST({text} AS bpchar[])"),
        "bit[]" => format!("CAST({text} AS bit varying[])"),
        _ => format!("CAST({text} AS {sql_type})"),
    }
}

pub fn quoted(text: &str) -> String {
    format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

pub fn push_element(out: &mut String, value: &Value<'_>) {
    match value {
        Value::Null => out.push_str("NULL"),
        Value::Boolean(value) => _ = write!(out, "{value}"),
        Value::Integer(number) => _ = write!(out, "{number}"),
        Value::Decimal(digits) => out.push_str(digits),
        Value::Time(time) => {
            let is_whole_hours = time.offset().local_minus_utc() % 3600 == 0;
            let offset = time.format(if is_whole_hours { "%:::z" } else { "%::z" });
            _ = write!(out, "\"{}{offset}\"", time.format(TIME_FORMAT));
        }
        Value::Bytes(bytes) => {
            out.push_str("\"\\\\x");
            bytes.iter().for_each(|byte| _ = write!(out, "{byte:02x}"));
            out.push('"');
        }
        Value::Array(elements) => push_quoted(out, &array(elements)),
        Value::Text(text) | Value::Json(text) => push_quoted(out, text),
    }
}

fn push_quoted(out: &mut String, text: &str) {
    out.push('"');
    for part in text.split_inclusive(['"', '\\']) {
        match part.as_bytes().last() {
            Some(b'"' | b'\\') => {
                let (before, mark) = part.split_at(part.len() - 1);
                out.push_str(before);
                out.push('\\');
                out.push_str(mark);
            }
            _ => out.push_str(part),
        }
    }
    out.push('"');
}

fn array(elements: &[Value<'_>]) -> String {
    let mut text = String::from("{");
    for (index, element) in elements.iter().enumerate() {
        text.push_str(if index == 0 { "" } else { "," });
        match element {
            Value::Array(inner) => text += &array(inner),
            scalar => push_element(&mut text, scalar),
        }
    }
    text + "}"
}
