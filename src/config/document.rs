//! Deserializes a TOML document table by table, so that all errors are reported in one pass.

use std::collections::BTreeMap;
use std::path::Path;

use serde::de::DeserializeOwned;
use toml::Spanned;
use toml::de::{DeTable, DeValue, ValueDeserializer};

use super::error::{ConfigError, Places, Problem};

pub struct Document<'t> {
    pub places: Places,
    pub problems: Vec<Problem>,
    text: &'t str,
    values: BTreeMap<String, Spanned<DeValue<'t>>>,
    /// The top-level keys requested so far.
    pub known: Vec<&'static str>,
}

impl<'t> Document<'t> {
    pub fn parse(file: &Path, text: &'t str) -> Result<Self, ConfigError> {
        let newlines: Vec<usize> = text.match_indices('\n').map(|(at, _)| at).collect();
        let line = |at: usize| 1 + newlines.partition_point(|newline| *newline < at);
        let root = DeTable::parse(text).map_err(|error| {
            // Displaying the error would quote the line, which may contain a secret.
            let line = error.span().map_or(1, |span| line(span.start));
            let is_table =
                text.lines().nth(line - 1).is_some_and(|line| line.trim().starts_with('['));
            let hint = if error.message().contains("duplicate key") && is_table {
                "; use double brackets for a repeated table, as in [[applier]]"
            } else {
                ""
            };
            ConfigError::of_file(
                file,
                format!("line {line}: invalid TOML: {}{hint}", error.message()),
            )
        })?;
        let mut places = Places::new(file);
        let mut values = BTreeMap::new();
        for (key, mut value) in root.into_inner() {
            let key = key.into_inner().into_owned();
            walk(&key, &mut value, &mut |key, value| {
                places.lines.insert(key.to_owned(), line(value.span().start));
                // No key takes a TOML date; in an emitted body, a date is sent as a string.
                if let DeValue::Datetime(date) = value.get_ref() {
                    *value.get_mut() = DeValue::String(date.to_string().into());
                }
            });
            values.insert(key, value);
        }
        Ok(Self { places, problems: Vec::new(), text, values, known: Vec::new() })
    }

    /// Calls `edit` with the TOML tree and the file's text. Errors in an added key use the line of
    /// its value's span, or the table's line if that span is empty.
    pub fn rewrite<T>(&mut self, edit: impl FnOnce(&mut DeTable<'t>, &str) -> T) -> T {
        let values = std::mem::take(&mut self.values).into_iter();
        let mut root: DeTable<'t> =
            values.map(|(key, value)| (Spanned::new(0..0, key.into()), value)).collect();
        let result = edit(&mut root, self.text);
        for (key, mut value) in root {
            let key = key.into_inner().into_owned();
            walk(&key, &mut value, &mut |key, value| {
                if !value.span().is_empty() {
                    let line = || 1 + self.text[..value.span().start].matches('\n').count();
                    self.places.lines.entry(key.to_owned()).or_insert_with(line);
                }
            });
            self.values.insert(key, value);
        }
        result
    }

    pub fn edit_strings(&mut self, skipped: &str, change: &mut dyn FnMut(&str, &mut String)) {
        for (key, value) in self.values.iter_mut().filter(|(key, _)| *key != skipped) {
            walk(key, value, &mut |key, value| {
                if let DeValue::String(text) = value.get_mut() {
                    change(key, text.to_mut());
                }
            });
        }
    }

    /// Returns `None` if the key is missing or invalid. An invalid value is recorded as a problem.
    pub fn take<T: DeserializeOwned>(&mut self, key: &'static str) -> Option<T> {
        self.known.push(key);
        let value = self.values.remove(key)?;
        self.read(key, value)
    }

    /// Like [`Self::take`], but a missing key is a problem too.
    pub fn require<T: DeserializeOwned>(&mut self, key: &'static str, remedy: &str) -> Option<T> {
        if !self.values.contains_key(key) {
            self.problems.push(Problem::new(key, format!("the key is required; {remedy}")));
        }
        self.take(key)
    }

    /// The valid entries of an array of tables, each with its index.
    pub fn list<T: DeserializeOwned>(&mut self, key: &'static str) -> Vec<(usize, T)> {
        self.known.push(key);
        let Some(value) = self.values.remove(key) else { return Vec::new() };
        let DeValue::Array(entries) = value.into_inner() else {
            let reason = format!("expected an array of tables; write [[{key}]]");
            self.problems.push(Problem::new(key, reason));
            return Vec::new();
        };
        let entries = entries.into_iter().enumerate();
        entries
            .filter_map(|(index, entry)| {
                Some((index, self.read(&format!("{key}[{index}]"), entry)?))
            })
            .collect()
    }

    pub fn finish(&mut self) {
        for key in self.values.keys() {
            let reason = format!("unknown key, expected one of {}", self.known.join(", "));
            self.problems.push(Problem::new(key.as_str(), reason));
        }
    }

    fn read<T: DeserializeOwned>(&mut self, key: &str, value: Spanned<DeValue<'t>>) -> Option<T> {
        let error = match serde_path_to_error::deserialize(ValueDeserializer::from(value)) {
            Ok(read) => return Some(read),
            Err(error) => error,
        };
        let key = match error.path().to_string() {
            path if path == "." => key.to_owned(),
            path => format!("{key}.{path}"),
        };
        let mut reason = error.into_inner().message().trim_end().to_owned();
        // Remove the value from serde's message: a misplaced secret can appear at any key.
        if let (Some(from), Some(to)) = (reason.find(['`', '"']), reason.rfind(", expected "))
            && reason.starts_with("invalid type: ")
            && from < to
        {
            reason.replace_range(from - 1..to, "");
        }
        self.problems.push(Problem { key, reason });
        None
    }
}

pub fn walk<'t>(
    key: &str,
    value: &mut Spanned<DeValue<'t>>,
    visit: &mut dyn FnMut(&str, &mut Spanned<DeValue<'t>>),
) {
    visit(key, value);
    match value.get_mut() {
        DeValue::Array(entries) => {
            for (index, entry) in entries.iter_mut().enumerate() {
                walk(&format!("{key}[{index}]"), entry, visit);
            }
        }
        DeValue::Table(table) => {
            for (name, value) in table {
                walk(&format!("{key}.{}", name.get_ref()), value, visit);
            }
        }
        _ => {}
    }
}
