//! Parses CMQ responses. Does no I/O and never panics, whatever the input.

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use super::body::escape_invalid;
use super::{ApiErrorCode, DeleteFailure, Message};

const EXCERPT_CHARS: usize = 120;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ResponseError {
    /// Not a CMQ response: HTML, truncated JSON or a missing field. Includes an excerpt.
    Invalid(String),
    Refused {
        code: i64,
        message: String,
        request_id: String,
    },
}

pub type Parsed<T> = Result<T, ResponseError>;

#[derive(Deserialize)]
struct Head {
    code: i64,
    #[serde(default, alias = "Message")]
    message: Option<String>,
    #[serde(default, rename = "requestId", alias = "RequestId")]
    request_id: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Sent {
    msg_id: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SentList {
    msg_list: Vec<Sent>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ReceivedList<'a> {
    code: i64,
    #[serde(borrow, default)]
    msg_info_list: Option<Vec<&'a RawValue>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ErrorList {
    #[serde(default)]
    error_list: Option<Vec<Box<RawValue>>>,
}

#[derive(Deserialize)]
struct Route {
    addr: Vec<String>,
}

#[cfg(feature = "internals")]
pub fn done(bytes: &[u8]) -> Parsed<()> {
    head(bytes)?.success()
}

pub fn sent(bytes: &[u8]) -> Parsed<String> {
    successful::<Sent>(bytes).map(|sent| sent.msg_id)
}

pub fn sent_list(bytes: &[u8]) -> Parsed<Vec<String>> {
    let sent: SentList = successful(bytes)?;
    Ok(sent.msg_list.into_iter().map(|message| message.msg_id).collect())
}

/// The message of ReceiveMessage, or `None` if the long poll timed out.
#[cfg(feature = "internals")]
pub fn received(bytes: &[u8]) -> Parsed<Option<Message>> {
    Ok(or_no_message(successful(bytes).map(Some))?.map(Message::identified))
}

/// The messages of BatchReceiveMessage. An entry with neither body nor handle is skipped.
pub fn received_list(bytes: &[u8]) -> Parsed<Vec<Message>> {
    let text = escape_invalid(bytes);
    // This is the hot path, so the code and the list are parsed in one pass.
    let ReceivedList { code, msg_info_list } = read(bytes, &text)?;
    if code != ApiErrorCode::SUCCESS {
        return or_no_message(Err(head(bytes)?.refusal()));
    }
    let entries = msg_info_list.unwrap_or_default();
    let mut messages: Vec<Message> = Vec::with_capacity(entries.len());
    for entry in entries {
        match serde_json::from_str::<Message>(entry.get()) {
            Ok(message) => {
                let message = message.identified();
                if !messages.contains(&message) {
                    messages.push(message);
                }
            }
            // Do not log the error: it could quote the entry.
            Err(_) => tracing::warn!("skipped a response entry without msgBody and receiptHandle"),
        }
    }
    Ok(messages)
}

pub fn deleted_list(bytes: &[u8]) -> Parsed<Vec<DeleteFailure>> {
    let head = head(bytes)?;
    let failures = || -> Parsed<Vec<DeleteFailure>> {
        let entries = parse::<ErrorList>(bytes)?.error_list.unwrap_or_default();
        // Skipping an unreadable entry is safe: a message that was not deleted is redelivered.
        Ok(entries.iter().filter_map(|entry| serde_json::from_str(entry.get()).ok()).collect())
    };
    match head.code {
        ApiErrorCode::SUCCESS => failures(),
        ApiErrorCode::BATCH_DELETE_PARTLY_FAILED | ApiErrorCode::BATCH_DELETE_FAILED => {
            match failures()? {
                failures if failures.is_empty() => Err(head.refusal()),
                failures => Ok(failures),
            }
        }
        _ => Err(head.refusal()),
    }
}

pub fn route(bytes: &[u8]) -> Parsed<Vec<String>> {
    successful::<Route>(bytes).map(|route| route.addr)
}

/// The start of a response, for errors. Stops before the first body, which may be sensitive.
pub(super) fn excerpt(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    let before = text.split("\"msgBody\"").next().unwrap_or_default();
    before.chars().take(EXCERPT_CHARS).collect()
}

impl Head {
    fn success(self) -> Parsed<()> {
        match self.code {
            ApiErrorCode::SUCCESS => Ok(()),
            _ => Err(self.refusal()),
        }
    }

    fn refusal(self) -> ResponseError {
        ResponseError::Refused {
            code: self.code,
            message: self.message.unwrap_or_default(),
            request_id: self.request_id.unwrap_or_default(),
        }
    }
}

fn head(bytes: &[u8]) -> Parsed<Head> {
    parse(bytes)
}

fn successful<T: DeserializeOwned>(bytes: &[u8]) -> Parsed<T> {
    head(bytes)?.success()?;
    read(bytes, &escape_invalid(bytes))
}

fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Parsed<T> {
    read(bytes, &String::from_utf8_lossy(bytes))
}

fn read<'a, T: Deserialize<'a>>(bytes: &[u8], text: &'a str) -> Parsed<T> {
    serde_json::from_str(text)
        .map_err(|error| ResponseError::Invalid(format!("{error} in {:?}", excerpt(bytes))))
}

fn or_no_message<T: Default>(response: Parsed<T>) -> Parsed<T> {
    match response {
        // Check the message too, because `code` may be generic.
        Err(ResponseError::Refused { code, message, .. })
            if code == ApiErrorCode::NO_MESSAGE || message.contains("(10200)") =>
        {
            Ok(T::default())
        }
        response => response,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_odd_message_does_not_hide_its_neighbours() {
        let odd = [
            (r#""a\ud800b""#, r#""a\ud800b""#),
            ("7", "7"),
            ("null", "null"),
            (r#"{"event_id": "e"}"#, r#"{"event_id": "e"}"#),
        ];
        for (sent, read) in odd {
            let response = format!(
                r#"{{"code":0,"msgInfoList":[
                    {{"msgId":"1","receiptHandle":"h1","msgBody":{sent}}},
                    {{"msgId":"2","receiptHandle":"h2","msgBody":"\u0041"}},
                    {{"msgId":"3","receiptHandle":"h3"}}]}}"#
            );
            let messages = received_list(response.as_bytes()).unwrap();
            let bodies: Vec<&str> =
                messages.iter().map(|m| str::from_utf8(&m.msg_body).unwrap()).collect();
            assert_eq!(bodies, [read, "A", ""]);
        }
    }

    #[test]
    fn only_the_unreadable_entry_is_skipped() {
        let good = r#"{"msgId":"1","receiptHandle":"h1","msgBody":"a"}"#;
        for odd in ["null", "7", "{}", r#"{"msgId":"2"}"#, good] {
            let response = format!(r#"{{"code":0,"msgInfoList":[{odd},{good}]}}"#);
            let messages = received_list(response.as_bytes()).unwrap();
            assert_eq!(
                messages.iter().map(|m| str::from_utf8(&m.msg_body).unwrap()).collect::<Vec<_>>(),
                ["a"],
                "{odd}"
            );
        }
        let mut response =
            format!(r#"{{"code":0,"msgInfoList":[{good},{}]}}"#, good.replace("h1", "h2"));
        assert_eq!(received_list(response.as_bytes()).unwrap().len(), 2);
        // Put a byte that is invalid UTF-8 into the first body.
        let at = response.find("\"a\"").unwrap() + 1;
        let mut bytes = std::mem::take(&mut response).into_bytes();
        bytes[at] = 0xff;
        let messages = received_list(&bytes).unwrap();
        assert_eq!(
            (messages[0].msg_body.as_slice(), messages[1].msg_body.as_slice()),
            (&b"\xff"[..], &b"a"[..])
        );
        assert_eq!(received_list(br#"{"code":0,"msgInfoList":null}"#), Ok(Vec::new()));
    }

    #[test]
    fn no_body_is_in_an_error() {
        let cut_off = br#"{"code":0,"msgInfoList":[{"msgBody":"the secret of a customer"#;
        let error = format!("{:?}", received_list(cut_off).unwrap_err());
        assert!(error.contains("msgInfoList") && !error.contains("secret"), "{error}");
    }

    /// With equal ids, the second message would be dropped as a redelivery.
    #[test]
    fn messages_without_an_id_are_told_apart_by_their_bodies() {
        let entry = |handle: u8, body: &str| {
            format!(r#"{{"receiptHandle":"{handle}","msgBody":"{body}"}}"#)
        };
        let entries = [entry(1, "a"), entry(2, "b"), entry(3, "a")].join(",");
        let messages =
            received_list(format!(r#"{{"code":0,"msgInfoList":[{entries}]}}"#).as_bytes()).unwrap();
        let ids: Vec<&str> = messages.iter().map(|message| message.msg_id.as_str()).collect();
        assert!(ids[0] != ids[1] && ids[0] == ids[2], "{ids:?}");
    }

    #[test]
    fn a_long_poll_without_a_message_is_no_error() {
        let none = br#"{"code":7000,"message":"(10200)no message"}"#;
        assert_eq!(received(none), Ok(None));
        assert_eq!(received_list(none), Ok(Vec::new()));
        assert!(matches!(done(none), Err(ResponseError::Refused { code: 7000, .. })));
    }

    #[test]
    fn a_batch_delete_that_failed_says_for_which_handles() {
        let failed = |code, list: &str| {
            deleted_list(format!(r#"{{"code":{code},"errorList":[{list}]}}"#).as_bytes())
        };
        let one = r#"{"code":4440,"receiptHandle":"h"}"#;
        for code in [0, 6010, 6020] {
            assert_eq!(failed(code, one).unwrap()[0].receipt_handle, "h");
        }
        assert_eq!(failed(0, ""), Ok(Vec::new()));
        let odd = r#"{"code":"4430","message":null,"receiptHandle":"h"},7"#;
        assert_eq!(
            (failed(6010, odd).unwrap()[0].code, failed(6010, odd).unwrap().len()),
            (4430, 1)
        );
        for (code, list) in [(6010, ""), (6020, ""), (4440, one)] {
            assert!(matches!(failed(code, list), Err(ResponseError::Refused { .. })), "{code}");
        }
    }
}
