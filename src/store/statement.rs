//! SQL with named parameters, the same on every database: `:name` is a value, never text.

mod bound;
#[allow(dead_code, reason = "PostgreSQL reports parameter types itself")]
pub(super) mod destination;
mod lexer;

use std::borrow::Cow;

use chrono::{DateTime, FixedOffset};

pub use self::bound::Bound;
pub use self::lexer::Rules;

/// The name that stands for a whole batch, as a JSON array.
pub const BATCH: &str = "batch";

/// What a parameter can be: as exact as it came, and in an order that is the same everywhere.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Value<'a> {
    /// NULL.
    Null,
    /// `true` or `false`.
    Boolean(bool),
    /// A whole number.
    Integer(i64),
    /// Any other number: plain decimal digits, without zeros that mean nothing.
    Decimal(String),
    /// Text without NUL.
    Text(Cow<'a, str>),
    /// An array or object, as JSON text.
    Json(Cow<'a, str>),
    /// A point in time, with the offset of the database's zone.
    Time(DateTime<FixedOffset>),
    /// Bytes.
    Bytes(Vec<u8>),
}

impl Value<'_> {
    /// What it is, in a word.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean(_) => "boolean",
            Self::Integer(_) => "integer",
            Self::Decimal(_) => "decimal",
            Self::Text(_) => "text",
            Self::Json(_) => "json",
            Self::Time(_) => "timestamp",
            Self::Bytes(_) => "bytes",
        }
    }
}

impl std::fmt::Display for Value<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Null => f.write_str("NULL"),
            Self::Boolean(value) => write!(f, "{value}"),
            Self::Integer(number) => write!(f, "{number}"),
            Self::Decimal(text) => f.write_str(text),
            Self::Json(text) => f.write_str(text),
            Self::Text(text) => write!(f, "{text:?}"),
            Self::Time(time) => write!(f, "{}", time.format(TIME_FORMAT)),
            Self::Bytes(bytes) => write!(f, "{} bytes", bytes.len()),
        }
    }
}

/// How a time is written where it is bound as text: to the microsecond, as all databases keep it.
pub const TIME_FORMAT: &str = "%F %T%.6f";

/// What is wrong with a statement.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StatementError {
    /// Nothing in it.
    #[error("the statement is empty")]
    Empty,
    /// A second statement follows.
    #[error("it holds more than one statement; write a list: sql = [\"…\", \"…\"]")]
    SeveralStatements,
    /// A string, quoted name or comment does not end.
    #[error("{0} is not closed")]
    Unclosed(&'static str),
    /// A positional parameter.
    #[error("{0:?} is a positional parameter; write named ones, like :account_id")]
    Positional(String),
    /// It would end or change the transaction that hapax runs it in, or outlive the event.
    #[error(
        "a statement cannot begin with {0}: hapax runs it in its own transaction; INSERT, UPDATE, DELETE, \
         REPLACE, MERGE, SELECT, WITH, VALUES, CALL and DO can begin one"
    )]
    Beginning(String),
    /// A variable that keeps its value from one event to the next.
    #[error(
        "@{0} belongs to the session, so an event would find the value of the one before; write a \
         subquery, or a procedure with a variable of its own"
    )]
    SessionVariable(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Piece {
    Text(String),
    Parameter(String),
}

impl Piece {
    fn parameter(&self) -> Option<&str> {
        match self {
            Self::Parameter(name) => Some(name),
            Self::Text(_) => None,
        }
    }
}

/// What a statement does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verb {
    /// INSERT, UPDATE, DELETE, REPLACE or MERGE: it has a number of changed rows.
    Change,
    /// SELECT or VALUES.
    Query,
    /// CALL or DO, which no database plans in advance.
    Call,
}

/// A column that a parameter meets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Met<'a> {
    /// The name in front of it: a table's, or what the statement calls it.
    pub table: Option<String>,
    /// Its name.
    pub column: String,
    /// The parameter's.
    pub parameter: &'a str,
    /// Whether the column gets the value, or has to be equal to it, and is not only above or below.
    pub is_exact: bool,
    /// Whether rows are looked for by it: it stands behind a WHERE.
    pub is_sought: bool,
}

