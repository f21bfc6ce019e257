use chrono::NaiveDateTime;
use diesel::prelude::*;

use super::time;
use crate::store::backend::rows::{NumberRow, OWN_TABLES, TextRow, TimeRow};
use crate::store::backend::traits::ServerOps;
use crate::store::time_zone::ZoneSample;

impl ServerOps for PgConnection {
    fn sample_default_zone(&mut self) -> QueryResult<Vec<ZoneSample>> {
        time::sample_default_zone(self)
    }

    fn now(&mut self) -> QueryResult<NaiveDateTime> {
        let sql = "SELECT clock_timestamp() AT TIME ZONE 'UTC' AS time";
        Ok(diesel::sql_query(sql).get_result::<TimeRow>(self)?.time)
    }

    fn connection_limit(&mut self) -> QueryResult<Option<i64>> {
        let sql = "SELECT least(
                current_setting('max_connections')::bigint
                    - current_setting('superuser_reserved_connections')::bigint,
                nullif(rolconnlimit, -1),
                nullif(datconnlimit, -1)) AS number
            FROM pg_roles, pg_database
            WHERE rolname = current_user AND datname = current_database()";
        Ok(Some(diesel::sql_query(sql).get_result::<NumberRow>(self)?.number))
    }

    fn warnings(&mut self) -> QueryResult<Vec<String>> {
        let sql =
            "SELECT name || ' is off: a server crash can lose events that were already deleted \
                   from the queue; turn it on' AS sentence
            FROM pg_settings WHERE name IN ('synchronous_commit', 'fsync') AND setting = 'off'";
        let mut found: Vec<TextRow> = diesel::sql_query(sql).load(self)?;
        let privileges = format!("SELECT 'the user ' || current_user || ' lacks the ' || privilege || ' privilege on ' ||
                relname || ': GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA ' || current_schema() AS sentence
            FROM pg_class, unnest(ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE']) AS privilege
            WHERE relnamespace = current_schema()::regnamespace AND relkind = 'r'
                AND relname IN {OWN_TABLES} AND NOT has_table_privilege(pg_class.oid, privilege)
            ORDER BY relname LIMIT 1");
        found.extend(diesel::sql_query(privileges).load::<TextRow>(self)?);
        Ok(found.into_iter().map(|row| row.text).collect())
    }
}
