//! What waits of one event type, and what was learnt of it.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::face::Message;

/// What a batch should take: long enough to share the cost of its transaction among many events,
/// short enough for the next event to wait for it.
const BATCH_TIME: Duration = Duration::from_millis(100);
/// Events in a batch at most. More of them save next to nothing.
const MAX_BATCH_EVENTS: usize = 256;
/// Bytes in a batch at most, or one event.
const MAX_BATCH_BYTES: usize = 4 << 20;
/// A batch that failed as a whole is divided into so many.
const DIVISOR: usize = 4;
/// A transaction that takes longer is long: more than a batch should take.
const LONG_TRANSACTION: Duration = Duration::from_millis(150);
/// A transaction that takes longer is slow. A wait for a lock, which ends after a second, is.
const SLOW_TRANSACTION: Duration = Duration::from_millis(900);
/// So many events in a row that failed alone close their type. Fewer would close types of which only
/// some events fail.
const FAILURES_TO_CLOSE: u32 = 20;
/// A failure that took long counts as so many, for it kept a connection from others.
const SLOW_FAILURE: u32 = 7;
/// First and longest pause between two events that are tried of a closed type. The first is as long
/// as the last failure took if that is longer.
const PROBE_PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(60));
/// What was parked when a type closed is in the table by then.
const REOPEN_AFTER: Duration = Duration::from_secs(5);
/// Beside a backlog from the queues, rows are taken this often.
const TAKE_INTERVAL: Duration = Duration::from_secs(1);
/// So many transactions in a row tell what an event takes: the first ones of a process are slow for other reasons.
const COSTS: usize = 8;
/// Transactions of a type that met each other's locks take turns, for so many of them; for twice as many
/// each time that they meet again.
const TURNS: (u32, u32) = (32, 4_096);
/// Where events gather for a type's next turn, they do for so long at most.
const GATHERING_TIME: Duration = Duration::from_millis(250);
/// A type is at work for so long after its last transaction began.
const WORK_MEMORY: Duration = Duration::from_secs(1);

/// Messages that are tried together, as they are.
pub struct Group<B> {
    pub messages: Vec<Message<B>>,
    /// When they are tried.
    due: Instant,
    /// Whether the database could not be used when they were tried.
    pub was_down: bool,
}

/// How long a type's transactions take.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Pace {
    /// As a batch should.
    Short,
    /// Longer, but others can wait for it.
    Long,
    /// So long that others cannot wait for it, or it is not known how long.
    Slow,
}

/// Takes out what `leaves`. Mostly nothing does, and then nothing is moved.
pub(super) fn take_out<T>(
    all: &mut VecDeque<T>,
    mut leaves: impl FnMut(&T) -> bool,
) -> VecDeque<T> {
    if !all.iter().any(&mut leaves) {
        return VecDeque::new();
    }
    let (out, kept) = all.drain(..).partition(leaves);
    *all = kept;
    out
}

/// The state of one event type.
pub struct Work<B> {
    /// In the order in which they came.
    pub waiting: VecDeque<Message<B>>,
    /// What failed, the smallest groups last: they are the first to tell which event is to blame.
    groups: Vec<Group<B>>,
    /// Transactions under way.
    pub running: usize,
    /// Those of them that do not end.
    pub frozen: usize,
    /// When the last of them began.
    pub began_at: Instant,
    /// When its work did, as far as can be told: later, if the database is far away.
    work_began_at: Instant,
    /// Events that take about [`BATCH_TIME`].
    batch_size: usize,
    /// Events in a batch at most.
    most_events: usize,
    /// Full and quick batches that run at the same time at most. More would only wait for each other, for the
    /// database's processors or for rows that they all change.
    most_full: usize,
    /// What an event took in the last transactions that were long enough to tell.
    costs: [Duration; COSTS],
    /// What the last transaction took, and the one before.
    last_took: Duration,
    previous_took: Duration,
    /// Whether a transaction ever ended.
    pub is_known: bool,
    /// Failures since the last success; see [`FAILURES_TO_CLOSE`].
    failures: u32,
    closed: Option<Closed>,
    /// Transactions that still take turns; see [`TURNS`].
    turns: u32,
    last_turns: u32,
    /// A person said so.
    pub paused: bool,
    /// Whether the table has due rows of this type.
    pub has_due_rows: bool,
    /// Rows that are being taken.
    pub taking: usize,
    /// When rows were taken last.
    pub taken_at: Instant,
}

