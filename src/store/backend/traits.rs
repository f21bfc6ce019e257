//! The operations that each backend implements, grouped by concern.

use chrono::NaiveDateTime;
use diesel::QueryableByName;
use diesel::result::{Error, QueryResult};
use diesel::sql_types::{Nullable, Text};
use diesel_migrations::EmbeddedMigrations;

use crate::event::Zone;
use crate::store::time_zone::ZoneSample;
use crate::store::types::{
    ClaimResults, DatedClaim, ErrorClass, EventKey, NewClaim, NewHeldMessage, NewOutboxMessage,
    NewPayload, StoredClaim, TxContext,
};

pub trait TransactionOps {
    /// Sets up a new connection to `path`. Later calls use the returned state to reset the session,
    /// or to detect a replaced session or file.
    fn init_session(&mut self, path: &str) -> QueryResult<String>;

    /// Checks that the server responds and accepts writes. After a failover, an open connection may
    /// point to a replica.
    fn verify(&mut self, session_state: &str) -> QueryResult<()>;

    /// Begins a transaction and resets any session state left by earlier events, in one round trip.
    /// `zone` comes from [`Self::zone_setting`].
    fn begin(
        &mut self,
        session_state: &mut String,
        zone: &str,
        context: &TxContext,
    ) -> QueryResult<()>;

    /// The SQL value that selects a session time zone. Fails if the server cannot use the zone.
    fn zone_setting(&mut self, _: Zone) -> QueryResult<String> {
        Ok(String::new())
    }

    /// Whether an applier has ended the transaction, as far as is known without a round trip. May
    /// consume the marker set by [`Self::begin`], so call it once, before the commit.
    fn has_ended(&mut self) -> bool;

    /// Commits in one round trip. Fails if the original transaction has ended or the condition in
    /// `context` does not hold.
    fn commit(&mut self, session_state: &str, context: &TxContext) -> QueryResult<()>;

    /// Classifies an error, which must come from the most recent statement on this connection.
    fn classify(&mut self, error: &Error) -> ErrorClass;

    /// Like [`Self::has_ended`], but may use a round trip for a more reliable result.
    fn has_ended_on_server(&mut self) -> bool {
        self.has_ended()
    }

    /// After a rollback, whether an applier's statement had already committed the claims.
    fn was_committed(&mut self, _: &TxContext) -> bool {
        false
    }
}

