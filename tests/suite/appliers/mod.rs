//! Appliers declared in SQL: batches, value conversion and statement analysis.

mod conversions;
mod declared;
mod sql_analysis;
mod time_zones;
