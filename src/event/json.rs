//! Strict JSON: RFC 8259 without duplicate keys, with limited depth and with numbers kept as
//! written. serde_json validates the syntax; its `Value` is not used because it rounds numbers to
//! doubles and accepts duplicate keys.

use std::borrow::Cow;
use std::collections::HashSet;
use std::ops::Range;

use serde::de::IgnoredAny;

use super::malformed::Malformed;

pub const MAX_DEPTH: usize = 128;

#[derive(Debug, Clone, PartialEq)]
pub struct Json<'a> {
    /// The text of this value, without surrounding white space.
    pub text: &'a str,
    pub node: Node<'a>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Node<'a> {
    Null,
    Bool(bool),
    /// A number as it was written.
    Number(&'a str),
    /// A string, unescaped.
    String(Cow<'a, str>),
    Array(Vec<Json<'a>>),
    /// An object; keys are distinct and in source order.
    Object(Vec<(Cow<'a, str>, Json<'a>)>),
}

impl<'a> Json<'a> {
    pub fn field(&self, key: &str) -> Option<&Json<'a>> {
        match &self.node {
            Node::Object(members) => members.iter().find(|(k, _)| k == key).map(|(_, v)| v),
            _ => None,
        }
    }

    pub fn element(&self, index: usize) -> Option<&Json<'a>> {
        match &self.node {
            Node::Array(elements) => elements.get(index),
            _ => None,
        }
    }

    pub fn as_str(&self) -> Option<&str> {
        match &self.node {
            Node::String(text) => Some(text),
            _ => None,
        }
    }

    /// The position of this value in `source`, the text that it was parsed from.
    pub(super) fn range_in(&self, source: &str) -> Range<usize> {
        let start = self.text.as_ptr() as usize - source.as_ptr() as usize;
        start..start + self.text.len()
    }

    pub fn kind(&self) -> &'static str {
        match self.node {
            Node::Null => "null",
            Node::Bool(_) => "a boolean",
            Node::Number(_) => "a number",
            Node::String(_) => "a string",
            Node::Array(_) => "an array",
            Node::Object(_) => "an object",
        }
    }
}

/// Parses one JSON text, in time linear in its length.
///
/// # Errors
/// Not JSON, a duplicate key, or nested deeper than [`MAX_DEPTH`].
pub fn parse(text: &str) -> Result<Json<'_>, Malformed> {
    serde_json::from_str::<IgnoredAny>(text)
        .map_err(|error| Malformed::new(format!("not JSON: {error}")))?;
    TreeBuilder { text, position: 0 }.value(0)
}

pub fn quote(text: &str) -> String {
    serde_json::to_string(text).expect("a string can always be serialized")
}

/// Up to this many keys, comparing all pairs is faster than hashing.
const FEW_KEYS: usize = 16;

fn has_duplicates(members: &[(Cow<'_, str>, Json<'_>)]) -> bool {
    if members.len() > FEW_KEYS {
        let mut keys = HashSet::with_capacity(members.len());
        return !members.iter().all(|(key, _)| keys.insert(key.as_ref()));
    }
    (1..members.len()).any(|at| members[..at].iter().any(|(key, _)| *key == members[at].0))
}

/// Builds a tree from validated JSON in one pass. Getting each value's source text from serde_json
/// would rescan the input at every nesting level.
struct TreeBuilder<'a> {
    text: &'a str,
    position: usize,
}

impl<'a> TreeBuilder<'a> {
    /// Skips whitespace and separators, and returns the first byte of the next token.
    fn peek(&mut self) -> u8 {
        loop {
            match self.text.as_bytes()[self.position] {
                b' ' | b'\t' | b'\n' | b'\r' | b',' | b':' => self.position += 1,
                byte => return byte,
            }
        }
    }

