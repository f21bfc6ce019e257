//! The SQL database: connections, migrations, the transaction, claims, held messages and what its
//! errors mean. Knows neither CMQ nor how events are written.

mod activity;
mod bound;
mod carry_over;
mod catalog;
mod claim;
mod column;
mod database;
mod databases;
mod event_type;
mod held;
mod inspect;
mod migrations;
mod outbox;
mod paused;
mod pool;
mod queue;
mod schema;
mod scratch;
mod script;
mod session;
mod time_zone;
mod url;
mod value;

pub use activity::{Action, AuditEntry, deeds_with, last_deeds, record_audit};
pub use claim::{
    Claim, EventKey, HASH_BYTES, Hash, KnownClaim, NewClaim, StoredClaim, claim, event_type_number,
    forget_claim, forget_payloads, keep_payloads,
};
pub use column::{ColumnType, Repertoire, Target, TimeType};
pub use database::{Column, DatedClaim, ErrorClass, Frame, NotCommitted};
pub use databases::{Connection, DbConnection, KINDS, Kind};
pub use event_type::{
    RetentionPolicy, advance_horizon, agree_on_rules, delete_claims, event_types, forgetting_rules,
    lock_event_type,
};
pub use held::{
    Decision, Due, HeldBrief, HeldCause, HeldDecision, HeldFilter, HeldMessage, HoldReason, Locked,
    NewHeldMessage, NextTry, Operator, Renewal, SUSPECT_DELIVERIES, brief_held, bring_back_held,
    compare_again, decide, decisions, find_by_hold_key, find_held, held_causes, list_held, lock,
    look, newest_of_cause, park, release, renew, schedule_some, take, unknown_queues, with_copies,
};
pub use inspect::{EventRecord, MAX_HELD, inspect};
pub use migrations::{
    MigrationStatus, TablesState, migrate, migrate_user, newer_tables, pending_of_user,
    tables_state,
};
pub use outbox::{
    Emission, Follower, Lease, MAX_SETTLED, NewOutboxMessage, OutboxFilter, OutboxMessage, Take,
    Taken, TakenMessage, Unsent, bring_back_outgoing, count_outgoing, discard_outgoing,
    due_targets, list_outgoing, outgoing, outgoing_by_key, put_off, release_followers, send_again,
    settle_outgoing, take_outgoing, unknown_targets,
};
pub use paused::{Subject, pause, paused, paused_targets, resume};
pub use pool::{Store, StoreError, TransactionError};
pub use queue::{record_id_settings, recorded_id_settings};
pub use scratch::Scratch;
pub use script::{Failure, Plan, Shown, Step, StepValues};
pub use session::{Abort, Aborted, DatabaseError, overhear, still_open};
pub use time_zone::unsupported_time_zone;
pub use url::{DatabaseUrl, DatabaseUrlError};
pub use value::{TIME_FORMAT, Value, is_double};

use crate::event::Zone;

/// The zone that the server gives to other sessions of this user; UTC on SQLite. `None` if the
/// server is unreachable, or has daylight saving time without reporting an IANA name. Blocks.
pub fn server_time_zone(store: &Store) -> Option<Zone> {
    store.default_zone().ok().flatten()
}

/// How many connections the server grants this user at the same time; `None` where there is no limit.
///
/// # Errors
/// The database's.
pub fn connection_limit(tx: &mut DbConnection) -> diesel::QueryResult<Option<u32>> {
    let limit = tx.database().connection_limit()?;
    Ok(limit.and_then(|limit| limit.try_into().ok()))
}

/// Settings of the server by which a promise of hapax's would not hold, one sentence each.
///
/// # Errors
/// The database's.
pub fn concerns(tx: &mut DbConnection) -> diesel::QueryResult<Vec<String>> {
    tx.database().concerns()
}
