//! The table as a source of messages: into it and out of it, in sets.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::time::Instant;

use chrono::{NaiveDateTime, TimeDelta};
use diesel::dsl::case_when;
use diesel::prelude::*;
use diesel::result::QueryResult;

use super::super::databases::DbConnection;
use super::super::outbox::unknown;
use super::super::schema::{hapax_paused as paused, held_cause as c, held_message as h};
use super::cause::{Cause, Change, HeldCause, LONGEST_ASKING, bounded, count, held_causes};
use super::text::{Decoded, storable, storable_option};
use super::{HeldMessage, HoldReason, NewHeldMessage, shortened};
use crate::outcome::SUSPECT_DELIVERIES;

/// Writes a set of messages down. Copies of what is held already are counted there, and change nothing else. Belongs in a
/// transaction.
///
/// # Errors
/// The database's; a unique violation if another instance holds a copy at the same moment.
pub fn park(
    tx: &mut DbConnection,
    consumer: &str,
    messages: Vec<NewHeldMessage>,
) -> QueryResult<()> {
    let mut by_key: BTreeMap<(String, Vec<u8>), NewHeldMessage> = BTreeMap::new();
    let mut seen = HashSet::new();
    for message in messages {
        let key = (message.queue.clone(), message.hold_key.clone());
        // The same message can be delivered twice.
        if !seen.insert((key.clone(), message.message_id.clone(), message.element)) {
            continue;
        }
        by_key.entry(key).and_modify(|first| first.copies += 1).or_insert(message);
    }
    let unclear = HoldReason::Unclear.as_str();
    let known = take_out_known(tx, consumer, &mut by_key)?;
    let mut alike: BTreeMap<(i64, NaiveDateTime), Vec<i64>> = BTreeMap::new();
    for (id, copy) in &known {
        alike.entry((copy.copies, copy.last_held_at)).or_default().push(*id);
    }
    if alike.len() > 1 {
        // All are locked at once, or two instances that hold the same could wait for each other.
        let rows = h::table.filter(h::id.eq_any(alike.values().flatten()));
        diesel::update(rows).set(h::tries.eq(h::tries)).execute(tx)?;
    }
    for ((copies, held_at), ids) in alike {
        // Of what is unclear, it says how far a person's word reaches.
        let last = case_when(h::reason.eq(unclear), h::last_held_at).otherwise(held_at);
        diesel::update(h::table.filter(h::id.eq_any(ids)))
            .set((h::copies.eq(h::copies + copies), h::last_held_at.eq(last)))
            .execute(tx)?;
    }
    let mut in_doubt = Vec::new();
    for (id, copy) in known.into_iter().filter(|(_, copy)| copy.reason == unclear) {
        in_doubt.push((h::table.find(id).select(HeldMessage::as_select()).first(tx)?, copy));
    }
    let mut changes = BTreeMap::new();
    let mut rows: Vec<NewHeldMessage> = by_key.into_values().collect();
    rows.iter_mut().for_each(|row| row.detail = shortened(&row.detail));
    let cause = |row: &NewHeldMessage| {
        Cause::new(consumer, row.event_type.as_deref(), row.reason, &row.detail)
    };
    let causes = bounded(tx, consumer, rows.iter().map(cause).collect())?;
    for (row, cause) in rows.iter_mut().zip(causes) {
        row.cause = cause.id;
        add(&mut changes, cause.id, Some((cause, row.first_held_at)), 1, row.body.len() as i64);
    }
    if !rows.is_empty() {
        let texts = rows.iter_mut().flat_map(|row| {
            let event = row.event_id.iter_mut().chain(&mut row.event_type);
            event.chain([&mut row.message_id, &mut row.detail])
        });
        tx.database().make_storable(texts.collect())?;
        tx.database().insert_held(&rows)?;
    }
    count(tx, consumer, &changes)?;
    let renewals = in_doubt.iter().map(|(row, copy)| Renewal {
        detail: &copy.detail,
        // What waits for a person goes on to do so.
        next_try: row.next_try.and(copy.next_try),
        in_doubt_since: Some(copy.last_held_at),
        ..Renewal::of(row, HoldReason::Unclear)
    });
    renew(tx, consumer, &renewals.collect::<Vec<_>>())
}

