use serde::Deserialize;

use super::{charset, form};

/// The syntax of message bodies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema, serde::Serialize))]
#[serde(rename_all = "lowercase")]
pub enum Format {
    /// JSON.
    #[default]
    Json,
    /// XML without a DTD.
    Xml,
    /// `application/x-www-form-urlencoded`.
    Form,
}

impl Format {
    pub(super) fn sniff(body: &[u8]) -> Option<Self> {
        let body = charset::strip_bom(body).trim_ascii();
        match body.first()? {
            b'{' | b'[' => Some(Self::Json),
            b'<' => Some(Self::Xml),
            _ => form::is_form(body).then_some(Self::Form),
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Json => "json",
            Self::Xml => "xml",
            Self::Form => "form",
        }
    }
}
