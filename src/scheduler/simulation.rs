//! Minds in a modelled world: queues, a database and faults, in one thread and without waiting.
//!
//! A run is decided by its seed. What must hold at every moment is asserted where it could break:
//! where a queue deletes or drops a message, where a row leaves the table, where an effect commits.

mod database;
mod queue;
mod worlds;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::{Do, EventType, Input, Message, Mind, ParkError, Settings, Source, Verdict};
use crate::outcome::HoldReason;
use database::Database;
use queue::{Poll, Queue};

const LATENCY: Duration = Duration::from_millis(2);
/// One transaction in so many waits for a busy disk.
const HICCUPS: u32 = 2_000;
/// When an instance dies, one in so many of its transactions commits all the same.
const COMMITS_OF_THE_DEAD: u32 = 4;
const MESSAGE_BYTES: usize = 1_000;

/// An event, by number.
type Event = u32;
type Letter = Message<Event>;

/// What is simulated.
#[derive(Clone)]
pub struct Plan {
    pub seed: u64,
    pub instances: usize,
    pub queues: usize,
    pub connections: usize,
    /// The way to the database and back.
    pub distance: Duration,
    pub visibility: Duration,
    /// After this time a queue drops a message.
    pub retention: Duration,
    pub types: Vec<Type>,
    pub faults: Faults,
    /// How old the backlog is at the start.
    pub backlog_age: Duration,
    pub max_messages: usize,
}

/// An event type and its producer.
#[derive(Clone)]
pub struct Type {
    /// Events that are there at the start.
    pub backlog: usize,
    /// Events sent a second.
    pub rate: f64,
    /// What a statement waits for, beside its use of the processor.
    pub statement: Duration,
    pub trouble: Trouble,
    /// When the trouble lasts, in seconds.
    pub from_to: (f64, f64),
    /// One event in so many fails for good. 0: none.
    pub poison: u32,
    /// One event in so many ends the process that tries it. 0: none.
    pub killers: u32,
    /// One event in so many waits for a locked row for a second, then fails. 0: none.
    pub stuck: u32,
    /// One event in so many keeps its first transaction for ever. 0: none.
    pub hanging: u32,
    /// Transactions that run at the same time deadlock, and one of them ends after a second.
    pub has_few_rows: bool,
    /// One event in so many fails until this time after it was sent. 0: none.
    pub early: (u32, Duration),
}

/// What is wrong with a type's table.
#[derive(Clone, Copy, PartialEq)]
pub enum Trouble {
    None,
    /// Each statement waits for a second, then fails.
    Locked,
    /// Each statement fails at once.
    Missing,
}

/// How often things go wrong: one time in so many. 0: never.
#[derive(Clone, Copy, Default)]
pub struct Faults {
    pub lost_delete: u32,
    pub lost_commit_answer: u32,
    pub failed_poll: u32,
    pub delivered_twice: u32,
    pub crash_interval: Option<Duration>,
    /// When the database cannot be used, in seconds.
    pub down: (f64, f64),
}

/// What is known of an event.
pub struct Fact {
    pub event_type: usize,
    pub sent_at: Instant,
    pub received_at: Option<Instant>,
    pub deliveries: u32,
    pub is_deleted: bool,
    pub is_poison: bool,
    pub is_killer: bool,
    pub is_stuck: bool,
    /// Until it has been tried.
    pub hangs: bool,
    /// It fails before.
    pub able_at: Instant,
}

/// What happens at some time.
enum Happening {
    Second,
    Produce,
    Tick,
    Wake(usize),
    Crash(usize),
    Kill(Address),
    PollOver(Poll),
    Answer { to: Address, input: Input<Event> },
    Commit { to: Address, batch: u64, messages: Vec<Letter>, end: End, cpu: bool },
    Delete { to: Address, queue: usize, messages: Vec<Letter> },
    Park { to: Address, messages: Vec<(Letter, HoldReason)> },
    Take { to: Address, event_type: usize, count: usize },
}