struct Closed {
    next_probe: Instant,
    pause: Duration,
}

impl<B> Work<B> {
    /// `is_lone`: each event has a transaction of its own.
    pub fn new(now: Instant, connections: usize, is_lone: bool) -> Self {
        Self {
            waiting: VecDeque::new(),
            groups: Vec::new(),
            running: 0,
            frozen: 0,
            began_at: now,
            work_began_at: now,
            batch_size: 1,
            most_events: if is_lone { 1 } else { MAX_BATCH_EVENTS },
            most_full: (connections / 2).max(2),
            costs: [Duration::ZERO; COSTS],
            last_took: Duration::ZERO,
            is_known: false,
            previous_took: Duration::ZERO,
            failures: 0,
            closed: None,
            turns: 0,
            last_turns: 0,
            paused: false,
            has_due_rows: false,
            taking: 0,
            taken_at: now,
        }
    }

    /// Whether events are parked untried.
    pub fn is_closed(&self) -> bool {
        self.paused || self.closed.is_some()
    }

    /// Whether its last events failed, and nobody has paused it for that.
    pub fn is_failing(&self) -> bool {
        self.closed.is_some() && !self.paused
    }

    /// Whether an event may be tried although the type is closed.
    pub fn is_probe_due(&self, now: Instant) -> bool {
        let is_due = self.closed.as_ref().is_some_and(|closed| now >= closed.next_probe);
        is_due && !self.paused && self.running == self.frozen
    }

    /// Whether its last transaction was slow.
    pub fn was_slow(&self) -> bool {
        self.last_took > SLOW_TRANSACTION
    }

    /// Whether a transaction hangs, as far as can be told before it ends.
    fn is_overdue(&self, now: Instant) -> bool {
        self.running > 0 && now >= self.work_began_at + BATCH_TIME
    }

    /// How soon a connection that it gets is likely to be free again.
    pub fn pace(&self, now: Instant) -> Pace {
        // One long transaction may be chance.
        let usual = self.last_took.min(self.previous_took);
        if self.was_slow() {
            Pace::Slow
        } else if usual > LONG_TRANSACTION {
            Pace::Long
        } else if self.is_overdue(now) {
            Pace::Slow
        } else {
            Pace::Short
        }
    }

    /// Whether it uses the database, and gives its connections back soon.
    pub fn works_shortly(&self, now: Instant) -> bool {
        self.pace(now) == Pace::Short && now < self.began_at + WORK_MEMORY
    }

    /// Events that the next batch may have.
    pub fn batch_size(&self) -> usize {
        if self.is_closed() { 1 } else { self.batch_size }
    }

    /// Whether rows of the table are taken: when little waits, and now and then beside a backlog or
    /// while events fail.
    pub fn wants_rows(&self, connections: usize, now: Instant) -> bool {
        let ahead = self.waiting.len();
        // What is tried apart takes long, and each row that waits for it would count as tried if the process ended.
        let is_apart = self.groups.iter().any(|group| group.due <= now);
        let is_little = self.failures == 0 && !is_apart && ahead < 2 * self.rows_ahead(connections);
        let is_full = self.groups.len() >= self.rows_ahead(connections);
        let wants = match self.is_closed() {
            true => self.is_probe_due(now) && !self.has_work(),
            false => is_little || now >= self.taken_at + TAKE_INTERVAL && !is_full,
        };
        self.has_due_rows && self.taking == 0 && wants
    }

