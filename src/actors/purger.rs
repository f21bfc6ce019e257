//! Purges claims, held messages and payloads that are past their retention period.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use chrono::{NaiveDateTime, TimeDelta, Utc};
use diesel::result::QueryResult;
use tokio::time::Instant;

use crate::config::{Config, Retention};
use crate::store::{
    DbConnection, Decision, HeldFilter, Operator, Store, TransactionError, advance_horizon,
    delete_claims, list_held, lock_held, purge_payloads, reset_far_future_held,
    reset_far_future_outgoing, resolve_held,
};
use crate::telemetry::{Observation, Observer};

const INTERVAL: Duration = Duration::from_secs(60);
const MAX_BATCH_CLAIMS: i64 = 500;
const MIN_SLEEP: Duration = Duration::from_millis(5);
/// The ratio of sleep time to purge time. A ratio of 1 doubled event latency on two cores.
const SLEEP_FACTOR: u32 = 3;

/// The longest retry delay that an outbox target may request.
const MAX_TARGET_DELAY: Duration = Duration::from_secs(3_600);

/// Purges the data of one consumer.
pub struct Purge {
    pub consumer: String,
    pub store: Store,
    pub retention: Vec<Retention>,
    /// Retention period of held messages. `None` keeps them forever.
    pub keep_held: Option<TimeDelta>,
    /// Retention period of payloads. `None` keeps them forever.
    pub keep_payloads: Option<TimeDelta>,
    pub targets: Vec<String>,
    /// A retry scheduled further ahead than this indicates a clock error.
    pub max_backoff: TimeDelta,
}

/// The result of purging one event type's claims.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Purged {
    /// The new horizon in UTC, or `None` if too few claims have a timestamp.
    pub horizon: Option<NaiveDateTime>,
    pub claims: usize,
}

impl Purge {
    pub fn new(config: &Config, store: Store) -> Self {
        let delta = |time: Duration| TimeDelta::from_std(time).unwrap_or(TimeDelta::MAX);
        Self {
            consumer: config.consumer.clone(),
            store,
            retention: config.retention.clone(),
            keep_held: config.held.forget_after.map(delta),
            keep_payloads: config.payloads.forget_after.map(delta),
            targets: config.target_names(),
            max_backoff: delta(config.held.longest_pause.max(MAX_TARGET_DELAY))
                + TimeDelta::minutes(10),
        }
    }

    /// Advances one event type's horizon and deletes the claims before it. An error does not undo
    /// earlier batches.
    pub async fn run(self: &Arc<Self>, rule: &Retention) -> Result<Purged, TransactionError> {
        let (consumer, event_type) = (self.consumer.clone(), rule.event_type.clone());
        let keep_for = TimeDelta::from_std(rule.keep).unwrap_or(TimeDelta::MAX);
        let advance =
            move |tx: &mut DbConnection| advance_horizon(tx, &consumer, &event_type, keep_for);
        let advanced = self.store.transact(advance).await?;
        let Some(horizon) = advanced else { return Ok(Purged { horizon: None, claims: 0 }) };
        let (consumer, event_type) = (self.consumer.clone(), rule.event_type.clone());
        let delete = move |tx: &mut DbConnection| {
            delete_claims(tx, &consumer, &event_type, horizon, MAX_BATCH_CLAIMS)
        };
        Ok(Purged { horizon: Some(horizon), claims: self.repeat(delete).await? })
    }

    /// Runs `work` in separate transactions until it returns 0. Returns the sum of its results.
    async fn repeat(
        &self,
        work: impl Fn(&mut DbConnection) -> QueryResult<usize> + Clone + Send + 'static,
    ) -> Result<usize, TransactionError> {
        let mut all = 0;
        loop {
            let start = Instant::now();
            match self.store.transact(work.clone()).await? {
                0 => return Ok(all),
                done => all += done,
            }
            tokio::time::sleep((start.elapsed() * SLEEP_FACTOR).max(MIN_SLEEP)).await;
        }
    }

    /// Repairs retry times that were written while a clock was running ahead.
    async fn reschedule(self: &Arc<Self>) -> Result<(), TransactionError> {
        let (purge, limit) = (self.clone(), self.max_backoff);
        let reschedule = move |tx: &mut DbConnection| {
            let held = reset_far_future_held(tx, &purge.consumer, limit)?;
            Ok(held + reset_far_future_outgoing(tx, &purge.consumer, &purge.targets, limit)?)
        };
        let messages = self.store.transact(reschedule).await?;
        if messages > 0 {
            tracing::warn!(
                messages,
                "retries were scheduled beyond the maximum backoff and will run now; \
                 check the database server's clock"
            );
        }
        Ok(())
    }

    async fn purge_bodies(&self) -> Result<(), TransactionError> {
        if self.keep_payloads.is_none() && self.keep_held.is_none() {
            return Ok(());
        }
        // Use the earlier of database and local time: a fast clock would purge too much.
        let now = self.store.transact(|tx| tx.backend().now()).await?.min(Utc::now().naive_utc());
        if let Some(keep_for) = self.keep_payloads {
            self.repeat(move |tx| purge_payloads(tx, now - keep_for, MAX_BATCH_CLAIMS)).await?;
        }
        let Some(keep_for) = self.keep_held else { return Ok(()) };
        let consumer = self.consumer.clone();
        // One message per transaction, because each can be a megabyte.
        let purge_one = move |tx: &mut DbConnection| {
            // Keep in-doubt messages. If they were purged, their events would appear to be applied.
            let filter = HeldFilter {
                held_before: Some(now - keep_for),
                exclude_in_doubt: true,
                ..HeldFilter::default()
            };
            let operator = Operator { name: "hapax", note: "older than held.forget_after" };
            let old = list_held(tx, &consumer, &filter, 1)?;
            for message in &old {
                // A concurrent attempt may have just left the message in doubt.
                if lock_held(tx, &[message])?.reason(message) == Some(&message.reason) {
                    resolve_held(tx, &consumer, message, operator, Decision::Purged)?;
                }
            }
            Ok(old.len())
        };
        match self.repeat(purge_one).await? {
            0 => {}
            messages => {
                tracing::warn!(messages, "purged held messages older than held.forget_after");
            }
        }
        Ok(())
    }
}

/// The actor that runs a [`Purge`] periodically.
pub struct Purger {
    purge: Arc<Purge>,
    observer: Observer,
}

impl Purger {
    pub fn new(purge: Arc<Purge>, observer: Observer) -> Self {
        Self { purge, observer }
    }

    fn run(&mut self, context: &mut Context<Self>) {
        let (purge, observer) = (self.purge.clone(), self.observer.clone());
        let all = async move {
            if let Err(error) = purge.reschedule().await {
                tracing::warn!(%error, "cannot check retry times for clock errors; will retry");
            }
            if let Err(error) = purge.purge_bodies().await {
                tracing::warn!(%error, "cannot purge old payloads and held messages; will retry");
            }
            for rule in &purge.retention {
                let event_type = rule.event_type.as_str();
                match purge.run(rule).await {
                    Ok(Purged { horizon: Some(horizon), claims }) => {
                        observer(&Observation::Purged { event_type, horizon, claims });
                    }
                    Ok(Purged { horizon: None, .. }) => {}
                    Err(error) => {
                        tracing::warn!(event_type, %error, "cannot purge claims; will retry");
                    }
                }
            }
        };
        context.spawn(all.into_actor(self).map(|(), _, context| {
            context.run_later(INTERVAL, Self::run);
        }));
    }
}

impl Actor for Purger {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Self::Context) {
        self.run(context);
    }
}
