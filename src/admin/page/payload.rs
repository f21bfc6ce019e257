//! JSON as it is read best, with differences marked.

use maud::{Markup, html};

use super::texts::Texts;
use crate::event::below;
use crate::event::json::{Json, Node, parse};
use crate::ops::Difference;

/// Bytes of a body that are shown.
const SHOWN: usize = 64 << 10;

/// A line of a document.
struct Line {
    depth: usize,
    is_marked: bool,
    text: String,
}

/// `marks` are the places, as seen from `json`, that are marked with all that is in them.
fn lines(
    json: &Json<'_>,
    marks: &[&str],
    depth: usize,
    head: &str,
    tail: &str,
    found: &mut Vec<Line>,
) {
    let is_marked = marks.contains(&"");
    let mut add = |text: String| found.push(Line { depth, is_marked, text });
    let (open, close, children) = match &json.node {
        Node::Object(members) if !members.is_empty() => {
            let child = |(key, value)| {
                let key: &std::borrow::Cow<'_, str> = key;
                let head = format!("{}: ", serde_json::Value::from(key.as_ref()));
                (marks_below(marks, &below("", key)), head, value)
            };
            ("{", "}", members.iter().map(|(key, value)| child((key, value))).collect::<Vec<_>>())
        }
        Node::Array(elements) if !elements.is_empty() => {
            let child =
                |(index, value)| (marks_below(marks, &format!("/{index}")), String::new(), value);
            ("[", "]", elements.iter().enumerate().map(child).collect())
        }
        _ => return add(format!("{head}{}{tail}", json.text)),
    };
    add(format!("{head}{open}"));
    let last = children.len() - 1;
    for (index, (marks, head, value)) in children.into_iter().enumerate() {
        lines(value, &marks, depth + 1, &head, if index < last { "," } else { "" }, found);
    }
    found.push(Line { depth, is_marked, text: format!("{close}{tail}") });
}

/// The marks as seen from a member: `token` is its part of a JSON Pointer.
fn marks_below<'a>(marks: &[&'a str], token: &str) -> Vec<&'a str> {
    let below = |mark: &&'a str| match *mark {
        "" => Some(""),
        mark => mark.strip_prefix(token).filter(|rest| rest.is_empty() || rest.starts_with('/')),
    };
    marks.iter().filter_map(below).collect()
}

/// The lines of a JSON text, unless it is none, or longer than is shown.
fn lines_of(text: &str, marks: &[&str]) -> Option<Vec<Line>> {
    if text.len() > SHOWN {
        return None;
    }
    let json = parse(text).ok()?;
    let mut found = Vec::new();
    lines(&json, marks, 0, "", "", &mut found);
    Some(found)
}

fn indented(line: &Line) -> String {
    format!("{}{}", "  ".repeat(line.depth), line.text)
}

/// A JSON text in lines.
pub fn pretty(text: &str) -> String {
    match lines_of(text, &[]) {
        Some(lines) => lines.iter().map(indented).collect::<Vec<_>>().join("\n"),
        None => text.to_owned(),
    }
}

/// A JSON text; where it differs is marked.
pub fn document(t: &Texts, text: &str, differences: &[Difference]) -> Markup {
    let marks: Vec<&str> = differences.iter().map(|one| one.pointer.as_str()).collect();
    let Some(lines) = lines_of(text, &marks) else { return self::text(t, text.as_bytes()) };
    html! {
        pre tabindex="0" { @for line in &lines {
            @if line.is_marked { mark { (indented(line)) } } @else { (indented(line)) "\n" }
        } }
    }
}

/// A body of any kind, its beginning if it is long.
pub fn text(t: &Texts, body: &[u8]) -> Markup {
    let shown = String::from_utf8_lossy(&body[..body.len().min(SHOWN)]);
    let is_cut = body.len() > SHOWN;
    let shown = if is_cut { shown.into_owned() } else { pretty(&shown) };
    html! {
        pre tabindex="0" { (shown) }
        @if is_cut { p.quiet { (t.body_cut) } }
    }
}

#[cfg(test)]
mod tests {
    use super::super::texts::texts_for;
    use super::*;

    #[test]
    fn differences_are_marked_in_their_lines_and_all_is_escaped() {
        let text = r#"{"a":[1,{"b":"<script>"}],"c":{},"d":9007199254740993}"#;
        let expected = "{\n  \"a\": [\n    1,\n    {\n      \"b\": \"<script>\"\n    }\n  ],\n  \"c\": {},\n  \
                        \"d\": 9007199254740993\n}";
        assert_eq!(pretty(text), expected);
        assert_eq!(pretty("no json"), "no json");
        let difference =
            |pointer: &str| Difference { pointer: pointer.into(), applied: None, incoming: None };
        let shown = document(texts_for(""), text, &[difference("/a/1"), difference("/d")]);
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
