//! Reads one message of a response, field by field, so that a bad field cannot lose the body.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::de::Error;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use sha2::{Digest, Sha256};

use super::{Message, body};

/// A longer message id is replaced by its hash.
const MAX_MESSAGE_ID_BYTES: usize = 256;
/// A longer receipt handle is ignored: it could make a whole delete request fail.
const MAX_HANDLE_BYTES: usize = 16 << 10;

/// A field name, which may be invalid UTF-8.
#[derive(Deserialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(transparent)]
struct Name(#[serde(deserialize_with = "body::deserialize")] Vec<u8>);

impl<'de> Deserialize<'de> for Message {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (mut message, mut has_body) = (Self::default(), false);
        for (name, value) in BTreeMap::<Name, &RawValue>::deserialize(deserializer)? {
            match name.0.as_slice() {
                b"msgBody" => (message.msg_body, has_body) = (body::from_json(value), true),
                b"msgId" => message.msg_id = message_id(value),
                b"receiptHandle" => {
                    message.receipt_handle = text(value, MAX_HANDLE_BYTES).unwrap_or_default();
                }
                b"enqueueTime" => message.enqueue_time = number(value),
                b"nextVisibleTime" => message.next_visible_time = number(value),
                b"dequeueCount" => message.dequeue_count = number(value),
                _ => {}
            }
        }
        if !has_body && message.receipt_handle.is_empty() {
            return Err(D::Error::custom("the entry has neither msgBody nor receiptHandle"));
        }
        Ok(message)
    }
}

/// The bytes of a string or number; empty for any other value.
fn scalar(value: &RawValue) -> Vec<u8> {
    if value.get().starts_with(|c: char| matches!(c, '"' | '-' | '0'..='9')) {
        body::from_json(value)
    } else {
        Vec::new()
    }
}

fn text(value: &RawValue, max_bytes: usize) -> Option<String> {
    let text = String::from_utf8(scalar(value)).ok()?;
    (text.len() <= max_bytes && !text.contains('\0')).then_some(text)
}

/// Replaces an unusable id with its hash, which is still unique and stable across deliveries.
fn message_id(value: &RawValue) -> String {
    text(value, MAX_MESSAGE_ID_BYTES).unwrap_or_else(|| {
        format!("sha256:{}", BASE64_STANDARD.encode(Sha256::digest(scalar(value))))
    })
}

/// An integer, quoted or not. Anything else is 0, which means unknown.
fn number(value: &RawValue) -> i64 {
    value.get().trim_matches('"').parse().unwrap_or(0)
}
