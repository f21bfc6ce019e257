//! Finds where a message ends.

use std::borrow::Cow;
use std::io::{self, BufRead, Read};

use base64::prelude::{BASE64_STANDARD, Engine};
use quick_xml::events::Event;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::lines::BOM;

const GZIP_MAGIC: &[u8] = b"\x1f\x8b";
/// How much gzip output is inspected to find the end of the stream.
const MAX_INFLATED_BYTES: u64 = 16 << 20;

/// A format in which one message can span several lines.
#[derive(Clone, Copy, PartialEq)]
pub enum Syntax {
    Json,
    Xml,
}

impl Syntax {
    pub fn of(text: &[u8]) -> Option<Self> {
        match text.trim_ascii_start().first() {
            Some(b'{' | b'[') => Some(Self::Json),
            Some(b'<') => Some(Self::Xml),
            _ => None,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Json => "JSON",
            Self::Xml => "XML",
        }
    }

    /// Consumes one document and nothing after it.
    pub fn skip_document(self, reader: impl BufRead) -> Result<(), String> {
        match self {
            Self::Json => skip_json(reader),
            Self::Xml => skip_xml(reader).map_err(str::to_owned),
        }
    }
}

fn skip_json(reader: impl BufRead) -> Result<(), String> {
    let mut parser = serde_json::Deserializer::from_reader(reader);
    IgnoredAny::deserialize(&mut parser).map(drop).map_err(|error| {
        // The parser counts lines from the start of the message, not of the file.
        error.to_string().split(" at line ").next().unwrap_or_default().to_owned()
    })
}

fn skip_xml(reader: impl BufRead) -> Result<(), &'static str> {
    let mut parser = quick_xml::Reader::from_reader(reader);
    let (mut buffer, mut depth) = (Vec::new(), 0_usize);
    loop {
        match parser.read_event_into(&mut buffer) {
            Ok(Event::Start(_)) => depth += 1,
            Ok(Event::End(_)) if depth > 1 => depth -= 1,
            Ok(Event::End(_)) => return Ok(()),
            Ok(Event::Empty(_)) if depth == 0 => return Ok(()),
            Ok(Event::Eof) => return Err("the root element is not closed"),
            Ok(_) => {}
            Err(_) => return Err("malformed markup or mismatched tag"),
        }
        buffer.clear();
    }
}

/// Replaces the characters of a legacy charset by ASCII, for parsing only. In GBK and Big5 the
/// second byte of a character can be a backslash or a bracket.
pub fn mask(text: &[u8]) -> Cow<'_, [u8]> {
    if std::str::from_utf8(text).is_ok() {
        return Cow::Borrowed(text);
    }
    let mut after_lead = false;
    let replace = |&byte: &u8| {
        let is_trail = after_lead && byte >= 0x40;
        after_lead = !is_trail && !byte.is_ascii();
        if is_trail || after_lead { b'x' } else { byte }
    };
    text.iter().map(replace).collect()
}

/// Whether the line can only come from the inside of an indented JSON document.
pub fn is_json_fragment(line: &[u8]) -> bool {
    match line.trim_ascii() {
        [b'}' | b']' | b',', ..] => true,
        [b'"', ..] => serde_json::from_slice::<IgnoredAny>(&mask(line)).is_err(),
        _ => false,
    }
}

pub fn has_open_bracket(line: &[u8]) -> bool {
    let count = |set: &[u8]| mask(line).iter().filter(|byte| set.contains(byte)).count();
    count(b"{[") > count(b"}]")
}

pub fn is_form(line: &[u8]) -> bool {
    let is_name = |byte: &u8| byte.is_ascii_alphanumeric() || b"_-.%[]".contains(byte);
    let length = line.iter().take_while(|byte| is_name(byte)).count();
    length > 0 && line.get(length) == Some(&b'=')
}

pub fn is_base64(line: &[u8]) -> bool {
    let data = line.strip_suffix(b"==").or(line.strip_suffix(b"=")).unwrap_or(line);
    !line.is_empty() && data.iter().all(|byte| byte.is_ascii_alphanumeric() || b"+/".contains(byte))
}

/// Whether the line `next` continues the Base64 in `body`, which is wrapped at `width`.
///
/// Line lengths cannot decide this, because a file may hold equally long messages, one per line.
pub fn continues_base64(body: &[u8], width: usize, next: &[u8]) -> bool {
    if !is_base64(next) || next.len() > width {
        return false;
    }
    let is_document = |bytes: &[u8]| bytes.starts_with(GZIP_MAGIC) || Syntax::of(bytes).is_some();
    let (start, following) = (decode_base64(&body[..width]), decode_base64(next));
    if !is_document(&start) {
        // A form has no end marker. Rely on the PEM and MIME widths and on its first field name.
        let name = start.split_inclusive(|byte| *byte == b'=').next().unwrap_or_default();
        return matches!(width, 64 | 76) && is_form(&start) && !following.starts_with(name);
    }
    // Parsing the body again for every line would take quadratic time.
    let may_be_boundary = body.len() == width || next.len() < width || is_document(&following);
    following.trim_ascii().is_empty() || !may_be_boundary || !is_complete(&decode_base64(body))
}

/// Decodes the complete groups of four characters.
fn decode_base64(text: &[u8]) -> Vec<u8> {
    let mut text = text.split(|byte| *byte == b'\n').collect::<Vec<_>>().concat();
    text.truncate(text.len() / 4 * 4);
    let bytes = BASE64_STANDARD.decode(text).unwrap_or_else(|_| vec![0]);
    bytes.strip_prefix(BOM).unwrap_or(&bytes).to_vec()
}

fn is_complete(document: &[u8]) -> bool {
    match Syntax::of(document) {
        Some(Syntax::Xml) => skip_xml(&*mask(document)).is_ok(),
        Some(Syntax::Json) => match serde_json::from_slice::<IgnoredAny>(&mask(document)) {
            Ok(_) => true,
            Err(error) => !error.is_eof() && !has_open_bracket(document),
        },
        None => {
            let mut inflated = flate2::read::GzDecoder::new(document).take(MAX_INFLATED_BYTES);
            io::copy(&mut inflated, &mut io::sink()).is_ok_and(|size| size < MAX_INFLATED_BYTES)
        }
    }
}
