//! `envelope.decode`: replaces strings that hold JSON with that JSON.

use std::borrow::Cow;

use crate::event::body::{self, Charset, Format, check_size};
use crate::event::json::{self, Node};
use crate::event::malformed::Malformed;
use crate::event::pointer::Pointer;

/// Decodes the fields at `pointers`, in order. A field that is missing, empty or not a string is
/// left unchanged, so decoding twice gives the same result as decoding once.
pub fn expand<'a>(
    mut text: Cow<'a, str>,
    pointers: &[Pointer],
    charset: Option<Charset>,
    inflated: &mut usize,
) -> Result<Cow<'a, str>, Malformed> {
    for pointer in pointers {
        let document = json::parse(&text)?;
        let (mut expanded, mut copied) = (String::new(), 0);
        for field in pointer.find_all(&document) {
            let Some(encoded) = field.as_str().filter(|text| !text.is_empty()) else { continue };
            let decoded = decode(encoded, charset, inflated).map_err(|error| {
                Malformed(format!("cannot decode {pointer} (envelope.decode): {error}"))
            })?;
            let range = field.range_in(&text);
            expanded.push_str(&text[copied..range.start]);
            expanded.push_str(&decoded);
            copied = range.end;
            check_size(expanded.len() + text.len() - copied)?;
            check_size(*inflated)?;
        }
        expanded.push_str(&text[copied..]);
        text = Cow::Owned(expanded);
    }
    Ok(text)
}

/// Validates the decoded JSON separately, so that it cannot alter the enclosing document.
fn decode(
    encoded: &str,
    charset: Option<Charset>,
    inflated: &mut usize,
) -> Result<String, Malformed> {
    // A string is already text. The charset applies only to bytes in Base64, which is ASCII.
    let charset = charset.filter(|charset| encoded.is_ascii() && charset.is_ascii_compatible());
    let text = body::to_json(encoded.as_bytes(), Format::Json, charset, inflated)?;
    let value = json::parse(&text)?;
    match value.node {
        Node::Object(_) | Node::Array(_) | Node::Null => Ok(value.text.to_owned()),
        _ => Err(Malformed(format!("expected a JSON object or array, found {}", value.kind()))),
    }
}
