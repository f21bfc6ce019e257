//! Edits one TOML table, and reports warnings and errors under its path.

use std::ops::{Range, RangeInclusive};

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::config::error::Problem;

pub type Value<'t> = Spanned<DeValue<'t>>;

/// The span of a value that is not in the file.
pub const NO_SPAN: Range<usize> = 0..0;

#[derive(Default)]
pub struct Report {
    pub warnings: Vec<Problem>,
    pub errors: Vec<Problem>,
}

pub struct Section<'a, 't> {
    /// Empty, or the table's path and a dot.
    prefix: String,
    table: &'a mut DeTable<'t>,
    report: &'a mut Report,
}

impl<'a, 't> Section<'a, 't> {
    pub fn root(table: &'a mut DeTable<'t>, report: &'a mut Report) -> Self {
        Self { prefix: String::new(), table, report }
    }

    /// Visits the table at `key`. A value of another type is left for the parser to report.
    pub fn table(&mut self, key: &str, visit: impl FnOnce(&mut Section<'_, 't>)) {
        if let Some(DeValue::Table(table)) = self.table.get_mut(key).map(Spanned::get_mut) {
            let prefix = format!("{}{key}.", self.prefix);
            visit(&mut Section { prefix, table, report: self.report });
        }
    }

    pub fn table_or_new(&mut self, key: &str, visit: impl FnOnce(&mut Section<'_, 't>)) {
        if self.get(key).is_none() {
            self.set(key, table([]));
        }
        self.table(key, visit);
    }

    pub fn tables(&mut self, key: &str, mut visit: impl FnMut(&mut Section<'_, 't>)) {
        let Some(DeValue::Array(entries)) = self.table.get_mut(key).map(Spanned::get_mut) else {
            return;
        };
        for (index, entry) in entries.iter_mut().enumerate() {
            if let DeValue::Table(table) = entry.get_mut() {
                let prefix = format!("{}{key}[{index}].", self.prefix);
                visit(&mut Section { prefix, table, report: self.report });
            }
        }
    }

    pub fn keys(&self) -> Vec<String> {
        self.table.keys().map(|key| key.get_ref().to_string()).collect()
    }

    pub fn get(&self, key: &str) -> Option<&Value<'t>> {
        self.table.get(key)
    }

    pub fn text(&self, key: &str) -> Option<String> {
        self.get(key)?.get_ref().as_str().map(str::to_owned)
    }

    pub fn set(&mut self, key: &str, value: Value<'t>) {
        self.table.insert(Spanned::new(NO_SPAN, key.to_owned().into()), value);
    }

    /// Sets the key `new` in place of `old`. Reports an error if the file has both.
    pub fn replace(&mut self, old: &str, new: &str, value: Value<'t>) {
        if self.get(new).is_some() {
            self.error(old, format!("{new} is also set; keep only {new}"));
        } else {
            self.set(new, value);
        }
    }

    pub fn take(&mut self, key: &str) -> Option<Value<'t>> {
        self.table.remove(key)
    }

    pub fn take_number(&mut self, key: &str, range: RangeInclusive<u64>) -> Option<u64> {
        let value = self.take(key)?;
        let number = value.get_ref().as_integer();
        let number = number.and_then(|it| u64::from_str_radix(it.as_str(), it.radix()).ok());
        let number = number.filter(|number| range.contains(number));
        if number.is_none() {
            let (low, high) = range.into_inner();
            self.error(key, format!("expected an integer from {low} to {high}"));
        }
        number
    }

    pub fn take_flag(&mut self, key: &str) -> Option<bool> {
        let flag = self.take(key)?.get_ref().as_bool();
        if flag.is_none() {
            self.error(key, "expected true or false");
        }
        flag
    }

    pub fn remove_if_empty(&mut self, key: &str) {
        let table = self.get(key).and_then(|value| value.get_ref().as_table());
        if table.is_some_and(DeTable::is_empty) {
            self.take(key);
        }
    }

    /// Drops keys that no longer have an effect, each with the reason.
    pub fn obsolete(&mut self, keys: &[(&str, &str)]) {
        for (key, reason) in keys {
            if self.take(key).is_some() {
                self.warn(key, format!("obsolete and ignored: {reason}; remove it"));
            }
        }
    }

    pub fn has_warnings(&self) -> bool {
        !self.report.warnings.is_empty()
    }

    pub fn warn(&mut self, key: &str, reason: impl Into<String>) {
        self.report.warnings.push(Problem::new(format!("{}{key}", self.prefix), reason));
    }

    pub fn error(&mut self, key: &str, reason: impl Into<String>) {
        self.report.errors.push(Problem::new(format!("{}{key}", self.prefix), reason));
    }
}

pub fn string<'t>(span: Range<usize>, text: impl Into<String>) -> Value<'t> {
    Spanned::new(span, DeValue::String(text.into().into()))
}

pub fn table<'t>(entries: impl IntoIterator<Item = (&'static str, Value<'t>)>) -> Value<'t> {
    let entry = |(key, value): (&'static str, _)| (Spanned::new(NO_SPAN, key.into()), value);
    Spanned::new(NO_SPAN, DeValue::Table(entries.into_iter().map(entry).collect()))
}

pub fn array<'t>(entries: impl IntoIterator<Item = Value<'t>>) -> Value<'t> {
    Spanned::new(NO_SPAN, DeValue::Array(entries.into_iter().collect()))
}
