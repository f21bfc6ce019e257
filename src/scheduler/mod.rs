//! The Router's mind: it owns everything that waits in memory and decides what becomes of it.
//!
//! It has no I/O, no clock, no lock and no channel. Whoever drives it calls [`Mind::handle`] with
//! what happened, then [`Mind::next`] until there is nothing to do, and that every [`TICK`] at least.
//!
//! A message is in one of four places: at its queue, here, applied, or parked in a table. Here it
//! waits for its event type's next batch, and leaves by a verdict. (*Parked* here is what everybody else calls *held*: the
//! mind knows no tables.) The table is a source of messages
//! like a queue, and the only way in which something is tried again later.

mod answers;
mod database;
mod face;
mod memory;
mod parking;
mod passage;
mod queue;
#[cfg(test)]
mod simulation;
mod status;
#[cfg(test)]
mod tests;
mod work;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::{Duration, Instant};

use crate::outcome::Verdict;
use database::Database;
pub use database::LOOK_TIME_LIMIT;
pub use face::*;
use memory::Memory;
use parking::Parking;
use queue::Queue;
pub use status::{Status, TypeStatus, Unready};
use work::{Group, Pace, Work};

/// So often it is looked for what time brings. All pauses are kept to this precision.
pub const TICK: Duration = Duration::from_millis(50);
/// Who comes so late was asleep: the process or its machine stood still.
const LONGEST_BEAT: Duration = Duration::from_secs(2);
/// A transaction of several events ends after this part of the longest visibility time-out of a queue.
const BATCH_TIME_LIMIT_PART: u32 = 10;
/// A transaction of one event ends after this part, for a slow statement must work, too.
const LONE_TIME_LIMIT_PART: u32 = 2;
/// A longer visibility time-out counts as this here: a killed process keeps its connections' locks, and the rows that
/// it had taken, no longer than twice this time.
const MAX_VISIBILITY: Duration = Duration::from_secs(120);

/// See the [module](self).
pub struct Mind<B> {
    /// The time of the last call.
    now: Instant,
    settings: Settings,
    queues: Vec<Queue>,
    types: Vec<Work<B>>,
    database: Database,
    memory: Memory,
    parking: Parking<B>,
    /// What is to be deleted, by queue.
    settled: BTreeMap<usize, Vec<Message<B>>>,
    /// The event ids that await a verdict, each with further copies that are set aside until then.
    /// So copies of an event never are in two transactions before it is applied.
    awaited: HashMap<u64, VecDeque<Message<B>>>,
    batches: BTreeMap<u64, Batch<B>>,
    last_batch: u64,
    drain_until: Option<Instant>,
    next_beat: Instant,
    /// When an event had a verdict last that is its own, or there was nothing to do.
    decided_at: Instant,
}

/// A transaction under way.
struct Batch<B> {
    event_type: usize,
    began_at: Instant,
    /// Whether others of its type waited for it: see [`Work::begin_turns`].
    had_turn: bool,
    /// Whether the database could not be used when its messages were tried before.
    was_down: bool,
    /// What is in it, until it is frozen: has not ended for a whole visibility time-out. Then others go on with it, and what
    /// the transaction says in the end is of no interest.
    messages: Option<Vec<Message<B>>>,
}

impl<B: Clone> Mind<B> {
    /// Nothing waits yet.
    pub fn new(settings: Settings, now: Instant) -> Self {
        Self {
            now,
            queues: (0..settings.queues).map(|_| Queue::new(now)).collect(),
            types: (0..settings.event_types)
                .map(|number| {
                    let is_lone = settings.lone_types.contains(&number);
                    Work::new(now, settings.connections, is_lone)
                })
                .collect(),
            database: Database::new(settings.connections, now),
            memory: Memory::new(settings.max_messages, settings.max_bytes),
            parking: Parking::new(settings.max_parked_bytes, now),
            settled: BTreeMap::new(),
            awaited: HashMap::new(),
            batches: BTreeMap::new(),
            last_batch: 0,
            drain_until: None,
            next_beat: now,
            decided_at: now,
            settings,
        }
    }

