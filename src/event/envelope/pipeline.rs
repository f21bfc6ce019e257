use std::borrow::Cow;

use serde::Deserialize;

use super::decoder::Decoder;
use super::selector::{Scope, Selector};
use super::settings::{Settings, Table};
use super::split::{self, Element};
use super::validate::Finding;
use super::{embedded, extract};
use crate::event::body;
use crate::event::decoded::DecodedEvent;
use crate::event::digest::Digest;
use crate::event::json::{self, Json};
use crate::event::malformed::Malformed;
use crate::event::pointer::Pointer;
use crate::event::zone::Zone;

/// How the events of a queue are read from its message bodies.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(with = "Table"))]
#[serde(from = "Table")]
pub struct Envelope {
    settings: Settings,
    /// The zone to use if `envelope.time_zone` is not set.
    pub(crate) default_zone: Zone,
    /// Event types that are skipped without reading their id or payload.
    pub(crate) ignored_types: Vec<String>,
    pub(crate) decoder: Option<Decoder>,
}

/// A message, or one element of a split message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Part {
    /// The element, if the message was split.
    pub element: Option<Element>,
    pub content: Content,
}

/// The result of reading one [`Part`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Content {
    Event(DecodedEvent),
    /// An event of this type, which is listed in `ignored_event_types`.
    Ignored(String),
    /// An element that is not a valid event. The other elements are not affected.
    Malformed(Malformed),
}

impl Content {
    /// The event, or the reason why there is none.
    pub fn into_event(self) -> Result<DecodedEvent, Malformed> {
        match self {
            Self::Event(event) => Ok(event),
            Self::Malformed(error) => Err(error),
            Self::Ignored(name) => {
                Err(Malformed(format!("the event type {name:?} is listed in ignored_event_types")))
            }
        }
    }
}

#[derive(Clone, Copy)]
struct Origin<'a> {
    message_id: &'a str,
    element: Option<(u32, &'a Json<'a>)>,
}

impl<'a> Origin<'a> {
    fn scope(self, own: &'a Json<'a>) -> Scope<'a> {
        let (index, enclosing) = self.element.unzip();
        Scope { own, enclosing, index: index.unwrap_or(0), message_id: self.message_id }
    }
}

impl From<Table> for Envelope {
    fn from(table: Table) -> Self {
        let settings = table.into();
        Self { settings, default_zone: Zone::default(), ignored_types: Vec::new(), decoder: None }
    }
}

impl Default for Envelope {
    fn default() -> Self {
        Table::default().into()
    }
}

impl Envelope {
    /// Reads a message. Returns one part, or with `split` one for each element.
    ///
    /// # Errors
    /// The message as a whole is malformed or exceeds a limit.
    pub fn decode(&self, body: &[u8], message_id: &str) -> Result<Vec<Part>, Malformed> {
        let text = self.to_json(body)?;
        let Some(array) = &self.settings.split else {
            let origin = Origin { message_id, element: None };
            let content = self.read_part(&text, origin, &self.ignored_types, &mut 0)?;
            return Ok(vec![Part { element: None, content }]);
        };
        let (enclosing, elements) = match self.split(array, Cow::Borrowed(&text)) {
            Ok(split) => split,
            Err(error) => return self.ignored_whole(&text).map(|part| vec![part]).ok_or(error),
        };
        let enclosing = json::parse(&enclosing)?;
        let mut inflated = 0;
        let part = |element: Element| {
            let origin = Origin { message_id, element: Some((element.index, &enclosing)) };
            let content = self.read_part(&element.text, origin, &self.ignored_types, &mut inflated);
            body::check_size(inflated)?;
            Ok(Part { element: Some(element), content: content.unwrap_or_else(Content::Malformed) })
        };
        elements.into_iter().map(part).collect()
    }

    /// Reads a body that contains exactly one event.
    ///
    /// # Errors
    /// The body is malformed, or contains another number of events.
    pub fn read(&self, body: &str) -> Result<DecodedEvent, Malformed> {
        match <[Part; 1]>::try_from(self.decode(body.as_bytes(), "message")?) {
            Ok([part]) => part.content.into_event(),
            Err(parts) => Err(Malformed(format!("expected one event, found {}", parts.len()))),
        }
    }

