//! Every case goes through [`parse`], which also tests the property that formatting is irrelevant.

mod guards;
mod lexing;
mod uses;

use rand::prelude::*;

use super::Dialect::{Mysql, Postgres, Sqlite};
use super::lexer::{Kind, tokenize};
use super::*;

const ALL: &[Dialect] = &[Postgres, Mysql, Sqlite];
const NOISE: &[&str] = &[
    "group by",
    "状态：1=已付",
    "+ :x",
    "where",
    "for update",
    "limit 1",
    "(",
    ")",
    ";",
    "@v ?",
    "shop.t",
    "on duplicate key",
    "last_insert_id()",
    "order by",
    "returning",
    "😀",
    "\"`",
    "--",
];

/// Parses `sql`, and asserts that comments, spacing, letter case and strings change no result.
fn parse(sql: &str, dialect: Dialect) -> Statement {
    let parse = |sql: &str| Statement::parse(sql, dialect).unwrap_or_else(|e| panic!("{sql}: {e}"));
    let statement = parse(sql);
    for seed in 0..4 {
        let other = reformat(sql, dialect, &mut StdRng::seed_from_u64(seed + 4 * sql.len() as u64));
        assert_eq!(results(&parse(&other)), results(&statement), "{dialect:?}: {other}");
    }
    statement
}

/// Like [`parse`], for a statement that must have a syntax tree.
fn analyse(sql: &str, dialect: Dialect) -> Statement {
    let statement = parse(sql, dialect);
    assert_eq!(statement.parse_error(), None, "{dialect:?}: {sql}");
    statement
}

fn reformat(sql: &str, dialect: Dialect, rng: &mut StdRng) -> String {
    let (mut output, uppercase_even) = (String::new(), rng.random::<bool>());
    for token in tokenize(sql, dialect).unwrap().into_iter().filter(|it| it.kind != Kind::Trivia) {
        let noise = NOISE.choose(rng).unwrap();
        output += &match rng.random_range(0..5) {
            0 => format!("/* '{noise} */"),
            1 => format!(" -- '{noise}\n"),
            2 if dialect == Mysql => format!("#{noise}\n"),
            _ => "\r\n\t ".to_owned(),
        };
        output += &match token.kind {
            // Table names may be case-sensitive, so each word keeps one spelling.
            Kind::Word if (token.text.len() % 2 == 0) == uppercase_even => {
                token.text.to_uppercase()
            }
            Kind::Word => token.text.to_lowercase(),
            Kind::String => format!("'{noise}'"),
            _ => token.text,
        };
    }
    output
}

fn results(it: &Statement) -> String {
    let parameters: Vec<_> = it
        .parameter_names()
        .map(|name| (name, it.null_propagates(name), it.reads_as_json(name)))
        .collect();
    let flags = [
        it.returns_rows(),
        it.is_ordered(),
        it.needs_limit_for_order(),
        it.begins_with("update"),
        it.names_schema("shop"),
        it.has_ungrouped_batch_update(),
        it.has_unreliable_mysql_row_count(),
    ];
    let keys = (it.row_key_parameters(), it.where_parameters().collect::<Vec<_>>());
    let all = (parameters, flags, keys, it.verb(), it.uses(), lint(&[(it, false)], |_, _| false));
    format!("{all:?}").to_lowercase()
}

#[test]
fn damaged_statements_never_panic() {
    let sql = "INSERT INTO t (a, `b`) VALUES (:a + .5e3, E'\\''), ((SELECT :batch ->> 'é'), $$x$$) \
               ON DUPLICATE KEY UPDATE a = excluded.a + VALUES(a) /* 中 */ + JSON_TABLE([c])";
    let mut rng = StdRng::seed_from_u64(1);
    let mut accepted = 0;
    for _ in 0..500 {
        let mut text: Vec<String> = sql.chars().map(String::from).collect();
        for _ in 0..rng.random_range(0..3) {
            *text.choose_mut(&mut rng).unwrap() = (*NOISE.choose(&mut rng).unwrap()).to_owned();
        }
        let text = text[..rng.random_range(0..=text.len())].concat();
        names_schema(&text, "shop");
        Routine::scan(&text, "ANSI_QUOTES");
        for statement in ALL.iter().filter_map(|dialect| Statement::parse(&text, *dialect).ok()) {
            assert!(!results(&statement).contains("panicked"), "{text}");
            assert_eq!(statement.uses().len(), statement.parameter_names().count());
            accepted += 1;
        }
    }
    assert!(accepted > 250, "{accepted}");
}

#[test]
fn deep_and_long_expressions_do_not_overflow_the_stack() {
    let nestings = [
        ("(", ")"),
        ("abs(", ")"),
        ("(SELECT ", ")"),
        ("- ", ""),
        ("NOT ", ""),
        ("CASE WHEN a THEN ", " END"),
        ("CAST(", " AS CHAR)"),
        ("(SELECT 1 FROM (", ") t)"),
        ("", "+a"),
        ("", "*:y"),
        ("", "||a"),
        ("", " OR a"),
        ("", "->'a'"),
        ("", " NOTNULL"),
        ("", " UNION SELECT 1"),
    ];
    for (open, close) in nestings {
        for depth in [45, 1000, 4990] {
            let sql = format!("SELECT 1 + :x, {}a{}", open.repeat(depth), close.repeat(depth));
            assert!(Statement::parse(&sql, Sqlite).unwrap().null_propagates("x"), "{open}{close}");
        }
    }
}
