//! Extracts type, id, time and payload from a decoded message or element.

use chrono::{DateTime, Utc};

use super::selector::{Field, Scope, Selector, Selectors};
use super::settings::{EmptyIdParts, Preset, Settings};
use crate::event::decoded::{DecodedEvent, MAX_EVENT_ID_BYTES, MAX_EVENT_TYPE_BYTES};
use crate::event::digest::Digest;
use crate::event::json::{self, Json, Node, quote};
use crate::event::malformed::Malformed;
use crate::event::payload::Payload;
use crate::event::timestamp::read_time;
use crate::event::zone::Zone;

/// Prefix of the id generated for a message without a `msgId`.
pub const PLACEHOLDER_ID_PREFIX: &str = "no-msgId:";

impl Settings {
    pub fn read_type(&self, scope: Scope<'_>) -> Result<String, Malformed> {
        if self.preset == Preset::CloudEvents {
            check_cloudevents(scope.own)?;
        }
        let event_type = match self.event_type.0.as_slice() {
            [selector] => text_of(selector, scope)?,
            selectors => {
                let parts = selectors.iter().map(|selector| text_of(selector, scope));
                parts.collect::<Result<Vec<_>, _>>()?.join(".")
            }
        };
        check_key("event type", &event_type, MAX_EVENT_TYPE_BYTES)?;
        Ok(event_type)
    }

    pub fn read_event(
        &self,
        scope: Scope<'_>,
        event_type: String,
        time_zone: Zone,
    ) -> Result<DecodedEvent, Malformed> {
        let layout = self.layout(&event_type);
        let id = self.read_id(&layout.event_id, scope)?;
        check_key("event id", &id, MAX_EVENT_ID_BYTES)?;
        let occurred_at = self.read_time(&layout.occurred_at, scope, time_zone)?;
        let (payload, digest) = self.read_payload(&layout.payload, scope, &event_type)?;
        // An invalid trace context is no reason to hold an event.
        let traceparent = scope.own.field("traceparent");
        let traceparent = traceparent.or_else(|| scope.enclosing?.field("traceparent"));
        Ok(DecodedEvent {
            id,
            event_type,
            occurred_at,
            time_zone,
            payload,
            digest,
            ignored_fields: self.ignore.clone(),
            traceparent: traceparent.and_then(|value| value.as_str()?.parse().ok()),
        })
    }

    fn read_id(&self, selectors: &Selectors, scope: Scope<'_>) -> Result<String, Malformed> {
        if let [selector] = selectors.0.as_slice() {
            return text_of(selector, scope);
        }
        let part = |selector: &Selector| {
            let text = text_of(selector, scope)?;
            if let (Some(EmptyIdParts::Hold), Some(field)) = (self.empty_id_parts, selector.field())
                && text.trim().is_empty()
            {
                return Err(Malformed(format!(
                    "{field}, a part of the event id, is empty, so different events could share \
                     the id; fix the producer, or choose other fields in envelope.event_id"
                )));
            }
            // Parts are joined with a space, so a space inside a part is escaped.
            Ok(text.replace('%', "%25").replace(' ', "%20"))
        };
        Ok(selectors.0.iter().map(part).collect::<Result<Vec<_>, _>>()?.join(" "))
    }

    fn read_time(
        &self,
        field: &Field,
        scope: Scope<'_>,
        zone: Zone,
    ) -> Result<Option<DateTime<Utc>>, Malformed> {
        // XML and forms have no null, and write an absent value as an empty string.
        let is_given = |value: &&Json<'_>| value.node != Node::Null && value.as_str() != Some("");
        let Some(value) = field.find(scope).filter(is_given) else { return Ok(None) };
        read_time(value, self.time_format, zone)
            .map(Some)
            .map_err(|error| Malformed(error.explain(&field.to_string(), "envelope.time_format")))
    }

