use chrono::{TimeDelta, Utc};
use diesel::prelude::*;

use crate::store::backend::traits::MessageOps;
use crate::store::schema::{held_message as h, outbox_message as o};
use crate::store::types::{NewHeldMessage, NewOutboxMessage};

impl MessageOps for SqliteConnection {
    fn insert_held(&mut self, messages: &[NewHeldMessage]) -> QueryResult<()> {
        diesel::insert_into(h::table).values(messages).execute(self).map(drop)
    }

    fn insert_outgoing(
        &mut self,
        consumer: &str,
        messages: &[NewOutboxMessage],
    ) -> QueryResult<()> {
        let now = Utc::now().naive_utc();
        for message in messages {
            let emission = &message.emission;
            diesel::insert_into(o::table)
                .values((
                    o::message_key.eq(message.key.as_slice()),
                    o::consumer.eq(consumer),
                    o::target.eq(&emission.target),
                    o::event_id.eq(&emission.event_id),
                    o::event_type.eq(&emission.event_type),
                    o::ordering_key.eq(&emission.ordering_key),
                    o::payload.eq(&emission.payload),
                    o::occurred_at.eq(emission.occurred_at),
                    o::created_at.eq(message.created_at),
                    o::next_try.eq(now + message.lease),
                    o::traceparent.eq(&emission.traceparent),
                ))
                .execute(self)?;
        }
        Ok(())
    }

    fn lock_due(
        &mut self,
        consumer: &str,
        event_type: &str,
        queues: &[&str],
        limit: i64,
    ) -> QueryResult<Vec<(i64, i32)>> {
        h::table
            .filter(h::consumer.eq(consumer))
            .filter(h::event_type.eq(event_type))
            .filter(h::queue.eq_any(queues))
            .filter(h::next_try.le(Utc::now().naive_utc()))
            .order(h::next_try)
            .limit(limit)
            .select((h::id, h::tries))
            .load(self)
    }

    fn lease_held(&mut self, ids: &[i64], lease: i64) -> QueryResult<()> {
        let now = Utc::now().naive_utc();
        for id in ids {
            let until = now + TimeDelta::seconds(lease + id % 60);
            diesel::update(h::table.find(id))
                .set((h::tries.eq(h::tries + 1), h::woken.eq(0), h::next_try.eq(until)))
                .execute(self)?;
        }
        Ok(())
    }
}
