//! Scans the body of a MySQL or MariaDB procedure. `sqlparser` does not cover their procedural
//! language, and tokens are enough.

use std::collections::BTreeSet;

use super::destination::Table;
use super::lexer::{Dialect, Kind, Token, contains, find, starts_with, tokenize};

/// A procedure's effects on the caller's transaction and session.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Routine {
    pub transaction_control: BTreeSet<&'static str>,
    /// The session variables, in lowercase and with the `@`.
    pub variables: BTreeSet<String>,
    pub calls: Vec<Table>,
    /// Whether the procedure runs SQL built at run time.
    pub has_dynamic_sql: bool,
}

impl Routine {
    /// Scans a body that was created under `sql_mode`. `None` if a string or comment does not end.
    pub fn scan(body: &str, sql_mode: &str) -> Option<Self> {
        let backslash = if sql_mode.contains("NO_BACKSLASH_ESCAPES") { r"\\" } else { r"\" };
        let mut tokens = tokenize(&body.replace('\\', backslash), Dialect::Mysql).ok()?;
        tokens.retain(|token| token.kind != Kind::Trivia);
        if sql_mode.contains("ANSI_QUOTES") {
            for token in tokens.iter_mut().filter(|token| token.text.starts_with('"')) {
                token.kind = Kind::Name;
            }
        }
        // The definer in CREATE DEFINER = user@host PROCEDURE is not a variable.
        let is_create = starts_with(&tokens, "CREATE");
        let start = find(&tokens, "PROCEDURE").next().filter(|_| is_create);
        let tokens = &tokens[start.unwrap_or(0)..];

        // COMMIT and ROLLBACK are not reserved, and ROLLBACK TO keeps the transaction open.
        let is_statement = |word| {
            find(tokens, word).any(|at| {
                let next = tokens[at + 1..].iter().find(|token| !token.is("WORK"));
                let is_operand = at > 0 && tokens[at - 1].is("=|,|SELECT|INTO|FROM|BY|WHERE|AND");
                !is_operand && next.is_none_or(|token| token.is(";|AND|NO|RELEASE"))
            })
        };
        let ends = ["COMMIT", "ROLLBACK"].into_iter().filter(|word| is_statement(*word));
        let implicit =
            ["START TRANSACTION", "TRUNCATE TABLE", "CREATE TABLE", "ALTER TABLE", "DROP TABLE"];
        let implicit = implicit.into_iter().filter(|words| contains(tokens, words));
        let variables = tokens.iter().filter(|token| token.kind == Kind::Variable);
        Some(Self {
            transaction_control: ends.chain(implicit).collect(),
            variables: variables.map(|token| token.text.to_lowercase()).collect(),
            calls: calls(tokens).collect(),
            has_dynamic_sql: contains(tokens, "EXECUTE"),
        })
    }
}

pub fn calls(tokens: &[Token]) -> impl Iterator<Item = Table> {
    find(tokens, "CALL").filter_map(|at| match &tokens[at + 1..] {
        [schema, dot, name, ..] if dot.is(".") => {
            Some(Table { schema: schema.name(), name: name.name()? })
        }
        rest => Some(Table { schema: None, name: rest.first()?.name()? }),
    })
}
