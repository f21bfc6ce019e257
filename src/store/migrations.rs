//! Embedded migrations, run under a lock so that several instances may start at once.

use std::cmp::Ordering;
use std::collections::HashSet;

use diesel::connection::SimpleConnection;
use diesel::migration::{Migration, MigrationSource, Result as MigrationResult};
use diesel::prelude::*;
use diesel::sql_types::{Integer, Text};
use diesel_migrations::{EmbeddedMigrations, MigrationHarness};

use super::backend::rows::on_primary;
use super::carry_over::{OLD_CLAIMS, carry_over};
use super::connection::{DbConnection, MultiBackend};
use super::pool::Store;
use super::session::with_migration_lock;

type BoxedMigration = Box<dyn Migration<MultiBackend>>;

/// The history of hapax's migrations. It is separate from diesel's table, so that hapax's versions
/// cannot collide with the user's.
const HISTORY: &str = "hapax_migration";
/// The history of the user's migrations, shared with the diesel CLI.
const USER_HISTORY: &str = "__diesel_schema_migrations";

/// The table format in `hapax_tables`. Earlier releases refuse a higher number, so additive
/// migrations leave it unchanged and are tracked only in the history.
const TABLES_VERSION: i32 = 6;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MigrationStatus {
    /// Names of the migrations that were applied now, oldest first.
    pub applied: Vec<String>,
    /// The number of claims moved from the table of an earlier release.
    pub carried: usize,
}

/// The version of hapax's tables relative to this build.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TablesState {
    UpToDate,
    /// [`migrate`] must run first.
    Old,
    /// A newer release migrated the tables, so this build must not use them.
    Newer(i32),
}

/// Brings hapax's tables up to date. An instance that starts concurrently waits for the lock and
/// then finds nothing to do. An interrupted call can be repeated: MySQL commits DDL implicitly, so
/// its migrations are idempotent, and old claims are moved in resumable steps.
///
/// Fails if a newer release has migrated the tables.
pub fn migrate(connection: &mut DbConnection) -> MigrationResult<MigrationStatus> {
    if let TablesState::Newer(version) = tables_state(connection)? {
        return Err(newer_tables_message(version).into());
    }
    let applied = with_migration_lock(connection, run_pending)?;
    Ok(MigrationStatus { applied, carried: carry_over(connection)? })
}

fn run_pending(connection: &mut DbConnection) -> MigrationResult<Vec<String>> {
    let migrations = ordered(&connection.backend().migrations())?;
    create_history(connection, &migrations)?;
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

/// Creates the history table, and moves in the versions that earlier releases recorded in diesel's
/// table.
fn create_history(
    connection: &mut DbConnection,
    migrations: &[BoxedMigration],
) -> MigrationResult<()> {
    if connection.backend().has_table(HISTORY)? {
        return Ok(());
    }
    let create = format!(
        "DROP TABLE IF EXISTS {HISTORY}_new;
         CREATE TABLE {HISTORY}_new (version VARCHAR(50) NOT NULL PRIMARY KEY)"
    );
    connection.batch_execute(&create)?;
    // Fill the table before renaming it, because MySQL autocommits DDL.
    let rename = format!("ALTER TABLE {HISTORY}_new RENAME TO {HISTORY}");
    if !connection.backend().has_table("held_message")?
        || !connection.backend().has_table(USER_HISTORY)?
    {
        return Ok(connection.batch_execute(&rename)?);
    }
    let versions = migrations.iter().map(|migration| format!("'{}'", migration.name().version()));
    let ours = format!("WHERE version IN ({})", versions.collect::<Vec<_>>().join(", "));
    let fill = format!("INSERT INTO {HISTORY}_new SELECT version FROM {USER_HISTORY} {ours}");
    let delete = format!("DELETE FROM {USER_HISTORY} {ours}");
    Ok(connection.batch_execute(&format!("{fill}; {rename}; {delete}"))?)
}

/// Sorts by version, the order in which diesel runs migrations.
fn ordered(source: &EmbeddedMigrations) -> MigrationResult<Vec<BoxedMigration>> {
    let mut migrations = MigrationSource::<MultiBackend>::migrations(source)?;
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
    let rows: Vec<Row> = on_primary(connection, |connection| sql.load(connection))?;
    Ok(rows.into_iter().map(|row| row.version).collect())
}

/// The names of the user's pending migrations, oldest first. Read-only.
pub fn pending_user_migrations(
    connection: &mut DbConnection,
    migrations: &EmbeddedMigrations,
) -> MigrationResult<Vec<String>> {
    let done = if connection.backend().has_table(USER_HISTORY)? {
        history(connection, USER_HISTORY)?
    } else {
        HashSet::new()
    };
    let pending = ordered(migrations)?
        .into_iter()
        .filter(|migration| !done.contains(&migration.name().version().to_string()));
    Ok(pending.map(|migration| migration.name().to_string()).collect())
}

/// Runs the user's pending migrations under the migration lock, and returns their names.
pub fn migrate_user(
    store: &Store,
    migrations: &EmbeddedMigrations,
) -> MigrationResult<Vec<String>> {
    let pending =
        store.run_alone(|connection| pending_user_migrations(connection, migrations))??;
    if pending.is_empty() {
        return Ok(pending);
    }
    let run = |connection: &mut DbConnection| {
        let pending = pending_user_migrations(connection, migrations)?;
        connection.run_pending_migrations(Borrowed(migrations))?;
        Ok(pending)
    };
    // Some migrations cannot run in a transaction, so a second connection holds the lock if the
    // backend allows it.
    store.run_alone(|connection| {
        if store.kind().has_one_writer {
            with_migration_lock(connection, run)
        } else {
            with_migration_lock(connection, |_| store.run_alone(run)?)
        }
    })?
}

struct Borrowed<'a>(&'a EmbeddedMigrations);

impl MigrationSource<MultiBackend> for Borrowed<'_> {
    fn migrations(&self) -> MigrationResult<Vec<BoxedMigration>> {
        self.0.migrations()
    }
}

pub fn newer_tables_message(version: i32) -> String {
    format!(
        "hapax's tables were made by a newer hapax (table version {version}; this build supports \
         {TABLES_VERSION}); upgrade hapax"
    )
}

pub fn tables_state(connection: &mut DbConnection) -> QueryResult<TablesState> {
    if !connection.backend().has_table("hapax_tables")?
        || !connection.backend().has_table(HISTORY)?
        || connection.backend().has_table(OLD_CLAIMS)?
    {
        return Ok(TablesState::Old);
    }
    let sql = diesel::sql_query("SELECT version FROM hapax_tables");
    let Version { version } = on_primary(connection, |connection| sql.get_result(connection))?;
    Ok(match version.cmp(&TABLES_VERSION) {
        Ordering::Less => TablesState::Old,
        Ordering::Equal if has_pending(connection)? => TablesState::Old,
        Ordering::Equal => TablesState::UpToDate,
        Ordering::Greater => TablesState::Newer(version),
    })
}

fn has_pending(connection: &mut DbConnection) -> QueryResult<bool> {
    let done = history(connection, HISTORY)?;
    let all = ordered(&connection.backend().migrations()).expect("the migrations are embedded");
    Ok(all.iter().any(|migration| !done.contains(&migration.name().version().to_string())))
}

#[derive(QueryableByName)]
struct Version {
    #[diesel(sql_type = Integer)]
    version: i32,
}
