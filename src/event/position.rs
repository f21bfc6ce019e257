//! An event's place among the events that share its ordering key.

use std::sync::Arc;

use chrono::{DateTime, Utc};

const BILLION: i128 = 1_000_000_000;

pub type OrderingKey = Arc<str>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Position {
    pub key: OrderingKey,
    pub rank: Option<Rank>,
}

/// The value of `order_by` in billionths: a number, or a time as Unix seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rank(i128);

impl Rank {
    pub fn of_integer(number: i64) -> Self {
        Self(i128::from(number) * BILLION)
    }

    /// Parses plain decimal digits, keeping nine decimal places.
    pub fn of_decimal(digits: &str) -> Option<Self> {
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        format!("{whole}{fraction:0<9.9}").parse().ok().map(Self)
    }

    pub fn of_time(time: DateTime<Utc>) -> Self {
        Self(Self::of_integer(time.timestamp()).0 + i128::from(time.timestamp_subsec_nanos()))
    }

    /// The integer part, which is precise enough to choose the held rows to load first.
    pub fn stored(self) -> i64 {
        (self.0 / BILLION).clamp(i64::MIN.into(), i64::MAX.into()) as i64
    }
}
