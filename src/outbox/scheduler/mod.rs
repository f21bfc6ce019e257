//! The Relay's mind: which messages are sent next, and what follows from what their targets say.
//!
//! Like the Router's it has no I/O, clock, lock or channel. Each message is leased to this process in its row; what is
//! not sent in time is forgotten here, and whoever is first takes it from the table.

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};
use std::time::{Duration, Instant};

use crate::outbox::Outcome;
use crate::store::MAX_SETTLED;

/// Between two looks at the table for what others left.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// So often a look goes over all that is due, and not only over what became due lately.
const WHOLE_LOOK_INTERVAL: Duration = Duration::from_secs(30);
/// After a look failed.
const WHOLE_LOOK_PAUSE: Duration = Duration::from_secs(5);
/// After the database could not be used.
const DATABASE_PAUSE: Duration = Duration::from_secs(1);
/// Rows taken at a time: as many as are sent within about this time.
const MAX_ROWS: usize = 256;
const ROWS_LAST: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(2));
/// A target is behind when due rows wait for longer than this.
const MAX_LAG: Duration = Duration::from_secs(1);
/// A target with a limit may have had so much less before, and gets more then: the mind is not asked at each moment.
const CREDIT: Duration = Duration::from_millis(100);
/// Messages of an ordering key that wait here for the one of it that is on its way. More could not be sent within their lease.
const MAX_BEHIND: usize = 256;
/// A target is behind, too, when its next message has no more than this until others may take it.
const SPARE_TIME: Duration = Duration::from_secs(3);
/// Between two transactions that write down what became of messages, unless many wait: each costs more than many rows.
const SETTLE_INTERVAL: Duration = Duration::from_millis(100);
/// First and longest pause of a target that does not work.
const TARGET_PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(10));
/// First and longest pause of a message that could not be sent; each is twice the one before.
const MESSAGE_PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(600));
/// First and longest pause of a message that has to let another one go first, which is not here: as long as it has waited
/// already. Whoever sends that one wakes it.
const ORDER_PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(600));

/// What the mind is told once of a target.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Requests at the same time.
    pub max_requests: usize,
    /// Messages a request.
    pub max_batch: usize,
    /// Messages a second.
    pub per_second: Option<u32>,
    /// How long a request may take.
    pub timeout: Duration,
    /// Whether a dead message stops those behind it.
    pub stops_at_dead: bool,
}

/// A message that belongs to this process for a while.
#[derive(Debug, Clone)]
pub struct Message<B> {
    /// Until then nobody else takes it.
    pub leased_until: Instant,
    /// How old it was when it came into memory.
    pub age: Duration,
    /// How often it failed.
    pub tries: u32,
    /// For messages that have one.
    pub order: Option<Order>,
    /// Whatever the actor needs. The mind never looks at it.
    pub body: B,
}

/// Where a message stands among those of its ordering key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Order {
    /// The key.
    pub key: String,
    /// Grows with each message.
    pub id: i64,
    /// The last one before it that is still there.
    pub behind: Option<i64>,
}

/// What becomes of a message's row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fate {
    /// It was sent, so the row goes.
    Sent,
    /// It is tried again after this time; with the reason, if it was tried.
    Later(Duration, Option<String>),
    /// It waits for a person.
    Dead(String),
}

/// What is to be done. Each but [`Do::Pause`] is answered by one [`Input`].
#[derive(Debug)]
pub enum Do<B> {
    /// Ask the table which targets have due messages; all of them, or those that became due lately. Answer: `Looked`.
    Look { whole: bool },
    /// Take up to so many due messages. Answer: `Taken`.
    Take { target: usize, count: usize },
    /// Answer: `Tried`.
    Send { target: usize, messages: Vec<Message<B>> },
    /// Write down what became of messages. Of these ordering keys of targets nothing is left here, so the next messages in
    /// the table may be taken by anybody. Answer: `Settled`.
    Settle { messages: Vec<(usize, Message<B>, Fate)>, free: Vec<(usize, String)> },
    /// Write down that a target wants no more, for this reason.
    Pause { target: usize, reason: String },
}

/// What happened.
#[derive(Debug)]
pub enum Input<B> {
    /// A transaction of this process was committed that sends these.
    Committed { target: usize, messages: Vec<Message<B>> },
    /// The same, but others may take them as well: they are in the table alone.
    Written { target: usize },
    /// Targets with due messages, and those that are paused. `None`: the database cannot be used.
    Looked { found: Option<(Vec<usize>, Vec<usize>)> },
    /// Due messages. `None`: as for `Looked`.
    Taken { target: usize, taken: Option<Taken<B>> },
    /// What became of messages that were sent.
    Tried { target: usize, messages: Vec<(Message<B>, Outcome)> },
    /// The rows are written, or none of them is.
    Settled { messages: Vec<(usize, Message<B>, Fate)>, worked: bool },
    /// Send nothing more, and let others have what waits.
    Drain,
}

