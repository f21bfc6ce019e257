use std::fmt;

use serde::{Deserialize, Deserializer, de};
use serde_json::Value;

use crate::event::json::Json;
use crate::event::pointer::{Pointer, PointerError};

#[derive(Clone, Copy)]
pub struct Scope<'a> {
    /// The message, or one element of a split message.
    pub own: &'a Json<'a>,
    /// The message around an element.
    pub enclosing: Option<&'a Json<'a>>,
    pub index: u32,
    pub message_id: &'a str,
}

/// A JSON Pointer. With the prefix `..` it refers to the message that encloses a split element.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(with = "String", extend("pattern" = r"^((\.\.)?/([^~]|~[01])*)?$")))]
#[serde(try_from = "String")]
pub struct Field {
    pub pointer: Pointer,
    pub is_enclosing: bool,
}

impl Field {
    pub fn find<'a>(&self, scope: Scope<'a>) -> Option<&'a Json<'a>> {
        self.pointer.find(if self.is_enclosing { scope.enclosing? } else { scope.own })
    }
}

impl TryFrom<String> for Field {
    type Error = PointerError;

    fn try_from(text: String) -> Result<Self, PointerError> {
        let is_enclosing = text.starts_with("../");
        let pointer = if is_enclosing { &text[2..] } else { &text };
        Ok(Self { pointer: pointer.parse()?, is_enclosing })
    }
}

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.is_enclosing { ".." } else { "" }, self.pointer)
    }
}

/// One part of an event id or an event type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Selector {
    Field(Field),
    /// The position of a split element in its array.
    Index,
    MessageId,
    Constant(String),
}

impl Selector {
    pub fn field(&self) -> Option<&Field> {
        match self {
            Self::Field(field) => Some(field),
            _ => None,
        }
    }

    fn parse(value: Value) -> Result<Self, String> {
        let only = |key| value.as_object().filter(|table| table.len() == 1)?.get(key);
        match (value.as_str(), only("value"), only("message_id")) {
            (Some("#"), ..) => Ok(Self::Index),
            (Some(text), ..) => Field::try_from(text.to_owned())
                .map(Self::Field)
                .map_err(|error| format!("{error}; for a constant, write {{ value = {text:?} }}")),
            (_, Some(Value::String(text)), _) if !text.is_empty() => {
                Ok(Self::Constant(text.clone()))
            }
            (.., Some(Value::Bool(true))) => Ok(Self::MessageId),
            _ => {
                Err("expected a JSON Pointer, { value = \"…\" }, { message_id = true }, or a list \
                      of these"
                    .into())
            }
        }
    }
}

/// One selector or a list of them.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(schema_with = "selectors_schema"))]
pub struct Selectors(pub Vec<Selector>);

#[cfg(test)]
fn selectors_schema(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
    let one = serde_json::json!({"anyOf": [
        generator.subschema_for::<Field>(),
        {"const": "#"},
        {"const": {"message_id": true}},
        {"type": "object", "required": ["value"], "properties": {"value": {"type": "string"}}},
    ]});
    schemars::json_schema!({"anyOf": [one, {"type": "array", "minItems": 1, "items": one}]})
}

impl<'de> Deserialize<'de> for Selectors {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let values = match Value::deserialize(deserializer)? {
            Value::Array(values) => values,
            value => vec![value],
        };
        let selectors: Result<_, _> = values.into_iter().map(Selector::parse).collect();
        selectors.map(Self).map_err(de::Error::custom)
    }
}

/// The TOML form. It is stored in `hapax_queue` and compared across releases.
impl fmt::Display for Selectors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let part = |selector: &Selector| match selector {
            Selector::Field(field) => Value::from(field.to_string()).to_string(),
            Selector::Index => "\"#\"".to_owned(),
            Selector::MessageId => "{ message_id = true }".to_owned(),
            Selector::Constant(text) => format!("{{ value = {} }}", Value::from(text.as_str())),
        };
        match self.0.as_slice() {
            [selector] => f.write_str(&part(selector)),
            all => write!(f, "[{}]", all.iter().map(part).collect::<Vec<_>>().join(", ")),
        }
    }
}
