//! Lists distinct values of an indexed column without reading every row.

use diesel::result::QueryResult;

/// The first five distinct names that are not in `known`. `next` returns the smallest name after
/// its argument. This skips through an index, because each name can have millions of rows.
pub(super) fn unknown_names(
    known: &[String],
    mut next: impl FnMut(&str) -> QueryResult<Option<String>>,
) -> QueryResult<Vec<String>> {
    let (mut found, mut last) = (Vec::new(), String::new());
    while let Some(name) = next(&last)?.filter(|_| found.len() < 5) {
        if !known.contains(&name) {
            found.push(name.clone());
        }
        last = name;
    }
    Ok(found)
}
