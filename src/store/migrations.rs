//! Embedded migrations, run under a lock so that several instances may start at once.

use std::cmp::Ordering;
use std::collections::HashSet;

use diesel::connection::SimpleConnection;
use diesel::migration::{Migration, MigrationSource, Result as MigrationResult};
use diesel::prelude::*;
use diesel::result::QueryResult;
use diesel::sql_types::{Integer, Text};
use diesel_migrations::{EmbeddedMigrations, MigrationHarness};

use super::carry_over::{OLD_CLAIMS, carry_over};
use super::databases::DbConnection;
use super::pool::Store;
use super::session::{alone, at_primary};

type Backend = <DbConnection as Connection>::Backend;

/// Which of hapax's migrations were run. Diesel's own table is the user's: two histories in one would take each other's
/// versions for done.
const HISTORY: &str = "hapax_migration";
/// Which of the user's were, by diesel and its command line.
const USERS_HISTORY: &str = "__diesel_schema_migrations";

/// The table format in `hapax_tables`. Earlier releases refuse a higher number, so additive
/// migrations leave it unchanged and are tracked only in the history.
const TABLES_VERSION: i32 = 6;

/// What [`migrate`] did.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MigrationStatus {
    /// Names of the migrations that were applied now, oldest first.
    pub applied: Vec<String>,
    /// Claims that were carried over from an older table.
    pub carried: usize,
}

/// How the tables are, compared with what this program knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TablesState {
    /// As they are to be.
    UpToDate,
    /// [`migrate`] has to bring them up to date.
    Old,
    /// A newer program made them: what this one does with them would be wrong.
    Newer(i32),
}

/// Brings the tables up to date under a lock, so an instance that starts at the same time waits and then
/// finds nothing to do. On MySQL each statement that creates a table commits; there the migrations are
/// written so that they can be run again. Claims of an older table are carried over in steps; if it
/// is interrupted, the next call goes on.
///
/// # Errors
/// The database refused a statement, for instance for want of the right to create tables; or a newer
/// program made the tables.
pub fn migrate(connection: &mut DbConnection) -> MigrationResult<MigrationStatus> {
    if let TablesState::Newer(version) = tables_state(connection)? {
        return Err(newer_tables(version).into());
    }
    let applied = alone(connection, run_pending)?;
    Ok(MigrationStatus { applied, carried: carry_over(connection)? })
}

fn run_pending(connection: &mut DbConnection) -> MigrationResult<Vec<String>> {
    let migrations = ordered(&connection.database().migrations())?;
    begin_history(connection, &migrations)?;
    let done = history(connection, HISTORY)?;
    let mut applied = Vec::new();
    for migration in migrations {
        let version = migration.name().version().to_string();
        if done.contains(&version) {
            continue;
        }
        connection.transaction(|connection| -> MigrationResult<()> {
            migration.run(connection)?;
            Ok(connection.batch_execute(&format!("INSERT INTO {HISTORY} VALUES ('{version}')"))?)
        })?;
        applied.push(migration.name().to_string());
    }
    Ok(applied)
}

/// Takes hapax's versions out of diesel's table, in which they were before this one was there.
fn begin_history(
    connection: &mut DbConnection,
    migrations: &[Box<dyn Migration<Backend>>],
) -> MigrationResult<()> {
    if connection.database().has_table(HISTORY)? {
        return Ok(());
    }
    let create = format!(
        "DROP TABLE IF EXISTS {HISTORY}_new;
         CREATE TABLE {HISTORY}_new (version VARCHAR(50) NOT NULL PRIMARY KEY)"
    );
    connection.batch_execute(&create)?;
    // It gets its name when it is filled: on MySQL each statement that changes tables is committed by itself.
    let rename = format!("ALTER TABLE {HISTORY}_new RENAME TO {HISTORY}");
    if !connection.database().has_table("held_message")?
        || !connection.database().has_table(USERS_HISTORY)?
    {
        return Ok(connection.batch_execute(&rename)?);
    }
    let versions = migrations.iter().map(|migration| format!("'{}'", migration.name().version()));
    let ours = format!("WHERE version IN ({})", versions.collect::<Vec<_>>().join(", "));
    let fill = format!("INSERT INTO {HISTORY}_new SELECT version FROM {USERS_HISTORY} {ours}");
    let forget = format!("DELETE FROM {USERS_HISTORY} {ours}");
    Ok(connection.batch_execute(&format!("{fill}; {rename}; {forget}"))?)
}

