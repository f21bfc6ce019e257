//! The types that statements require of their parameters, independent of the backend.

use std::ops::RangeInclusive;
use std::sync::Arc;

use crate::event::Zone;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeType {
    Date,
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

/// The characters of a character set that does not cover all of Unicode.
#[derive(Debug, PartialEq, Eq)]
pub struct Repertoire {
    pub name: String,
    /// The non-ASCII characters, sorted.
    pub characters: Vec<char>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum ColumnType {
    /// The type is unknown, and the database may silently coerce the value.
    #[default]
    Unknown,
    /// A type that the database validates itself.
    Other,
    /// A whole number, within the range if one is given.
    Integer(Option<RangeInclusive<i128>>),
    /// A number with at most this many digits before the point, if a limit is given.
    Number(Option<usize>),
    /// A decimal column on SQLite, which stores it as a 64-bit integer or a double.
    DoubleDecimal,
    Text {
        max_chars: Option<usize>,
        /// The character set, if it does not cover all of Unicode.
        repertoire: Option<Arc<Repertoire>>,
    },
    /// MySQL's ENUM or SET. [`ParameterTarget::sql_type`] lists the allowed values.
    Enum,
    Boolean,
    Uuid,
    Bytes,
    Json,
    /// The input of a JSON function or operator.
    JsonDocument,
    Time(TimeType),
    Array(Box<ParameterTarget>),
}

impl ColumnType {
    pub const TEXT: Self = Self::Text { max_chars: None, repertoire: None };

    pub fn signed(bits: u32) -> Self {
        Self::Integer(Some(-(1 << (bits - 1))..=(1 << (bits - 1)) - 1))
    }

    pub fn is_numeric(&self) -> bool {
        matches!(self, Self::Integer(_) | Self::Number(_) | Self::DoubleDecimal)
    }
}

/// The type required for one use of a parameter.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ParameterTarget {
    pub column_type: ColumnType,
    /// The database's name for the type; empty if unknown. PostgreSQL binds the value as this type.
    pub sql_type: String,
    pub is_operand: bool,
    /// Whether the statement may replace the value first, as in `NULLIF(:value, '')`.
    pub is_conditional: bool,
    /// Whether the database accepts `0000-00-00` here.
    pub allows_zero_date: bool,
}

impl ParameterTarget {
    pub fn new(column_type: ColumnType, sql_type: &str) -> Self {
        Self { column_type, sql_type: sql_type.to_owned(), ..Self::default() }
    }
}
