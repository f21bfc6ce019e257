//! Rewrites the SQL of `[[applier.statement]]` so that it computes what it used to.
//!
//! Parameters were bound with their declared SQL type, which decides, for example, whether `:n / 2`
//! is an integer division. Casts restore that. The rowset of `batch_sql` becomes a one-row subquery
//! and the statement runs once per event; a batch could always consist of a single event.

use std::collections::BTreeSet;
use std::ops::Range;

use sqlparser::tokenizer::{Location, Token, Tokenizer};

use crate::sql::Dialect;

const ROWSET: &str = "batch";
const BEFORE_TABLE: &str = "FROM JOIN USING STRAIGHT_JOIN";
/// Keywords that can follow a table name and are not its alias.
const AFTER_TABLE: &str = "CROSS EXCEPT FETCH FOR FULL GROUP HAVING INNER INTERSECT JOIN LEFT \
    LIMIT NATURAL OFFSET ON ORDER RETURNING RIGHT SET STRAIGHT_JOIN TABLESAMPLE UNION USING WHERE \
    WINDOW";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SqlType {
    Bigint,
    Integer,
    Numeric,
    Double,
    Text,
    Boolean,
    Timestamp,
    Json,
    Bytes,
}

impl SqlType {
    pub fn named(name: &str) -> Option<Self> {
        Some(match name {
            "bigint" => Self::Bigint,
            "integer" => Self::Integer,
            "numeric" | "decimal" => Self::Numeric,
            "double" => Self::Double,
            "text" => Self::Text,
            "boolean" => Self::Boolean,
            "timestamp" => Self::Timestamp,
            "json" => Self::Json,
            "bytes" => Self::Bytes,
            _ => return None,
        })
    }

    fn on_postgres(self) -> &'static str {
        match self {
            Self::Bigint => "bigint",
            Self::Integer => "integer",
            Self::Numeric => "numeric",
            Self::Double => "double precision",
            Self::Text => "text",
            Self::Boolean => "boolean",
            Self::Timestamp => "timestamptz",
            Self::Json => "jsonb",
            Self::Bytes => "bytea",
        }
    }
}

pub struct Parameter {
    pub name: String,
    pub sql_type: SqlType,
    /// False for the event's own fields.
    pub is_declared: bool,
}

impl Parameter {
    /// The parameter's name in the rewritten SQL, where `:batch` is reserved.
    pub fn bound_name(&self) -> &str {
        if self.name == ROWSET { "batch__field" } else { &self.name }
    }
}

pub struct Rewriter {
    dialect: Dialect,
    parameters: Vec<Parameter>,
    used: BTreeSet<String>,
}

impl Rewriter {
    pub fn new(dialect: Dialect, parameters: Vec<Parameter>) -> Self {
        Self { dialect, parameters, used: BTreeSet::new() }
    }

    pub fn used(&self) -> impl Iterator<Item = &Parameter> {
        self.parameters.iter().filter(|parameter| self.used.contains(&parameter.name))
    }

    /// Names an extra parameter for the value's JSON text, if needed. The old format bound
    /// `numeric` as text on SQLite, which preserved trailing zeros (19.90, 5.0 / 2).
    pub fn source_text_name(&self, parameter: &Parameter) -> Option<String> {
        (self.dialect == Dialect::Sqlite && parameter.sql_type == SqlType::Numeric)
            .then(|| format!("{}__text", parameter.name))
    }

    pub fn rewrite(&mut self, sql: &str, is_batch: bool) -> Result<String, String> {
        let tokens = tokenize(sql, self.dialect)?;
        let edits = if is_batch { self.rowsets(sql, &tokens)? } else { self.casts(&tokens)? };
        let (mut rewritten, mut copied) = (String::new(), 0);
        for (range, replacement) in edits {
            rewritten += sql.get(copied..range.start).ok_or("the SQL cannot be tokenized")?;
            // Avoid joining the replacement to a keyword, as in `LIMIT:n`.
            if rewritten.ends_with(char::is_alphanumeric) {
                rewritten.push(' ');
            }
            rewritten += &replacement;
            copied = range.end;
        }
        Ok(rewritten + &sql[copied..])
    }

    fn casts(&mut self, tokens: &[Located]) -> Result<Vec<Edit>, String> {
        let mut edits = Vec::new();
        let placeholders: Vec<_> = placeholders(tokens).collect();
        for &(at, name) in &placeholders {
            let Some(parameter) = self.parameters.iter().find(|one| one.name == name) else {
                return Err(format!(":{name} is not declared; add it to the applier's parameters"));
            };
            // `id = :id` needs no cast, and tells the applier in which order to lock rows.
            let is_key = matches!(parameter.sql_type, SqlType::Bigint | SqlType::Integer)
                && tokens[..at].last().is_some_and(|(token, _)| *token == Token::Eq)
                && tokens.get(at + 2).is_none_or(|(token, _)| is_one_of(token, "AND RETURNING"))
                && placeholders.iter().filter(|(_, other)| *other == name).count() == 1;
            let text =
                if is_key { format!(":{}", parameter.bound_name()) } else { self.typed(parameter) };
            edits.push((tokens[at].1.start..tokens[at + 1].1.end, text));
            self.used.insert(name.to_owned());
        }
        Ok(edits)
    }