/// What is held already leaves the set; returns the rows' ids, and what came, with the number of copies that were not known.
fn take_out_known(
    tx: &mut DbConnection,
    consumer: &str,
    set: &mut BTreeMap<(String, Vec<u8>), NewHeldMessage>,
) -> QueryResult<Vec<(i64, NewHeldMessage)>> {
    let (queues, keys): (BTreeSet<&String>, Vec<&Vec<u8>>) =
        set.keys().map(|(queue, key)| (queue, key)).unzip();
    let found: Vec<(i64, String, Vec<u8>, Decoded)> = h::table
        .filter(h::consumer.eq(consumer))
        // Without them it is no search by the index, but through all that is held.
        .filter(h::queue.eq_any(queues))
        .filter(h::hold_key.eq_any(keys))
        .order(h::id)
        .select((h::id, h::queue, h::hold_key, h::message_id))
        .load(tx)?;
    let known = found.into_iter().filter_map(|(id, queue, key, Decoded(message_id))| {
        let message = set.remove(&(queue, key))?;
        let same = i64::from(message.message_id == message_id);
        Some((id, NewHeldMessage { copies: message.copies - same, ..message }))
    });
    Ok(known.collect())
}

fn add(
    changes: &mut BTreeMap<i64, (Change, Option<Cause>)>,
    id: i64,
    came: Option<(Cause, NaiveDateTime)>,
    messages: i64,
    bytes: i64,
) {
    let (change, known) = changes.entry(id).or_default();
    let (cause, since) = came.unzip();
    change.since = change.since.into_iter().chain(since).min();
    change.messages += messages;
    change.bytes += bytes;
    if known.is_none() {
        *known = cause;
    }
}

/// Held messages that nobody else can change before the transaction ends.
#[derive(Default)]
pub struct Locked {
    /// By id: the cause that each is counted under, and the reason why it is held.
    rows: HashMap<i64, (i64, String)>,
}

impl Locked {
    /// The reason why a message is held now, if it still is.
    pub fn reason(&self, message: &HeldMessage) -> Option<&str> {
        self.rows.get(&message.id).map(|(_, reason)| reason.as_str())
    }
}

/// Locks those messages that are still held. In a database that came back as an older copy of itself, another message can have the
/// same id.
///
/// # Errors
/// The database's.
pub fn lock(tx: &mut DbConnection, messages: &[&HeldMessage]) -> QueryResult<Locked> {
    if messages.is_empty() {
        return Ok(Locked::default());
    }
    let ids: Vec<i64> = messages.iter().map(|message| message.id).collect();
    let rows = || h::table.filter(h::id.eq_any(&ids));
    diesel::update(rows()).set(h::tries.eq(h::tries)).execute(tx)?;
    let found: Vec<(i64, i64, String, Decoded, Option<i32>)> =
        rows().select((h::id, h::cause, h::reason, h::message_id, h::element)).load(tx)?;
    let expected: HashSet<_> =
        messages.iter().map(|held| (held.id, held.message_id.as_str(), held.element)).collect();
    let same = found.into_iter().filter(|(id, .., message_id, element)| {
        expected.contains(&(*id, message_id.0.as_str(), *element))
    });
    Ok(Locked { rows: same.map(|(id, cause, reason, ..)| (id, (cause, reason))).collect() })
}

/// A held message and others of the same event, `limit` at most.
///
/// # Errors
/// The database's.
pub fn with_copies(
    tx: &mut DbConnection,
    consumer: &str,
    message: &HeldMessage,
    limit: i64,
) -> QueryResult<Vec<HeldMessage>> {
    let event_id = storable_option(tx, message.event_id.as_deref())?;
    let event_type = storable_option(tx, message.event_type.as_deref())?;
    let same_event = h::event_id.eq(event_id).and(h::event_type.eq(event_type));
    h::table
        .filter(h::consumer.eq(consumer))
        .filter(h::id.eq(message.id).or(same_event.assume_not_null()))
        .order((h::id.ne(message.id), h::id))
        .limit(limit)
        .select(HeldMessage::as_select())
        .load(tx)
}