/// Messages from the table.
#[derive(Debug)]
pub struct Taken<B> {
    /// They.
    pub messages: Vec<Message<B>>,
    /// Whether there may be more.
    pub has_more: bool,
    /// Whether there was no memory for the first of them.
    pub is_full: bool,
}

struct Target<B> {
    settings: Settings,
    /// As their leases end.
    waiting: VecDeque<Message<B>>,
    /// By ordering key, what waits for the message of it that is on its way.
    behind: HashMap<String, VecDeque<Message<B>>>,
    /// Ordered messages whose rows may still be there.
    present: BTreeSet<i64>,
    requests: usize,
    /// Whether the table has due messages, as far as is known.
    has_due: bool,
    /// Whether there was no memory for the next of them.
    is_full: bool,
    /// How many are taken next.
    ahead: usize,
    taken_at: Instant,
    /// Whether more comes than it takes. Then new messages go by the table, where the oldest is first.
    is_behind: bool,
    /// The last pause, while it does not work.
    trouble: Option<Duration>,
    /// Nothing is sent before.
    next_request: Instant,
    is_paused: bool,
}

/// See the [module](self).
pub struct Mind<B> {
    targets: Vec<Target<B>>,
    settled: VecDeque<(usize, Message<B>, Fate)>,
    pauses: Vec<(usize, String)>,
    /// Whether rows are being taken or settled: one after the other, or what one frees the other could just have taken.
    is_writing: bool,
    /// Whether the last of them were settled. Then taking goes first, or slow settling would leave it no turn.
    has_settled: bool,
    /// Before this time only what is urgent is written down.
    next_settle: Instant,
    is_looking: bool,
    next_look: Instant,
    next_whole_look: Instant,
    /// The database is left alone until then.
    database_from: Instant,
    is_draining: bool,
    /// A message that could not be sent for so long waits for a person.
    give_up_after: Duration,
}

impl<B> Target<B> {
    /// Messages that the next request may have; none before its time.
    fn room(&self, now: Instant) -> usize {
        let max_requests = if self.trouble.is_some() { 1 } else { self.settings.max_requests };
        if self.is_paused || now < self.next_request || self.requests >= max_requests {
            return 0;
        }
        if self.trouble.is_some() { 1 } else { self.batch_size() }
    }

    fn batch_size(&self) -> usize {
        let in_a_second = self.settings.per_second.map_or(usize::MAX, |number| number as usize);
        self.settings.max_batch.min(in_a_second)
    }

    fn wants_rows(&self, now: Instant) -> bool {
        let may_send = !self.is_paused && now >= self.next_request;
        self.has_due && !self.is_full && may_send && self.waiting.len() * 2 < self.ahead
    }

    /// How many rows to take now, by how long the last ones were enough.
    fn take(&mut self, now: Instant) -> usize {
        let lasted = now - self.taken_at;
        if lasted < ROWS_LAST.0 {
            self.ahead *= 2;
        } else if lasted > ROWS_LAST.1 {
            self.ahead /= 2;
        }
        self.ahead = self.ahead.clamp(self.batch_size(), MAX_ROWS);
        // What is written from now on may come too late for it.
        (self.taken_at, self.has_due) = (now, false);
        self.ahead
    }

    /// Whether the next message cannot be sent any more before others may take it.
    fn is_late(&self, now: Instant) -> bool {
        let last = now + self.settings.timeout;
        self.waiting.front().is_some_and(|message| last > message.leased_until)
    }

    /// Takes out what is left to the table, also while nothing may be sent: a target that is away would keep its room for ever.
    fn take_late(&mut self, now: Instant) -> Option<Message<B>> {
        if self.is_paused || self.is_late(now) { self.waiting.pop_front() } else { None }
    }

    fn line_up(&mut self, message: Message<B>) {
        let is_before = |other: &Message<B>| other.leased_until <= message.leased_until;
        self.waiting.insert(self.waiting.partition_point(is_before), message);
    }

    /// Takes out what is sent next.
    fn begin(&mut self, count: usize, now: Instant) -> Vec<Message<B>> {
        let count = count.min(self.waiting.len());
        let messages: Vec<_> = self.waiting.drain(..count).collect();
        if let Some(per_second) = self.settings.per_second {
            let takes = Duration::from_secs(1) * messages.len() as u32 / per_second;
            let earliest = now.checked_sub(CREDIT).unwrap_or(now);
            self.next_request = self.next_request.max(earliest) + takes;
        }
        self.requests += usize::from(!messages.is_empty());
        messages
    }

