//! How the samples are encoded and batched: `format`, `charset`, `decode` and `split`.

use std::collections::BTreeSet;

use super::fields::{Field, Record, common, is_in, named};
use super::identity::{EVENT_IDS, TYPES};
use super::settings::{Choices, Settings, pointer};
use crate::cli::event_file::{Sample, check_limits};
use crate::event::json::{self, Json, Node};
use crate::event::{Envelope, child_pointer};

const MAX_DECODE_LEVELS: usize = 3;
/// Bounds the work, since each candidate for `decode` is tried on all samples.
const MAX_DECODE_CANDIDATES: usize = 16;
/// Names of arrays that usually hold events. `items` is omitted: it usually holds order lines.
const BATCHES: &str = "records events eventset eventlist messages notifications batch";

/// Sets `format`, `charset` and `decode`, and returns each sample as JSON text.
pub fn decode(
    samples: &[Sample],
    choices: &Choices,
    settings: &mut Settings,
) -> Result<Vec<String>, String> {
    let mut texts = choose_format(samples, choices, settings)?;
    let mut decoded: Vec<String> = Vec::new();
    for _ in 0..MAX_DECODE_LEVELS {
        let mut found = BTreeSet::new();
        for json in texts.iter().filter_map(|text| json::parse(text).ok()) {
            find_embedded(&json, "", &mut found);
        }
        // The CloudEvents preset reads this field itself.
        found.remove("/data_base64");
        let before = decoded.len();
        for pointer in found.into_iter().take(MAX_DECODE_CANDIDATES) {
            let pointers = [decoded.clone(), vec![pointer]].concat();
            let mut candidate = settings.clone();
            candidate.set("decode", pointers.clone());
            if let Ok(read) = documents(samples, &candidate) {
                (*settings, texts, decoded) = (candidate, read, pointers);
            }
        }
        if decoded.len() == before {
            break;
        }
    }
    Ok(texts)
}

fn choose_format(
    samples: &[Sample],
    choices: &Choices,
    settings: &mut Settings,
) -> Result<Vec<String>, String> {
    let first = String::from_utf8_lossy(&samples[0].body);
    let formats = match (&choices.format, first.trim_start().chars().next()) {
        (Some(format), _) => vec![format.as_str()],
        (None, Some('{' | '[')) => vec!["json"],
        (None, Some('<')) => vec!["xml"],
        // The body is a form, or Base64-encoded JSON, XML or form data.
        (None, _) => vec!["json", "xml", "form"],
    };
    let charsets = choices.charset.as_deref().map_or(vec![None, Some("gbk")], |c| vec![Some(c)]);
    let mut first_error = None;
    for format in formats {
        for charset in &charsets {
            let mut candidate = settings.clone();
            if format != "json" {
                candidate.set("format", format);
            }
            if let Some(charset) = charset {
                candidate.set("charset", *charset);
            }
            if charset.is_some() && choices.charset.is_none() {
                candidate.warn(
                    "the samples are not UTF-8, so GBK is assumed. Check the text with \
                     `hapax try`; --charset selects another encoding.",
                );
            }
            let is_form_guess = format == "form" && choices.format.is_none();
            match documents(samples, &candidate) {
                Ok(texts) if is_form_guess && !texts.iter().all(|text| is_plausible_form(text)) => {
                }
                Ok(texts) => {
                    *settings = candidate;
                    return Ok(texts);
                }
                Err(error) => _ = first_error.get_or_insert(error),
            }
        }
    }
    Err(first_error.unwrap_or_default())
}

/// Almost any text parses as a form with one field.
fn is_plausible_form(text: &str) -> bool {
    let Ok(Json { node: Node::Object(fields), .. }) = json::parse(text) else { return false };
    fields.len() > 1 && fields.iter().all(|(name, _)| !name.contains([' ', '"', '{', '<']))
}

fn documents(samples: &[Sample], settings: &Settings) -> Result<Vec<String>, String> {
    let envelope = settings.envelope()?;
    let mut bytes = 0;
    let read = |sample: &Sample| {
        let text = envelope.document(&sample.body).map_err(|error| sample.explain(&error))?;
        bytes += text.len();
        check_limits(&sample.origin, samples.len(), bytes)?;
        Ok(text.into_owned())
    };
    samples.iter().map(read).collect()
}

/// Collects the pointers of strings that hold a JSON object or array, plain or in Base64.
fn find_embedded(json: &Json<'_>, pointer: &str, found: &mut BTreeSet<String>) {
    match &json.node {
        Node::Object(entries) => {
            for (key, value) in entries {
                find_embedded(value, &child_pointer(pointer, key), found);
            }
        }
        Node::Array(elements) => {
            for element in elements {
                find_embedded(element, &child_pointer(pointer, "*"), found);
            }
        }
        Node::String(text) => {
            let envelope = Envelope::default();
            let Ok(inner) = envelope.document(text.as_bytes()) else { return };
            if json::parse(&inner).is_ok_and(|json| json.text.starts_with('{') || is_batch(&json)) {
                found.insert(pointer.to_owned());
            }
        }
        _ => {}
    }
}

fn is_batch(json: &Json<'_>) -> bool {
    json.element(0).is_some_and(|first| matches!(first.node, Node::Object(_)))
}

/// The array whose elements are the events, if the messages are batches.
pub fn choose_split(messages: &[Json<'_>], choices: &Choices) -> Option<String> {
    if choices.no_split || choices.split.is_some() {
        return choices.split.as_deref().map(pointer);
    }
    if messages.iter().any(|json| matches!(json.node, Node::Array(_))) {
        return Some(String::new());
    }
    let records: Vec<_> = messages.iter().map(|json| Record::new(json, None)).collect();
    let records: Vec<_> = records.iter().collect();
    let headers = common(&records, |field| field.is_header() && field.text().is_some());
    let has_id = named(&headers, EVENT_IDS).or(named(&headers, "specversion")).is_some();
    let holds_events = |array: &&Field<'_>| {
        let first = records.iter().find_map(|record| record.get(&array.pointer)?.value.element(0));
        let Some(element) = first.map(|json| Record::new(json, None)) else { return false };
        let own = common(&[&element], Field::is_header);
        let is_named = is_in(BATCHES, &array.name);
        if has_id {
            return is_named && named(&own, EVENT_IDS).is_some();
        }
        let is_event = named(&own, EVENT_IDS).is_some() && named(&own, TYPES).is_some();
        let is_body = array.depth == 1 && is_in("data rows list", &array.name);
        !own.is_empty() && (is_named || is_event || is_body)
    };
    let arrays = common(&records, |field| matches!(field.value.node, Node::Array(_)));
    arrays.into_iter().find(holds_events).map(|field| field.pointer.clone())
}
