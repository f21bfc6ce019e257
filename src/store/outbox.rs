//! `outbox_message`: what appliers send, from their transaction until it is sent.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use chrono::{NaiveDateTime, TimeDelta};
use diesel::prelude::*;
use diesel::result::QueryResult;
use diesel::sql_types::{BigInt, Integer, Nullable};

use super::claim::Hash;
use super::databases::DbConnection;
use super::held::text::{Decoded, storable};
use super::held::{Operator, decide_unsent, shortened};
use super::paused::paused_targets;
use super::schema::outbox_message as o;
use crate::event::TraceParent;

/// Messages of which is written down at a time what became of them. Each may free the next of its ordering key, so as many
/// are released.
pub const MAX_SETTLED: usize = 1_024;

/// Between when a row is written and when the database says that it is, and more; a lease is longer than twice that.
const LEASE_SLACK: TimeDelta = TimeDelta::milliseconds(2_900);

/// Messages that are counted at most.
const MAX_COUNTED: i64 = 10_000;

/// What an event sends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Emission {
    /// The event's id.
    pub event_id: String,
    /// The target's name.
    pub target: String,
    /// The message's own type.
    pub event_type: String,
    /// Which of its applier's `[[applier.emit]]` to the target it is of, from 0 on. It is part of what names the message.
    pub place: u16,
    /// Messages of one are sent one after the other.
    pub ordering_key: Option<String>,
    /// JSON text.
    pub payload: String,
    /// When the event happened, UTC, by its producer's word.
    pub occurred_at: Option<NaiveDateTime>,
    /// The event's, as in its body.
    pub traceparent: Option<String>,
}

impl Emission {
    /// To which trace the event belongs, if its producer has said it.
    pub fn traceparent(&self) -> Option<TraceParent> {
        self.traceparent.as_ref()?.parse().ok()
    }
}

/// A message to be sent once its transaction is committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewOutboxMessage {
    /// The same whenever it is sent.
    pub key: Hash,
    /// What is sent.
    pub emission: Emission,
    /// When it was written, UTC.
    pub created_at: NaiveDateTime,
    /// How long whoever writes it may send it before others do.
    pub lease: Duration,
}

/// A message that was not sent yet, or cannot be; without its payload, which can be long.
#[derive(Debug, Clone, PartialEq, Eq, Queryable, Selectable)]
#[diesel(table_name = o)]
#[allow(missing_docs)]
pub struct OutboxMessage {
    pub id: i64,
    pub message_key: Vec<u8>,
    pub target: String,
    pub event_id: String,
    pub event_type: String,
    pub ordering_key: Option<String>,
    pub occurred_at: Option<NaiveDateTime>,
    pub created_at: NaiveDateTime,
    pub next_try: Option<NaiveDateTime>,
    pub tries: i32,
    #[diesel(deserialize_as = Decoded)]
    pub detail: String,
    pub traceparent: Option<String>,
}

/// Which due messages are taken.
#[derive(Debug, Clone, Copy)]
pub struct Take<'a> {
    /// Whose.
    pub consumer: &'a str,
    /// For whom.
    pub target: &'a str,
    /// Nothing that was due before it: deleted rows that a long transaction still keeps would be read each time.
    pub from: Option<NaiveDateTime>,
    /// Most of them.
    pub limit: i64,
    /// Nobody else takes them within it.
    pub lease: TimeDelta,
    /// Whether a dead message stops those of its ordering key.
    pub stops_at_dead: bool,
}

/// What was taken.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Taken {
    /// These.
    pub messages: Vec<TakenMessage>,
    /// Whether there may be more.
    pub has_more: bool,
    /// Whether there was no room for the first of them.
    pub is_full: bool,
    /// When the last of them was due: there is nothing before it any more.
    pub up_to: Option<NaiveDateTime>,
}

/// A message that was taken to be sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TakenMessage {
    /// It.
    pub message: OutboxMessage,
    /// JSON text.
    pub payload: String,
    /// The message that has to be sent before it.
    pub behind: Option<i64>,
}