    fn read_payload(
        &self,
        field: &Field,
        scope: Scope<'_>,
        event_type: &str,
    ) -> Result<(Payload, Digest), Malformed> {
        let ignored = self.ignore.as_deref().unwrap_or_default();
        let text = match field.find(scope) {
            Some(found) if self.include.is_empty() => {
                return Ok((Payload::of(found), Digest::without(ignored, event_type, found)?));
            }
            Some(found) => found.text.to_owned(),
            None if self.preset == Preset::CloudEvents => match scope.own.field("data_base64") {
                Some(data) => format!("{{\"data_base64\":{}}}", data.text),
                None => "null".to_owned(),
            },
            None => {
                return Err(Malformed(format!(
                    "{field} (the payload) is missing; set envelope.payload to the field that \
                     holds the data, or to \"\" for all fields"
                )));
            }
        };
        let payload = Payload::new(&self.with_included(text, scope)?)?;
        let digest = Digest::without(ignored, event_type, &payload.json())?;
        Ok((payload, digest))
    }

    fn with_included(&self, payload: String, scope: Scope<'_>) -> Result<String, Malformed> {
        if self.include.is_empty() {
            return Ok(payload);
        }
        let refuse = |problem: String| Err(Malformed(format!("envelope.include: {problem}")));
        let own = json::parse(&payload)?;
        let mut members = match &own.node {
            Node::Object(members) if members.is_empty() => Vec::new(),
            Node::Object(_) => vec![own.text[1..own.text.len() - 1].to_owned()],
            Node::Null => Vec::new(),
            _ => return refuse(format!("the payload is {}, not an object", own.kind())),
        };
        for (name, field) in &self.include {
            if own.field(name).is_some() {
                return refuse(format!(
                    "the payload already has a field {name:?}; use another name"
                ));
            }
            members
                .extend(field.find(scope).map(|value| format!("{}:{}", quote(name), value.text)));
        }
        Ok(format!("{{{}}}", members.join(",")))
    }
}

fn text_of(selector: &Selector, scope: Scope<'_>) -> Result<String, Malformed> {
    let field = match selector {
        Selector::Field(field) => field,
        Selector::Index => return Ok(scope.index.to_string()),
        Selector::MessageId if scope.message_id.starts_with(PLACEHOLDER_ID_PREFIX) => {
            return Err(Malformed::new(
                "the queue's response has no msgId, which envelope.event_id needs to tell a new \
                 event from a redelivery; send the message again unless it was applied",
            ));
        }
        Selector::MessageId => return Ok(scope.message_id.to_owned()),
        Selector::Constant(text) => return Ok(text.clone()),
    };
    let Some(found) = field.find(scope) else {
        let hint = match (&scope.own.node, scope.enclosing) {
            (Node::Array(_), None) => "; for an array of events, set envelope.split = \"\"".into(),
            (_, Some(enclosing)) if field.pointer.find(enclosing).is_some() => {
                format!("; for the field of the enclosing message, write \"..{field}\"")
            }
            _ => String::new(),
        };
        return Err(Malformed(format!("{field} is missing{hint}")));
    };
    match &found.node {
        Node::String(text) => Ok(text.clone().into_owned()),
        // Accept only digits: 10, 10.0 and 1e1 would give one event three ids.
        Node::Number(digits) if digits.bytes().all(|digit| digit.is_ascii_digit()) => {
            Ok((*digits).to_owned())
        }
        _ => Err(Malformed(format!("{field} is {}, not a string or a whole number", found.kind()))),
    }
}

fn check_cloudevents(json: &Json<'_>) -> Result<(), Malformed> {
    if json.field("specversion").and_then(Json::as_str) != Some("1.0") {
        return Err(Malformed::new("not a CloudEvent: /specversion is not \"1.0\""));
    }
    for name in ["id", "source"] {
        if json.field(name).and_then(Json::as_str).is_none_or(str::is_empty) {
            return Err(Malformed(format!("not a CloudEvent: /{name} must be a non-empty string")));
        }
    }
    match (json.field("data"), json.field("data_base64")) {
        (Some(_), Some(_)) => Err(Malformed::new("the CloudEvent has both data and data_base64")),
        _ => Ok(()),
    }
}

/// Keys must fit an index and contain no NUL, which PostgreSQL rejects.
pub(crate) fn check_key(what: &str, text: &str, max_bytes: usize) -> Result<(), Malformed> {
    if text.is_empty() {
        return Err(Malformed::new(format!("the {what} is empty")));
    }
    if text.len() > max_bytes {
        return Err(Malformed::new(format!(
            "the {what} is {} bytes long; {max_bytes} at most are allowed",
            text.len()
        )));
    }
    if text.contains('\0') {
        return Err(Malformed(format!("the {what} contains NUL")));
    }
    Ok(())
}