    fn value(&mut self, depth: usize) -> Result<Json<'a>, Malformed> {
        if depth > MAX_DEPTH {
            return Err(Malformed(format!("the JSON is nested deeper than {MAX_DEPTH} levels")));
        }
        let first = self.peek();
        let start = self.position;
        let node = match first {
            b'"' => Node::String(self.string()?),
            b'[' => self.array(depth)?,
            b'{' => self.object(depth)?,
            _ => self.literal(),
        };
        Ok(Json { text: &self.text[start..self.position], node })
    }

    fn array(&mut self, depth: usize) -> Result<Node<'a>, Malformed> {
        self.position += 1;
        let mut elements = Vec::new();
        while self.peek() != b']' {
            elements.push(self.value(depth + 1)?);
        }
        self.position += 1;
        Ok(Node::Array(elements))
    }

    fn object(&mut self, depth: usize) -> Result<Node<'a>, Malformed> {
        self.position += 1;
        let mut members = Vec::new();
        while self.peek() != b'}' {
            members.push((self.string()?, self.value(depth + 1)?));
        }
        self.position += 1;
        if has_duplicates(&members) {
            return Err(Malformed::new("a JSON object has a duplicate key"));
        }
        Ok(Node::Object(members))
    }

    fn string(&mut self) -> Result<Cow<'a, str>, Malformed> {
        let start = self.position;
        let mut strings = serde_json::Deserializer::from_str(&self.text[start..]).into_iter();
        let Some(Ok(Text(text))) = strings.next() else {
            // After validation, only an unpaired surrogate can make a string invalid.
            return Err(Malformed(format!(
                "not JSON: the string at byte {start} contains an unpaired surrogate escape"
            )));
        };
        self.position += strings.byte_offset();
        Ok(text)
    }

    fn literal(&mut self) -> Node<'a> {
        let rest = &self.text[self.position..];
        let ends = |byte: u8| matches!(byte, b',' | b']' | b'}' | ..=b' ');
        let length = rest.bytes().position(ends).unwrap_or(rest.len());
        self.position += length;
        match &rest[..length] {
            "null" => Node::Null,
            "true" => Node::Bool(true),
            "false" => Node::Bool(false),
            number => Node::Number(number),
        }
    }
}

#[derive(serde::Deserialize)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn values_keep_their_source_text() {
        let json = parse(r#" {"a": [1.50, "x\u00e9"], "b": null} "#).unwrap();
        let a = json.field("a").unwrap();
        assert_eq!(a.text, r#"[1.50, "x\u00e9"]"#);
        assert_eq!(a.element(0).unwrap().node, Node::Number("1.50"));
        assert_eq!(a.element(1).unwrap().as_str(), Some("xé"));
        assert_eq!(json.field("b").unwrap().node, Node::Null);
        assert_eq!(json.field("c"), None);
    }

    #[test]
    fn invalid_json_is_rejected() {
        let many_keys = |count: usize, last: &str| {
            let keys = (0..count - 1).map(|n| format!("\"k{n}\":{n},")).collect::<String>();
            format!("{{{keys}\"{last}\":0}}")
        };
        assert!(parse(&many_keys(FEW_KEYS, "last")).is_ok());
        assert!(parse(&many_keys(FEW_KEYS + 1, "last")).is_ok());
        let deep = |levels: usize| "[".repeat(levels) + &"]".repeat(levels);
        for bad in [
            "",
            " ",
            "{",
            "nul",
            "1 2",
            "01",
            "+1",
            "NaN",
            "'a'",
            "[1,]",
            r#"{"a":1,"a":1}"#,
            r#"{"a":1,"\u0061":2}"#,
            r#" {"a":1,"b":2,"c":3,"b":4} "#,
            &many_keys(FEW_KEYS, "k0"),
            &many_keys(FEW_KEYS + 1, "k7"),
            "{} {}",
            "\"a\" 1",
            "\u{a0}{}",
            r#"[[{"x":{"k":1,"k":2}}]]"#,
            r#""\ud800""#,
            "\u{feff}{}",
            "\"a\nb\"",
            &deep(MAX_DEPTH + 2),
            &deep(10_000),
            &"[".repeat(10_000),
        ] {
            assert!(parse(bad).is_err(), "{}", bad.chars().take(40).collect::<String>());
        }
        assert!(parse(&deep(MAX_DEPTH + 1)).is_ok());
    }

    #[test]
    fn serde_json_private_keys_are_ordinary_keys() {
        let text = r#"{"$serde_json::private::Number":"1","$serde_json::private::RawValue":"2"}"#;
        assert!(matches!(parse(text).unwrap().node, Node::Object(members) if members.len() == 2));
    }

    proptest! {
        #[test]
        fn parsing_never_panics(text in "\\PC*") {
            _ = parse(&text);
        }

        #[test]
        fn accepts_the_same_syntax_as_serde_json(
            text in r#"[\[\]{}:,"0-9.eE+\-a\\utrfnls ]{0,24}"#
        ) {
            let lenient = serde_json::from_str::<serde_json::Value>(&text).is_ok();
            match parse(&text) {
                Ok(_) => prop_assert!(lenient),
                Err(Malformed(reason)) => prop_assert!(!lenient || reason.contains("duplicate key")),
            }
        }
    }
}