/// A parsed statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Statement {
    pieces: Vec<Piece>,
    verb: Verb,
    /// Whether it ends in RETURNING.
    returns: bool,
    /// Whether its rows have an order, and not only what it makes them from.
    is_ordered: bool,
}

impl Statement {
    /// Finds the `:name` parameters of one SQL statement, skipping strings, quoted names and
    /// comments by the rules of its database. A name may have parts: `:customer.id`.
    ///
    /// # Errors
    /// See [`StatementError`].
    pub fn parse(sql: &str, rules: Rules) -> Result<Self, StatementError> {
        lexer::parse(sql, rules)
    }

    /// The parameters as they come, one as often as it stands there.
    pub fn named(&self) -> impl Iterator<Item = &str> {
        self.pieces.iter().filter_map(Piece::parameter)
    }

    /// Calls `new_name` for each entry of [`Self::named`], and renames it if a name is returned.
    pub fn rename(&mut self, mut new_name: impl FnMut(&str) -> Option<String>) {
        for piece in &mut self.pieces {
            if let Some(name) = piece.parameter().and_then(&mut new_name) {
                *piece = Piece::Parameter(name);
            }
        }
    }

    /// Whether its rows come in an order that it names.
    pub fn is_ordered(&self) -> bool {
        self.is_ordered
    }

