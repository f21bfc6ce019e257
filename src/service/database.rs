//! The database, before the service begins with it: it is there, its tables are up to date, and what is against hapax's
//! promises is said.

use std::sync::Arc;
use std::time::{Duration, Instant};

use diesel_migrations::EmbeddedMigrations;

use super::ServiceError;
use crate::actors::RELAY_CONNECTIONS;
use crate::admin::{PAGE_CONNECTIONS, Window};
use crate::config::{Config, ConfigError, Problem, Retention};
use crate::service::mysql_lint;
use crate::store::{
    DbConnection, Store, StoreError, TablesState, TransactionError, agree_on_rules, concerns,
    connection_limit, forgetting_rules, migrate, migrate_user, newer_tables, tables_state,
    unknown_queues, unknown_targets, unsupported_time_zone,
};

/// Between two tries to reach the database, and between two lines in the log that say so.
const CONNECT_PAUSE: Duration = Duration::from_secs(1);
const REMINDER_INTERVAL: Duration = Duration::from_secs(60);

/// Waits for the database, however long that takes, and makes it ready for events of these types. Returns how many
/// connections can apply them: who waits for more than the server grants waits in vain.
///
/// # Errors
/// What no waiting mends.
pub(super) async fn make_ready(
    config: &Config,
    event_types: &[String],
    migrations: Option<Arc<EmbeddedMigrations>>,
    window: &Window,
) -> Result<u32, ServiceError> {
    let store = config.store_with(1);
    until_connected(config, &store, window).await?;
    let may_migrate = !config.places.legacy.skips_migrations;
    store.run(move |store| bring_up_to_date(store, may_migrate)).await??;
    store.run(move |store| migrate_own(store, migrations.as_deref())).await??;
    let (consumer, retention) = (config.consumer.clone(), config.retention.clone());
    let types = event_types.to_vec();
    store
        .run(move |store| check_retention(store, &consumer, &types, &retention, Retaining::Begins))
        .await??;
    let looked_at = config.clone();
    store.run(move |store| warn(store, &looked_at)).await??;
    let granted = store.transact(connection_limit).await.ok().flatten();
    let left = granted.map(|granted| granted.saturating_sub(connections_beside(config)).max(1));
    Ok(left.map_or(config.database.pool_size, |left| left.min(config.database.pool_size)))
}

/// Connections that the service has beside those that apply events.
fn connections_beside(config: &Config) -> u32 {
    let of_page = if config.admin.is_some() { PAGE_CONNECTIONS } else { 0 };
    let of_relay = if config.targets.is_empty() { 0 } else { RELAY_CONNECTIONS };
    of_page + of_relay
}

/// Says what works, but not as it is meant. Blocks.
fn warn(store: &Store, config: &Config) -> Result<(), StoreError> {
    match store.transact_here(|tx| server_concerns(tx, config)) {
        Ok(concerns) => concerns.iter().for_each(|concern| tracing::warn!("database: {concern}")),
        Err(TransactionError::Store(error)) => return Err(error),
        Err(error) => tracing::debug!(%error, "the server's settings could not be looked at"),
    }
    if let Some(warning) = store.time_zone_warning() {
        tracing::warn!("database: {warning}");
    }
    // Events whose statements the database does not understand are held: that is better known before they come.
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
    for forgotten in [forgotten_targets, forgotten_queues] {
        if let Ok(Some(concern)) = store.read_here(|tx| forgotten(tx, config)) {
            tracing::warn!("{concern}");
        }
    }
    Ok(())
}

/// [`concerns`], and more connections than the server grants.
pub(crate) fn server_concerns(
    tx: &mut DbConnection,
    config: &Config,
) -> diesel::QueryResult<Vec<String>> {
    let mut found = concerns(tx)?;
    let (pool_size, beside) = (config.database.pool_size, connections_beside(config));
    if let Some(granted) = connection_limit(tx)?
        && pool_size + beside > granted
    {
        let others = match beside {
            0 => String::new(),
            _ => format!(", and {beside} more are for the admin page and the outbox"),
        };
        found.push(format!(
            "the server grants this user {granted} connections, and database.pool_size is {pool_size}{others}; lower \
             it, or raise the server's limit"
        ));
    }
    Ok(found)
}

