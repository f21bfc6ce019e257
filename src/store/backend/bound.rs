//! A statement and its values as a diesel query. Each backend implements the binding.

use diesel::RunQueryDsl;
use diesel::backend::Backend;
use diesel::query_builder::{AstPass, QueryId};
use diesel::result::QueryResult;

use crate::sql::{Piece, Statement};
use crate::store::types::Value;

/// Has no static query id, so diesel caches the prepared statement by its SQL text.
pub struct Bound<'a>(Vec<Part<'a>>);

enum Part<'a> {
    Text(&'a str),
    Value(&'a Value<'a>),
}

impl<'a> Bound<'a> {
    pub fn new(statement: &'a Statement, values: impl IntoIterator<Item = &'a Value<'a>>) -> Self {
        let mut values = values.into_iter();
        let part = |piece: &'a Piece| match piece {
            Piece::Text(text) => Part::Text(text),
            Piece::Parameter(_) => Part::Value(values.next().expect("each parameter has a value")),
        };
        Self(statement.pieces().iter().map(part).collect())
    }

    /// Writes the SQL, and calls `push` to bind each value.
    pub fn walk<'b, DB: Backend>(
        &'b self,
        out: &mut AstPass<'_, 'b, DB>,
        push: impl Fn(&mut AstPass<'_, 'b, DB>, &'b Value<'a>) -> QueryResult<()>,
    ) -> QueryResult<()> {
        self.0.iter().try_for_each(|part| match part {
            Part::Text(text) => {
                out.push_sql(text);
                Ok(())
            }
            Part::Value(value) => push(out, value),
        })
    }
}

impl QueryId for Bound<'_> {
    type QueryId = ();
    const HAS_STATIC_QUERY_ID: bool = false;
}

impl<C> RunQueryDsl<C> for Bound<'_> {}
