//! The connection type that covers all backends. It uses diesel's `MultiConnection` so that
//! appliers get one concrete type that works with the query builder on any database.

use diesel::connection::TransactionManager;
use diesel::prelude::*;

use super::backend::info::BackendInfo;
#[cfg(feature = "mysql")]
use super::backend::mysql;
#[cfg(feature = "postgres")]
use super::backend::postgres;
use super::backend::script::ScriptOps;
#[cfg(feature = "sqlite")]
use super::backend::sqlite;
use super::backend::traits::{ClaimOps, MessageOps, SchemaOps, ServerOps, TransactionOps};

/// URL schemes, each with the Cargo feature that enables its backend.
pub const SCHEMES: &[(&str, &str)] = &[
    ("sqlite", "sqlite"),
    ("postgres", "postgres"),
    ("postgresql", "postgres"),
    ("mysql", "mysql"),
    ("mariadb", "mysql"),
];

/// The backends compiled into this build.
pub static BACKENDS: &[&BackendInfo] = &[
    #[cfg(feature = "sqlite")]
    &sqlite::KIND,
    #[cfg(feature = "postgres")]
    &postgres::KIND,
    #[cfg(feature = "mysql")]
    &mysql::KIND,
];

/// Every operation whose implementation differs between databases.
pub trait Backend:
    TransactionOps + ClaimOps + MessageOps + ServerOps + SchemaOps + ScriptOps
{
}

impl<T: TransactionOps + ClaimOps + MessageOps + ServerOps + SchemaOps + ScriptOps> Backend for T {}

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
    pub(super) fn open(
        kind: &BackendInfo,
        connection_string: &str,
    ) -> Result<Self, ConnectionError> {
        match kind.feature {
            #[cfg(feature = "sqlite")]
            "sqlite" => sqlite::open(connection_string).map(Self::Sqlite),
            #[cfg(feature = "postgres")]
            "postgres" => postgres::open(connection_string).map(Self::Postgres),
            #[cfg(feature = "mysql")]
            "mysql" => mysql::open(connection_string).map(Self::Mysql),
            other => unreachable!("the {other} backend is not compiled in"),
        }
    }

    pub(crate) fn backend(&mut self) -> &mut dyn Backend {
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

/// A connection type that an applier can accept: [`Tx`](crate::Tx), which works with any configured
/// database, or one of diesel's connection types, for database-specific features.
pub trait Connection: Sized + 'static {
    /// The backend that this type requires, if any.
    #[doc(hidden)]
    const KIND: Option<&'static BackendInfo>;

    /// Downcasts `tx`. Returns `None` if it belongs to another backend.
    #[doc(hidden)]
    fn within(tx: &mut DbConnection) -> Option<&mut Self>;

    /// Whether hapax's transaction has ended, as far as is known without a round trip.
    #[doc(hidden)]
    fn has_ended(&mut self) -> bool;
}

impl Connection for DbConnection {
    const KIND: Option<&'static BackendInfo> = None;

    fn within(tx: &mut DbConnection) -> Option<&mut Self> {
        Some(tx)
    }

    fn has_ended(&mut self) -> bool {
        transaction_depth(self) == Ok(0) || self.backend().has_ended()
    }
}

type RequiredBackend = Option<&'static BackendInfo>;

macro_rules! connections {
    ($($feature:literal $module:ident $variant:ident $connection:ident;)*) => {$(
        #[cfg(feature = $feature)]
        impl Connection for $connection {
            const KIND: RequiredBackend = Some(&$module::KIND);

            fn within(tx: &mut DbConnection) -> Option<&mut Self> {
                match tx {
                    DbConnection::$variant(inner) => Some(inner),
                    #[allow(unreachable_patterns, reason = "a build may have one database only")]
                    _ => None,
                }
            }

            fn has_ended(&mut self) -> bool {
                transaction_depth(self) == Ok(0) || TransactionOps::has_ended(self)
            }
        }
    )*};
}

connections! {
    "sqlite" sqlite Sqlite SqliteConnection;
    "postgres" postgres Postgres PgConnection;
    "mysql" mysql Mysql MysqlConnection;
}

pub(super) fn transaction_depth<C: diesel::Connection>(connection: &mut C) -> QueryResult<u32> {
    let status = C::TransactionManager::transaction_manager_status_mut(connection);
    Ok(status.transaction_depth()?.map_or(0, Into::into))
}
