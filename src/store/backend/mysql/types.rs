//! Column types on MySQL and MariaDB, which do not report the types of parameters.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use diesel::prelude::*;
use diesel::sql_types::{Nullable, Text};

use super::literal::quoted;
use super::time::parse_zone;
use crate::sql::{Destination, Dialect, Role, Statement, Table, Use, backquote};
use crate::store::backend::catalog::{self, Catalog, CatalogColumn};
use crate::store::backend::rows::TextRow;
use crate::store::types::{ColumnType, ParameterTarget, Repertoire, TimeType};
use crate::support::sync::lock;

/// Invisible columns come last, because an INSERT without a column list skips them.
const COLUMNS: &str = "SELECT column_name AS name, CAST(column_type AS CHAR) AS sql_type,
        collation_name AS collation_name
    FROM information_schema.columns WHERE table_schema = coalesce(?, DATABASE()) AND table_name = ?
    ORDER BY extra LIKE '%INVISIBLE%', ordinal_position";
const ARGUMENTS: &str = "SELECT parameter_name AS name, CAST(dtd_identifier AS CHAR) AS sql_type,
        collation_name AS collation_name
    FROM information_schema.parameters WHERE specific_schema = coalesce(?, DATABASE())
        AND specific_name = ? AND routine_type = 'PROCEDURE' ORDER BY ordinal_position";
/// MariaDB's JSON is a LONGTEXT with a constraint. MySQL refuses this query.
const CHECKS: &str = "SELECT check_clause AS sentence FROM information_schema.check_constraints
    WHERE constraint_schema = coalesce(?, DATABASE()) AND table_name = ?";
const UNICODE_CHARSETS: [&str; 5] = ["utf8mb4", "utf16", "utf16le", "utf32", "gb18030"];

#[derive(Default)]
pub struct Types {
    catalog: Catalog,
    /// The columns to check for type changes.
    watched: BTreeMap<Table, BTreeSet<String>>,
}

impl Types {
    pub fn targets(
        &mut self,
        connection: &mut MysqlConnection,
        statement: &Statement,
    ) -> QueryResult<Vec<ParameterTarget>> {
        let target = |used: &Option<Use>| match used {
            Some(used) => Ok(catalog::target(used, self.column_target(connection, used)?, true)),
            None => Ok(ParameterTarget::default()),
        };
        statement.uses().iter().map(target).collect()
    }

    fn column<'a>(
        &mut self,
        connection: &mut MysqlConnection,
        used: &'a Use,
    ) -> QueryResult<Option<(&'a Table, CatalogColumn)>> {
        self.catalog
            .column(&used.destination, |table, is_procedure| load(connection, table, is_procedure))
    }

    fn column_target(
        &mut self,
        connection: &mut MysqlConnection,
        used: &Use,
    ) -> QueryResult<ParameterTarget> {
        let mut target = match (self.column(connection, used)?, &used.destination) {
            (Some((table, column)), destination) => {
                let column_type = column_type(connection, &column)?;
                let can_probe = !matches!(
                    column_type,
                    ColumnType::Unknown | ColumnType::Json | ColumnType::Bytes
                );
                if can_probe && !matches!(destination, Destination::Argument(..)) {
                    self.watched.entry(table.clone()).or_default().insert(column.name);
                }
                ParameterTarget::new(column_type, &column.sql_type)
            }
            (None, Destination::TimeFunction) => {
                ParameterTarget::new(ColumnType::Time(TimeType::DateOrDateTime), "datetime")
            }
            (None, _) => ParameterTarget::default(),
        };
        if matches!(target.column_type, ColumnType::Time(_)) {
            target.allows_zero_date = !setting(connection, "sql_mode")?.contains("NO_ZERO_DATE");
        }
        Ok(target)
    }

    /// Converts each concatenated parameter to its column's character set, or MySQL 8 cannot
    /// prepare `CONCAT(column, ?)` for gbk or latin1. Values are validated first, so nothing is
    /// lost.
    pub fn with_column_charsets(
        &mut self,
        connection: &mut MysqlConnection,
        statement: &Statement,
    ) -> Option<Statement> {
        let mut uses = statement.uses().iter();
        let mut next_collation = || {
            let used = uses.next()?.as_ref().filter(|used| used.role == Role::Concatenated)?;
            self.column(connection, used).ok()??.1.collation_name
        };
        let sql = statement.sql(|name| match next_collation() {
            Some(collation) => {
                format!("CONVERT(:{name} USING {}) COLLATE {collation}", charset(&collation))
            }
            None => format!(":{name}"),
        });
        Statement::parse(&sql, Dialect::Mysql).ok()
    }

    /// Builds a query that returns 1 while the watched column types are unchanged.
    /// `information_schema` is slow, so the query probes the type of an empty aggregate. The digits
    /// of 1 / 3 identify a numeric type, and the length tells DATE from DATETIME.
    pub fn unchanged(&self, connection: &mut MysqlConnection) -> String {
        let mut conditions = Vec::new();
        for (table, columns) in &self.watched {
            let kinds = columns.iter().map(|name| backquote(name)).map(|name| {
                format!(
                    "COLLATION(MAX({name})), IFNULL(MAX({name}), 1) / 3, \
                     LENGTH(IFNULL(MAX({name}), DATE '2000-01-01'))"
                )
            });
            let kinds = kinds.collect::<Vec<_>>().join(", ");
            let path = table.backquoted();
            let probe =
                format!("SELECT CONCAT_WS(' ', {kinds}) AS sentence FROM {path} WHERE FALSE");
            // The probe fails without the SELECT privilege.
            if let Ok(now) = diesel::sql_query(&probe).get_result::<TextRow>(connection) {
                conditions.push(format!("({probe}) = {}", quoted(&now.text)));
            }
        }
        if conditions.is_empty() {
            return String::new();
        }
        format!("SELECT {} AS number", conditions.join(" AND "))
    }
}

