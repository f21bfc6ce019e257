use diesel::connection::SimpleConnection;
use diesel::mysql::Mysql;
use diesel::prelude::*;
use diesel::sql_types::{BigInt, Binary, Nullable, Text, Timestamp};

use super::packet;
use crate::store::backend::rows::DueRow;
use crate::store::backend::traits::MessageOps;
use crate::store::schema::held_message;
use crate::store::types::{NewHeldMessage, NewOutboxMessage};

impl MessageOps for MysqlConnection {
    fn insert_held(&mut self, messages: &[NewHeldMessage]) -> QueryResult<()> {
        for chunk in packet::chunks(messages, |row| row.body.len() + row.detail.len()) {
            diesel::insert_into(held_message::table).values(chunk).execute(self)?;
        }
        Ok(())
    }

    fn insert_outgoing(
        &mut self,
        consumer: &str,
        messages: &[NewOutboxMessage],
    ) -> QueryResult<()> {
        let chunks: Vec<_> = packet::chunks(messages, |row| row.emission.payload.len()).collect();
        if chunks.len() != 1 {
            return chunks.into_iter().try_for_each(|chunk| self.insert_outgoing(consumer, chunk));
        }
        let row = "(?, ?, ?, ?, ?, ?, ?, ?, ?, UTC_TIMESTAMP(6) + INTERVAL ? MICROSECOND, '', ?)";
        let mut query = diesel::sql_query(format!(
            "INSERT INTO outbox_message (message_key, consumer, target, event_id, event_type, ordering_key,
                 payload, occurred_at, created_at, next_try, detail, traceparent) VALUES {}",
            vec![row; messages.len()].join(", ")
        ))
        .into_boxed::<Mysql>();
        for message in messages {
            let emission = &message.emission;
            query = query
                .bind::<Binary, _>(message.key.as_slice())
                .bind::<Text, _>(consumer)
                .bind::<Text, _>(&emission.target)
                .bind::<Text, _>(&emission.event_id)
                .bind::<Text, _>(&emission.event_type)
                .bind::<Nullable<Text>, _>(emission.ordering_key.as_ref())
                .bind::<Text, _>(&emission.payload)
                .bind::<Nullable<Timestamp>, _>(emission.occurred_at)
                .bind::<Timestamp, _>(message.created_at)
                .bind::<BigInt, _>(message.lease.as_micros() as i64)
                .bind::<Nullable<Text>, _>(emission.traceparent.as_ref());
        }
        query.execute(self).map(drop)
    }

    /// MySQL uses an index range only if the id is a constant. Otherwise it scans the ordering
    /// key's whole backlog: 6.7 s instead of 0.06 s for 256 of 100,000 messages.
    fn predecessors_sql(&self, ids: &[i64], skip_dead_letters: bool) -> String {
        let alive = if skip_dead_letters { "AND b.next_try IS NOT NULL" } else { "" };
        let one = |id: &i64| {
            format!(
                "(SELECT {id} AS id, (SELECT b.id FROM outbox_message a JOIN outbox_message b
                      ON b.consumer = a.consumer AND b.target = a.target AND b.ordering_key = a.ordering_key
                  WHERE a.id = {id} AND b.id < {id} {alive} ORDER BY b.id DESC LIMIT 1) AS behind)"
            )
        };
        ids.iter().map(one).collect::<Vec<_>>().join(" UNION ALL ")
    }

    /// SKIP LOCKED needs MySQL 8.0 or MariaDB 10.6. On older servers, instances wait for each
    /// other.
    fn lock_due(
        &mut self,
        consumer: &str,
        event_type: &str,
        queues: &[&str],
        limit: i64,
    ) -> QueryResult<Vec<(i64, i32)>> {
        if queues.is_empty() {
            return Ok(Vec::new());
        }
        let mut due = |lock: &str| {
            let marks = vec!["?"; queues.len()].join(", ");
            let mut query = diesel::sql_query(format!(
                "SELECT id, tries FROM held_message
                 WHERE consumer = ? AND event_type = ? AND queue IN ({marks})
                     AND next_try <= UTC_TIMESTAMP(6) ORDER BY next_try LIMIT ? FOR UPDATE {lock}"
            ))
            .into_boxed::<Mysql>()
            .bind::<Text, _>(consumer)
            .bind::<Text, _>(event_type);
            for queue in queues {
                query = query.bind::<Text, _>(*queue);
            }
            query.bind::<BigInt, _>(limit).load::<DueRow>(self)
        };
        let rows = due("SKIP LOCKED").or_else(|_| due(""))?;
        Ok(rows.into_iter().map(|row| (row.id, row.tries)).collect())
    }

    fn lease_held(&mut self, ids: &[i64], lease: i64) -> QueryResult<()> {
        let list = ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        self.batch_execute(&format!(
            "UPDATE held_message SET tries = tries + 1, woken = 0,
                 next_try = UTC_TIMESTAMP(6) + INTERVAL ({lease} + id % 60) SECOND
             WHERE id IN ({list})"
        ))
    }
}
