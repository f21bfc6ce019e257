//! The relay's database queries.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use chrono::{NaiveDateTime, TimeDelta};

use crate::event::Tracing;
use crate::outbox::{MemoryPermit, Target, TargetBudgets};
use crate::store::{
    self, DbConnection, Follower, Hash, LeaseRequest, LeasedMessage, Operator, PauseSubject, Store,
    TransactionError, Unsent, count_outgoing, due_targets, lease_outgoing, paused,
    postpone_followers, release_followers, settle_outgoing,
};
use crate::support::sync::lock;
use crate::telemetry::{Observation, Observer};

/// The relay's access to the outbox table. All methods block.
pub struct OutboxTable {
    pub consumer: String,
    /// A separate pool, because the Router accounts for every connection in the main pool.
    pub store: Store,
    /// The scheduler identifies a target by its index in this list.
    pub targets: Vec<Target>,
    pub tracing: Option<Tracing>,
    pub cursors: Mutex<LeaseCursors>,
}

/// Lets lease queries skip rows that were already read. A scan that finds due rows rewinds the
/// cursor.
#[derive(Default)]
pub struct LeaseCursors {
    /// The due time up to which rows have been leased, by target index.
    times: HashMap<usize, NaiveDateTime>,
    /// Incremented on each rewind, so that a concurrent lease query does not undo the rewind.
    generation: u64,
}

impl OutboxTable {
    fn cursors(&self) -> MutexGuard<'_, LeaseCursors> {
        lock(&self.cursors)
    }

    /// The targets that have due messages, and those that are paused.
    pub(super) fn scan(
        &self,
        since: Option<TimeDelta>,
    ) -> Result<(Vec<usize>, Vec<usize>), TransactionError> {
        let names: Vec<&str> = self.targets.iter().map(|target| target.name.as_str()).collect();
        self.store.read_here(|tx| {
            let paused = paused(tx, &self.consumer)?;
            let is_paused = |name: &str| {
                let subject = PauseSubject::Target(name.to_owned()).to_string();
                paused.iter().any(|(other, ..)| *other == subject)
            };
            let paused = (0..names.len()).filter(|index| is_paused(names[*index])).collect();
            let due = due_targets(tx, &self.consumer, &names, since)?;
            // The rows found may lie before the cursor, so rewind it.
            let from = match since {
                Some(since) => Some(tx.backend().now()? - since),
                None => None,
            };
            let mut cursors = self.cursors();
            cursors.generation += u64::from(!due.is_empty());
            for target in &due {
                match (from, cursors.times.get_mut(target)) {
                    (Some(from), Some(up_to)) => *up_to = from.min(*up_to),
                    (None, Some(_)) => drop(cursors.times.remove(target)),
                    (_, None) => {}
                }
            }
            Ok((due, paused))
        })
    }

    pub(super) fn count(&self, observer: &Observer) -> Result<(), TransactionError> {
        for Target { name, .. } in &self.targets {
            let count = |tx: &mut DbConnection| count_outgoing(tx, &self.consumer, name);
            let (waiting, dead) = self.store.read_here(count)?;
            observer(&Observation::OutboxCounted { target: name, waiting, dead });
        }
        Ok(())
    }

    pub(super) fn lease(
        &self,
        target: usize,
        count: usize,
        lease: Duration,
        budgets: &TargetBudgets,
    ) -> Result<(store::LeasedBatch, Vec<MemoryPermit>), TransactionError> {
        let Target { name, stops_at_dead, .. } = &self.targets[target];
        let (from, generation) = {
            let cursors = self.cursors();
            (cursors.times.get(&target).copied(), cursors.generation)
        };
        let take = LeaseRequest {
            consumer: &self.consumer,
            target: name,
            from,
            limit: i64::try_from(count).unwrap_or(i64::MAX),
            lease: TimeDelta::from_std(lease).unwrap_or(TimeDelta::MAX),
            stops_at_dead: *stops_at_dead,
        };
        let taken = self.store.transact_here(|tx| {
            let mut found = HashMap::new();
            let reserve = |id, bytes| match budgets.reserve(name, bytes) {
                Some(permit) => found.insert(id, permit).is_none(),
                None => false,
            };
            let taken = lease_outgoing(tx, take, reserve)?;
            let permit_for = |taken: &LeasedMessage| found.remove(&taken.message.id);
            let permits = taken.messages.iter().filter_map(permit_for).collect();
            Ok((taken, permits))
        })?;
        let mut cursors = self.cursors();
        if let Some(up_to) = taken.0.up_to.filter(|_| cursors.generation == generation) {
            cursors.times.insert(target, up_to);
        }
        drop(cursors);
        Ok(taken)
    }

    pub(super) fn settle(
        &self,
        sent: &[Hash],
        unsent: &[Unsent],
        followers: &[Follower],
        free: &[(usize, String)],
    ) -> Result<(), TransactionError> {
        let name = |target: usize| self.targets[target].name.as_str();
        self.store.transact_here(|tx| {
            settle_outgoing(tx, sent, unsent)?;
            let keys = free.iter().map(|(target, key)| (name(*target), key.as_str()));
            release_followers(tx, &self.consumer, keys, TimeDelta::zero())
        })?;
        if followers.is_empty() {
            return Ok(());
        }
        self.store.transact_here(|tx| postpone_followers(tx, followers))
    }

    pub(super) fn pause(&self, target: String, reason: &str) -> Result<(), TransactionError> {
        let subject = PauseSubject::Target(target);
        let operator = Operator { name: "the target", note: reason };
        self.store
            .transact_here(|tx| store::pause(tx, &self.consumer, &subject, operator).map(drop))
    }
}
