use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::broker::BrokerError;
use super::queue::{Received, SendError};
use crate::cmq::{ApiErrorCode, ArrayError, body_to_json};

/// An API error. `module` is the module code, if Tencent documents one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiError {
    pub code: i64,
    pub module: Option<u32>,
    pub text: String,
}

impl ApiError {
    /// An invalid-parameter error. Module codes are from Tencent's documentation (product 1496).
    pub fn parameters(module: u32, text: impl Into<String>) -> Self {
        Self { code: ApiErrorCode::BAD_PARAMETERS, module: Some(module), text: text.into() }
    }

    pub fn missing(name: &str) -> Self {
        Self::parameters(10390, format!("lacked of required parameter {name}"))
    }

    pub fn out_of_range(name: &str) -> Self {
        Self::parameters(10350, format!("parameter {name} value or length is out of range"))
    }

    pub fn unknown_action() -> Self {
        Self::parameters(10280, "action is not existed")
    }

    pub fn no_message() -> Self {
        let text = "no message".into();
        Self { code: ApiErrorCode::NO_MESSAGE, module: Some(10200), text }
    }

    pub fn authentication(text: &str) -> Self {
        Self { code: ApiErrorCode::AUTHENTICATION_FAILED, module: None, text: text.into() }
    }

    pub fn batch_too_large() -> Self {
        let text = "the batch exceeds the size limit".into();
        Self { code: ApiErrorCode::BATCH_TOO_LARGE, module: Some(10300), text }
    }

    /// Tencent documents no code for an invalid handle, so the emulator uses 4000.
    pub fn invalid_handle() -> Self {
        Self::parameters(10110, "the receipt handle is invalid or has expired")
    }

    pub fn message(&self) -> String {
        match self.module {
            Some(module) => format!("({module}){}", self.text),
            None => self.text.clone(),
        }
    }

    pub fn to_json(&self, request_id: &str) -> Value {
        json!({ "code": self.code, "message": self.message(), "requestId": request_id })
    }
}

impl From<ArrayError> for ApiError {
    fn from(error: ArrayError) -> Self {
        let module = match &error {
            ArrayError::Missing(_) => 10390,
            ArrayError::TooMany(_) => 10370,
            ArrayError::NotConsecutive(_) => 10380,
            ArrayError::BadIndex(_) => 10310,
            ArrayError::NotText(_) => 10360,
        };
        Self::parameters(module, error.to_string())
    }
}

impl From<BrokerError> for ApiError {
    fn from(error: BrokerError) -> Self {
        let text = error.to_string();
        match error {
            BrokerError::NoSuchQueue | BrokerError::NoSuchTopic => {
                Self { code: ApiErrorCode::NO_SUCH_QUEUE, module: None, text }
            }
            BrokerError::AlreadyExists(_) => Self::parameters(10110, text),
            BrokerError::NoSubscriber => {
                Self { code: ApiErrorCode::NO_SUBSCRIBER, module: Some(10730), text }
            }
            BrokerError::Send(SendError::QueueFull) => {
                Self { code: ApiErrorCode::QUEUE_FULL, module: Some(10240), text }
            }
            BrokerError::Send(_) => Self::parameters(10350, text),
        }
    }
}

#[derive(Serialize)]
#[serde(untagged, rename_all_fields = "camelCase")]
pub enum Fields {
    Message(Delivered),
    Messages { msg_info_list: Vec<Delivered> },
    Other(Value),
}

/// The JSON of a successful response. A partial failure has its own code and message in `fields`.
pub fn success(request_id: &str, fields: Fields) -> String {
    #[derive(Serialize)]
    struct Response {
        #[serde(flatten)]
        common: Value,
        #[serde(flatten)]
        fields: Fields,
    }
    let common = match &fields {
        Fields::Other(own) if own.get("code").is_some() => json!({ "requestId": request_id }),
        _ => json!({ "code": ApiErrorCode::SUCCESS, "message": "", "requestId": request_id }),
    };
    serde_json::to_string(&Response { common, fields }).expect("all fields are objects")
}

/// A received message with the protocol's field names; times in seconds.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Delivered {
    msg_id: String,
    /// A `Value` cannot hold the escapes of bytes that are not UTF-8.
    msg_body: Box<RawValue>,
    receipt_handle: String,
    enqueue_time: u64,
    first_dequeue_time: u64,
    next_visible_time: u64,
    dequeue_count: u32,
}

impl From<Received> for Delivered {
    fn from(message: Received) -> Self {
        Self {
            msg_id: message.message_id,
            msg_body: body_to_json(&message.body),
            receipt_handle: message.receipt_handle,
            enqueue_time: message.sent_at / 1_000,
            first_dequeue_time: message.first_received_at / 1_000,
            next_visible_time: message.next_visible_at / 1_000,
            dequeue_count: message.receive_count,
        }
    }
}