    /// The function by which it asks for the id of the last row that was inserted, whichever statement that was of.
    pub fn last_id(&self) -> Option<&'static str> {
        let text = self.sql(|_| String::new()).to_lowercase();
        ["last_insert_rowid()", "last_insert_id()", "lastval()", "currval("]
            .into_iter()
            .find(|function| text.contains(function))
    }

    /// Whether an INSERT inserts a row each time, or says by itself which one the last is to be.
    pub fn always_inserts(&self) -> bool {
        let may_not = ["CONFLICT", "DUPLICATE", "IGNORE"].iter().any(|word| self.has_word(word));
        let says_which = self.has_word("LAST_INSERT_ID") && self.last_id().is_none();
        says_which || !may_not && (self.has_word("VALUES") || self.has_word("SET"))
    }

    /// Whether it has a word, in whatever case, and wherever.
    pub fn has_word(&self, word: &str) -> bool {
        self.pieces.iter().any(|piece| matches!(piece, Piece::Text(text) if has_word(text, word)))
    }

    /// The parameters from its first WHERE on, as they come: by the first of them it finds its rows, mostly.
    pub fn sought(&self) -> impl Iterator<Item = &str> {
        let begins = |piece: &Piece| matches!(piece, Piece::Text(text) if has_word(text, "WHERE"));
        self.pieces.iter().skip_while(move |piece| !begins(piece)).filter_map(Piece::parameter)
    }

    /// Whether it is an UPDATE that looks for a row, and not for an older one than its event.
    pub fn may_find_nothing(&self) -> bool {
        let is_update = self.begins_with("update");
        is_update && self.sought().count() > 0 && self.sought().all(|name| name != "occurred_at")
    }

    /// Whether this is its first word.
    pub fn begins_with(&self, word: &str) -> bool {
        let Some(Piece::Text(text)) = self.pieces.first() else { return false };
        text.split_whitespace().next().is_some_and(|first| first.eq_ignore_ascii_case(word))
    }

    /// Whether it gives another value to a column in which it looks for this parameter, as in `SET state = :to WHERE state =
    /// :from`.
    pub fn changes_what_it_seeks(&self, name: &str) -> bool {
        let sql = self.sql(|_| "?".to_owned()).to_lowercase();
        let words = sql.split_whitespace().collect::<Vec<_>>().join(" ");
        let Some((_, set)) = words.split_once(" set ") else { return false };
        let set = set.split(" where ").next().unwrap_or_default();
        let changed: Vec<String> =
            set.split(',').filter_map(|one| last_word(one.split('=').next()?)).collect();
        let columns = self.columns();
        let mut of_name = columns.iter().filter(|met| met.parameter == name);
        of_name.any(|met| changed.contains(&met.column.to_lowercase()))
    }

    /// What it does.
    pub fn verb(&self) -> Verb {
        self.verb
    }

    /// Whether it answers with rows.
    pub fn returns_rows(&self) -> bool {
        self.returns || self.verb == Verb::Query
    }

    /// Whether it runs once for a whole batch.
    pub fn is_of_batch(&self) -> bool {
        self.named().any(|name| name == BATCH)
    }

    /// Whether it is an UPDATE that finds its rows in a batch: it changes a row once, for one of the events that mean
    /// it, and the others would have no effect.
    pub fn updates_once_for_many(&self) -> bool {
        let text = self.sql(str::to_owned).to_ascii_lowercase();
        let words: Vec<&str> =
            text.split(|c: char| !is_name_part(c)).filter(|word| !word.is_empty()).collect();
        // ON CONFLICT DO UPDATE, ON DUPLICATE KEY UPDATE and FOR UPDATE look at each event.
        let is_update = |at: usize| {
            words[at] == "update"
                && (at == 0 || !["do", "key", "for", "on"].contains(&words[at - 1]))
        };
        self.is_of_batch() && !words.contains(&"group") && (0..words.len()).any(is_update)
    }

    /// Its text, with what `place` gives for each parameter.
    pub fn sql(&self, mut place: impl FnMut(&str) -> String) -> String {
        let text = |piece: &Piece| match piece {
            Piece::Text(text) => text.clone(),
            Piece::Parameter(name) => format!(" {} ", place(name)),
        };
        self.pieces.iter().map(text).collect()
    }

    /// Whether it names something in a schema, as `schema.table`.
    pub fn names_schema(&self, schema: &str) -> bool {
        names_schema(&self.sql(|_| String::new()), schema)
    }

    /// Whether a parameter has to be a number: it is calculated with, or compared with one that is.
    pub fn takes_number(&self, name: &str) -> bool {
        let plain = self.without_defaults();
        let is_comparison = |text: &str| {
            let text = text.trim_matches(|c: char| c.is_whitespace() || matches!(c, '(' | ')'));
            !text.is_empty() && text.chars().all(|c| "<>=!".contains(c))
        };
        let compared = plain.pieces.windows(3).filter_map(|pieces| match pieces {
            [Piece::Parameter(one), Piece::Text(text), Piece::Parameter(other)]
                if is_comparison(text) =>
            {
                Some((one, other))
            }
            _ => None,
        });
        let mut others = compared.filter_map(|(one, other)| match name {
            name if name == one => Some(other),
            name if name == other => Some(one),
            _ => None,
        });
        plain.calculates_with(name) || others.any(|other| plain.calculates_with(other))
    }

    /// The same with `:x` for `coalesce(:x, 0)`, to see what is done with the value.
    pub fn without_defaults(&self) -> Self {
        let mut plain = self.clone();
        for at in 1..plain.pieces.len().saturating_sub(1) {
            let [Piece::Text(before), Piece::Parameter(_), Piece::Text(after)] =
                &mut plain.pieces[at - 1..=at + 1]
            else {
                continue;
            };
            let text = before.trim_end().to_ascii_lowercase();
            let function = ["coalesce(", "ifnull("].iter().find(|name| text.ends_with(**name));
            let end = after.find(')').filter(|end| !after[..*end].contains('('));
            if let (Some(function), Some(end)) = (function, end) {
                before.truncate(text.len() - function.len());
                after.replace_range(..=end, "");
            }
        }
        plain
    }

    /// Whether a parameter is added, subtracted, multiplied or divided, and so is a number.
    pub fn calculates_with(&self, name: &str) -> bool {
        let operators = ['+', '-', '*', '/', '%'];
        let ends = |piece: Option<&Piece>| match piece {
            Some(Piece::Text(text)) => {
                let text = text.trim_end_matches(|c: char| c == '(' || c.is_whitespace());
                text.ends_with(operators) && !text.ends_with("*/")
            }
            _ => false,
        };
        // Of a function only the result is calculated with.
        let is_argument = |piece: Option<&Piece>| match piece {
            Some(Piece::Text(text)) => {
                text.trim_end().strip_suffix('(').is_some_and(|text| text.ends_with(is_name_part))
            }
            _ => false,
        };
        let begins = |piece: Option<&Piece>| match piece {
            Some(Piece::Text(text)) => {
                let text = text.trim_start_matches(|c: char| c == ')' || c.is_whitespace());
                let next = text.trim_start_matches(operators).trim_start();
                let is_interval = next.get(..8).is_some_and(|w| w.eq_ignore_ascii_case("interval"));
                let is_other = ["->", "--", "/*"].iter().any(|other| text.starts_with(other));
                text.starts_with(operators) && !is_other && !is_interval
            }
            _ => false,
        };
        self.upserts_with(name)
            || self.pieces.iter().enumerate().any(|(at, piece)| {
                let before = at.checked_sub(1).and_then(|at| self.pieces.get(at));
                piece.parameter() == Some(name)
                    && (ends(before) || begins(self.pieces.get(at + 1)) && !is_argument(before))
            })
    }

    /// Whether a parameter is what a function of the database reads as JSON, such as `json_each(:items)`.
    pub fn reads_as_json(&self, name: &str) -> bool {
        let is_json = |text: &str| {
            let function = text.trim_end().strip_suffix('(').unwrap_or_default();
            let word = function.rsplit(|c: char| !is_name_part(c)).next().unwrap_or_default();
            word.to_ascii_lowercase().contains("json")
        };
        self.pieces.windows(2).any(|pieces| match pieces {
            [Piece::Text(text), piece] => piece.parameter() == Some(name) && is_json(text),
            _ => false,
        })
    }

    /// Whether a column that gets a parameter is calculated with where its row is there already.
    fn upserts_with(&self, name: &str) -> bool {
        let mut text = self.sql(|_| String::new()).to_lowercase();
        text.retain(|c| !c.is_whitespace() && !matches!(c, '"' | '`'));
        let is_calculated = |new: String| {
            text.match_indices(&new).any(|(at, _)| {
                let operators = ['+', '-', '*', '/', '%'];
                let after = &text[at + new.len()..];
                let is_calculated = text[..at].ends_with(operators) || after.starts_with(operators);
                is_calculated && !after.starts_with(is_name_part)
            })
        };
        self.inserted().into_iter().any(|Met { column, parameter, .. }| {
            let column = column.to_lowercase();
            parameter == name
                && (is_calculated(format!("excluded.{column}"))
                    || is_calculated(format!("values({column})")))
        })
    }

    /// Columns with the parameters that they are compared with, set to, or get in an INSERT, as far as that can be
    /// seen.
    pub fn columns(&self) -> Vec<Met<'_>> {
        let mut found: Vec<Met<'_>> = self.inserted();
        let (mut between, mut listed, mut is_sought) = (None, None, false);
        for (at, piece) in self.pieces.iter().enumerate() {
            let name = match piece {
                Piece::Parameter(name) => name,
                Piece::Text(text) => {
                    is_sought |= has_word(text, "WHERE");
                    continue;
                }
            };
            let text = |at: Option<usize>| match at.and_then(|at| self.pieces.get(at)) {
                Some(Piece::Text(text)) => text.trim(),
                _ => "",
            };
            let before = text(at.checked_sub(1)).trim_end_matches(['(', ' ', '\n']);
            let upper = before.to_ascii_uppercase();
            let operator = ["IN", "BETWEEN", "LIKE"].iter().find(|word| upper.ends_with(*word));
            let column = match operator {
                Some(word) => last_name(&before[..before.len() - word.len()]),
                None if upper == "AND" => between.take(),
                None if upper == "," => listed.take(),
                None if before.ends_with(['=', '<', '>']) => {
                    last_name(within_brackets(before.trim_end_matches(['=', '<', '>', '!', ' '])))
                }
                None => None,
            };
            between = if upper.ends_with("BETWEEN") { column.clone() } else { None };
            listed = if upper.ends_with("IN") || upper == "," { column.clone() } else { None };
            let after = text(Some(at + 1));
            let turned = after.trim_start_matches(['=', '<', '>', '!', ' ']);
            let turned = (after.len() > turned.len() && after.starts_with(['=', '<', '>', '!']))
                .then(|| turned.split(|c: char| !is_name_part(c) && !"`\".".contains(c)).next())
                .flatten()
                .and_then(last_name);
            let is_range = ["BETWEEN", "<", ">", "<=", ">="].iter().any(|end| upper.ends_with(end));
            let is_exact = !is_range && upper != "AND" && !after.starts_with(['<', '>']);
            let met = |(table, column)| Met { table, column, parameter: name, is_exact, is_sought };
            found.extend(column.into_iter().chain(turned).map(met));
        }
        found
    }

    /// Whether it reads or changes this table, as far as that can be seen.
    pub fn uses_table(&self, table: &str) -> bool {
        self.names_table(table, None, &["from", "join", "using", "update", "into"])
    }

    /// Whether a column that a parameter meets may be this table's. An INSERT looks for rows in what it reads.
    pub fn may_meet(&self, met: &Met<'_>, table: &str) -> bool {
        let is_read = met.is_sought && met.table.is_none() && self.has_word("FROM");
        let places = ["from", "join", "using", "update", "into"];
        self.names_table(table, met.table.as_deref(), &places[..if is_read { 4 } else { 5 }])
    }

    /// Whether a table's name follows one of `places`. If `name` is given, it calls the table so.
    fn names_table(&self, table: &str, name: Option<&str>, places: &[&str]) -> bool {
        let (sql, table) = (self.sql(|_| "?".to_owned()).to_lowercase(), table.to_lowercase());
        sql.match_indices(&table).any(|(at, found)| {
            let (before, after) = (&sql[..at], &sql[at + found.len()..]);
            let is_whole = !before.ends_with(is_name_part) && !after.starts_with(is_name_part);
            let mut next = after.split(|c: char| !is_name_part(c)).filter(|word| !word.is_empty());
            let is_called = |name: &str| {
                let name = name.to_lowercase();
                let alias = next.next().filter(|word| *word != "as").or_else(|| next.next());
                name == table || alias == Some(&name)
            };
            is_whole && is_place_of_table(before, places) && name.is_none_or(is_called)
        })
    }

    /// Whether MySQL and MariaDB count its changed rows otherwise than others: a row that was there is two, and of one that
    /// answers with rows nothing is told.
    pub fn counts_otherwise(&self) -> bool {
        let text = self.sql(|_| String::new()).to_lowercase();
        let words: Vec<&str> = text.split_whitespace().collect();
        let is_upsert = words.windows(3).any(|three| three == ["on", "duplicate", "key"]);
        is_upsert || words.first() == Some(&"replace") || self.returns
    }

    /// `INSERT INTO t (a, b) VALUES (:x, :y)`: a gets x, b gets y.
    fn inserted(&self) -> Vec<Met<'_>> {
        let sql = self.sql(|name| format!("\0{name}\0"));
        let pairs = || {
            let (columns, end) = list(&sql)?;
            let rest = sql[end..].trim_start();
            let mut rest = rest.get(6..).filter(|_| rest[..6].eq_ignore_ascii_case("values"))?;
            let mut pairs = Vec::new();
            // Several rows may be given.
            while rest.trim_start().trim_start_matches(',').trim_start().starts_with('(') {
                let (values, end) = list(rest)?;
                pairs.extend(columns.iter().cloned().zip(values));
                rest = &rest[end..];
            }
            Some(pairs)
        };
        let named = |(column, value): (String, String)| {
            let name = value.trim().strip_prefix('\0')?.strip_suffix('\0')?.to_owned();
            let parameter = self.named().find(|known| *known == name)?;
            let column = last_word(&column)?;
            Some(Met { table: None, column, parameter, is_exact: true, is_sought: false })
        };
        pairs().unwrap_or_default().into_iter().filter_map(named).collect()
    }

    /// A column that an UPDATE sets to a parameter's value, whatever it was before: an event that comes late
    /// would bring back an old value. `None` where the statement looks at the time.
    pub fn overwritten(&self) -> Option<&str> {
        let is_update = matches!(&self.pieces[0], Piece::Text(text)
            if text.trim_start().get(..6).is_some_and(|word| word.eq_ignore_ascii_case("update")));
        if !is_update || self.sought().any(|name| name == "occurred_at") {
            return None;
        }
        self.pieces.windows(3).find_map(|pieces| match pieces {
            [Piece::Text(before), Piece::Parameter(name), Piece::Text(after)]
                if name != "occurred_at" =>
            {
                let column = before.trim_end().strip_suffix('=')?.trim_end();
                let column = &column[column.rfind(|c: char| c.is_whitespace() || c == ',')? + 1..];
                let is_set = before.to_ascii_uppercase().split_whitespace().all(|w| w != "WHERE");
                let after = after.trim_start().to_ascii_uppercase();
                let is_whole = after.starts_with(',') || after.starts_with("WHERE");
                (is_set && is_whole).then_some(column)
            }
            _ => None,
        })
    }
}

