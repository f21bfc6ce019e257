//! Prepares the database at startup: connects, migrates, and warns about unsafe settings.

use std::sync::Arc;
use std::time::{Duration, Instant};

use diesel_migrations::EmbeddedMigrations;

use super::error::ServiceError;
use super::mysql_lint;
use crate::actors::RELAY_CONNECTIONS;
use crate::admin::{ADMIN_CONNECTIONS, StateHandle};
use crate::config::{Config, ConfigError, Problem, Retention};
use crate::store::{
    DbConnection, Store, StoreError, TablesState, TransactionError, connection_limit,
    ensure_retention_policy, migrate, migrate_user, newer_tables_message, sync_retention_policy,
    tables_state, unknown_queues, unknown_targets, unsupported_time_zone,
};

const CONNECT_RETRY_DELAY: Duration = Duration::from_secs(1);
/// How many event types are registered together at startup.
const TYPES_PER_TRANSACTION: usize = 64;
/// Interval between log lines while the database is unreachable.
const REMINDER_INTERVAL: Duration = Duration::from_secs(60);

/// Waits indefinitely for the database, then prepares it for these event types. Returns the pool
/// size to use, capped by the server's connection limit.
pub(super) async fn prepare(
    config: &Config,
    event_types: &[String],
    migrations: Option<Arc<EmbeddedMigrations>>,
    state: &StateHandle,
) -> Result<u32, ServiceError> {
    let store = config.store_with(1);
    wait_for_connection(config, &store, state).await?;
    let may_migrate = !config.places.legacy.skips_migrations;
    store.run(move |store| migrate_hapax(store, may_migrate)).await??;
    store.run(move |store| migrate_application(store, migrations.as_deref())).await??;
    let (consumer, retention) = (config.consumer.clone(), config.retention.clone());
    let types = event_types.to_vec();
    store
        .run(move |store| {
            check_retention(store, &consumer, &types, &retention, RetentionMode::Commit)
        })
        .await??;
    let owned_config = config.clone();
    store.run(move |store| warn(store, &owned_config)).await??;
    let limit = store.transact(connection_limit).await.ok().flatten();
    let available = limit.map(|limit| limit.saturating_sub(extra_connections(config)).max(1));
    Ok(available
        .map_or(config.database.pool_size, |available| available.min(config.database.pool_size)))
}

/// The number of connections used outside the applier pool.
fn extra_connections(config: &Config) -> u32 {
    let admin = if config.admin.is_some() { ADMIN_CONNECTIONS } else { 0 };
    let relay = if config.targets.is_empty() { 0 } else { RELAY_CONNECTIONS };
    admin + relay
}

/// Logs problems that do not prevent startup. Blocks.
fn warn(store: &Store, config: &Config) -> Result<(), StoreError> {
    match store.transact_here(|tx| server_warnings(tx, config)) {
        Ok(concerns) => concerns.iter().for_each(|warning| tracing::warn!("database: {warning}")),
        Err(TransactionError::Store(error)) => return Err(error),
        Err(error) => tracing::debug!(%error, "cannot read the database server's settings"),
    }
    if let Some(warning) = store.time_zone_warning() {
        tracing::warn!("database: {warning}");
    }
    // Report invalid statements now, before they cause events to be held.
    for (index, applier) in config.appliers.iter().enumerate() {
        for error in applier.check(store) {
            let problem = Problem::new(format!("applier[{index}].{}", error.key), error.reason);
            tracing::warn!("{}", config.places.tell(&problem));
        }
    }
    for warning in mysql_lint::warnings(store, config) {
        tracing::warn!("{}", config.places.tell(&warning));
    }
    super::id_settings::record(store, config);
    for check in [unknown_target_warning, unknown_queue_warning] {
        if let Ok(Some(warning)) = store.read_here(|tx| check(tx, config)) {
            tracing::warn!("{warning}");
        }
    }
    Ok(())
}

/// Warnings about the server's settings, including a connection limit below what hapax needs.
pub(crate) fn server_warnings(
    tx: &mut DbConnection,
    config: &Config,
) -> diesel::QueryResult<Vec<String>> {
    let mut found = crate::store::server_warnings(tx)?;
    let (pool_size, extra) = (config.database.pool_size, extra_connections(config));
    if let Some(limit) = connection_limit(tx)?
        && pool_size + extra > limit
    {
        let others = match extra {
            0 => String::new(),
            _ => format!(" (plus {extra} for the admin UI and the outbox)"),
        };
        found.push(format!(
            "database.pool_size is {pool_size}{others}, but this user's connection limit is \
             {limit}; lower database.pool_size or raise the limit"
        ));
    }
    Ok(found)
}

/// Retries until the database accepts a connection, because it may start later than hapax.
async fn wait_for_connection(
    config: &Config,
    store: &Store,
    state: &StateHandle,
) -> Result<(), ServiceError> {
    let database = config.database.url.to_string();
    let mut logged_at: Option<Instant> = None;
    loop {
        let Err((reason, is_refused)) = store.run(Store::try_connection).await? else {
            if logged_at.is_some() {
                tracing::info!(database, "connected to the database");
            }
            return Ok(());
        };
        if let Some(reason) = unsupported_time_zone(&reason) {
            let problem = Problem::new("database.time_zone", reason);
            return Err(ConfigError::new(config.places.clone(), vec![problem]).into());
        }
        if is_refused {
            return Err(ServiceError::Refused(database, reason));
        }
        state.set_waiting("database", &reason);
        if logged_at.is_none_or(|at| at.elapsed() >= REMINDER_INTERVAL) {
            tracing::warn!(database, reason, "the database cannot be reached; waiting for it");
            logged_at = Some(Instant::now());
        }
        tokio::time::sleep(CONNECT_RETRY_DELAY).await;
    }
}

