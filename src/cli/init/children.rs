//! Finds the table for an array's elements, and the columns that link it to the parent row.

use super::fields::normalize;
use super::schema::{Binding, bindings_by_table, shared_words};
use crate::store::Column;

/// The entity that a key column names: `order` for `order_id` or `orderNo`.
fn entity(column: &str) -> Option<String> {
    let name = normalize(column);
    let suffixes = ["uuid", "id", "no", "sn", "number", "编号", "号"];
    let entity = suffixes.iter().find_map(|suffix| name.strip_suffix(suffix))?;
    Some(entity.to_owned())
}

pub fn singular(name: &str) -> &str {
    name.strip_suffix('s').unwrap_or(name)
}

/// Returns the best existing table for the elements of `array`, and the fields that match.
pub fn matching_table(
    columns: &[Column],
    array: &str,
    fields: &[Binding],
    parent: &[Binding],
    event_type: &str,
) -> Option<(String, Vec<Binding>)> {
    let array = normalize(array);
    let array = singular(&array);
    let entities: Vec<_> = parent.iter().filter_map(|binding| entity(&binding.column)).collect();
    let entities = entities.join(" ");
    let is_own = |field: &Binding| {
        parent.iter().all(|binding| normalize(&binding.column) != normalize(&field.column))
    };
    let candidates = bindings_by_table(columns, fields).into_iter().filter_map(|(table, found)| {
        let name = normalize(table);
        let is_named = name.contains(array);
        let words = (shared_words(event_type, table), shared_words(&entities, table));
        let is_related = words != (0, 0) || singular(&name) == array;
        let has_all = found.len() == fields.len() && found.iter().any(is_own);
        (is_related && (is_named || has_all)).then_some((
            (is_named, words, found.len()),
            table,
            found,
        ))
    });
    candidates.max_by_key(|(rank, ..)| *rank).map(|(_, table, found)| (table.to_owned(), found))
}

pub struct Parent<'a> {
    pub table: &'a str,
    pub bindings: &'a [Binding],
}

impl Parent<'_> {
    /// The parent's keys that occur in every sample, renamed for use in a child table.
    fn keys(&self) -> impl Iterator<Item = Binding> {
        self.bindings.iter().filter(|binding| !binding.is_optional && binding.scalar.is_key()).map(
            |binding| {
                let mut key = binding.clone();
                if key.column.eq_ignore_ascii_case("id") {
                    key.column = format!("{}_id", singular(self.table));
                }
                key
            },
        )
    }

    /// The columns that link a new child table to its parent. Uses the key named after the parent
    /// table, or else all keys. Adds the event id, because keys may repeat across events.
    pub fn proposed_links(&self) -> Vec<Binding> {
        let table = normalize(self.table);
        let is_own = |key: &Binding| entity(&key.column).is_some_and(|name| table.contains(&name));
        let mut links: Vec<_> = self.keys().filter(is_own).collect();
        if links.is_empty() {
            links.extend(self.keys());
        }
        links.push(Binding::event_id());
        links
    }

    /// The link columns of an existing child table. Empty if it has none, or if it refers to a
    /// parent column that the event does not supply, such as an auto-increment key.
    pub fn links_in(&self, child: &str, columns: &[Column]) -> Vec<Binding> {
        let prefix = format!("{}.", self.table);
        let keys: Vec<_> = self.keys().chain([Binding::event_id()]).collect();
        let mut links = Vec::new();
        for column in columns.iter().filter(|column| column.table_name == child) {
            let referenced = column.numbered_as.as_ref().and_then(|to| to.strip_prefix(&prefix));
            let source = match referenced {
                Some(name) => self.bindings.iter().find(|binding| binding.column == name),
                None => keys.iter().find(|key| normalize(&key.column) == normalize(&column.name)),
            };
            if referenced.is_some() && source.is_none() {
                return Vec::new();
            }
            links.extend(
                source.map(|binding| Binding { column: column.name.clone(), ..binding.clone() }),
            );
        }
        links
    }
}
