use std::sync::Arc;

use super::analysis::Analysis;
use super::batch::BATCH;
use super::destination::{Destination, Table, Use};
use super::lexer::{Dialect, Kind, Token, find, starts_with, tokenize};
use super::{routine, schema};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StatementError {
    #[error("the statement is empty")]
    Empty,
    #[error("the string has more than one statement; write a list: sql = [\"…\", \"…\"]")]
    SeveralStatements,
    #[error("{0} is not closed")]
    Unclosed(&'static str),
    #[error("{0:?} is a positional parameter; write named ones, like :account_id")]
    Positional(String),
    /// The statement would end or change the event's transaction, or outlive the event.
    #[error(
        "a statement cannot begin with {0}: hapax manages the transaction; use INSERT, UPDATE, \
         DELETE, REPLACE, MERGE, SELECT, WITH, VALUES, CALL or DO"
    )]
    Beginning(String),
    #[error(
        "@{0} belongs to the session, so an event would see the previous event's value; use a \
         subquery, or a procedure with a local variable"
    )]
    SessionVariable(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Piece {
    /// SQL as the user wrote it, including comments.
    Text(String),
    /// The name of a parameter, without the colon.
    Parameter(String),
}

impl Piece {
    pub fn parameter(&self) -> Option<&str> {
        match self {
            Self::Parameter(name) => Some(name),
            Self::Text(_) => None,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verb {
    /// INSERT, UPDATE, DELETE, REPLACE or MERGE, which report a number of changed rows.
    Change,
    /// SELECT or VALUES.
    Query,
    /// CALL or DO, which no database plans in advance.
    Call,
}

impl Verb {
    fn of(token: &Token) -> Option<Self> {
        let verbs = [
            ("INSERT|UPDATE|DELETE|REPLACE|MERGE", Self::Change),
            ("SELECT|VALUES", Self::Query),
            ("CALL|DO", Self::Call),
        ];
        verbs.into_iter().find_map(|(words, verb)| token.is(words).then_some(verb))
    }
}

/// A statement with named parameters. `:name` always stands for a value, never for SQL text.
#[derive(Debug, Clone)]
pub struct Statement {
    pieces: Vec<Piece>,
    dialect: Dialect,
    verb: Verb,
    /// Excludes whitespace and comments.
    pub(super) tokens: Arc<[Token]>,
    pub(super) analysis: Arc<Analysis>,
}

impl PartialEq for Statement {
    fn eq(&self, other: &Self) -> bool {
        self.pieces == other.pieces && self.dialect == other.dialect
    }
}

impl Eq for Statement {}

impl Statement {
    /// Finds the parameters of one statement and analyses it. A parameter name may have several
    /// parts, as in `:customer.id`. Unknown syntax is not an error: see [`Self::parse_error`].
    pub fn parse(sql: &str, dialect: Dialect) -> Result<Self, StatementError> {
        let mut tokens = tokenize(sql.trim(), dialect).map_err(StatementError::Unclosed)?;
        let end = find(&tokens, ";").next().unwrap_or(tokens.len());
        let pieces = pieces(&tokens[..end])?;
        if tokens.drain(end..).any(|token| token.kind != Kind::Trivia && !token.is(";")) {
            return Err(StatementError::SeveralStatements);
        }
        tokens.retain(|token| token.kind != Kind::Trivia);
        let first = tokens.iter().find(|it| it.kind == Kind::Word).ok_or(StatementError::Empty)?;
        let verb = if first.is("WITH") {
            tokens.iter().filter(|token| token.depth == 0).find_map(Verb::of)
        } else {
            Verb::of(first)
        };
        let verb = verb.ok_or_else(|| StatementError::Beginning(first.text.to_uppercase()))?;
        let analysis = Arc::new(Analysis::new(&tokens, dialect));
        Ok(Self { pieces, dialect, verb, tokens: tokens.into(), analysis })
    }

    /// The text, split at its parameters and without a final semicolon.
    pub fn pieces(&self) -> &[Piece] {
        &self.pieces
    }

    /// The parameters in order, once per occurrence.
    pub fn parameter_names(&self) -> impl Iterator<Item = &str> {
        self.pieces.iter().filter_map(Piece::parameter)
    }

    pub fn sql(&self, mut replace: impl FnMut(&str) -> String) -> String {
        let text = |piece: &Piece| match piece {
            Piece::Text(text) => text.clone(),
            Piece::Parameter(name) => format!(" {} ", replace(name)),
        };
        self.pieces.iter().map(text).collect()
    }

    /// Like [`Self::sql`], but `replace` receives the index of the occurrence.
    pub fn sql_by_position(&self, mut replace: impl FnMut(usize) -> String) -> String {
        let mut indexes = 0..;
        self.sql(|_| indexes.next().map(&mut replace).unwrap_or_default())
    }

    pub fn contains_query(&self) -> bool {
        self.tokens.iter().any(|token| token.is("SELECT") || token.depth > 0 && token.is("VALUES"))
    }

    /// Whether the statement has a division, whose result depends on the types of the operands.
    pub fn divides(&self) -> bool {
        self.tokens.iter().any(|token| token.is("/|%"))
    }

    /// What the statement does, not counting its WITH clause.
    pub fn verb(&self) -> Verb {
        self.verb
    }

    pub fn returns_rows(&self) -> bool {
        self.verb == Verb::Query || self.has_clause("RETURNING")
    }

    pub fn uses_batch(&self) -> bool {
        self.parameter_names().any(|name| name == BATCH)
    }

    pub fn is_ordered(&self) -> bool {
        self.has_clause("ORDER BY")
    }

    /// Whether a LIMIT must be appended for MariaDB to keep the order in a derived table.
    pub fn needs_limit_for_order(&self) -> bool {
        let endings = ["LIMIT", "FETCH FIRST|NEXT", "FOR UPDATE|SHARE", "LOCK IN"];
        self.is_ordered() && !endings.iter().any(|ending| self.has_clause(ending))
    }

    pub fn begins_with(&self, word: &str) -> bool {
        starts_with(&self.tokens, word)
    }

    pub fn names_schema(&self, schema: &str) -> bool {
        tokenize(&self.sql(|_| "NULL".into()), self.dialect)
            .is_ok_and(|tokens| schema::is_in_tokens(tokens, schema))
    }

    /// Whether the statement updates rows from a batch without aggregating it. An UPDATE changes a
    /// row once, so all but one of the events for that row would be lost.
    pub fn has_ungrouped_batch_update(&self) -> bool {
        self.uses_batch() && self.analysis.has_ungrouped_update
    }

    /// Whether MySQL's row count differs from the number of rows written: it counts a replaced or
    /// upserted row twice, and reports nothing with RETURNING.
    pub fn has_unreliable_mysql_row_count(&self) -> bool {
        self.begins_with("REPLACE")
            || self.has_clause("ON DUPLICATE KEY")
            || self.has_clause("RETURNING")
    }

    /// Whether a NULL in this parameter makes the result of a calculation NULL.
    pub fn null_propagates(&self, name: &str) -> bool {
        self.parameter_names()
            .enumerate()
            .any(|(at, it)| it == name && self.analysis.nulls.contains(&at))
    }

    pub fn reads_as_json(&self, name: &str) -> bool {
        let uses = self.parameter_names().zip(self.uses()).filter(|(it, _)| *it == name);
        uses.flat_map(|(_, usage)| usage).any(|it| it.destination == Destination::JsonDocument)
    }

    /// The parameters that identify a row: WHERE equates them with a column that is not updated.
    pub fn row_key_parameters(&self) -> Vec<&str> {
        let names = self.parameter_names().enumerate().skip(self.parameters_before_where());
        names.filter(|(at, _)| self.analysis.keys.contains(at)).map(|(_, name)| name).collect()
    }

    pub fn where_parameters(&self) -> impl Iterator<Item = &str> {
        self.parameter_names().skip(self.parameters_before_where())
    }

    /// The reason that parsing failed. If set, every entry of [`Self::uses`] is `None`.
    pub fn parse_error(&self) -> Option<&str> {
        self.analysis.parse_error.as_deref()
    }

    /// MySQL's `"…"` tokens, with their quotes: strings to hapax, but names under `ANSI_QUOTES`.
    pub fn double_quoted(&self) -> Vec<String> {
        let strings = self.tokens.iter().filter(|token| token.kind == Kind::String);
        strings.filter(|it| it.text.starts_with('"')).map(|it| it.text.clone()).collect()
    }

    /// How each entry of `parameter_names` is used, where that is known.
    pub fn uses(&self) -> &[Option<Use>] {
        &self.analysis.uses
    }

    pub fn procedure(&self) -> Option<Table> {
        routine::calls(&self.tokens).next().filter(|_| self.begins_with("CALL"))
    }

    /// Whether `pattern` occurs outside all parentheses.
    pub(super) fn has_clause(&self, pattern: &str) -> bool {
        find(&self.tokens, pattern).any(|at| self.tokens[at].depth == 0)
    }

    fn parameters_before_where(&self) -> usize {
        self.tokens.iter().take_while(|it| !it.is("WHERE")).filter_map(Token::parameter).count()
    }
}

fn pieces(tokens: &[Token]) -> Result<Vec<Piece>, StatementError> {
    let mut pieces = Vec::new();
    for Token { kind, text, .. } in tokens {
        match (kind, pieces.last_mut()) {
            (Kind::Positional, _) => return Err(StatementError::Positional(text.clone())),
            (Kind::Variable, _) => return Err(StatementError::SessionVariable(text[1..].into())),
            (Kind::Parameter, _) => pieces.push(Piece::Parameter(text[1..].into())),
            (_, Some(Piece::Text(last))) => last.push_str(text),
            _ => pieces.push(Piece::Text(text.clone())),
        }
    }
    Ok(pieces)
}