/// How a transaction ends.
#[derive(Clone, Copy, PartialEq)]
enum End {
    Commits,
    Fails,
    /// Others had locked its rows.
    Waits,
}

/// An instance, and how often it was started: what is meant for an earlier life is lost.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Address {
    instance: usize,
    life: u32,
}

struct Instance {
    mind: Mind<Event>,
    life: u32,
    wake: Option<Instant>,
    in_transaction: BTreeSet<Event>,
    /// Those in transactions that never end.
    locked: BTreeSet<Event>,
    /// Connections in use.
    busy: usize,
}

pub struct World {
    plan: Plan,
    start: Instant,
    now: Instant,
    random: u64,
    agenda: BTreeMap<(Instant, u64), Happening>,
    last_happening: u64,
    facts: Vec<Fact>,
    queues: Vec<Queue>,
    database: Database,
    instances: Vec<Instance>,
    /// Events still to be produced of each type; fractions add up.
    owed: Vec<f64>,
    producing_until: Instant,
    /// Microseconds from when it was received and could be applied to the commit, by type.
    pub waits: Vec<Vec<u32>>,
    pub receives: usize,
    pub polls: usize,
    pub parked: usize,
    /// How often a message was parked, by reason.
    pub reasons: BTreeMap<HoldReason, usize>,
    /// Time that the minds took themselves.
    pub thinking: Duration,
    pub transactions: usize,
    pub most_in_memory: usize,
    pub trace: bool,
    last_applied: usize,
    standstill: usize,
    /// Seconds in a row without an effect while events came and the database could be used.
    pub longest_standstill: usize,
}

impl World {
    pub fn new(plan: Plan) -> Self {
        println!("seed {}", plan.seed);
        // Far enough from the clock's beginning for a backlog.
        let start = Instant::now() + Duration::from_secs(7_200);
        let types = plan.types.len();
        let mut world = Self {
            start,
            now: start,
            random: plan.seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1,
            agenda: BTreeMap::new(),
            last_happening: 0,
            facts: Vec::new(),
            queues: (0..plan.queues).map(|_| Queue::default()).collect(),
            database: Database::new(types),
            instances: Vec::new(),
            owed: vec![0.0; types],
            producing_until: start,
            waits: vec![Vec::new(); types],
            receives: 0,
            polls: 0,
            parked: 0,
            reasons: BTreeMap::new(),
            thinking: Duration::ZERO,
            transactions: 0,
            most_in_memory: 0,
            trace: std::env::var("TRACE").is_ok(),
            last_applied: 0,
            standstill: 0,
            longest_standstill: 0,
            plan,
        };
        world.open();
        world
    }

    fn open(&mut self) {
        // Producers are not in step.
        for event_type in 0..self.owed.len() {
            self.owed[event_type] = (self.random() % 1_000) as f64 / 1_000.0;
        }
        let backlogs: Vec<usize> = self.plan.types.iter().map(|kind| kind.backlog).collect();
        for (event_type, backlog) in backlogs.into_iter().enumerate() {
            (0..backlog).for_each(|_| self.send(event_type));
        }
        for index in 0..self.plan.instances {
            let mind = self.new_mind();
            let (in_transaction, locked) = (BTreeSet::new(), BTreeSet::new());
            let (life, wake, busy) = (0, None, 0);
            self.instances.push(Instance { mind, life, wake, in_transaction, locked, busy });
            self.plan_after(Duration::ZERO, Happening::Wake(index));
            self.plan_crash(index);
        }
        self.plan_after(Duration::ZERO, Happening::Produce);
        self.plan_after(Duration::ZERO, Happening::Tick);
        self.plan_after(Duration::ZERO, Happening::Second);
    }

