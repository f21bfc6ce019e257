//! Temporary databases and users, and queries for assertions.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use diesel::prelude::*;
use diesel::sql_types::{BigInt, Binary, Text};
use hapax::store::{Store, StoreError};
use rand::seq::IndexedRandom;

use super::environment::required_env;
use super::kind::Kind;
use super::server::PrivateServer;

#[derive(QueryableByName)]
struct Number {
    #[diesel(sql_type = BigInt)]
    value: i64,
}

/// A database for one test.
pub struct Database {
    pub kind: Kind,
    pub url: String,
    pub folder: tempfile::TempDir,
    /// Set if the test created the database, which is then deleted on drop.
    name: Option<String>,
    /// Cached because each store starts pool threads that live for 30 s, and tests poll 100 times a
    /// second.
    query_store: OnceLock<Store>,
}

impl Database {
    pub fn new(kind: Kind) -> Self {
        Self::with_options(kind, "")
    }

    /// `options` are appended to CREATE DATABASE.
    pub fn with_options(kind: Kind, options: &str) -> Self {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        let folder = tempfile::tempdir().unwrap();
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let name = format!("hapax_{}_{number}", std::process::id());
        let url = match kind {
            Kind::Sqlite => format!("sqlite://{}", folder.path().join("test.db").display()),
            Kind::Postgres => {
                execute(&store_at(&postgres_url()), &format!("CREATE DATABASE {name} {options}"));
                format!("{}/{name}", server_of(&postgres_url()))
            }
            Kind::Mysql => {
                execute(&store_at(&mysql_url()), &format!("CREATE DATABASE {name} {options}"));
                format!("{}/{name}", server_of(&mysql_url()))
            }
        };
        Self { kind, url, folder, name: Some(name), query_store: OnceLock::new() }
    }

    /// The default database of a private server.
    pub fn on(server: &PrivateServer) -> Self {
        Self::at(server.kind(), server.url())
    }

    /// An existing database, which is not deleted on drop.
    pub fn at(kind: Kind, url: String) -> Self {
        let folder = tempfile::tempdir().unwrap();
        Self { kind, url, folder, name: None, query_store: OnceLock::new() }
    }

    pub fn store(&self) -> Store {
        store_at(&self.url)
    }

    fn with_connection<T>(&self, work: impl FnOnce(&mut hapax::Tx) -> T) -> Result<T, StoreError> {
        self.query_store.get_or_init(|| self.store()).run_alone(work)
    }

    /// Creates accounts 1 to `accounts` with balance 0. The table is filled under another name so
    /// that a running service never sees it empty.
    pub fn with_accounts(self, accounts: i64) -> Self {
        let columns = "id BIGINT PRIMARY KEY, balance BIGINT NOT NULL";
        self.execute(&format!("CREATE TABLE account_staging ({columns})"));
        let rows: Vec<String> = (1..=accounts).map(|id| format!("({id}, 0)")).collect();
        self.execute(&format!("INSERT INTO account_staging VALUES {}", rows.join(", ")));
        self.execute("ALTER TABLE account_staging RENAME TO account");
        self
    }

    pub fn execute(&self, sql: &str) {
        self.with_connection(|connection| diesel::sql_query(sql).execute(connection).unwrap())
            .unwrap();
    }

    /// Runs SQL that cannot be prepared, such as several statements or CREATE PROCEDURE.
    pub fn batch(&self, sql: &str) {
        use diesel::connection::SimpleConnection;
        self.with_connection(|connection| connection.batch_execute(sql)).unwrap().unwrap();
    }

    pub fn number(&self, sql: &str) -> i64 {
        let integer = match self.kind {
            Kind::Mysql => "SIGNED",
            Kind::Sqlite | Kind::Postgres => "BIGINT",
        };
        let sql = format!("SELECT CAST(({sql}) AS {integer}) AS value");
        let query = |connection: &mut hapax::Tx| {
            diesel::sql_query(&sql).get_result::<Number>(connection).unwrap().value
        };
        self.with_connection(query).unwrap()
    }

