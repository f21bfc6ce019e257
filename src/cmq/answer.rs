//! What the bytes of an answer say. No I/O, and any bytes at all end in an answer or in an error.

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use super::body::escape_invalid;
use super::{ApiErrorCode, DeleteFailure, Message};

/// How much of a foreign answer an error shows.
const EXCERPT_CHARS: usize = 120;

/// Why an answer does not hold what was asked for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AnswerError {
    /// HTML, cut-off JSON, a field missing: not CMQ's. Says what is wrong, with an excerpt.
    Foreign(String),
    /// CMQ refused the request.
    Refused {
        /// The answer's `code`.
        code: i64,
        /// The answer's `message`.
        message: String,
        /// The answer's `requestId`.
        request_id: String,
    },
}

/// What reading an answer gives.
pub type Answer<T> = Result<T, AnswerError>;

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

/// Of an action that returns nothing.
///
/// # Errors
/// The answer is not CMQ's, or a refusal.
pub fn done(bytes: &[u8]) -> Answer<()> {
    head(bytes)?.success()
}

/// The message id of SendMessage and PublishMessage.
///
/// # Errors
/// The answer is not CMQ's, or a refusal.
pub fn sent(bytes: &[u8]) -> Answer<String> {
    successful::<Sent>(bytes).map(|sent| sent.msg_id)
}

/// The message ids of BatchSendMessage and BatchPublishMessage.
///
/// # Errors
/// The answer is not CMQ's, or a refusal.
pub fn sent_list(bytes: &[u8]) -> Answer<Vec<String>> {
    let sent: SentList = successful(bytes)?;
    Ok(sent.msg_list.into_iter().map(|message| message.msg_id).collect())
}

/// The message of ReceiveMessage; none where the long poll ended without one.
///
/// # Errors
/// The answer is not CMQ's, or a refusal.
pub fn received(bytes: &[u8]) -> Answer<Option<Message>> {
    Ok(or_no_message(successful(bytes).map(Some))?.map(Message::identified))
}

/// The messages of BatchReceiveMessage. An entry with neither body nor handle is skipped.
///
/// # Errors
/// The answer is not CMQ's, or a refusal.
pub fn received_list(bytes: &[u8]) -> Answer<Vec<Message>> {
    let text = escape_invalid(bytes);
    // Read at once: nearly all that comes from a queue comes here.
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
            // The error could quote the entry.
            Err(_) => tracing::warn!("skipped a response entry without msgBody and receiptHandle"),
        }
    }
    Ok(messages)
}

/// The handles that BatchDeleteMessage could not delete.
///
/// # Errors
/// The answer is not CMQ's, or a refusal as a whole.
pub fn deleted_list(bytes: &[u8]) -> Answer<Vec<DeleteFailure>> {
    let head = head(bytes)?;
    let failures = || -> Answer<Vec<DeleteFailure>> {
        let entries = parse::<ErrorList>(bytes)?.error_list.unwrap_or_default();
        // One that cannot be read names no handle; if its message was not deleted, it comes again.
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

/// The addresses of QueryQueueRoute.
///
/// # Errors
/// The answer is not CMQ's, or a refusal.
pub fn route(bytes: &[u8]) -> Answer<Vec<String>> {
    successful::<Route>(bytes).map(|route| route.addr)
}

/// The beginning of what somebody answered, to show in an error: up to the first body, which is nobody's business.
pub(super) fn excerpt(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    let before = text.split("\"msgBody\"").next().unwrap_or_default();
    before.chars().take(EXCERPT_CHARS).collect()
}

impl Head {
    fn success(self) -> Answer<()> {
        match self.code {
            ApiErrorCode::SUCCESS => Ok(()),
            _ => Err(self.refusal()),
        }
    }

    fn refusal(self) -> AnswerError {
        AnswerError::Refused {
            code: self.code,
            message: self.message.unwrap_or_default(),
            request_id: self.request_id.unwrap_or_default(),
        }
    }
}

fn head(bytes: &[u8]) -> Answer<Head> {
    parse(bytes)
}

fn successful<T: DeserializeOwned>(bytes: &[u8]) -> Answer<T> {
    head(bytes)?.success()?;
    read(bytes, &escape_invalid(bytes))
}

fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Answer<T> {
    read(bytes, &String::from_utf8_lossy(bytes))
}

fn read<'a, T: Deserialize<'a>>(bytes: &[u8], text: &'a str) -> Answer<T> {
    serde_json::from_str(text)
        .map_err(|error| AnswerError::Foreign(format!("{error} in {:?}", excerpt(bytes))))
}

fn or_no_message<T: Default>(answer: Answer<T>) -> Answer<T> {
    match answer {
        // The outer code may be a general one.
        Err(AnswerError::Refused { code, message, .. })
            if code == ApiErrorCode::NO_MESSAGE || message.contains("(10200)") =>
        {
            Ok(T::default())
        }
        answer => answer,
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
            let answer = format!(
                r#"{{"code":0,"msgInfoList":[
                    {{"msgId":"1","receiptHandle":"h1","msgBody":{sent}}},
                    {{"msgId":"2","receiptHandle":"h2","msgBody":"\u0041"}},
                    {{"msgId":"3","receiptHandle":"h3"}}]}}"#
            );
            let messages = received_list(answer.as_bytes()).unwrap();
            let bodies: Vec<&str> =
                messages.iter().map(|m| str::from_utf8(&m.msg_body).unwrap()).collect();
            assert_eq!(bodies, [read, "A", ""]);
        }
    }

    #[test]
    fn an_entry_that_cannot_be_read_costs_itself_alone() {
        let good = r#"{"msgId":"1","receiptHandle":"h1","msgBody":"a"}"#;
        for odd in ["null", "7", "{}", r#"{"msgId":"2"}"#, good] {
            let answer = format!(r#"{{"code":0,"msgInfoList":[{odd},{good}]}}"#);
            let messages = received_list(answer.as_bytes()).unwrap();
            assert_eq!(
                messages.iter().map(|m| str::from_utf8(&m.msg_body).unwrap()).collect::<Vec<_>>(),
                ["a"],
                "{odd}"
            );
        }
        let mut answer =
            format!(r#"{{"code":0,"msgInfoList":[{good},{}]}}"#, good.replace("h1", "h2"));
        assert_eq!(received_list(answer.as_bytes()).unwrap().len(), 2);
        // A byte that is no UTF-8 in the first body.
        let at = answer.find("\"a\"").unwrap() + 1;
        let mut bytes = std::mem::take(&mut answer).into_bytes();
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

    /// They would be taken for one message that came again, and one of them forgotten.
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
        assert!(matches!(done(none), Err(AnswerError::Refused { code: 7000, .. })));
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
            assert!(matches!(failed(code, list), Err(AnswerError::Refused { .. })), "{code}");
        }
    }
}
