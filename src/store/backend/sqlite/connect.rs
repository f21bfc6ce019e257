use diesel::connection::SimpleConnection;
use diesel::prelude::*;

use crate::sql::Dialect;
use crate::store::backend::info::BackendInfo;

/// How long to wait for another process's write lock. The pool serializes this process's writes.
const BUSY_TIMEOUT_MILLIS: u32 = 5_000;

pub const KIND: BackendInfo = BackendInfo {
    feature: "sqlite",
    dialect: Dialect::Sqlite,
    has_time_types: false,
    reads_time_offsets: false,
    counts_upserts_twice: false,
    procedures_commit: false,
    has_one_writer: true,
    is_server: false,
    requires_database_name: false,
    parameters: &[],
    connection_string: |url| path(url).to_owned(),
    scratch_url: |url, name| format!("{url}.{name}"),
    is_auth_failure: |_| false,
};

fn path(url: &str) -> &str {
    let rest = url.strip_prefix("sqlite:").unwrap_or(url);
    rest.strip_prefix("//").unwrap_or(rest)
}

pub fn open(path: &str) -> Result<SqliteConnection, ConnectionError> {
    let mut connection = SqliteConnection::establish(path)?;
    connection
        .batch_execute(&format!(
            "PRAGMA busy_timeout = {BUSY_TIMEOUT_MILLIS};
             PRAGMA journal_mode = WAL;
             PRAGMA synchronous = FULL;
             PRAGMA foreign_keys = ON;"
        ))
        .map_err(ConnectionError::CouldntSetupConfiguration)?;
    Ok(connection)
}
