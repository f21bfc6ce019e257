//! Pretty-prints JSON and highlights differences.

use maud::{Markup, html};

use super::texts::Texts;
use crate::event::child_pointer;
use crate::event::json::{Json, Node, parse};
use crate::ops::Difference;

const MAX_SHOWN_BYTES: usize = 64 << 10;

struct Line {
    depth: usize,
    is_marked: bool,
    text: String,
}

/// Appends the lines of `json` to `output`. `marks` are JSON Pointers, relative to `json`, to the
/// values to highlight.
fn push_lines(
    json: &Json<'_>,
    marks: &[&str],
    depth: usize,
    prefix: &str,
    suffix: &str,
    output: &mut Vec<Line>,
) {
    let is_marked = marks.contains(&"");
    let mut add = |text: String| output.push(Line { depth, is_marked, text });
    let (open, close, children) = match &json.node {
        Node::Object(fields) if !fields.is_empty() => {
            let child = |(key, value)| {
                let key: &std::borrow::Cow<'_, str> = key;
                let prefix = format!("{}: ", serde_json::Value::from(key.as_ref()));
                (child_marks(marks, &child_pointer("", key)), prefix, value)
            };
            ("{", "}", fields.iter().map(|(key, value)| child((key, value))).collect::<Vec<_>>())
        }
        Node::Array(elements) if !elements.is_empty() => {
            let child =
                |(index, value)| (child_marks(marks, &format!("/{index}")), String::new(), value);
            ("[", "]", elements.iter().enumerate().map(child).collect())
        }
        _ => return add(format!("{prefix}{}{suffix}", json.text)),
    };
    add(format!("{prefix}{open}"));
    let last = children.len() - 1;
    for (index, (marks, prefix, value)) in children.into_iter().enumerate() {
        push_lines(value, &marks, depth + 1, &prefix, if index < last { "," } else { "" }, output);
    }
    output.push(Line { depth, is_marked, text: format!("{close}{suffix}") });
}

/// Makes `marks` relative to the child whose JSON Pointer segment is `token`.
fn child_marks<'a>(marks: &[&'a str], token: &str) -> Vec<&'a str> {
    let below = |mark: &&'a str| match *mark {
        "" => Some(""),
        mark => mark.strip_prefix(token).filter(|rest| rest.is_empty() || rest.starts_with('/')),
    };
    marks.iter().filter_map(below).collect()
}

fn parse_lines(text: &str, marks: &[&str]) -> Option<Vec<Line>> {
    if text.len() > MAX_SHOWN_BYTES {
        return None;
    }
    let json = parse(text).ok()?;
    let mut output = Vec::new();
    push_lines(&json, marks, 0, "", "", &mut output);
    Some(output)
}

fn indented(line: &Line) -> String {
    format!("{}{}", "  ".repeat(line.depth), line.text)
}

/// Indents JSON. Invalid or oversized input is returned unchanged.
pub fn pretty(text: &str) -> String {
    match parse_lines(text, &[]) {
        Some(lines) => lines.iter().map(indented).collect::<Vec<_>>().join("\n"),
        None => text.to_owned(),
    }
}

pub fn json_block(t: &Texts, text: &str, differences: &[Difference]) -> Markup {
    let marks: Vec<&str> =
        differences.iter().map(|difference| difference.pointer.as_str()).collect();
    let Some(lines) = parse_lines(text, &marks) else { return message_body(t, text.as_bytes()) };
    html! {
        pre tabindex="0" { @for line in &lines {
            @if line.is_marked { mark { (indented(line)) } } @else { (indented(line)) "\n" }
        } }
    }
}

pub fn message_body(t: &Texts, body: &[u8]) -> Markup {
    let shown = String::from_utf8_lossy(&body[..body.len().min(MAX_SHOWN_BYTES)]);
    let is_truncated = body.len() > MAX_SHOWN_BYTES;
    let shown = if is_truncated { shown.into_owned() } else { pretty(&shown) };
    html! {
        pre tabindex="0" { (shown) }
        @if is_truncated { p.muted { (t.body_truncated) } }
    }
}

#[cfg(test)]
mod tests {
    use super::super::texts::texts_for;
    use super::*;

    #[test]
    fn highlights_differences_and_escapes_html() {
        let text = r#"{"a":[1,{"b":"<script>"}],"c":{},"d":9007199254740993}"#;
        let expected = "{\n  \"a\": [\n    1,\n    {\n      \"b\": \"<script>\"\n    }\n  ],\n  \"c\": {},\n  \
                        \"d\": 9007199254740993\n}";
        assert_eq!(pretty(text), expected);
        assert_eq!(pretty("no json"), "no json");
        let difference =
            |pointer: &str| Difference { pointer: pointer.into(), applied: None, incoming: None };
        let shown = json_block(texts_for(""), text, &[difference("/a/1"), difference("/d")]);
        let shown = shown.into_string();
        let marked: Vec<_> =
            shown.split("<mark>").skip(1).filter_map(|part| part.split('<').next()).collect();
        assert_eq!(
            marked,
            [
                "    {",
                "      &quot;b&quot;: &quot;&lt;script&gt;&quot;",
                "    }",
                "  &quot;d&quot;: 9007199254740993"
            ]
        );
    }
}