    /// How many rows to take: what all connections are busy with for a moment.
    pub fn rows_ahead(&self, connections: usize) -> usize {
        if self.is_closed() { 1 } else { (self.batch_size * connections).min(2 * MAX_BATCH_EVENTS) }
    }

    pub fn has_work(&self) -> bool {
        !self.waiting.is_empty() || !self.groups.is_empty()
    }

    /// All that waits.
    pub fn messages(&self) -> impl Iterator<Item = &Message<B>> {
        self.waiting.iter().chain(self.groups.iter().flat_map(|group| &group.messages))
    }

    /// Whether a batch may begin: a full one at any time, any other if none is under way but such as
    /// hang, so that events gather while the database is at work.
    pub fn is_ready(&self, now: Instant) -> bool {
        if self.is_closed() {
            return self.is_probe_due(now) && self.has_work();
        }
        if self.is_taking_turns() && self.running > 0 && !self.is_overdue(now) {
            return false;
        }
        let may_be_small = self.running == 0 || self.is_overdue(now);
        let has_batch = match may_be_small {
            true => !self.waiting.is_empty(),
            false => self.waiting.len() >= self.batch_size && !self.is_at_full_rate(),
        };
        has_batch || self.groups.iter().any(|group| group.due <= now)
    }

    /// Whether a further batch would only wait for those that run. One that has fewer events because they take long
    /// may wait for something else.
    fn is_at_full_rate(&self) -> bool {
        self.batch_size == MAX_BATCH_EVENTS && self.running - self.frozen >= self.most_full
    }

    /// Whether so many came since its last turn, or time enough has passed.
    pub fn has_gathered(&self, fewest: usize, now: Instant) -> bool {
        self.waiting.len() >= fewest.min(self.batch_size) || now >= self.began_at + GATHERING_TIME
    }

    /// The database time that is before the last of what waits. What fails is taken to go on as it did last, and what hangs as it
    /// does, if the database has answered others since: to a question of `answered_at`.
    pub fn load(&self, answered_at: Instant, now: Instant) -> Duration {
        let cost = match self.failures {
            0..=SLOW_FAILURE => *self.costs.iter().min().expect("there are some"),
            _ => self.last_took / self.batch_size as u32,
        };
        let hangs = self.is_overdue(now) && answered_at > self.work_began_at;
        let hangs_for = if hangs { now - self.work_began_at } else { Duration::ZERO };
        let cost = cost.max(hangs_for / self.batch_size as u32);
        cost.saturating_mul(self.waiting.len().saturating_sub(1) as u32)
    }

    /// Takes out what is tried next.
    pub fn begin(&mut self, now: Instant, distance: Duration) -> Group<B> {
        self.running += 1;
        self.began_at = now;
        self.work_began_at = now + distance;
        if let Some(index) = self.groups.iter().rposition(|group| group.due <= now) {
            return self.groups.remove(index);
        }
        let mut messages = Vec::new();
        let mut bytes = 0;
        while messages.len() < self.batch_size()
            && let Some(message) = self.waiting.pop_front()
        {
            bytes += message.bytes;
            if bytes > MAX_BATCH_BYTES && !messages.is_empty() {
                self.waiting.push_front(message);
                break;
            }
            messages.push(message);
        }
        Group { messages, due: now, was_down: false }
    }

    /// Lets messages be tried together, as they are.
    pub fn put_group(&mut self, messages: Vec<Message<B>>, due: Instant) {
        self.groups.push(Group { messages, due, was_down: false });
    }

    /// Lets messages wait until the database can be used.
    pub fn put_back(&mut self, messages: Vec<Message<B>>, now: Instant) {
        self.groups.push(Group { messages, due: now, was_down: true });
    }

