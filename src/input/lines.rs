//! Numbered lines of bounded length. UTF-16 is converted to UTF-8; other bytes pass unchanged.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use encoding_rs::{UTF_16BE, UTF_16LE};
use encoding_rs_io::DecodeReaderBytesBuilder;

use crate::cmq::MAX_MESSAGE_BYTES;

pub const BOM: &[u8] = b"\xef\xbb\xbf";

/// Why an event file cannot be read. Never quotes the file's content.
#[derive(Debug, thiserror::Error)]
#[error("line {line}: {reason}")]
pub struct ReadError {
    pub line: usize,
    pub reason: String,
}

impl ReadError {
    pub fn new(line: usize, reason: impl ToString) -> Self {
        Self { line, reason: reason.to_string() }
    }

    pub fn too_large(line: usize) -> Self {
        let limit = MAX_MESSAGE_BYTES >> 20;
        Self::new(line, format!("the message is larger than the limit of {limit} MiB"))
    }
}

pub struct Lines {
    reader: Box<dyn BufRead>,
    is_utf16: bool,
    /// The last line ended in CR, so an LF that follows belongs to it.
    after_cr: bool,
    pushed_back: Option<Vec<u8>>,
    pub number: usize,
}

impl Lines {
    pub fn new(mut reader: impl Read + 'static) -> io::Result<Self> {
        let mut start = Vec::new();
        reader.by_ref().take(2).read_to_end(&mut start)?;
        // Detect UTF-16 without a BOM by the first character, which is ASCII in every format.
        let encoding = match start[..] {
            [0xff, 0xfe] | [1..0x80, 0] => Some(UTF_16LE),
            [0xfe, 0xff] | [0, 1..0x80] => Some(UTF_16BE),
            _ => None,
        };
        let decoded = DecodeReaderBytesBuilder::new()
            .encoding(encoding)
            .utf8_passthru(true)
            .strip_bom(true)
            .build(Cursor::new(start).chain(reader));
        Ok(Self {
            reader: Box::new(BufReader::new(decoded)),
            is_utf16: encoding.is_some(),
            after_cr: false,
            pushed_back: None,
            number: 0,
        })
    }

    /// The next line, without its LF, CRLF or CR.
    pub fn read(&mut self) -> Result<Option<Vec<u8>>, ReadError> {
        let number = self.number + 1;
        let line = match self.pushed_back.take() {
            Some(line) => Some(line),
            None => self.read_raw().map_err(|error| ReadError::new(number, error))?,
        };
        let Some(line) = line else { return Ok(None) };
        if line.len() > MAX_MESSAGE_BYTES {
            return Err(ReadError::too_large(number));
        }
        if line.contains(&0) {
            let reason = "found a NUL byte; use a text file, with binary messages in Base64";
            return Err(ReadError::new(number, reason));
        }
        // The decoder substitutes this character for invalid input instead of failing.
        if self.is_utf16 && String::from_utf8_lossy(&line).contains(char::REPLACEMENT_CHARACTER) {
            return Err(ReadError::new(number, "invalid UTF-16; save the file as UTF-8"));
        }
        self.number = number;
        Ok(Some(line))
    }

    pub fn push_back(&mut self, line: Vec<u8>) {
        self.pushed_back = Some(line);
        self.number -= 1;
    }

    fn read_raw(&mut self) -> io::Result<Option<Vec<u8>>> {
        if std::mem::take(&mut self.after_cr) && self.reader.fill_buf()?.starts_with(b"\n") {
            self.reader.consume(1);
        }
        let mut line = Vec::new();
        while line.len() <= MAX_MESSAGE_BYTES {
            let buffer = self.reader.fill_buf()?;
            if buffer.is_empty() {
                // A terminal reports the end of input once and would block on the next read.
                self.reader = Box::new(io::empty());
                return Ok((!line.is_empty()).then_some(line));
            }
            let end = buffer.iter().position(|byte| matches!(byte, b'\n' | b'\r'));
            let length = end.unwrap_or(buffer.len());
            line.extend_from_slice(&buffer[..length]);
            self.after_cr = buffer.get(length) == Some(&b'\r');
            self.reader.consume(length + usize::from(end.is_some()));
            if end.is_some() {
                break;
            }
        }
        Ok(Some(line))
    }
}
