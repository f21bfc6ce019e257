//! Database access. All timestamps in hapax's own tables are in UTC.
//!
//! Layers, from the bottom: `types` and `schema`; `backend`; `connection`; `session` and `pool`;
//! then the queries, in one module per table.

#![cfg_attr(
    not(all(feature = "mysql", feature = "postgres", feature = "sqlite")),
    allow(dead_code, reason = "some shared types are constructed by only one backend")
)]

mod audit;
mod backend;
mod carry_over;
pub(crate) mod claim;
pub(crate) mod connection;
mod deadline;
pub(crate) mod held;
mod inspect;
pub(crate) mod migrations;
pub(crate) mod outbox;
mod paused;
mod pool;
mod queue;
pub(crate) mod retention;
mod schema;
mod scratch;
pub(crate) mod server;
mod session;
mod skip_scan;
mod text;
mod time_zone;
pub(crate) mod types;
mod url;

pub use crate::outcome::{HoldReason, NextTry};
pub(crate) use audit::{
    AuditAction, AuditEntry, find_audit_entries, recent_audit_entries, record_audit,
};
pub(crate) use backend::info::BackendInfo;
pub(crate) use backend::rows::{NumberRow, TextRow};
pub(crate) use backend::script::{Failure, Plan, StatementOutput, Step, StepValues};
pub(crate) use backend::traits::Column;
pub(crate) use claim::{claim, purge_payloads, revoke_claim, store_payloads};
pub use connection::{Connection, DbConnection};
pub(crate) use deadline::{DeadlineGuard, check_deadline};
pub use held::HeldCause;
pub(crate) use held::{
    Decision, HeldBrief, HeldDecision, HeldFilter, HeldMessage, HeldScan, HeldUpdate, LockedHeld,
    Operator, decisions, delete_held, find_by_hold_key, find_held, held_causes, held_with_copies,
    hold_messages, lease_due_held, list_held, list_held_brief, lock_held, newest_of_cause,
    recheck_held_copies, reset_far_future_held, resolve_held, scan_held, schedule_cause_retries,
    unknown_queues, update_held,
};
pub(crate) use held::{
    KeyLease, keep_wakeups, keys_with_retries, lease_by_key, set_position, wake_keys,
};
pub(crate) use inspect::{EventRecord, MAX_INSPECTED_HELD, inspect};
pub(crate) use migrations::{
    TablesState, migrate, migrate_user, newer_tables_message, pending_user_migrations, tables_state,
};
pub(crate) use outbox::{
    Follower, Lease, LeaseRequest, LeasedBatch, LeasedMessage, MAX_SETTLED, OutboxFilter,
    OutboxMessage, Unsent, count_outgoing, discard_outgoing, due_targets, find_outgoing,
    lease_outgoing, list_outgoing, outgoing_by_key, postpone_followers, release_followers,
    reset_far_future_outgoing, retry_outgoing, settle_outgoing, unknown_targets,
};
pub(crate) use paused::{PauseSubject, pause, paused, paused_targets, resume};
pub use pool::{Store, StoreError, TransactionError};
pub(crate) use queue::{record_id_settings, recorded_id_settings};
pub(crate) use retention::{
    RetentionPolicy, advance_horizon, delete_claims, ensure_retention_policy, event_types,
    lock_event_type, retention_policies, sync_retention_policy,
};
pub(crate) use scratch::Scratch;
pub(crate) use server::{connection_limit, server_time_zone, server_warnings};
pub(crate) use session::{capture_queries, ensure_transaction_open};
pub(crate) use time_zone::unsupported_time_zone;
pub(crate) use types::{
    Abort, Aborted, Claim, ColumnType, DatedClaim, Emission, ErrorClass, EventKey, HASH_BYTES,
    KnownClaim, NewClaim, NewHeldMessage, NewOutboxMessage, NotCommitted, ParameterTarget,
    Repertoire, StoredClaim, TIME_FORMAT, TimeType, TxContext, Value, event_type_number, is_double,
};
pub use types::{DatabaseError, Hash};
pub use url::{DatabaseUrl, DatabaseUrlError};
