//! From an event to the values that statements want. Nothing is converted that could change its meaning.

use std::borrow::Cow;

use base64::prelude::{BASE64_STANDARD, Engine};
use chrono::{DateTime, Utc};
use serde::Deserialize;

use super::RawEvent;
use super::prepared::Prepared;
use super::time::{self, Storage, Zones};
use crate::event::json::{Json, Node};
use crate::event::{Pointer, TimeError, TimeFormat, canonical_number};
use crate::store::{DbConnection, Holds, Value};

/// Most digits of a number: well within what the databases hold, and small enough to be written out.
const MAX_DIGITS: usize = 1_000;

/// What is said of a parameter whose name does not say enough.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ParameterSpec {
    /// Place in the payload; the name's if not given: `:customer.id` is `/customer/id`.
    pub pointer: Option<Pointer>,
    /// What it is, where its JSON does not say that.
    #[serde(rename = "type")]
    pub kind: Option<Kind>,
    /// How an ambiguous time is read.
    pub time_format: Option<TimeFormat>,
    /// Whether it may be missing or null; it is NULL then.
    #[serde(default)]
    pub optional: bool,
}

/// What a value is. Numbers may come as strings, for some producers' numbers are doubles.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// A whole number.
    Integer,
    /// A number.
    Decimal,
    /// A text.
    Text,
    /// A point in time.
    Timestamp,
    /// Bytes in Base64.
    Bytes,
}

impl Kind {
    /// A value of this kind, or a number.
    pub fn example(kind: Option<Self>) -> serde_json::Value {
        match kind {
            Some(Self::Text) => "text".into(),
            Some(Self::Timestamp) => "2026-01-01T00:00:00Z".into(),
            Some(Self::Bytes) => "AAE=".into(),
            None | Some(Self::Integer | Self::Decimal) => 1.into(),
        }
    }
}

/// Parameters that are the event's own, whatever its payload has.
pub const OF_THE_EVENT: [&str; 4] = ["event_id", "event_type", "occurred_at", "message_id"];

/// Where a parameter's value comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Parameter {
    /// The event's id.
    EventId,
    /// The event's type.
    EventType,
    /// The event's time.
    OccurredAt {
        /// Whether it may have none; it is NULL then.
        optional: bool,
    },
    /// The id of the message that brought it.
    MessageId,
    /// The payload.
    Payload {
        /// The place in it.
        pointer: Pointer,
        /// What it is; if not given, what its JSON says.
        kind: Option<Kind>,
        /// How it is read as a time.
        time_format: Option<TimeFormat>,
        /// Whether a number without a kind has to be whole.
        is_whole: bool,
        /// Whether there may be nothing.
        optional: bool,
    },
}

impl Parameter {
    /// What `name` stands for, with what is said of it.
    pub fn new(name: &str, spec: Option<&ParameterSpec>, is_whole: bool) -> Self {
        match (name, spec) {
            ("event_id", None) => Self::EventId,
            ("event_type", None) => Self::EventType,
            ("occurred_at", None) => Self::OccurredAt { optional: false },
            ("occurred_at", Some(ParameterSpec { pointer: None, optional, .. })) => {
                Self::OccurredAt { optional: *optional }
            }
            ("message_id", None) => Self::MessageId,
            _ => {
                let ParameterSpec { pointer, kind, time_format, optional } =
                    spec.cloned().unwrap_or_default();
                let of_name = || format!("/{}", name.replace('.', "/"));
                let pointer = pointer
                    .unwrap_or_else(|| of_name().parse().expect("a name has nothing to escape"));
                Self::Payload { pointer, kind, time_format, is_whole, optional }
            }
        }
    }

    /// The same for a statement that calculates with it: a whole number, unless something else was said.
    pub fn or_integer(mut self) -> Self {
        if let Self::Payload { kind, .. } = &mut self {
            kind.get_or_insert(Kind::Integer);
        }
        self
    }

