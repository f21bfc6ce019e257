//! Translates the configuration format of release 32fdf49 into the current one.
//!
//! This works on the TOML tree before it is deserialized, so the other modules know one format.
//! A translated value keeps the span of its original, so errors name the line that the user wrote.

mod applier;
mod environment;
mod keys;
mod section;
mod settings;
mod sql;

use toml::de::{DeTable, DeValue};

use super::document::Document;
use super::error::Problem;
use section::{Report, Section};

pub use environment::Override;
pub use settings::Settings;

/// Rewrites `document`. Returns the warnings, and the settings that have no current key.
pub fn translate<'t>(
    document: &mut Document<'t>,
    overrides: &'t [Override],
    variable: &impl Fn(&str) -> Option<String>,
) -> (Vec<Problem>, Settings) {
    let mut report = Report::default();
    let settings = document.rewrite(|root, text| {
        let overrides: Vec<_> = overrides.iter().filter(|one| !one.is_used_in(text)).collect();
        let ignores_overrides = !overrides.is_empty() && is_current_format(root, text);
        if !ignores_overrides {
            overrides.iter().for_each(|one| one.apply(root, &mut report));
        }
        let mut root = Section::root(root, &mut report);
        let settings = keys::translate(&mut root);
        if root.has_warnings() {
            root.table("credentials", |table| environment::prefer_credentials(table, variable));
            root.remove_if_empty("credentials");
        }
        if ignores_overrides {
            report.warnings.extend(overrides.iter().map(|one| one.ignored()));
        }
        settings
    });
    document.problems.extend(report.errors);
    (report.warnings, settings)
}

/// Whether the file uses the current format, which ignores `HAPAX_*` overrides.
fn is_current_format(root: &DeTable<'_>, text: &str) -> bool {
    let mut report = Report::default();
    keys::translate(&mut Section::root(&mut root.clone(), &mut report));
    let appliers = root.get("applier").map(toml::Spanned::get_ref).and_then(DeValue::as_array);
    let has_sql = appliers.into_iter().flatten().any(|one| one.get_ref().get("sql").is_some());
    let is_code = |line: &&str| !line.trim_start().starts_with('#');
    let has_variables = text.lines().filter(is_code).any(|line| line.contains("${"));
    report.warnings.is_empty() && (has_sql || has_variables)
}
