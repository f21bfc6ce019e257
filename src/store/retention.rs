//! Retention policies of event types. They are stored in the database, and the stored policy
//! overrides each instance's configuration.

use std::collections::HashMap;

use chrono::{NaiveDateTime, TimeDelta};
use diesel::prelude::*;

use super::connection::DbConnection;
use super::pool::{Store, TransactionError};
use super::schema::processed_event_type as t;
use super::text::{Decoded, storable};
use super::types::event_type_number;

#[derive(Debug, Clone, PartialEq, Eq, Default, Queryable)]
pub struct RetentionPolicy {
    /// The source of event times. Without one, claims are never purged.
    pub event_time: Option<String>,
    /// Events older than this are not applied, because their claims may have been purged. The
    /// horizon only advances, and does so before any claim is deleted.
    pub horizon: Option<NaiveDateTime>,
}

impl RetentionPolicy {
    /// A query that returns a row while this policy is in force and the horizon has not passed
    /// `oldest`.
    pub fn condition(&self, event_type: i32, oldest: Option<NaiveDateTime>) -> String {
        let event_time = self.event_time.as_deref().unwrap_or_default();
        let horizon_check = match oldest {
            Some(time) => {
                format!("AND (horizon IS NULL OR horizon <= '{}')", time.format("%F %T%.6f"))
            }
            None => String::new(),
        };
        format!(
            "SELECT 1 FROM processed_event_type WHERE id = {event_type}
                 AND coalesce(event_time, '') = '{event_time}' {horizon_check}"
        )
    }
}

/// Runs [`ensure_retention_policy`] in its own transaction. Retries once, because another instance
/// may insert the event type concurrently. Blocks.
pub fn sync_retention_policy(
    store: &Store,
    consumer: &str,
    event_type: &str,
    event_time: Option<&str>,
) -> Result<RetentionPolicy, TransactionError> {
    let ensure =
        |tx: &mut DbConnection| ensure_retention_policy(tx, consumer, event_type, event_time);
    store.transact_here(ensure).or_else(|_| store.transact_here(ensure))
}

/// Returns an event type's policy, inserting the type if new. Updates the stored `event_time`
/// source unless a claim or horizon depends on it.
///
/// Fails with a unique violation if another instance inserts the type concurrently.
pub fn ensure_retention_policy(
    tx: &mut DbConnection,
    consumer: &str,
    event_type: &str,
    event_time: Option<&str>,
) -> QueryResult<RetentionPolicy> {
    let id = event_type_number(consumer, event_type);
    let found: Option<RetentionPolicy> =
        t::table.find(id).select((t::event_time, t::horizon)).first(tx).optional()?;
    let is_in_force = match &found {
        Some(RetentionPolicy { event_time: Some(known), horizon }) => {
            event_time.is_none_or(|wanted| wanted == known)
                || horizon.is_some()
                || tx.backend().nth_latest_event_time(id, 0)?.is_some()
        }
        _ => event_time.is_none(),
    };
    match found {
        Some(policy) if is_in_force => return Ok(policy),
        Some(_) => {
            diesel::update(t::table.find(id)).set(t::event_time.eq(event_time)).execute(tx)?;
        }
        None => {
            diesel::insert_into(t::table)
                .values((
                    t::id.eq(id),
                    t::consumer.eq(consumer),
                    t::event_type.eq(storable(tx, event_type)?),
                    t::event_time.eq(event_time),
                ))
                .execute(tx)?;
        }
    }
    Ok(RetentionPolicy { event_time: event_time.map(str::to_owned), horizon: None })
}

/// The policies of all of a consumer's event types, by [`event_type_number`].
pub fn retention_policies(
    tx: &mut DbConnection,
    consumer: &str,
) -> QueryResult<HashMap<i32, RetentionPolicy>> {
    let rows =
        t::table.filter(t::consumer.eq(consumer)).select((t::id, (t::event_time, t::horizon)));
    Ok(rows.load::<(i32, RetentionPolicy)>(tx)?.into_iter().collect())
}

/// Locks the event type's row until the transaction ends.
pub fn lock_event_type(tx: &mut DbConnection, consumer: &str, event_type: &str) -> QueryResult<()> {
    let row = t::table.find(event_type_number(consumer, event_type));
    diesel::update(row).set(t::event_type.eq(t::event_type)).execute(tx).map(drop)
}

pub fn event_types(tx: &mut DbConnection, consumer: &str) -> QueryResult<Vec<String>> {
    let known = t::table.filter(t::consumer.eq(consumer)).order(t::event_type);
    let names: Vec<Decoded> = known.select(t::event_type).load(tx)?;
    Ok(names.into_iter().map(String::from).collect())
}

/// The horizon ignores this many of the newest claims, so a few wrong times cannot cause a purge.
const IGNORED_NEWEST_CLAIMS: i64 = 100;
/// Limits how much a briefly wrong clock can purge.
const MAX_HORIZON_STEP: TimeDelta = TimeDelta::days(1);

/// Advances the horizon to `keep_for` before the database time or the recent event times, whichever
/// is earlier. Returns the new horizon. Commit before calling [`delete_claims`].
pub fn advance_horizon(
    tx: &mut DbConnection,
    consumer: &str,
    event_type: &str,
    keep_for: TimeDelta,
) -> QueryResult<Option<NaiveDateTime>> {
    let id = event_type_number(consumer, event_type);
    let known: Option<Option<NaiveDateTime>> =
        t::table.find(id).select(t::horizon).first(tx).optional()?;
    let Some(before) = known else { return Ok(None) };
    let Some(recent_event_time) = tx.backend().nth_latest_event_time(id, IGNORED_NEWEST_CLAIMS)?
    else {
        return Ok(before);
    };
    let latest = recent_event_time.min(tx.backend().now()?);
    let Some(horizon) = next_horizon(before, latest, keep_for) else { return Ok(before) };
    let behind = t::table.find(id).filter(t::horizon.is_null().or(t::horizon.lt(horizon)));
    diesel::update(behind).set(t::horizon.eq(horizon)).execute(tx)?;
    t::table.find(id).select(t::horizon).first(tx)
}

/// Returns `None` if the horizon would not advance.
fn next_horizon(
    before: Option<NaiveDateTime>,
    latest: NaiveDateTime,
    keep_for: TimeDelta,
) -> Option<NaiveDateTime> {
    let horizon = latest.checked_sub_signed(keep_for)?;
    match before {
        Some(before) if horizon <= before => None,
        Some(before) => Some(horizon.min(before + MAX_HORIZON_STEP)),
        None => Some(horizon),
    }
}

/// Deletes up to `limit` claims with an event time before `horizon`. Returns the number deleted.
/// Safe to run on several instances at once.
pub fn delete_claims(
    tx: &mut DbConnection,
    consumer: &str,
    event_type: &str,
    horizon: NaiveDateTime,
    limit: i64,
) -> QueryResult<usize> {
    tx.backend().delete_claims(event_type_number(consumer, event_type), horizon, limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_horizon_advances_by_a_day_at_most_and_never_back() {
        let day = |day: i64| NaiveDateTime::default() + TimeDelta::days(day);
        for (before, latest, expected) in [
            (None, 100, Some(70)),
            (Some(70), 100, None),
            (Some(70), 50, None),
            (Some(69), 100, Some(70)),
            (Some(70), 465, Some(71)),
        ] {
            let next = next_horizon(before.map(day), day(latest), TimeDelta::days(30));
            assert_eq!(next, expected.map(day), "{before:?} {latest}");
        }
    }
}
