//! Converts XML to JSON. Digests are computed from the result, so the mapping must never change.
//!
//! The root element becomes the document. An element with only text becomes a string. Any other
//! element becomes an object with its children by name, its attributes as `@name` and its text as
//! `#text`. Repeated children become an array.

use quick_xml::escape::resolve_xml_entity;
use quick_xml::events::{BytesRef, BytesStart, Event};
use quick_xml::{Reader, XmlVersion};
use serde_json::{Map, Value};

use super::charset::Charset;
use super::fields::append;
use crate::event::json::MAX_DEPTH;
use crate::event::malformed::Malformed;

/// Each level of XML can become two levels of JSON: an array and an object.
const MAX_XML_DEPTH: usize = MAX_DEPTH / 2;

pub fn declared_charset(body: &[u8]) -> Option<Charset> {
    let start = body.utf8_chunks().next()?.valid().trim_start();
    let Event::Decl(declaration) = Reader::from_str(start).read_event().ok()? else { return None };
    Charset::declared(declaration.encoding()?.ok()?.as_bytes())
}

pub fn to_json(text: &str) -> Result<String, Malformed> {
    let mut reader = Reader::from_str(text);
    reader.config_mut().expand_empty_elements = true;
    let root = read_root(&mut reader).map_err(|reason| {
        Malformed(format!("invalid XML near byte {}: {reason}", reader.buffer_position()))
    })?;
    Ok(root.to_string())
}

/// The parser's own error messages are not used because they quote the body.
fn read_root(reader: &mut Reader<&[u8]>) -> Result<Value, String> {
    let mut open: Vec<OpenElement> = Vec::new();
    let mut root = None;
    loop {
        let event = reader.read_event().map_err(|_| "a tag or reference is not well formed")?;
        match (event, open.last_mut()) {
            (Event::DocType(_), _) => return Err("DTDs are not allowed; remove the DOCTYPE".into()),
            (Event::Decl(_) | Event::PI(_) | Event::Comment(_), _) => {}
            (Event::Start(tag), _) if root.is_none() => {
                if open.len() == MAX_XML_DEPTH {
                    return Err(format!("elements are nested deeper than {MAX_XML_DEPTH} levels"));
                }
                open.push(OpenElement::new(&tag).ok_or("an attribute is invalid or repeated")?);
            }
            (Event::End(tag), _) => {
                let value = open.pop().ok_or("an end tag has no start tag")?.close();
                match open.last_mut() {
                    Some(parent) => append(&mut parent.fields, tag.name().0.to_owned(), value),
                    None => root = Some(value),
                }
            }
            (Event::Text(text), Some(element)) => element.text.push_str(&text.xml10_content()),
            (Event::CData(text), Some(element)) => element.push_cdata(&text.xml10_content()),
            (Event::GeneralRef(reference), Some(element)) => {
                element.text.push(resolve(&reference).ok_or("an entity is not defined")?);
            }
            (Event::Text(text), None) if text.trim_ascii().is_empty() => {}
            (Event::Eof, _) => return Ok(root.ok_or("the root element is missing or not closed")?),
            _ => return Err("there is content outside the root element".into()),
        }
    }
}

fn resolve(reference: &BytesRef<'_>) -> Option<char> {
    reference.resolve_char_ref().ok()?.or_else(|| resolve_xml_entity(reference)?.chars().next())
}

#[derive(Default)]
struct OpenElement {
    fields: Map<String, Value>,
    text: String,
    /// Where in `text` the last CDATA section ends.
    cdata_end: Option<usize>,
}

impl OpenElement {
    fn new(tag: &BytesStart<'_>) -> Option<Self> {
        let mut element = Self::default();
        for attribute in tag.attributes().with_checks(false) {
            let attribute = attribute.ok()?;
            let value = attribute.normalized_value(XmlVersion::Implicit1_0).ok()?;
            if element.fields.insert(format!("@{}", attribute.key.0), value.into()).is_some() {
                return None;
            }
        }
        Some(element)
    }

    /// Whitespace before the first CDATA section and after the last is indentation, not data.
    fn push_cdata(&mut self, text: &str) {
        if self.cdata_end.is_none() && self.text.trim_ascii().is_empty() {
            self.text.clear();
        }
        self.text.push_str(text);
        self.cdata_end = Some(self.text.len());
    }

    fn close(self) -> Value {
        let Self { mut fields, mut text, cdata_end } = self;
        if let Some(end) = cdata_end.filter(|end| text[*end..].trim_ascii().is_empty()) {
            text.truncate(end);
        }
        if fields.is_empty() {
            return text.into();
        }
        if !text.trim_ascii().is_empty() {
            append(&mut fields, "#text".into(), text.into());
        }
        fields.into()
    }
}