    /// Reads a row of `held_message`: a whole message, or the excerpt of the element at `index`.
    /// Ignored types are read too, so that an operator can inspect and discard their rows.
    ///
    /// # Errors
    /// The row does not hold exactly one event under the current settings.
    pub fn read_held(
        &self,
        body: &[u8],
        message_id: &str,
        index: Option<u32>,
    ) -> Result<DecodedEvent, Malformed> {
        let read = |text: &str, element: Option<(u32, &Json<'_>)>| {
            self.read_part(text, Origin { message_id, element }, &[], &mut 0)?.into_event()
        };
        let other_split = || {
            Malformed::new(
                "the element was held under another envelope.split; restore that setting to retry it",
            )
        };
        match (&self.settings.split, index) {
            (None, None) => read(&self.to_json(body)?, None),
            (None, Some(_)) => Err(other_split()),
            (Some(_), None) => Err(Malformed(format!(
                "the message was held before it could be split; `hapax held retry` splits it and \
                 tries its {} events",
                self.decode(body, message_id)?.len()
            ))),
            (Some(array), Some(index)) => {
                let (enclosing, elements) = self.split(array, String::from_utf8_lossy(body))?;
                let [element] = elements.as_slice() else { return Err(other_split()) };
                read(&element.text, Some((index, &json::parse(&enclosing)?)))
            }
        }
    }