    /// The event's time. A comparison with NULL finds no row, and the event would have no effect.
    ///
    /// # Errors
    /// It has none, and it was not said that it may.
    pub fn time<'a>(&self, event: &'a RawEvent<'_>) -> Result<Option<&'a DateTime<Utc>>, String> {
        match (&event.occurred_at, self) {
            (None, Self::OccurredAt { optional: false }) => Err(
                "the event has no time; if it may have none, say so below [applier.parameters]: \
                 occurred_at = { optional = true }"
                    .into(),
            ),
            (time, _) => Ok(time.as_ref()),
        }
    }

    fn time_format(&self) -> Option<TimeFormat> {
        match self {
            Self::Payload { time_format, .. } => *time_format,
            _ => None,
        }
    }

    /// Whether it is bound as a time also where no time column is known. `has_column` says whether
    /// one is known anywhere; if not, a format can only be meant for the other uses.
    fn is_declared_time(&self, has_column: bool) -> bool {
        match self {
            Self::Payload { kind: Some(kind), .. } => *kind == Kind::Timestamp,
            _ => self.time_format().is_some() && !has_column,
        }
    }

    /// The value for an event whose payload is `payload`.
    ///
    /// # Errors
    /// It is missing, or is not what it should be; the text says which, without the value.
    fn value<'a>(
        &self,
        event: &RawEvent<'a>,
        payload: &Json<'a>,
        zones: Zones,
    ) -> Result<Value<'a>, String> {
        let text = |text: &'a str| Ok(Value::Text(Cow::Borrowed(text)));
        match self {
            Self::EventId => text(event.event_id),
            Self::EventType => text(event.event_type),
            Self::MessageId => text(event.message_id),
            Self::OccurredAt { .. } => Ok(self
                .time(event)?
                .map_or(Value::Null, |time| Value::Time(zones.database.local(*time)))),
            Self::Payload { pointer, kind, optional, .. } => {
                match pointer.find(payload).filter(|json| json.node != Node::Null) {
                    Some(json) => convert(json, *kind)
                        .map_err(|reason| format!("{pointer} of the payload {reason}")),
                    None if *optional => Ok(Value::Null),
                    None => Err(format!("the payload has no {pointer}")),
                }
            }
        }
    }
}

/// An event's values for the `prepared` scripts: those of `parameters`, then the converted times.
///
/// # Errors
/// A value is missing or does not fit its column; the text says which.
pub fn values<'a>(
    tx: &mut DbConnection,
    (names, parameters): (&[String], &[Parameter]),
    prepared: &[Prepared],
    storage: Storage,
    (event, payload): (&RawEvent<'a>, &Json<'a>),
) -> Result<Vec<Value<'a>>, String> {
    let zones = storage.zones(event.time_zone);
    let times = || prepared.iter().flat_map(|prepared| &prepared.times);
    let explain = |place: usize, error: TimeError| {
        error.explain(&parameters[place].to_string(), &time::format_setting(&names[place]))
    };
    let mut values = Vec::with_capacity(names.len());
    for (place, (name, parameter)) in names.iter().zip(parameters).enumerate() {
        let mut value = parameter
            .value(event, payload, zones)
            .map_err(|reason| reason.replace("NAME", name))?;
        if parameter.is_declared_time(times().any(|time| names[time.source] == *name)) {
            let format = parameter.time_format().unwrap_or_default();
            value = time::for_column(&value, format, time::INSTANT, zones)
                .map_err(|error| explain(place, error))?;
        }
        values.push(value);
    }
    for time in times() {
        let (value, format) = (&values[time.source], parameters[time.source].time_format());
        values.push(if storage.converts(zones.payload, format) {
            time::for_column(value, format.unwrap_or_default(), time.target, zones)
                .map_err(|error| explain(time.source, error))?
        } else {
            value.clone()
        });
    }
    fit_all(tx, &mut values, prepared, parameters, names)?;
    Ok(values)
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

