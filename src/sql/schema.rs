//! Finds references to a schema, so that tests and drills stay away from real tables.

use super::lexer::{Dialect, Kind, Token, contains, is_word_part, starts_with, tokenize};

/// Whether a script of any dialect names something in a schema, as in `schema.table`.
///
/// Comments and strings do not count unless the database executes or resolves them, as it does a
/// function body or the argument of `nextval`.
pub fn names_schema(sql: &str, schema: &str) -> bool {
    let dialects = [Dialect::Postgres, Dialect::Mysql, Dialect::Sqlite];
    let readings = dialects.into_iter().filter_map(|dialect| tokenize(sql, dialect).ok());
    let plausible = readings.filter(|tokens| !contains(tokens, "`|#"));
    // Dialects disagree on whether a backslash escapes a quote, so try each dialect.
    let count = if sql.contains("\\'") { dialects.len() } else { 1 };
    let found = plausible.take(count).map(|tokens| is_in_tokens(tokens, schema));
    found.max().unwrap_or_else(|| is_in_text(sql, schema))
}

pub fn is_in_tokens(mut tokens: Vec<Token>, schema: &str) -> bool {
    let is_executable =
        |token: &&Token| ["/*!", "/*M!"].iter().any(|it| token.text.starts_with(it));
    if tokens.iter().filter(is_executable).any(|comment| is_in_text(&comment.text, schema)) {
        return true;
    }
    tokens.retain(|token| token.kind != Kind::Trivia);
    tokens.iter().enumerate().any(|(at, token)| {
        let follows = |count, pattern| starts_with(&tokens[at.saturating_sub(count)..at], pattern);
        if token.kind == Kind::String {
            let is_code = follows(1, "AS|DO|plpgsql")
                || follows(2, "nextval|setval|currval (")
                || starts_with(&tokens[at + 1..], ":: regclass");
            return is_code && is_in_text(&token.text, schema);
        }
        starts_with(&tokens[at + 1..], ".")
            && !follows(1, ".")
            && token.name().is_some_and(|name| name.to_lowercase() == schema.to_lowercase())
    })
}

fn is_in_text(text: &str, schema: &str) -> bool {
    let text = text.to_lowercase().replace(['"', '`'], "");
    let prefix = format!("{}.", schema.to_lowercase());
    text.match_indices(&prefix)
        .any(|(at, _)| !text[..at].ends_with(|c| is_word_part(c) || c == '.'))
}
