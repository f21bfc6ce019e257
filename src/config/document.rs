//! A TOML document whose parts are read one by one, so that what is wrong with each of them is said at once, and
//! with its line.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use toml::Spanned;
use toml::de::{DeTable, DeValue, ValueDeserializer};

/// One thing that is wrong.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// The key, for example `queue[0].endpoint`; empty for the file as a whole.
    pub key: String,
    /// What is wrong with it and what to do.
    pub reason: String,
}

impl Problem {
    /// Something that is wrong with a key.
    pub fn new(key: impl Into<String>, reason: impl Into<String>) -> Self {
        Self { key: key.into(), reason: reason.into() }
    }
}

/// Where each key stands.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Places {
    file: PathBuf,
    lines: BTreeMap<String, usize>,
    /// Kept here because a new field in `Config` would break struct literals in user code.
    pub(crate) legacy: LegacyOptions,
}

/// Options that only deprecated keys can set.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LegacyOptions {
    /// `database.migrate_at_start = false`
    pub skips_migrations: bool,
    /// The queues with `body_encoding = "base64"`.
    pub base64_queues: Vec<String>,
}

impl Places {
    /// What is wrong, after where it stands: `hapax.toml:7: queue[0].endpoint: …`. A key that is missing stands
    /// where the table begins that it belongs to.
    pub fn tell(&self, Problem { key, reason }: &Problem) -> String {
        let mut known = key.as_str();
        while !known.is_empty() && !self.lines.contains_key(known) {
            known = &known[..known.rfind(['.', '[']).unwrap_or(0)];
        }
        let line = self.lines.get(known).map(|line| format!("{line}:")).unwrap_or_default();
        let file = match self.file.display().to_string() {
            file if file.is_empty() => String::new(),
            file => format!("{file}:{line} "),
        };
        match key.as_str() {
            "" => format!("{file}{reason}"),
            key => format!("{file}{key}: {reason}"),
        }
    }
}

/// The configuration cannot be used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigError {
    places: Places,
    problems: Vec<Problem>,
}

impl ConfigError {
    /// All that is wrong, as far as it could be told.
    pub fn new(places: Places, problems: Vec<Problem>) -> Self {
        Self { places, problems }
    }

    /// The file as a whole cannot be used.
    pub fn of_file(file: &Path, reason: String) -> Self {
        let places = Places { file: file.to_owned(), ..Places::default() };
        Self { places, problems: vec![Problem::new("", reason)] }
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lines = self.problems.iter().map(|problem| self.places.tell(problem));
        f.write_str(&lines.collect::<Vec<_>>().join("\n"))
    }
}

impl std::error::Error for ConfigError {}

/// A document that is being read.
pub struct Document<'t> {
    pub places: Places,
    pub problems: Vec<Problem>,
    text: &'t str,
    values: BTreeMap<String, Spanned<DeValue<'t>>>,
    /// Keys that were asked for.
    known: Vec<&'static str>,
}

impl<'t> Document<'t> {
    /// Reads TOML.
    ///
    /// # Errors
    /// It is none.
    pub fn parse(file: &Path, text: &'t str) -> Result<Self, ConfigError> {
        let line = |at: usize| 1 + text[..at].matches('\n').count();
        let root = DeTable::parse(text).map_err(|error| {
            // The error's own text would show the line, which may hold a secret.
            let line = error.span().map_or(1, |span| line(span.start));
            let is_table = text.lines().nth(line - 1).is_some_and(|line| line.trim().starts_with('['));
            let hint = match error.message().contains("duplicate key") && is_table {
                true => "; a table of which there can be several is written in two brackets: [[applier]]",
                false => "",
            };
            ConfigError::of_file(file, format!("line {line}: not TOML: {}{hint}", error.message()))
        })?;
        let mut places = Places { file: file.to_owned(), ..Places::default() };
        let mut values = BTreeMap::new();
        for (key, mut value) in root.into_inner() {
            let key = key.into_inner().into_owned();
            each(&key, &mut value, &mut |key, value| {
                places.lines.insert(key.to_owned(), line(value.span().start));
                // No key wants a date, and in what is sent it stands for its text.
                if let DeValue::Datetime(date) = value.get_ref() {
                    *value.get_mut() = DeValue::String(date.to_string().into());
                }
            });
            values.insert(key, value);
        }
        Ok(Self { places, problems: Vec::new(), text, values, known: Vec::new() })
    }

    /// Lets `edit` change the tree; it also gets the file's text. A new key is reported at the line
    /// of its value's span, or at its table if the span is empty.
    pub fn rewrite<T>(&mut self, edit: impl FnOnce(&mut DeTable<'t>, &str) -> T) -> T {
        let values = std::mem::take(&mut self.values).into_iter();
        let mut root: DeTable<'t> =
            values.map(|(key, value)| (Spanned::new(0..0, key.into()), value)).collect();
        let result = edit(&mut root, self.text);
        for (key, mut value) in root {
            let key = key.into_inner().into_owned();
            each(&key, &mut value, &mut |key, value| {
                if !value.span().is_empty() {
                    let line = || 1 + self.text[..value.span().start].matches('\n').count();
                    self.places.lines.entry(key.to_owned()).or_insert_with(line);
                }
            });
            self.values.insert(key, value);
        }
        result
    }

    /// Calls `change` with each text and its key, but for those below `spared`.
    pub fn texts(&mut self, spared: &str, change: &mut dyn FnMut(&str, &mut String)) {
        for (key, value) in self.values.iter_mut().filter(|(key, _)| *key != spared) {
            each(key, value, &mut |key, value| {
                if let DeValue::String(text) = value.get_mut() {
                    change(key, text.to_mut());
                }
            });
        }
    }

    /// What stands at a key; nothing where there is nothing, or something wrong.
    pub fn take<T: DeserializeOwned>(&mut self, key: &'static str) -> Option<T> {
        self.known.push(key);
        let value = self.values.remove(key)?;
        self.read(key, value)
    }

    /// As [`Self::take`]; it is a mistake if there is nothing.
    pub fn require<T: DeserializeOwned>(&mut self, key: &'static str, remedy: &str) -> Option<T> {
        if !self.values.contains_key(key) {
            self.problems.push(Problem::new(key, format!("it is missing; {remedy}")));
        }
        self.take(key)
    }

    /// The tables of a list, such as `[[queue]]`, by their number; without those that are wrong.
    pub fn list<T: DeserializeOwned>(&mut self, key: &'static str) -> Vec<(usize, T)> {
        self.known.push(key);
        let Some(value) = self.values.remove(key) else { return Vec::new() };
        let DeValue::Array(entries) = value.into_inner() else {
            let reason = format!("write [[{key}]], in two brackets: there can be several");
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

    /// What nobody asked for is a mistake.
    pub fn finish(&mut self) {
        for key in self.values.keys() {
            let reason = format!("there is no such key; there are {}", self.known.join(", "));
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
        // The value may be a secret at any key: one of a list can stand where the list should be.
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

/// Calls `visit` with a value and all that is in it.
pub fn each<'t>(
    key: &str,
    value: &mut Spanned<DeValue<'t>>,
    visit: &mut dyn FnMut(&str, &mut Spanned<DeValue<'t>>),
) {
    visit(key, value);
    match value.get_mut() {
        DeValue::Array(entries) => {
            for (index, entry) in entries.iter_mut().enumerate() {
                each(&format!("{key}[{index}]"), entry, visit);
            }
        }
        DeValue::Table(table) => {
            for (name, value) in table {
                each(&format!("{key}.{}", name.get_ref()), value, visit);
            }
        }
        _ => {}
    }
}
