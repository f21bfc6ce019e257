//! Bounded reads of files.
//!
//! A path can name a device or an endless pipe, so limits apply to the bytes read and not to the
//! size in the file's metadata.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use encoding_rs::UTF_8;

/// Size limit for configuration, secret, schema, credential and certificate files.
const MAX_FILE_BYTES: usize = 16 << 20;

pub fn read_bytes(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(MAX_FILE_BYTES as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > MAX_FILE_BYTES {
        let limit = MAX_FILE_BYTES >> 20;
        return Err(io::Error::other(format!("the file is larger than the limit of {limit} MiB")));
    }
    Ok(bytes)
}

/// Reads a text file in UTF-8, or in UTF-16 with a byte order mark. The mark is removed.
pub fn read_text(path: impl AsRef<Path>) -> io::Result<String> {
    let bytes = read_bytes(path)?;
    let (text, encoding, has_errors) = UTF_8.decode(&bytes);
    if has_errors {
        let valid = text.split(char::REPLACEMENT_CHARACTER).next().unwrap_or_default();
        let (line, name) = (valid.matches('\n').count() + 1, encoding.name());
        let reason = format!("line {line} is not valid {name}; save the file as UTF-8");
        return Err(io::Error::other(reason));
    }
    Ok(text.into_owned())
}