    fn new_mind(&self) -> Mind<Event> {
        let settings = Settings {
            queues: self.plan.queues,
            event_types: self.plan.types.len(),
            connections: self.plan.connections,
            visibility: self.plan.visibility,
            max_messages: self.plan.max_messages,
            ..Settings::default()
        };
        Mind::new(settings, self.now)
    }

    // ---- time and chance ----

    pub fn seconds(&self) -> f64 {
        (self.now - self.start).as_secs_f64()
    }

    fn is_within(&self, (from, to): (f64, f64)) -> bool {
        (from..to).contains(&self.seconds())
    }

    /// True one time in `n`.
    fn chance(&mut self, n: u32) -> bool {
        n > 0 && self.random().is_multiple_of(u64::from(n))
    }

    fn random(&mut self) -> u64 {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        self.random >> 11
    }

    fn plan_after(&mut self, wait: Duration, happening: Happening) {
        self.last_happening += 1;
        self.agenda.insert((self.now + wait, self.last_happening), happening);
    }

    /// Runs until `is_over`, looked at each second, and for `seconds` at most.
    pub fn run(&mut self, seconds: f64, is_over: impl Fn(&Self) -> bool) {
        let end = self.now + Duration::from_secs_f64(seconds);
        while self.now < end {
            let ((at, _), happening) = self.agenda.pop_first().expect("time goes on");
            self.now = at;
            let is_second = matches!(happening, Happening::Second);
            self.happen(happening);
            if is_second && is_over(self) {
                return;
            }
        }
    }

    pub fn produce_for(&mut self, seconds: f64) {
        self.producing_until = self.now + Duration::from_secs_f64(seconds);
    }

    fn happen(&mut self, happening: Happening) {
        match happening {
            Happening::Second => self.second(),
            Happening::Produce => self.produce(),
            Happening::Tick => self.tick(),
            Happening::Wake(instance) => self.drive(instance),
            Happening::Crash(instance) => {
                self.crash(instance);
                self.plan_crash(instance);
            }
            Happening::Kill(to) if self.is_alive(to) => self.crash(to.instance),
            Happening::Kill(_) => {}
            Happening::PollOver(poll) => {
                if self.queues[poll.queue].stop_waiting(&poll) {
                    self.answer_poll(poll);
                }
            }
            Happening::Answer { to, input } => self.deliver(to, input),
            Happening::Commit { to, batch, messages, end, cpu } => {
                self.commit(to, batch, messages, end, cpu);
            }
            Happening::Delete { to, queue, messages } => self.delete(to, queue, messages),
            Happening::Park { to, messages } => self.park(to, messages),
            Happening::Take { to, event_type, count } => self.take(to, event_type, count),
        }
    }

    // ---- producers and queues ----

    fn produce(&mut self) {
        const STEP: Duration = Duration::from_millis(1);
        if self.now < self.producing_until {
            for event_type in 0..self.plan.types.len() {
                self.owed[event_type] += self.plan.types[event_type].rate * STEP.as_secs_f64();
                while self.owed[event_type] >= 1.0 {
                    self.owed[event_type] -= 1.0;
                    self.send(event_type);
                }
            }
            self.serve_polls();
        }
        self.plan_after(STEP, Happening::Produce);
    }

    fn send(&mut self, event_type: usize) {
        let event = self.facts.len() as Event;
        let is_backlog = self.instances.is_empty();
        let age = if is_backlog { self.plan.backlog_age } else { Duration::ZERO };
        let sent_at = self.now.checked_sub(age).expect("the clock has run for longer");
        let Type { poison, killers, stuck, hanging, early, .. } = self.plan.types[event_type];
        let is_poison = self.chance(poison);
        let is_killer = self.chance(killers);
        let is_stuck = self.chance(stuck);
        let hangs = self.chance(hanging);
        let able_at = if self.chance(early.0) { self.now + early.1 } else { self.now };
        self.facts.push(Fact {
            event_type,
            sent_at,
            received_at: None,
            deliveries: 0,
            is_deleted: false,
            is_poison,
            is_killer,
            is_stuck,
            hangs,
            able_at,
        });
        let queue = event as usize % self.queues.len();
        self.queues[queue].visible.push_back(event);
    }