/// Migrates hapax's tables if they are out of date and the configuration allows it.
fn migrate_hapax(store: &Store, may_migrate: bool) -> Result<(), ServiceError> {
    let outcome = store.run_alone(|connection| match tables_state(connection) {
        Ok(TablesState::UpToDate) => Ok(None),
        Ok(TablesState::Newer(version)) => Err(newer_tables_message(version)),
        Ok(TablesState::Old) if !may_migrate => {
            Err("database.migrate_at_start is false; run `hapax migrate`".to_owned())
        }
        Ok(TablesState::Old) => migrate(connection).map(Some).map_err(|error| {
            format!("{error}; run `hapax migrate` as a user that can create tables")
        }),
        Err(error) => Err(error.to_string()),
    })?;
    let outcome = outcome.map_err(ServiceError::Migration)?;
    if let Some(status) = outcome {
        for name in &status.applied {
            tracing::info!(name, "migration applied");
        }
        if status.carried > 0 {
            tracing::info!(claims = status.carried, "migrated existing claims");
        }
    }
    Ok(())
}

pub(super) fn migrate_application(
    store: &Store,
    migrations: Option<&EmbeddedMigrations>,
) -> Result<Vec<String>, ServiceError> {
    let Some(migrations) = migrations else { return Ok(Vec::new()) };
    let applied = migrate_user(store, migrations)
        .map_err(|error| ServiceError::OwnMigration(error.to_string()))?;
    applied.iter().for_each(|name| tracing::info!(name, "application migration applied"));
    Ok(applied)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RetentionMode {
    /// Store the policy, which takes effect immediately.
    Commit,
    /// Check the policy and roll back.
    DryRun,
}

/// Records where each event type gets its event time. Fails if that setting has changed, because
/// earlier purges relied on it. Blocks.
pub(crate) fn check_retention(
    store: &Store,
    consumer: &str,
    types: &[String],
    retention: &[Retention],
    mode: RetentionMode,
) -> Result<(), ServiceError> {
    let has_rule = |name: &&String| retention.iter().any(|rule| rule.event_type == **name);
    let (mut singly, plain): (Vec<&String>, Vec<_>) = types.iter().partition(has_rule);
    for chunk in plain.chunks(TYPES_PER_TRANSACTION) {
        let register = |tx: &mut DbConnection| {
            chunk
                .iter()
                .try_for_each(|name| ensure_retention_policy(tx, consumer, name, None).map(drop))
        };
        let registered = match mode {
            RetentionMode::Commit => store.transact_here(register),
            RetentionMode::DryRun => store.rehearse(register),
        };
        // Another instance may be registering the same types.
        if registered.is_err() {
            singly.extend(chunk);
        }
    }
    for event_type in singly {
        let rule = retention.iter().find(|rule| rule.event_type == *event_type);
        let configured = rule.map(|rule| rule.event_time.to_string());
        let event_time = configured.as_deref();
        let policy = match mode {
            RetentionMode::Commit => sync_retention_policy(store, consumer, event_type, event_time),
            RetentionMode::DryRun => {
                store.rehearse(|tx| ensure_retention_policy(tx, consumer, event_type, event_time))
            }
        };
        // Not a `Retention` error: the failure may be transient, and the configuration is valid.
        let policy = policy.map_err(|error| ServiceError::Migration(error.to_string()))?;
        if let Some(configured) = &configured
            && policy.event_time.as_ref() != Some(configured)
        {
            let stored = policy.event_time.unwrap_or_default();
            return Err(ServiceError::Retention(format!(
                "event_time for {event_type:?} cannot change to {configured}, because events with \
                 purged claims could be applied twice; restore event_time = {stored}"
            )));
        }
    }
    Ok(())
}

/// Warns about held messages from unconfigured queues, which this instance never retries.
pub(crate) fn unknown_queue_warning(
    tx: &mut DbConnection,
    config: &Config,
) -> diesel::QueryResult<Option<String>> {
    let known: Vec<String> = config.queues.iter().map(|queue| queue.name.clone()).collect();
    let others = unknown_queues(tx, &config.consumer, &known)?;
    Ok((!others.is_empty()).then(|| {
        format!(
            "held messages have no matching [[queue]] ({}), so this instance will not retry them; \
             if a queue was renamed, keep its old name and set name_at_endpoint",
            others.join(", ")
        )
    }))
}

/// Warns about outbox messages for unconfigured targets, which this instance never sends.
pub(crate) fn unknown_target_warning(
    tx: &mut DbConnection,
    config: &Config,
) -> diesel::QueryResult<Option<String>> {
    let others = unknown_targets(tx, &config.consumer, &config.target_names())?;
    Ok((!others.is_empty()).then(|| {
        format!(
            "outbox messages have no matching [[target]] ({}); add the target, or run `hapax \
             outbox discard --all --target NAME`",
            others.join(", ")
        )
    }))
}
