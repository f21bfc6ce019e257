//! The conversion table from values to column types. A value is converted exactly or rejected; the
//! database is never left to truncate or guess. `docs/conversions.md` has the same table.

use serde::de::IgnoredAny;

use super::number;
use super::parameter::{Parameter, boolean, read};
use super::rejection::{Rejection, Remedy};
use super::time::{self, Storage, Zones};
use crate::event::json::{self, Json, Node, quote};
use crate::sql::Dialect;
use crate::store::{ColumnType, ParameterTarget, Repertoire, TimeType, Value, is_double};

/// MySQL reads a longer decimal literal approximately.
const MYSQL_PRECISION: usize = 65;
const MYSQL_SCALE: usize = 30;
const DECIMAL: Remedy = Remedy::Declare("type = \"decimal\"");

type Converted<'a> = Result<Value<'a>, Rejection>;

pub struct Conversion<'p> {
    pub parameter: &'p Parameter,
    pub storage: Storage,
    pub zones: Zones,
    /// Whether a fractional number is allowed when the target column is unknown.
    pub allows_fraction: bool,
}

impl Conversion<'_> {
    pub fn convert<'a>(&self, value: Value<'a>, target: &ParameterTarget) -> Converted<'a> {
        match &value {
            Value::Null => return Ok(value),
            Value::Text(text) if text.contains('\0') && target.column_type != ColumnType::Bytes => {
                return reject("contains NUL", target, Remedy::UseBinaryColumn);
            }
            _ => {}
        }
        let converted = match &target.column_type {
            ColumnType::Integer(_) | ColumnType::Number(_) | ColumnType::DoubleDecimal => {
                self.number(value, target)
            }
            // Keep numbers numeric, so that a test like NULLIF(:value, 0) works.
            ColumnType::Text { .. } if target.is_conditional && is_number(&value) => Ok(value),
            ColumnType::Text { max_chars, repertoire } => {
                text(value, target, *max_chars, repertoire.as_deref())
            }
            ColumnType::Enum => enum_member(value, target),
            ColumnType::Boolean | ColumnType::Uuid | ColumnType::Array(_) if is_empty(&value) => {
                self.absent("is an empty string", target)
            }
            ColumnType::Boolean => {
                boolean(&value).map(Value::Boolean).map_or_else(|| wrong_type(&value, target), Ok)
            }
            ColumnType::Uuid if is_uuid(&value) => Ok(value),
            ColumnType::Uuid => wrong_type(&value, target),
            ColumnType::Bytes => Ok(self.bytes(value)),
            ColumnType::Json | ColumnType::JsonDocument => self.json(value, target),
            ColumnType::Time(_)
                if !self.storage.converts(self.zones.payload, self.parameter.time_format()) =>
            {
                Ok(value)
            }
            ColumnType::Time(time_type) => self.time(value, *time_type, target),
            ColumnType::Array(element) => self.array(value, target, element),
            // PostgreSQL would read 1200 as 12:00.
            ColumnType::Other if target.sql_type == "time with time zone" && is_number(&value) => {
                wrong_type(&value, target)
            }
            ColumnType::Unknown if matches!(value, Value::Decimal(_)) && !self.allows_fraction => {
                let expected =
                    "a 64-bit integer, because the unknown target column might round the value";
                Err(Rejection::new("has a fraction or is too large", expected, DECIMAL))
            }
            ColumnType::Unknown | ColumnType::Other => Ok(value),
        }?;
        let (whole, fraction) = number::digits(&converted);
        if self.storage.dialect == Dialect::Mysql
            && (whole + fraction > MYSQL_PRECISION || fraction > MYSQL_SCALE)
        {
            let expected =
                format!("at most {MYSQL_PRECISION} digits, {MYSQL_SCALE} after the point");
            return Err(Rejection::new(
                "has too many digits for MySQL",
                expected,
                Remedy::ChangeColumn,
            ));
        }
        Ok(converted)
    }

    /// Reads a parameter that is declared as a time, before it is converted for `target`.
    pub fn declared_time<'a>(&self, value: Value<'a>, target: &ParameterTarget) -> Converted<'a> {
        let instant = ParameterTarget {
            allows_zero_date: target.allows_zero_date,
            ..ParameterTarget::new(ColumnType::Time(TimeType::Instant), "")
        };
        self.time(value, TimeType::Instant, &instant)
    }

    /// Handles a stand-in for null, such as an empty string.
    fn absent<'a>(&self, problem: &str, target: &ParameterTarget) -> Converted<'a> {
        if self.parameter.is_optional() {
            Ok(Value::Null)
        } else {
            reject(problem, target, Remedy::OPTIONAL)
        }
    }

    fn number<'a>(&self, value: Value<'a>, target: &ParameterTarget) -> Converted<'a> {
        let number = match &value {
            Value::Integer(_) | Value::Decimal(_) => return self.within_limits(value, target),
            Value::Text(text) => match number::from_text(text) {
                Some(number) => self.within_limits(number, target)?,
                None if text.is_empty() && self.parameter.is_optional() => return Ok(Value::Null),
                // A placeholder that the statement tests for, as in NULLIF(:value, 'N/A').
                None if target.is_conditional && !text.contains(|c: char| c.is_ascii_digit()) => {
                    return Ok(value);
                }
                None if text.is_empty() => {
                    return reject("is an empty string", target, Remedy::OPTIONAL);
                }
                None => {
                    let remedy = boolean(&value)
                        .map_or(Remedy::ChangeColumn, |_| Remedy::Declare("type = \"boolean\""));
                    return reject("is a string that is not a number", target, remedy);
                }
            },
            Value::Boolean(value) if !target.is_operand || self.parameter.kind().is_some() => {
                return self.within_limits(Value::Integer((*value).into()), target);
            }
            Value::Time(_)
                if target.is_operand || target.column_type == ColumnType::DoubleDecimal =>
            {
                return Ok(value);
            }
            _ => return wrong_type(&value, target),
        };
        // Keep a compared string as text, because MySQL treats the number 0 as equal to ''.
        let keeps_text =
            target.is_conditional && (!target.is_operand || number == Value::Integer(0));
        Ok(if keeps_text { value } else { number })
    }

    fn within_limits<'a>(&self, number: Value<'a>, target: &ParameterTarget) -> Converted<'a> {
        let (whole, fraction) = number::digits(&number);
        let may_keep_fraction = || target.is_operand && !target.sql_type.contains("int");
        let fits = match (&target.column_type, &number) {
            (ColumnType::Integer(_), Value::Decimal(_)) if may_keep_fraction() => {
                if !self.allows_fraction {
                    return reject("has a fraction or is too large", target, DECIMAL);
                }
                true
            }
            (ColumnType::Integer(_), _) if fraction > 0 => {
                let remedy = if target.is_operand { Remedy::Round } else { Remedy::ChangeColumn };
                return reject("has a fraction", target, remedy);
            }
            // Zero fits every integer type, even YEAR (1901 to 2155).
            (_, Value::Integer(0)) => true,
            (ColumnType::Integer(Some(range)), Value::Integer(number)) => {
                range.contains(&(*number).into())
            }
            (ColumnType::Integer(Some(range)), Value::Decimal(digits)) => {
                digits.parse().is_ok_and(|number| range.contains(&number))
            }
            (ColumnType::Number(Some(limit)), _) => whole <= *limit,
            (ColumnType::DoubleDecimal, Value::Decimal(digits)) if !is_double(digits) => {
                return reject(
                    "has more digits than SQLite stores in a number",
                    target,
                    Remedy::ChangeColumn,
                );
            }
            // SQLite would store infinity.
            _ => self.storage.dialect != Dialect::Sqlite || whole <= f64::MAX_10_EXP as usize,
        };
        if fits { Ok(number) } else { reject("is out of range", target, Remedy::WidenColumn) }
    }

    fn bytes<'a>(&self, value: Value<'a>) -> Value<'a> {
        // On SQLite, text never equals a blob, so new values would not match existing rows.
        let is_sqlite = self.storage.dialect == Dialect::Sqlite;
        match value {
            Value::Text(text) | Value::Json(text) if !is_sqlite || text.contains('\0') => {
                Value::Bytes(text.into_owned().into())
            }
            number if is_number(&number) && !is_sqlite => Value::Bytes(number.to_string().into()),
            other => other,
        }
    }

    fn json<'a>(&self, value: Value<'a>, target: &ParameterTarget) -> Converted<'a> {
        let is_document = target.column_type == ColumnType::JsonDocument;
        let is_json = |text: &str| serde_json::from_str::<IgnoredAny>(text).is_ok();
        // MySQL parses a string that is assigned to a JSON column, and configurations rely on it.
        let is_parsed = |text: &str| {
            self.storage.dialect == Dialect::Mysql && text.trim_start().starts_with(['{', '['])
        };
        Ok(match value {
            Value::Json(_) => value,
            Value::Text(text) if (is_document || is_parsed(&text)) && is_json(&text) => {
                Value::Json(text)
            }
            _ if target.is_conditional => value,
            Value::Text(text) if is_document && text.is_empty() => {
                return self.absent("is an empty string", target);
            }
            Value::Text(_) if is_document => {
                return reject(
                    "is a string that is not JSON",
                    target,
                    Remedy::Declare("type = \"json\""),
                );
            }
            Value::Text(text) => Value::Json(quote(&text).into()),
            Value::Time(time) => Value::Json(quote(&time.to_rfc3339()).into()),
            Value::Boolean(_) | Value::Integer(_) | Value::Decimal(_) => {
                Value::Json(value.to_string().into())
            }
            _ => return wrong_type(&value, target),
        })
    }

    fn time<'a>(
        &self,
        value: Value<'a>,
        time_type: TimeType,
        target: &ParameterTarget,
    ) -> Converted<'a> {
        match &value {
            Value::Text(text)
                if text.is_empty() && (self.parameter.is_optional() || !target.is_conditional) =>
            {
                return self.absent("is an empty string", target);
            }
            Value::Text(text) if time::is_zero_date(text) && !target.is_conditional => {
                return if target.allows_zero_date {
                    Ok(value)
                } else {
                    self.absent("is a zero date", target)
                };
            }
            Value::Boolean(_) | Value::Json(_) | Value::Bytes(_) => {
                return wrong_type(&value, target);
            }
            _ => {}
        }
        let format = self.parameter.time_format().unwrap_or_default();
        let usage = time::Use { time_type, is_conditional: target.is_conditional };
        time::for_column(&value, format, usage, self.zones).map_err(Rejection::Time)
    }

    fn array<'a>(
        &self,
        value: Value<'a>,
        target: &ParameterTarget,
        element: &ParameterTarget,
    ) -> Converted<'a> {
        match &value {
            // PostgreSQL's own notation, which the server validates.
            Value::Text(text) if text.trim_end().ends_with('}') => Ok(value),
            Value::Json(text) => match json::parse(text) {
                Ok(Json { node: Node::Array(elements), .. }) => self.elements(&elements, element),
                _ => wrong_type(&value, target),
            },
            _ => wrong_type(&value, target),
        }
    }

    fn elements(&self, elements: &[Json<'_>], target: &ParameterTarget) -> Converted<'static> {
        let converted = elements.iter().enumerate().map(|(index, json)| {
            let mut value = match &json.node {
                Node::Array(inner) if target.column_type != ColumnType::Json => {
                    self.elements(inner, target)
                }
                _ => read(json, None, false)
                    .and_then(|value| self.convert(value, target))
                    .map(Value::into_owned),
            };
            if let Err(Rejection::Mismatch { problem, .. }) = &mut value {
                *problem = format!("at index {index} {problem}");
            }
            value
        });
        converted.collect::<Result<_, _>>().map(Value::Array)
    }
}

/// A number is bound as text, because MySQL would otherwise compare the column as a number.
fn text<'a>(
    value: Value<'a>,
    target: &ParameterTarget,
    max_chars: Option<usize>,
    repertoire: Option<&Repertoire>,
) -> Converted<'a> {
    let value = if is_number(&value) { Value::Text(value.to_string().into()) } else { value };
    let (Value::Text(text) | Value::Json(text)) = &value else { return Ok(value) };
    // SQL drops trailing spaces that do not fit.
    if max_chars
        .is_some_and(|max| text.len() > max && text.trim_end_matches(' ').chars().count() > max)
    {
        return reject(
            &format!("has {} characters", text.chars().count()),
            target,
            Remedy::WidenColumn,
        );
    }
    if let Some(Repertoire { name, characters }) = repertoire
        && let Some(foreign) =
            text.chars().find(|c| !c.is_ascii() && characters.binary_search(c).is_err())
    {
        let problem = format!("contains U+{:04X}, which {name} cannot store", u32::from(foreign));
        return reject(&problem, target, Remedy::UseUtf8mb4);
    }
    Ok(value)
}