/// By which a process knows that a row is still its own to change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lease {
    /// It took the row, which says so until somebody else takes it.
    Until(NaiveDateTime),
    /// It wrote the row, which others may take after this time from now; negative if they could have.
    EndsIn(TimeDelta),
}

impl Lease {
    /// What the row's next try is then. Whoever else takes it puts that off by more than twice the slack.
    fn next_try(self, now: NaiveDateTime) -> (NaiveDateTime, NaiveDateTime) {
        match self {
            Self::Until(until) => (until, until),
            Self::EndsIn(left) => (now + left - LEASE_SLACK, now + left + LEASE_SLACK),
        }
    }
}

/// What becomes of a message that could not be sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unsent {
    /// Its key.
    pub key: Hash,
    /// Why its row is this process's.
    pub lease: Lease,
    /// Why, in a sentence; nothing if it was not tried.
    pub detail: Option<String>,
    /// How long until it is tried again; without one it waits for a person.
    pub pause: Option<TimeDelta>,
}

/// A message that has to let another one go first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Follower {
    /// Its key.
    pub key: Hash,
    /// Why its row is this process's.
    pub lease: Lease,
    /// How long until it is looked at again if nobody wakes it.
    pub pause: TimeDelta,
    /// The one before it.
    pub behind: i64,
    /// Whether it waits for that one also if that is dead.
    pub stops_at_dead: bool,
}

/// Which of the targets have due messages, by their places in the list. `since` leaves out what was due before that:
/// deleted rows that a long transaction still keeps would be looked at again and again.
///
/// # Errors
/// The database's.
pub fn due_targets(
    tx: &mut DbConnection,
    consumer: &str,
    targets: &[&str],
    since: Option<TimeDelta>,
) -> QueryResult<Vec<usize>> {
    let now = tx.database().now()?;
    let mut due = Vec::new();
    for (place, target) in targets.iter().enumerate() {
        let mut query = o::table
            .filter(o::consumer.eq(consumer))
            .filter(o::target.eq(target))
            .filter(o::next_try.le(now))
            .select(o::id)
            .into_boxed();
        if let Some(since) = since {
            query = query.filter(o::next_try.gt(now - since));
        }
        if query.first::<i64>(tx).optional()?.is_some() {
            due.push(place);
        }
    }
    Ok(due)
}

/// Makes messages due that would be sent only after more than `longest_pause`; returns how many there were.
///
/// # Errors
/// The database's.
pub fn bring_back_outgoing(
    tx: &mut DbConnection,
    consumer: &str,
    targets: &[String],
    longest_pause: TimeDelta,
) -> QueryResult<usize> {
    let now = tx.database().now()?;
    let of_targets = o::table.filter(o::consumer.eq(consumer)).filter(o::target.eq_any(targets));
    let late = of_targets.filter(o::next_try.gt(now + longest_pause));
    diesel::update(late).set(o::next_try.eq(now)).execute(tx)
}

/// Takes due messages of a target, longest due first, as long as `has_room` for the next one, by its id and bytes.
///
/// # Errors
/// The database's.
pub fn take_outgoing(
    tx: &mut DbConnection,
    take: Take<'_>,
    mut has_room: impl FnMut(i64, usize) -> bool,
) -> QueryResult<Taken> {
    let now = tx.database().now()?;
    let mut due = o::table
        .filter(o::consumer.eq(take.consumer))
        .filter(o::target.eq(take.target))
        .filter(o::next_try.le(now))
        .order((o::next_try, o::id))
        .limit(take.limit)
        .select((o::id, o::next_try, diesel::dsl::sql::<Integer>("octet_length(payload)")))
        .into_boxed();
    if let Some(from) = take.from {
        due = due.filter(o::next_try.ge(from));
    }
    let mut found: Vec<(i64, Option<NaiveDateTime>, i32)> = due.load(tx)?;
    let has_more = found.len() as i64 == take.limit;
    let fitting = found.iter().take_while(|(id, _, bytes)| has_room(*id, *bytes as usize)).count();
    let has_more = has_more || fitting < found.len();
    found.truncate(fitting);
    let ids: Vec<i64> = found.iter().map(|(id, ..)| *id).collect();
    let Some((_, up_to, _)) = found.pop() else {
        return Ok(Taken { is_full: has_more, has_more, ..Taken::default() });
    };
    // Who takes the same ones waits here, and then finds another time.
    let until = now + take.lease;
    diesel::update(o::table.filter(o::id.eq_any(&ids)).filter(o::next_try.le(now)))
        .set(o::next_try.eq(until))
        .execute(tx)?;
    let taken: Vec<(OutboxMessage, String)> = o::table
        .filter(o::id.eq_any(&ids))
        .filter(o::next_try.eq(until))
        .order(o::id)
        .select((OutboxMessage::as_select(), o::payload))
        .load(tx)?;
    let ordered = taken.iter().filter(|(message, _)| message.ordering_key.is_some());
    let ordered: Vec<i64> = ordered.map(|(message, _)| message.id).collect();
    let behind = predecessors(tx, &ordered, take.stops_at_dead)?;
    let with_predecessor = |(message, payload): (OutboxMessage, String)| TakenMessage {
        behind: behind.get(&message.id).copied().flatten(),
        message,
        payload,
    };
    let messages = taken.into_iter().map(with_predecessor).collect();
    Ok(Taken { messages, has_more, is_full: false, up_to })
}