    fn tick(&mut self) {
        for queue in &mut self.queues {
            queue.bring_again(self.now, &self.facts);
        }
        self.serve_polls();
        self.plan_after(Duration::from_millis(50), Happening::Tick);
    }

    fn serve_polls(&mut self) {
        for queue in 0..self.queues.len() {
            while !self.queues[queue].visible.is_empty()
                && let Some(poll) = self.queues[queue].polls.pop_front()
            {
                self.answer_poll(poll);
            }
        }
    }

    fn answer_poll(&mut self, poll: Poll) {
        let queue = poll.queue;
        let to = poll.to;
        if self.chance(self.plan.faults.failed_poll) {
            let input = Input::PollFailed { queue, wait: Duration::ZERO };
            return self.plan_after(LATENCY, Happening::Answer { to, input });
        }
        let mut messages = Vec::new();
        while messages.len() < poll.count
            && let Some(event) = self.queues[queue].visible.pop_front()
        {
            messages.extend(self.receive(queue, event));
        }
        let input = Input::Polled { queue, messages, visibility: None };
        self.plan_after(LATENCY, Happening::Answer { to, input });
    }

    fn receive(&mut self, queue: usize, event: Event) -> Option<Letter> {
        let fact = &mut self.facts[event as usize];
        if fact.is_deleted {
            return None;
        }
        if self.now >= fact.sent_at + self.plan.retention {
            let is_in_hand = self.instances.iter().any(|instance| instance.locked.contains(&event));
            let is_known = is_in_hand || self.database.knows(event);
            assert!(is_known, "the queue dropped event {event} and it is lost");
            fact.is_deleted = true;
            return None;
        }
        fact.deliveries += 1;
        fact.received_at.get_or_insert(self.now);
        self.receives += 1;
        let returns_at = self.now + self.plan.visibility;
        self.queues[queue].invisible.push_back((returns_at, event));
        if self.chance(self.plan.faults.delivered_twice) {
            self.queues[queue].visible.push_back(event);
        }
        let fact = &self.facts[event as usize];
        let mut message = letter(event, fact.event_type, Source::Queue(queue), returns_at);
        message.deliveries = fact.deliveries;
        Some(message)
    }

    fn delete(&mut self, to: Address, queue: usize, messages: Vec<Letter>) {
        let count = messages.len();
        for message in messages {
            let event = message.body;
            assert!(self.database.knows(event), "event {event} is deleted and lost");
            if !self.chance(self.plan.faults.lost_delete) {
                self.facts[event as usize].is_deleted = true;
            }
        }
        self.deliver(to, Input::Deleted { queue, count });
    }

    // ---- instances ----

    fn plan_crash(&mut self, instance: usize) {
        if let Some(interval) = self.plan.faults.crash_interval {
            let wait = interval.mul_f64(0.5 + (self.random() % 1_000) as f64 / 1_000.0);
            self.plan_after(wait, Happening::Crash(instance));
        }
    }

    /// What it had in hand rolls back, mostly; what its polls bring is lost on the way.
    fn crash(&mut self, instance: usize) {
        self.instances[instance].mind = self.new_mind();
        self.instances[instance].life += 1;
        self.instances[instance].wake = None;
        self.instances[instance].in_transaction.clear();
        self.instances[instance].locked.clear();
        self.instances[instance].busy = 0;
        self.drive(instance);
    }

    fn is_alive(&self, to: Address) -> bool {
        self.instances[to.instance].life == to.life
    }

