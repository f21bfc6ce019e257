use std::collections::{HashMap, HashSet};
use std::fmt::Write;

use chrono::NaiveDateTime;
use diesel::connection::SimpleConnection;
use diesel::mysql::Mysql;
use diesel::prelude::*;
use diesel::query_builder::{AstPass, Query, QueryFragment, QueryId};
use diesel::result::{DatabaseErrorKind, Error};
use diesel::sql_types::{BigInt, Binary, Integer, Nullable, Text, Timestamp};

use super::packet;
use crate::event::hex;
use crate::store::backend::rows::{NumberRow, TimeRow, hash};
use crate::store::backend::traits::ClaimOps;
use crate::store::schema::{processed_event_payload, processed_event_skipped as s};
use crate::store::types::{
    ClaimResults, DatedClaim, EventKey, Hash, KnownClaim, NewClaim, NewPayload, StoredClaim,
    TxContext,
};

impl ClaimOps for MysqlConnection {
    /// MySQL reports how many rows an INSERT added, but not which. So this tries a plain INSERT,
    /// which fails atomically on a duplicate, then looks up the known claims and inserts the rest.
    /// Under READ COMMITTED, each lookup sees claims that were committed concurrently. INSERT
    /// IGNORE and ON DUPLICATE KEY UPDATE are avoided because they would also hide violations of
    /// other unique keys.
    fn claim(&mut self, claims: &[NewClaim<'_>], context: &TxContext) -> QueryResult<ClaimResults> {
        let mut known = if context.expects_duplicates {
            look_up(self, claims, context.number)?
        } else {
            HashMap::new()
        };
        loop {
            let unknown: Vec<&NewClaim<'_>> =
                claims.iter().filter(|claim| !known.contains_key(&claim.key)).collect();
            let Err(error) = insert(self, &unknown) else {
                let fresh = unknown.iter().map(|claim| claim.key).collect();
                return Ok(ClaimResults { fresh, known });
            };
            if !is_known_claim(&error) {
                return Err(error);
            }
            let before = known.len();
            known = look_up(self, claims, context.number)?;
            if known.len() <= before {
                // The conflicting row has been purged, so the claim is neither fresh nor known.
                return Ok(ClaimResults { fresh: HashSet::new(), known });
            }
        }
    }

    fn find_claim(&mut self, key: &EventKey) -> QueryResult<Option<StoredClaim>> {
        let found: Option<ClaimRow> = diesel::sql_query(format!(
            "SELECT digest, p.event_time, {IS_IN_DOUBT}) AS is_unclear, t.event_type, message_id,
                 occurred_at, processed_at, payload
             FROM processed_event p JOIN processed_event_type t ON t.id = p.event_type
             LEFT JOIN processed_event_payload k ON k.event_key = p.event_key WHERE p.event_key = ?"
        ))
        .bind::<Binary, _>(key.bytes.as_slice())
        .get_result(self)
        .optional()?;
        let Some(row) = found else { return Ok(None) };
        Ok(Some(StoredClaim {
            claim: known(&row.digest, row.event_time, row.is_unclear)?,
            event_type: row.event_type,
            message_id: row.message_id,
            occurred_at: row.occurred_at,
            processed_at: row.processed_at,
            payload: row.payload,
        }))
    }

    fn index_event_times(&mut self, claims: &[DatedClaim]) -> QueryResult<()> {
        let mut sql = String::new();
        push_event_times(&mut sql, claims);
        if sql.is_empty() { Ok(()) } else { self.batch_execute(&sql) }
    }

    /// Keeps this transaction's in-doubt mark, in case it is also committed prematurely.
    fn delete_claim(
        &mut self,
        key: &EventKey,
        until: NaiveDateTime,
        context: &TxContext,
    ) -> QueryResult<usize> {
        let hex = hex(&key.bytes);
        let claim = format!("p.event_key = x'{hex}' AND p.processed_at <= '{until}'");
        diesel::sql_query(format!(
            "DELETE t FROM processed_event_time t JOIN processed_event p
                 USING (event_type, event_time, event_key) WHERE {claim}"
        ))
        .execute(self)?;
        let sql = format!("DELETE p FROM processed_event p WHERE {claim}");
        let deleted = diesel::sql_query(sql).execute(self)?;
        if deleted > 0 {
            self.clear_in_doubt_mark(key, context)?;
        }
        Ok(deleted)
    }

    fn clear_in_doubt_mark(&mut self, key: &EventKey, context: &TxContext) -> QueryResult<()> {
        let hex = hex(&key.bytes);
        let others = format!("id <> {}", context.number);
        diesel::sql_query(format!(
            "UPDATE processed_event_open SET event_keys = REPLACE(event_keys, x'{hex}', '')
                 WHERE LOCATE(x'{hex}', event_keys) > 0 AND {others}"
        ))
        .execute(self)?;
        // Select first, because a scanning DELETE would block on the rows of open transactions.
        let empty = diesel::sql_query(format!(
            "SELECT id AS number FROM processed_event_open WHERE event_keys = '' AND {others}"
        ));
        for NumberRow { number } in empty.load(self)? {
            let sql = format!("DELETE FROM processed_event_open WHERE id = {number}");
            diesel::sql_query(sql).execute(self)?;
        }
        Ok(())
    }

    fn mark_skipped(&mut self, keys: &[EventKey]) -> QueryResult<()> {
        let rows: Vec<_> = keys.iter().map(|key| s::event_key.eq(key.bytes.as_slice())).collect();
        diesel::insert_or_ignore_into(s::table).values(rows).execute(self).map(drop)
    }

    fn insert_payloads(&mut self, payloads: &[NewPayload<'_>]) -> QueryResult<()> {
        for chunk in packet::chunks(payloads, |row| row.payload.len()) {
            diesel::insert_into(processed_event_payload::table).values(chunk).execute(self)?;
        }
        Ok(())
    }

    fn delete_claims(
        &mut self,
        event_type: i32,
        horizon: NaiveDateTime,
        limit: i64,
    ) -> QueryResult<usize> {
        let old: Vec<DatedKey> = diesel::sql_query(
            "SELECT event_key, event_time FROM processed_event_time WHERE event_type = ? AND event_time < ?
             ORDER BY event_time LIMIT ? FOR UPDATE",
        )
        .bind::<Integer, _>(event_type)
        .bind::<Timestamp, _>(horizon)
        .bind::<BigInt, _>(limit)
        .load(self)?;
        let Some(DatedKey { event_time: last, .. }) = old.last() else { return Ok(0) };
        let keys: Vec<_> = old.iter().map(|key| format!("x'{}'", hex(&key.event_key))).collect();
        let keys = keys.join(", ");
        for (table, more) in [
            ("processed_event_payload", String::new()),
            ("processed_event_skipped", String::new()),
            ("processed_event", String::new()),
            (
                "processed_event_time",
                format!(" AND event_type = {event_type} AND event_time <= '{last}'"),
            ),
        ] {
            self.batch_execute(&format!("DELETE FROM {table} WHERE event_key IN ({keys}){more}"))?;
        }
        Ok(old.len())
    }

    fn nth_latest_event_time(
        &mut self,
        event_type: i32,
        claims: i64,
    ) -> QueryResult<Option<NaiveDateTime>> {
        let found: Option<TimeRow> = diesel::sql_query(
            "SELECT event_time AS time FROM processed_event_time WHERE event_type = ?
             ORDER BY event_time DESC LIMIT 1 OFFSET ?",
        )
        .bind::<Integer, _>(event_type)
        .bind::<BigInt, _>(claims)
        .get_result(self)
        .optional()?;
        Ok(found.map(|row| row.time))
    }
}

/// Matches `Duplicate entry '…' for key 'processed_event_key'`. MySQL 8.0.19 and later prefix the
/// key with the table name.
fn is_known_claim(error: &Error) -> bool {
    match error {
        Error::DatabaseError(DatabaseErrorKind::UniqueViolation, information) => {
            information.message().ends_with("processed_event_key'")
        }
        _ => false,
    }
}

pub fn push_event_times(sql: &mut String, claims: &[DatedClaim]) {
    for (index, DatedClaim { event_type, key, event_time }) in claims.iter().enumerate() {
        let begin = if index == 0 { "INSERT INTO processed_event_time VALUES " } else { ", " };
        _ = write!(sql, "{begin}({event_type}, '{}', x'", event_time.format("%F %T%.6f"));
        sql.push_str(&hex(&key.bytes));
        sql.push_str("')");
    }
    if !claims.is_empty() {
        sql.push_str("; ");
    }
}

fn known(
    digest: &[u8],
    event_time: Option<NaiveDateTime>,
    is_unclear: i64,
) -> QueryResult<KnownClaim> {
    Ok(KnownClaim { digest: hash(digest)?, event_time, is_in_doubt: is_unclear != 0 })
}

/// Tests whether the claim `p` was committed prematurely. The caller adds the closing parenthesis.
const IS_IN_DOUBT: &str = "EXISTS (SELECT 1 FROM processed_event_open o
    WHERE LOCATE(p.event_key, o.event_keys) > 0";

fn look_up(
    connection: &mut MysqlConnection,
    claims: &[NewClaim<'_>],
    own_number: i64,
) -> QueryResult<HashMap<EventKey, KnownClaim>> {
    let keys: HashMap<Hash, EventKey> =
        claims.iter().map(|claim| (claim.key.bytes, claim.key)).collect();
    type Found = (Vec<u8>, Vec<u8>, Option<NaiveDateTime>, i64);
    let rows: Vec<Found> = SelectClaims { claims, own_number }.load(connection)?;
    rows.into_iter()
        .map(|(key, digest, event_time, is_unclear)| {
            Ok((keys[&hash(&key)?], known(&digest, event_time, is_unclear)?))
        })
        .collect()
}

struct SelectClaims<'a> {
    claims: &'a [NewClaim<'a>],
    /// Excludes the transaction's own row in `processed_event_open`.
    own_number: i64,
}

impl QueryFragment<Mysql> for SelectClaims<'_> {
    fn walk_ast<'b>(&'b self, mut out: AstPass<'_, 'b, Mysql>) -> QueryResult<()> {
        out.unsafe_to_cache_prepared();
        out.push_sql("SELECT event_key, digest, event_time, ");
        out.push_sql(IS_IN_DOUBT);
        out.push_sql(" AND o.id <> ");
        out.push_bind_param::<BigInt, _>(&self.own_number)?;
        out.push_sql(") FROM processed_event p WHERE event_key IN (");
        for (index, claim) in self.claims.iter().enumerate() {
            out.push_sql(if index == 0 { "" } else { ", " });
            out.push_bind_param::<Binary, _>(claim.key.bytes.as_slice())?;
        }
        out.push_sql(")");
        Ok(())
    }
}

