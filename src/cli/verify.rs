//! `hapax verify`: checks hapax's tables against their invariants.

use std::path::Path;

use diesel::prelude::*;
use serde_json::json;

use super::database::Database;
use super::failure::{Failure, Result};
use super::output::plural;
use crate::outcome::HoldReason;
use crate::store::{
    BackendInfo, DbConnection, HeldFilter, NumberRow, event_type_number, event_types, inspect,
    list_held_brief,
};

/// Tolerance for future timestamps, because the writers' clocks may differ.
const MAX_CLOCK_SKEW: chrono::TimeDelta = chrono::TimeDelta::minutes(5);
const PAGE_ROWS: i64 = 500;
const SAMPLE_CLAIMS: usize = 1_000;

/// A rule, and how many rows violate it. Scripts match on the rule's text.
type Finding = (&'static str, i64);

pub fn verify(file: &Path, as_json: bool) -> Result {
    let db = Database::open(file)?;
    let claims = db.read(|tx, consumer| check_claims(tx, consumer, db.store.kind()))?;
    let findings = [claims, db.read(check_held)?].concat();
    for &(rule, broken) in &findings {
        if as_json {
            println!("{}", json!({ "rule": rule, "broken": broken }));
        } else if broken == 0 {
            println!("ok: {rule}");
        } else {
            println!("BROKEN by {}: {rule}", plural(broken, "row"));
        }
    }
    match findings.iter().filter(|(_, broken)| *broken > 0).count() {
        0 => Ok(()),
        broken => Err(Failure::runtime(format!("broken rules: {broken}"))),
    }
}

fn check_claims(
    tx: &mut DbConnection,
    consumer: &str,
    kind: &BackendInfo,
) -> QueryResult<[Finding; 3]> {
    let numbers = event_types(tx, consumer)?.into_iter();
    let numbers = numbers.map(|name| event_type_number(consumer, &name).to_string());
    // Append NULL, because `IN ()` is not portable SQL.
    let types = numbers.chain(["NULL".to_owned()]).collect::<Vec<_>>().join(", ");
    let limit = tx.backend().now()? + MAX_CLOCK_SKEW;
    let time = limit.format("'%F %T'").to_string();
    let micros = limit.and_utc().timestamp_micros().to_string();
    let claim_time = if kind.has_time_types { &time } else { &micros };
    let digest = if kind.feature == "postgres" { "uuid_send(digest)" } else { "digest" };

    let claims = format!("processed_event WHERE event_type IN ({types})");
    let future = format!("{claims} AND processed_at > {claim_time}");
    let horizons = format!("processed_event_type WHERE id IN ({types}) AND horizon > {time}");
    let digests = format!(
        "(SELECT digest FROM {claims} LIMIT {SAMPLE_CLAIMS}) AS s WHERE length({digest}) <> 16"
    );
    Ok([
        ("no claim was committed in the future", count(tx, &future)?),
        ("each horizon lies in the past", count(tx, &horizons)?),
        ("digests have 16 bytes, in a sample of claims", count(tx, &digests)?),
    ])
}

fn check_held(tx: &mut DbConnection, consumer: &str) -> QueryResult<[Finding; 3]> {
    let (mut unscheduled, mut miscounted, mut orphaned) = (0, 0, 0);
    let mut filter = HeldFilter::default();
    loop {
        let page = list_held_brief(tx, consumer, &filter, PAGE_ROWS)?;
        let Some(last) = page.last() else { break };
        filter.after_id = Some(last.id);
        for held in page {
            let reason = HoldReason::named(&held.reason);
            // Older releases did not schedule retries for unknown event types.
            let is_retried =
                reason.is_some_and(|it| !it.is_for_a_person() && it != HoldReason::UnknownType);
            unscheduled += i64::from(is_retried && held.next_try.is_none());
            miscounted += i64::from(held.copies < 1 || held.last_held_at < held.first_held_at);
            if reason == Some(HoldReason::Conflict)
                && inspect(tx, consumer, &held.event_id.unwrap_or_default())?.claim.is_none()
            {
                // Retention may have deleted the claim.
                let id = event_type_number(consumer, &held.event_type.unwrap_or_default());
                let purged =
                    format!("processed_event_type WHERE id = {id} AND horizon IS NOT NULL");
                orphaned += i64::from(count(tx, &purged)? == 0);
            }
        }
    }
    Ok([
        ("each retrying message has a time for its next try", unscheduled),
        (
            "each held message has at least one copy, and was last held no earlier than first",
            miscounted,
        ),
        ("each conflict has the claim it conflicts with", orphaned),
    ])
}

fn count(tx: &mut DbConnection, from: &str) -> QueryResult<i64> {
    let query = diesel::sql_query(format!("SELECT count(*) AS number FROM {from}"));
    Ok(query.get_result::<NumberRow>(tx)?.number)
}