    /// The JSON text of a message after all decoding steps, before it is split.
    pub fn document<'a>(&self, body: &'a [u8]) -> Result<Cow<'a, str>, Malformed> {
        let text = embedded::expand(
            self.to_json(body)?,
            &self.settings.decode,
            self.settings.charset,
            &mut 0,
        )?;
        json::parse(&text)?;
        Ok(text)
    }

    fn to_json<'a>(&self, body: &'a [u8]) -> Result<Cow<'a, str>, Malformed> {
        let Settings { format, charset, .. } = self.settings;
        match &self.decoder {
            None => body::to_json(body, format, charset, &mut 0),
            Some(decoder) => {
                Ok(body::to_json(&decoder.run(body)?, format, charset, &mut 0)?.into_owned().into())
            }
        }
    }

    fn split(
        &self,
        array: &Pointer,
        text: Cow<'_, str>,
    ) -> Result<(String, Vec<Element>), Malformed> {
        let settings = &self.settings;
        let text = embedded::expand(text, &settings.decode_in_message, settings.charset, &mut 0)?;
        split::split(settings, array, &text)
    }

    /// Ignores the whole message if the fields outside its array name an ignored type.
    fn ignored_whole(&self, text: &str) -> Option<Part> {
        let message = json::parse(text).ok()?;
        let origin = Origin { message_id: "", element: Some((0, &message)) };
        let content = self.read_part("null", origin, &self.ignored_types, &mut 0).ok()?;
        matches!(content, Content::Ignored(_)).then_some(Part { element: None, content })
    }

    /// Adds the bytes that `decode` decompresses to `inflated`, even if the part is malformed.
    fn read_part(
        &self,
        text: &str,
        origin: Origin<'_>,
        ignored_types: &[String],
        inflated: &mut usize,
    ) -> Result<Content, Malformed> {
        let settings = &self.settings;
        let expanded =
            embedded::expand(text.into(), &settings.decode_in_event, settings.charset, inflated);
        // An event of an ignored type need not be decodable.
        let own = json::parse(expanded.as_deref().unwrap_or(text))?;
        let scope = origin.scope(&own);
        match (settings.read_type(scope), &expanded) {
            (Ok(name), _) if ignored_types.contains(&name) => Ok(Content::Ignored(name)),
            (_, Err(error)) => Err(error.clone()),
            (name, Ok(_)) => {
                settings.read_event(scope, name?, self.time_zone()).map(Content::Event)
            }
        }
    }

    /// Whether the message id is part of any event id.
    pub(crate) fn uses_message_id(&self) -> bool {
        self.settings.ids().any(|(_, id)| id.0.contains(&Selector::MessageId))
    }

    /// A placeholder for a missing message id; never used in event ids. Each delivery gets its own,
    /// so that messages with equal bodies are held separately.
    pub(crate) fn placeholder_id(body: &[u8], receipt_handle: &str) -> String {
        let delivery = Digest::of_bytes(&[receipt_handle.as_bytes(), &[0], body].concat());
        format!("{}{delivery}", extract::PLACEHOLDER_ID_PREFIX)
    }

    /// The key that deduplicates rows of `held_message`. It hashes every possible source of an
    /// event id. `stored` is the body, or an element's excerpt.
    pub fn hold_key(&self, stored: &[u8], message_id: &str, index: Option<u32>) -> Digest {
        let uses_message_id = self.uses_message_id();
        let of_body = Digest::of_bytes(stored);
        if index.is_none() && !uses_message_id {
            return of_body;
        }
        let index = index.map(|index| index.to_string()).unwrap_or_default();
        let message_id = if uses_message_id { message_id } else { "" };
        Digest::of_bytes(format!("{of_body}\0{index}\0{message_id}").as_bytes())
    }

    /// The settings that determine event ids, in a canonical form.
    pub fn id_settings(&self) -> String {
        let split = self.settings.split.iter().map(|array| format!("split = \"{array}\""));
        let ids = self.settings.ids().map(|(key, id)| format!("{key} = {id}"));
        split.chain(ids).collect::<Vec<_>>().join(", ")
    }

    /// The zone in which times without an offset are read.
    pub fn time_zone(&self) -> Zone {
        self.settings.time_zone.unwrap_or(self.default_zone)
    }

    /// Whether a message can contain several events.
    pub fn splits(&self) -> bool {
        self.settings.split.is_some()
    }

    /// Whether `body` is cheap to decode: no step expands it or calls a custom decoder.
    pub fn is_plain(&self, body: &[u8]) -> bool {
        let has_steps = self.decoder.is_some() || !self.settings.decode.is_empty() || self.splits();
        !has_steps && (body.starts_with(b"{") || body.starts_with(b"eyJ"))
    }

    /// Whether the queue can carry events of this type.
    pub fn may_have_type(&self, event_type: &str) -> bool {
        !matches!(self.settings.event_type.0.as_slice(), [Selector::Constant(only)] if only != event_type)
    }

    /// The types that the settings name, each with its key below `envelope`.
    pub fn named_types(&self) -> Vec<(String, &str)> {
        let by_type = self.settings.by_type.keys();
        let mut named: Vec<_> = by_type.map(|name| (format!("by_type.{name}"), &**name)).collect();
        if let [Selector::Constant(name)] = self.settings.event_type.0.as_slice() {
            named.push(("event_type".to_owned(), name));
        }
        named
    }

    /// The payload fields that are left out of the conflict comparison.
    pub fn ignored_fields(&self) -> impl Iterator<Item = &Pointer> {
        self.settings.ignored()
    }

    /// Whether `ignore` covers the `occurred_at` of this type.
    pub fn ignores_time_of(&self, event_type: &str) -> bool {
        self.settings.ignores_time_of(event_type)
    }

    /// Settings that cannot be used.
    pub fn errors(&self) -> Vec<Finding> {
        self.settings.errors()
    }

    /// Settings that weaken deduplication.
    pub fn warnings(&self) -> Vec<Finding> {
        self.settings.warnings()
    }

    /// Whether `text` is a message with a payload inside it, as opposed to a bare payload.
    pub fn wraps_payload(&self, text: &str) -> bool {
        self.read(text).is_ok_and(|event| {
            let payload = &self.settings.layout(&event.event_type).payload;
            self.splits() || !payload.pointer.tokens().is_empty()
        })
    }

    /// A sample body with this type and payload.
    pub fn example(&self, event_type: &str, payload: serde_json::Value) -> String {
        self.settings.example(event_type, payload)
    }
}
