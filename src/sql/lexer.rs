//! Splits SQL into tokens by the lexical rules of its database. Unknown syntax passes through.

use sqlparser::dialect::{self, MySqlDialect, PostgreSqlDialect, SQLiteDialect};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    Postgres,
    /// MySQL and MariaDB, without `ANSI_QUOTES` and `NO_BACKSLASH_ESCAPES`.
    Mysql,
    Sqlite,
}

impl Dialect {
    pub(crate) fn grammar(self) -> &'static dyn dialect::Dialect {
        match self {
            Self::Postgres => &PostgreSqlDialect {},
            Self::Mysql => &MySqlDialect {},
            Self::Sqlite => &SQLiteDialect {},
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A keyword or an unquoted name.
    Word,
    /// A name that cannot be a keyword, because it is quoted or follows a dot.
    Name,
    String,
    Number,
    /// `:name`
    Parameter,
    /// A parameter in the database's own syntax, such as `?` or `$1`.
    Positional,
    /// MySQL's `@name`.
    Variable,
    Symbol,
    /// White space or a comment.
    Trivia,
}

#[derive(Debug, Clone)]
pub struct Token {
    pub kind: Kind,
    pub text: String,
    /// The token's nesting depth. A parenthesis does not count its own pair.
    pub depth: usize,
}

impl Token {
    /// Whether the token matches one of the `|`-separated keywords or symbols.
    pub fn is(&self, alternatives: &str) -> bool {
        matches!(self.kind, Kind::Word | Kind::Symbol)
            && alternatives.split('|').any(|word| self.text.eq_ignore_ascii_case(word))
    }

    /// The identifier, without quotes.
    pub fn name(&self) -> Option<String> {
        if !matches!(self.kind, Kind::Word | Kind::Name) {
            return None;
        }
        Some(match self.text.get(..1) {
            Some(quote @ ("\"" | "`" | "[")) => {
                self.text[1..self.text.len() - 1].replace(&quote.repeat(2), quote)
            }
            _ => self.text.clone(),
        })
    }

