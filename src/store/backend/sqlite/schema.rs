use diesel::connection::{AnsiTransactionManager, SimpleConnection};
use diesel::prelude::*;
use diesel::sql_types::Text;
use diesel_migrations::{EmbeddedMigrations, embed_migrations};

use crate::store::backend::rows::NumberRow;
use crate::store::backend::traits::{Column, SchemaOps};

const MIGRATIONS: EmbeddedMigrations = embed_migrations!("migrations/sqlite");

impl SchemaOps for SqliteConnection {
    /// Disables foreign keys, which a migration cannot do inside its transaction. Otherwise
    /// rebuilding a table would cascade deletes to the rows that reference it.
    fn acquire_migration_lock(&mut self) -> QueryResult<()> {
        self.batch_execute("PRAGMA foreign_keys = OFF")?;
        AnsiTransactionManager::begin_transaction_sql(self, "BEGIN IMMEDIATE")
    }

    fn foreign_key_violations(&mut self) -> QueryResult<i64> {
        let sql = "SELECT count(*) AS number FROM pragma_foreign_key_check";
        Ok(diesel::sql_query(sql).get_result::<NumberRow>(self)?.number)
    }

    fn migrations(&self) -> EmbeddedMigrations {
        MIGRATIONS
    }

    /// A single-column INTEGER PRIMARY KEY is auto-incremented.
    fn columns(&mut self) -> QueryResult<Vec<Column>> {
        let sql = "SELECT m.name AS table_name, c.name AS name, 'quote(`' || c.name || '`)' AS as_text,
                CASE WHEN c.pk = 1 AND upper(c.type) = 'INTEGER'
                    AND (SELECT count(*) FROM pragma_table_info(m.name) k WHERE k.pk > 0) = 1 THEN m.name || '.' || c.name ELSE
                    (SELECT f.\"table\" || '.' || coalesce(f.\"to\",
                         (SELECT k.name FROM pragma_table_info(f.\"table\") k WHERE k.pk = 1))
                     FROM pragma_foreign_key_list(m.name) f WHERE f.\"from\" = c.name) END AS numbered_as
            FROM sqlite_master m, pragma_table_info(m.name) c
            WHERE m.type = 'table' AND m.name NOT LIKE 'sqlite\\_%' ESCAPE '\\' ORDER BY m.name, c.cid";
        diesel::sql_query(sql).load(self)
    }

    /// SQLite creates the file when it is first opened.
    fn create_scratch_schema(&mut self, _: &str) -> QueryResult<()> {
        Ok(())
    }

    fn drop_scratch_schema(&mut self, _: &str, path: &str) -> QueryResult<()> {
        for suffix in ["", "-wal", "-shm"] {
            _ = std::fs::remove_file(format!("{path}{suffix}"));
        }
        Ok(())
    }

    fn end_sessions(&mut self, _: &str) -> QueryResult<usize> {
        Ok(0)
    }

    fn has_table(&mut self, name: &str) -> QueryResult<bool> {
        let sql = "SELECT count(*) AS number FROM sqlite_master WHERE type = 'table' AND name = ?";
        Ok(diesel::sql_query(sql).bind::<Text, _>(name).get_result::<NumberRow>(self)?.number > 0)
    }
}
