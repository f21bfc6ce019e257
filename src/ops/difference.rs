use std::borrow::Cow;
use std::collections::HashMap;

use crate::event::child_pointer;
use crate::event::json::{Json, Node};

/// The JSON Pointer of a differing value, and its JSON text in each document.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    pub pointer: String,
    pub applied: Option<String>,
    pub incoming: Option<String>,
}

/// The comparison stops after this many differences.
pub const MAX_DIFFERENCES: usize = 200;

pub fn differences(applied: &Json<'_>, incoming: &Json<'_>) -> Vec<Difference> {
    let mut found = Vec::new();
    compare(String::new(), Some(applied), Some(incoming), &mut found);
    found
}

fn compare(
    pointer: String,
    applied: Option<&Json<'_>>,
    incoming: Option<&Json<'_>>,
    found: &mut Vec<Difference>,
) {
    let is_equal = |one: Option<&Json<'_>>, other: Option<&Json<'_>>| {
        one.map(|json| json.text) == other.map(|json| json.text)
    };
    if found.len() >= MAX_DIFFERENCES {
        return;
    }
    match (applied.map(|json| &json.node), incoming.map(|json| &json.node)) {
        (Some(Node::Object(left)), Some(Node::Object(right))) => {
            let (applied, incoming) = (by_key(left), by_key(right));
            let added = right.iter().filter(|(key, _)| !applied.contains_key(key.as_ref()));
            for (key, _) in left.iter().chain(added) {
                let key = key.as_ref();
                let (one, other) = (applied.get(key).copied(), incoming.get(key).copied());
                if !is_equal(one, other) {
                    compare(child_pointer(&pointer, key), one, other, found);
                }
            }
        }
        (Some(Node::Array(left)), Some(Node::Array(right))) => {
            for index in 0..left.len().max(right.len()) {
                let (one, other) = (left.get(index), right.get(index));
                if !is_equal(one, other) {
                    compare(format!("{pointer}/{index}"), one, other, found);
                }
            }
        }
        (Some(left), Some(right)) if left == right => {}
        (None, None) => {}
        _ => found.push(Difference {
            pointer,
            applied: applied.map(|json| json.text.to_owned()),
            incoming: incoming.map(|json| json.text.to_owned()),
        }),
    }
}

/// Indexes an object's fields, to avoid quadratic lookups in large objects.
fn by_key<'a, 'b>(fields: &'b [(Cow<'a, str>, Json<'a>)]) -> HashMap<&'b str, &'b Json<'a>> {
    fields.iter().map(|(key, value)| (key.as_ref(), value)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::json::parse;

    #[test]
    fn differences_are_identified_by_json_pointer() {
        for (applied, incoming, expected) in [
            (r#"{"a":1,"b":[1,2]}"#, r#"{"b":[1,2],"a":1}"#, vec![]),
            (r#"{"a":1,"b":[1,2]}"#, r#"{"a":2,"b":[1,3,4]}"#, vec!["/a", "/b/1", "/b/2"]),
            (r#"{"a/b":{"c":1}}"#, r#"{"a/b":{"d":1}}"#, vec!["/a~1b/c", "/a~1b/d"]),
            ("1", r#""1""#, vec![""]),
        ] {
            let found = differences(&parse(applied).unwrap(), &parse(incoming).unwrap());
            let pointers: Vec<_> = found.iter().map(|one| one.pointer.as_str()).collect();
            assert_eq!(pointers, expected, "{applied} {incoming}");
        }
    }
}
