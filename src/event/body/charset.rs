//! Decodes bytes to text. Invalid bytes are an error and are never replaced.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8};
use serde::Deserialize;

use crate::event::malformed::Malformed;

/// A character encoding, named by a WHATWG label such as `gbk`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(with = "String"))]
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
    /// Chooses between UTF-8 and the configured charset, since a relay may have converted the body.
    ///
    /// Some bytes are valid in both (茅台 in GBK), so UTF-8 is chosen only if it yields a Chinese
    /// character or an emoji. Fails if both readings are plausible.
    pub(super) fn of(bytes: &[u8], configured: Option<Self>) -> Result<Self, Malformed> {
        let Some(configured) = configured.filter(|charset| charset.0 != UTF_8) else {
            return Ok(Self(UTF_8));
        };
        let is_evidence = |c| matches!(c, '\u{4e00}'..='\u{9fff}' | '\u{1f300}'..='\u{1faff}');
        if !str::from_utf8(bytes).is_ok_and(|text| text.contains(is_evidence)) {
            return Ok(configured);
        }
        // Both bytes of a common character (GB 2312) are above 0xA0.
        let is_common =
            |run: &[u8]| run.len().is_multiple_of(2) && run.iter().all(|byte| *byte > 0xa0);
        if bytes.split(u8::is_ascii).all(is_common) && configured.decode(bytes).is_ok() {
            return Err(Malformed(format!(
                "the body is plausible text in both UTF-8 and {} (envelope.charset); send it again \
                 as UTF-8 with a byte order mark",
                configured.0.name()
            )));
        }
        Ok(Self(UTF_8))
    }

    /// Parses a body's charset declaration. Ignores UTF-16, which .NET declares wrongly: a real
    /// UTF-16 label would not be readable as ASCII.
    pub(super) fn declared(label: &[u8]) -> Option<Self> {
        let charset = Self(Encoding::for_label_no_replacement(label)?);
        charset.is_ascii_compatible().then_some(charset)
    }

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
        None => Charset::of(body, configured)?.decode(body),
    }
}

pub fn strip_bom(body: &[u8]) -> &[u8] {
    body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body)
}