/// Lets running services compare other held messages of an event with its claim, now that a person's word has made one: copies
/// go, and what differs is held as a conflict. `only_in_hand`: no others but such as he had taken in hand to correct them.
///
/// # Errors
/// The database's.
pub fn compare_again(
    tx: &mut DbConnection,
    consumer: &str,
    event_id: &str,
    event_type: &str,
    only_in_hand: bool,
) -> QueryResult<()> {
    let now = tx.database().now()?;
    // Conflicts were compared already.
    let is_meant = |reason: &HoldReason| match only_in_hand {
        true => *reason == HoldReason::InHand,
        false => *reason != HoldReason::Conflict,
    };
    let meant = HoldReason::ALL.into_iter().filter(is_meant).map(HoldReason::as_str);
    let others = h::table
        .filter(h::consumer.eq(consumer))
        .filter(h::event_id.eq(storable(tx, event_id)?))
        .filter(h::event_type.eq(storable(tx, event_type)?))
        .filter(h::reason.eq_any(meant));
    // What is unclear would stay so.
    let reason = h::reason.eq(HoldReason::Failing.as_str());
    let at_once = (h::tries.eq(0), h::next_try.eq(now), h::failing_since.eq(None::<NaiveDateTime>));
    diesel::update(others).set((reason, at_once)).execute(tx).map(drop)
}

/// Counts messages that were held before causes were counted.
///
/// # Errors
/// The database's.
pub fn count_uncounted(
    tx: &mut DbConnection,
    consumer: &str,
    messages: &[HeldMessage],
) -> QueryResult<()> {
    let mut changes = BTreeMap::new();
    let cause = |message: &HeldMessage| {
        Cause::new(consumer, message.event_type.as_deref(), &message.reason, &message.detail)
    };
    let causes = bounded(tx, consumer, messages.iter().map(cause).collect())?;
    for (message, cause) in messages.iter().zip(causes) {
        let row_cause = cause.id;
        diesel::update(h::table.find(message.id)).set(h::cause.eq(row_cause)).execute(tx)?;
        let came = Some((cause, message.first_held_at));
        add(&mut changes, row_cause, came, 1, message.body.len() as i64);
    }
    count(tx, consumer, &changes)
}

/// What becomes of a held message that was tried, or was to be.
#[derive(Debug, Clone)]
pub struct Renewal<'a> {
    /// As it was taken.
    pub message: &'a HeldMessage,
    /// The event's id and type, as they are read now, where there is one.
    pub event: Option<(&'a str, &'a str)>,
    /// Why it is held now.
    pub reason: HoldReason,
    /// The reason in a sentence.
    pub detail: &'a str,
    /// Tries of which nobody saw the end.
    pub tries: i32,
    /// When it is tried again, UTC; without one it waits for a person.
    pub next_try: Option<NaiveDateTime>,
    /// When it first failed alone, UTC.
    pub failing_since: Option<NaiveDateTime>,
    /// Now, UTC, if this try left it unclear whether it took effect. A person's word for it is about claims that are older.
    pub in_doubt_since: Option<NaiveDateTime>,
}

impl<'a> Renewal<'a> {
    /// The row as it is, but for this reason, and for a person.
    pub fn of(message: &'a HeldMessage, reason: HoldReason) -> Self {
        Self {
            message,
            event: message.event_id.as_deref().zip(message.event_type.as_deref()),
            reason,
            detail: &message.detail,
            tries: message.tries,
            next_try: None,
            failing_since: message.failing_since,
            in_doubt_since: None,
        }
    }
}

/// Writes down what became of held messages; of those with which somebody else did something meanwhile, only a doubt. Belongs
/// in a transaction.
///
/// # Errors
/// The database's.
pub fn renew(tx: &mut DbConnection, consumer: &str, renewals: &[Renewal<'_>]) -> QueryResult<()> {
    if renewals.is_empty() {
        return Ok(());
    }
    let messages: Vec<&HeldMessage> = renewals.iter().map(|renewal| renewal.message).collect();
    let locked = lock(tx, &messages)?;
    let mut changes = BTreeMap::new();
    let cause = |renewal: &Renewal<'_>| {
        let event_type = renewal.event.map(|(_, event_type)| event_type);
        Cause::new(consumer, event_type, renewal.reason.as_str(), &shortened(renewal.detail))
    };
    let causes = bounded(tx, consumer, renewals.iter().map(cause).collect())?;
    let texts_of = |renewal: &Renewal<'_>| {
        let (id, event_type) = renewal.event.unzip();
        (id.map(str::to_owned), event_type.map(str::to_owned), shortened(renewal.detail))
    };
    let mut texts: Vec<_> = renewals.iter().map(texts_of).collect();
    let all = texts
        .iter_mut()
        .flat_map(|(id, event_type, detail)| id.iter_mut().chain(event_type).chain([detail]));
    tx.database().make_storable(all.collect())?;
    for ((renewal, cause), (event_id, event_type, detail)) in renewals.iter().zip(causes).zip(texts)
    {
        let (message, reason) = (renewal.message, renewal.reason.as_str());
        let Some((before, held_for)) = locked.rows.get(&message.id) else { continue };
        // What is written already may have been written by a try whose answer was lost.
        let has_changed = *held_for != message.reason && *held_for != reason;
        if has_changed && renewal.in_doubt_since.is_none() {
            continue;
        }
        diesel::update(h::table.find(message.id))
            .set((
                h::event_id.eq(event_id),
                h::event_type.eq(event_type),
                h::reason.eq(reason),
                h::detail.eq(&detail),
                h::cause.eq(cause.id),
                h::tries.eq(renewal.tries),
                h::next_try.eq(renewal.next_try.filter(|_| !has_changed)),
                h::failing_since.eq(renewal.failing_since),
                renewal.in_doubt_since.map(|now| h::last_held_at.eq(now)),
            ))
            .execute(tx)?;
        if cause.id != *before {
            let bytes = message.body.len() as i64;
            add(&mut changes, *before, None, -1, -bytes);
            add(&mut changes, cause.id, Some((cause, message.first_held_at)), 1, bytes);
        }
    }
    count(tx, consumer, &changes)
}