impl QueryId for SelectClaims<'_> {
    type QueryId = ();
    const HAS_STATIC_QUERY_ID: bool = false;
}

impl Query for SelectClaims<'_> {
    type SqlType = (Binary, Binary, Nullable<Timestamp>, BigInt);
}

impl<C> RunQueryDsl<C> for SelectClaims<'_> {}

fn insert(connection: &mut MysqlConnection, claims: &[&NewClaim<'_>]) -> QueryResult<()> {
    if claims.is_empty() { Ok(()) } else { InsertClaims(claims).execute(connection).map(drop) }
}

/// A multi-row INSERT, whose SQL depends on the batch size. Caching it saves a round trip but costs
/// server memory per connection, so only powers of two are cached. These cover single events and
/// full batches of the default size.
struct InsertClaims<'a>(&'a [&'a NewClaim<'a>]);

impl QueryFragment<Mysql> for InsertClaims<'_> {
    fn walk_ast<'b>(&'b self, mut out: AstPass<'_, 'b, Mysql>) -> QueryResult<()> {
        if !self.0.len().is_power_of_two() {
            out.unsafe_to_cache_prepared();
        }
        out.push_sql(
            "INSERT INTO processed_event (event_key, digest, event_type, message_id, occurred_at, \
             event_time, processed_at) VALUES ",
        );
        for (index, claim) in self.0.iter().enumerate() {
            out.push_sql(if index == 0 { "(" } else { ", (" });
            out.push_bind_param::<Binary, _>(claim.key.bytes.as_slice())?;
            out.push_sql(", ");
            out.push_bind_param::<Binary, _>(claim.digest.as_slice())?;
            out.push_sql(", ");
            out.push_bind_param::<Integer, _>(&claim.event_type)?;
            out.push_sql(", ");
            out.push_bind_param::<Text, _>(claim.message_id)?;
            out.push_sql(", ");
            out.push_bind_param::<Nullable<Timestamp>, _>(&claim.occurred_at)?;
            out.push_sql(", ");
            out.push_bind_param::<Nullable<Timestamp>, _>(&claim.event_time)?;
            out.push_sql(", coalesce(");
            out.push_bind_param::<Nullable<Timestamp>, _>(&claim.processed_at)?;
            out.push_sql(", UTC_TIMESTAMP(6)))");
        }
        Ok(())
    }
}

impl QueryId for InsertClaims<'_> {
    type QueryId = ();
    const HAS_STATIC_QUERY_ID: bool = false;
}

impl<C> RunQueryDsl<C> for InsertClaims<'_> {}

#[derive(QueryableByName)]
struct ClaimRow {
    #[diesel(sql_type = Binary)]
    digest: Vec<u8>,
    #[diesel(sql_type = Nullable<Timestamp>)]
    event_time: Option<NaiveDateTime>,
    #[diesel(sql_type = BigInt)]
    is_unclear: i64,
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

#[derive(QueryableByName)]
struct DatedKey {
    #[diesel(sql_type = Binary)]
    event_key: Vec<u8>,
    #[diesel(sql_type = Timestamp)]
    event_time: NaiveDateTime,
}