/// By version, as diesel runs them.
fn ordered(source: &EmbeddedMigrations) -> MigrationResult<Vec<Box<dyn Migration<Backend>>>> {
    let mut migrations = MigrationSource::<Backend>::migrations(source)?;
    migrations.sort_by_cached_key(|migration| migration.name().version().to_string());
    Ok(migrations)
}

fn history(connection: &mut DbConnection, table: &str) -> QueryResult<HashSet<String>> {
    #[derive(QueryableByName)]
    struct Row {
        #[diesel(sql_type = Text)]
        version: String,
    }
    let sql = diesel::sql_query(format!("SELECT version FROM {table}"));
    let rows: Vec<Row> = at_primary(connection, |connection| sql.load(connection))?;
    Ok(rows.into_iter().map(|row| row.version).collect())
}

/// Names of the user's migrations that were not run yet, oldest first. Changes nothing.
///
/// # Errors
/// The database's.
pub fn pending_of_user(
    connection: &mut DbConnection,
    migrations: &EmbeddedMigrations,
) -> MigrationResult<Vec<String>> {
    let done = match connection.database().has_table(USERS_HISTORY)? {
        true => history(connection, USERS_HISTORY)?,
        false => HashSet::new(),
    };
    let pending = ordered(migrations)?
        .into_iter()
        .filter(|migration| !done.contains(&migration.name().version().to_string()));
    Ok(pending.map(|migration| migration.name().to_string()).collect())
}

/// Brings the user's own tables up to date, as diesel's command line does, under the same lock as hapax's. Returns the
/// names of what was run.
///
/// # Errors
/// As [`migrate`].
pub fn migrate_user(
    store: &Store,
    migrations: &EmbeddedMigrations,
) -> MigrationResult<Vec<String>> {
    let pending = store.run_alone(|connection| pending_of_user(connection, migrations))??;
    if pending.is_empty() {
        return Ok(pending);
    }
    let run = |connection: &mut DbConnection| {
        let pending = pending_of_user(connection, migrations)?;
        connection.run_pending_migrations(Borrowed(migrations))?;
        Ok(pending)
    };
    // Another connection keeps the lock where it can, for some migrations must not be in a transaction.
    store.run_alone(|connection| match store.kind().has_one_writer {
        true => alone(connection, run),
        false => alone(connection, |_| store.run_alone(run)?),
    })?
}

struct Borrowed<'a>(&'a EmbeddedMigrations);

impl MigrationSource<Backend> for Borrowed<'_> {
    fn migrations(&self) -> MigrationResult<Vec<Box<dyn Migration<Backend>>>> {
        self.0.migrations()
    }
}

/// Why this program must not use the tables.
pub fn newer_tables(version: i32) -> String {
    format!(
        "hapax's tables were made by a newer hapax (version {version}; this one knows \
         {TABLES_VERSION}); use that one"
    )
}

/// How the tables are.
///
/// # Errors
/// The database's.
pub fn tables_state(connection: &mut DbConnection) -> QueryResult<TablesState> {
    if !connection.database().has_table("hapax_tables")?
        || !connection.database().has_table(HISTORY)?
        || connection.database().has_table(OLD_CLAIMS)?
    {
        return Ok(TablesState::Old);
    }
    let sql = diesel::sql_query("SELECT version FROM hapax_tables");
    let Version { version } = at_primary(connection, |connection| sql.get_result(connection))?;
    Ok(match version.cmp(&TABLES_VERSION) {
        Ordering::Less => TablesState::Old,
        Ordering::Equal if has_pending(connection)? => TablesState::Old,
        Ordering::Equal => TablesState::UpToDate,
        Ordering::Greater => TablesState::Newer(version),
    })
}

fn has_pending(connection: &mut DbConnection) -> QueryResult<bool> {
    let done = history(connection, HISTORY)?;
    let all = ordered(&connection.database().migrations()).expect("the migrations are embedded");
    Ok(all.iter().any(|migration| !done.contains(&migration.name().version().to_string())))
}

#[derive(QueryableByName)]
struct Version {
    #[diesel(sql_type = Integer)]
    version: i32,
}
