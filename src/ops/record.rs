//! Formats event states and timestamps for the CLI and the admin API.

use chrono::{DateTime, NaiveDateTime, SecondsFormat};

use crate::outcome::HoldReason;
use crate::store::EventRecord;

/// Summarizes an event's record. The values are part of the JSON output and must not change.
pub fn event_state(record: &EventRecord) -> &'static str {
    let was = |decision: &str| record.decisions.iter().any(|entry| entry.decision == decision);
    let unclear = HoldReason::Unclear.as_str();
    match &record.claim {
        None => "not applied",
        Some(_) if record.held.iter().any(|held| held.reason == unclear) => "unclear",
        Some(stored) if stored.claim.is_in_doubt => "unclear",
        Some(_) if record.is_skipped => "skipped",
        Some(_) if was("settled") => "settled by hand",
        Some(_) if was("corrected") => "applied with a corrected payload",
        Some(_) => "applied",
    }
}

pub fn format_time(time: NaiveDateTime) -> String {
    format_time_utc(time.and_utc())
}

pub fn format_time_utc(time: DateTime<chrono::Utc>) -> String {
    time.to_rfc3339_opts(SecondsFormat::Millis, true)
}
