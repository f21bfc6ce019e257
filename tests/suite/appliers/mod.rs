//! Appliers declared in SQL: batches, value conversion and statement analysis.

mod batches;
mod conditions;
mod conversions;
mod fixture;
mod sql_analysis;
mod statements;
mod time_limit;
mod time_zones;
mod values;
