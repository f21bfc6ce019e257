//! Names, limits and types of the wire protocol. Sources: Tencent Cloud documentation, products 1111
//! and 1496, and the official Python SDK.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use chrono::{DateTime, NaiveDateTime};
use serde::{Deserialize, Deserializer, Serialize};
use sha2::{Digest, Sha256};

/// The path that the documentation and the Python SDK use; some SDKs default to `/`.
pub const DEFAULT_PATH: &str = "/v2/index.php";

/// CMQ's limit on messages or receipt handles in one send, receive or delete request.
pub const MAX_BATCH_MESSAGES: usize = 16;

pub const MAX_MESSAGE_BYTES: usize = 1 << 20;

pub const MAX_NAME_BYTES: usize = 64;

pub const MAX_POLLING_WAIT_SECONDS: u32 = 30;

/// Whether `name` is a valid queue or topic name: a letter followed by letters, digits, `-` and
/// `_`, up to 64 bytes. Among the official SDKs, only the Go SDK allows `_`.
pub fn is_valid_name(name: &str) -> bool {
    name.len() <= MAX_NAME_BYTES
        && name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_')
}

pub struct ApiErrorCode;

impl ApiErrorCode {
    pub const SUCCESS: i64 = 0;
    /// A parameter is missing, out of range or not known.
    pub const BAD_PARAMETERS: i64 = 4000;
    /// Signature, secret id, token or clock were refused.
    pub const AUTHENTICATION_FAILED: i64 = 4100;
    pub const NO_SUCH_QUEUE: i64 = 4440;
    pub const QUEUE_FULL: i64 = 4410;
    pub const NO_SUBSCRIBER: i64 = 6030;
    pub const BATCH_TOO_LARGE: i64 = 4470;
    pub const BATCH_DELETE_PARTLY_FAILED: i64 = 6010;
    pub const BATCH_DELETE_FAILED: i64 = 6020;
    /// The long poll ended without a message.
    pub const NO_MESSAGE: i64 = 7000;
}

/// A received message. Times are Unix seconds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Message {
    /// Stays the same over redeliveries.
    pub msg_id: String,
    /// The body as the producer sent it, or the raw JSON if `msgBody` is not a valid string.
    #[serde(serialize_with = "super::body::serialize")]
    pub msg_body: Vec<u8>,
    /// Valid until this delivery's visibility timeout. Empty if the response has no usable handle.
    pub receipt_handle: String,
    pub enqueue_time: i64,
    /// When the message becomes visible again unless it is deleted.
    pub next_visible_time: i64,
    /// Documented as reserved, so the value may be unreliable.
    pub dequeue_count: i64,
    /// When the message was received. Uses the queue's clock, because the local one may be wrong.
    #[serde(skip)]
    pub received_at: i64,
}

/// The longest visibility timeout that a queue can have.
///
/// Source: the parameter `visibilityTimeout` of CreateQueue in the API reference of TDMQ for CMQ.
const MAX_VISIBILITY_TIMEOUT: Duration = Duration::from_secs(43_200);

/// 9999-12-31 23:59:59, the latest time that every database can store.
const MAX_ENQUEUE_TIME: i64 = 253_402_300_799;

impl Message {
    /// A message loaded from the database, which has no receipt handle.
    pub fn kept(msg_id: String, msg_body: Vec<u8>) -> Self {
        Self { msg_id, msg_body, ..Self::default() }
    }

    /// Derives a missing id from the body, so that different messages do not look like redeliveries.
    pub(super) fn identified(mut self) -> Self {
        if self.msg_id.is_empty() {
            self.msg_id = self.id_from_body();
        }
        self
    }

    /// Whether the response had no `msgId`, so that the id was derived from the body.
    pub fn has_derived_id(&self) -> bool {
        self.msg_id.ends_with('=') && self.msg_id == self.id_from_body()
    }

    fn id_from_body(&self) -> String {
        BASE64_STANDARD.encode(Sha256::digest(&self.msg_body))
    }

    /// When the producer sent the message, in UTC, if the queue reports it.
    pub fn enqueued_at(&self) -> Option<NaiveDateTime> {
        let seconds =
            Some(self.enqueue_time).filter(|seconds| (1..=MAX_ENQUEUE_TIME).contains(seconds))?;
        DateTime::from_timestamp(seconds, 0).map(|time| time.naive_utc())
    }

    /// The visibility timeout, if the queue reports a plausible one.
    pub fn visible_after(&self) -> Option<Duration> {
        let timeout = seconds(self.next_visible_time.saturating_sub(self.received_at));
        timeout.filter(|timeout| self.next_visible_time > 0 && *timeout <= MAX_VISIBILITY_TIMEOUT)
    }

    /// The time between sending and receipt, if the queue reports it.
    pub fn age(&self) -> Option<Duration> {
        seconds(self.received_at.saturating_sub(self.enqueue_time).max(0))
            .filter(|_| self.enqueue_time > 0)
    }
}

fn seconds(seconds: i64) -> Option<Duration> {
    u64::try_from(seconds).ok().map(Duration::from_secs)
}

/// Reads a number, quoted or not. Anything else is 0, so that a bad code does not hide the entry.
fn lenient_number<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i64, D::Error> {
    Ok(match serde_json::Value::deserialize(deserializer)? {
        serde_json::Value::Number(number) => number.as_i64().unwrap_or(0),
        serde_json::Value::String(text) => text.parse().unwrap_or(0),
        _ => 0,
    })
}

fn any_text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    let text = serde_json::Value::deserialize(deserializer)?;
    Ok(text.as_str().unwrap_or_default().to_owned())
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DeleteFailure {
    #[serde(default, deserialize_with = "lenient_number")]
    pub code: i64,
    #[serde(default, alias = "Message", deserialize_with = "any_text")]
    pub message: String,
    pub receipt_handle: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_begin_with_a_letter_and_stay_within_64_bytes() {
        for good in ["a", "orders", "Orders-1", "orders_v2", &"q".repeat(64)] {
            assert!(is_valid_name(good), "{good}");
        }
        for bad in ["", "1a", "-a", "a b", "a.b", "käse", &"q".repeat(65)] {
            assert!(!is_valid_name(bad), "{bad}");
        }
    }

    #[test]
    fn a_message_is_read_however_its_reserved_fields_are_spelt() {
        let message: Message = serde_json::from_str(
            r#"{"new":1,"msgId":"Msg-1","receiptHandle":"h","msgBody":"b","enqueueTime":"7",
                "dequeueCount":null,"nextVisibleTime":9}"#,
        )
        .unwrap();
        assert_eq!((message.enqueue_time, message.next_visible_time), (7, 9));
        assert_eq!(message.dequeue_count, 0);
    }
}
