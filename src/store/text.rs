//! Stores any string in hapax's tables, whatever the database's encoding.
//!
//! A PostgreSQL column has the encoding of its database, such as LATIN1. A string that does not fit
//! is stored as percent-encoded UTF-8 after a prefix, and decoded when it is read. A given string
//! always has the same stored form in a given database, so lookups by equality work.

use diesel::deserialize::{self, FromSql, FromSqlRow, Queryable};
use diesel::result::QueryResult;
use diesel::sql_types::{Nullable, Text};

use super::connection::{DbConnection, MultiBackend, MultiRawValue};

/// Encodes `text` for storage and lookups.
pub fn storable(tx: &mut DbConnection, text: &str) -> QueryResult<String> {
    let mut text = text.to_owned();
    tx.backend().make_storable(vec![&mut text])?;
    Ok(text)
}

pub fn storable_option(tx: &mut DbConnection, text: Option<&str>) -> QueryResult<Option<String>> {
    text.map(|text| storable(tx, text)).transpose()
}

/// Reads a column that was written with [`storable`].
#[derive(FromSqlRow)]
pub struct Decoded(pub String);

impl FromSql<Text, MultiBackend> for Decoded {
    fn from_sql(value: MultiRawValue<'_>) -> deserialize::Result<Self> {
        let read = <String as FromSql<Text, MultiBackend>>::from_sql;
        #[cfg(feature = "postgres")]
        if matches!(value, MultiRawValue::Postgres(_)) {
            return read(value).map(super::backend::postgres::unescape).map(Self);
        }
        read(value).map(Self)
    }
}

impl From<Decoded> for String {
    fn from(text: Decoded) -> Self {
        text.0
    }
}

pub struct DecodedOption(pub Option<String>);

impl Queryable<Nullable<Text>, MultiBackend> for DecodedOption {
    type Row = Option<Decoded>;

    fn build(row: Self::Row) -> deserialize::Result<Self> {
        Ok(Self(row.map(String::from)))
    }
}

impl From<DecodedOption> for Option<String> {
    fn from(text: DecodedOption) -> Self {
        text.0
    }
}

/// Keeps error details within MySQL's 64 KiB TEXT, so that holding a message cannot overflow it.
const MAX_DETAIL_CHARS: usize = 4_000;

/// Truncates an error detail and replaces NUL, which PostgreSQL cannot store.
pub fn truncate_detail(detail: &str) -> String {
    detail.replace('\0', "\u{fffd}").chars().take(MAX_DETAIL_CHARS).collect()
}
