//! Derives hapax's `sql_mode` from the server's, enforcing strict mode and default syntax.

use diesel::connection::SimpleConnection;
use diesel::prelude::*;

use crate::store::backend::rows::{TextRow, on_primary};

/// Without strict mode, MySQL truncates a value that does not fit and only warns.
const ADDED: [&str; 3] =
    ["STRICT_ALL_TABLES", "ERROR_FOR_DIVISION_BY_ZERO", "NO_ENGINE_SUBSTITUTION"];

const REMOVED: &[&str] = &[
    // These change how a statement is parsed. Quoting and statement analysis assume the default.
    "ANSI_QUOTES",
    "HIGH_NOT_PRECEDENCE",
    "IGNORE_SPACE",
    "NO_BACKSLASH_ESCAPES",
    "PIPES_AS_CONCAT",
    "REAL_AS_FLOAT",
    "SIMULTANEOUS_ASSIGNMENT",
    // These alter values or accept invalid ones.
    "ALLOW_INVALID_DATES",
    "EMPTY_STRING_IS_NULL",
    "PAD_CHAR_TO_FULL_LENGTH",
    // Combination modes would re-enable the modes above. Their other components are kept.
    "ANSI",
    "DB2",
    "MAXDB",
    "MSSQL",
    "MYSQL323",
    "MYSQL40",
    "ORACLE",
    "POSTGRESQL",
];

/// In MariaDB's ORACLE mode, `BEGIN` opens a block, so diesel cannot start a transaction.
pub(super) fn disable_oracle_parser(connection: &mut MysqlConnection) -> QueryResult<()> {
    // Replace ORACLE with ANSI_QUOTES (already set), since EMPTY_STRING_IS_NULL makes '' NULL.
    connection.batch_execute("SET SESSION sql_mode = REPLACE(@@sql_mode, 'ORACLE', 'ANSI_QUOTES')")
}

/// Sets `sql_mode` on a new connection. Returns the SQL assignment for reuse in transactions.
pub(super) fn configure(connection: &mut MysqlConnection) -> QueryResult<String> {
    let query = diesel::sql_query("SELECT @@session.sql_mode AS sentence");
    let initial: TextRow = on_primary(connection, |connection| query.get_result(connection))?;
    let kept = initial.text.split(',');
    let kept = kept.filter(|mode| !mode.is_empty() && !REMOVED.contains(mode));
    let assignment = format!("sql_mode = '{}'", kept.chain(ADDED).collect::<Vec<_>>().join(","));
    connection.batch_execute(&format!("SET SESSION {assignment}"))?;
    Ok(assignment)
}
