//! Appliers declared in SQL: batches, value conversion and statement analysis.

mod batches;
mod conversions;
mod fixture;
mod sql_analysis;
mod statements;
mod time_zones;
mod values;
