//! Runs every analysis once, so that the syntax tree need not be kept.

use std::collections::BTreeSet;
use std::thread;

use sqlparser::parser::ParserError;

use super::destination::Use;
use super::lexer::{Dialect, Token};
use super::{batch, normalize, nulls, uses};

/// Longer statements are not parsed.
const MAX_TOKENS: usize = 10_000;
/// Stack for the 50 levels of nesting that `sqlparser` allows, in an unoptimised build.
const BASE_STACK: usize = 32 << 20;
/// `a + b + …` gives a tree as deep as the chain is long, which `sqlparser` does not limit.
const STACK_PER_TOKEN: usize = 16 << 10;

/// Parameters are identified by the index of their occurrence.
#[derive(Debug, Default)]
pub struct Analysis {
    pub parse_error: Option<String>,
    pub uses: Vec<Option<Use>>,
    /// Parameters in `column = :name` conditions, unless the column is updated.
    pub keys: BTreeSet<usize>,
    /// Parameters that make a calculation NULL.
    pub nulls: BTreeSet<usize>,
    pub assignments: Vec<uses::Assigned>,
    pub has_ungrouped_update: bool,
}

impl Analysis {
    pub fn new(tokens: &[Token], dialect: Dialect) -> Self {
        Self::on_own_stack(tokens, dialect).unwrap_or_else(|error| Self {
            parse_error: Some(error),
            uses: tokens.iter().filter_map(Token::parameter).map(|_| None).collect(),
            nulls: nulls::in_tokens(tokens),
            has_ungrouped_update: batch::in_tokens(tokens),
            ..Self::default()
        })
    }

    /// Analyses on a thread with a large stack, because all tree operations recurse.
    fn on_own_stack(tokens: &[Token], dialect: Dialect) -> Result<Self, String> {
        if tokens.len() > MAX_TOKENS {
            return Err(format!("it has more than {MAX_TOKENS} tokens"));
        }
        thread::scope(|scope| {
            thread::Builder::new()
                .stack_size(BASE_STACK + STACK_PER_TOKEN * tokens.len())
                .spawn_scoped(scope, || Self::from_tree(tokens, dialect))
                .map_err(|error| format!("cannot start the parser thread: {error}"))?
                .join()
                .map_err(|_| "the parser panicked")?
        })
    }

    fn from_tree(tokens: &[Token], dialect: Dialect) -> Result<Self, String> {
        let tree = normalize::parse(tokens, dialect).map_err(|error| match error {
            ParserError::TokenizerError(text) | ParserError::ParserError(text) => text,
            ParserError::RecursionLimitExceeded => "it is nested too deeply".to_owned(),
        })?;
        let names: Vec<&str> = tokens.iter().filter_map(Token::parameter).collect();
        let uses::Found { uses, keys, assignments } = uses::find(&tree, &names);
        Ok(Self {
            parse_error: None,
            uses,
            keys,
            nulls: nulls::in_tree(&tree, tokens, &names, dialect),
            assignments,
            has_ungrouped_update: batch::in_tree(&tree, &names),
        })
    }
}
