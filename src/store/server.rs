use super::connection::DbConnection;
use super::pool::Store;
use crate::event::Zone;

/// The server's default time zone; UTC on SQLite. `None` if the server is unreachable or its zone
/// cannot be identified. Blocks.
pub fn server_time_zone(store: &Store) -> Option<Zone> {
    store.default_zone().ok().flatten()
}

/// The maximum number of concurrent connections for this user; `None` if unlimited.
pub fn connection_limit(tx: &mut DbConnection) -> diesel::QueryResult<Option<u32>> {
    let limit = tx.backend().connection_limit()?;
    Ok(limit.and_then(|limit| limit.try_into().ok()))
}

/// One warning for each server setting that would break a guarantee of hapax.
pub fn server_warnings(tx: &mut DbConnection) -> diesel::QueryResult<Vec<String>> {
    tx.backend().warnings()
}
