//! The databases: the one list. Another one is a room beside these (a file or folder of `databases`), a line in each part
//! of this file, a feature in `Cargo.toml`, a folder of `migrations` (one that makes the tables as they are now is enough), and a
//! `Kind` in `tests/suite/common`. diesel needs a backend for it, which has to be written first where it has none.
//!
//! diesel's `MultiConnection` was chosen over a trait for each database: an applier gets one concrete type
//! on which diesel's query builder works whatever the database. What the databases do differently
//! stands behind [`Database`].

mod answers;
#[cfg(feature = "mysql")]
mod mysql;
#[cfg(feature = "postgres")]
mod postgres;
#[cfg(feature = "sqlite")]
mod sqlite;

use diesel::prelude::*;
use diesel::result::ConnectionError;

use super::database::Database;
use super::session::depth;
use crate::sql::Dialect;

/// How URLs begin, each with the crate's feature that builds its database.
pub const SCHEMES: &[(&str, &str)] = &[
    ("sqlite", "sqlite"),
    ("postgres", "postgres"),
    ("postgresql", "postgres"),
    ("mysql", "mysql"),
    ("mariadb", "mysql"),
];

/// The kinds of database that this build knows.
pub static KINDS: &[&Kind] = &[
    #[cfg(feature = "sqlite")]
    &sqlite::KIND,
    #[cfg(feature = "postgres")]
    &postgres::KIND,
    #[cfg(feature = "mysql")]
    &mysql::KIND,
];

/// What is true of a kind of database before there is a connection.
#[derive(Debug)]
pub struct Kind {
    /// The crate's feature that builds it.
    pub feature: &'static str,
    /// Its SQL dialect.
    pub dialect: Dialect,
    /// Whether it has date and time types.
    pub has_time_types: bool,
    /// Whether it accepts a time with a UTC offset for each of these types.
    pub reads_time_offsets: bool,
    /// Whether its count of changed rows says little of an upsert.
    pub counts_upserts_twice: bool,
    /// Whether a procedure can commit the transaction in which it is called.
    pub procedures_commit: bool,
    /// Whether one transaction writes at a time.
    pub has_one_writer: bool,
    /// Whether it is a server, with sessions that can be ended and URLs that can hold a password.
    pub is_server: bool,
    /// Whether a URL has to name a database; elsewhere there is a usual one.
    pub needs_name: bool,
    /// The parameters that its URLs can have. The client libraries pass over others without a word, or a misspelt
    /// `sslmode` would connect in clear text.
    pub parameters: &'static [&'static str],
    /// From a URL to what the client library is given.
    pub target: fn(&str) -> String,
    /// From a URL to that of a schema, database or file of the given name beside it.
    pub beside: fn(&str, &str) -> String,
    /// Whether the server's refusal of a connection says that user or password are wrong: no waiting mends that. The
    /// client libraries tell no codes.
    pub refuses_user: fn(&str) -> bool,
    /// Connects to a target.
    pub open: fn(&str) -> Result<DbConnection, ConnectionError>,
}

impl Kind {
    /// What stands around a name.
    pub fn quote(&self) -> char {
        if self.dialect != Dialect::Postgres { '`' } else { '"' }
    }
}

/// A connection to the configured database. Appliers get it with a transaction open on it.
#[derive(diesel::MultiConnection)]
pub enum DbConnection {
    /// SQLite.
    #[cfg(feature = "sqlite")]
    Sqlite(SqliteConnection),
    /// PostgreSQL.
    #[cfg(feature = "postgres")]
    Postgres(PgConnection),
    /// MySQL or MariaDB.
    #[cfg(feature = "mysql")]
    Mysql(MysqlConnection),
}

impl DbConnection {
    /// What this database does differently.
    pub(crate) fn database(&mut self) -> &mut dyn Database {
        match self {
            #[cfg(feature = "sqlite")]
            Self::Sqlite(inner) => inner,
            #[cfg(feature = "postgres")]
            Self::Postgres(inner) => inner,
            #[cfg(feature = "mysql")]
            Self::Mysql(inner) => inner,
        }
    }
}

/// What an applier can do its work on: [`Tx`](crate::Tx), which leads to whatever database is configured, or diesel's own
/// connection to one database, with all that this one has.
pub trait Connection: Sized + 'static {
    /// The only database that it leads to.
    #[doc(hidden)]
    const KIND: Option<&'static Kind>;

    /// It, if the transaction is on such a database.
    #[doc(hidden)]
    fn within(tx: &mut DbConnection) -> Option<&mut Self>;

    /// Whether the transaction that hapax began has ended, as far as that can be told without a round trip.
    #[doc(hidden)]
    fn has_ended(&mut self) -> bool;
}

impl Connection for DbConnection {
    const KIND: Option<&'static Kind> = None;

    fn within(tx: &mut DbConnection) -> Option<&mut Self> {
        Some(tx)
    }

    fn has_ended(&mut self) -> bool {
        depth(self) == Ok(0) || self.database().has_ended()
    }
}

macro_rules! connections {
    ($($feature:literal $room:ident $variant:ident $connection:ident;)*) => {$(
        #[cfg(feature = $feature)]
        impl Connection for $connection {
            const KIND: Option<&'static Kind> = Some(&$room::KIND);

            fn within(tx: &mut DbConnection) -> Option<&mut Self> {
                match tx {
                    DbConnection::$variant(inner) => Some(inner),
                    #[allow(unreachable_patterns, reason = "a build may have one database only")]
                    _ => None,
                }
            }

            fn has_ended(&mut self) -> bool {
                depth(self) == Ok(0) || Database::has_ended(self)
            }
        }
    )*};
}

connections! {
    "sqlite" sqlite Sqlite SqliteConnection;
    "postgres" postgres Postgres PgConnection;
    "mysql" mysql Mysql MysqlConnection;
}
