//! SQL statements with `:name` parameters, and what can be learned from them without a database.
//!
//! The lexer decides what is sent: the user's text, unchanged apart from parameters. A normalised
//! copy without comments or string contents goes to `sqlparser`, whose syntax tree is used for
//! analysis only. A statement that `sqlparser` rejects still runs.

mod analysis;
mod batch;
mod destination;
mod lexer;
mod lint;
mod normalize;
mod nulls;
mod routine;
mod schema;
mod statement;
#[cfg(test)]
mod tests;
mod tree;
mod uses;

pub use self::batch::BATCH;
#[cfg(feature = "mysql")]
pub use self::destination::backquote;
pub use self::destination::{Destination, Role, Table, Use};
pub use self::lexer::Dialect;
pub use self::lint::lint;
pub use self::routine::Routine;
pub use self::schema::names_schema;
pub use self::statement::{Piece, Statement, Verb};
