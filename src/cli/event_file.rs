//! Reads and decodes messages from a file, standard input or an argument.

use std::collections::HashMap;
use std::fs::File;
use std::path::Path;

use super::failure::{Failure, Result};
use super::output::printable;
use crate::event::{Content, DecodedEvent, Envelope, Malformed, Part, Payload};
use crate::input::{Message, Messages};
use crate::ops::Operations;

/// Limits for the commands that keep all messages in memory.
const MAX_EVENTS: usize = 100_000;
const MAX_TOTAL_BYTES: usize = 64 << 20;

pub struct Sample {
    /// File and line, for error messages.
    pub origin: String,
    pub body: Vec<u8>,
    pub warning: Option<String>,
}

impl Sample {
    pub fn explain(&self, error: &Malformed) -> String {
        let hint = match self.body.trim_ascii_start() {
            [b'#', ..] | [b'/', b'/' | b'*', ..] => " (remove the comment)",
            [b'`', b'`', b'`', ..] => " (remove the Markdown fence)",
            _ => "",
        };
        format!("{}: {error}{hint}", self.origin)
    }

    pub fn inline(body: &str) -> Self {
        Self { origin: "the argument".into(), body: body.into(), warning: None }
    }
}

fn name(path: &Path) -> String {
    if path == Path::new("-") {
        "standard input".into()
    } else {
        printable(&path.to_string_lossy())
    }
}

/// Streams the messages of a file, or of standard input for `-`.
pub fn open(path: &Path) -> Result<impl Iterator<Item = Result<Sample, String>>> {
    let name = name(path);
    let messages = if path == Path::new("-") {
        Messages::new(std::io::stdin())
    } else {
        File::open(path).and_then(Messages::new)
    };
    let messages =
        messages.map_err(|error| Failure::usage(format!("cannot read {name}: {error}")))?;
    Ok(messages.map(move |message| match message {
        Ok(Message { line, body, warning }) => {
            Ok(Sample { origin: format!("{name}: line {line}"), body, warning })
        }
        Err(error) => Err(format!("{name}: {error}")),
    }))
}

/// Reads all messages of a file. Fails if the file has none.
pub fn read_all(path: &Path) -> Result<Vec<Sample>> {
    let (mut samples, mut bytes) = (Vec::new(), 0);
    for sample in open(path)? {
        let sample = sample?;
        bytes += sample.body.len();
        check_limits(&sample.origin, samples.len() + 1, bytes).map_err(Failure::usage)?;
        samples.push(sample);
    }
    if samples.is_empty() {
        return Err(Failure::runtime(format!("{} contains no message", name(path))));
    }
    Ok(samples)
}

pub fn is_inline(argument: &str) -> bool {
    let text = argument.trim_start_matches('\u{feff}').trim_start();
    // In Base64, a JSON object starts with `eyJ` and gzip data with `H4sI`.
    let has_prefix = ["{", "[", "<", "eyJ", "H4sI"].iter().any(|start| text.starts_with(start));
    (has_prefix || text.contains('=')) && !Path::new(argument).exists()
}

pub fn read_argument(argument: &str) -> Result<Vec<Sample>> {
    if is_inline(argument) {
        return Ok(vec![Sample::inline(argument)]);
    }
    read_all(Path::new(argument))
}

/// Reads a replacement payload from a file that must contain exactly one document.
pub fn read_payload(ops: &Operations, path: &Path) -> Result<Payload> {
    let mut samples = read_all(path).map_err(|failure| Failure::usage(failure.text))?;
    if let Some(Sample { origin, .. }) = samples.get(1) {
        return Err(Failure::usage(format!("{origin}: expected one document, found a second")));
    }
    let Sample { origin, body, .. } = samples.remove(0);
    let text = String::from_utf8(body)
        .map_err(|_| Failure::usage(format!("{origin}: invalid UTF-8; save the file as UTF-8")))?;
    ops.payload(&text).map_err(|reason| Failure::usage(format!("{}: {reason}", path.display())))
}

#[derive(Default)]
pub struct Decoded {
    /// The first event with each id.
    pub events: Vec<DecodedEvent>,
    /// For each event, the index of its message.
    pub messages: Vec<usize>,
    /// For each event, its file, line and element.
    pub origins: Vec<String>,
    /// A note for each duplicate, ignored event and empty batch.
    pub skipped: Vec<String>,
    /// Describes the first event that reuses an earlier event's id with different content.
    pub conflict: Option<String>,
}

/// Decodes messages as the service would, and fails on the first malformed one. Each message gets
/// a message id of its own, as it would in a queue.
pub fn decode(samples: &[Sample], envelope: &Envelope) -> Result<Decoded, String> {
    let (mut decoded, mut seen, mut bytes) = (Decoded::default(), HashMap::new(), 0);
    for (index, sample) in samples.iter().enumerate() {
        let Sample { origin, body, .. } = sample;
        let parts = envelope.decode(body, &format!("message-{}", index + 1));
        let parts = parts.map_err(|error| sample.explain(&error))?;
        if parts.is_empty() {
            decoded.skipped.push(format!("{origin}: the array of events is empty"));
        }
        for Part { element, content } in parts {
            let origin = match element {
                Some(element) => format!("{origin}, element {}", element.index),
                None => origin.clone(),
            };
            check_limits(&origin, decoded.events.len() + decoded.skipped.len() + 1, bytes)?;
            match content {
                Content::Malformed(error) => return Err(format!("{origin}: {error}")),
                Content::Ignored(name) => {
                    decoded.skipped.push(format!("{origin}: the type {name:?} is ignored"));
                }
                Content::Event(event) => match seen.get(&event.id) {
                    Some((first, digest)) if *digest == event.digest => {
                        decoded.skipped.push(format!("{origin}: a duplicate of {first}"));
                    }
                    Some((first, _)) => {
                        decoded.conflict.get_or_insert(format!(
                            "{origin}: {first} has the same event id {:?} with another type or \
                             payload, so this event would be held (conflict)",
                            event.id
                        ));
                    }
                    None => {
                        bytes += event.payload.as_str().len();
                        decoded.origins.push(origin.clone());
                        seen.insert(event.id.clone(), (origin, event.digest));
                        decoded.events.push(event);
                        decoded.messages.push(index);
                    }
                },
            }
        }
    }
    Ok(decoded)
}

/// Call before and after decoding, because decompression and splitting increase the totals.
pub fn check_limits(origin: &str, count: usize, bytes: usize) -> Result<(), String> {
    if count > MAX_EVENTS || bytes > MAX_TOTAL_BYTES {
        let mib = MAX_TOTAL_BYTES >> 20;
        return Err(format!(
            "{origin}: over the limit of {MAX_EVENTS} events or {mib} MiB; use a smaller file"
        ));
    }
    Ok(())
}
