//! Terminal output: escaping, tables, plurals and shell quoting.
//!
//! The print macros here shadow the standard ones in all commands and escape control characters.
//! Newlines and tabs pass, so use `printable` for a value that must stay on one line.

use std::path::Path;

use comfy_table::{Table, presets};

pub use crate::support::escape::{line as printable, lines as printable_lines};

pub fn escaped(arguments: std::fmt::Arguments<'_>) -> String {
    printable_lines(&arguments.to_string())
}

macro_rules! print {
    ($($arg:tt)+) => { std::print!("{}", $crate::cli::output::escaped(format_args!($($arg)+))) };
}

macro_rules! println {
    () => { std::println!() };
    ($($arg:tt)+) => { std::println!("{}", $crate::cli::output::escaped(format_args!($($arg)+))) };
}

macro_rules! eprintln {
    () => { std::eprintln!() };
    ($($arg:tt)+) => { std::eprintln!("{}", $crate::cli::output::escaped(format_args!($($arg)+))) };
}

pub fn print_table<const N: usize>(headings: [&str; N], rows: impl Iterator<Item = [String; N]>) {
    print_columns(std::iter::once(headings.map(str::to_owned)).chain(rows));
}

/// Prints aligned, borderless columns. Each cell is escaped and stays on one line.
pub fn print_columns<const N: usize>(rows: impl Iterator<Item = [String; N]>) {
    println!("{}", format_columns(rows));
}

fn format_columns<const N: usize>(rows: impl Iterator<Item = [String; N]>) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).add_rows(rows.map(|row| row.map(|cell| printable(&cell))));
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table.trim_fmt()
}

pub fn plural(count: impl ToString, noun: &str) -> String {
    let count = count.to_string();
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}

/// The ` --config FILE` to include in a suggested command. Empty for the default file.
pub fn config_flag(file: &Path) -> String {
    match file.to_str() {
        Some("hapax.toml") => String::new(),
        _ => format!(" --config {}", shell_quote(&file.display().to_string())),
    }
}

pub fn shell_quote(word: &str) -> String {
    let is_safe = |c: char| c.is_ascii_alphanumeric() || "-_./:@+,".contains(c);
    if !word.is_empty() && word.chars().all(is_safe) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn format(rows: &[[&str; 2]]) -> String {
        format_columns(rows.iter().map(|row| row.map(str::to_owned)))
    }

    #[test]
    fn chinese_text_aligns_by_display_width() {
        let table = format(&[["TYPE", "ID"], ["订单支付", "1"], ["paid", "2"]]);
        assert_eq!(table, "TYPE      ID\n订单支付  1\npaid      2");
    }

    #[test]
    fn cells_are_escaped_before_alignment() {
        assert_eq!(format(&[["\n\x1b", "1"], ["a", "2"]]), "\\n\\u001b  1\na         2");
    }
}
