//! Inserts and deletes claims. An event's claim is its row in `processed_event`, inserted by the
//! transaction that applies the event.

use chrono::NaiveDateTime;
use diesel::prelude::*;

use super::connection::DbConnection;
use super::schema::{processed_event_payload as k, processed_event_skipped as s};
use super::types::{Claim, ClaimResults, EventKey, NewClaim, NewPayload, TxContext};

/// Claims events, and returns the results in input order. Rows are locked in key order, so two
/// batches cannot deadlock.
///
/// Only a conflict on the event key counts as a known claim; any other violation is an error.
///
/// Takes one round trip if all claims are fresh, and a second to read known claims. MySQL takes two
/// more if [`TxContext::expects_duplicates`] is wrong.
pub fn claim(
    connection: &mut DbConnection,
    claims: &[NewClaim<'_>],
    context: &TxContext,
) -> QueryResult<Vec<Claim>> {
    let mut sorted = claims.to_vec();
    sorted.sort_unstable_by_key(|claim| claim.key);
    let ClaimResults { fresh, known } = connection.backend().claim(&sorted, context)?;
    let result = |claim: &NewClaim<'_>| match known.get(&claim.key) {
        _ if fresh.contains(&claim.key) => Claim::Fresh,
        Some(known) => Claim::Known(*known),
        None => Claim::Vanished,
    };
    Ok(claims.iter().map(result).collect())
}

pub fn store_payloads<'a>(
    tx: &mut DbConnection,
    payloads: impl Iterator<Item = (EventKey, &'a str)>,
) -> QueryResult<()> {
    let kept_at = tx.backend().now()?;
    let kept = |(key, payload): (EventKey, &'a str)| NewPayload {
        event_key: key.bytes.to_vec(),
        payload,
        kept_at,
    };
    tx.backend().insert_payloads(&payloads.map(kept).collect::<Vec<_>>())
}

/// Deletes up to `limit` payloads stored before `before`. Returns the number deleted.
pub fn purge_payloads(
    tx: &mut DbConnection,
    before: NaiveDateTime,
    limit: i64,
) -> QueryResult<usize> {
    let old = k::table.filter(k::kept_at.lt(before)).order(k::kept_at).limit(limit);
    let keys: Vec<Vec<u8>> = old.select(k::event_key).load(tx)?;
    diesel::delete(k::table.filter(k::event_key.eq_any(keys))).execute(tx)
}

/// Deletes a claim after an operator has confirmed that its event had no effect. A claim made after
/// `until` is kept, because the confirmation does not cover it.
pub fn revoke_claim(
    tx: &mut DbConnection,
    key: &EventKey,
    until: NaiveDateTime,
    context: &TxContext,
) -> QueryResult<()> {
    if tx.backend().delete_claim(key, until, context)? > 0 {
        diesel::delete(k::table.find(key.bytes.as_slice())).execute(tx)?;
        diesel::delete(s::table.find(key.bytes.as_slice())).execute(tx)?;
    }
    Ok(())
}