    /// Takes in what happened.
    pub fn handle(&mut self, now: Instant, input: Input<B>) {
        self.now = now;
        match input {
            Input::Polled { queue, messages, visibility } => {
                let known = &mut self.queues[queue].visibility;
                *known = visibility.or(*known);
                self.polled(queue, messages);
            }
            Input::Left { messages } => self.came(0, messages),
            Input::PollFailed { queue, wait } => self.poll_failed(queue, wait),
            Input::Tried { batch, messages } => self.tried(batch, messages),
            Input::Deleted { queue, count } => self.queues[queue].deleted(count),
            Input::NotDeleted { queue, given_up } => self.queues[queue].keeps(given_up, now),
            Input::Parked { messages, result } => self.parked(messages, result),
            Input::Looked { table } => self.looked(table),
            Input::Taken { event_type, count, messages } => {
                self.taken(event_type, count, messages);
            }
            Input::Drain { until } => {
                self.drain_until = Some(until);
                self.parking.lift_limit();
            }
        }
    }

    /// Completes `count` entries of a [`Do::Delete`] that need no request: only the last element
    /// of a split message deletes it.
    pub fn skip_deletes(&mut self, queue: usize, count: usize) {
        self.queues[queue].undeleted -= count;
    }

    /// What waits for longer is brought again by some queue.
    fn shortest_visibility(&self) -> Duration {
        let known = self.queues.iter().filter_map(|queue| queue.visibility);
        known.min().unwrap_or(self.settings.visibility).min(MAX_VISIBILITY)
    }

    /// Transactions are measured by this one, or a queue with a short time-out would end those of others.
    fn longest_visibility(&self) -> Duration {
        let known = self.queues.iter().filter_map(|queue| queue.visibility);
        known.max().unwrap_or(self.settings.visibility).min(MAX_VISIBILITY)
    }

    /// What is under way had no time either.
    fn was_asleep(&mut self, time: Duration) {
        self.batches.values_mut().for_each(|batch| batch.began_at += time);
        self.types.iter_mut().for_each(|work| work.taken_at += time);
        self.database.was_asleep(time);
        self.parking.began_at = self.parking.began_at.map(|at| at + time);
    }

    /// What is to be done now. To be called until it gives none.
    pub fn next(&mut self, now: Instant) -> Option<Do<B>> {
        self.now = now;
        let late = self.now.saturating_duration_since(self.next_beat);
        if late > LONGEST_BEAT {
            self.was_asleep(late);
        }
        if self.now >= self.next_beat {
            self.next_beat = self.now + TICK;
            self.see_what_time_brings();
        }
        self.delete()
            .or_else(|| self.look())
            .or_else(|| self.park_set())
            .or_else(|| self.take())
            .or_else(|| self.apply())
            .or_else(|| self.poll())
    }

    /// When [`Mind::next`] is to be called again if nothing happens before.
    pub fn wake_at(&self) -> Instant {
        self.next_beat
    }

    /// Whether the database cannot be used.
    pub fn is_down(&self) -> bool {
        self.database.is_down()
    }

    /// Whether only new connections help: half of them are in transactions that do not end, or what the table was asked is
    /// not answered. At the end there is no time for new ones.
    pub fn is_stuck(&self, now: Instant) -> bool {
        if self.drain_until.is_some() {
            return false;
        }
        let frozen: usize = self.types.iter().map(|work| work.frozen).sum();
        let is_silent = |since: Instant| now >= since + self.settings.silent_after;
        frozen * 2 >= self.settings.connections
            || self.database.hangs(now)
            || self.parking.began_at.is_some_and(is_silent)
            || self.types.iter().any(|work| work.taking > 0 && is_silent(work.taken_at))
    }

    /// Whether nothing is in memory or on its way to it: a drain is over.
    pub fn is_empty(&self) -> bool {
        self.memory.is_empty() && self.queues.iter().all(|queue| queue.undeleted == 0)
    }

    fn delete(&mut self) -> Option<Do<B>> {
        let (queue, messages) = self.settled.pop_first()?;
        self.memory.leave(messages.len(), messages.iter().map(|message| message.bytes).sum());
        self.queues[queue].undeleted += messages.len();
        Some(Do::Delete { queue, messages })
    }

    fn look(&mut self) -> Option<Do<B>> {
        self.database.begin_look(self.now).then_some(Do::Look)
    }

    fn park_set(&mut self) -> Option<Do<B>> {
        if !self.database.has_free_connection() {
            return None;
        }
        let messages = self.parking.next_set(self.now)?;
        self.database.begin();
        Some(Do::Park { messages })
    }

