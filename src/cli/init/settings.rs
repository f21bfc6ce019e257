//! The flags that override the proposed envelope, and the resulting envelope keys.

use clap::Args;
use toml::Value;

use crate::event::{Envelope, Zone};

#[derive(Args)]
pub struct Choices {
    /// The field that identifies an event, such as /notify_id. Several, repeated or separated by
    /// commas, form a composite id. TYPE=/field applies to one event type
    #[arg(long, value_name = "POINTER", value_delimiter = ',')]
    pub id: Vec<String>,
    /// Use the queue's message id as the event id, for bodies that have none
    #[arg(long)]
    pub message_id: bool,
    /// The fields that hold the event type, such as /action, or a fixed name such as order.paid
    #[arg(long = "type", value_name = "POINTER|NAME", value_delimiter = ',')]
    pub event_type: Vec<String>,
    /// The field that holds the event's time
    #[arg(long, value_name = "POINTER")]
    pub time: Option<String>,
    /// The field that holds the payload; '' for the whole event
    #[arg(long, value_name = "POINTER")]
    pub payload: Option<String>,
    /// The array whose elements are the events; '' for a top-level array
    #[arg(long, value_name = "POINTER")]
    pub split: Option<String>,
    /// Treat each message as one event, even if it looks like a batch
    #[arg(long, conflicts_with = "split")]
    pub no_split: bool,
    /// Payload fields that change when the producer retries
    #[arg(long, value_name = "POINTER", value_delimiter = ',')]
    pub ignore: Vec<String>,
    /// The format of the bodies
    #[arg(long, value_parser = ["json", "xml", "form"])]
    pub format: Option<String>,
    /// The encoding of bodies that are not UTF-8, such as gbk or big5
    #[arg(long, value_name = "NAME")]
    pub charset: Option<String>,
    /// The time zone, such as +08:00 or Asia/Shanghai; by default the database server's
    #[arg(long, value_name = "ZONE", allow_hyphen_values = true)]
    pub time_zone: Option<Zone>,
}

pub fn is_pointer(text: &str) -> bool {
    text.is_empty() || text == "#" || text.starts_with('/') || text.starts_with("../")
}

/// Accepts a bare field name in place of a pointer.
pub fn pointer(text: &str) -> String {
    if is_pointer(text) { text.to_owned() } else { format!("/{text}") }
}

pub fn table(key: &str, value: impl Into<Value>) -> Value {
    Value::Table([(key.to_owned(), value.into())].into_iter().collect())
}

pub fn one_or_list<T: Into<Value>>(mut values: Vec<T>) -> Value {
    if values.len() == 1 { values.remove(0).into() } else { values.into() }
}

pub fn key(name: &str) -> String {
    if !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c)) {
        return name.to_owned();
    }
    // Quote as JSON: TOML quoting may produce a multi-line string, which is not a valid key.
    serde_json::Value::from(name).to_string()
}

/// The chosen `[queue.envelope]` keys, in order, and warnings for the user.
#[derive(Clone, Default)]
pub struct Settings {
    keys: Vec<(String, Value)>,
    pub warnings: Vec<String>,
    /// The pointers under `ignore`, which statements should not use.
    pub ignored: Vec<String>,
    /// Whether a sample has a time without a zone.
    pub has_local_times: bool,
}

impl Settings {
    pub fn set(&mut self, key: &str, value: impl Into<Value>) {
        self.remove(key);
        self.keys.push((key.to_owned(), value.into()));
    }

    pub fn remove(&mut self, key: &str) {
        self.keys.retain(|(other, _)| other != key);
    }

    pub fn warn(&mut self, warning: impl Into<String>) {
        let warning = warning.into();
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    pub fn to_toml(&self) -> String {
        self.keys.iter().map(|(key, value)| format!("{key} = {value}\n")).collect()
    }

    pub fn envelope(&self) -> Result<Envelope, String> {
        toml::from_str(&self.to_toml()).map_err(|error| format!("envelope: {}", error.message()))
    }
}
