//! Environment variables that take precedence over an old configuration file.

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::section::{NO_SPAN, Report, Section, Value, array, string, table};
use crate::config::document::walk;
use crate::config::error::Problem;

const TOP_LEVEL_VALUES: &[&str] = &["consumer", "drain_timeout_seconds"];
const TABLES: &[&str] = &[
    "admin",
    "applier",
    "credentials",
    "database",
    "held",
    "log",
    "queue",
    "retention",
    "supervision",
];
/// Keys whose values are strings even if they look like a number or a boolean.
const STRING_KEYS: &[&str] =
    &["consumer", "event_type", "file", "name", "role", "secret_id", "secret_key", "token"];
/// The depth of the deepest key, `applier.0.statement.0.rows_per.0`.
const MAX_DEPTH: usize = 6;

/// A variable such as `HAPAX_QUEUE__0__ENDPOINT`, which overrides `queue[0].endpoint`.
pub struct Override {
    name: String,
    path: Vec<String>,
    text: String,
}

impl Override {
    /// The process's overrides, with list entries in the order of their indexes.
    pub fn from_environment() -> Vec<Self> {
        let mut found: Vec<_> = std::env::vars_os()
            .filter_map(|(name, text)| Self::new(name.to_str()?, text.to_str()?))
            .collect();
        found.sort_by_cached_key(|one| {
            one.path.iter().map(|part| (part.len(), part.clone())).collect::<Vec<_>>()
        });
        found
    }

    /// `None` for unrelated variables, such as the `HAPAX_PORT` that Kubernetes sets.
    fn new(name: &str, text: &str) -> Option<Self> {
        let parts = name.strip_prefix("HAPAX_")?.splitn(MAX_DEPTH, "__");
        let path: Vec<_> = parts.map(str::to_ascii_lowercase).collect();
        let first = path[0].as_str();
        let sets_table = path.len() > 1 || text.starts_with(['{', '[']);
        (TOP_LEVEL_VALUES.contains(&first) || TABLES.contains(&first) && sets_table).then(|| Self {
            name: name.to_owned(),
            path,
            text: text.to_owned(),
        })
    }

    /// Whether the file references this variable as `${NAME}`. If so, it is not an override.
    pub(super) fn is_used_in(&self, file: &str) -> bool {
        let reference = format!("${{{}}}", self.name);
        file.lines().any(|line| line.contains(&reference) && !line.trim_start().starts_with('#'))
    }

    pub(super) fn ignored(&self) -> Problem {
        self.problem("is ignored, because this file is in the current format")
    }

    pub(super) fn apply<'t>(&'t self, root: &mut DeTable<'t>, report: &mut Report) {
        let mut tree = Spanned::new(NO_SPAN, DeValue::Table(std::mem::take(root)));
        match slot(&mut tree, &self.path) {
            Some(slot) => {
                *slot = self.value();
                report.warnings.push(self.problem("is a deprecated way to set this key"));
            }
            None => report.errors.push(self.problem("does not match a key or list entry")),
        }
        if let DeValue::Table(table) = tree.into_inner() {
            *root = table;
        }
    }

    fn value(&self) -> Value<'_> {
        let is_string = self.path.last().is_some_and(|key| STRING_KEYS.contains(&key.as_str()));
        let parsed = DeValue::parse(self.text.trim()).ok();
        let parsed = parsed.filter(|value| !is_string || value.get_ref().is_str());
        let Some(mut value) = parsed else { return string(NO_SPAN, &self.text) };
        // The parser's spans refer to the variable, not to the file.
        walk("", &mut value, &mut |_, part| *part = Spanned::new(NO_SPAN, part.get_ref().clone()));
        value
    }

    fn problem(&self, what: &str) -> Problem {
        let part = |part: &String| {
            part.parse::<usize>().map_or_else(|_| format!(".{part}"), |at| format!("[{at}]"))
        };
        let (key, name) = (self.path.iter().map(part).collect::<String>(), &self.name);
        let remedy = format!("write the value in the file, or \"${{{name}}}\" for a string");
        Problem::new(&key[1..], format!("the environment variable {name} {what}; {remedy}"))
    }
}

/// The value at `path`. Creates missing keys, and the entry just past the end of a list.
fn slot<'a, 't>(value: &'a mut Value<'t>, path: &[String]) -> Option<&'a mut Value<'t>> {
    let Some((first, rest)) = path.split_first() else { return Some(value) };
    let is_list = rest.first().is_some_and(|next| next.parse::<usize>().is_ok());
    let empty = if is_list { array([]) } else { table([]) };
    let child = match value.get_mut() {
        DeValue::Table(table) => {
            table.entry(Spanned::new(NO_SPAN, first.clone().into())).or_insert(empty)
        }
        DeValue::Array(entries) => {
            let index: usize = first.parse().ok()?;
            if index == entries.len() {
                entries.push(empty);
            }
            entries.get_mut(index)?
        }
        _ => return None,
    };
    slot(child, rest)
}

/// In the old format, `TENCENTCLOUD_*` variables take precedence over `[credentials]`.
pub fn prefer_credentials(
    section: &mut Section<'_, '_>,
    variable: &impl Fn(&str) -> Option<String>,
) {
    let name = |key: &str| format!("TENCENTCLOUD_{}", key.to_ascii_uppercase());
    let value = |key: &str| variable(&name(key)).filter(|value| !value.is_empty());
    let keys: &[&str] = if value("secret_id").is_some() {
        for key in ["file", "role", "token"] {
            section.take(key);
        }
        &["secret_id", "secret_key", "token"]
    } else if section.get("secret_id").is_some() {
        &["secret_key"]
    } else {
        &[]
    };
    for key in keys {
        if let Some(value) = value(key) {
            section.set(key, string(NO_SPAN, value));
            let name = name(key);
            let reason = "takes precedence only while the file has deprecated keys";
            section.warn(key, format!("{name} {reason}; write {key} = \"${{{name}}}\""));
        }
    }
}