    fn take(&mut self) -> Option<Do<B>> {
        if !self.database.has_free_connection() || self.drain_until.is_some() {
            return None;
        }
        let connections = self.settings.connections;
        let types = self.types.iter_mut().enumerate();
        let (event_type, work) = types
            .filter(|(_, work)| work.wants_rows(connections, self.now))
            .min_by_key(|(_, work)| work.taken_at)?;
        let count = work.rows_ahead(connections).min(self.memory.take_size());
        let has_room = |count: &usize| self.memory.has_room_for_rows(*count);
        let count = Some(count).filter(has_room).or_else(|| Some(1).filter(has_room))?;
        work.taking += count;
        work.taken_at = self.now;
        self.memory.ask(count);
        self.database.begin();
        Some(Do::Take { event_type, count, lease: 2 * self.longest_visibility() })
    }

    /// The type whose last turn is longest ago goes first.
    fn apply(&mut self) -> Option<Do<B>> {
        if !self.database.has_free_connection() {
            return None;
        }
        let fewest = self.fewest_events();
        let is_ready =
            |work: &Work<B>| work.is_ready(self.now) && work.has_gathered(fewest, self.now);
        let event_type = (0..self.types.len())
            .filter(|event_type| is_ready(&self.types[*event_type]))
            .filter(|event_type| self.may_have_connection(*event_type))
            .min_by_key(|event_type| self.types[*event_type].began_at)?;
        Some(self.begin_batch(event_type))
    }

    /// How many events of a type have to gather before its next turn. In a backlog of more types than there are
    /// connections, each would get one with the few events that came since its last turn, and transactions would cost
    /// more than events.
    fn fewest_events(&self) -> usize {
        let types = self.types.iter().filter(|work| work.has_work()).count();
        let has_crowd = types > self.settings.connections;
        match has_crowd && self.queues.iter().any(Queue::has_backlog) {
            true => self.settings.max_messages / types / 2,
            false => 0,
        }
    }

    /// Types whose transactions are not short get half of the connections. They get all while nobody
    /// else is at work, unless they are slow.
    ///
    /// Whatever runs may hang. So the last free connection is for a type that has none, and a type has one
    /// until its first transaction has ended.
    fn may_have_connection(&self, event_type: usize) -> bool {
        let Work { running, frozen, is_known, .. } = self.types[event_type];
        if !is_known {
            // Those that were never seen to end may all be slow.
            let unknown = self.types.iter().filter(|work| !work.is_known);
            let running_unknown: usize = unknown.map(|work| work.running).sum();
            return running == frozen
                && (running_unknown < self.settings.connections.div_ceil(2)
                    || self.types.len() == 1);
        }
        let is_one_of_several = self.types.len() > 1 && running > 0;
        if is_one_of_several && self.database.has_last_connection() {
            return false;
        }
        let pace = self.types[event_type].pace(self.now);
        let others_work = || self.types.iter().any(|work| work.works_shortly(self.now));
        if pace == Pace::Short || (pace == Pace::Long && !others_work()) {
            return true;
        }
        let not_short = self.types.iter().filter(|work| work.pace(self.now) != Pace::Short);
        let running: usize = not_short.map(|work| work.running).sum();
        running < self.settings.connections.div_ceil(2)
    }

    fn begin_batch(&mut self, event_type: usize) -> Do<B> {
        let work = &mut self.types[event_type];
        let had_turn = work.is_taking_turns();
        let Group { messages, was_down, .. } = work.begin(self.now, self.database.distance());
        self.database.begin();
        self.last_batch += 1;
        let (began_at, kept) = (self.now, Some(messages.clone()));
        let batch = Batch { event_type, began_at, had_turn, was_down, messages: kept };
        self.batches.insert(self.last_batch, batch);
        let part = if messages.len() == 1 { LONE_TIME_LIMIT_PART } else { BATCH_TIME_LIMIT_PART };
        let time_limit = self.longest_visibility() / part;
        Do::Apply { batch: self.last_batch, event_type, messages, time_limit }
    }

    fn poll(&mut self) -> Option<Do<B>> {
        let may_poll = self.drain_until.is_none() && self.database.is_usable();
        if !may_poll || self.parking.is_behind() || !self.memory.has_room_for_poll() {
            return None;
        }
        let queue = (0..self.queues.len())
            .filter(|queue| {
                self.queues[*queue].wants_poll(self.now) && !self.parking.blocks(*queue)
            })
            .min_by_key(|queue| self.queues[*queue].polled_at)?;
        self.queues[queue].begin(self.now);
        let count = self.memory.poll_size();
        self.memory.ask(count);
        Some(Do::Poll { queue, count })
    }
}
