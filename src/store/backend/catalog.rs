//! Looks up the database column for each statement parameter.

#![allow(dead_code, reason = "each backend uses only some of these items")]

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use diesel::sql_types::{Nullable, Text};
use diesel::{QueryResult, QueryableByName};

use crate::sql::{Destination, Role, Table, Use};
use crate::store::types::{ColumnType, ParameterTarget, TimeType};

/// A table's column or a procedure's argument.
#[derive(Clone, QueryableByName)]
pub struct CatalogColumn {
    #[diesel(sql_type = Text)]
    pub name: String,
    /// The full type, such as `decimal(12,2) unsigned`.
    #[diesel(sql_type = Text)]
    pub sql_type: String,
    #[diesel(sql_type = Nullable<Text>)]
    pub collation_name: Option<String>,
}

impl CatalogColumn {
    pub fn type_name(&self) -> &str {
        self.sql_type.split([' ', '(']).next().unwrap_or_default()
    }

    /// A type modifier, such as 12 or 2 in `decimal(12,2)`.
    pub fn modifier(&self, index: usize) -> Option<i64> {
        let list = self.sql_type.split_once('(')?.1.split_once(')')?.0;
        list.split(',').nth(index)?.trim().parse().ok()
    }

    pub fn length(&self) -> Option<usize> {
        self.modifier(0)?.try_into().ok()
    }

    pub fn integer_digits(&self) -> Option<usize> {
        (self.modifier(0)? - self.modifier(1).unwrap_or(0)).try_into().ok()
    }
}

#[derive(Default)]
pub struct Catalog(BTreeMap<(Table, bool), Vec<CatalogColumn>>);

impl Catalog {
    /// The column that `destination` refers to. `load` lists the columns of a table in order, or
    /// the arguments of a procedure if its second argument is true.
    pub fn column<'a>(
        &mut self,
        destination: &'a Destination,
        mut load: impl FnMut(&Table, bool) -> QueryResult<Vec<CatalogColumn>>,
    ) -> QueryResult<Option<(&'a Table, CatalogColumn)>> {
        let (tables, name, index) = match destination {
            Destination::Named(tables, name) => (tables.as_slice(), Some(name.to_lowercase()), 0),
            Destination::Position(table, index) | Destination::Argument(table, index) => {
                (std::slice::from_ref(table), None, *index)
            }
            _ => return Ok(None),
        };
        let is_procedure = matches!(destination, Destination::Argument(..));
        for table in tables {
            let columns = match self.0.entry((table.clone(), is_procedure)) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => entry.insert(load(table, is_procedure)?),
            };
            let found = match &name {
                Some(name) => columns.iter().find(|column| column.name.to_lowercase() == *name),
                None => columns.get(index),
            };
            if let Some(column) = found {
                return Ok(Some((table, column.clone())));
            }
        }
        Ok(None)
    }
}

/// Derives a parameter's type from its column, for databases that do not infer it. The column's
/// limits apply only if the value is stored unchanged.
pub fn target(used: &Use, column: ParameterTarget, has_exact_arithmetic: bool) -> ParameterTarget {
    use ColumnType::{DoubleDecimal, Enum, Integer, Json, Number, Text, Time, Unknown};
    let is_stored = used.is_stored || matches!(used.destination, Destination::Argument(..));
    let column_type = match (used.role, column.column_type) {
        (Role::Factor, _) if has_exact_arithmetic => Number(None),
        (Role::Factor | Role::Term, Number(_)) => Number(None),
        (Role::Factor | Role::Term, DoubleDecimal) => DoubleDecimal,
        (Role::Factor | Role::Term, _) if used.is_range => Number(None),
        // Require an integer, because a fractional result could be rounded.
        (Role::Factor | Role::Term, _) if has_exact_arithmetic => Integer(None),
        (Role::Factor | Role::Term, _) => ColumnType::signed(64),
        (Role::Concatenated, Text { repertoire, .. }) => Text { max_chars: None, repertoire },
        (Role::Concatenated, ColumnType::Bytes) => ColumnType::Bytes,
        (Role::Concatenated, _) => Unknown,
        (Role::Value, Unknown) => match used.destination {
            Destination::Number => Number(None),
            Destination::JsonDocument => ColumnType::JsonDocument,
            _ => Unknown,
        },
        (Role::Value, Integer(_)) if used.is_range => Number(None),
        (Role::Value, Time(TimeType::Date)) if used.is_range => Time(TimeType::DateOrDateTime),
        (Role::Value, stored) if is_stored && !used.is_conditional && !used.is_clamped => stored,
        (Role::Value, Integer(_)) if has_exact_arithmetic => Integer(None),
        (Role::Value, Number(_)) => Number(None),
        (Role::Value, Text { repertoire, .. }) => Text { max_chars: None, repertoire },
        (Role::Value, Enum) => ColumnType::TEXT,
        (Role::Value, Json) => Unknown,
        (Role::Value, other) => other,
    };
    let is_operand = matches!(used.role, Role::Factor | Role::Term);
    ParameterTarget { column_type, is_operand, is_conditional: used.is_conditional, ..column }
}
