//! Converts a URL-encoded form to a JSON object of strings.

use serde_json::{Map, Value};

use super::charset::{Charset, strip_bom};
use super::fields::append;
use crate::event::malformed::Malformed;
use crate::support::urlencoded;

/// Whether `body` starts with `name=`, where the `=` is not Base64 padding.
pub fn is_form(body: &[u8]) -> bool {
    let is_name = |byte: &&u8| byte.is_ascii_alphanumeric() || b"_-.%+[]&".contains(byte);
    let (name, rest) = body.split_at(body.iter().take_while(is_name).count());
    let is_padding = |byte: &u8| *byte == b'=' || byte.is_ascii_whitespace();
    !name.is_empty() && rest.starts_with(b"=") && !rest.iter().all(is_padding)
}

fn declared_charset(body: &[u8]) -> Option<Charset> {
    let is_label = |name: &[u8]| matches!(name, b"charset" | b"_charset_" | b"_input_charset");
    Charset::declared(&urlencoded::pairs(body).find(|(name, _)| is_label(name))?.1)
}

pub fn to_json(body: &[u8], charset: Option<Charset>) -> Result<String, Malformed> {
    let has_bom = strip_bom(body).len() < body.len();
    let body = strip_bom(body).trim_ascii();
    if !body.contains(&b'=') {
        return Err(Malformed::new("not a form: expected name=value pairs separated by &"));
    }
    let charset = charset.or_else(|| declared_charset(body)).filter(|_| !has_bom);
    // The charset applies to the bytes behind the percent escapes.
    let charset = Charset::of(&urlencoded::decode(body), charset)?;
    let mut object = Map::new();
    for (name, value) in urlencoded::pairs(body) {
        append(&mut object, charset.decode(&name)?.into(), charset.decode(&value)?.into());
    }
    Ok(Value::Object(object).to_string())
}
