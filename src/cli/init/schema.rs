//! Matches values to the columns of existing tables, and proposes new tables.

use std::collections::{BTreeMap, HashSet};

use super::fields::normalize;
use super::values::{Scalar, ValueType};
use crate::store::{BackendInfo, Column};

/// Leaves room for a suffix within PostgreSQL's limit of 63 bytes.
const MAX_NAME_BYTES: usize = 58;
const INTERNAL_PREFIXES: [&str; 5] = ["hapax_", "held_", "outbox_", "processed_event", "__diesel"];

#[derive(Clone, Default)]
pub struct Binding {
    pub scalar: Scalar,
    pub parameter: String,
    /// Set if the field's path cannot be derived from the parameter name.
    pub pointer: Option<String>,
    pub is_optional: bool,
    pub column: String,
}

impl Binding {
    pub fn event_id() -> Self {
        Self::built_in("event_id", ValueType::Text)
    }

    pub fn item_index() -> Self {
        Self::built_in("item_index", ValueType::Integer)
    }

    fn built_in(name: &str, value_type: ValueType) -> Self {
        let scalar = Scalar { value_type: Some(value_type), ..Scalar::default() };
        Self { scalar, parameter: name.into(), column: name.into(), ..Self::default() }
    }
}

/// Derives an unused SQL name from `wanted`, and adds it to `taken` in lowercase.
pub fn unused_name(wanted: &str, taken: &mut HashSet<String>) -> String {
    let mut base: String =
        wanted.chars().map(|c| if c.is_alphanumeric() { c } else { '_' }).collect();
    while base.len() > MAX_NAME_BYTES {
        base.pop();
    }
    let (mut name, mut number) = (base.clone(), 1);
    while name.is_empty() || !taken.insert(name.to_lowercase()) {
        number += 1;
        name = format!("{base}_{number}");
    }
    name
}

pub fn quoted(name: &str, kind: &BackendInfo) -> String {
    let quote = if kind.feature == "mysql" { "`" } else { "\"" };
    format!("{quote}{}{quote}", name.replace(quote, &quote.repeat(2)))
}

pub fn create_table(name: &str, bindings: &[Binding], kind: &BackendInfo) -> String {
    let (time, binary, options) = match kind.feature {
        // MySQL 5.7 defaults to latin1.
        "mysql" => ("DATETIME(6)", "MEDIUMBLOB", " DEFAULT CHARSET = utf8mb4"),
        "postgres" => ("TIMESTAMPTZ", "BYTEA", ""),
        _ => ("DATETIME", "BLOB", ""),
    };
    let define = |binding: &Binding| {
        let sql_type = match binding.scalar.value_type {
            Some(ValueType::Boolean) => "BOOLEAN",
            Some(ValueType::Integer) => "BIGINT",
            // SQLite stores a DECIMAL as a double.
            Some(ValueType::Decimal { .. })
                if kind.feature == "sqlite" && binding.scalar.exceeds_double =>
            {
                "TEXT"
            }
            Some(ValueType::Decimal { scale }) => &format!("DECIMAL(38, {scale})"),
            Some(ValueType::Time) => time,
            Some(ValueType::Binary) => binary,
            Some(ValueType::Text) | None => "TEXT",
        };
        format!("{} {sql_type}", quoted(&binding.column, kind))
    };
    let columns: Vec<_> = bindings.iter().map(define).collect();
    format!("CREATE TABLE {name} ({}){options};", columns.join(", "))
}

pub fn bindings_by_table<'a>(
    columns: &'a [Column],
    bindings: &[Binding],
) -> BTreeMap<&'a str, Vec<Binding>> {
    let mut tables: BTreeMap<&str, Vec<Binding>> = BTreeMap::new();
    for Column { table_name, name, .. } in columns {
        let exact = bindings.iter().find(|binding| binding.column.eq_ignore_ascii_case(name));
        let similar =
            || bindings.iter().find(|binding| normalize(&binding.column) == normalize(name));
        if let Some(binding) = exact.or_else(similar)
            && !INTERNAL_PREFIXES.iter().any(|start| table_name.starts_with(start))
        {
            let binding = Binding { column: name.clone(), ..binding.clone() };
            tables.entry(table_name).or_default().push(binding);
        }
    }
    tables
}

pub fn shared_words(text: &str, table: &str) -> usize {
    let words = text.split(|c: char| !c.is_alphanumeric()).filter(|word| word.len() > 2);
    words.filter(|word| table.to_lowercase().contains(&word.to_lowercase())).count()
}

/// Prefers a table named like the event type with several matching columns. Falls back to a table
/// with a column for every field.
pub fn matching_table(
    columns: &[Column],
    bindings: &[Binding],
    event_type: &str,
    excluded: &[&str],
) -> Option<(String, Vec<Binding>)> {
    let (name, found) = bindings_by_table(columns, bindings)
        .into_iter()
        .filter(|(table, _)| !excluded.contains(table))
        .filter(|(table, found)| {
            found.len() == bindings.len()
                || (found.len() > 1 && shared_words(event_type, table) > 0)
        })
        .max_by_key(|(table, found)| (shared_words(event_type, table), found.len()))?;
    Some((name.to_owned(), found))
}
