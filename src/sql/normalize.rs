//! Rewrites tokens for `sqlparser`: empties literals, numbers parameters and replaces unsupported
//! vendor syntax. The result is only analysed, never run.

use sqlparser::ast;
use sqlparser::dialect::{self, PostgreSqlDialect};
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token as ParserToken, Tokenizer};

use super::lexer::{Dialect, Kind, Token, enclosing, starts_with};

/// `-> 'path'` becomes a cast to this type on MySQL and SQLite, where the operator binds more
/// tightly than `sqlparser` assumes.
pub const JSON_MEMBER: &str = "hapax_json_member";

/// Patterns for [`starts_with`] and their replacements. The first match applies.
type Rewrites = &'static [(&'static str, &'static str)];

const COMMON: Rewrites = &[
    ("IS NOT DISTINCT FROM", "<=>"),
    ("IS DISTINCT FROM", "<>"),
    ("REPLACE INTO", "INSERT INTO"),
    ("AS NOT MATERIALIZED (", "AS ("),
    ("AS MATERIALIZED (", "AS ("),
];
const POSTGRES: Rewrites = &[
    ("FOR NO KEY UPDATE", "FOR UPDATE"),
    ("FOR KEY SHARE", "FOR SHARE"),
    ("BETWEEN SYMMETRIC", "BETWEEN"),
    ("ISNULL", "IS NULL"),
];
const MYSQL: Rewrites = &[
    ("IGNORE INDEX|KEY", "IGNORE INDEX"),
    ("LOW_PRIORITY|HIGH_PRIORITY|DELAYED|IGNORE", ""),
    ("DELETE QUICK", "DELETE"),
    ("LOCK IN SHARE MODE", ""),
    ("WITH ROLLUP", ""),
    ("NEXT|PREVIOUS VALUE FOR", ""),
    ("SOUNDS LIKE", "LIKE"),
    ("MOD (", "MOD ("),
    ("MOD|DIV", "%"),
    ("&&", "AND"),
    (":=", "="),
    ("!", "NOT"),
    ("YEAR_MONTH|DAY_HOUR|DAY_MINUTE|DAY_SECOND|HOUR_MINUTE|HOUR_SECOND|MINUTE_SECOND", "DAY"),
];
const SQLITE: Rewrites = &[
    ("INSERT OR REPLACE|IGNORE|ABORT|FAIL|ROLLBACK", "INSERT"),
    ("NOT INDEXED", ""),
    ("GLOB|MATCH|REGEXP (", "LIKE ("),
    ("GLOB|REGEXP", "LIKE"),
    ("ISNULL", "IS NULL"),
    ("IS NULL", "IS NULL"),
    ("IS NOT NULL", "IS NOT NULL"),
    ("IS NOT", "<>"),
    ("IS", "<=>"),
];

pub fn parse(tokens: &[Token], dialect: Dialect) -> Result<ast::Statement, ParserError> {
    let grammar = dialect.grammar();
    let (mut output, mut at, mut parameters) = (Vec::new(), 0, 0);
    while let Some(token) = tokens.get(at) {
        let rewritten = rewrite(tokens, at, dialect);
        match (rewritten, token.kind) {
            (Some((_, text)), _) => output.extend(Tokenizer::new(grammar, text).tokenize()?),
            (_, Kind::Parameter) => output.push(ParserToken::Placeholder(format!("${parameters}"))),
            (_, Kind::String) => output.push(ParserToken::SingleQuotedString(String::new())),
            (_, Kind::Number) => output.push(ParserToken::Number("1".into(), false)),
            (_, Kind::Word) => output.push(ParserToken::make_word(&token.text, None)),
            (_, Kind::Name) => {
                output.extend(token.name().map(|name| ParserToken::make_word(&name, Some('"'))));
            }
            _ => output.extend(Tokenizer::new(grammar, &token.text).tokenize()?),
        }
        let length = rewritten.map_or(1, |(length, _)| length);
        parameters += tokens[at..].iter().take(length).filter_map(Token::parameter).count();
        at += length;
    }
    parse_with(grammar, output.clone()).or_else(|error| match dialect {
        // SQLite accepts some PostgreSQL syntax that `sqlparser`'s SQLite dialect rejects.
        Dialect::Sqlite => parse_with(&PostgreSqlDialect {}, output).or(Err(error)),
        Dialect::Postgres | Dialect::Mysql => Err(error),
    })
}