fn convert<'a>(json: &Json<'a>, kind: Option<Kind>) -> Result<Value<'a>, String> {
    match (&json.node, kind) {
        (Node::Null, _) => Ok(Value::Null),
        (Node::Bool(value), None) => Ok(Value::Boolean(*value)),
        (Node::Number(text), None | Some(Kind::Decimal | Kind::Timestamp)) => number(text),
        (Node::Number(text), Some(Kind::Integer)) => whole(text),
        (Node::String(text), _) if text.contains('\0') => Err("contains NUL".into()),
        (Node::String(text), None | Some(Kind::Text | Kind::Timestamp)) => {
            Ok(Value::Text(text.clone()))
        }
        (Node::String(text), Some(Kind::Integer | Kind::Decimal)) if !is_number(text) => {
            Err("holds no number".into())
        }
        (Node::String(text), Some(Kind::Integer)) => whole(text),
        (Node::String(text), Some(Kind::Decimal)) => number(text),
        (Node::String(text), Some(Kind::Bytes)) => BASE64_STANDARD
            .decode(text.as_ref())
            .map(Value::Bytes)
            .map_err(|error| format!("is not Base64: {error}")),
        (Node::Array(_) | Node::Object(_), None) => match has_nul(json) {
            false => Ok(Value::Json(Cow::Borrowed(json.text))),
            true => Err("has a string with NUL".into()),
        },
        (_, Some(_)) => Err(format!("is {}", json.kind())),
    }
}

/// A column of whole numbers would round a fraction without a word.
fn whole(text: &str) -> Result<Value<'static>, String> {
    match number(text)? {
        Value::Decimal(_) => Err(NO_WHOLE_NUMBER.into()),
        number => Ok(number),
    }
}

const NO_WHOLE_NUMBER: &str = "is no whole number of 64 bits; if its column keeps others, say so below [applier.parameters]: \
     NAME = { type = \"decimal\" }";

