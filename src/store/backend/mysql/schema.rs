use diesel::connection::SimpleConnection;
use diesel::prelude::*;
use diesel::result::Error;
use diesel::sql_types::{BigInt, Nullable, Text};
use diesel_migrations::{EmbeddedMigrations, embed_migrations};

use super::sql_mode;
use crate::store::backend::rows::{NumberRow, TextRow, on_primary};
use crate::store::backend::traits::{Column, SchemaOps};

const MIGRATIONS: EmbeddedMigrations = embed_migrations!("migrations/mysql");

/// Lock names are global to the server, so this one is derived from the database name.
const MIGRATION_LOCK: &str = "CONCAT('hapax ', LEFT(SHA2(DATABASE(), 256), 32))";
/// How long to wait for another instance's migrations, which may move millions of claims.
const MIGRATION_LOCK_SECONDS: u32 = 3_600;

impl SchemaOps for MysqlConnection {
    fn schemas(&mut self) -> QueryResult<Vec<String>> {
        let sql = "SELECT schema_name AS sentence FROM information_schema.schemata";
        let found: Vec<TextRow> = diesel::sql_query(sql).load(self)?;
        Ok(found.into_iter().map(|row| row.text).collect())
    }

    fn acquire_migration_lock(&mut self) -> QueryResult<()> {
        sql_mode::configure(self)?;
        // The session that holds the lock may be idle while another connection migrates.
        self.batch_execute("SET SESSION wait_timeout = 31536000")?;
        let sql = format!("SELECT GET_LOCK({MIGRATION_LOCK}, {MIGRATION_LOCK_SECONDS}) AS number");
        let query = diesel::sql_query(sql);
        let result: NumberRow = on_primary(self, |connection| query.get_result(connection))?;
        match result.number {
            1 => Ok(()),
            _ => {
                let text = format!(
                    "timed out after {MIGRATION_LOCK_SECONDS} s waiting for another instance to \
                     finish its migrations"
                );
                Err(Error::QueryBuilderError(text.into()))
            }
        }
    }

    fn migrations(&self) -> EmbeddedMigrations {
        MIGRATIONS
    }

    fn columns(&mut self) -> QueryResult<Vec<Column>> {
        let sql = "SELECT c.table_name AS table_name, c.column_name AS name,
                CONCAT(CASE WHEN c.numeric_precision IS NOT NULL THEN 'COALESCE(CAST(`'
                            WHEN c.data_type LIKE '%blob' OR c.data_type LIKE '%binary' THEN 'COALESCE(HEX(`'
                            ELSE 'COALESCE(QUOTE(`' END, c.column_name,
                       IF(c.numeric_precision IS NULL, '`), ''NULL'')', '` AS CHAR), ''NULL'')')) AS as_text,
                CASE WHEN c.extra LIKE '%auto_increment%' THEN CONCAT(c.table_name, '.', c.column_name) ELSE
                    (SELECT MIN(CONCAT(k.referenced_table_name, '.', k.referenced_column_name))
                     FROM information_schema.key_column_usage k
                     WHERE k.table_schema = DATABASE() AND k.table_name = c.table_name
                         AND k.column_name = c.column_name AND k.referenced_table_name IS NOT NULL)
                END AS numbered_as
            FROM information_schema.columns c JOIN information_schema.tables t
                ON t.table_schema = c.table_schema AND t.table_name = c.table_name
            WHERE c.table_schema = DATABASE() AND t.table_type = 'BASE TABLE'
            ORDER BY c.table_name, c.ordinal_position";
        diesel::sql_query(sql).load(self)
    }

    fn create_scratch_schema(&mut self, name: &str) -> QueryResult<()> {
        self.batch_execute(&format!("CREATE DATABASE {name}"))
    }

    fn drop_scratch_schema(&mut self, name: &str, _: &str) -> QueryResult<()> {
        self.batch_execute(&format!("DROP DATABASE {name}"))
    }

    fn end_sessions(&mut self, name: &str) -> QueryResult<usize> {
        // Reading information_schema.processlist fails while any statement contains binary data.
        let mut sessions: Vec<ServerSession> = diesel::sql_query("SHOW PROCESSLIST").load(self)?;
        let own: NumberRow = diesel::sql_query("SELECT CAST(CONNECTION_ID() AS SIGNED) AS number")
            .get_result(self)?;
        sessions.retain(|session| {
            session.database.as_deref() == Some(name) && session.id != own.number
        });
        // KILL fails if the session has already ended.
        let mut end =
            |session: &ServerSession| self.batch_execute(&format!("KILL {}", session.id)).is_ok();
        Ok(sessions.iter().filter(|session| end(session)).count())
    }

    fn has_table(&mut self, name: &str) -> QueryResult<bool> {
        let sql = "SELECT COUNT(*) AS number FROM information_schema.tables
                   WHERE table_schema = DATABASE() AND table_name = ?";
        let find = diesel::sql_query(sql).bind::<Text, _>(name);
        Ok(on_primary(self, |connection| find.get_result::<NumberRow>(connection))?.number > 0)
    }
}

/// A row of `SHOW PROCESSLIST`.
#[derive(QueryableByName)]
struct ServerSession {
    #[diesel(sql_type = BigInt, column_name = "Id")]
    id: i64,
    #[diesel(sql_type = Nullable<Text>, column_name = "db")]
    database: Option<String>,
}
