//! Splits an event file into message bodies, holding one message in memory at a time.

use std::io::{self, BufRead, Read};

use serde::de::IgnoredAny;

use super::lines::{BOM, Lines, ReadError};
use super::syntax::{self, Syntax};
use crate::cmq::MAX_MESSAGE_BYTES;

pub struct Message {
    pub line: usize,
    pub body: Vec<u8>,
    /// Set for a line that is in none of the known formats.
    pub warning: Option<String>,
}

/// The messages of an event file: one per line, except that a JSON document, an XML document and
/// wrapped Base64 may span lines. Ends after an error, since later boundaries are unknown.
pub struct Messages {
    lines: Lines,
    failed: bool,
}

impl Messages {
    pub fn new(reader: impl Read + 'static) -> io::Result<Self> {
        Ok(Self { lines: Lines::new(reader)?, failed: false })
    }

    fn read(&mut self) -> Result<Option<Message>, ReadError> {
        let body = loop {
            let Some(mut line) = self.lines.read()? else { return Ok(None) };
            // Concatenated files have a byte order mark at the start of each part.
            while line.starts_with(BOM) {
                line.drain(..BOM.len());
            }
            if !String::from_utf8_lossy(&line).trim().is_empty() {
                break line;
            }
        };
        let mut message = Message { line: self.lines.number, body, warning: None };
        if let Some(syntax) = Syntax::of(&message.body) {
            self.finish_document(&mut message, syntax)?;
        } else if syntax::is_base64(message.body.trim_ascii()) {
            self.finish_base64(&mut message)?;
        } else if syntax::is_json_fragment(&message.body) {
            let reason = "JSON outside a document; check the brackets before this line";
            return Err(ReadError::new(message.line, reason));
        } else if !syntax::is_form(&message.body) {
            message.warning = Some("not JSON, XML, form data or Base64".into());
        }
        Ok(Some(message))
    }

    fn finish_document(&mut self, message: &mut Message, syntax: Syntax) -> Result<(), ReadError> {
        if serde_json::from_slice::<IgnoredAny>(&message.body).is_ok() {
            return Ok(());
        }
        let current = io::Cursor::new(syntax::mask(&message.body).into_owned());
        let mut feed = Feed { lines: &mut self.lines, message, current, error: None };
        let parsed = syntax.skip_document(&mut feed);
        if let Some(error) = feed.error {
            return Err(error);
        }
        let rest = feed.current.fill_buf().unwrap_or_default().trim_ascii();
        let reason = match parsed {
            Ok(()) if rest.is_empty() => return Ok(()),
            Ok(()) if syntax == Syntax::Xml && rest.starts_with(b"<!--") => return Ok(()),
            Ok(()) => "text after the end of the document".to_owned(),
            Err(reason) => reason,
        };
        let reason = format!("invalid {}: {reason}", syntax.name());
        if self.lines.number > message.line {
            let reason = format!("{reason} (the message starts on line {})", message.line);
            return Err(ReadError::new(self.lines.number, reason));
        }
        if syntax == Syntax::Xml || syntax::has_open_bracket(&message.body) {
            return Err(ReadError::new(message.line, reason));
        }
        // Only warn: the message's end is known, and some producers send invalid JSON.
        message.warning = Some(reason);
        Ok(())
    }

    fn finish_base64(&mut self, message: &mut Message) -> Result<(), ReadError> {
        let mut body = message.body.trim_ascii().to_vec();
        let width = body.len();
        while !body.ends_with(b"=") {
            let Some(line) = self.lines.read()? else { break };
            let next = line.trim_ascii();
            if !syntax::continues_base64(&body, width, next) {
                self.lines.push_back(line);
                break;
            }
            append(&mut body, next, message.line)?;
            if next.len() < width {
                break;
            }
        }
        if body.len() > width {
            message.body = body;
        }
        Ok(())
    }
}

impl Iterator for Messages {
    type Item = Result<Message, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed {
            return None;
        }
        self.read().inspect_err(|_| self.failed = true).transpose()
    }
}

fn append(body: &mut Vec<u8>, line: &[u8], first_line: usize) -> Result<(), ReadError> {
    if body.len() + 1 + line.len() > MAX_MESSAGE_BYTES {
        return Err(ReadError::too_large(first_line));
    }
    body.push(b'\n');
    body.extend_from_slice(line);
    Ok(())
}

struct Feed<'a> {
    lines: &'a mut Lines,
    message: &'a mut Message,
    current: io::Cursor<Vec<u8>>,
    /// The original read error, which the parsers would otherwise wrap.
    error: Option<ReadError>,
}

impl Feed<'_> {
    fn advance(&mut self) -> Result<(), ReadError> {
        if let Some(line) = self.lines.read()? {
            append(&mut self.message.body, &line, self.message.line)?;
            self.current = io::Cursor::new([b"\n", &*syntax::mask(&line)].concat());
        }
        Ok(())
    }
}

impl BufRead for Feed<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.error.is_none() && self.current.fill_buf()?.is_empty() {
            self.error = self.advance().err();
        }
        self.current.fill_buf()
    }

    fn consume(&mut self, amount: usize) {
        self.current.consume(amount);
    }
}

impl Read for Feed<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.fill_buf()?;
        self.current.read(buffer)
    }
}
