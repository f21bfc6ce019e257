//! Escapes characters that could control a terminal or reorder the text an operator reads.
//!
//! The notation is JSON's. Compact JSON has such characters only inside strings, so an escaped
//! document is still valid and has the same value.

use std::fmt::Write;

/// C0 and C1 controls, DEL, bidirectional controls, and the line and paragraph separators.
fn is_control(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}')
        || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn escape(text: &str, keep: &[char]) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            _ if !is_control(c) || keep.contains(&c) => escaped.push(c),
            '\n' => escaped.push_str("\\n"),
            '\r' => escaped.push_str("\\r"),
            '\t' => escaped.push_str("\\t"),
            _ => _ = write!(escaped, "\\u{:04x}", u32::from(c)),
        }
    }
    escaped
}

pub fn line(text: &str) -> String {
    escape(text, &[])
}

/// Escapes text or compact JSON, keeping newlines and tabs.
pub fn lines(text: &str) -> String {
    escape(text, &['\n', '\t'])
}

/// Escapes a rendered page, except `value` attributes: a form must submit the exact event id.
pub fn html(page: &str) -> String {
    let (mut escaped, mut is_value) = (String::with_capacity(page.len()), false);
    // maud writes `&quot;` in content, so every quote delimits an attribute.
    for (index, part) in page.split_inclusive('"').enumerate() {
        if is_value {
            escaped.push_str(part);
        } else {
            escaped.push_str(&escape(part, &['\n', '\r', '\t']));
        }
        is_value = index.is_multiple_of(2) && part.ends_with(" value=\"");
    }
    escaped
}

pub fn label(text: &str) -> String {
    escape(text, &['\n']).replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}