    fn deliver(&mut self, to: Address, input: Input<Event>) {
        if self.is_alive(to) {
            if uses_connection(&input) {
                self.instances[to.instance].busy -= 1;
            }
            let began = Instant::now();
            self.instances[to.instance].mind.handle(self.now, input);
            self.thinking += began.elapsed();
            self.drive(to.instance);
        }
    }

    /// The whole of an actor around a mind.
    fn drive(&mut self, index: usize) {
        let to = Address { instance: index, life: self.instances[index].life };
        while let Some(what) = self.next(index) {
            self.begin(to, what);
        }
        let instance = &mut self.instances[index];
        let wake = instance.mind.wake_at();
        if instance.wake != Some(wake) {
            assert!(wake > self.now, "a mind that is asked again at once never rests");
            instance.wake = Some(wake);
            self.plan_after(wake - self.now, Happening::Wake(index));
        }
    }

    fn next(&mut self, index: usize) -> Option<Do<Event>> {
        let began = Instant::now();
        let what = self.instances[index].mind.next(self.now);
        self.thinking += began.elapsed();
        what
    }

    fn begin(&mut self, to: Address, what: Do<Event>) {
        if !matches!(what, Do::Poll { .. } | Do::Delete { .. }) {
            self.instances[to.instance].busy += 1;
            assert!(self.instances[to.instance].busy <= self.plan.connections);
        }
        match what {
            Do::Poll { queue, count } => {
                self.polls += 1;
                let poll = Poll { to, queue, count, number: self.polls };
                match self.queues[queue].visible.is_empty() {
                    true => {
                        self.queues[queue].polls.push_back(poll);
                        self.plan_after(Duration::from_secs(3), Happening::PollOver(poll));
                    }
                    false => self.answer_poll(poll),
                }
            }
            Do::Apply { batch, event_type, messages, time_limit } => {
                self.apply(to, batch, event_type, messages, time_limit);
            }
            Do::Delete { queue, messages } => {
                self.plan_after(LATENCY, Happening::Delete { to, queue, messages });
            }
            Do::Park { messages } => {
                let took = self.database.set_time(messages.len() * 2) + self.plan.distance * 3;
                self.plan_after(took, Happening::Park { to, messages });
            }
            Do::Look => {
                let table = (!self.is_down()).then(|| self.database.look(self.now));
                let took = LATENCY + self.plan.distance * 3;
                self.plan_after(took, Happening::Answer { to, input: Input::Looked { table } });
            }
            Do::Take { event_type, count, .. } => {
                let took = self.database.set_time(count) + self.plan.distance * 3;
                self.plan_after(took, Happening::Take { to, event_type, count });
            }
        }
    }

    // ---- transactions ----

    fn is_down(&self) -> bool {
        self.is_within(self.plan.faults.down)
    }

    fn apply(
        &mut self,
        to: Address,
        batch: u64,
        event_type: usize,
        messages: Vec<Letter>,
        time_limit: Duration,
    ) {
        assert!(!messages.is_empty());
        // Copies are told by a comparison.
        let events: BTreeSet<Event> = messages.iter().map(|message| message.body).collect();
        for event in &events {
            let is_alone = self.instances[to.instance].in_transaction.insert(*event);
            assert!(
                is_alone || self.database.has_claim(*event),
                "event {event} is in two transactions"
            );
        }
        self.transactions += 1;
        let kind = &self.plan.types[event_type];
        let trouble = if self.is_within(kind.from_to) { kind.trouble } else { Trouble::None };
        let fact = |message: &Letter| &self.facts[message.body as usize];
        if messages.iter().any(|message| fact(message).is_killer) {
            return self.plan_after(LATENCY, Happening::Kill(to));
        }
        if messages.iter().any(|message| fact(message).hangs) {
            for Letter { body: event, .. } in messages {
                self.facts[event as usize].hangs = false;
                self.instances[to.instance].in_transaction.remove(&event);
                self.instances[to.instance].locked.insert(event);
            }
            return;
        }
        let has_failing = messages
            .iter()
            .any(|message| fact(message).is_poison || self.now < fact(message).able_at);
        let is_locked = |message: &Letter| {
            self.instances.iter().any(|instance| instance.locked.contains(&message.body))
        };
        let has_stuck = messages.iter().any(|message| fact(message).is_stuck || is_locked(message));
        let waits = kind.statement * events.len() as u32;
        let (cpu, took, end) = match trouble {
            Trouble::Locked => (false, Duration::from_secs(1), End::Waits),
            _ if has_stuck || self.meets_others(event_type, events.len()) => {
                (false, Duration::from_secs(1), End::Waits)
            }
            Trouble::Missing => (true, self.database.begin(1), End::Fails),
            Trouble::None if waits > time_limit => (false, time_limit, End::Fails),
            Trouble::None => {
                let end = if has_failing { End::Fails } else { End::Commits };
                (true, self.database.begin(events.len()) + waits, end)
            }
        };
        let hiccup = if self.chance(HICCUPS) { Duration::from_millis(200) } else { Duration::ZERO };
        let took = took + hiccup + self.plan.distance * 4;
        self.plan_after(took, Happening::Commit { to, batch, messages, end, cpu });
    }