fn load(
    connection: &mut MysqlConnection,
    table: &Table,
    is_procedure: bool,
) -> QueryResult<Vec<CatalogColumn>> {
    let query = |sql| {
        diesel::sql_query(sql).bind::<Nullable<Text>, _>(&table.schema).bind::<Text, _>(&table.name)
    };
    let mut columns: Vec<CatalogColumn> =
        query(if is_procedure { ARGUMENTS } else { COLUMNS }).load(connection)?;
    for column in columns.iter_mut().filter(|column| column.sql_type == "longtext") {
        let checks: Vec<TextRow> = query(CHECKS).load(connection).unwrap_or_default();
        if checks.iter().any(|check| check.text == format!("json_valid(`{}`)", column.name)) {
            column.sql_type = "json".to_owned();
        }
    }
    Ok(columns)
}

fn column_type(
    connection: &mut MysqlConnection,
    column: &CatalogColumn,
) -> QueryResult<ColumnType> {
    let unsigned = |bits: u32| ColumnType::Integer(Some(0..=(1 << bits) - 1));
    let is_unsigned = column.sql_type.contains("unsigned");
    let integer = |bits| if is_unsigned { unsigned(bits) } else { ColumnType::signed(bits) };
    Ok(match column.type_name() {
        "tinyint" => integer(8),
        "smallint" => integer(16),
        "mediumint" => integer(24),
        "int" => integer(32),
        "bigint" => integer(64),
        "bit" => unsigned(column.length().map_or(64, |bits| bits as u32)),
        // The server would guess the century of a two-digit year.
        "year" => ColumnType::Integer(Some(1901..=2155)),
        "decimal" => ColumnType::Number(column.integer_digits()),
        "float" | "double" => ColumnType::Number(None),
        "enum" | "set" => ColumnType::Enum,
        "json" => ColumnType::Json,
        "date" => ColumnType::Time(TimeType::Date),
        "time" => ColumnType::Time(TimeType::TimeOfDay),
        "datetime" => ColumnType::Time(TimeType::DateTime),
        // The session may use an offset in place of the named zone; they differ for past dates.
        "timestamp" => ColumnType::Time(TimeType::SessionInstant(parse_zone(&setting(
            connection,
            "time_zone",
        )?)?)),
        name if name.ends_with("binary") || name.ends_with("blob") => ColumnType::Bytes,
        name if name.ends_with("char") || name.ends_with("text") => {
            let charset = column.collation_name.as_deref().map(charset);
            let partial = charset.filter(|name| !UNICODE_CHARSETS.contains(name));
            let repertoire = partial.map(|name| repertoire(connection, name)).transpose()?;
            ColumnType::Text { max_chars: column.length(), repertoire }
        }
        _ => ColumnType::Unknown,
    })
}

fn setting(connection: &mut MysqlConnection, name: &str) -> QueryResult<String> {
    let query = diesel::sql_query(format!("SELECT @@session.{name} AS sentence"));
    Ok(query.get_result::<TextRow>(connection)?.text)
}

fn charset(collation: &str) -> &str {
    collation.split('_').next().unwrap_or_default()
}

/// The characters that survive a round trip through a character set. The server is asked because
/// its tables differ from the standards: its latin1 has the euro sign and its gbk does not.
fn repertoire(connection: &mut MysqlConnection, name: &str) -> QueryResult<Arc<Repertoire>> {
    static KNOWN: Mutex<BTreeMap<String, Arc<Repertoire>>> = Mutex::new(BTreeMap::new());
    let known = || lock(&KNOWN);
    if let Some(repertoire) = known().get(name) {
        return Ok(repertoire.clone());
    }
    // Character sets that lack full Unicode stay within the Basic Multilingual Plane.
    let sent: String = ('\u{80}'..='\u{ffff}').collect();
    let sql =
        format!("SELECT CONVERT(CONVERT(_utf8mb4'{sent}' USING {name}) USING utf8mb4) AS sentence");
    let received: TextRow = diesel::sql_query(sql).get_result(connection)?;
    let pairs = sent.chars().zip(received.text.chars());
    let characters =
        pairs.filter_map(|(sent, received)| (sent == received).then_some(sent)).collect();
    let repertoire = Arc::new(Repertoire { name: name.to_owned(), characters });
    known().insert(name.to_owned(), repertoire.clone());
    Ok(repertoire)
}
