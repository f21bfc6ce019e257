//! Message bodies in JSON responses.
//!
//! A body may contain bytes that are not UTF-8, for example GBK text, and a JSON string may not.
//! Such a byte is represented by an unpaired surrogate escape, `\udc80` to `\udcff`, which no
//! valid text contains. A replacement character would lose the byte.

use std::borrow::Cow;
use std::fmt::{self, Write};

use serde::de::Visitor;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;

pub(super) fn escape_invalid(response: &[u8]) -> Cow<'_, str> {
    match std::str::from_utf8(response) {
        Ok(text) => Cow::Borrowed(text),
        Err(_) => Cow::Owned(escape(response, String::push_str)),
    }
}

pub fn body_to_json(body: &[u8]) -> Box<RawValue> {
    let escaped = escape(body, |out, valid| {
        let quoted = serde_json::to_string(valid).expect("a string can always be serialized");
        out.push_str(&quoted[1..quoted.len() - 1]);
    });
    RawValue::from_string(format!("\"{escaped}\"")).expect("the string is escaped")
}

fn escape(bytes: &[u8], push_valid: impl Fn(&mut String, &str)) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        push_valid(&mut text, chunk.valid());
        chunk.invalid().iter().for_each(|byte| _ = write!(text, "\\udc{byte:02x}"));
    }
    text
}

pub(super) fn serialize<S: Serializer>(body: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    body_to_json(body).serialize(serializer)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
    <&RawValue>::deserialize(deserializer).map(from_json)
}

/// Reads `msgBody`. An invalid value is returned as raw JSON, so one bad message cannot fail the
/// batch.
pub(super) fn from_json(value: &RawValue) -> Vec<u8> {
    let json = value.get();
    let body = serde_json::Deserializer::from_str(json).deserialize_bytes(Unescape);
    body.unwrap_or_else(|_| json.into())
}

struct Unescape;

impl Visitor<'_> for Unescape {
    type Value = Vec<u8>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    /// serde_json passes an unpaired surrogate as its three-byte WTF-8 sequence.
    fn visit_bytes<E: serde::de::Error>(self, mut rest: &[u8]) -> Result<Vec<u8>, E> {
        let mut body = Vec::with_capacity(rest.len());
        while let Err(error) = std::str::from_utf8(rest) {
            let (valid, invalid) = rest.split_at(error.valid_up_to());
            let [0xed, high @ (0xb2 | 0xb3), low, after @ ..] = invalid else {
                return Err(E::custom("invalid surrogate escape in the message body"));
            };
            body.extend_from_slice(valid);
            body.push(high << 6 | low & 0x3f);
            rest = after;
        }
        body.extend_from_slice(rest);
        Ok(body)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_pair_of_bytes_survives_a_round_trip() {
        for pair in 0..=u16::MAX {
            let body = [&pair.to_be_bytes(), "\"绿😀".as_bytes()].concat();
            let json = body_to_json(&body);
            assert_eq!(
                deserialize(&mut serde_json::Deserializer::from_str(json.get())).unwrap(),
                body
            );
        }
    }
}