/// Forgets messages whose events are settled in this transaction, but for those that somebody else has settled.
///
/// # Errors
/// The database's.
pub fn release(
    tx: &mut DbConnection,
    consumer: &str,
    messages: &[&HeldMessage],
    locked: &Locked,
) -> QueryResult<()> {
    let (mut ids, mut changes) = (Vec::with_capacity(messages.len()), BTreeMap::new());
    for message in messages {
        let Some((cause, _)) = locked.rows.get(&message.id) else { continue };
        ids.push(message.id);
        add(&mut changes, *cause, None, -1, -(message.body.len() as i64));
    }
    if !ids.is_empty() {
        diesel::delete(h::table.filter(h::id.eq_any(ids))).execute(tx)?;
    }
    count(tx, consumer, &changes)
}

/// What the table has for a running service.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Due {
    /// Event types of which a message is due.
    pub event_types: Vec<String>,
    /// What is held.
    pub causes: Vec<HeldCause>,
    /// What a person has paused: `queue/NAME` or `type/NAME`.
    pub paused: Vec<String>,
}

/// Queues that messages are held from and that are not among `known`, a few of them.
///
/// # Errors
/// The database's.
pub fn unknown_queues(
    tx: &mut DbConnection,
    consumer: &str,
    known: &[String],
) -> QueryResult<Vec<String>> {
    unknown(known, |last| {
        let next = h::table.filter(h::consumer.eq(consumer)).filter(h::queue.gt(last));
        next.order(h::queue).select(h::queue).first(tx).optional()
    })
}

fn types_of(causes: &[HeldCause]) -> BTreeSet<&String> {
    causes.iter().filter_map(|cause| cause.event_type.as_ref()).collect()
}

/// Makes messages due that would be tried only after more than `longest_pause`; returns how many there were.
///
/// # Errors
/// The database's.
pub fn bring_back_held(
    tx: &mut DbConnection,
    consumer: &str,
    longest_pause: TimeDelta,
) -> QueryResult<usize> {
    let now = tx.database().now()?;
    let causes = held_causes(tx, consumer)?;
    let bring_back = |event_type: &String| {
        let of_type = h::table
            .filter(h::consumer.eq(consumer))
            .filter(h::event_type.eq(storable(tx, event_type)?));
        let late = of_type.filter(h::next_try.gt(now + longest_pause));
        // That clock may have said since when they fail, too.
        let since_now = (h::next_try.eq(now), h::failing_since.eq(None::<NaiveDateTime>));
        diesel::update(late).set(since_now).execute(tx)
    };
    types_of(&causes).into_iter().map(bring_back).sum()
}

/// Lets messages of an event type count as if they had never failed: while it was paused, none was tried.
///
/// # Errors
/// The database's.
pub fn forget_failures(
    tx: &mut DbConnection,
    consumer: &str,
    event_type: &str,
) -> QueryResult<usize> {
    let causes: Vec<i64> = c::table
        .filter(c::consumer.eq(consumer))
        .filter(c::event_type.eq(storable(tx, event_type)?))
        .filter(c::reason.eq(HoldReason::Failing.as_str()))
        .select(c::id)
        .load(tx)?;
    let failing = h::table.filter(h::consumer.eq(consumer)).filter(h::cause.eq_any(causes));
    diesel::update(failing).set(h::failing_since.eq(None::<NaiveDateTime>)).execute(tx)
}

