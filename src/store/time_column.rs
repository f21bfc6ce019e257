//! The date and time types that a statement needs its parameters in.

#![allow(dead_code, reason = "each database uses its part")]

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use diesel::sql_types::Text;
use diesel::{QueryResult, QueryableByName};

use super::statement::destination::{Destination, Table, Use};
use crate::event::Zone;

/// A date or time type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeType {
    /// A calendar date.
    Date,
    /// A time of day.
    TimeOfDay,
    /// A date and time without a zone.
    DateTime,
    /// Either of `Date` and `DateTime`, as in `day < :value` on MySQL and SQLite.
    DateOrDateTime,
    /// An instant that is sent with its offset: PostgreSQL's `timestamptz`.
    Instant,
    /// An instant that is sent as a local time in the session's zone: MySQL's `TIMESTAMP`.
    SessionInstant(Zone),
}

/// A use of a parameter that needs a date or time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeUse {
    /// The type that is needed.
    pub time_type: TimeType,
    /// Whether the statement may replace the value first, as in `NULLIF(:value, '')`.
    pub is_conditional: bool,
}

impl TimeUse {
    pub(super) fn of(time_type: TimeType, found: &Use) -> Self {
        let is_date_range = time_type == TimeType::Date && found.is_range;
        let time_type = if is_date_range { TimeType::DateOrDateTime } else { time_type };
        Self { time_type, is_conditional: found.is_conditional }
    }
}

/// A column in the database's catalog.
#[derive(Clone, QueryableByName)]
pub(super) struct TableColumn {
    #[diesel(sql_type = Text)]
    pub name: String,
    /// In lowercase.
    #[diesel(sql_type = Text)]
    pub sql_type: String,
}

/// The columns of the tables that have been looked up, in table order.
#[derive(Default)]
pub(super) struct Catalog(BTreeMap<Table, Vec<TableColumn>>);

impl Catalog {
    /// The column that `destination` refers to. `load` lists a table's columns.
    pub fn column<'a>(
        &mut self,
        destination: &'a Destination,
        mut load: impl FnMut(&Table) -> QueryResult<Vec<TableColumn>>,
    ) -> QueryResult<Option<(&'a Table, TableColumn)>> {
        let (tables, name, index) = match destination {
            Destination::Named(tables, name) => (tables.as_slice(), Some(name), 0),
            Destination::Position(table, index) => (std::slice::from_ref(table), None, *index),
            Destination::TimeFunction => return Ok(None),
        };
        for table in tables {
            let columns = match self.0.entry(table.clone()) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => entry.insert(load(table)?),
            };
            let found = match name {
                Some(name) => columns.iter().find(|column| column.name.eq_ignore_ascii_case(name)),
                None => columns.get(index),
            };
            if let Some(column) = found {
                return Ok(Some((table, column.clone())));
            }
        }
        Ok(None)
    }
}