    pub fn parameter(&self) -> Option<&str> {
        (self.kind == Kind::Parameter).then(|| &self.text[1..])
    }
}

/// Whether `tokens` begins with `pattern`: arguments of [`Token::is`], separated by spaces.
pub fn starts_with(tokens: &[Token], pattern: &str) -> bool {
    pattern.split(' ').enumerate().all(|(at, word)| tokens.get(at).is_some_and(|it| it.is(word)))
}

pub fn find(tokens: &[Token], pattern: &str) -> impl Iterator<Item = usize> {
    (0..tokens.len()).filter(move |at| starts_with(&tokens[*at..], pattern))
}

pub fn contains(tokens: &[Token], pattern: &str) -> bool {
    find(tokens, pattern).next().is_some()
}

/// The tokens inside the innermost parentheses around the token at `at`.
pub fn enclosing(tokens: &[Token], at: usize) -> &[Token] {
    let Some(inner) = tokens.get(at) else { return &[] };
    let is_outside = |token: &Token| token.depth < inner.depth;
    let start = tokens[..at].iter().rposition(is_outside).map_or(0, |open| open + 1);
    tokens[start..].split(is_outside).next().unwrap_or_default()
}

/// Describes the string, quoted name or comment that does not end.
pub type Unclosed = &'static str;

/// Lossless: concatenating the tokens gives `sql`.
pub fn tokenize(sql: &str, dialect: Dialect) -> Result<Vec<Token>, Unclosed> {
    let (mut tokens, mut rest) = (Vec::new(), sql);
    let (mut depth, mut follows_dot) = (0_usize, false);
    while let Some(first) = rest.chars().next() {
        let (kind, length) = next(first, rest, dialect)?;
        let kind = if kind == Kind::Word && follows_dot { Kind::Name } else { kind };
        let (text, after) = rest.split_at(length);
        depth = depth.saturating_sub(usize::from(text == ")"));
        tokens.push(Token { kind, text: text.to_owned(), depth });
        depth += usize::from(text == "(");
        follows_dot = text == "." || follows_dot && kind == Kind::Trivia;
        rest = after;
    }
    Ok(tokens)
}

/// The kind and byte length of the token at the start of `text`.
fn next(first: char, text: &str, dialect: Dialect) -> Result<(Kind, usize), Unclosed> {
    use Dialect::{Mysql, Postgres, Sqlite};
    let after = &text[first.len_utf8()..];
    let string = |text, escapes| quoted(text, escapes).ok_or("a string");
    let word = |kind| (kind, 1 + span(after, is_word_part));
    Ok(match (first, dialect) {
        ('\'', _) | ('"', Mysql) => (Kind::String, string(text, dialect == Mysql)?),
        ('e' | 'E', Postgres) if after.starts_with('\'') => {
            (Kind::String, 1 + string(after, true)?)
        }
        ('b' | 'B' | 'n' | 'N' | 'x' | 'X', _) if after.starts_with('\'') => {
            (Kind::String, 1 + string(after, dialect == Mysql)?)
        }
        ('"', _) | ('`', Mysql | Sqlite) => {
            (Kind::Name, quoted(text, false).ok_or("a quoted name")?)
        }
        ('[', Sqlite) => (Kind::Name, 1 + text.find(']').ok_or("a quoted name")?),
        _ if is_line_comment(text, dialect) => (Kind::Trivia, span(text, |c| c != '\n')),
        ('/', _) if after.starts_with('*') => {
            (Kind::Trivia, block_comment(text, dialect == Postgres).ok_or("a comment")?)
        }
        ('$', Postgres) => dollar(text)?,
        ('?', Mysql | Sqlite) => (Kind::Positional, span(text, |c| c == '?')),
        ('@', Mysql) if after.starts_with('@') => (Kind::Name, 2 + span(&text[2..], is_word_part)),
        ('@', Mysql) => word(Kind::Variable),
        (':', _) if after.starts_with(is_word_start) => {
            let name = &after[..span(after, |c| is_word_part(c) || c == '.')];
            (Kind::Parameter, 1 + name.trim_end_matches('.').len())
        }
        ('@' | '$' | ':', Sqlite) => word(Kind::Positional),
        ('0'..='9', _) => number(text),
        ('.', _) if after.starts_with(|c: char| c.is_ascii_digit()) => match number(text) {
            (Kind::Number, length) => (Kind::Number, length),
            _ => (Kind::Symbol, 1),
        },
        _ if is_word_start(first) => (Kind::Word, span(text, |c| is_word_part(c) || c == '$')),
        _ if first.is_whitespace() => (Kind::Trivia, span(text, char::is_whitespace)),
        _ => (Kind::Symbol, operator(text, dialect).unwrap_or(first.len_utf8())),
    })
}

fn span(text: &str, accept: impl Fn(char) -> bool) -> usize {
    text.find(|c| !accept(c)).unwrap_or(text.len())
}

fn quoted(text: &str, backslash_escapes: bool) -> Option<usize> {
    let (bytes, mut at) = (text.as_bytes(), 1);
    loop {
        at += match *bytes.get(at)? {
            b'\\' if backslash_escapes => 2,
            byte if byte != bytes[0] => 1,
            quote if bytes.get(at + 1) == Some(&quote) => 2,
            _ => return Some(at + 1),
        };
    }
}

fn is_line_comment(text: &str, dialect: Dialect) -> bool {
    let is_mysql = dialect == Dialect::Mysql;
    match text.strip_prefix("--") {
        Some(after) => !is_mysql || after.chars().next().is_none_or(char::is_whitespace),
        None => is_mysql && text.starts_with('#'),
    }
}

fn block_comment(text: &str, nests: bool) -> Option<usize> {
    let (mut depth, mut at) = (1, 2);
    while depth > 0 {
        (depth, at) = match text.as_bytes().get(at..at + 2)? {
            b"/*" if nests => (depth + 1, at + 2),
            b"*/" => (depth - 1, at + 2),
            _ => (depth, at + 1),
        };
    }
    Some(at)
}

fn dollar(text: &str) -> Result<(Kind, usize), Unclosed> {
    let end = 1 + span(&text[1..], is_word_part);
    if text[1..].starts_with(|c: char| c.is_ascii_digit()) {
        return Ok((Kind::Positional, end));
    }
    if !text[end..].starts_with('$') {
        return Ok((Kind::Symbol, 1));
    }
    let (delimiter, body) = text.split_at(end + 1);
    let length = body.find(delimiter).ok_or("a dollar-quoted string")?;
    Ok((Kind::String, length + 2 * delimiter.len()))
}

/// A number, or a MySQL name that begins with a digit. The sign of an exponent is its own token.
fn number(text: &str) -> (Kind, usize) {
    let digits = span(text, |c| c.is_ascii_digit() || c == '.');
    let suffix = &text[digits..][..span(&text[digits..], is_word_part)];
    let is_exponent = suffix.trim_start_matches(['e', 'E']).bytes().all(|c| c.is_ascii_digit());
    let kind = if is_exponent || text.starts_with("0x") { Kind::Number } else { Kind::Name };
    (kind, digits + suffix.len())
}

/// The length of an operator of several characters. Longer operators are listed first.
fn operator(text: &str, dialect: Dialect) -> Option<usize> {
    const COMMON: &str = "->> <=> -> <= >= <> != == || && << >> :: := =>";
    const POSTGRES: &str = "!~~* #>> !~* !~~ ~~* <-> -|- #> #- @> <@ @? @@ ?| ?& ~* !~ ~~ ^@";
    let own = POSTGRES.split(' ').filter(|_| dialect == Dialect::Postgres);
    own.chain(COMMON.split(' ')).find(|operator| text.starts_with(operator)).map(str::len)
}

fn is_word_start(c: char) -> bool {
    c.is_alphabetic() || c == '_'
}

pub fn is_word_part(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}
