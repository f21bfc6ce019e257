//! The rules by which claims of an event type are forgotten. They stand in the database, and every
//! instance obeys what it finds there, whatever its own configuration says.

use chrono::{NaiveDateTime, TimeDelta};
use diesel::prelude::*;
use diesel::result::QueryResult;

use super::claim::event_type_number;
use super::databases::DbConnection;
use super::held::text::{Decoded, storable};
use super::pool::{Store, TransactionError};
use super::schema::processed_event_type as t;

/// What is forgotten of an event type.
#[derive(Debug, Clone, PartialEq, Eq, Default, Queryable)]
pub struct RetentionPolicy {
    /// Where the events' time comes from; without one nothing is ever forgotten.
    pub event_time: Option<String>,
    /// Claims of events before it may be gone, so no event before it is applied, UTC. It only ever
    /// advances, and it does so before the rows go.
    pub horizon: Option<NaiveDateTime>,
}

impl RetentionPolicy {
    /// A query that finds a row as long as these rules are in force for the event type of that number, and
    /// events as old as `oldest` may be applied.
    pub fn condition(&self, event_type: i32, oldest: Option<NaiveDateTime>) -> String {
        let event_time = self.event_time.as_deref().unwrap_or_default();
        let young_enough = match oldest {
            Some(time) => {
                format!("AND (horizon IS NULL OR horizon <= '{}')", time.format("%F %T%.6f"))
            }
            None => String::new(),
        };
        format!(
            "SELECT 1 FROM processed_event_type WHERE id = {event_type}
                 AND coalesce(event_time, '') = '{event_time}' {young_enough}"
        )
    }
}

/// As [`forgetting_rules`], in a transaction of its own, or in a second one: another instance may be faster to write the type
/// down, and then it is found. Blocks.
///
/// # Errors
/// The database's.
pub fn agree_on_rules(
    store: &Store,
    consumer: &str,
    event_type: &str,
    event_time: Option<&str>,
) -> Result<RetentionPolicy, TransactionError> {
    let agree = |tx: &mut DbConnection| forgetting_rules(tx, consumer, event_type, event_time);
    store.transact_here(agree).or_else(|_| store.transact_here(agree))
}

/// The rules of an event type, which is written down if it is new. `event_time` is the source that this
/// instance is configured with; it is adopted as long as no claim has a time from another one.
///
/// # Errors
/// The database's; a unique violation if another instance wrote it down at the same time.
pub fn forgetting_rules(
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
                || tx.database().event_time_below(id, 0)?.is_some()
        }
        _ => event_time.is_none(),
    };
    match found {
        Some(rules) if is_in_force => return Ok(rules),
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

/// Lets no other transaction that does the same go on before this one has ended.
///
/// # Errors
/// The database's.
pub fn lock_event_type(tx: &mut DbConnection, consumer: &str, event_type: &str) -> QueryResult<()> {
    let row = t::table.find(event_type_number(consumer, event_type));
    diesel::update(row).set(t::event_type.eq(t::event_type)).execute(tx).map(drop)
}

/// All event types that have had an applier of `consumer`.
///
/// # Errors
/// The database's.
pub fn event_types(tx: &mut DbConnection, consumer: &str) -> QueryResult<Vec<String>> {
    let known = t::table.filter(t::consumer.eq(consumer)).order(t::event_type);
    let names: Vec<Decoded> = known.select(t::event_type).load(tx)?;
    Ok(names.into_iter().map(String::from).collect())
}

/// So many claims have to say that time has passed: a single event with a wrong time forgets nothing.
const WITNESSES: i64 = 100;
/// The horizon advances by this at most at a time, so that a clock that is wrong for a moment forgets little.
const LONGEST_ADVANCE: TimeDelta = TimeDelta::days(1);

/// Advances the horizon to what is older than `keep_for`, by the database's clock and by what the
/// events say, whichever is earlier; returns where it is then. To be committed before [`delete_claims`].
///
/// # Errors
/// The database's.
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
    let Some(witnessed) = tx.database().event_time_below(id, WITNESSES)? else {
        return Ok(before);
    };
    let latest = witnessed.min(tx.database().now()?);
    let Some(horizon) = next_horizon(before, latest, keep_for) else { return Ok(before) };
    let behind = t::table.find(id).filter(t::horizon.is_null().or(t::horizon.lt(horizon)));
    diesel::update(behind).set(t::horizon.eq(horizon)).execute(tx)?;
    t::table.find(id).select(t::horizon).first(tx)
}

/// Where the horizon goes, if it advances.
fn next_horizon(
    before: Option<NaiveDateTime>,
    latest: NaiveDateTime,
    keep_for: TimeDelta,
) -> Option<NaiveDateTime> {
    let horizon = latest.checked_sub_signed(keep_for)?;
    match before {
        Some(before) if horizon <= before => None,
        Some(before) => Some(horizon.min(before + LONGEST_ADVANCE)),
        None => Some(horizon),
    }
}

/// Deletes claims of events whose own time is before `horizon`, `limit` at most; returns how many.
/// Instances that do so at the same time share the work or do it once.
///
/// # Errors
/// The database's.
pub fn delete_claims(
    tx: &mut DbConnection,
    consumer: &str,
    event_type: &str,
    horizon: NaiveDateTime,
    limit: i64,
) -> QueryResult<usize> {
    tx.database().delete_claims(event_type_number(consumer, event_type), horizon, limit)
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
