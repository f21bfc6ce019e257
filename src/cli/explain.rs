//! `hapax explain`: looks up a code in the embedded documentation.

use super::failure::{Failure, Result};
use super::output::print_columns;

/// English and Chinese pages whose tables have codes in the first column.
const PAGES: [[&str; 2]; 2] = [
    [
        include_str!("../../docs/held-messages.md"),
        include_str!("../../docs/held-messages.zh-CN.md"),
    ],
    [include_str!("../../docs/codes.md"), include_str!("../../docs/codes.zh-CN.md")],
];

pub fn explain(code: Option<&str>) -> Result {
    let is_chinese = is_chinese(|name| std::env::var(name).ok());
    let rows = rows(is_chinese);
    let Some(code) = code else {
        let brief = |row: &Row| [row.codes.join(", "), row.cells[0].1.clone()];
        print_columns(rows.iter().map(brief));
        return Ok(());
    };
    let found = rows
        .iter()
        .find(|row| row.codes.iter().any(|known| known.eq_ignore_ascii_case(code.trim())));
    let Some(row) = found else {
        let text = format!("unknown code {code:?}; `hapax explain` lists all codes");
        return Err(Failure::usage(text));
    };
    for (heading, text) in &row.cells {
        println!("{heading}{}{text}", if is_chinese { "：" } else { ": " });
    }
    Ok(())
}

/// Reads the locale variables in POSIX order of precedence.
fn is_chinese(variable: impl Fn(&str) -> Option<String>) -> bool {
    let mut languages = ["LC_ALL", "LC_MESSAGES", "LANG"].into_iter().filter_map(variable);
    languages
        .find(|language| !language.is_empty())
        .is_some_and(|language| language.starts_with("zh"))
}

/// A Markdown table row. `cells` pairs each column heading with the cell's text.
struct Row {
    codes: Vec<String>,
    cells: Vec<(String, String)>,
}

fn rows(is_chinese: bool) -> Vec<Row> {
    PAGES.iter().flat_map(|page| parse_rows(page[usize::from(is_chinese)])).collect()
}

fn parse_rows(page: &str) -> Vec<Row> {
    let cells = |line: &str| -> Option<Vec<String>> {
        let row = line.strip_prefix("| ")?.strip_suffix(" |")?;
        Some(row.split(" | ").map(|cell| cell.trim().to_owned()).collect())
    };
    let mut headings = Vec::new();
    let mut rows = Vec::new();
    for (line, next) in page.lines().zip(page.lines().skip(1).chain([""])) {
        let Some(mut row) = cells(line) else { continue };
        if next.trim_start_matches(['|', ' ', ':']).starts_with("---") {
            headings = row;
        } else if row[0].starts_with('`') {
            let codes = row.remove(0).replace('`', "").split(", ").map(str::to_owned).collect();
            let cells = headings
                .iter()
                .skip(1)
                .cloned()
                .zip(row.iter().map(|cell| strip_links(cell)))
                .collect();
            rows.push(Row { codes, cells });
        }
    }
    rows
}

fn strip_links(text: &str) -> String {
    let mut pieces = text.split("](");
    let first = pieces.next().unwrap_or_default().to_owned();
    let text = pieces
        .fold(first, |text, piece| text + piece.split_once(')').map_or(piece, |(_, rest)| rest));
    text.replace('[', "")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::failure::{
        EXIT_BROKEN_PIPE, EXIT_FAILURE, EXIT_NOT_APPLIED, EXIT_RESTART_LIMIT, EXIT_USAGE,
    };
    use crate::cmq::known_codes;
    use crate::outcome::HoldReason;

    #[test]
    fn each_code_is_explained_in_both_languages() {
        let reasons = HoldReason::ALL.into_iter().map(|reason| reason.as_str().to_owned());
        let exit_codes = [0, EXIT_FAILURE, EXIT_USAGE, EXIT_RESTART_LIMIT, EXIT_NOT_APPLIED]
            .map(|code| code.to_string());
        let codes = reasons.chain(exit_codes).chain([EXIT_BROKEN_PIPE.to_string(), "4000".into()]);
        let mut codes: Vec<String> =
            codes.chain(known_codes().map(|code| code.to_string())).collect();
        codes.sort();
        for is_chinese in [false, true] {
            let mut explained: Vec<String> =
                rows(is_chinese).into_iter().flat_map(|row| row.codes).collect();
            explained.sort();
            assert_eq!(explained, codes, "Chinese: {is_chinese}");
            assert!(rows(is_chinese).iter().all(|row| row.cells.len() == 2));
        }
    }

    #[test]
    fn links_are_stripped() {
        assert_eq!(
            strip_links("older than the [horizon](retention.md): it [may](x)"),
            "older than the horizon: it may"
        );
    }

    #[test]
    fn locale_variables_follow_posix_precedence() {
        for (variables, expected) in [
            (&[("LANG", "zh_CN.UTF-8")][..], true),
            (&[("LC_ALL", ""), ("LANG", "zh_CN.UTF-8")], true),
            (&[("LC_ALL", "C.UTF-8"), ("LANG", "zh_CN.UTF-8")], false),
            (&[], false),
        ] {
            let value = |name: &str| {
                variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).into())
            };
            assert_eq!(is_chinese(value), expected, "{variables:?}");
        }
    }
}
