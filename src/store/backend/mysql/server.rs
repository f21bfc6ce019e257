use std::collections::HashMap;

use chrono::NaiveDateTime;
use diesel::connection::SimpleConnection;
use diesel::prelude::*;

use super::time;
use crate::store::backend::rows::{NumberRow, OWN_TABLES, Setting, TextRow, TimeRow};
use crate::store::backend::traits::ServerOps;
use crate::store::time_zone::ZoneSample;

impl ServerOps for MysqlConnection {
    fn sample_default_zone(&mut self) -> QueryResult<Vec<ZoneSample>> {
        time::sample_default_zone(self)
    }

    fn now(&mut self) -> QueryResult<NaiveDateTime> {
        Ok(diesel::sql_query("SELECT UTC_TIMESTAMP(6) AS time").get_result::<TimeRow>(self)?.time)
    }

    /// A `max_user_connections` of 0 means no per-user limit.
    fn connection_limit(&mut self) -> QueryResult<Option<i64>> {
        let sql = "SELECT CAST(
            IF(@@max_user_connections = 0, @@max_connections,
               LEAST(@@max_connections, @@max_user_connections)) AS SIGNED) AS number";
        Ok(Some(diesel::sql_query(sql).get_result::<NumberRow>(self)?.number))
    }

    fn warnings(&mut self) -> QueryResult<Vec<String>> {
        let settings: Vec<Setting> = diesel::sql_query(
            "SHOW VARIABLES WHERE Variable_name IN ('innodb_flush_log_at_trx_commit', 'log_bin', 'sync_binlog',
                 'binlog_format', 'max_allowed_packet', 'version')",
        )
        .load(self)?;
        let settings = settings.into_iter().map(|row| (row.name.to_lowercase(), row.value));
        let mut found = setting_warnings(&settings.collect());
        found.extend(missing_privilege(self)?);
        found.extend(tables_without_transactions(self)?.into_iter().map(|row| {
            let Setting { name, value } = row;
            format!(
                "the table {name} uses the {value} engine, which cannot roll back, so a retried \
                 event would change it twice; convert the table to InnoDB"
            )
        }));
        Ok(found)
    }

    fn notes(&mut self) -> QueryResult<Vec<String>> {
        let found: Vec<TextRow> = diesel::sql_query(
            "SELECT CONCAT('innodb_buffer_pool_size is ', @@innodb_buffer_pool_size DIV 1048576,
                 ' MiB, but the index of processed_event is ', index_length DIV 1048576, ' MiB',
                 ', so events wait for disk reads; increase the buffer pool') AS sentence
             FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name = 'processed_event'
                 AND index_length > @@innodb_buffer_pool_size DIV 2",
        )
        .load(self)?;
        let mut notes: Vec<String> = found.into_iter().map(|row| row.text).collect();
        let enforces_checks = "SELECT 0 /*!80016 + 1 */ /*M!100201 + 1 */ AS number";
        if diesel::sql_query(enforces_checks).get_result::<NumberRow>(self)?.number == 0 {
            let note = "this server ignores CHECK constraints (MySQL enforces them from 8.0.16); \
                        to enforce a limit, put it in the statement's WHERE clause and set `rows`";
            notes.push(note.to_owned());
        }
        Ok(notes)
    }

    fn rollback_hazard(&mut self) -> QueryResult<Option<String>> {
        // Check every table, because a view, trigger or function can write to any of them.
        let found = tables_without_transactions(self)?.into_iter().next();
        Ok(found.map(|row| format!("the engine of the table {} cannot roll back", row.name)))
    }
}

/// Reports the first missing privilege on hapax's tables. Privileges have many sources, so this
/// probes with statements that match no rows.
fn missing_privilege(connection: &mut MysqlConnection) -> QueryResult<Option<String>> {
    let own: Vec<Setting> = diesel::sql_query(format!(
        "SELECT table_name AS `Variable_name`, MIN(column_name) AS `Value` FROM information_schema.columns
         WHERE table_schema = DATABASE() AND table_name IN {OWN_TABLES} GROUP BY table_name"
    ))
    .load(connection)?;
    for Setting { name, value } in own {
        for sql in [
            format!("INSERT INTO {name} SELECT * FROM {name} WHERE 1 = 0"),
            format!("UPDATE {name} SET `{value}` = `{value}` WHERE 1 = 0"),
            format!("DELETE FROM {name} WHERE 1 = 0"),
        ] {
            // Only privilege errors matter here.
            if let Err(error) = connection.batch_execute(&sql)
                && error.to_string().contains("command denied")
            {
                return Ok(Some(format!(
                    "{error}: GRANT SELECT, INSERT, UPDATE, DELETE ON the database's tables"
                )));
            }
        }
    }
    Ok(None)
}

/// Returns table names with their storage engines.
fn tables_without_transactions(connection: &mut MysqlConnection) -> QueryResult<Vec<Setting>> {
    diesel::sql_query(
        "SELECT t.table_name AS `Variable_name`, t.engine AS `Value`
         FROM information_schema.tables t JOIN information_schema.engines e ON t.engine = e.engine
         WHERE t.table_schema = DATABASE() AND t.table_type = 'BASE TABLE' AND e.transactions <> 'YES'",
    )
    .load(connection)
}

/// The `max_allowed_packet` that MySQL needs. Events are sent one by one.
const MYSQL_PACKET_BYTES: u64 = 4 << 20;
/// MariaDB gets a batch in one statement: up to 4 MiB of bodies, which grow when they are quoted.
const MARIADB_PACKET_BYTES: u64 = 16 << 20;

/// Warns about unsafe server settings. Some settings do not exist in every version. Settings that
/// each transaction overrides, such as `sql_mode`, need no check.
fn setting_warnings(settings: &HashMap<String, String>) -> Vec<String> {
    let setting = |name: &str| settings.get(name).map_or("", String::as_str);
    let has_binary_log = setting("log_bin") == "ON";
    let (flush, sync) = (setting("innodb_flush_log_at_trx_commit"), setting("sync_binlog"));
    let packet = setting("max_allowed_packet");
    let mut found = Vec::new();
    if flush != "1" {
        found.push(format!(
            "innodb_flush_log_at_trx_commit is {flush}: a server crash can lose events that were \
             already deleted from the queue; set it to 1"
        ));
    }
    if has_binary_log && sync != "1" {
        found.push(format!(
            "sync_binlog is {sync} and the binary log is enabled: a power failure can lose \
             events that were already deleted from the queue; set it to 1"
        ));
    }
    if has_binary_log && setting("binlog_format") == "STATEMENT" {
        found.push(
            "binlog_format is STATEMENT: the server rejects writes in hapax's READ COMMITTED \
             transactions, so no event can be applied; set it to ROW"
                .to_owned(),
        );
    }
    let is_mariadb = setting("version").contains("MariaDB");
    let needed = if is_mariadb { MARIADB_PACKET_BYTES } else { MYSQL_PACKET_BYTES };
    if packet.parse().is_ok_and(|bytes: u64| bytes < needed) {
        found.push(format!(
            "max_allowed_packet is {packet}: larger batches make the server drop the connection, \
             and must be split and retried; set it to at least {needed}"
        ));
    }
    found
}
