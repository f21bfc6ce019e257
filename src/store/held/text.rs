//! Stores any text in hapax's tables, whatever the database's encoding.
//!
//! A PostgreSQL column has the encoding of its database, such as LATIN1. A text that does not fit
//! is stored as percent-encoded UTF-8 after a prefix, and decoded when it is read. A given text
//! always has the same stored form in a given database, so lookups by equality work.

use diesel::deserialize::{self, FromSql, FromSqlRow, Queryable};
use diesel::result::QueryResult;
use diesel::sql_types::{Nullable, Text};

use crate::store::databases::{DbConnection, MultiBackend, MultiRawValue};

#[cfg(feature = "postgres")]
const PREFIX: &str = "hapax-utf8:";

/// The form in which `text` is written and looked up.
pub fn storable(tx: &mut DbConnection, text: &str) -> QueryResult<String> {
    let mut text = text.to_owned();
    tx.database().make_storable(vec![&mut text])?;
    Ok(text)
}

/// As [`storable`], for a nullable column.
pub fn storable_option(tx: &mut DbConnection, text: Option<&str>) -> QueryResult<Option<String>> {
    text.map(|text| storable(tx, text)).transpose()
}

#[cfg(feature = "postgres")]
pub fn is_escaped(text: &str) -> bool {
    text.starts_with(PREFIX)
}

#[cfg(feature = "postgres")]
pub fn escape(text: &str) -> String {
    const ESCAPED: &percent_encoding::AsciiSet = &percent_encoding::CONTROLS.add(b'%');
    format!("{PREFIX}{}", percent_encoding::utf8_percent_encode(text, ESCAPED))
}

#[cfg(feature = "postgres")]
pub fn unescape(stored: String) -> String {
    match stored.strip_prefix(PREFIX) {
        Some(rest) => percent_encoding::percent_decode_str(rest).decode_utf8_lossy().into_owned(),
        None => stored,
    }
}

/// Reads a column that was written with [`storable`].
#[derive(FromSqlRow)]
pub struct Decoded(pub String);

impl FromSql<Text, MultiBackend> for Decoded {
    fn from_sql(value: MultiRawValue<'_>) -> deserialize::Result<Self> {
        let read = <String as FromSql<Text, MultiBackend>>::from_sql;
        #[cfg(feature = "postgres")]
        if matches!(value, MultiRawValue::Postgres(_)) {
            return read(value).map(unescape).map(Self);
        }
        read(value).map(Self)
    }
}

impl From<Decoded> for String {
    fn from(text: Decoded) -> Self {
        text.0
    }
}

/// As [`Decoded`], for a nullable column.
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