/// Queries on `processed_event` and its companion tables.
pub trait ClaimOps {
    /// Inserts claims, which must be sorted by key.
    fn claim(&mut self, claims: &[NewClaim<'_>], context: &TxContext) -> QueryResult<ClaimResults>;

    fn find_claim(&mut self, key: &EventKey) -> QueryResult<Option<StoredClaim>>;

    /// Makes claims that were moved from an old table visible to the purge. Not needed where
    /// `processed_event` has an index on the event time.
    fn index_event_times(&mut self, _claims: &[DatedClaim]) -> QueryResult<()> {
        Ok(())
    }

    /// Deletes an event's claim and in-doubt marks, unless the claim was made after `until`.
    /// Returns the number of claims deleted.
    fn delete_claim(
        &mut self,
        key: &EventKey,
        until: NaiveDateTime,
        context: &TxContext,
    ) -> QueryResult<usize>;

    /// Deletes the marks that prematurely committed transactions left for an event (MySQL only).
    fn clear_in_doubt_mark(&mut self, _key: &EventKey, _frame: &TxContext) -> QueryResult<()> {
        Ok(())
    }

    /// Marks claims as skipped. A mark may exist already, because earlier releases purge claims
    /// without their marks.
    fn mark_skipped(&mut self, keys: &[EventKey]) -> QueryResult<()>;

    fn insert_payloads(&mut self, payloads: &[NewPayload<'_>]) -> QueryResult<()>;

    /// Deletes up to `limit` claims with an event time before `horizon`. Returns the number
    /// deleted.
    fn delete_claims(
        &mut self,
        event_type: i32,
        horizon: NaiveDateTime,
        limit: i64,
    ) -> QueryResult<usize>;

    /// The latest event time of a type after skipping the newest `claims` claims, if any remain.
    fn nth_latest_event_time(
        &mut self,
        event_type: i32,
        claims: i64,
    ) -> QueryResult<Option<NaiveDateTime>>;
}

/// Queries on `held_message` and `outbox_message`.
pub trait MessageOps {
    /// Escapes the strings that the database's encoding cannot represent.
    fn make_storable(&mut self, _texts: Vec<&mut String>) -> QueryResult<()> {
        Ok(())
    }

    fn insert_held(&mut self, messages: &[NewHeldMessage]) -> QueryResult<()>;

    fn insert_outgoing(&mut self, consumer: &str, messages: &[NewOutboxMessage])
    -> QueryResult<()>;

    /// Makes the rest of the transaction use indexes even if table statistics are out of date.
    fn prefer_indexes(&mut self) -> QueryResult<()> {
        Ok(())
    }

    /// SQL that pairs each outbox message (`id`) with its predecessor by ordering key (`behind`).
    fn predecessors_sql(&self, ids: &[i64], skip_dead_letters: bool) -> String {
        let alive = if skip_dead_letters { "AND b.next_try IS NOT NULL" } else { "" };
        let ids: Vec<String> = ids.iter().map(i64::to_string).collect();
        format!(
            "SELECT id, (SELECT b.id FROM outbox_message b WHERE b.consumer = a.consumer AND b.target = a.target
                             AND b.ordering_key = a.ordering_key AND b.id < a.id {alive}
                         ORDER BY b.id DESC LIMIT 1) AS behind
             FROM outbox_message a WHERE id IN ({})",
            ids.join(", ")
        )
    }

    /// Locks due held messages, most overdue first, skipping rows that are already locked. Returns
    /// their ids and attempt counts.
    fn lock_due(
        &mut self,
        consumer: &str,
        event_type: &str,
        queues: &[&str],
        limit: i64,
    ) -> QueryResult<Vec<(i64, i32)>>;

    /// Counts an attempt for each held message, and postpones the next one by `lease` seconds plus
    /// up to 60 seconds of jitter.
    fn lease_held(&mut self, ids: &[i64], lease: i64) -> QueryResult<()>;
}

pub trait ServerOps {
    /// Offsets of the server's default zone over the coming year; none if sessions have no zone.
    /// May change the zone of the current transaction.
    fn sample_default_zone(&mut self) -> QueryResult<Vec<ZoneSample>> {
        Ok(Vec::new())
    }

    fn now(&mut self) -> QueryResult<NaiveDateTime>;

    fn connection_limit(&mut self) -> QueryResult<Option<i64>>;

    fn warnings(&mut self) -> QueryResult<Vec<String>>;

    /// Advice about likely mistakes in the user's schema or server tuning.
    fn notes(&mut self) -> QueryResult<Vec<String>> {
        Ok(Vec::new())
    }

    /// The reason why a rollback might not undo every change, if there is one.
    fn rollback_hazard(&mut self) -> QueryResult<Option<String>> {
        Ok(None)
    }
}

pub trait SchemaOps {
    /// The schemas that a statement can refer to by name.
    fn schemas(&mut self) -> QueryResult<Vec<String>> {
        Ok(Vec::new())
    }

    /// Takes the lock that serializes migrations across instances. With transactional DDL, this
    /// begins a transaction that holds the lock. Otherwise the lock is held until disconnect.
    fn acquire_migration_lock(&mut self) -> QueryResult<()>;

    /// Counts foreign key violations, on backends that disable enforcement during migrations.
    fn foreign_key_violations(&mut self) -> QueryResult<i64> {
        Ok(0)
    }

    fn has_table(&mut self, name: &str) -> QueryResult<bool>;

    fn migrations(&self) -> EmbeddedMigrations;

    /// The columns of all tables, in definition order.
    fn columns(&mut self) -> QueryResult<Vec<Column>>;

    fn create_scratch_schema(&mut self, name: &str) -> QueryResult<()>;

    /// Whether this connection uses the scratch schema. A proxy may drop the option that selects
    /// it.
    fn uses_scratch_schema(&mut self, _name: &str) -> QueryResult<bool> {
        Ok(true)
    }

    /// Drops a scratch schema and its contents. `target` is its connection string.
    fn drop_scratch_schema(&mut self, name: &str, target: &str) -> QueryResult<()>;

    fn end_sessions(&mut self, name: &str) -> QueryResult<usize>;
}

#[derive(QueryableByName)]
pub struct Column {
    #[diesel(sql_type = Text)]
    pub table_name: String,
    #[diesel(sql_type = Text)]
    pub name: String,
    /// A SQL expression that renders the value as text.
    #[diesel(sql_type = Text)]
    pub as_text: String,
    /// The source of generated ids, as `table.name`: this column if auto-incremented, otherwise its
    /// foreign key's target.
    #[diesel(sql_type = Nullable<Text>)]
    pub numbered_as: Option<String>,
}
