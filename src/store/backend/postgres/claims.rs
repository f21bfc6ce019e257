use std::collections::{HashMap, HashSet};

use chrono::NaiveDateTime;
use diesel::deserialize::{FromSql, FromSqlRow};
use diesel::expression::AsExpression;
use diesel::pg::{Pg, PgValue};
use diesel::prelude::*;
use diesel::query_builder::{AstPass, Query, QueryFragment, QueryId};
use diesel::serialize::{IsNull, Output, ToSql};
use diesel::sql_types::{
    Array, BigInt, Binary, Integer, Nullable, Text, Timestamp, Uuid as SqlUuid,
};

use super::text::unescape;
use crate::store::backend::rows::TimeRow;
use crate::store::backend::traits::{ClaimOps, MessageOps};
use crate::store::schema::{processed_event_payload, processed_event_skipped as s};
use crate::store::types::{
    ClaimResults, EventKey, Hash, KnownClaim, NewClaim, NewPayload, StoredClaim, TxContext,
};

impl ClaimOps for PgConnection {
    fn claim(&mut self, claims: &[NewClaim<'_>], _: &TxContext) -> QueryResult<ClaimResults> {
        let keys: HashMap<Hash, EventKey> =
            claims.iter().map(|claim| (claim.key.bytes, claim.key)).collect();
        let mut insert = InsertClaims::of(claims);
        self.make_storable(insert.message_ids.iter_mut().collect())?;
        let inserted: Vec<Uuid> = insert.load(self)?;
        let fresh: HashSet<EventKey> = inserted.iter().map(|uuid| keys[&uuid.0]).collect();
        let rest: Vec<Uuid> = claims
            .iter()
            .filter(|claim| !fresh.contains(&claim.key))
            .map(|claim| Uuid(claim.key.bytes))
            .collect();
        if rest.is_empty() {
            return Ok(ClaimResults { fresh, known: HashMap::new() });
        }
        let found: Vec<(Uuid, Uuid, Option<NaiveDateTime>)> =
            SelectClaims { keys: rest }.load(self)?;
        let known = found.into_iter().map(|(key, digest, event_time)| {
            (keys[&key.0], KnownClaim { digest: digest.0, event_time, is_in_doubt: false })
        });
        Ok(ClaimResults { fresh, known: known.collect() })
    }

    fn find_claim(&mut self, key: &EventKey) -> QueryResult<Option<StoredClaim>> {
        let found: Option<ClaimRow> = diesel::sql_query(
            "SELECT digest, p.event_time, t.event_type, message_id, occurred_at, processed_at, payload
             FROM processed_event p JOIN processed_event_type t ON t.id = p.event_type
             LEFT JOIN processed_event_payload k ON k.event_key = $2 WHERE p.event_key = $1",
        )
        .bind::<SqlUuid, _>(Uuid(key.bytes))
        .bind::<Binary, _>(key.bytes.as_slice())
        .get_result(self)
        .optional()?;
        Ok(found.map(|row| StoredClaim {
            claim: KnownClaim {
                digest: row.digest.0,
                event_time: row.event_time,
                is_in_doubt: false,
            },
            event_type: unescape(row.event_type),
            message_id: unescape(row.message_id),
            occurred_at: row.occurred_at,
            processed_at: row.processed_at,
            payload: row.payload,
        }))
    }

    fn delete_claim(
        &mut self,
        key: &EventKey,
        until: NaiveDateTime,
        _: &TxContext,
    ) -> QueryResult<usize> {
        diesel::sql_query("DELETE FROM processed_event WHERE event_key = $1 AND processed_at <= $2")
            .bind::<SqlUuid, _>(Uuid(key.bytes))
            .bind::<Timestamp, _>(until)
            .execute(self)
    }

    fn mark_skipped(&mut self, keys: &[EventKey]) -> QueryResult<()> {
        let rows: Vec<_> = keys.iter().map(|key| s::event_key.eq(key.bytes.as_slice())).collect();
        diesel::insert_into(s::table).values(rows).on_conflict_do_nothing().execute(self).map(drop)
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
        diesel::sql_query(
            "WITH old AS (SELECT event_key FROM processed_event
                 WHERE event_type = $1 AND event_time < $2 ORDER BY event_time LIMIT $3
                 FOR UPDATE SKIP LOCKED),
             skips AS (DELETE FROM processed_event_skipped
                 WHERE event_key IN (SELECT uuid_send(event_key) FROM old)),
             payloads AS (DELETE FROM processed_event_payload
                 WHERE event_key IN (SELECT uuid_send(event_key) FROM old))
             DELETE FROM processed_event WHERE event_key IN (SELECT event_key FROM old)",
        )
        .bind::<Integer, _>(event_type)
        .bind::<Timestamp, _>(horizon)
        .bind::<BigInt, _>(limit)
        .execute(self)
    }

    fn nth_latest_event_time(
        &mut self,
        event_type: i32,
        claims: i64,
    ) -> QueryResult<Option<NaiveDateTime>> {
        let found: Option<TimeRow> = diesel::sql_query(
            "SELECT event_time AS time FROM processed_event
             WHERE event_type = $1 AND event_time IS NOT NULL
             ORDER BY event_time DESC OFFSET $2 LIMIT 1",
        )
        .bind::<Integer, _>(event_type)
        .bind::<BigInt, _>(claims)
        .get_result(self)
        .optional()?;
        Ok(found.map(|row| row.time))
    }
}