    /// Whether others of a type that has few rows are under way, whose order is another.
    fn meets_others(&self, event_type: usize, events: usize) -> bool {
        let is_of_type = |event: &&Event| self.facts[**event as usize].event_type == event_type;
        let instances = self.instances.iter();
        let of_type =
            instances.flat_map(|instance| instance.in_transaction.iter().filter(is_of_type));
        self.plan.types[event_type].has_few_rows && of_type.count() > events
    }

    fn commit(&mut self, to: Address, batch: u64, messages: Vec<Letter>, end: End, cpu: bool) {
        if cpu {
            self.database.end();
        }
        if !self.is_alive(to) {
            if end == End::Commits && self.chance(COMMITS_OF_THE_DEAD) {
                messages.iter().for_each(|message| _ = self.claim(message.body));
            }
            return;
        }
        let is_down = self.is_down();
        let is_answer_lost = self.chance(self.plan.faults.lost_commit_answer);
        let is_alone = messages.len() == 1;
        let mut verdicts = Vec::new();
        for message in messages {
            let event = message.body;
            self.instances[to.instance].in_transaction.remove(&event);
            let verdict = match end {
                _ if is_down => Verdict::Lost,
                End::Fails if is_alone && self.facts[event as usize].is_poison => {
                    Verdict::Held(HoldReason::Rejected)
                }
                End::Fails => Verdict::Later,
                End::Waits => Verdict::Contended,
                End::Commits => self.claim(event),
            };
            verdicts.push((message, if is_answer_lost { Verdict::Later } else { verdict }));
        }
        self.deliver(to, Input::Tried { batch, messages: verdicts });
    }

    fn claim(&mut self, event: Event) -> Verdict {
        if !self.database.claim(event) {
            return Verdict::Duplicate;
        }
        let fact = &self.facts[event as usize];
        let received_at = fact.received_at.expect("what is applied was received");
        let wait = self.now - received_at.max(fact.able_at);
        self.waits[fact.event_type].push(wait.as_micros() as u32);
        Verdict::Applied
    }

    fn park(&mut self, to: Address, messages: Vec<(Letter, HoldReason)>) {
        if !self.is_alive(to) && !self.chance(COMMITS_OF_THE_DEAD) {
            return;
        }
        let mut result = if self.is_down() { Err(ParkError::Down) } else { Ok(()) };
        if result.is_ok() {
            self.parked += messages.len();
            for (message, reason) in &messages {
                let event_type = self.facts[message.body as usize].event_type;
                *self.reasons.entry(*reason).or_default() += 1;
                self.database.park(message, event_type, *reason, self.now);
            }
        }
        if result.is_ok() && self.chance(self.plan.faults.lost_commit_answer) {
            result = Err(ParkError::Refused);
        }
        self.deliver(to, Input::Parked { messages, result });
    }