/// Whether SQL names something in a schema, as `schema.table`.
pub fn names_schema(sql: &str, schema: &str) -> bool {
    let text = sql.to_lowercase().replace(['"', '`'], "");
    let schema = format!("{}.", schema.to_lowercase());
    let begins = |(at, _): (usize, &str)| !text[..at].ends_with(|c| is_name_part(c) || c == '.');
    text.match_indices(&schema).any(begins)
}

/// Whether the name of a table stands behind this text, and the last word that can have one there is one of `places`.
fn is_place_of_table(before: &str, places: &[&str]) -> bool {
    const OTHERS: [&str; 12] = [
        "set", "values", "where", "on", "select", "and", "or", "group", "order", "having", "by",
        "into",
    ];
    let words =
        before.rsplit(|c: char| !is_name_part(c) && c != '(').filter(|word| !word.is_empty());
    for word in words {
        match word {
            word if places.contains(&word) => return true,
            word if word.contains('(') || OTHERS.contains(&word) => return false,
            _ => {}
        }
    }
    false
}

/// The items of the first list in brackets, and where it ends.
fn list(text: &str) -> Option<(Vec<String>, usize)> {
    let begin = text.find('(')? + 1;
    let (mut depth, mut quote, mut items) = (0, None, vec![String::new()]);
    for (at, c) in text[begin..].char_indices() {
        match (quote, c) {
            (Some(end), _) if c == end => quote = None,
            (None, '\'' | '"' | '`') => quote = Some(c),
            (None, ')') if depth == 0 => return Some((items, begin + at + 1)),
            (None, ',') if depth == 0 => {
                items.push(String::new());
                continue;
            }
            (None, _) => depth += i32::from(c == '(') - i32::from(c == ')'),
            _ => {}
        }
        items.last_mut()?.push(c);
    }
    None
}