    /// Tries what failed in company in smaller company.
    pub fn divide(&mut self, mut messages: Vec<Message<B>>, company: usize, now: Instant) {
        let size = company.div_ceil(DIVISOR);
        while !messages.is_empty() {
            let rest = messages.split_off(messages.len().min(size));
            self.put_group(messages, now);
            messages = rest;
        }
    }

    /// Takes out all that waits and `leaves`.
    pub fn take_out(&mut self, mut leaves: impl FnMut(&Message<B>) -> bool) -> Vec<Message<B>> {
        let mut taken: Vec<_> = take_out(&mut self.waiting, &mut leaves).into();
        for group in &mut self.groups {
            taken.extend(group.messages.extract_if(.., |message| leaves(message)));
        }
        self.groups.retain(|group| !group.messages.is_empty());
        taken
    }

    pub fn is_taking_turns(&self) -> bool {
        self.turns > 0
    }

    /// Lets its transactions run one at a time for a while, but for such as hang.
    pub fn begin_turns(&mut self, now: Instant) {
        // The others that met end soon, too.
        self.work_began_at = now;
        if self.turns == 0 {
            self.last_turns = (self.last_turns * 2).clamp(TURNS.0, TURNS.1);
        }
        self.turns = self.last_turns;
    }

    /// Learns how long its transactions take.
    pub fn learn_pace(&mut self, took: Duration) {
        self.is_known = true;
        self.previous_took = std::mem::replace(&mut self.last_took, took);
        match self.turns {
            0 => self.last_turns = self.last_turns.saturating_sub(1),
            _ => self.turns -= 1,
        }
    }

    /// Learns from what the work in a transaction took how many events the next may have.
    pub fn learn_size(&mut self, events: usize, took: Duration) {
        let tells_cost = took >= BATCH_TIME / 2;
        self.costs.rotate_left(1);
        self.costs[COSTS - 1] = if tells_cost { took / events as u32 } else { Duration::ZERO };
        // A batch never takes longer for each event than a smaller one, so what fits is safe. Still it
        // grows step by step: where some events hang, small batches lose less.
        let fitting =
            events as f64 * BATCH_TIME.as_secs_f64() / took.as_secs_f64().max(f64::EPSILON);
        let fitting = (fitting as usize).clamp(1, self.most_events);
        self.batch_size = match tells_cost {
            true => fitting.min(self.batch_size * 2),
            false => fitting.clamp(self.batch_size, self.batch_size * 2),
        };
    }

    /// An event was applied: whatever was wrong with the type is over.
    pub fn succeed(&mut self) {
        self.failures = 0;
        self.closed = None;
    }

    /// Nothing is held of the type. If it has been closed for longer than until its next try, others have applied what was, or
    /// a person has decided.
    pub fn reopen(&mut self, now: Instant) {
        let has_waited = |closed: &Closed| now >= closed.next_probe + REOPEN_AFTER;
        if self.running == self.frozen
            && self.messages().next().is_none()
            && self.closed.as_ref().is_some_and(has_waited)
        {
            self.succeed();
        }
    }

    /// An event failed alone, or a transaction only after a long time.
    pub fn fail(&mut self, now: Instant) {
        self.failures += if self.was_slow() { SLOW_FAILURE } else { 1 };
        if self.failures >= FAILURES_TO_CLOSE {
            self.close(now);
        }
    }

    /// Closes the type, or doubles the time until the next event of it is tried. What began before it
    /// was closed says nothing new.
    pub fn close(&mut self, now: Instant) {
        if self.closed.as_ref().is_some_and(|closed| now < closed.next_probe) {
            return;
        }
        let last = self.closed.as_ref().map(|closed| closed.pause);
        let pause =
            last.map_or(self.last_took.max(PROBE_PAUSES.0), |last| (last * 2).min(PROBE_PAUSES.1));
        self.closed = Some(Closed { next_probe: now + pause, pause });
    }
}