    /// A message is left to its row, with those behind it, which are returned. What comes from the table meanwhile has to
    /// wait for it, too.
    fn leave(&mut self, Order { key, id, .. }: &Order) -> VecDeque<Message<B>> {
        let behind = self.behind.remove(key).unwrap_or_default();
        let followers = behind.iter().flat_map(|follower| &follower.order);
        for id in followers.map(|order| &order.id).chain([id]) {
            self.present.remove(id);
        }
        behind
    }

    /// Where a message waits, unless it has to let others go first: then it is given back.
    fn admit(&mut self, message: Message<B>) -> Option<Message<B>> {
        let Some(Order { key, id, behind }) = &message.order else {
            self.line_up(message);
            return None;
        };
        if behind.is_some_and(|behind| !self.present.contains(&behind)) {
            return Some(message);
        }
        if let Some(behind) = self.behind.get_mut(key) {
            if behind.len() >= MAX_BEHIND {
                return Some(message);
            }
            self.present.insert(*id);
            behind.push_back(message);
            return None;
        }
        self.present.insert(*id);
        self.behind.insert(key.clone(), VecDeque::new());
        self.line_up(message);
        None
    }

    /// The message of a key is on its way no more: the next one may be sent.
    fn release(&mut self, key: &str) {
        let mut behind = self.behind.remove(key).unwrap_or_default();
        if let Some(next) = behind.pop_front() {
            self.behind.insert(key.to_owned(), behind);
            self.line_up(next);
        }
    }

    /// A request has ended. One that failed is one failure, however many messages it had.
    fn answered<'a>(&mut self, outcomes: impl Iterator<Item = &'a Outcome>, now: Instant) {
        self.requests -= 1;
        let mut longest_wait = None;
        for outcome in outcomes {
            match outcome {
                // What began before the last failure says nothing new.
                Outcome::Sent if now >= self.next_request => self.trouble = None,
                Outcome::Later { wait, is_of_target: true, .. } => {
                    longest_wait = longest_wait.max(Some(*wait));
                }
                _ => {}
            }
        }
        if let Some(wait) = longest_wait {
            self.fail(wait, now);
        }
    }

    /// The target does not work: others than the next message wait. Requests that began together and fail are one failure.
    fn fail(&mut self, wait: Duration, now: Instant) {
        let pause = match self.trouble {
            None => TARGET_PAUSES.0,
            Some(last) if self.requests > 0 => last,
            Some(last) => (last * 2).min(TARGET_PAUSES.1),
        };
        self.trouble = Some(pause);
        self.next_request = self.next_request.max(now + pause.max(wait));
    }
}

/// The pause of a message that has failed so often before.
fn pause_after(tries: u32) -> Duration {
    MESSAGE_PAUSES.0.saturating_mul(1 << tries.min(16)).min(MESSAGE_PAUSES.1)
}

impl<B> Mind<B> {
    /// Nothing waits yet.
    pub fn new(targets: Vec<Settings>, give_up_after: Duration, now: Instant) -> Self {
        let target = |settings| Target {
            settings,
            waiting: VecDeque::new(),
            behind: HashMap::new(),
            present: BTreeSet::new(),
            requests: 0,
            has_due: false,
            is_full: false,
            ahead: 1,
            taken_at: now,
            is_behind: false,
            trouble: None,
            next_request: now,
            // Until a look has told.
            is_paused: true,
        };
        Self {
            targets: targets.into_iter().map(target).collect(),
            settled: VecDeque::new(),
            pauses: Vec::new(),
            is_writing: false,
            has_settled: false,
            next_settle: now,
            is_looking: false,
            next_look: now,
            next_whole_look: now,
            database_from: now,
            is_draining: false,
            give_up_after,
        }
    }

    /// Whether a target did not work last.
    pub fn is_in_trouble(&self, target: usize) -> bool {
        self.targets[target].trouble.is_some()
    }

    /// Whether new messages for a target are to come here directly.
    pub fn keeps_up(&self, target: usize) -> bool {
        let target = &self.targets[target];
        !target.is_behind && !target.is_paused && target.trouble.is_none()
    }

    /// Whether nothing is under way.
    pub fn is_idle(&self) -> bool {
        let requests: usize = self.targets.iter().map(|target| target.requests).sum();
        requests == 0 && self.settled.is_empty() && !self.is_writing
    }

