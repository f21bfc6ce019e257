//! Decodes bytes to text. Invalid bytes are an error and are never replaced.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8};
use serde::Deserialize;

use crate::event::Malformed;

/// A character encoding, named by a WHATWG label such as `gbk`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Charset(&'static Encoding);

impl TryFrom<String> for Charset {
    type Error = String;

    fn try_from(label: String) -> Result<Self, String> {
        Encoding::for_label_no_replacement(label.as_bytes()).map(Self).ok_or_else(|| {
            format!("unknown charset {label:?}; use for example \"gbk\", \"gb18030\" or \"big5\"")
        })
    }
}

impl Charset {
    /// The charset of `bytes`, given the configured one.
    ///
    /// A relay may have converted the body to UTF-8, and UTF-8 Chinese often decodes as GBK without
    /// an error. Valid UTF-8 alone proves nothing, since 茅台 in GBK is valid UTF-8 too; valid UTF-8
    /// that contains a Chinese character or an emoji is taken as UTF-8.
    pub(super) fn of(bytes: &[u8], configured: Option<Self>) -> Self {
        let is_evidence = |c| matches!(c, '\u{4e00}'..='\u{9fff}' | '\u{1f300}'..='\u{1faff}');
        let is_utf8 = || str::from_utf8(bytes).is_ok_and(|text| text.contains(is_evidence));
        configured.filter(|_| !is_utf8()).unwrap_or(Self(UTF_8))
    }

    /// Whether ASCII text has the same bytes in this charset.
    pub fn is_ascii_compatible(self) -> bool {
        self.0.is_ascii_compatible()
    }

    pub(super) fn decode(self, bytes: &[u8]) -> Result<Cow<'_, str>, Malformed> {
        self.0.decode_without_bom_handling_and_without_replacement(bytes).ok_or_else(|| {
            Malformed(format!(
                "the body is not valid {}; set envelope.charset to the producer's encoding, for \
                 example \"gbk\" or \"big5\"",
                self.0.name()
            ))
        })
    }
}

/// Decodes a body. A byte order mark overrides the configured charset.
pub fn decode(body: &[u8], configured: Option<Charset>) -> Result<Cow<'_, str>, Malformed> {
    match Encoding::for_bom(body) {
        Some((encoding, length)) => Charset(encoding).decode(&body[length..]),
        None => Charset::of(body, configured).decode(body),
    }
}

/// `body` without a leading UTF-8 byte order mark.
pub fn strip_bom(body: &[u8]) -> &[u8] {
    body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body)
}
