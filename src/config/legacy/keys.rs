//! The keys that were renamed or removed, table by table.

use std::ops::RangeInclusive;
use std::time::Duration;

use url::Url;

use super::applier;
use super::section::{NO_SPAN, Section, array, string, table};
use super::settings::Settings;
use crate::config::sections::Supervision;
use crate::store::DatabaseUrl;

const STILL_APPLIED: &str = "deprecated; it still takes effect, but has no current equivalent";
const MEMORY_LIMIT: &str = "max_memory_mib limits memory for all queues together";
const DAY_SECONDS: u64 = 86_400;

pub fn translate(root: &mut Section<'_, '_>) -> Settings {
    let mut settings = Settings::default();
    let (mut dialect, mut has_zone) = (None, false);
    duration(root, "drain_timeout_seconds", "drain_timeout", 0..=3_600);
    root.table("database", |section| {
        dialect = section
            .text("url")
            .and_then(|url| Some(url.parse::<DatabaseUrl>().ok()?.kind().dialect));
        has_zone = section.get("time_zone").is_some();
        database(section, &mut settings);
    });
    root.table("credentials", |section| settings.metadata_endpoint = metadata_endpoint(section));
    root.table("held", |section| settings.backoff = held(section));
    root.table("supervision", |section| settings.supervision = supervision(section));
    root.remove_if_empty("supervision");
    root.tables("queue", |section| queue(section, &mut settings));
    root.tables("retention", retention);
    root.tables("applier", |section| applier::translate(section, dialect, has_zone));
    kept_payloads(root);
    settings
}

/// `rewind_seconds = 60` becomes `rewind = "60s"`.
fn duration(section: &mut Section<'_, '_>, old: &str, new: &str, range: RangeInclusive<u64>) {
    let Some(span) = section.get(old).map(toml::Spanned::span) else { return };
    // Replace an invalid number, or the new key would also be reported as missing.
    let number = section.take_number(old, range.clone()).unwrap_or(*range.end());
    let text = format!("{number}{}", if old.ends_with("_days") { " days" } else { "s" });
    section.warn(old, format!("deprecated; write {new} = \"{text}\""));
    section.replace(old, new, string(span, text));
}

fn database(section: &mut Section<'_, '_>, settings: &mut Settings) {
    section.obsolete(&[
        ("prepared_statements", "transaction-pooling proxies need no setting"),
        ("connect_timeout_seconds", "the wait for a connection has a built-in timeout"),
        ("statement_timeout_seconds", "the limit is half the visibility timeout, 60s at most"),
    ]);
    if let Some(migrates) = section.take_flag("migrate_at_start") {
        settings.options.skips_migrations = !migrates;
        section.warn("migrate_at_start", STILL_APPLIED);
    }
}

fn metadata_endpoint(section: &mut Section<'_, '_>) -> Option<Url> {
    let key = "metadata_endpoint";
    let url = section.take(key)?.get_ref().as_str().and_then(|text| Url::parse(text).ok());
    if url.is_none() {
        section.error(key, "expected a URL");
    }
    section.warn(key, STILL_APPLIED);
    url
}

fn retained(section: &mut Section<'_, '_>, key: &str, range: RangeInclusive<u64>) -> Option<u64> {
    section.take_number(key, range).inspect(|_| section.warn(key, STILL_APPLIED))
}

/// Converts the retry count to a total duration, and returns the backoff range.
fn held(section: &mut Section<'_, '_>) -> Option<(Duration, Duration)> {
    let first = retained(section, "first_retry_seconds", 1..=DAY_SECONDS);
    let longest = retained(section, "longest_retry_seconds", 1..=DAY_SECONDS);
    let retries = section.take_number("max_retries", 1..=10_000);
    first.or(longest).or(retries)?;
    let longest = longest.unwrap_or(900);
    let first = first.unwrap_or(10).min(longest);
    if let Some(retries) = retries {
        let delays = std::iter::successors(Some(first), |delay| Some((delay * 2).min(longest)));
        let total = delays.take(retries as usize).sum::<u64>().min(365 * DAY_SECONDS);
        section.warn("max_retries", format!("deprecated; write give_up_after = \"{total}s\""));
        section.replace("max_retries", "give_up_after", string(NO_SPAN, format!("{total}s")));
    }
    Some((Duration::from_secs(first), Duration::from_secs(longest)))
}