/// Checks an ENUM value, because MySQL would read an unlisted number as an index.
fn enum_member<'a>(value: Value<'a>, target: &ParameterTarget) -> Converted<'a> {
    let members = target.sql_type.to_lowercase();
    // The catalog shows these characters in another form, so the server has to check them.
    let is_escaped = |c: char| matches!(c, '\'' | '\\') || c.is_control() || c.len_utf8() == 4;
    let has_escapes = members.contains(['?', '\\']) || members.contains("''");
    let is_member = |text: &str| {
        has_escapes && text.contains(is_escaped)
            || members.contains(&format!("'{}'", text.trim_end_matches(' ').to_lowercase()))
    };
    let text = match value {
        Value::Text(text) => text,
        Value::Boolean(value) if !is_member(&value.to_string()) => {
            u8::from(value).to_string().into()
        }
        other => other.to_string().into(),
    };
    if is_member(&text) || members.starts_with("set") && text.split_terminator(',').all(is_member) {
        return Ok(Value::Text(text));
    }
    reject("is not in the enum", target, Remedy::WidenColumn)
}

fn is_number(value: &Value<'_>) -> bool {
    matches!(value, Value::Integer(_) | Value::Decimal(_))
}

fn is_empty(value: &Value<'_>) -> bool {
    matches!(value, Value::Text(text) if text.is_empty())
}

