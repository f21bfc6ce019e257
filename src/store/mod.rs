//! Database access. All timestamps in hapax's own tables are in UTC.
//!
//! Layers, from the bottom: `types` and `schema`; `backend`; `connection`; `session` and `pool`;
//! then the queries, in one module per table.

mod audit;
mod backend;
mod carry_over;
mod claim;
mod connection;
mod held;
mod inspect;
mod migrations;
mod outbox;
mod paused;
mod pool;
mod queue;
mod retention;
mod schema;
mod scratch;
mod server;
mod session;
mod skip_scan;
mod text;
mod time_zone;
mod types;
mod url;

pub use crate::outcome::{HoldReason, NextTry, SUSPECT_DELIVERIES};
pub use audit::{Action, AuditEntry, deeds_with, last_deeds, record_audit};
pub use backend::info::Kind;
pub use backend::script::{Failure, Plan, Shown, Step, StepValues};
pub use backend::traits::Column;
pub use claim::{claim, forget_claim, forget_payloads, keep_payloads};
pub use connection::{Connection, DbConnection, KINDS};
pub use held::{
    Decision, Due, HeldBrief, HeldCause, HeldDecision, HeldFilter, HeldMessage, Locked, Operator,
    Renewal, brief_held, bring_back_held, compare_again, decide, decisions, find_by_hold_key,
    find_held, held_causes, list_held, lock, look, newest_of_cause, park, release, renew,
    schedule_some, take, unknown_queues, with_copies,
};
pub use inspect::{EventRecord, MAX_HELD, inspect};
pub use migrations::{
    MigrationStatus, TablesState, migrate, migrate_user, newer_tables, pending_of_user,
    tables_state,
};
pub use outbox::{
    Follower, Lease, MAX_SETTLED, OutboxFilter, OutboxMessage, Take, Taken, TakenMessage, Unsent,
    bring_back_outgoing, count_outgoing, discard_outgoing, due_targets, list_outgoing, outgoing,
    outgoing_by_key, put_off, release_followers, send_again, settle_outgoing, take_outgoing,
    unknown_targets,
};
pub use paused::{Subject, pause, paused, paused_targets, resume};
pub use pool::{Store, StoreError, TransactionError};
pub use queue::{record_id_settings, recorded_id_settings};
pub use retention::{
    RetentionPolicy, advance_horizon, agree_on_rules, delete_claims, event_types, forgetting_rules,
    lock_event_type,
};
pub use scratch::Scratch;
pub use server::{concerns, connection_limit, server_time_zone};
pub use session::{overhear, still_open};
pub use time_zone::unsupported_time_zone;
pub use types::{
    Abort, Aborted, Claim, ColumnType, DatabaseError, DatedClaim, Emission, ErrorClass, EventKey,
    Frame, HASH_BYTES, Hash, KnownClaim, NewClaim, NewHeldMessage, NewOutboxMessage, NotCommitted,
    Repertoire, StoredClaim, TIME_FORMAT, Target, TimeType, Value, event_type_number, is_double,
};
pub use url::{DatabaseUrl, DatabaseUrlError};
