//! `application/x-www-form-urlencoded` as bytes. The `url` crate's parser replaces invalid UTF-8,
//! which would corrupt GBK text.

use percent_encoding::percent_decode;

pub fn pairs(form: &[u8]) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
    form.split(|byte| *byte == b'&').filter(|pair| !pair.is_empty()).map(|pair| {
        let mut sides = pair.splitn(2, |byte| *byte == b'=').map(decode);
        (sides.next().unwrap_or_default(), sides.next().unwrap_or_default())
    })
}

pub fn decode(encoded: &[u8]) -> Vec<u8> {
    let mut decoded = Vec::with_capacity(encoded.len() + 1);
    for word in encoded.split(|byte| *byte == b'+') {
        decoded.extend(percent_decode(word));
        decoded.push(b' ');
    }
    decoded.pop();
    decoded
}
