//! Two JSON documents have the same digest if and only if an independent comparison finds them
//! equal.

use std::collections::BTreeMap;

use hapax::internals::event::Digest;
use hapax::internals::event::json::{self, Json, Node};

/// A JSON value that is compared without using hapax's canonical form.
#[derive(PartialEq, Eq)]
enum Normalized {
    Null,
    Bool(bool),
    Number { negative: bool, digits: Vec<u8>, exponent: i128 },
    String(String),
    Array(Vec<Normalized>),
    Object(BTreeMap<String, Normalized>),
}

fn normalize(json: &Json<'_>) -> Normalized {
    match &json.node {
        Node::Null => Normalized::Null,
        Node::Bool(value) => Normalized::Bool(*value),
        Node::Number(text) => number(text),
        Node::String(text) => Normalized::String(text.to_string()),
        Node::Array(elements) => Normalized::Array(elements.iter().map(normalize).collect()),
        Node::Object(fields) => Normalized::Object(
            fields.iter().map(|(key, json)| (key.to_string(), normalize(json))).collect(),
        ),
    }
}

/// Normalizes a number in a deliberately naive way, by stripping leading and trailing zeros.
fn number(text: &str) -> Normalized {
    let (mut digits, mut fraction, mut in_fraction) = (Vec::new(), 0, false);
    let mut exponent = 0;
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            b'0'..=b'9' => {
                digits.push(byte);
                fraction += i128::from(in_fraction);
            }
            b'.' => in_fraction = true,
            b'e' | b'E' => {
                exponent = text[at + 1..].parse().unwrap_or(0);
                break;
            }
            _ => (),
        }
    }
    exponent -= fraction;
    while digits.first() == Some(&b'0') {
        digits.remove(0);
    }
    while digits.last() == Some(&b'0') {
        digits.pop();
        exponent += 1;
    }
    if digits.is_empty() {
        Normalized::Number { negative: false, digits, exponent: 0 }
    } else {
        Normalized::Number { negative: text.starts_with('-'), digits, exponent }
    }
}

/// The first line is one document, and the rest is the other.
pub fn digest(texts: &str) {
    let Some((left, right)) = texts.split_once('\n') else { return };
    let parsed = (json::parse(left), json::parse(right));
    for (text, parsed) in [(left, &parsed.0), (right, &parsed.1)] {
        let is_json = serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok();
        assert!(is_json || parsed.is_err(), "accepted invalid JSON: {text:?}");
    }
    let (Ok(left), Ok(right)) = parsed else { return };
    let (Ok(left_digest), Ok(right_digest)) = (Digest::of("t", &left), Digest::of("t", &right))
    else {
        return;
    };
    assert_eq!(left_digest == right_digest, normalize(&left) == normalize(&right));
}
