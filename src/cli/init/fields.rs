//! The fields of a sample, and what their names and values suggest about them.

use chrono::Datelike;

use crate::event::json::{Json, Node};
use crate::event::{TimeFormat, Timestamp, Zone, child_pointer, read_time};

/// Deeper fields are not candidates for the envelope.
const MAX_DEPTH: usize = 6;
/// Objects that describe the event rather than a business entity.
const HEADERS: [&str; 7] = ["header", "headers", "head", "meta", "metadata", "event", "message"];
/// Fields that a producer sets again for each delivery attempt.
const PER_DELIVERY: &str = "sign signature sig nonce noncestr notifytime sentat sendtime senttime \
    pushtime deliveredat deliverytime retry retries retrycount retrytimes attempt attempts traceid";
/// A number counts as a time only if its field name has one of these words.
const TIME_WORDS: &str = "time at ts es timestamp date datetime gmt created updated expires";

pub fn is_in(names: &str, name: &str) -> bool {
    names.split(' ').any(|listed| listed == name)
}

/// Lowercase without separators, so that `event_id`, `eventId` and `EventID` compare equal.
pub fn normalize(name: &str) -> String {
    name.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

fn words(name: &str) -> Vec<String> {
    let (mut spaced, mut after_lowercase) = (String::new(), false);
    for c in name.chars() {
        if after_lowercase && c.is_uppercase() {
            spaced.push(' ');
        }
        after_lowercase = c.is_lowercase();
        spaced.push(c);
    }
    spaced.split(|c: char| !c.is_alphanumeric()).map(str::to_lowercase).collect()
}

/// Whether a value is a time. Plain digits could be an account number, so they count only if the
/// field name suggests a time.
pub fn is_time(name: &str, value: &Json<'_>) -> bool {
    let Ok(time) = read_time(value, TimeFormat::Auto, Zone::UTC) else { return false };
    if value.as_str().is_some_and(|text| text.contains(':')) {
        return true;
    }
    let is_time_word = |word: &String| is_in(TIME_WORDS, word) || word.ends_with("time");
    (2001..2100).contains(&time.year()) && words(name).iter().any(is_time_word)
}

pub fn is_key(name: &str) -> bool {
    let last = words(name).pop().unwrap_or_default();
    is_in("id no sn uuid guid key number seq", &last) || normalize(name).ends_with('号')
}

pub struct Field<'a> {
    /// The pointer in envelope syntax. A `../` prefix refers to the enclosing message.
    pub pointer: String,
    /// The key as the producer spells it.
    key: &'a str,
    /// The normalized key.
    pub name: String,
    /// 1 at the top level.
    pub depth: usize,
    pub value: &'a Json<'a>,
}

impl<'a> Field<'a> {
    /// The value as text, if it is usable as an event id or type.
    pub fn text(&self) -> Option<&'a str> {
        match &self.value.node {
            Node::String(text) if !text.is_empty() => Some(text),
            Node::Number(digits) if digits.bytes().all(|c| c.is_ascii_digit()) => Some(digits),
            _ => None,
        }
    }

    pub fn parent(&self) -> &str {
        self.pointer.rsplit_once('/').map_or("", |(parent, _)| parent)
    }

    pub fn below(&self, ancestor: &str) -> Option<&str> {
        self.pointer.strip_prefix(ancestor).filter(|rest| rest.starts_with('/'))
    }

    /// Whether the field belongs to the message that encloses a split element.
    pub fn is_outer(&self) -> bool {
        self.pointer.starts_with("..")
    }

    pub fn is_object(&self) -> bool {
        matches!(self.value.node, Node::Object(_))
    }

    pub fn is_header(&self) -> bool {
        self.depth == 1 || HEADERS.contains(&normalize(self.parent()).as_str())
    }

    pub fn is_time(&self) -> bool {
        is_time(self.key, self.value)
    }

    pub fn is_local_time(&self) -> bool {
        let timestamp = Timestamp::read(self.value, TimeFormat::Auto);
        matches!(timestamp, Ok(Timestamp::Local(_))) && self.is_time()
    }

    pub fn is_per_delivery(&self) -> bool {
        is_in(PER_DELIVERY, &self.name)
    }

    pub fn is_key(&self) -> bool {
        is_key(self.key)
    }
}

/// The fields of one event, shallow ones first. Arrays are not entered.
pub struct Record<'a> {
    pub fields: Vec<Field<'a>>,
}

impl<'a> Record<'a> {
    /// If `json` came from `envelope.split`, `outer` is the whole message.
    pub fn new(json: &'a Json<'a>, outer: Option<&'a Json<'a>>) -> Self {
        let mut fields = Vec::new();
        flatten(json, "", 1, &mut fields);
        if let Some(outer) = outer {
            flatten(outer, "..", 1, &mut fields);
        }
        fields.retain(|field| !(field.is_outer() && matches!(field.value.node, Node::Array(_))));
        fields.sort_by_key(|field| field.depth);
        Self { fields }
    }

    pub fn get(&self, pointer: &str) -> Option<&Field<'a>> {
        self.fields.iter().find(|field| field.pointer == pointer)
    }

    pub fn texts(&self, pointers: &[String]) -> Option<Vec<&'a str>> {
        pointers.iter().map(|pointer| self.get(pointer)?.text()).collect()
    }

    pub fn differences<'r>(&'r self, other: &'r Self) -> impl Iterator<Item = &'r Field<'a>> {
        let changed = self.fields.iter().filter(|field| {
            other.get(&field.pointer).is_none_or(|other| other.value.node != field.value.node)
        });
        let added = other.fields.iter().filter(|field| self.get(&field.pointer).is_none());
        changed.chain(added).filter(|field| !field.is_object() || field.depth == MAX_DEPTH)
    }
}

fn flatten<'a>(json: &'a Json<'a>, parent: &str, depth: usize, fields: &mut Vec<Field<'a>>) {
    let Node::Object(entries) = &json.node else { return };
    for (key, value) in entries {
        let pointer = child_pointer(parent, key);
        if depth < MAX_DEPTH {
            flatten(value, &pointer, depth + 1, fields);
        }
        fields.push(Field { pointer, key, name: normalize(key), depth, value });
    }
}

pub fn common<'a>(
    records: &[&'a Record<'a>],
    test: impl Fn(&Field<'a>) -> bool,
) -> Vec<&'a Field<'a>> {
    let Some((first, others)) = records.split_first() else { return Vec::new() };
    let in_others = |field: &&Field<'_>| {
        others.iter().all(|record| record.get(&field.pointer).is_some_and(&test))
    };
    first.fields.iter().filter(|field| test(field)).filter(in_others).collect()
}

/// The field whose name comes first in `names`.
pub fn named<'a>(fields: &[&'a Field<'a>], names: &str) -> Option<&'a Field<'a>> {
    names.split(' ').find_map(|name| fields.iter().copied().find(|field| field.name == name))
}
