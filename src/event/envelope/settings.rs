use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Deserialize;

use super::selector::{Field, Selector, Selectors};
use crate::event::body::{Charset, Format};
use crate::event::pointer::Pointer;
use crate::event::timestamp::TimeFormat;
use crate::event::zone::Zone;

/// A set of defaults for the other keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema, serde::Serialize))]
#[serde(rename_all = "lowercase")]
pub enum Preset {
    /// `event_id`, `event_type`, `occurred_at` and `payload` at the top level.
    #[default]
    Native,
    /// CloudEvents 1.0 in JSON: the id is `source` and `id`, the payload is `data`.
    CloudEvents,
}

/// What to do with an event whose composite id has an empty part.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum EmptyIdParts {
    /// Hold the event as malformed.
    Hold,
    /// Apply the event.
    Allow,
}

/// `envelope` as it is written.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default, expecting = "a table like { preset = \"cloudevents\" }")]
pub struct Table {
    preset: Preset,
    format: Format,
    /// The encoding of bodies that are not UTF-8, for example `gbk`.
    charset: Option<Charset>,
    /// Fields that contain JSON as a string or in Base64.
    decode: Vec<Pointer>,
    /// The array whose elements are events; `""` for a top-level array.
    split: Option<Pointer>,
    /// A JSON Pointer, `{ value = "…" }`, or a list of these.
    event_type: Option<Selectors>,
    /// A JSON Pointer, `{ message_id = true }`, or a list of these. After a change to this key,
    /// copies of applied events get new ids and are applied again.
    event_id: Option<Selectors>,
    empty_id_parts: Option<EmptyIdParts>,
    /// The pointer to the event's time. The field may be missing.
    occurred_at: Option<Field>,
    /// The zone of times without an offset, in `occurred_at` and in the payload.
    time_zone: Option<Zone>,
    time_format: TimeFormat,
    /// The pointer to the payload; `""` for the whole body or element.
    payload: Option<Field>,
    /// Fields to add to the payload, as names with pointers.
    include: BTreeMap<String, Field>,
    /// Payload fields that are left out of the conflict comparison.
    ignore: Vec<Pointer>,
    /// Overrides by event type.
    by_type: BTreeMap<String, TypeTable>,
}

/// Where the id, time and payload of this event type are.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct TypeTable {
    event_id: Option<Selectors>,
    occurred_at: Option<Field>,
    payload: Option<Field>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Layout {
    pub event_id: Selectors,
    pub occurred_at: Field,
    pub payload: Field,
}

/// The settings with their defaults filled in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    pub preset: Preset,
    pub format: Format,
    pub charset: Option<Charset>,
    pub decode: Vec<Pointer>,
    /// The `decode` pointers that are applied before a message is split.
    pub decode_in_message: Vec<Pointer>,
    /// The `decode` pointers that are applied per event, so that a failure affects one event.
    pub decode_in_event: Vec<Pointer>,
    pub split: Option<Pointer>,
    pub event_type: Selectors,
    pub empty_id_parts: Option<EmptyIdParts>,
    pub time_zone: Option<Zone>,
    pub time_format: TimeFormat,
    pub include: BTreeMap<String, Field>,
    pub ignore: Option<Arc<[Pointer]>>,
    pub default_layout: Layout,
    pub by_type: BTreeMap<String, Layout>,
}

impl From<Table> for Settings {
    fn from(table: Table) -> Self {
        let field = |text: &str| Field::try_from(text.to_owned()).expect("the presets are valid");
        let fields = |texts: &[&str]| {
            Selectors(texts.iter().map(|text| Selector::Field(field(text))).collect())
        };
        let (id, event_type, time, payload): (&[&str], _, _, _) = match table.preset {
            Preset::CloudEvents => (&["/source", "/id"], "/type", "/time", "/data"),
            Preset::Native => {
                let payload = if table.format == Format::Json { "/payload" } else { "" };
                (&["/event_id"], "/event_type", "/occurred_at", payload)
            }
        };
        let default = Layout {
            event_id: table.event_id.unwrap_or_else(|| fields(id)),
            occurred_at: table.occurred_at.unwrap_or_else(|| field(time)),
            payload: table.payload.unwrap_or_else(|| field(payload)),
        };
        let layout = |own: TypeTable| Layout {
            event_id: own.event_id.unwrap_or_else(|| default.event_id.clone()),
            occurred_at: own.occurred_at.unwrap_or_else(|| default.occurred_at.clone()),
            payload: own.payload.unwrap_or_else(|| default.payload.clone()),
        };
        let events = table.split.as_ref().map(|array| array.child("*")).unwrap_or_default();
        let (mut decode_in_message, mut decode_in_event) = (Vec::new(), Vec::new());
        for pointer in &table.decode {
            match pointer.strip_prefix(&events) {
                Some(relative) => decode_in_event.push(relative),
                None => decode_in_message.push(pointer.clone()),
            }
        }
        Self {
            preset: table.preset,
            format: table.format,
            charset: table.charset,
            decode: table.decode,
            decode_in_message,
            decode_in_event,
            split: table.split,
            event_type: table.event_type.unwrap_or_else(|| fields(&[event_type])),
            empty_id_parts: table.empty_id_parts,
            time_zone: table.time_zone,
            time_format: table.time_format,
            include: table.include,
            ignore: (!table.ignore.is_empty()).then(|| table.ignore.into()),
            by_type: table.by_type.into_iter().map(|(name, own)| (name, layout(own))).collect(),
            default_layout: default,
        }
    }
}

impl Settings {
    pub fn layout(&self, event_type: &str) -> &Layout {
        self.by_type.get(event_type).unwrap_or(&self.default_layout)
    }

    /// The default `event_id` setting and its overrides, each with its configuration key.
    pub fn ids(&self) -> impl Iterator<Item = (String, &Selectors)> {
        let default = &self.default_layout.event_id;
        let own = self.by_type.iter().filter(move |(_, layout)| layout.event_id != *default);
        let own = own.map(|(name, layout)| (format!("by_type.{name}.event_id"), &layout.event_id));
        std::iter::once(("event_id".to_owned(), default)).chain(own)
    }

    /// The pointers into the message that encloses a split element.
    pub fn enclosing_fields(&self) -> Vec<&Field> {
        let mut fields: Vec<&Field> = self.include.values().collect();
        fields.extend(self.event_type.0.iter().filter_map(Selector::field));
        for layout in self.by_type.values().chain([&self.default_layout]) {
            fields.extend(layout.event_id.0.iter().filter_map(Selector::field));
            fields.extend([&layout.occurred_at, &layout.payload]);
        }
        fields.retain(|field| field.is_enclosing);
        fields
    }
}