/// Platforms start everything at once, so the database may need a moment, or a person.
async fn until_connected(
    config: &Config,
    store: &Store,
    window: &Window,
) -> Result<(), ServiceError> {
    let database = config.database.url.to_string();
    let mut said_at: Option<Instant> = None;
    loop {
        let Err((reason, is_refused)) = store.run(Store::try_connection).await? else {
            if said_at.is_some() {
                tracing::info!(database, "the database is there");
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
        window.waits_for("database", &reason);
        if said_at.is_none_or(|at| at.elapsed() >= REMINDER_INTERVAL) {
            tracing::warn!(database, reason, "the database cannot be reached; waiting for it");
            said_at = Some(Instant::now());
        }
        tokio::time::sleep(CONNECT_PAUSE).await;
    }
}

/// Tables that are not up to date are brought up to date, if this user may.
fn bring_up_to_date(store: &Store, may_migrate: bool) -> Result<(), ServiceError> {
    let outcome = store.run_alone(|connection| match tables_state(connection) {
        Ok(TablesState::UpToDate) => Ok(None),
        Ok(TablesState::Newer(version)) => Err(newer_tables(version)),
        Ok(TablesState::Old) if !may_migrate => {
            Err("database.migrate_at_start is false; run `hapax migrate`".to_owned())
        }
        Ok(TablesState::Old) => migrate(connection).map(Some).map_err(|error| {
            format!("{error}; run `hapax migrate` with a user who may create tables")
        }),
        Err(error) => Err(error.to_string()),
    })?;
    let outcome = outcome.map_err(ServiceError::Migration)?;
    if let Some(status) = outcome {
        for name in &status.applied {
            tracing::info!(name, "migration applied");
        }
        if status.carried > 0 {
            tracing::info!(claims = status.carried, "claims were carried over");
        }
    }
    Ok(())
}

pub(super) fn migrate_own(
    store: &Store,
    migrations: Option<&EmbeddedMigrations>,
) -> Result<Vec<String>, ServiceError> {
    let Some(migrations) = migrations else { return Ok(Vec::new()) };
    let applied = migrate_user(store, migrations)
        .map_err(|error| ServiceError::OwnMigration(error.to_string()))?;
    applied.iter().for_each(|name| tracing::info!(name, "migration of the program applied"));
    Ok(applied)
}

/// What [`check_retention`] does with what it finds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Retaining {
    /// It is written down, and in force from then on.
    Begins,
    /// Nothing stays of it.
    #[cfg_attr(not(feature = "cli"), allow(dead_code, reason = "`hapax check` alone asks"))]
    IsAsked,
}

/// Makes sure that the event types are written down, and from where their events' times come. A configuration cannot change
/// that once claims were dated, and perhaps deleted, by it. Blocks.
pub(crate) fn check_retention(
    store: &Store,
    consumer: &str,
    types: &[String],
    retention: &[Retention],
    retaining: Retaining,
) -> Result<(), ServiceError> {
    for event_type in types {
        let rule = retention.iter().find(|rule| rule.event_type == *event_type);
        let wanted = rule.map(|rule| rule.event_time.to_string());
        let wanted_here = wanted.as_deref();
        let rules = match retaining {
            Retaining::Begins => agree_on_rules(store, consumer, event_type, wanted_here),
            Retaining::IsAsked => {
                store.rehearse(|tx| forgetting_rules(tx, consumer, event_type, wanted_here))
            }
        };
        let rules =
            // It may pass, and is no fault of the configuration.
            rules.map_err(|error| ServiceError::Migration(error.to_string()))?;
        if let Some(wanted) = &wanted
            && rules.event_time.as_ref() != Some(wanted)
        {
            let in_force = rules.event_time.unwrap_or_default();
            return Err(ServiceError::Retention(format!(
                "claims of {event_type:?} are forgotten by the time of {in_force}, and the \
                 configuration says {wanted}; give it event_time = {in_force} again, or events could be \
                 applied twice"
            )));
        }
    }
    Ok(())
}

/// Messages from a queue that is not configured here are left to those who know it, of whom there may be none.
pub(crate) fn forgotten_queues(
    tx: &mut DbConnection,
    config: &Config,
) -> diesel::QueryResult<Option<String>> {
    let known: Vec<String> = config.queues.iter().map(|queue| queue.name.clone()).collect();
    let others = unknown_queues(tx, &config.consumer, &known)?;
    Ok((!others.is_empty()).then(|| {
        format!(
            "messages are held from the queue {}, and no [[queue]] has that name: unless another instance has it, they wait for \
             ever; what a queue is called may change, its name here not (name_at_endpoint)",
            others.join(", ")
        )
    }))
}

/// Messages for a target that is not declared any more would wait without a word.
pub(crate) fn forgotten_targets(
    tx: &mut DbConnection,
    config: &Config,
) -> diesel::QueryResult<Option<String>> {
    let others = unknown_targets(tx, &config.consumer, &config.target_names())?;
    Ok((!others.is_empty()).then(|| {
        format!(
            "messages wait for the target {}, and no [[target]] has that name: declare it, or give them up with \
             `hapax outbox discard --all --target NAME`",
            others.join(", ")
        )
    }))
}
