//! `envelope.split`: separates the elements of an array from the message around them.

use std::sync::Arc;

use super::settings::Settings;
use crate::event::body::Format;
use crate::event::json::{self, Json, Node, quote};
use crate::event::malformed::Malformed;
use crate::event::pointer::Pointer;

pub const MAX_ELEMENTS: usize = 10_000;
/// Maximum total size of a message's excerpts. Each repeats the enclosing fields, so the total
/// could otherwise grow quadratically.
const MAX_SPLIT_BYTES: usize = 8 << 20;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Element {
    /// The zero-based array index.
    pub index: u32,
    pub(super) text: String,
    enclosing: Arc<Enclosing>,
}

/// The JSON text before and after the array.
#[derive(Debug, PartialEq, Eq)]
struct Enclosing {
    before: String,
    after: String,
}

impl Enclosing {
    fn around(array: &Json<'_>, document: &str) -> Self {
        let range = array.range_in(document);
        Self { before: document[..range.start].into(), after: document[range.end..].into() }
    }

    fn len(&self) -> usize {
        self.before.len() + "[]".len() + self.after.len()
    }

    fn with(&self, element: &str) -> String {
        format!("{}[{element}]{}", self.before, self.after)
    }
}

impl Element {
    /// The decoded message with only this element in its array. A held element is stored in this
    /// form, because storing the whole message for each element would take quadratic space.
    pub fn excerpt(&self) -> String {
        self.enclosing.with(&self.text)
    }

    pub fn excerpt_len(&self) -> usize {
        self.enclosing.len() + self.text.len()
    }
}

/// Returns the message with an empty array, and the elements.
pub fn split(
    settings: &Settings,
    pointer: &Pointer,
    text: &str,
) -> Result<(String, Vec<Element>), Malformed> {
    let invalid = |problem: &str| {
        Malformed(format!("cannot split the message: \"{pointer}\" (envelope.split) {problem}"))
    };
    let document = json::parse(text)?;
    let array = pointer.find(&document).ok_or_else(|| invalid("is missing"))?;
    let elements = match &array.node {
        Node::Array(elements) => elements.as_slice(),
        // XML cannot distinguish a list of one element from the element.
        Node::Object(_) if settings.format == Format::Xml => std::slice::from_ref(array),
        _ => return Err(invalid(&format!("is {}, not an array", array.kind()))),
    };
    if elements.len() > MAX_ELEMENTS {
        let problem = format!("has more than {MAX_ELEMENTS} elements; send smaller messages");
        return Err(invalid(&problem));
    }
    let total = |enclosing: &Enclosing| elements.len() * enclosing.len() + array.text.len();
    let mut enclosing = Enclosing::around(array, text);
    if total(&enclosing) > MAX_SPLIT_BYTES {
        let used = settings.enclosing_fields().into_iter().map(|field| &field.pointer);
        let paths: Vec<_> = used.chain([pointer]).map(Pointer::tokens).collect();
        let pruned = prune(&document, &paths);
        let document = json::parse(&pruned)?;
        let array = pointer.find(&document).expect("pruning keeps the array");
        enclosing = Enclosing::around(array, &pruned);
    }
    check_total(total(&enclosing))?;
    let enclosing = Arc::new(enclosing);
    let element = |(index, json): (u32, &Json<'_>)| Element {
        index,
        text: json.text.to_owned(),
        enclosing: enclosing.clone(),
    };
    Ok((enclosing.with(""), (0..).zip(elements).map(element).collect()))
}

fn check_total(bytes: usize) -> Result<(), Malformed> {
    if bytes > MAX_SPLIT_BYTES {
        return Err(Malformed(format!(
            "the events of the message exceed the limit of {} MiB in total; send smaller messages",
            MAX_SPLIT_BYTES >> 20
        )));
    }
    Ok(())
}

/// Serializes `json`, keeping only the object fields on `paths`.
fn prune(json: &Json<'_>, paths: &[&[String]]) -> String {
    let members = match &json.node {
        Node::Object(members) if paths.iter().all(|path| !path.is_empty()) => members,
        _ => return json.text.to_owned(),
    };
    let kept = members.iter().filter_map(|(key, value)| {
        let below = paths.iter().filter(|path| path[0] == *key).map(|path| &path[1..]);
        let below: Vec<_> = below.collect();
        (!below.is_empty()).then(|| format!("{}:{}", quote(key), prune(value, &below)))
    });
    format!("{{{}}}", kept.collect::<Vec<_>>().join(","))
}