    pub fn texts(&self, sql: &str) -> Vec<String> {
        #[derive(QueryableByName)]
        struct Row {
            #[diesel(sql_type = Text)]
            value: String,
        }
        let text = match self.kind {
            Kind::Mysql => "CHAR",
            Kind::Sqlite | Kind::Postgres => "TEXT",
        };
        let sql = format!("SELECT CAST(value AS {text}) AS value FROM ({sql}) AS found");
        let query =
            |connection: &mut hapax::Tx| diesel::sql_query(&sql).load::<Row>(connection).unwrap();
        self.with_connection(query).unwrap().into_iter().map(|row| row.value).collect()
    }

    /// Like [`Self::processed`], but returns `None` if the query fails.
    pub fn try_processed(&self) -> Option<i64> {
        let count = |connection: &mut hapax::Tx| {
            let query = diesel::sql_query("SELECT count(*) AS value FROM processed_event");
            query.get_result::<Number>(connection).ok().map(|row| row.value)
        };
        self.with_connection(count).ok().flatten()
    }

    /// Whether a server of the kind [`Kind::Mysql`] is MariaDB.
    pub fn is_mariadb(&self) -> bool {
        self.kind == Kind::Mysql && self.number("SELECT VERSION() LIKE '%MariaDB%'") == 1
    }

    /// MySQL 5.7 ignores CHECK constraints and has no JSON_TABLE.
    pub fn is_mysql_5_7(&self) -> bool {
        self.kind == Kind::Mysql && self.number("SELECT VERSION() LIKE '5.7.%'") == 1
    }

    pub fn processed(&self) -> i64 {
        self.number("SELECT count(*) FROM processed_event")
    }

    pub fn balance(&self, account: i64) -> i64 {
        self.number(&format!("SELECT balance FROM account WHERE id = {account}"))
    }

    /// `reason` of each held message, oldest first.
    pub fn held(&self) -> Vec<String> {
        self.texts("SELECT reason AS value FROM held_message ORDER BY id")
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        let Some(name) = &self.name else { return };
        if std::thread::panicking() {
            // A second panic would abort all tests. The server is deleted after the run anyway.
            return;
        }
        match self.kind {
            Kind::Sqlite => {}
            Kind::Postgres => {
                // DROP DATABASE WITH (FORCE) needs PostgreSQL 13.
                let store = store_at(&postgres_url());
                let sessions = format!("FROM pg_stat_activity WHERE datname = '{name}'");
                execute(&store, &format!("SELECT pg_terminate_backend(pid) {sessions}"));
                execute(&store, &format!("DROP DATABASE {name}"));
            }
            Kind::Mysql => execute(&store_at(&mysql_url()), &format!("DROP DATABASE {name}")),
        }
    }
}

/// A temporary database user with a connection limit, who may only read `account`.
pub struct RestrictedUser<'a> {
    database: &'a Database,
    name: String,
    pub url: String,
}

impl<'a> RestrictedUser<'a> {
    pub fn new(database: &'a Database, max_connections: u32) -> Self {
        let name = format!("g_{}", database.url.rsplit_once('/').unwrap().1);
        let (scheme, rest) = database.url.split_once("://").unwrap();
        let rest = rest.split_once('@').unwrap().1;
        let url = format!("{scheme}://{name}:p@{rest}");
        match database.kind {
            Kind::Mysql => {
                database.execute(&format!(
                    "CREATE USER {name}@'%' IDENTIFIED BY 'p'
                     WITH MAX_USER_CONNECTIONS {max_connections}"
                ));
                database.execute(&format!("GRANT SELECT ON account TO {name}@'%'"));
            }
            _ => {
                database.execute(&format!(
                    "CREATE ROLE {name} LOGIN PASSWORD 'p' CONNECTION LIMIT {max_connections}"
                ));
                database.execute(&format!("GRANT SELECT ON account TO {name}"));
            }
        }
        Self { database, name, url }
    }
}

impl RestrictedUser<'_> {
    /// Grants full access to all existing tables, and permission to create tables.
    pub fn allow_all(self) -> Self {
        let (database, name) = (self.database, &self.name);
        match database.kind {
            Kind::Mysql => {
                let schema = database.url.rsplit_once('/').unwrap().1;
                database.execute(&format!("GRANT ALL ON {schema}.* TO {name}@'%'"));
            }
            _ => {
                database.execute(&format!("GRANT ALL ON SCHEMA public TO {name}"));
                database.execute(&format!("GRANT ALL ON ALL TABLES IN SCHEMA public TO {name}"));
            }
        }
        self
    }
}