fn is_uuid(value: &Value<'_>) -> bool {
    let Value::Text(text) = value else { return false };
    let digits = || text.bytes().filter(|byte| !b"{-}".contains(byte));
    digits().count() == 32 && digits().all(|byte| byte.is_ascii_hexdigit())
}

fn wrong_type<'a>(value: &Value<'_>, target: &ParameterTarget) -> Converted<'a> {
    let problem = match value {
        Value::Null => "is null",
        Value::Boolean(_) => "is a boolean",
        Value::Integer(_) | Value::Decimal(_) => "is a number",
        Value::Text(_) => "is a string in the wrong format",
        Value::Json(text) if text.starts_with('{') => "is an object",
        Value::Json(text) if !text.starts_with('[') => "is declared as JSON",
        Value::Json(_) | Value::Array(_) => "is an array",
        Value::Time(_) => "is a time",
        Value::Bytes(_) => "is binary data",
    };
    reject(problem, target, Remedy::ChangeColumn)
}

fn reject<'a>(problem: &str, target: &ParameterTarget, remedy: Remedy) -> Converted<'a> {
    let kind = match target.column_type {
        ColumnType::Integer(_) => "an integer",
        ColumnType::Number(_) | ColumnType::DoubleDecimal => "a number",
        ColumnType::Text { .. } | ColumnType::Unknown | ColumnType::Other => "text",
        ColumnType::Enum => "a listed value",
        ColumnType::Boolean => "true or false",
        ColumnType::Uuid => "a UUID",
        ColumnType::Bytes => "binary data",
        ColumnType::Json | ColumnType::JsonDocument => "JSON",
        ColumnType::Time(_) => "a time",
        ColumnType::Array(_) => "an array",
    };
    let separator = if target.sql_type.is_empty() { "" } else { " to match the SQL type " };
    Err(Rejection::new(problem, format!("{kind}{separator}{}", target.sql_type), remedy))
}
