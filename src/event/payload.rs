use base64::prelude::{BASE64_STANDARD, Engine};
use serde::de::DeserializeOwned;

use super::json::{self, Json, Node};
use super::malformed::Malformed;

/// A payload as the JSON text that the producer sent, known to be strict JSON.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Payload {
    text: Box<str>,
    /// The text in a CloudEvent's `data_base64`.
    data: Option<Box<str>>,
}

impl Payload {
    pub fn new(text: &str) -> Result<Self, Malformed> {
        let data = json::parse(text)?.field("data_base64").and_then(|encoded| {
            String::from_utf8(BASE64_STANDARD.decode(encoded.as_str()?).ok()?).ok()
        });
        Ok(Self { text: text.into(), data: data.map(Into::into) })
    }

    pub(super) fn of(json: &Json<'_>) -> Self {
        Self { text: json.text.into(), data: None }
    }

    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Deserializes the payload, or else the JSON in `data_base64`.
    pub fn parse<T: DeserializeOwned>(&self) -> Result<T, serde_json::Error> {
        serde_json::from_str(&self.text).or_else(|error| match self.data() {
            Some(data) => serde_json::from_str(data.text),
            None => Err(error),
        })
    }

    pub fn json(&self) -> Json<'_> {
        json::parse(&self.text).expect("the payload was parsed before")
    }

    /// [`Self::json`] plus the fields decoded from `data_base64`. The payload text omits these
    /// fields so that existing digests stay valid.
    pub fn fields(&self) -> Json<'_> {
        let mut payload = self.json();
        if let Some(Json { node: Node::Object(mut decoded), .. }) = self.data() {
            decoded.retain(|(name, _)| payload.field(name).is_none());
            if let Node::Object(own) = &mut payload.node {
                own.append(&mut decoded);
            }
        }
        payload
    }

    fn data(&self) -> Option<Json<'_>> {
        json::parse(self.data.as_deref()?.trim_start_matches('\u{feff}')).ok()
    }
}