    /// Takes in what happened.
    pub fn handle(&mut self, now: Instant, input: Input<B>) {
        match input {
            Input::Committed { target, messages } => {
                messages.into_iter().for_each(|message| self.targets[target].line_up(message));
                if self.is_draining {
                    self.let_go();
                }
            }
            Input::Written { target } => self.targets[target].has_due = true,
            Input::Looked { found } => self.looked(found, now),
            Input::Taken { target, taken } => {
                self.is_writing = false;
                match taken {
                    None => {
                        self.targets[target].has_due = true;
                        self.database_from = now + DATABASE_PAUSE;
                    }
                    Some(Taken { messages, has_more, is_full }) => {
                        let place = &mut self.targets[target];
                        place.has_due |= has_more;
                        (place.is_full, place.is_behind) = (is_full, has_more);
                        self.came(target, messages);
                    }
                }
            }
            Input::Tried { target, messages } => {
                self.targets[target].answered(messages.iter().map(|(_, outcome)| outcome), now);
                for (message, outcome) in messages {
                    self.tried(target, message, outcome);
                }
            }
            Input::Settled { messages, worked } => self.wrote(messages, worked, now),
            Input::Drain => {
                self.is_draining = true;
                self.let_go();
            }
        }
    }

    /// What is to be done now. To be called until it gives none.
    pub fn next(&mut self, now: Instant) -> Option<Do<B>> {
        if let Some((target, reason)) = self.pauses.pop() {
            return Some(Do::Pause { target, reason });
        }
        self.send(now).or_else(|| {
            if now < self.database_from {
                return None;
            }
            let first = if self.has_settled { self.take(now) } else { None };
            first.or_else(|| self.settle(now)).or_else(|| self.look(now)).or_else(|| self.take(now))
        })
    }

    fn send(&mut self, now: Instant) -> Option<Do<B>> {
        if self.is_draining {
            return None;
        }
        for number in 0..self.targets.len() {
            while let Some(late) = self.targets[number].take_late(now) {
                self.follow(number, late, Fate::Later(Duration::ZERO, None));
            }
            let target = &mut self.targets[number];
            target.is_behind |= target.is_late(now + SPARE_TIME)
                || (target.has_due && now >= target.taken_at + MAX_LAG);
            let messages = target.begin(target.room(now), now);
            if !messages.is_empty() {
                return Some(Do::Send { target: number, messages });
            }
        }
        None
    }

    fn settle(&mut self, now: Instant) -> Option<Do<B>> {
        // Others may wait for what has an order.
        let is_ordered = self.settled.front()?.1.order.is_some();
        let is_urgent = self.is_draining || is_ordered || self.settled.len() >= MAX_SETTLED;
        if self.is_writing || (now < self.next_settle && !is_urgent) {
            return None;
        }
        (self.is_writing, self.has_settled) = (true, true);
        self.next_settle = now + SETTLE_INTERVAL;
        let count = self.settled.len().min(MAX_SETTLED);
        let messages: Vec<_> = self.settled.drain(..count).collect();
        // The next one of these has failed meanwhile, and has a pause of its own.
        let pausing: HashSet<(usize, &str)> = messages
            .iter()
            .filter(|(.., fate)| matches!(fate, Fate::Later(_, Some(_))))
            .filter_map(|(target, message, _)| {
                Some((*target, message.order.as_ref()?.key.as_str()))
            })
            .collect();
        let free = messages.iter().filter_map(|(target, message, fate)| {
            let key = &message.order.as_ref()?.key;
            let place = &self.targets[*target];
            let goes_on = match fate {
                Fate::Sent => true,
                Fate::Dead(_) => !place.settings.stops_at_dead,
                Fate::Later(..) => false,
            };
            let is_free = goes_on
                && !place.behind.contains_key(key)
                && !pausing.contains(&(*target, key.as_str()));
            is_free.then(|| (*target, key.clone()))
        });
        Some(Do::Settle { free: free.collect(), messages })
    }

    fn look(&mut self, now: Instant) -> Option<Do<B>> {
        if self.is_looking || self.is_draining || now < self.next_look {
            return None;
        }
        (self.is_looking, self.next_look) = (true, now + LOOK_INTERVAL);
        let whole = now >= self.next_whole_look;
        if whole {
            self.next_whole_look = now + WHOLE_LOOK_INTERVAL;
        }
        Some(Do::Look { whole })
    }

    /// The target whose turn is longest ago.
    fn take(&mut self, now: Instant) -> Option<Do<B>> {
        if self.is_writing || self.is_draining {
            return None;
        }
        let targets = self.targets.iter_mut().enumerate();
        let (number, target) = targets
            .filter(|(_, target)| target.wants_rows(now))
            .min_by_key(|(_, target)| target.taken_at)?;
        (self.is_writing, self.has_settled) = (true, false);
        Some(Do::Take { target: number, count: target.take(now) })
    }

