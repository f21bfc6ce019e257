//! Removes Base64 and gzip. Producers with and without them may share a queue.

use std::borrow::Cow;
use std::io::Read;

use base64::Engine;
use base64::alphabet::{STANDARD, URL_SAFE};
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use encoding_rs::Encoding;
use flate2::read::MultiGzDecoder;

use super::charset::strip_bom;
use super::format::Format;
use super::limit::{MAX_DECODED_BYTES, check_size};
use crate::event::malformed::Malformed;

const GZIP_MAGIC: &[u8] = &[0x1f, 0x8b];
const ANY_PADDING: GeneralPurposeConfig =
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
static ENGINES: [GeneralPurpose; 2] =
    [GeneralPurpose::new(&STANDARD, ANY_PADDING), GeneralPurpose::new(&URL_SAFE, ANY_PADDING)];
/// The producer and its SDK may each add a layer of Base64.
const MAX_BASE64_LAYERS: usize = 2;

/// The content of a body. No body in a supported format is also valid Base64 or gzip, so
/// detection is unambiguous. An unrecognized body is returned unchanged.
pub fn unwrap<'a>(body: &'a [u8], inflated: &mut usize) -> Result<Cow<'a, [u8]>, Malformed> {
    let mut layer = Cow::Borrowed(body);
    for _ in 0..=MAX_BASE64_LAYERS {
        if layer.starts_with(GZIP_MAGIC) {
            return gunzip(&layer, inflated).map(Cow::Owned);
        }
        if Format::sniff(&layer).is_some() || Encoding::for_bom(strip_bom(&layer)).is_some() {
            return Ok(layer);
        }
        let Some(decoded) = from_base64(strip_bom(&layer)) else { break };
        layer = Cow::Owned(decoded);
    }
    Ok(Cow::Borrowed(body))
}

fn from_base64(text: &[u8]) -> Option<Vec<u8>> {
    let decode = |text: &[u8]| ENGINES.iter().find_map(|engine| engine.decode(text).ok());
    decode(text.trim_ascii()).or_else(|| {
        let unwrapped = text.iter().copied().filter(|byte| !byte.is_ascii_whitespace());
        decode(&unwrapped.collect::<Vec<_>>())
    })
}

fn gunzip(compressed: &[u8], inflated: &mut usize) -> Result<Vec<u8>, Malformed> {
    let mut content = Vec::new();
    let read = MultiGzDecoder::new(compressed)
        .take(MAX_DECODED_BYTES as u64 + 1)
        .read_to_end(&mut content);
    *inflated += content.len();
    read.map_err(|error| Malformed(format!("the gzip data is damaged: {error}")))?;
    check_size(content.len())?;
    Ok(content)
}