    fn rowsets(&mut self, sql: &str, tokens: &[Located]) -> Result<Vec<Edit>, String> {
        if let Some((_, name)) = placeholders(tokens).next() {
            return Err(format!("batch_sql cannot bind :{name}; read it as a column of `batch`"));
        }
        // `SELECT *` depends on this choice of columns and on their alphabetical order.
        let columns: Vec<_> = self
            .parameters
            .iter()
            .filter(|one| one.is_declared || sql.contains(&one.name))
            .collect();
        let rowset = self.rowset(&columns);
        self.used.extend(columns.iter().map(|column| column.name.clone()));
        let mut edits = Vec::new();
        for (at, pair) in tokens.windows(2).enumerate() {
            if is_one_of(&pair[0].0, BEFORE_TABLE) && is_one_of(&pair[1].0, ROWSET) {
                let has_alias = tokens.get(at + 2).is_some_and(|(next, _)| {
                    matches!(next, Token::Word(_)) && !is_one_of(next, AFTER_TABLE)
                });
                let alias = if has_alias { "" } else { " AS batch" };
                edits.push((pair[1].1.clone(), format!("{rowset}{alias}")));
            }
        }
        if edits.is_empty() {
            return Err("batch_sql does not read the batch; write FROM batch or JOIN batch".into());
        }
        Ok(edits)
    }

    fn rowset(&self, columns: &[&Parameter]) -> String {
        let mut columns = columns.to_vec();
        columns.sort_by_key(|column| &column.name);
        let columns: Vec<_> = columns.into_iter().map(|column| self.column(column)).collect();
        format!("(SELECT {})", columns.join(", "))
    }

    fn column(&self, parameter: &Parameter) -> String {
        use SqlType::{Bigint, Boolean, Bytes, Integer, Json, Numeric, Text, Timestamp};
        let (name, value) = (&parameter.name, self.typed(parameter));
        // MySQL takes a bare placeholder in a select list for a string.
        let cast = |sql_type: &str| format!("CAST({value} AS {sql_type}) AS `{name}`");
        // MySQL 8 silently truncates a string parameter in a subquery to 64 KiB. A branch that is
        // never taken widens the result type to 16 MiB.
        let wide = |value: &str, filler: &str| {
            format!("IF(TRUE, {value}, REPEAT({filler}, 65536)) AS `{name}`")
        };
        match (self.dialect, parameter.sql_type) {
            (Dialect::Postgres, _) => format!("{value} AS {name}"),
            (Dialect::Mysql, Bigint | Integer | Boolean) => cast("SIGNED"),
            (Dialect::Mysql, Numeric) => cast("DECIMAL(65, 30)"),
            (Dialect::Mysql, Text | Json) if parameter.is_declared => wide(&value, "' '"),
            (Dialect::Mysql, Bytes) => wide(&format!("CAST({value} AS BINARY)"), "x'00'"),
            (Dialect::Mysql, Timestamp) => cast("DATETIME(6)"),
            _ => format!("{value} AS `{name}`"),
        }
    }

    /// An expression for the parameter's value with its declared type.
    fn typed(&self, parameter: &Parameter) -> String {
        let name = parameter.bound_name();
        if let Some(text) = self.source_text_name(parameter) {
            // Exponents and JSON escapes need the parsed value.
            let digits = format!("trim(:{text}, '\"')");
            return format!("CASE WHEN {digits} GLOB '*[^0-9.-]*' THEN :{name} ELSE {digits} END");
        }
        match (self.dialect, parameter.sql_type) {
            (Dialect::Postgres, sql_type) => format!("CAST(:{name} AS {})", sql_type.on_postgres()),
            (Dialect::Sqlite, SqlType::Double) => format!("CAST(:{name} AS REAL)"),
            // MySQL 5.7 cannot CAST to DOUBLE.
            (Dialect::Mysql, SqlType::Double) => format!("POW(:{name}, 1)"),
            _ => format!(":{name}"),
        }
    }
}

type Located = (Token, Range<usize>);
/// A byte range and its replacement.
type Edit = (Range<usize>, String);

/// The tokens of `sql`, without whitespace and comments.
fn tokenize(sql: &str, dialect: Dialect) -> Result<Vec<Located>, String> {
    let mut lines = vec![Vec::new()];
    for (offset, character) in sql.char_indices() {
        let last = lines.len() - 1;
        lines[last].push(offset);
        if character == '\n' {
            lines.push(Vec::new());
        }
    }
    let offset = |Location { line, column }| {
        let line = lines.get((line as usize).saturating_sub(1));
        let found = line.and_then(|line| line.get((column as usize).saturating_sub(1)));
        found.copied().unwrap_or(sql.len())
    };
    let tokens = Tokenizer::new(dialect.grammar(), sql)
        .tokenize_with_location()
        .map_err(|error| format!("the SQL cannot be tokenized: {error}"))?;
    let tokens = tokens.into_iter().filter(|one| !matches!(one.token, Token::Whitespace(_)));
    Ok(tokens.map(|one| (one.token, offset(one.span.start)..offset(one.span.end))).collect())
}

/// Each `:name`, with the index of its colon.
fn placeholders(tokens: &[Located]) -> impl Iterator<Item = (usize, &str)> {
    tokens.windows(2).enumerate().filter_map(|(at, pair)| match pair {
        [(Token::Colon, colon), (Token::Word(word), name)]
            if colon.end == name.start && word.quote_style.is_none() =>
        {
            Some((at, word.value.as_str()))
        }
        _ => None,
    })
}

fn is_one_of(token: &Token, keywords: &str) -> bool {
    matches!(token, Token::Word(word) if word.quote_style.is_none()
        && keywords.split(' ').any(|keyword| keyword.eq_ignore_ascii_case(&word.value)))
}