/// Looks what is due of these queues and event types. Costs the same however much is held.
///
/// # Errors
/// The database's.
pub fn look(
    tx: &mut DbConnection,
    consumer: &str,
    queues: &[&str],
    event_types: &[String],
) -> QueryResult<Due> {
    let now = tx.database().now()?;
    let causes = held_causes(tx, consumer)?;
    let mut due_types = Vec::new();
    let (held, begin) = (types_of(&causes), Instant::now());
    // One by one: for all at once, MariaDB would read everything that is held.
    for event_type in event_types.iter().filter(|event_type| held.contains(event_type)) {
        // Whoever takes them finds out.
        if begin.elapsed() > LONGEST_ASKING {
            due_types.push(event_type.clone());
            continue;
        }
        let due = h::table
            .filter(h::consumer.eq(consumer))
            .filter(h::event_type.eq(storable(tx, event_type)?))
            .filter(h::queue.eq_any(queues))
            .filter(h::next_try.le(now));
        let first: Option<i64> = due.order(h::next_try).select(h::id).first(tx).optional()?;
        due_types.extend(first.map(|_| event_type.clone()));
    }
    let paused: Vec<Decoded> =
        paused::table.filter(paused::consumer.eq(consumer)).select(paused::subject).load(tx)?;
    Ok(Due {
        event_types: due_types,
        causes,
        paused: paused.into_iter().map(String::from).collect(),
    })
}

/// Suspects that are taken at a time. They are tried one by one, and if one of them ends the process, all count as tried.
const MAX_SUSPECTS: i64 = 16;

/// Takes due messages of an event type and these queues, longest due first. Their next try is put off by `lease` and up
/// to a minute more, each by another time: if one of them ends the process, its neighbours are not taken
/// with it again. Suspects are taken apart and few at a time, or others would be suspected more of what one does.
///
/// # Errors
/// The database's.
pub fn take(
    tx: &mut DbConnection,
    consumer: &str,
    event_type: &str,
    queues: &[&str],
    limit: i64,
    lease: TimeDelta,
) -> QueryResult<Vec<HeldMessage>> {
    let is_suspect = |tries: i32| tries.unsigned_abs() >= SUSPECT_DELIVERIES;
    let event_type = &storable(tx, event_type)?;
    // One first: what is locked here, other processes do not find.
    let first = tx.database().lock_due(consumer, event_type, queues, 1)?;
    let of_suspects = first.iter().any(|(_, tries)| is_suspect(*tries));
    let limit = if of_suspects { limit.min(MAX_SUSPECTS) } else { limit };
    let mut due = tx.database().lock_due(consumer, event_type, queues, limit)?;
    due.retain(|(_, tries)| is_suspect(*tries) == of_suspects);
    let ids: Vec<i64> = due.into_iter().map(|(id, _)| id).collect();
    if ids.is_empty() {
        return Ok(Vec::new());
    }
    tx.database().lease_held(&ids, lease.num_seconds())?;
    h::table.filter(h::id.eq_any(ids)).order(h::id).select(HeldMessage::as_select()).load(tx)
}

/// Lets running services try messages of a cause at once, as if they had never failed: up to `limit` that need no further word
/// of a person, by their ids after `after`, up to `last`.
/// Returns the last that was looked at; `None` when there is no more.
///
/// # Errors
/// The database's.
pub fn schedule_some(
    tx: &mut DbConnection,
    consumer: &str,
    cause: i64,
    (after, last): (i64, i64),
    limit: i64,
) -> QueryResult<Option<i64>> {
    let now = tx.database().now()?;
    let need_word = HoldReason::ALL.into_iter().filter(|reason| reason.needs_word());
    let need_word = need_word.map(HoldReason::as_str);
    let ids: Vec<i64> = h::table
        .filter(h::consumer.eq(consumer))
        .filter(h::cause.eq(cause))
        .filter(h::id.gt(after))
        .filter(h::id.le(last))
        .filter(h::reason.ne_all(need_word))
        .order((h::cause, h::id))
        .limit(limit)
        .select(h::id)
        .load(tx)?;
    let still_there = h::table.filter(h::id.eq_any(&ids)).filter(h::cause.eq(cause));
    diesel::update(still_there.filter(h::event_type.is_not_null()))
        .set((h::tries.eq(0), h::next_try.eq(now), h::failing_since.eq(None::<NaiveDateTime>)))
        .execute(tx)?;
    Ok(ids.last().copied())
}
