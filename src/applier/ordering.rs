//! Reads `ordering_key` and `order_by` from events.

use std::collections::BTreeMap;

use super::event::{MAX_ORDERING_KEY_BYTES, RawEvent};
use super::number;
use super::parameter::{Parameter, ParameterSpec, missing};
use crate::event::json::{Json, Node};
use crate::event::{OrderingKey, Position, Rank, read_time};
use crate::store::{ErrorClass, Failure, Value};

#[derive(Debug, Clone)]
pub struct OrderingRule {
    key: (String, Parameter),
    order_by: Option<(String, Parameter)>,
}

impl OrderingRule {
    /// The error has the name of the invalid setting and the reason.
    pub fn new(
        key: Option<&str>,
        order_by: Option<&str>,
        parameters: &BTreeMap<String, ParameterSpec>,
    ) -> Result<Option<Self>, (&'static str, &'static str)> {
        let parse = |text: &str| {
            let is_name = |part: &str| {
                !part.is_empty() && part.chars().all(|c| c.is_alphanumeric() || c == '_')
            };
            let name = text.strip_prefix(':').filter(|name| name.split('.').all(is_name))?;
            Some((name.to_owned(), Parameter::new(name, parameters.get(name))))
        };
        let Some(key) = key else {
            return order_by
                .map_or(Ok(None), |_| Err(("order_by", "requires ordering_key; add it")));
        };
        let key = parse(key).filter(|(_, parameter)| parameter.pointer().is_some());
        let key =
            key.ok_or(("ordering_key", "expected one payload field, such as \":order_id\""))?;
        let order_by = order_by.map(|text| {
            let reason = "expected one payload field, such as \":version\", or \":occurred_at\"";
            let is_valid =
                |(name, it): &(String, Parameter)| it.pointer().is_some() || name == "occurred_at";
            parse(text).filter(is_valid).ok_or(("order_by", reason))
        });
        Ok(Some(Self { key, order_by: order_by.transpose()? }))
    }

    pub fn parameters(&self) -> impl Iterator<Item = (&String, &Parameter)> {
        [&self.key].into_iter().chain(&self.order_by).map(|(name, parameter)| (name, parameter))
    }

    /// Returns `None` if the key is optional and absent.
    pub fn position(
        &self,
        event: &RawEvent<'_>,
        payload: &Json<'_>,
    ) -> Result<Option<Position>, String> {
        let key = self.key(payload).map_err(|reason| format!("ordering_key: {reason}"))?;
        let Some(key) = key else { return Ok(None) };
        let rank = self.rank(event, payload).map_err(|reason| format!("order_by: {reason}"))?;
        Ok(Some(Position { key, rank }))
    }

    /// The key of each event, or the events that must be rejected.
    pub fn keys(
        &self,
        events: &[RawEvent<'_>],
        payloads: &[Json<'_>],
    ) -> Result<Vec<Option<OrderingKey>>, Vec<Failure>> {
        let (mut keys, mut failures) = (Vec::with_capacity(events.len()), Vec::new());
        for (index, (event, payload)) in events.iter().zip(payloads).enumerate() {
            match self.position(event, payload) {
                Ok(position) => keys.push(position.map(|position| position.key)),
                Err(reason) => {
                    failures.push(Failure { event: index, class: ErrorClass::Permanent, reason });
                }
            }
        }
        if failures.is_empty() { Ok(keys) } else { Err(failures) }
    }

    fn key(&self, payload: &Json<'_>) -> Result<Option<OrderingKey>, String> {
        let Some(json) = field(&self.key, payload)? else { return Ok(None) };
        let key: Option<OrderingKey> = match &json.node {
            Node::String(text) => Some(text.as_ref().into()),
            Node::Number(text) => match number::from_json(text) {
                Ok(Value::Integer(number)) => Some(number.to_string().into()),
                Ok(Value::Decimal(digits)) => Some(digits.into()),
                _ => None,
            },
            _ => None,
        };
        let is_valid = |key: &OrderingKey| {
            (1..=MAX_ORDERING_KEY_BYTES).contains(&key.len()) && !key.contains('\0')
        };
        key.filter(is_valid).map(Some).ok_or_else(|| {
            format!(
                "{} must be a number, or a string of 1 to {MAX_ORDERING_KEY_BYTES} bytes without \
                 NUL; correct the event",
                self.key.1
            )
        })
    }

    fn rank(&self, event: &RawEvent<'_>, payload: &Json<'_>) -> Result<Option<Rank>, String> {
        let Some(order_by @ (_, parameter)) = &self.order_by else { return Ok(None) };
        if parameter.pointer().is_none() {
            return Ok(parameter.time(event)?.copied().map(Rank::of_time));
        }
        let Some(json) = field(order_by, payload)? else { return Ok(None) };
        let text = json.as_str().unwrap_or(json.text);
        let rank = match number::from_text(text).filter(|_| parameter.time_format().is_none()) {
            Some(Value::Integer(number)) => Some(Rank::of_integer(number)),
            Some(Value::Decimal(digits)) => Rank::of_decimal(&digits),
            _ => {
                let format = parameter.time_format().unwrap_or_default();
                read_time(json, format, event.time_zone).ok().map(Rank::of_time)
            }
        };
        rank.map(Some)
            .ok_or_else(|| format!("{parameter} must be a number or a time; correct the event"))
    }
}

/// An optional field counts as absent if it is null or an empty string, as XML and forms send it.
fn field<'j, 'a>(
    (name, parameter): &(String, Parameter),
    payload: &'j Json<'a>,
) -> Result<Option<&'j Json<'a>>, String> {
    let Some(pointer) = parameter.pointer() else { return Ok(None) };
    match pointer.find(payload) {
        Some(json) if parameter.is_optional() && json.as_str() == Some("") => Ok(None),
        Some(json) if json.node != Node::Null => Ok(Some(json)),
        _ if parameter.is_optional() => Ok(None),
        found => Err(missing(&pointer.to_string(), name, found.is_some())),
    }
}