fn is_name_part(c: char) -> bool {
    c.is_alphanumeric() || c == '_' || c == '$'
}

fn has_word(text: &str, word: &str) -> bool {
    text.split(|c: char| !is_name_part(c)).any(|part| part.eq_ignore_ascii_case(word))
}

/// What stands in the brackets at the end of a text, unless they are a function's or have a list.
fn within_brackets(text: &str) -> &str {
    let Some(inner) = text.strip_suffix(')') else { return text };
    let mut depth = 0;
    let begin = inner.char_indices().rev().find(|(_, c)| {
        depth += i32::from(*c == ')') - i32::from(*c == '(');
        depth < 0
    });
    match begin {
        Some((at, _)) if !inner[..at].ends_with(is_name_part) && !inner[at..].contains(',') => {
            inner[at + 1..].trim_end()
        }
        _ => text,
    }
}

/// The column's name at the end of a text, and the one in front of it, as in `a.id`.
fn last_name(text: &str) -> Option<(Option<String>, String)> {
    let column = last_word(text)?;
    let text = text.trim_end().trim_end_matches(['`', '"']);
    let before = text[..text.len() - column.len()].trim_end_matches(['`', '"']);
    Some((before.strip_suffix('.').and_then(last_word), column))
}

/// The name at the end of a text, perhaps quoted.
fn last_word(text: &str) -> Option<String> {
    let text = text.trim_end().trim_end_matches(['`', '"']);
    let begin = text.rfind(|c: char| !is_name_part(c)).map_or(0, |at| at + 1);
    (begin < text.len()).then(|| text[begin..].to_owned())
}
