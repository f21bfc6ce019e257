//! Deletes what is older than it may get: claims, paced, and only after the horizon says so; held messages; payloads.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use chrono::{NaiveDateTime, TimeDelta, Utc};
use diesel::result::QueryResult;
use tokio::time::Instant;

use crate::config::{Config, Retention};
use crate::store::{
    DbConnection, Decision, HeldFilter, Operator, Store, TransactionError, advance_horizon,
    bring_back_held, bring_back_outgoing, decide, delete_claims, forget_payloads, list_held, lock,
};
use crate::telemetry::{Observation, Observer};

/// Between two purges.
const INTERVAL: Duration = Duration::from_secs(60);
/// Claims that one transaction deletes at most.
const MAX_BATCH_CLAIMS: i64 = 500;
/// Shortest pause between two transactions.
const MIN_PAUSE: Duration = Duration::from_millis(5);
/// Otherwise the pause is so many times as long as the last transaction took, so that a purge has the
/// database a quarter of the time at most: with half of it, events took twice as long on two cores.
const PAUSE_PER_WORK: u32 = 3;

/// No next try is further off, but what the configuration says of held messages: what a target may ask for.
const LONGEST_PAUSE: Duration = Duration::from_secs(3_600);

/// Purges claims of one consumer.
pub struct Purge {
    /// Whose claims.
    pub consumer: String,
    /// The database.
    pub store: Store,
    /// By which rules.
    pub retention: Vec<Retention>,
    /// For how long held messages are kept, if not for ever.
    pub keep_held: Option<TimeDelta>,
    /// For how long payloads are kept, if not for ever.
    pub keep_payloads: Option<TimeDelta>,
    /// To which messages are sent.
    pub targets: Vec<String>,
    /// Longer than any pause before the next try.
    pub longest_pause: TimeDelta,
}

/// What became of one event type's claims.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Purged {
    /// Where the horizon is now, UTC; `None` while there are too few claims with a time.
    pub horizon: Option<NaiveDateTime>,
    /// Claims deleted.
    pub claims: usize,
}

impl Purge {
    /// By a configuration's rules.
    pub fn new(config: &Config, store: Store) -> Self {
        let delta = |time: Duration| TimeDelta::from_std(time).unwrap_or(TimeDelta::MAX);
        Self {
            consumer: config.consumer.clone(),
            store,
            retention: config.retention.clone(),
            keep_held: config.held.forget_after.map(delta),
            keep_payloads: config.payloads.forget_after.map(delta),
            targets: config.target_names(),
            longest_pause: delta(config.held.longest_pause.max(LONGEST_PAUSE))
                + TimeDelta::minutes(10),
        }
    }

    /// Advances the horizon of one event type, and deletes what is before it.
    ///
    /// # Errors
    /// The database's; what was deleted stays deleted.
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

    /// Does it until nothing is left to do, each time in a transaction of its own; returns how much was done.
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
            tokio::time::sleep((start.elapsed() * PAUSE_PER_WORK).max(MIN_PAUSE)).await;
        }
    }

    /// Lets running services try what a clock that was ahead has put off.
    async fn bring_back(self: &Arc<Self>) -> Result<(), TransactionError> {
        let (purge, pause) = (self.clone(), self.longest_pause);
        let bring_back = move |tx: &mut DbConnection| {
            let held = bring_back_held(tx, &purge.consumer, pause)?;
            Ok(held + bring_back_outgoing(tx, &purge.consumer, &purge.targets, pause)?)
        };
        let messages = self.store.transact(bring_back).await?;
        if messages > 0 {
            let text = "messages were put off for longer than any pause, perhaps by a wrong clock, and are tried now";
            tracing::warn!(messages, "{text}");
        }
        Ok(())
    }

    /// Gives up held messages and deletes payloads that are older than they may get.
    async fn forget_bodies(&self) -> Result<(), TransactionError> {
        if self.keep_payloads.is_none() && self.keep_held.is_none() {
            return Ok(());
        }
        // By the clock that is behind: one that is ahead for a moment would delete them all.
        let now = self.store.transact(|tx| tx.database().now()).await?.min(Utc::now().naive_utc());
        if let Some(keep_for) = self.keep_payloads {
            self.repeat(move |tx| forget_payloads(tx, now - keep_for, MAX_BATCH_CLAIMS)).await?;
        }
        let Some(keep_for) = self.keep_held else { return Ok(()) };
        let consumer = self.consumer.clone();
        // One at a time: each may have a megabyte.
        let give_up = move |tx: &mut DbConnection| {
            // The claim of what is unclear would look like a proof without it.
            let filter = HeldFilter {
                held_before: Some(now - keep_for),
                but_unclear: true,
                ..HeldFilter::default()
            };
            let person = Operator { name: "hapax", note: "older than held.forget_after" };
            let old = list_held(tx, &consumer, &filter, 1)?;
            for message in &old {
                // Perhaps a try has just left it unclear.
                if lock(tx, &[message])?.reason(message) == Some(&message.reason) {
                    decide(tx, &consumer, message, person, Decision::Forgotten)?;
                }
            }
            Ok(old.len())
        };
        match self.repeat(give_up).await? {
            0 => {}
            messages => tracing::warn!(
                messages,
                "held messages were given up: they are older than held.forget_after"
            ),
        }
        Ok(())
    }
}

/// The actor.
pub struct Purger {
    purge: Arc<Purge>,
    observer: Observer,
}

impl Purger {
    /// Purges now and then.
    pub fn new(purge: Arc<Purge>, observer: Observer) -> Self {
        Self { purge, observer }
    }

    fn run(&mut self, context: &mut Context<Self>) {
        let (purge, observer) = (self.purge.clone(), self.observer.clone());
        let all = async move {
            if let Err(error) = purge.bring_back().await {
                tracing::warn!(%error, "it is not known whether messages were put off for too long");
            }
            if let Err(error) = purge.forget_bodies().await {
                tracing::warn!(%error, "old bodies were not deleted");
            }
            for rule in &purge.retention {
                let event_type = rule.event_type.as_str();
                match purge.run(rule).await {
                    Ok(Purged { horizon: Some(horizon), claims }) => {
                        observer(&Observation::Purged { event_type, horizon, claims });
                    }
                    Ok(Purged { horizon: None, .. }) => {}
                    Err(error) => tracing::warn!(event_type, %error, "claims were not purged"),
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