/// A hash stored as `uuid`, the 16-byte type that PostgreSQL stores and compares fastest.
#[derive(Debug, Clone, Copy, AsExpression, FromSqlRow)]
#[diesel(sql_type = SqlUuid)]
struct Uuid(Hash);

impl ToSql<SqlUuid, Pg> for Uuid {
    fn to_sql<'b>(&'b self, out: &mut Output<'b, '_, Pg>) -> diesel::serialize::Result {
        std::io::Write::write_all(out, &self.0)?;
        Ok(IsNull::No)
    }
}

impl FromSql<SqlUuid, Pg> for Uuid {
    fn from_sql(value: PgValue<'_>) -> diesel::deserialize::Result<Self> {
        Ok(Self(value.as_bytes().try_into()?))
    }
}

#[derive(QueryableByName)]
struct ClaimRow {
    #[diesel(sql_type = SqlUuid)]
    digest: Uuid,
    #[diesel(sql_type = Nullable<Timestamp>)]
    event_time: Option<NaiveDateTime>,
    #[diesel(sql_type = Text)]
    event_type: String,
    #[diesel(sql_type = Text)]
    message_id: String,
    #[diesel(sql_type = Nullable<Timestamp>)]
    occurred_at: Option<NaiveDateTime>,
    #[diesel(sql_type = Timestamp)]
    processed_at: NaiveDateTime,
    #[diesel(sql_type = Nullable<Text>)]
    payload: Option<String>,
}

/// Binds one array per column, so a single prepared statement serves every batch size.
struct InsertClaims {
    keys: Vec<Uuid>,
    digests: Vec<Uuid>,
    event_types: Vec<i32>,
    message_ids: Vec<String>,
    occurred_at: Vec<Option<NaiveDateTime>>,
    event_times: Vec<Option<NaiveDateTime>>,
    processed_at: Vec<Option<NaiveDateTime>>,
}

impl InsertClaims {
    fn of(claims: &[NewClaim<'_>]) -> Self {
        Self {
            keys: claims.iter().map(|claim| Uuid(claim.key.bytes)).collect(),
            digests: claims.iter().map(|claim| Uuid(claim.digest)).collect(),
            event_types: claims.iter().map(|claim| claim.event_type).collect(),
            message_ids: claims.iter().map(|claim| claim.message_id.to_owned()).collect(),
            occurred_at: claims.iter().map(|claim| claim.occurred_at).collect(),
            event_times: claims.iter().map(|claim| claim.event_time).collect(),
            processed_at: claims.iter().map(|claim| claim.processed_at).collect(),
        }
    }
}

impl QueryFragment<Pg> for InsertClaims {
    fn walk_ast<'b>(&'b self, mut out: AstPass<'_, 'b, Pg>) -> QueryResult<()> {
        out.push_sql(
            "INSERT INTO processed_event (event_key, digest, event_type, message_id, occurred_at, \
             event_time, processed_at) SELECT k, d, t, m, o, e, \
             coalesce(p, clock_timestamp() AT TIME ZONE 'UTC') FROM unnest(",
        );
        out.push_bind_param::<Array<SqlUuid>, _>(&self.keys)?;
        out.push_sql(", ");
        out.push_bind_param::<Array<SqlUuid>, _>(&self.digests)?;
        out.push_sql(", ");
        out.push_bind_param::<Array<Integer>, _>(&self.event_types)?;
        out.push_sql(", ");
        out.push_bind_param::<Array<Text>, _>(&self.message_ids)?;
        out.push_sql(", ");
        out.push_bind_param::<Array<Nullable<Timestamp>>, _>(&self.occurred_at)?;
        out.push_sql(", ");
        out.push_bind_param::<Array<Nullable<Timestamp>>, _>(&self.event_times)?;
        out.push_sql(", ");
        out.push_bind_param::<Array<Nullable<Timestamp>>, _>(&self.processed_at)?;
        out.push_sql(
            ") AS given (k, d, t, m, o, e, p) ON CONFLICT ON CONSTRAINT processed_event_key DO NOTHING \
             RETURNING event_key",
        );
        Ok(())
    }
}

impl QueryId for InsertClaims {
    type QueryId = Self;
}

impl Query for InsertClaims {
    type SqlType = SqlUuid;
}

impl<C> RunQueryDsl<C> for InsertClaims {}

/// Reads existing claims. Unlike a join, `= ANY` uses the index even if the plan was cached while
/// the table was empty.
///
/// The row lock makes COMMIT wait for synchronous replication, so a duplicate is acknowledged only
/// once its claim is durable. While a standby is down, a visible claim could still be lost in a
/// failover.
struct SelectClaims {
    keys: Vec<Uuid>,
}

impl QueryFragment<Pg> for SelectClaims {
    fn walk_ast<'b>(&'b self, mut out: AstPass<'_, 'b, Pg>) -> QueryResult<()> {
        out.push_sql(
            "SELECT event_key, digest, event_time FROM processed_event WHERE event_key = ANY (",
        );
        out.push_bind_param::<Array<SqlUuid>, _>(&self.keys)?;
        out.push_sql(") FOR KEY SHARE");
        Ok(())
    }
}

impl QueryId for SelectClaims {
    type QueryId = Self;
}

impl Query for SelectClaims {
    type SqlType = (SqlUuid, SqlUuid, Nullable<Timestamp>);
}

impl<C> RunQueryDsl<C> for SelectClaims {}