fn supervision(section: &mut Section<'_, '_>) -> Supervision {
    let frozen_after = retained(section, "frozen_after_seconds", 1..=3_600).unwrap_or(20);
    let max_restarts = retained(section, "max_restarts", 0..=1_000).unwrap_or(10);
    let window = retained(section, "restart_window_seconds", 1..=DAY_SECONDS).unwrap_or(60);
    for key in section.keys() {
        section.take(&key);
        section.error(&key, "unknown key; remove it");
    }
    Supervision {
        frozen_after: Duration::from_secs(frozen_after),
        max_restarts: max_restarts as usize,
        restart_window: Duration::from_secs(window),
        ..Supervision::default()
    }
}

fn queue(section: &mut Section<'_, '_>, settings: &mut Settings) {
    duration(section, "max_unacked_seconds", "max_unacked", 30..=43_200);
    duration(section, "rewind_seconds", "rewind", 0..=1_296_000);
    duration(section, "polling_wait_seconds", "polling_wait", 0..=30);
    section.obsolete(&[
        ("visibility_timeout_seconds", "the timeout is read from the queue's messages"),
        ("rescue_at_percent", "messages that cannot be applied in time are always held"),
        ("max_concurrent_polls", "polling adapts to the load"),
        ("max_in_flight_messages", MEMORY_LIMIT),
        ("max_in_flight_bytes", MEMORY_LIMIT),
        ("signature_method", "requests are signed with HmacSHA256"),
    ]);
    let key = "body_encoding";
    if let Some(encoding) = section.take(key) {
        match encoding.get_ref().as_str() {
            Some("base64") => settings.options.base64_queues.extend(section.text("name")),
            Some("plain") => {}
            _ => section.error(key, "expected \"plain\" or \"base64\""),
        }
        section.warn(key, "deprecated; Base64 is detected on receipt, and `send` has --base64");
    }
}

fn retention(section: &mut Section<'_, '_>) {
    duration(section, "retention_days", "keep", 1..=36_500);
    duration(section, "producer_retry_days", "producer_retries", 0..=36_500);
    duration(section, "max_held_days", "max_held", 0..=36_500);
    section.obsolete(&[("max_future_skew_seconds", "future times do not advance purging")]);
    if section.text("event_time").as_deref() == Some("snowflake") {
        let fields = ["epoch_millis", "shift_bits"]
            .into_iter()
            .filter_map(|key| Some((key, section.take(&format!("snowflake_{key}"))?)));
        let source = table([("snowflake", table(fields))]);
        section.set("event_time", source);
        section.warn(
            "event_time",
            "deprecated; write event_time = { snowflake = { epoch_millis = …, shift_bits = … } }",
        );
    }
}

fn kept_payloads(root: &mut Section<'_, '_>) {
    let mut types = Vec::new();
    root.tables("applier", |applier| {
        let Some(keeps) = applier.take_flag("keep_payload") else { return };
        applier.warn("keep_payload", "deprecated; list the event types to keep in payloads.keep");
        types.extend(applier.get("event_type").filter(|_| keeps).cloned());
    });
    if types.is_empty() {
        return;
    }
    root.table_or_new("payloads", |payloads| {
        let listed = payloads.get("keep").cloned().unwrap_or_else(|| array([]));
        if let Some(listed) = listed.get_ref().as_array() {
            payloads.set("keep", array(listed.iter().cloned().chain(types)));
        }
    });
}
