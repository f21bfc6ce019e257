use chrono::{NaiveDateTime, Utc};
use diesel::prelude::*;

use crate::store::backend::rows::TextRow;
use crate::store::backend::traits::ServerOps;

impl ServerOps for SqliteConnection {
    /// SQLite runs in this process, so its clock is the local one.
    fn now(&mut self) -> QueryResult<NaiveDateTime> {
        Ok(Utc::now().naive_utc())
    }

    fn connection_limit(&mut self) -> QueryResult<Option<i64>> {
        Ok(None)
    }

    fn warnings(&mut self) -> QueryResult<Vec<String>> {
        Ok(Vec::new())
    }

    fn notes(&mut self) -> QueryResult<Vec<String>> {
        let sql = "SELECT m.name || '.' || c.name || ' is ' || c.type || ', which SQLite stores as \
                       floating point, so sums of money are not exact; keep cents in an INTEGER' AS sentence
            FROM sqlite_master m, pragma_table_info(m.name) c WHERE m.type = 'table'
                AND (upper(c.type) LIKE 'DEC%' OR upper(c.type) LIKE 'NUMERIC%')";
        let found: Vec<TextRow> = diesel::sql_query(sql).load(self)?;
        Ok(found.into_iter().map(|row| row.text).collect())
    }
}
