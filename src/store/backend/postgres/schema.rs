use std::time::{Duration, Instant};

use diesel::connection::{AnsiTransactionManager, SimpleConnection, TransactionManager};
use diesel::prelude::*;
use diesel::result::Error;
use diesel::sql_types::Text;
use diesel_migrations::{EmbeddedMigrations, embed_migrations};

use crate::store::backend::rows::{BoolRow, NumberRow, TextRow};
use crate::store::backend::traits::{Column, SchemaOps};

const MIGRATIONS: EmbeddedMigrations = embed_migrations!("migrations/postgres");

const MIGRATION_LOCK_TIMEOUT: Duration = Duration::from_secs(3_600);
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The advisory lock key for migrations: "hapax" in ASCII.
const MIGRATION_LOCK_KEY: i64 = 0x68_61_70_61_78;

impl SchemaOps for PgConnection {
    fn schemas(&mut self) -> QueryResult<Vec<String>> {
        let sql = "SELECT nspname::text AS sentence FROM pg_namespace WHERE nspname !~ '^pg_|^information_schema$'";
        let found: Vec<TextRow> = diesel::sql_query(sql).load(self)?;
        Ok(found.into_iter().map(|row| row.text).collect())
    }

    /// Polls instead of blocking, because CREATE INDEX CONCURRENTLY in the running migration would
    /// wait for the blocked statement.
    fn acquire_migration_lock(&mut self) -> QueryResult<()> {
        let begin = "BEGIN; SET LOCAL idle_in_transaction_session_timeout = 0";
        let lock = format!(
            "SELECT CAST(CAST(pg_try_advisory_xact_lock({MIGRATION_LOCK_KEY}) AS integer) AS bigint) AS number"
        );
        let deadline = Instant::now() + MIGRATION_LOCK_TIMEOUT;
        while Instant::now() < deadline {
            AnsiTransactionManager::begin_transaction_sql(self, begin)?;
            if diesel::sql_query(&lock).get_result::<NumberRow>(self)?.number == 1 {
                return Ok(());
            }
            <AnsiTransactionManager as TransactionManager<Self>>::rollback_transaction(self)?;
            std::thread::sleep(LOCK_POLL_INTERVAL);
        }
        let text = format!(
            "timed out after {MIGRATION_LOCK_TIMEOUT:?} waiting for another instance to finish its \
             migrations"
        );
        Err(Error::QueryBuilderError(text.into()))
    }

    fn migrations(&self) -> EmbeddedMigrations {
        MIGRATIONS
    }

    fn columns(&mut self) -> QueryResult<Vec<Column>> {
        let sql = "SELECT c.relname::text AS table_name, a.attname::text AS name,
                format(CASE t.typcategory WHEN 'N' THEN 'coalesce(%I::text, ''NULL'')'
                       ELSE 'quote_nullable(%I::text)' END, a.attname) AS as_text,
                CASE WHEN a.attidentity <> '' OR pg_get_expr(d.adbin, d.adrelid) LIKE 'nextval(%'
                    THEN c.relname || '.' || a.attname ELSE
                    (SELECT r.relname || '.' || k.attname FROM pg_constraint f
                     JOIN pg_class r ON r.oid = f.confrelid
                     JOIN pg_attribute k ON k.attrelid = r.oid AND k.attnum = f.confkey[1]
                     WHERE f.contype = 'f' AND f.conrelid = c.oid AND f.conkey = ARRAY[a.attnum] LIMIT 1)
                END AS numbered_as
            FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
            JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
            JOIN pg_type t ON t.oid = a.atttypid
            LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
            WHERE c.relkind IN ('r', 'p') AND NOT c.relispartition AND n.nspname = current_schema()
            ORDER BY c.relname, a.attnum";
        diesel::sql_query(sql).load(self)
    }

    fn create_scratch_schema(&mut self, name: &str) -> QueryResult<()> {
        self.batch_execute(&format!("CREATE SCHEMA {name}"))
    }

    fn uses_scratch_schema(&mut self, name: &str) -> QueryResult<bool> {
        let sql = "SELECT current_schema()::text AS sentence";
        Ok(diesel::sql_query(sql).get_result::<TextRow>(self)?.text == name)
    }

    fn drop_scratch_schema(&mut self, name: &str, _: &str) -> QueryResult<()> {
        self.batch_execute(&format!("DROP SCHEMA {name} CASCADE"))
    }

    fn end_sessions(&mut self, name: &str) -> QueryResult<usize> {
        diesel::sql_query(format!(
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity
             WHERE application_name = '{name}' AND pid <> pg_backend_pid()"
        ))
        .execute(self)
    }

    fn has_table(&mut self, name: &str) -> QueryResult<bool> {
        // `to_regclass` may use a catalog cache from before the migration lock was acquired.
        let sql =
            "SELECT EXISTS (SELECT 1 FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
                       WHERE c.relname = $1 AND n.nspname = ANY (current_schemas(false))) AS yes";
        Ok(diesel::sql_query(sql).bind::<Text, _>(name).get_result::<BoolRow>(self)?.yes)
    }
}