impl Drop for RestrictedUser<'_> {
    fn drop(&mut self) {
        let name = &self.name;
        match self.database.kind {
            Kind::Mysql => self.database.execute(&format!("DROP USER {name}@'%'")),
            _ => {
                self.database.execute(&format!("DROP OWNED BY {name}"));
                self.database.execute(&format!("DROP ROLE {name}"));
            }
        }
    }
}

fn postgres_url() -> String {
    required_env("TEST_POSTGRES_URL")
}

fn mysql_url() -> String {
    required_env("TEST_MYSQL_URL")
}

fn server_of(url: &str) -> &str {
    url.rsplit_once('/').unwrap().0
}

pub fn store_at(url: &str) -> Store {
    store_with(url, 4)
}

pub fn store_with(url: &str, connections: u32) -> Store {
    Store::with_patience(url.parse().unwrap(), connections, Duration::from_secs(10))
}

pub fn store_with_timeout(url: &str, connect_timeout: Duration) -> Store {
    Store::with_patience(url.parse().unwrap(), 4, connect_timeout)
}

fn execute(store: &Store, sql: &str) {
    let run = |connection: &mut hapax::Tx| diesel::sql_query(sql).execute(connection).unwrap();
    store.run_alone(run).unwrap();
}

/// Terminates a random other session of the database. Returns whether one was terminated.
pub fn kill_random_session(killer: &Store, kind: Kind) -> bool {
    let kill = |connection: &mut hapax::Tx| {
        let sessions = other_sessions(connection, kind, "");
        let Some(id) = sessions.choose(&mut rand::rng()) else { return false };
        let sql = match kind {
            Kind::Mysql => format!("KILL {id}"),
            _ => format!("SELECT pg_terminate_backend({id})"),
        };
        // The session may have ended already.
        diesel::sql_query(sql).execute(connection).is_ok()
    };
    killer.run_alone(kill).unwrap()
}

/// The IDs of the database's other sessions whose statement contains `text`.
pub fn other_sessions(connection: &mut hapax::Tx, kind: Kind, text: &str) -> Vec<i64> {
    #[derive(QueryableByName)]
    struct Row {
        #[diesel(sql_type = BigInt, column_name = "Id")]
        id: i64,
        #[diesel(sql_type = diesel::sql_types::Nullable<Text>, column_name = "db")]
        database: Option<String>,
        #[diesel(sql_type = diesel::sql_types::Nullable<Binary>, column_name = "Info")]
        statement: Option<Vec<u8>>,
    }
    let all = match kind {
        Kind::Sqlite => panic!("SQLite has no sessions"),
        Kind::Postgres => {
            r#"SELECT pid::bigint AS "Id", datname::text AS db, query AS "Info" FROM pg_stat_activity"#
        }
        Kind::Mysql => "SHOW FULL PROCESSLIST",
    };
    let own = match kind {
        Kind::Mysql => {
            "SELECT CAST(CONNECTION_ID() AS SIGNED) AS `Id`, DATABASE() AS db, NULL AS `Info`"
        }
        _ => {
            r#"SELECT pg_backend_pid()::bigint AS "Id", current_database()::text AS db, NULL::text AS "Info""#
        }
    };
    let own: Row = diesel::sql_query(own).get_result(connection).unwrap();
    let all: Vec<Row> = diesel::sql_query(all).load(connection).unwrap();
    let is_match = |row: &Row| {
        let statement = String::from_utf8_lossy(row.statement.as_deref().unwrap_or_default());
        row.database == own.database && row.id != own.id && statement.contains(text)
    };
    all.into_iter().filter(is_match).map(|row| row.id).collect()
}

/// A derived table `n` whose column `i` holds 1 to `count`. MySQL 5.7 has no recursive queries.
pub fn number_series(count: i64) -> String {
    let digits: Vec<_> = (0..10).map(|digit| format!("SELECT {digit} AS digit")).collect();
    let digits = digits.join(" UNION ALL ");
    let (terms, tables): (Vec<_>, Vec<_>) = (0..=(count - 1).max(1).ilog10())
        .map(|n| (format!("{} * d{n}.digit", 10_i64.pow(n)), format!("({digits}) AS d{n}")))
        .unzip();
    let (sum, tables) = (terms.join(" + "), tables.join(", "));
    format!("(SELECT 1 + {sum} AS i FROM {tables} ORDER BY i LIMIT {count}) AS n")
}
