//! Takes snapshots of tables and compares them row by row.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use diesel::prelude::*;

use crate::store::{Column, DbConnection, Store, TextRow, TransactionError};

const SEPARATOR: char = '\u{1f}';
const ROWS_SHOWN: usize = 10;
/// diesel's migration history, excluded because it contains timestamps.
const HISTORY: &str = "__diesel_schema_migrations";

#[derive(Default)]
pub struct UserTables {
    /// hapax's own tables and the migration history.
    excluded: HashSet<String>,
    /// Auto-generated ids that existed before the first event, by column. Later ids are masked,
    /// because each rollback leaves a gap in the sequence.
    initial_ids: HashMap<String, HashSet<String>>,
}

#[derive(Clone, Default)]
pub struct Snapshot(BTreeMap<String, Table>);

#[derive(Clone, Default)]
struct Table {
    columns: Vec<String>,
    rows: Vec<Vec<String>>,
}

/// Pairs of table name and column name.
pub type Columns = BTreeSet<(String, String)>;

impl UserTables {
    /// Tracks only tables that are created after this call.
    pub fn excluding_existing(store: &Store) -> Result<Self, TransactionError> {
        let columns = store.transact_here(|tx| tx.backend().columns())?;
        let mut excluded: HashSet<String> =
            columns.into_iter().map(|column| column.table_name).collect();
        excluded.insert(HISTORY.to_owned());
        Ok(Self { excluded, initial_ids: HashMap::new() })
    }

    pub fn record_initial_ids(&mut self, store: &Store) -> Result<(), TransactionError> {
        let quote = store.kind().quote();
        let initial_ids = store.transact_here(|tx| {
            let mut initial_ids = HashMap::new();
            for (table, columns) in self.tables(tx)? {
                let rows = rows(tx, quote, &table, &columns)?;
                for (index, column) in columns.iter().enumerate() {
                    let name = format!("{table}.{}", column.name);
                    if column.numbered_as.as_ref() == Some(&name) {
                        initial_ids
                            .insert(name, rows.iter().map(|row| row[index].clone()).collect());
                    }
                }
            }
            Ok(initial_ids)
        })?;
        self.initial_ids = initial_ids;
        Ok(())
    }

    pub fn snapshot(&self, store: &Store) -> Result<Snapshot, TransactionError> {
        let quote = store.kind().quote();
        store.transact_here(|tx| {
            let mut snapshot = Snapshot::default();
            for (table, columns) in self.tables(tx)? {
                let mut rows = rows(tx, quote, &table, &columns)?;
                for (index, column) in columns.iter().enumerate() {
                    let numbered_as = column.numbered_as.as_ref();
                    let Some(initial_ids) = numbered_as.and_then(|name| self.initial_ids.get(name))
                    else {
                        continue;
                    };
                    let values = rows.iter_mut().map(|row| &mut row[index]);
                    values
                        .filter(|value| *value != "NULL" && !initial_ids.contains(*value))
                        .for_each(|value| "(new)".clone_into(value));
                }
                let columns = columns.into_iter().map(|column| column.name).collect();
                snapshot.0.insert(table, Table { columns, rows });
            }
            Ok(snapshot)
        })
    }

    pub fn names(&self, store: &Store) -> Result<Vec<String>, TransactionError> {
        store.transact_here(|tx| Ok(self.tables(tx)?.into_keys().collect()))
    }

    fn tables(&self, tx: &mut DbConnection) -> QueryResult<BTreeMap<String, Vec<Column>>> {
        let mut tables: BTreeMap<String, Vec<Column>> = BTreeMap::new();
        let is_tracked = |column: &Column| !self.excluded.contains(&column.table_name);
        for column in tx.backend().columns()?.into_iter().filter(is_tracked) {
            tables.entry(column.table_name.clone()).or_default().push(column);
        }
        Ok(tables)
    }
}

fn rows(
    tx: &mut DbConnection,
    quote: char,
    table: &str,
    columns: &[Column],
) -> QueryResult<Vec<Vec<String>>> {
    let values = columns.iter().map(|column| column.as_text.clone());
    let join = |all: String, next: String| format!("CONCAT({all}, '{SEPARATOR}', {next})");
    let Some(line) = values.reduce(join) else { return Ok(Vec::new()) };
    let sql = format!("SELECT {line} AS sentence FROM {quote}{table}{quote}");
    let rows: Vec<TextRow> = diesel::sql_query(sql).load(tx)?;
    Ok(rows.into_iter().map(|row| row.text.split(SEPARATOR).map(str::to_owned).collect()).collect())
}

