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
pub use audit::{AuditAction, AuditEntry, find_audit_entries, recent_audit_entries, record_audit};
pub use backend::info::BackendInfo;
pub use backend::script::{Failure, Plan, StatementOutput, Step, StepValues};
pub use backend::traits::Column;
pub use claim::{claim, purge_payloads, revoke_claim, store_payloads};
pub use connection::{BACKENDS, Connection, DbConnection};
pub use held::{
    Decision, HeldBrief, HeldCause, HeldDecision, HeldFilter, HeldMessage, HeldScan, HeldUpdate,
    LockedHeld, Operator, decisions, delete_held, find_by_hold_key, find_held, held_causes,
    held_with_copies, hold_messages, lease_due_held, list_held, list_held_brief, lock_held,
    newest_of_cause, recheck_held_copies, reset_far_future_held, resolve_held, scan_held,
    schedule_cause_retries, unknown_queues, update_held,
};
pub use inspect::{EventRecord, MAX_INSPECTED_HELD, inspect};
pub use migrations::{
    MigrationStatus, TablesState, migrate, migrate_user, newer_tables_message,
    pending_user_migrations, tables_state,
};
pub use outbox::{
    Follower, Lease, LeaseRequest, LeasedBatch, LeasedMessage, MAX_SETTLED, OutboxFilter,
    OutboxMessage, Unsent, count_outgoing, discard_outgoing, due_targets, find_outgoing,
    lease_outgoing, list_outgoing, outgoing_by_key, postpone_followers, release_followers,
    reset_far_future_outgoing, retry_outgoing, settle_outgoing, unknown_targets,
};
pub use paused::{PauseSubject, pause, paused, paused_targets, resume};
pub use pool::{Store, StoreError, TransactionError};
pub use queue::{record_id_settings, recorded_id_settings};
pub use retention::{
    RetentionPolicy, advance_horizon, delete_claims, ensure_retention_policy, event_types,
    lock_event_type, sync_retention_policy,
};
pub use scratch::Scratch;
pub use server::{connection_limit, server_time_zone, server_warnings};
pub use session::{capture_queries, ensure_transaction_open};
pub use time_zone::unsupported_time_zone;
pub use types::{
    Abort, Aborted, Claim, ColumnType, DatabaseError, DatedClaim, Emission, ErrorClass, EventKey,
    HASH_BYTES, Hash, KnownClaim, NewClaim, NewHeldMessage, NewOutboxMessage, NotCommitted,
    ParameterTarget, Repertoire, StoredClaim, TIME_FORMAT, TimeType, TxContext, Value,
    event_type_number, is_double,
};
pub use url::{DatabaseUrl, DatabaseUrlError};
