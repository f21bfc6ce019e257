//! Converts a message body to JSON text: transfer encoding, charset, then format.

mod charset;
mod fields;
mod form;
mod format;
mod limit;
mod transfer;
mod xml;

use std::borrow::Cow;

pub use charset::Charset;
pub use format::Format;
#[cfg(test)]
pub use limit::MAX_DECODED_BYTES;
pub use limit::check_size;

use super::malformed::Malformed;

/// The body as JSON text. The syntax of a JSON body is left for the caller's parser to check.
///
/// Adds the number of decompressed bytes to `inflated`, even on failure, so that the caller can
/// limit the work for a message with many compressed fields.
pub fn to_json<'a>(
    body: &'a [u8],
    format: Format,
    charset: Option<Charset>,
    inflated: &mut usize,
) -> Result<Cow<'a, str>, Malformed> {
    check_size(body.len())?;
    let json = match transfer::unwrap(body, inflated)? {
        Cow::Borrowed(body) => convert(body, format, charset)?,
        Cow::Owned(body) => Cow::Owned(convert(&body, format, charset)?.into_owned()),
    };
    check_size(json.len())?;
    Ok(json)
}

fn convert(
    body: &[u8],
    format: Format,
    charset: Option<Charset>,
) -> Result<Cow<'_, str>, Malformed> {
    if let Some(found) = Format::sniff(body).filter(|found| *found != format) {
        let (expected, found) = (format.name().to_uppercase(), found.name());
        return Err(Malformed(format!(
            "not {expected}: the body looks like {found}; if the queue carries that format, set \
             envelope.format = {found:?}"
        )));
    }
    match format {
        Format::Json => charset::decode(body, charset),
        Format::Xml => {
            let charset = charset.or_else(|| xml::declared_charset(body));
            xml::to_json(&charset::decode(body, charset)?).map(Cow::Owned)
        }
        Format::Form => form::to_json(body, charset).map(Cow::Owned),
    }
}
