use chrono::NaiveDateTime;
use diesel::connection::SimpleConnection;
use diesel::pg::Pg;
use diesel::prelude::*;
use diesel::query_builder::{AstPass, QueryFragment, QueryId};
use diesel::sql_types::{Array, BigInt, Binary, Nullable, Text, Timestamp};

use super::text;
use crate::store::backend::rows::DueRow;
use crate::store::backend::traits::MessageOps;
use crate::store::schema::held_message;
use crate::store::types::{Emission, NewHeldMessage, NewOutboxMessage};

impl MessageOps for PgConnection {
    fn make_storable(&mut self, texts: Vec<&mut String>) -> QueryResult<()> {
        text::make_storable(self, texts)
    }

    fn insert_held(&mut self, messages: &[NewHeldMessage]) -> QueryResult<()> {
        diesel::insert_into(held_message::table).values(messages).execute(self).map(drop)
    }

    fn insert_outgoing(
        &mut self,
        consumer: &str,
        messages: &[NewOutboxMessage],
    ) -> QueryResult<()> {
        InsertOutgoing::of(consumer, messages).execute(self).map(drop)
    }

    fn prefer_indexes(&mut self) -> QueryResult<()> {
        self.batch_execute("SET LOCAL enable_sort = off")
    }

    fn lock_due(
        &mut self,
        consumer: &str,
        event_type: &str,
        queues: &[&str],
        limit: i64,
    ) -> QueryResult<Vec<(i64, i32)>> {
        let rows: Vec<DueRow> = diesel::sql_query(
            "SELECT id, tries FROM held_message
             WHERE consumer = $1 AND event_type = $2
                 AND next_try <= statement_timestamp() AT TIME ZONE 'UTC' AND queue = ANY ($3)
             ORDER BY next_try LIMIT $4 FOR UPDATE SKIP LOCKED",
        )
        .bind::<Text, _>(consumer)
        .bind::<Text, _>(event_type)
        .bind::<Array<Text>, _>(queues)
        .bind::<BigInt, _>(limit)
        .load(self)?;
        Ok(rows.into_iter().map(|row| (row.id, row.tries)).collect())
    }

    fn lease_held(&mut self, ids: &[i64], lease: i64) -> QueryResult<()> {
        diesel::sql_query(
            "UPDATE held_message SET tries = tries + 1, woken = 0,
                 next_try = (clock_timestamp() AT TIME ZONE 'UTC')
                     + ($2 + id % 60) * interval '1 second'
             WHERE id = ANY ($1)",
        )
        .bind::<Array<BigInt>, _>(ids)
        .bind::<BigInt, _>(lease)
        .execute(self)
        .map(drop)
    }
}

/// Binds one array per column, so a single prepared statement serves every batch size.
struct InsertOutgoing<'a> {
    consumer: &'a str,
    keys: Vec<&'a [u8]>,
    targets: Vec<&'a str>,
    event_ids: Vec<&'a str>,
    event_types: Vec<&'a str>,
    ordering_keys: Vec<Option<&'a str>>,
    payloads: Vec<&'a str>,
    occurred_at: Vec<Option<NaiveDateTime>>,
    created_at: Vec<NaiveDateTime>,
    traceparents: Vec<Option<&'a str>>,
    leases: Vec<i64>,
}

impl<'a> InsertOutgoing<'a> {
    fn of(consumer: &'a str, messages: &'a [NewOutboxMessage]) -> Self {
        let emissions = || messages.iter().map(|message| &message.emission);
        let texts = |of: fn(&Emission) -> &str| emissions().map(of).collect();
        Self {
            consumer,
            keys: messages.iter().map(|message| message.key.as_slice()).collect(),
            targets: texts(|emission| &emission.target),
            event_ids: texts(|emission| &emission.event_id),
            event_types: texts(|emission| &emission.event_type),
            ordering_keys: emissions().map(|emission| emission.ordering_key.as_deref()).collect(),
            payloads: texts(|emission| &emission.payload),
            occurred_at: emissions().map(|emission| emission.occurred_at).collect(),
            created_at: messages.iter().map(|message| message.created_at).collect(),
            traceparents: emissions().map(|emission| emission.traceparent.as_deref()).collect(),
            leases: messages.iter().map(|message| message.lease.as_micros() as i64).collect(),
        }
    }
}

impl QueryFragment<Pg> for InsertOutgoing<'_> {
    fn walk_ast<'b>(&'b self, mut out: AstPass<'_, 'b, Pg>) -> QueryResult<()> {
        out.push_sql(
            "INSERT INTO outbox_message (consumer, message_key, target, event_id, event_type, ordering_key, \
             payload, occurred_at, created_at, traceparent, next_try) SELECT ",
        );
        out.push_bind_param::<Text, _>(self.consumer)?;
        out.push_sql(", unnest(");
        out.push_bind_param::<Array<Binary>, _>(&self.keys)?;
        for texts in [&self.targets, &self.event_ids, &self.event_types] {
            out.push_sql("), unnest(");
            out.push_bind_param::<Array<Text>, _>(texts)?;
        }
        out.push_sql("), unnest(");
        out.push_bind_param::<Array<Nullable<Text>>, _>(&self.ordering_keys)?;
        out.push_sql("), unnest(");
        out.push_bind_param::<Array<Text>, _>(&self.payloads)?;
        out.push_sql("), unnest(");
        out.push_bind_param::<Array<Nullable<Timestamp>>, _>(&self.occurred_at)?;
        out.push_sql("), unnest(");
        out.push_bind_param::<Array<Timestamp>, _>(&self.created_at)?;
        out.push_sql("), unnest(");
        out.push_bind_param::<Array<Nullable<Text>>, _>(&self.traceparents)?;
        out.push_sql(
            "), (clock_timestamp() AT TIME ZONE 'UTC') + interval '1 microsecond' * unnest(",
        );
        out.push_bind_param::<Array<BigInt>, _>(&self.leases)?;
        out.push_sql(")");
        Ok(())
    }
}

impl QueryId for InsertOutgoing<'_> {
    type QueryId = InsertOutgoing<'static>;
}

impl<C> RunQueryDsl<C> for InsertOutgoing<'_> {}
