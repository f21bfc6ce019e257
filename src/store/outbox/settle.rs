//! Records the results of send attempts, and keeps messages in order.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use chrono::{NaiveDateTime, TimeDelta};
use diesel::prelude::*;

use super::lease::Lease;
use crate::store::connection::DbConnection;
use crate::store::schema::outbox_message as o;
use crate::store::text::{storable, truncate_detail};
use crate::store::types::Hash;

/// The most messages settled in one transaction. Also the batch size for releasing followers,
/// because each settled message can unblock one.
pub const MAX_SETTLED: usize = 1_024;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unsent {
    pub key: Hash,
    pub lease: Lease,
    /// The error message; `None` if no attempt was made.
    pub detail: Option<String>,
    /// The delay before the next attempt. `None` makes the message a dead letter.
    pub delay: Option<TimeDelta>,
}

/// A message that waits for an earlier one with the same ordering key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Follower {
    pub key: Hash,
    pub lease: Lease,
    /// The delay before the message is checked again, unless it is released earlier.
    pub delay: TimeDelta,
    pub predecessor: i64,
    /// Whether to keep waiting if the predecessor is a dead letter.
    pub stops_at_dead: bool,
}

/// Deletes sent messages and reschedules unsent ones. Skips unsent messages that another instance
/// has leased since.
pub fn settle_outgoing(tx: &mut DbConnection, sent: &[Hash], unsent: &[Unsent]) -> QueryResult<()> {
    if !sent.is_empty() {
        let keys: Vec<&[u8]> = sent.iter().map(Hash::as_slice).collect();
        diesel::delete(o::table.filter(o::message_key.eq_any(keys))).execute(tx)?;
    }
    if unsent.is_empty() {
        return Ok(());
    }
    let now = tx.backend().now()?;
    let is_ours = |lease: Lease| {
        let (from, to) = lease.next_try(now);
        o::next_try.between(from, to)
    };
    let mut untried: BTreeMap<_, Vec<&[u8]>> = BTreeMap::new();
    for Unsent { key, lease, detail, delay: pause } in unsent {
        let Some(detail) = detail else {
            untried.entry((*lease, *pause)).or_default().push(key.as_slice());
            continue;
        };
        let message = o::table.filter(o::message_key.eq(key.as_slice()));
        diesel::update(message.filter(is_ours(*lease)))
            .set((
                o::next_try.eq(pause.map(|pause| now + pause)),
                o::tries.eq(o::tries + 1),
                o::detail.eq(storable(tx, &truncate_detail(detail))?),
            ))
            .execute(tx)?;
    }
    for ((lease, pause), keys) in untried {
        let messages = o::table.filter(o::message_key.eq_any(keys));
        diesel::update(messages.filter(is_ours(lease)))
            .set(o::next_try.eq(pause.map(|pause| now + pause)))
            .execute(tx)?;
    }
    Ok(())
}

/// Postpones messages until their predecessors are sent or discarded. Locks the predecessors, so a
/// concurrent send cannot cause a lost wakeup. If a predecessor is already gone, its follower
/// becomes due now.
pub fn postpone_followers(tx: &mut DbConnection, followers: &[Follower]) -> QueryResult<()> {
    let ids: Vec<i64> = followers.iter().map(|follower| follower.predecessor).collect();
    let before = || o::table.filter(o::id.eq_any(&ids));
    diesel::update(before()).set(o::tries.eq(o::tries)).execute(tx)?;
    let remaining: Vec<(i64, Option<NaiveDateTime>)> =
        before().select((o::id, o::next_try)).load(tx)?;
    let remaining: HashMap<i64, Option<NaiveDateTime>> = remaining.into_iter().collect();
    let waits = |follower: &Follower| match remaining.get(&follower.predecessor) {
        Some(next_try) => next_try.is_some() || follower.stops_at_dead,
        None => false,
    };
    let mut groups: BTreeMap<_, Vec<&[u8]>> = BTreeMap::new();
    for follower in followers {
        let pause = if waits(follower) { follower.delay } else { TimeDelta::zero() };
        groups.entry((follower.lease, pause)).or_default().push(follower.key.as_slice());
    }
    let now = tx.backend().now()?;
    for ((lease, pause), keys) in groups {
        let (from, to) = lease.next_try(now);
        let messages = o::table.filter(o::message_key.eq_any(keys));
        diesel::update(messages.filter(o::next_try.between(from, to)))
            .set(o::next_try.eq(now + pause))
            .execute(tx)?;
    }
    Ok(())
}

/// Makes the waiting messages of each `(target, ordering key)` due now. Skips messages due within
/// `lease`, because they may be in flight.
pub fn release_followers<'a>(
    tx: &mut DbConnection,
    consumer: &str,
    keys: impl Iterator<Item = (&'a str, &'a str)>,
    lease: TimeDelta,
) -> QueryResult<()> {
    let mut by_target: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (target, key) in keys {
        by_target.entry(target).or_default().push(key);
    }
    for (target, mut keys) in by_target {
        let now = tx.backend().now()?;
        loop {
            let waiting: Vec<(i64, Option<String>)> = o::table
                .filter(o::consumer.eq(consumer))
                .filter(o::target.eq(target))
                .filter(o::ordering_key.eq_any(&keys))
                .filter(o::next_try.gt(now + lease))
                .order(o::id)
                .limit(MAX_SETTLED as i64)
                .select((o::id, o::ordering_key))
                .load(tx)?;
            let (ids, released_keys): (Vec<i64>, BTreeSet<Option<String>>) =
                waiting.into_iter().unzip();
            if !ids.is_empty() {
                diesel::update(o::table.filter(o::id.eq_any(&ids)))
                    .set(o::next_try.eq(now))
                    .execute(tx)?;
            }
            if ids.len() < MAX_SETTLED {
                break;
            }
            // A few keys may have filled the whole batch, so repeat for the other keys.
            keys.retain(|key| !released_keys.contains(&Some((*key).to_owned())));
        }
    }
    Ok(())
}
