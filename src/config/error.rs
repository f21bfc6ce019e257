use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

/// An error or warning about a configuration key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// The key, for example `queue[0].endpoint`; empty for the file as a whole.
    pub key: String,
    /// The cause and the remedy.
    pub reason: String,
}

impl Problem {
    pub fn new(key: impl Into<String>, reason: impl Into<String>) -> Self {
        Self { key: key.into(), reason: reason.into() }
    }
}

/// The source file and the line number of each key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Places {
    file: PathBuf,
    pub(super) lines: BTreeMap<String, usize>,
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
    pub(super) fn new(file: &Path) -> Self {
        Self { file: file.to_owned(), ..Self::default() }
    }

    /// Formats a problem as `hapax.toml:7: queue[0].endpoint: …`. A missing key is reported at the
    /// first line of its table.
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

/// The configuration is unreadable or invalid. Displays one problem per line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigError {
    places: Places,
    problems: Vec<Problem>,
}

impl ConfigError {
    /// Creates an error from `problems`; `places` supplies their line numbers.
    pub fn new(places: Places, problems: Vec<Problem>) -> Self {
        Self { places, problems }
    }

    /// Creates an error that concerns the whole file rather than one key.
    pub fn of_file(file: &Path, reason: String) -> Self {
        Self::new(Places::new(file), vec![Problem::new("", reason)])
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lines = self.problems.iter().map(|problem| self.places.tell(problem));
        f.write_str(&lines.collect::<Vec<_>>().join("\n"))
    }
}

impl std::error::Error for ConfigError {}
