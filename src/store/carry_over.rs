//! Moves claims and horizons out of the text-keyed tables of earlier releases. Each step is a
//! transaction that deletes the rows it has copied, so the move can be interrupted at any time. The
//! last step drops the old tables.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use chrono::NaiveDateTime;
use diesel::connection::SimpleConnection;
use diesel::migration::Result as MigrationResult;
use diesel::prelude::*;
use diesel::result::Error;

use super::claim::{claim, store_payloads};
use super::connection::DbConnection;
use super::held::{HeldMessage, assign_causes};
use super::retention::ensure_retention_policy;
use super::schema::{held_message as h, processed_event_type as t};
use super::session::with_migration_lock;
use super::types::{DatedClaim, EventKey, NewClaim, TxContext, event_type_number};

/// The name that a migration gave to the old claims table.
pub const OLD_CLAIMS: &str = "processed_event_by_text";
const CLAIMS_PER_STEP: i64 = 2_000;
/// Small, because held messages are loaded with their bodies.
const HELD_PER_STEP: i64 = 200;
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

diesel::table! {
    processed_event_by_text (consumer, event_id) {
        consumer -> Text,
        event_id -> Text,
        event_type -> Text,
        payload_digest -> Binary,
        message_id -> Text,
        occurred_at -> Nullable<Timestamp>,
        event_time -> Nullable<Timestamp>,
        processed_at -> Timestamp,
        payload -> Nullable<Text>,
    }
}

diesel::table! {
    #[sql_name = "horizon"]
    horizons (consumer, event_type) {
        consumer -> Text,
        event_type -> Text,
        horizon -> Timestamp,
        event_time -> Text,
    }
}

use processed_event_by_text as o;

#[derive(Queryable, Selectable)]
#[diesel(table_name = o)]
struct OldClaim {
    consumer: String,
    event_id: String,
    event_type: String,
    payload_digest: Vec<u8>,
    message_id: String,
    occurred_at: Option<NaiveDateTime>,
    event_time: Option<NaiveDateTime>,
    processed_at: NaiveDateTime,
    payload: Option<String>,
}

/// Moves all remaining data. Returns the number of claims moved.
pub fn carry_over(connection: &mut DbConnection) -> MigrationResult<usize> {
    while with_migration_lock(
        connection,
        |connection| Ok(connection.transaction(backfill_causes)?),
    )? > 0
    {}
    let (mut carried, mut reported_at) = (0, Instant::now());
    while connection.backend().has_table(OLD_CLAIMS)? {
        carried += with_migration_lock(connection, |connection| Ok(connection.transaction(step)?))?;
        if reported_at.elapsed() > REPORT_INTERVAL {
            tracing::info!(carried, "moving claims to the new table");
            reported_at = Instant::now();
        }
    }
    Ok(carried)
}

/// Assigns causes to one batch of messages held by earlier releases. Returns the batch size.
fn backfill_causes(tx: &mut DbConnection) -> QueryResult<usize> {
    let consumers: Vec<String> =
        h::table.filter(h::cause.eq(0)).select(h::consumer).distinct().limit(1).load(tx)?;
    let Some(consumer) = consumers.first() else { return Ok(0) };
    let held: Vec<HeldMessage> = h::table
        .filter(h::consumer.eq(consumer))
        .filter(h::cause.eq(0))
        .limit(HELD_PER_STEP)
        .select(HeldMessage::as_select())
        .load(tx)?;
    assign_causes(tx, consumer, &held)?;
    Ok(held.len())
}

/// Moves one batch of claims and returns its size. If no claims remain, moves the horizons and
/// drops the old tables.
fn step(tx: &mut DbConnection) -> QueryResult<usize> {
    if !tx.backend().has_table(OLD_CLAIMS)? {
        return Ok(0);
    }
    let claims = carry_claims(tx)?;
    if claims == 0 {
        // MySQL autocommits DROP, so an interrupted run may have dropped this table.
        if tx.backend().has_table("horizon")? {
            carry_horizons(tx)?;
            tx.batch_execute("DROP TABLE horizon")?;
        }
        tx.batch_execute("DROP TABLE processed_event_by_text")?;
    }
    Ok(claims)
}

fn carry_horizons(tx: &mut DbConnection) -> QueryResult<()> {
    let all: Vec<(String, String, NaiveDateTime, String)> = horizons::table.load(tx)?;
    for (consumer, event_type, horizon, event_time) in all {
        ensure_retention_policy(tx, &consumer, &event_type, Some(&event_time))?;
        diesel::update(t::table.find(event_type_number(&consumer, &event_type)))
            .set(t::horizon.eq(horizon))
            .execute(tx)?;
    }
    Ok(())
}

fn carry_claims(tx: &mut DbConnection) -> QueryResult<usize> {
    let old: Vec<OldClaim> = o::table
        .order((o::consumer, o::event_id))
        .limit(CLAIMS_PER_STEP)
        .select(OldClaim::as_select())
        .load(tx)?;
    let Some(last) = old.last() else { return Ok(0) };
    let mut event_types = HashMap::new();
    for row in &old {
        let names = (row.consumer.as_str(), row.event_type.as_str());
        if event_types.contains_key(&names) {
            continue;
        }
        ensure_retention_policy(tx, names.0, names.1, None)?;
        event_types.insert(names, event_type_number(names.0, names.1));
    }
    let claims = old.iter().map(|row| {
        let key = EventKey::new(&row.consumer, &row.event_id);
        let digest: &[u8; 32] = row
            .payload_digest
            .as_slice()
            .try_into()
            .map_err(|error| Error::DeserializationError(Box::new(error)))?;
        Ok(NewClaim {
            key,
            digest: key.mask_digest(digest),
            event_type: event_types[&(row.consumer.as_str(), row.event_type.as_str())],
            message_id: &row.message_id,
            occurred_at: row.occurred_at,
            event_time: row.event_time,
            processed_at: Some(row.processed_at),
        })
    });
    let claims = claims.collect::<QueryResult<Vec<_>>>()?;
    claim(tx, &claims, &TxContext::default())?;
    let dated = claims.iter().filter_map(|claim| {
        let (event_type, key) = (claim.event_type, claim.key);
        Some(DatedClaim { event_type, key, event_time: claim.event_time? })
    });
    tx.backend().index_event_times(&dated.collect::<Vec<_>>())?;
    let payloads = old.iter().zip(&claims);
    let payloads = payloads.filter_map(|(row, claim)| Some((claim.key, row.payload.as_deref()?)));
    store_payloads(tx, payloads)?;
    let copied = o::table.filter(
        o::consumer
            .lt(&last.consumer)
            .or(o::consumer.eq(&last.consumer).and(o::event_id.le(&last.event_id))),
    );
    diesel::delete(copied).execute(tx)
}
