//! Warnings about declared statements that depend on the state of a MySQL or MariaDB server: the
//! procedures that they call, and the global `sql_mode`.

use diesel::backend::Backend;
use diesel::deserialize::{self, FromSql};
use diesel::row::NamedRow;
use diesel::sql_types::{Nullable, Text};
use diesel::{QueryableByName, RunQueryDsl};

use crate::config::{Config, Problem};
use crate::sql::{Routine, Statement, Table};
use crate::store::{Store, TextRow, TransactionError};

/// The most procedures that are read for one statement.
const MAX_PROCEDURES: usize = 32;

/// Returns the warnings for all declared appliers; none on other databases. Blocks.
pub fn warnings(store: &Store, config: &Config) -> Vec<Problem> {
    let mut problems = Vec::new();
    if store.kind().feature != "mysql" {
        return problems;
    }
    for (index, applier) in config.appliers.iter().enumerate() {
        for (number, statement) in (1..).zip(applier.statements()) {
            let found = procedures(store, statement).into_iter().chain(quotes(store, statement));
            problems.extend(found.map(|text| {
                Problem::new(format!("applier[{index}].sql"), format!("statement {number} {text}"))
            }));
        }
        for (emit, query) in applier.queries() {
            let key = format!("applier[{index}].emit[{emit}].sql");
            problems.extend(
                quotes(store, query).map(|text| Problem::new(key, format!("the query {text}"))),
            );
        }
    }
    problems
}

fn quotes(store: &Store, statement: &Statement) -> Option<String> {
    let quoted = statement.double_quoted().join(", ");
    if quoted.is_empty() {
        return None;
    }
    let query = diesel::sql_query("SELECT @@GLOBAL.sql_mode AS sentence");
    let server = match store.read_here(|tx| query.get_result::<TextRow>(tx)) {
        Ok(TextRow { text: modes }) if !modes.contains("ANSI_QUOTES") => return None,
        Ok(_) => "although the server's sql_mode has ANSI_QUOTES".to_owned(),
        Err(error) => format!("and could not read the server's sql_mode ({error})"),
    };
    Some(format!(
        "contains {quoted}: hapax reads double-quoted text as a string, {server}; use backticks \
         for names and single quotes for strings"
    ))
}

/// Checks every procedure that `statement` calls, directly or indirectly.
fn procedures(store: &Store, statement: &Statement) -> Vec<String> {
    let mut queue = Vec::from_iter(statement.procedure());
    let mut found = Vec::new();
    for index in 0..MAX_PROCEDURES {
        let Some(procedure) = queue.get(index).cloned() else { break };
        let verb = if index == 0 { "calls" } else { "indirectly calls" };
        let subject = format!("{verb} the procedure {}", procedure.backquoted());
        let unread = |reason: &str| {
            format!(
                "{subject}, which hapax could not read ({reason}); make sure that it uses no \
                 COMMIT, ROLLBACK, START TRANSACTION or @variables"
            )
        };
        let routine = match definition(store, &procedure) {
            Ok(Definition { sql: Some(sql), sql_mode }) => Routine::scan(&sql, &sql_mode)
                .ok_or_else(|| unread("its definition has an unclosed string or comment")),
            Ok(_) => Err(unread("the database user lacks permission")),
            // The database is unreachable. Stop, or each remaining lookup would also time out.
            Err(TransactionError::Store(error)) => {
                found.push(unread(&error.to_string()));
                return found;
            }
            Err(error) => Err(unread(&error.to_string())),
        };
        let Ok(routine) = routine.map_err(|warning| found.push(warning)) else { continue };
        found.extend(hazards(&routine).iter().map(|text| format!("{subject}, which {text}")));
        for Table { schema, name } in routine.calls {
            // A procedure runs with its own schema as the default.
            let called = Table { schema: schema.or_else(|| procedure.schema.clone()), name };
            if !queue.contains(&called) {
                queue.push(called);
            }
        }
    }
    if queue.len() > MAX_PROCEDURES {
        found.push(format!(
            "calls more than {MAX_PROCEDURES} procedures; the rest were not checked for COMMIT \
             and @variables"
        ));
    }
    found
}

fn hazards(routine: &Routine) -> Vec<String> {
    let mut found = Vec::new();
    if !routine.transaction_control.is_empty() {
        found.push(format!(
            "contains {}: ending hapax's transaction leaves the event in doubt (`unclear`); \
             remove transaction control, and use SIGNAL or RESIGNAL to fail an event",
            Vec::from_iter(routine.transaction_control.iter().copied()).join(", ")
        ));
    }
    if !routine.variables.is_empty() {
        found.push(format!(
            "uses {}: session variables can leak a value from one event to the next; \
             DECLARE a local variable instead",
            Vec::from_iter(routine.variables.iter().map(String::as_str)).join(", ")
        ));
    }
    if routine.has_dynamic_sql {
        found.push("runs dynamic SQL that was not checked for COMMIT and @variables".into());
    }
    found
}

struct Definition {
    /// `None` if the database user lacks permission to read the definition.
    sql: Option<String>,
    sql_mode: String,
}

// Not derived, because the column's name contains a space.
impl<DB: Backend> QueryableByName<DB> for Definition
where
    String: FromSql<Text, DB>,
{
    fn build<'a>(row: &impl NamedRow<'a, DB>) -> deserialize::Result<Self> {
        Ok(Self {
            sql: NamedRow::get::<Nullable<Text>, Option<String>>(row, "Create Procedure")?,
            sql_mode: NamedRow::get::<Text, String>(row, "sql_mode")?,
        })
    }
}

/// Uses SHOW, because `information_schema.routines` can drop the escapes from string literals.
fn definition(store: &Store, procedure: &Table) -> Result<Definition, TransactionError> {
    let query = diesel::sql_query(format!("SHOW CREATE PROCEDURE {}", procedure.backquoted()));
    store.read_here(|tx| query.get_result(tx))
}
