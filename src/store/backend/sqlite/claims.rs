use chrono::{DateTime, NaiveDateTime, Utc};
use diesel::prelude::*;
use diesel::sql_types::{BigInt, Binary, Integer, Nullable, Text};

use crate::store::backend::rows::hash;
use crate::store::backend::traits::ClaimOps;
use crate::store::schema::{processed_event_payload, processed_event_skipped as s};
use crate::store::types::{
    ClaimResults, EventKey, KnownClaim, NewClaim, NewPayload, StoredClaim, TxContext,
};

diesel::table! {
    processed_event (id) {
        id -> BigInt,
        event_key -> Binary,
        digest -> Binary,
        event_type -> Integer,
        processed_at -> BigInt,
        occurred_at -> Nullable<BigInt>,
        event_time -> Nullable<BigInt>,
        message_id -> Text,
    }
}

use processed_event as p;

impl ClaimOps for SqliteConnection {
    /// Uses one statement per row, because SQLite has no network round trips.
    fn claim(&mut self, claims: &[NewClaim<'_>], _: &TxContext) -> QueryResult<ClaimResults> {
        let now = Utc::now().naive_utc();
        let mut claimed = ClaimResults::default();
        for claim in claims {
            let inserted = diesel::insert_into(p::table)
                .values((
                    p::event_key.eq(claim.key.bytes.as_slice()),
                    p::digest.eq(claim.digest.as_slice()),
                    p::event_type.eq(claim.event_type),
                    p::processed_at.eq(micros(claim.processed_at.unwrap_or(now))),
                    p::occurred_at.eq(claim.occurred_at.map(micros)),
                    p::event_time.eq(claim.event_time.map(micros)),
                    p::message_id.eq(claim.message_id),
                ))
                .on_conflict(p::event_key)
                .do_nothing()
                .execute(self)?;
            if inserted == 1 {
                claimed.fresh.insert(claim.key);
                continue;
            }
            let (digest, event_time): (Vec<u8>, Option<i64>) = p::table
                .filter(p::event_key.eq(claim.key.bytes.as_slice()))
                .select((p::digest, p::event_time))
                .first(self)?;
            claimed.known.insert(claim.key, known(&digest, event_time)?);
        }
        Ok(claimed)
    }

    fn find_claim(&mut self, key: &EventKey) -> QueryResult<Option<StoredClaim>> {
        let found: Option<ClaimRow> = diesel::sql_query(
            "SELECT digest, p.event_time, t.event_type, message_id, occurred_at, processed_at, payload
             FROM processed_event p JOIN processed_event_type t ON t.id = p.event_type
             LEFT JOIN processed_event_payload k ON k.event_key = p.event_key WHERE p.event_key = ?",
        )
        .bind::<Binary, _>(key.bytes.as_slice())
        .get_result(self)
        .optional()?;
        let Some(row) = found else { return Ok(None) };
        Ok(Some(StoredClaim {
            claim: known(&row.digest, row.event_time)?,
            event_type: row.event_type,
            message_id: row.message_id,
            occurred_at: row.occurred_at.and_then(time),
            processed_at: time(row.processed_at).unwrap_or_default(),
            payload: row.payload,
        }))
    }

    fn delete_claim(
        &mut self,
        key: &EventKey,
        until: NaiveDateTime,
        _: &TxContext,
    ) -> QueryResult<usize> {
        let claim = p::table.filter(p::event_key.eq(key.bytes.as_slice()));
        diesel::delete(claim.filter(p::processed_at.le(micros(until)))).execute(self)
    }

    fn mark_skipped(&mut self, keys: &[EventKey]) -> QueryResult<()> {
        let rows: Vec<_> = keys.iter().map(|key| s::event_key.eq(key.bytes.as_slice())).collect();
        diesel::insert_or_ignore_into(s::table).values(rows).execute(self).map(drop)
    }

    fn insert_payloads(&mut self, payloads: &[NewPayload<'_>]) -> QueryResult<()> {
        diesel::insert_into(processed_event_payload::table).values(payloads).execute(self).map(drop)
    }

    fn delete_claims(
        &mut self,
        event_type: i32,
        horizon: NaiveDateTime,
        limit: i64,
    ) -> QueryResult<usize> {
        let mut delete = |from: &str| {
            diesel::sql_query(format!(
                "DELETE FROM {from} WHERE event_key IN (SELECT event_key FROM processed_event
                     WHERE event_type = ? AND event_time < ? ORDER BY event_time LIMIT ?)"
            ))
            .bind::<Integer, _>(event_type)
            .bind::<BigInt, _>(micros(horizon))
            .bind::<BigInt, _>(limit)
            .execute(self)
        };
        delete("processed_event_payload")?;
        delete("processed_event_skipped")?;
        delete("processed_event")
    }

    fn nth_latest_event_time(
        &mut self,
        event_type: i32,
        claims: i64,
    ) -> QueryResult<Option<NaiveDateTime>> {
        let found: Option<Option<i64>> = p::table
            .filter(p::event_type.eq(event_type))
            .filter(p::event_time.is_not_null())
            .order(p::event_time.desc())
            .offset(claims)
            .select(p::event_time)
            .first(self)
            .optional()?;
        Ok(found.flatten().and_then(time))
    }
}

fn micros(time: NaiveDateTime) -> i64 {
    time.and_utc().timestamp_micros()
}

fn time(micros: i64) -> Option<NaiveDateTime> {
    DateTime::from_timestamp_micros(micros).map(|time| time.naive_utc())
}

fn known(digest: &[u8], event_time: Option<i64>) -> QueryResult<KnownClaim> {
    Ok(KnownClaim {
        digest: hash(digest)?,
        event_time: event_time.and_then(time),
        is_in_doubt: false,
    })
}

#[derive(QueryableByName)]
struct ClaimRow {
    #[diesel(sql_type = Binary)]
    digest: Vec<u8>,
    #[diesel(sql_type = Nullable<BigInt>)]
    event_time: Option<i64>,
    #[diesel(sql_type = Text)]
    event_type: String,
    #[diesel(sql_type = Text)]
    message_id: String,
    #[diesel(sql_type = Nullable<BigInt>)]
    occurred_at: Option<i64>,
    #[diesel(sql_type = BigInt)]
    processed_at: i64,
    #[diesel(sql_type = Nullable<Text>)]
    payload: Option<String>,
}