#[derive(QueryableByName)]
struct Predecessor {
    #[diesel(sql_type = BigInt)]
    id: i64,
    #[diesel(sql_type = Nullable<BigInt>)]
    behind: Option<i64>,
}

/// The last message before each of the same ordering key, where there is one.
fn predecessors(
    tx: &mut DbConnection,
    ids: &[i64],
    stops_at_dead: bool,
) -> QueryResult<HashMap<i64, Option<i64>>> {
    if ids.is_empty() {
        return Ok(HashMap::new());
    }
    tx.database().keep_to_indexes()?;
    let sql = tx.database().predecessors(ids, !stops_at_dead);
    let found: Vec<Predecessor> = diesel::sql_query(sql).load(tx)?;
    Ok(found.into_iter().map(|row| (row.id, row.behind)).collect())
}

/// Deletes what was sent, and writes down what could not be, unless others have it by now: they will say.
///
/// # Errors
/// The database's.
pub fn settle_outgoing(tx: &mut DbConnection, sent: &[Hash], unsent: &[Unsent]) -> QueryResult<()> {
    if !sent.is_empty() {
        let keys: Vec<&[u8]> = sent.iter().map(Hash::as_slice).collect();
        diesel::delete(o::table.filter(o::message_key.eq_any(keys))).execute(tx)?;
    }
    if unsent.is_empty() {
        return Ok(());
    }
    let now = tx.database().now()?;
    let is_ours = |lease: Lease| {
        let (from, to) = lease.next_try(now);
        o::next_try.between(from, to)
    };
    let mut untried: BTreeMap<_, Vec<&[u8]>> = BTreeMap::new();
    for Unsent { key, lease, detail, pause } in unsent {
        let Some(detail) = detail else {
            untried.entry((*lease, *pause)).or_default().push(key.as_slice());
            continue;
        };
        let message = o::table.filter(o::message_key.eq(key.as_slice()));
        diesel::update(message.filter(is_ours(*lease)))
            .set((
                o::next_try.eq(pause.map(|pause| now + pause)),
                o::tries.eq(o::tries + 1),
                o::detail.eq(storable(tx, &shortened(detail))?),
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

/// Puts messages off that have to let others go first. Whoever sends one of those, or gives it up, wakes what waits behind it: he comes
/// after this, or has come before, and then what waited for him is due.
///
/// # Errors
/// The database's.
pub fn put_off(tx: &mut DbConnection, followers: &[Follower]) -> QueryResult<()> {
    let ids: Vec<i64> = followers.iter().map(|follower| follower.behind).collect();
    let before = || o::table.filter(o::id.eq_any(&ids));
    diesel::update(before()).set(o::tries.eq(o::tries)).execute(tx)?;
    let there: Vec<(i64, Option<NaiveDateTime>)> =
        before().select((o::id, o::next_try)).load(tx)?;
    let there: HashMap<i64, Option<NaiveDateTime>> = there.into_iter().collect();
    let waits = |follower: &Follower| match there.get(&follower.behind) {
        Some(next_try) => next_try.is_some() || follower.stops_at_dead,
        None => false,
    };
    let mut alike: BTreeMap<_, Vec<&[u8]>> = BTreeMap::new();
    for follower in followers {
        let pause = if waits(follower) { follower.pause } else { TimeDelta::zero() };
        alike.entry((follower.lease, pause)).or_default().push(follower.key.as_slice());
    }
    let now = tx.database().now()?;
    for ((lease, pause), keys) in alike {
        let (from, to) = lease.next_try(now);
        let messages = o::table.filter(o::message_key.eq_any(keys));
        diesel::update(messages.filter(o::next_try.between(from, to)))
            .set(o::next_try.eq(now + pause))
            .execute(tx)?;
    }
    Ok(())
}

/// Lets anybody take the next messages of ordering keys, each after its target's name, but for those that come due within
/// `lease`, which may be on their way.
///
/// # Errors
/// The database's.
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
        let now = tx.database().now()?;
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
            let (ids, of): (Vec<i64>, BTreeSet<Option<String>>) = waiting.into_iter().unzip();
            if !ids.is_empty() {
                diesel::update(o::table.filter(o::id.eq_any(&ids)))
                    .set(o::next_try.eq(now))
                    .execute(tx)?;
            }
            if ids.len() < MAX_SETTLED {
                break;
            }
            // One key may have had so many that others were not seen.
            keys.retain(|key| !of.contains(&Some((*key).to_owned())));
        }
    }
    Ok(())
}

/// How many messages for a target wait to be sent, and how many for a person; `MAX_COUNTED` at most each, for there can
/// be millions.
///
/// # Errors
/// The database's.
pub fn count_outgoing(
    tx: &mut DbConnection,
    consumer: &str,
    target: &str,
) -> QueryResult<(usize, usize)> {
    let of_target = || {
        let messages = o::table.filter(o::consumer.eq(consumer)).filter(o::target.eq(target));
        messages.limit(MAX_COUNTED).select(o::id)
    };
    let waiting: Vec<i64> = of_target().filter(o::next_try.is_not_null()).load(tx)?;
    let dead: Vec<i64> = of_target().filter(o::next_try.is_null()).load(tx)?;
    Ok((waiting.len(), dead.len()))
}

/// Which outgoing messages are meant; what is `None` does not matter.
#[derive(Debug, Clone, Default)]
pub struct OutboxFilter {
    /// For this target.
    pub target: Option<String>,
    /// Such as wait for a person, or such as do not.
    pub for_a_person: Option<bool>,
    /// With a greater id.
    pub after_id: Option<i64>,
}

/// Messages of `consumer` that were not sent, oldest first, `limit` at most.
///
/// # Errors
/// The database's.
pub fn list_outgoing(
    tx: &mut DbConnection,
    consumer: &str,
    filter: &OutboxFilter,
    limit: i64,
) -> QueryResult<Vec<OutboxMessage>> {
    let mut query =
        o::table.filter(o::consumer.eq(consumer)).order(o::id).limit(limit).into_boxed();
    if let Some(target) = &filter.target {
        query = query.filter(o::target.eq(target));
    }
    match filter.for_a_person {
        Some(true) => query = query.filter(o::next_try.is_null()),
        Some(false) => query = query.filter(o::next_try.is_not_null()),
        None => {}
    }
    if let Some(id) = filter.after_id {
        query = query.filter(o::id.gt(id));
    }
    query.select(OutboxMessage::as_select()).load(tx)
}

/// A message of `consumer` that was not sent, by its id, and its payload.
///
/// # Errors
/// The database's.
pub fn outgoing(
    tx: &mut DbConnection,
    consumer: &str,
    id: i64,
) -> QueryResult<Option<(OutboxMessage, String)>> {
    let message = o::table.filter(o::consumer.eq(consumer)).filter(o::id.eq(id));
    message.select((OutboxMessage::as_select(), o::payload)).first(tx).optional()
}

/// Messages by their keys, oldest first.
///
/// # Errors
/// The database's.
pub fn outgoing_by_key(tx: &mut DbConnection, keys: &[Hash]) -> QueryResult<Vec<OutboxMessage>> {
    let keys: Vec<&[u8]> = keys.iter().map(Hash::as_slice).collect();
    let found = o::table.filter(o::message_key.eq_any(keys)).order(o::id);
    found.select(OutboxMessage::as_select()).load(tx)
}

/// Lets a running service send messages at once, as if they had never failed; returns how many there were. What comes due
/// within `lease` is left out, for it may be on its way.
///
/// # Errors
/// The database's.
pub fn send_again(
    tx: &mut DbConnection,
    consumer: &str,
    ids: &[i64],
    lease: TimeDelta,
) -> QueryResult<usize> {
    let now = tx.database().now()?;
    let is_free = o::next_try.is_null().or(o::next_try.le(now)).or(o::next_try.gt(now + lease));
    let messages = o::table.filter(o::consumer.eq(consumer)).filter(o::id.eq_any(ids));
    diesel::update(messages.filter(is_free)).set((o::next_try.eq(now), o::tries.eq(0))).execute(tx)
}

/// Gives messages up that wait for a person, and those that are not on their way, `lease` as for [`send_again`], to targets that
/// get none: such as are paused, or not `declared` any more. Returns how many there were; that they were given up is written
/// down. What waited behind them is sent.
///
/// # Errors
/// The database's.
pub fn discard_outgoing(
    tx: &mut DbConnection,
    consumer: &str,
    ids: &[i64],
    declared: &[String],
    lease: TimeDelta,
    person: Operator<'_>,
) -> QueryResult<usize> {
    let now = tx.database().now()?;
    let chosen = || o::table.filter(o::consumer.eq(consumer)).filter(o::id.eq_any(ids));
    let is_free = o::next_try.le(now).or(o::next_try.gt(now + lease));
    let (mut silent, mut long_silent) = (unknown_targets(tx, consumer, declared)?, Vec::new());
    for (target, since) in paused_targets(tx, consumer)? {
        // What was on its way then has arrived.
        let is_long = since < now - lease;
        if is_long { &mut long_silent } else { &mut silent }.push(target);
    }
    let is_meant = o::next_try
        .is_null()
        .or(o::target.eq_any(long_silent))
        .or(o::target.eq_any(silent).and(is_free));
    // Whoever wants to send one at the same moment waits here, and then finds it gone.
    diesel::update(chosen().filter(is_meant))
        .set(o::next_try.eq(None::<NaiveDateTime>))
        .execute(tx)?;
    let messages: Vec<(OutboxMessage, String)> = chosen()
        .filter(o::next_try.is_null())
        .select((OutboxMessage::as_select(), o::payload))
        .load(tx)?;
    let ids: Vec<i64> = messages.iter().map(|(message, _)| message.id).collect();
    diesel::delete(o::table.filter(o::id.eq_any(&ids))).execute(tx)?;
    let stopped = messages.iter().filter_map(|(message, _)| {
        Some((message.target.as_str(), message.ordering_key.as_deref()?))
    });
    release_followers(tx, consumer, stopped, lease)?;
    decide_unsent(tx, consumer, &messages, person)?;
    Ok(ids.len())
}

/// Targets that messages of `consumer` wait for and that are not among `known`, a few of them.
///
/// # Errors
/// The database's.
pub fn unknown_targets(
    tx: &mut DbConnection,
    consumer: &str,
    known: &[String],
) -> QueryResult<Vec<String>> {
    unknown(known, |last| {
        let next = o::table.filter(o::consumer.eq(consumer)).filter(o::target.gt(last));
        next.order(o::target).select(o::target).first(tx).optional()
    })
}

/// The first few names that are not among `known`. `next` finds the one after another: from one to the next by an index, for there
/// can be millions of rows of each.
pub(super) fn unknown(
    known: &[String],
    mut next: impl FnMut(&str) -> QueryResult<Option<String>>,
) -> QueryResult<Vec<String>> {
    let (mut found, mut last) = (Vec::new(), String::new());
    while let Some(name) = next(&last)?.filter(|_| found.len() < 5) {
        if !known.contains(&name) {
            found.push(name.clone());
        }
        last = name;
    }
    Ok(found)
}