    fn came(&mut self, target: usize, messages: Vec<Message<B>>) {
        for message in messages {
            if let Some(early) = self.targets[target].admit(message) {
                // In whole seconds, so that many can be written down at once.
                let age = Duration::from_secs(early.age.as_secs());
                let pause = age.clamp(ORDER_PAUSES.0, ORDER_PAUSES.1);
                self.settled.push_back((target, early, Fate::Later(pause, None)));
            }
        }
        if self.is_draining {
            self.let_go();
        }
    }

    fn looked(&mut self, found: Option<(Vec<usize>, Vec<usize>)>, now: Instant) {
        self.is_looking = false;
        let Some((due, paused)) = found else {
            // What was not looked at may be due. Until then looks go over less, for this one may have taken too long.
            self.next_whole_look = now + WHOLE_LOOK_PAUSE;
            self.database_from = now + DATABASE_PAUSE;
            return;
        };
        for (number, target) in self.targets.iter_mut().enumerate() {
            target.has_due |= due.contains(&number);
            target.is_full = false;
            let was_paused = std::mem::replace(&mut target.is_paused, paused.contains(&number));
            if was_paused && !target.is_paused {
                // Whoever lets it go on has looked: what it asked for before does not count.
                target.next_request = now;
            }
        }
    }

    fn tried(&mut self, target: usize, message: Message<B>, outcome: Outcome) {
        let fate = match outcome {
            Outcome::Sent => Fate::Sent,
            Outcome::Never(reason) => Fate::Dead(reason),
            Outcome::Later { reason, wait, is_of_target } => {
                // What the target asked for is kept with the target, where a person can end it.
                let own_wait = if is_of_target { Duration::ZERO } else { wait };
                let failed_for: Duration = (0..message.tries).map(pause_after).sum();
                match failed_for >= self.give_up_after {
                    true => Fate::Dead(reason),
                    false => Fate::Later(pause_after(message.tries).max(own_wait), Some(reason)),
                }
            }
            Outcome::Gone(reason) => {
                if !std::mem::replace(&mut self.targets[target].is_paused, true) {
                    self.pauses.push((target, reason.clone()));
                }
                Fate::Later(MESSAGE_PAUSES.0, Some(reason))
            }
        };
        self.follow(target, message, fate);
    }

    /// What a message's fate means for those behind it.
    fn follow(&mut self, target: usize, message: Message<B>, fate: Fate) {
        let place = &mut self.targets[target];
        if let Some(order) = &message.order {
            let pause = match &fate {
                Fate::Later(pause, _) => Some(*pause),
                Fate::Dead(_) if place.settings.stops_at_dead => Some(ORDER_PAUSES.0),
                Fate::Sent | Fate::Dead(_) => None,
            };
            match pause {
                None => place.release(&order.key),
                Some(pause) => {
                    let behind = place.leave(order);
                    let wait = |follower| (target, follower, Fate::Later(pause, None));
                    // In front of it, or a follower could come due before it.
                    self.settled.push_back((target, message, fate));
                    self.settled.extend(behind.into_iter().map(wait));
                    return;
                }
            }
        }
        self.settled.push_back((target, message, fate));
    }

    fn wrote(&mut self, messages: Vec<(usize, Message<B>, Fate)>, worked: bool, now: Instant) {
        self.is_writing = false;
        if !worked {
            self.database_from = now + DATABASE_PAUSE;
            // Or what was sent would be taken once more.
            self.has_settled = false;
            messages.into_iter().rev().for_each(|message| self.settled.push_front(message));
            return;
        }
        for (target, message, fate) in messages {
            let target = &mut self.targets[target];
            target.is_full = false;
            target.has_due |= match fate {
                Fate::Later(pause, _) => pause.is_zero(),
                // The next ones may have been freed.
                Fate::Sent | Fate::Dead(_) => message.order.is_some(),
            };
            if let Some(order) = message.order {
                target.present.remove(&order.id);
            }
        }
    }

    /// Others may have at once what waits here.
    fn let_go(&mut self) {
        for (number, target) in self.targets.iter_mut().enumerate() {
            let behind = target.behind.values_mut().flat_map(|behind| behind.drain(..));
            let waiting = target.waiting.drain(..).chain(behind);
            let free = |message| (number, message, Fate::Later(Duration::ZERO, None));
            self.settled.extend(waiting.map(free));
        }
    }
}

#[cfg(test)]
mod tests;