impl Snapshot {
    pub fn add<const N: usize>(&mut self, table: &str, row: [(&str, String); N]) {
        let columns = row.iter().map(|(column, _)| (*column).to_owned()).collect();
        let table = self.0.entry(table.to_owned()).or_insert(Table { columns, rows: Vec::new() });
        table.rows.push(row.map(|(_, value)| value).to_vec());
    }

    /// Returns the columns whose values differ, or `None` if the tables or row counts differ.
    pub fn unstable_columns(&self, other: &Self) -> Option<Columns> {
        let mut found = Columns::new();
        if !self.0.keys().eq(other.0.keys()) {
            return None;
        }
        for (name, table) in &self.0 {
            let twin = other.0.get(name)?;
            if table.rows.len() != twin.rows.len() {
                return None;
            }
            for (index, column) in table.columns.iter().enumerate() {
                if table.values(index) != twin.values(index) {
                    found.insert((name.clone(), column.clone()));
                }
            }
        }
        Some(found)
    }

    /// A row diff: `-` marks rows missing from `found`, and `+` marks extra rows.
    pub fn difference(&self, found: &Self, ignored: &Columns) -> Option<String> {
        let mut lines = Vec::new();
        let names: BTreeSet<&String> = self.0.keys().chain(found.0.keys()).collect();
        for name in names {
            let formatted_rows = |snapshot: &Self| {
                snapshot
                    .0
                    .get(name)
                    .map(|table| table.formatted_rows(name, ignored))
                    .unwrap_or_default()
            };
            let (expected, found) = (formatted_rows(self), formatted_rows(found));
            let missing = without(&expected, &found).into_iter().map(|row| format!("  - {row}"));
            let added = without(&found, &expected).into_iter().map(|row| format!("  + {row}"));
            let changes: Vec<String> = missing.chain(added).collect();
            if changes.is_empty() {
                continue;
            }
            lines.push(format!("  table {name}"));
            lines.extend(changes.iter().take(ROWS_SHOWN).cloned());
            if changes.len() > ROWS_SHOWN {
                lines.push(format!("  … and {} more", changes.len() - ROWS_SHOWN));
            }
        }
        (!lines.is_empty()).then(|| lines.join("\n"))
    }
}

impl Table {
    fn values(&self, index: usize) -> Vec<&str> {
        let mut values: Vec<&str> = self.rows.iter().map(|row| row[index].as_str()).collect();
        values.sort_unstable();
        values
    }

    fn formatted_rows(&self, name: &str, ignored: &Columns) -> Vec<String> {
        let is_ignored = |column: &String| ignored.contains(&(name.to_owned(), column.clone()));
        let text = |row: &Vec<String>| {
            let values = self.columns.iter().zip(row).filter(|(column, _)| !is_ignored(column));
            values.map(|(column, value)| format!("{column} {value}")).collect::<Vec<_>>().join(", ")
        };
        let mut formatted_rows: Vec<String> = self.rows.iter().map(text).collect();
        formatted_rows.sort_unstable();
        formatted_rows
    }
}

/// Multiset difference: `all` minus `some`.
fn without(all: &[String], some: &[String]) -> Vec<String> {
    let mut left: Vec<&String> = some.iter().collect();
    let mut missing = Vec::new();
    for row in all {
        match left.iter().position(|other| *other == row) {
            Some(index) => drop(left.swap_remove(index)),
            None => missing.push(row.clone()),
        }
    }
    missing
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot(rows: &[[&str; 2]]) -> Snapshot {
        let columns = vec!["id".to_owned(), "at".to_owned()];
        let rows = rows.iter().map(|row| row.map(str::to_owned).to_vec()).collect();
        Snapshot(BTreeMap::from([("entry".to_owned(), Table { columns, rows })]))
    }

    #[test]
    fn duplicate_rows_are_counted() {
        let (one, two) = (snapshot(&[["1", "a"], ["1", "a"]]), snapshot(&[["1", "a"], ["2", "a"]]));
        let difference = one.difference(&two, &Columns::new());
        assert_eq!(difference.as_deref(), Some("  table entry\n  - id 1, at a\n  + id 2, at a"));
        assert_eq!(one.difference(&one, &Columns::new()), None);
    }

    #[test]
    fn nondeterministic_columns_are_ignored() {
        let (one, two) = (snapshot(&[["1", "a"], ["2", "b"]]), snapshot(&[["2", "c"], ["1", "a"]]));
        let unstable_columns = one.unstable_columns(&two).unwrap();
        assert_eq!(unstable_columns, Columns::from([("entry".to_owned(), "at".to_owned())]));
        assert_eq!(one.difference(&two, &unstable_columns), None);
        assert!(one.unstable_columns(&snapshot(&[["1", "a"]])).is_none(), "a row is missing");
    }
}
