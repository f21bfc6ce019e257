//! JSON Pointers (RFC 6901).

use std::fmt;

use serde::Deserialize;

use super::json::{Json, Node};

/// A JSON Pointer. The empty pointer refers to the whole document.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(with = "String", extend("pattern" = "^(/([^~]|~[01])*)?$")))]
#[serde(try_from = "String")]
pub struct Pointer {
    text: String,
    tokens: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not a JSON Pointer: it must be empty or begin with '/', and '~' must be followed by \
     0 or 1 (example: \"/customer/id\")"
)]
pub struct PointerError(String);

pub fn child_pointer(parent: &str, field: &str) -> String {
    format!("{parent}/{}", field.replace('~', "~0").replace('/', "~1"))
}

impl Pointer {
    /// Sets the value at this pointer, creating missing objects and arrays.
    pub fn put(&self, root: &mut serde_json::Value, value: serde_json::Value) {
        let slot = self.tokens.iter().fold(root, |slot, token| match array_index(token) {
            Some(index) if !slot.is_object() => {
                let mut list = slot.as_array_mut().map(std::mem::take).unwrap_or_default();
                list.resize(list.len().max(index + 1), serde_json::Value::Null);
                *slot = list.into();
                &mut slot[index]
            }
            _ => {
                if !slot.is_object() {
                    *slot = serde_json::json!({});
                }
                &mut slot[token]
            }
        });
        *slot = value;
    }

    pub fn find<'j, 'a>(&self, json: &'j Json<'a>) -> Option<&'j Json<'a>> {
        self.tokens.iter().try_fold(json, |json, token| step(json, token))
    }

    /// The values at this pointer, in document order. The token `*` matches every array element.
    pub(super) fn find_all<'j, 'a>(&self, json: &'j Json<'a>) -> Vec<&'j Json<'a>> {
        self.tokens.iter().fold(vec![json], |found, token| {
            let children = |json: &'j Json<'a>| match &json.node {
                Node::Array(elements) if token == ANY => elements.as_slice(),
                _ => step(json, token).map(std::slice::from_ref).unwrap_or_default(),
            };
            found.into_iter().flat_map(children).collect()
        })
    }

    /// Removes the matches of [`Self::find_all`], leaving `Json::text` unchanged. Array elements
    /// become null to preserve indexes.
    pub(super) fn remove(&self, json: &mut Json<'_>) {
        remove(json, &self.tokens);
    }

    /// Whether either pointer is a prefix of the other. `*` in `self` matches any token.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.tokens.iter().zip(&other.tokens).all(|(own, other)| own == other || own == ANY)
    }

    pub(super) fn tokens(&self) -> &[String] {
        &self.tokens
    }

    pub(super) fn child(&self, token: &str) -> Self {
        child_pointer(&self.text, token).parse().expect("the token is escaped")
    }

    /// The rest of this pointer, if it starts with `parent`.
    pub(super) fn strip_prefix(&self, parent: &Self) -> Option<Self> {
        self.text.strip_prefix(&parent.text)?.parse().ok()
    }
}

const ANY: &str = "*";

fn step<'j, 'a>(json: &'j Json<'a>, token: &str) -> Option<&'j Json<'a>> {
    match json.node {
        Node::Array(_) => json.element(array_index(token)?),
        _ => json.field(token),
    }
}

fn remove(json: &mut Json<'_>, tokens: &[String]) {
    match (&mut json.node, tokens) {
        (node, []) => *node = Node::Null,
        (Node::Object(members), [last]) => members.retain(|(key, _)| key != last),
        (Node::Object(members), [first, rest @ ..]) => {
            if let Some((_, value)) = members.iter_mut().find(|(key, _)| key == first) {
                remove(value, rest);
            }
        }
        (Node::Array(elements), [first, rest @ ..]) if first == ANY => {
            elements.iter_mut().for_each(|element| remove(element, rest));
        }
        (Node::Array(elements), [first, rest @ ..]) => {
            if let Some(element) = array_index(first).and_then(|index| elements.get_mut(index)) {
                remove(element, rest);
            }
        }
        _ => {}
    }
}

/// RFC 6901: digits without leading zeros.
fn array_index(token: &str) -> Option<usize> {
    let plain = token == "0" || !token.starts_with(['0', '+']);
    plain.then(|| token.parse().ok()).flatten()
}

impl TryFrom<String> for Pointer {
    type Error = PointerError;

    fn try_from(text: String) -> Result<Self, PointerError> {
        if text.is_empty() {
            return Ok(Self { text, tokens: Vec::new() });
        }
        let has_valid_escapes = text.replace("~0", "").replace("~1", "").find('~').is_none();
        match text.strip_prefix('/') {
            Some(path) if has_valid_escapes => {
                let unescape = |token: &str| token.replace("~1", "/").replace("~0", "~");
                let tokens = path.split('/').map(unescape).collect();
                Ok(Self { text, tokens })
            }
            _ => Err(PointerError(text)),
        }
    }
}

impl std::str::FromStr for Pointer {
    type Err = PointerError;

    fn from_str(text: &str) -> Result<Self, PointerError> {
        text.to_owned().try_into()
    }
}

impl fmt::Display for Pointer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::super::json::parse;
    use super::*;

    #[test]
    fn pointers_follow_rfc_6901() {
        let text = r#"{"foo":["bar","baz"],"":0,"a/b":1,"m~n":8,"~1":9,"o":{"x":null}}"#;
        let json = parse(text).unwrap();
        for (pointer, expected) in [
            ("", Some(text)),
            ("/foo/0", Some("\"bar\"")),
            ("/foo/2", None),
            ("/foo/-", None),
            ("/foo/00", None),
            ("/foo/+1", None),
            ("/", Some("0")),
            ("/a~1b", Some("1")),
            ("/m~0n", Some("8")),
            ("/~01", Some("9")),
            ("/o/x", Some("null")),
            ("/o/x/y", None),
            ("/nothing", None),
        ] {
            let found = pointer.parse::<Pointer>().unwrap();
            assert_eq!(found.find(&json).map(|json| json.text), expected, "{pointer}");
        }
        for bad in ["foo", "#/foo", "/~", "/~2"] {
            assert!(bad.parse::<Pointer>().is_err(), "{bad}");
        }
    }
}