    fn take(&mut self, to: Address, event_type: usize, count: usize) {
        if !self.is_alive(to) {
            return;
        }
        let messages = (!self.is_down()).then(|| self.database.take(event_type, count, self.now));
        self.deliver(to, Input::Taken { event_type, count, messages });
    }

    // ---- what is seen ----

    fn second(&mut self) {
        for instance in &self.instances {
            let memory = instance.mind.status(self.now).memory;
            assert!(memory <= self.plan.max_messages, "{memory} messages are in memory");
            self.most_in_memory = self.most_in_memory.max(memory);
        }
        let stands_still = self.applied() == self.last_applied;
        let may_work = self.now < self.producing_until && !self.is_down();
        self.standstill = if stands_still && may_work { self.standstill + 1 } else { 0 };
        self.longest_standstill = self.longest_standstill.max(self.standstill);
        self.last_applied = self.applied();
        if self.trace {
            self.print_second();
        }
        self.plan_after(Duration::from_secs(1), Happening::Second);
    }

    fn print_second(&self) {
        let status = self.instances[0].mind.status(self.now);
        let closed = status.types.iter().filter(|kind| kind.is_closed).count();
        let waiting: usize = status.types.iter().map(|kind| kind.waiting).sum();
        println!(
            "{:.0} s: applied {} parked {} rows {} receives {} memory {} waiting {waiting} closed {closed} {:?}",
            self.seconds(),
            self.applied(),
            self.parked,
            self.database.rows(),
            self.receives,
            status.memory,
            status.unready,
        );
    }

    pub fn applied(&self) -> usize {
        self.waits.iter().map(Vec::len).sum()
    }

    pub fn sent(&self) -> usize {
        self.facts.len()
    }

    /// Events that their queue has dropped and nobody else has.
    pub fn lost(&self) -> usize {
        let is_lost = |(event, fact): &(usize, &Fact)| {
            self.now >= fact.sent_at + self.plan.retention && !self.database.knows(*event as Event)
        };
        self.facts.iter().enumerate().filter(is_lost).count()
    }

    /// Events that wait for a person although nothing is wrong with them.
    pub fn innocents(&self) -> usize {
        let fact = |event: Event| &self.facts[event as usize];
        let is_innocent = |event: &Event| !fact(*event).is_poison && !fact(*event).is_killer;
        self.database.for_persons().filter(is_innocent).count()
    }

    /// Whether all events are applied, but for those that never can be.
    pub fn is_done(&self) -> bool {
        self.now >= self.producing_until
            && self.applied() + self.database.for_persons().count() == self.sent()
    }

    pub fn p99(&self, types: std::ops::Range<usize>) -> Duration {
        self.percentile(99, types)
    }

    /// The longest wait of so many in a hundred events of these types.
    pub fn percentile(&self, percent: usize, types: std::ops::Range<usize>) -> Duration {
        let mut waits: Vec<u32> = self.waits[types].iter().flatten().copied().collect();
        waits.sort_unstable();
        let wait = waits.get(waits.len() * percent / 100).copied();
        Duration::from_micros(wait.unwrap_or(u32::MAX).into())
    }
}

fn uses_connection(input: &Input<Event>) -> bool {
    matches!(
        input,
        Input::Tried { .. } | Input::Parked { .. } | Input::Looked { .. } | Input::Taken { .. }
    )
}

fn letter(event: Event, event_type: usize, source: Source, returns_at: Instant) -> Letter {
    Message {
        source,
        event_type: EventType::Known(event_type),
        event_hash: u64::from(event),
        message_hash: u64::from(event),
        bytes: MESSAGE_BYTES,
        returns_at,
        deliveries: 1,
        has_failed: false,
        is_doubtful: false,
        body: event,
    }
}