/// Makes of a value what its column holds, if nothing of it is lost: a text could be compared with numbers as a text, and a
/// number with texts as a number, which many texts are like.
///
/// # Errors
/// It does not fit; the text says so, without the value.
fn fit(value: &mut Value<'_>, column: Holds) -> Result<(), &'static str> {
    match (column, &*value) {
        (Holds::Copy, Value::Text(text))
            if as_number(text).is_some_and(|number| number.to_string() != *text) =>
        {
            return Err(
                "a text meets a column of numbers and one of texts, and the number is written in another way; \
                        give it another name for one of them",
            );
        }
        (Holds::Text, Value::Integer(number)) => *value = Value::Text(number.to_string().into()),
        (Holds::Text, Value::Decimal(digits)) => *value = Value::Text(digits.clone().into()),
        (Holds::Number | Holds::Whole | Holds::Integer, Value::Text(text)) => {
            *value = as_number(text).ok_or("a text that is no number meets a column of numbers")?;
        }
        _ => {}
    }
    match (column, &*value) {
        (Holds::Whole, Value::Decimal(digits)) if digits.contains('.') => {
            Err("a number that is not whole meets a column of whole numbers")
        }
        (Holds::Number | Holds::Whole | Holds::Integer, Value::Json(_)) => {
            Err("an object or a list meets a column of numbers")
        }
        (Holds::Integer, Value::Time(_)) => Err("a time meets a column of whole numbers"),
        (Holds::Integer, Value::Decimal(_)) => {
            Err("a number that is no whole number of 64 bits meets a column of such")
        }
        _ => Ok(()),
    }
}

/// Refuses numbers that are not whole where nobody has said that they may be, neither the configuration nor a column that is seen: the
/// database would round them.
///
/// # Errors
/// The text says which.
fn check_whole(
    values: &[Value<'_>],
    is_seen: impl Fn(usize) -> bool,
    parameters: &[Parameter],
    names: &[String],
) -> Result<(), String> {
    let is_wrong = |place: &usize| {
        let is_unsaid = match &parameters[*place] {
            Parameter::Payload { kind: None, is_whole, .. } => *is_whole,
            _ => false,
        };
        is_unsaid && matches!(values[*place], Value::Decimal(_)) && !is_seen(*place)
    };
    match (0..parameters.len()).find(is_wrong) {
        None => Ok(()),
        Some(place) => {
            let reason = NO_WHOLE_NUMBER.replace("NAME", &names[place]);
            Err(format!("{} {reason}", parameters[place]))
        }
    }
}

/// Makes of each value what the columns hold that it meets, by what the database said of the statements; `names` are the
/// parameters'.
///
/// # Errors
/// One does not fit; the text says which.
fn fit_all(
    tx: &mut DbConnection,
    values: &mut [Value<'_>],
    prepared: &[Prepared],
    parameters: &[Parameter],
    names: &[String],
) -> Result<(), String> {
    let plans = || prepared.iter().map(|prepared| &prepared.plan);
    let columns = || plans().flat_map(|plan| &plan.columns).filter(|(at, _)| *at < names.len());
    let times = || prepared.iter().flat_map(|prepared| &prepared.times);
    for (place, column) in columns() {
        fit(&mut values[*place], *column)
            .map_err(|reason| format!(":{}: {reason}", names[*place]))?;
    }
    let is_seen = |place: usize| {
        columns().any(|(met, _)| *met == place) || times().any(|time| time.source == place)
    };
    check_whole(values, is_seen, parameters, names)?;
    let mut wrong = plans().filter_map(|plan| tx.database().misfit(plan, values));
    wrong.next().map_or(Ok(()), |reason| Err(reason.to_owned()))
}

/// The number that a text is, which can be written in another way: 0012, 1.50.
fn as_number(text: &str) -> Option<Value<'static>> {
    let integer = text.parse().map(Value::Integer).ok();
    integer.or_else(|| is_number(text).then(|| number(text).ok()).flatten())
}

/// Whether the whole text is one JSON number, of whatever size.
fn is_number(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_digit() || c == '-')
        && serde_json::from_str::<&serde_json::value::RawValue>(text)
            .is_ok_and(|raw| raw.get() == text)
}

/// 10, 10.0 and 1e1 are one number, and so one value.
fn number(text: &str) -> Result<Value<'static>, String> {
    if let Ok(number) = text.parse() {
        return Ok(Value::Integer(number));
    }
    let too_long = || format!("has more than {MAX_DIGITS} digits");
    let canonical = canonical_number(text).map_err(|_| too_long())?;
    let (digits, exponent) = canonical.split_once('e').unwrap_or((&canonical, "0"));
    let exponent: i64 = exponent.parse().map_err(|_| too_long())?;
    if digits.len() > MAX_DIGITS || exponent.unsigned_abs() > MAX_DIGITS as u64 {
        return Err(too_long());
    }
    if exponent >= 0 {
        let plain = format!("{digits}{}", "0".repeat(exponent as usize));
        return Ok(plain.parse().map_or(Value::Decimal(plain), Value::Integer));
    }
    let (sign, digits) = digits.strip_prefix('-').map_or(("", digits), |rest| ("-", rest));
    let behind = exponent.unsigned_abs() as usize;
    let digits = format!("{digits:0>width$}", width = behind + 1);
    let (before, behind) = digits.split_at(digits.len() - behind);
    Ok(Value::Decimal(format!("{sign}{before}.{behind}")))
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

    fn value(kind: Option<Kind>, json: &str) -> Result<Value<'_>, String> {
        convert(&parse(json).unwrap(), kind)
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
    fn what_is_not_what_it_should_be_is_refused() {
        use Kind::*;
        for (kind, json) in [
            (Some(Integer), "1.5"),
            (Some(Integer), "\"1.5\""),
            (Some(Text), "1"),
            (None, "1e1000000000"),
            (None, "1e-1000000000"),
            (None, "1e2000"),
            (None, r#""\u0000""#),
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
    fn a_name_says_where_its_value_is() {
        let pointer = |name: &str| match Parameter::new(name, None, false) {
            Parameter::Payload { pointer, .. } => pointer.to_string(),
            other => panic!("{other:?}"),
        };
        assert_eq!(pointer("account_id"), "/account_id");
        assert_eq!(pointer("items.0.sku"), "/items/0/sku");
        assert_eq!(Parameter::new("event_id", None, false), Parameter::EventId);
    }
}
