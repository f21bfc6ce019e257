//! Replaces `${NAME}` with an environment variable and `${file:PATH}` with a file's content.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::PathBuf;

use super::document::Document;
use super::error::Problem;

#[derive(Default)]
pub struct Interpolated {
    /// References that could not be resolved.
    pub unset: Vec<Problem>,
    pub notes: Vec<Problem>,
    pub files: Vec<(PathBuf, u64)>,
}

/// A non-cryptographic hash for detecting that a file has changed.
pub fn hash_of(text: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    hasher.finish()
}

/// Skips `[[applier]]`, so that SQL is never altered.
pub fn interpolate(
    document: &mut Document<'_>,
    variable: &impl Fn(&str) -> Option<String>,
) -> Interpolated {
    let Interpolated { mut unset, mut notes, mut files } = Interpolated::default();
    document.edit_strings("applier", &mut |key, text| {
        while let Some((before, rest)) = text.split_once("${") {
            let Some((name, after)) = rest.split_once('}') else {
                unset.push(Problem::new(key, "${ has no closing }"));
                break;
            };
            let found = match name.strip_prefix("file:") {
                Some(path) => crate::support::file::read_text(path)
                    .inspect(|text| files.push((path.into(), hash_of(text.as_bytes()))))
                    .map_err(|error| format!("the file {path} cannot be read: {error}")),
                None => variable(name).ok_or_else(|| {
                    format!("the environment variable {name} is not set or is not UTF-8")
                }),
            };
            let value = found.unwrap_or_else(|reason| {
                unset.push(Problem::new(key, reason));
                String::new()
            });
            let trimmed = value.trim();
            if trimmed.len() < value.trim_end_matches('\n').len() {
                let reason = format!("whitespace around the value of {name} was trimmed");
                notes.push(Problem::new(key, reason));
            }
            // Mask `${` in the value so that it is not expanded again.
            *text = format!("{before}{}{after}", trimmed.replace("${", "$\0{"));
        }
        *text = text.replace("$\0{", "${");
    });
    Interpolated { unset, notes, files }
}
