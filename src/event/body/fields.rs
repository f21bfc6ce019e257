//! Builds a JSON object from a format in which names may repeat.

use serde_json::map::Entry;
use serde_json::{Map, Value};

/// Adds a field, which must not be an array. The values of a repeated name become an array.
pub fn append(object: &mut Map<String, Value>, name: String, value: Value) {
    match object.entry(name) {
        Entry::Vacant(entry) => _ = entry.insert(value),
        Entry::Occupied(mut entry) => match entry.get_mut() {
            Value::Array(values) => values.push(value),
            first => *first = Value::Array(vec![first.take(), value]),
        },
    }
}