fn parse_with(
    grammar: &dyn dialect::Dialect,
    tokens: Vec<ParserToken>,
) -> Result<ast::Statement, ParserError> {
    let mut parser = Parser::new(grammar).with_tokens(tokens);
    let statement = parser.parse_statement()?;
    parser.expect_token(&ParserToken::EOF)?;
    Ok(statement)
}

/// How many tokens to replace at `at`, and with what.
fn rewrite(tokens: &[Token], at: usize, dialect: Dialect) -> Option<(usize, &'static str)> {
    let (before, rest) = tokens.split_at(at);
    let is = |pattern| starts_with(rest, pattern);
    let precedes_literal =
        rest.get(1).is_some_and(|next| matches!(next.kind, Kind::String | Kind::Number));
    let (is_mysql, is_sqlite) = (dialect == Dialect::Mysql, dialect == Dialect::Sqlite);
    if is("ON CONFLICT|DUPLICATE") {
        // End the SELECT with LIMIT, or ON would be parsed as an alias or a join condition.
        let mut statement = before.iter().rev().take_while(|token| token.depth >= rest[0].depth);
        let last_clause = statement
            .find(|it| it.depth == rest[0].depth && it.is("SELECT|LIMIT|FETCH|UPDATE|SHARE"));
        let selects = last_clause.is_some_and(|token| token.is("SELECT"));
        if is_mysql {
            return (selects && is("ON DUPLICATE KEY")).then_some((1, "LIMIT 1 ON"));
        }
        // The conflict target is dropped, because it may have expressions and a predicate.
        let length = rest.iter().position(|token| token.is("DO"))?;
        return Some((length, if selects { "LIMIT 1 ON CONFLICT" } else { "ON CONFLICT" }));
    }
    if (is_mysql || is_sqlite) && is("->|->>") && precedes_literal {
        return Some((2, ":: hapax_json_member"));
    }
    if is_sqlite && is("INDEXED BY") || is_mysql && is("CHARACTER SET") {
        return Some((3, ""));
    }
    if is_mysql {
        if at == 0 && is("DO") {
            return Some((1, "SELECT"));
        }
        if is("COLLATE") || is("CHARSET utf8|utf8mb3|utf8mb4|latin1|gbk|ascii") {
            return Some((2, ""));
        }
        if is(". *") && rest[0].depth == 0 && starts_with(tokens, "DELETE") {
            return Some((2, ""));
        }
        if is("PARTITION (") {
            return Some((enclosing(rest, 2).len() + 3, ""));
        }
        if is(",") && rest[0].depth == 0 && is_in_updated_tables(before) {
            return Some((1, "CROSS JOIN"));
        }
    }
    let own = match dialect {
        Dialect::Postgres => POSTGRES,
        Dialect::Mysql => MYSQL,
        Dialect::Sqlite => SQLITE,
    };
    let (pattern, text) = COMMON.iter().chain(own).find(|(pattern, _)| is(pattern))?;
    Some((pattern.split(' ').count(), text))
}

/// Whether `before` ends between the UPDATE and the SET of an UPDATE statement.
fn is_in_updated_tables(before: &[Token]) -> bool {
    let mut clauses = before.iter().filter(|it| it.depth == 0 && it.is("INSERT|SELECT|UPDATE|SET"));
    clauses.next().is_some_and(|first| first.is("UPDATE")) && clauses.next().is_none()
}
