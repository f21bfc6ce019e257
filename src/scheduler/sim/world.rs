//! The event loop that connects schedulers to the simulated queues and database.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::database::Database;
use super::model::{Address, Event, EventRecord, Plan, TableFault, Workload, new_message};
use super::queue::{Poll, Queue};
use crate::outcome::{HoldReason, Verdict};
use crate::scheduler::state::Scheduler;
use crate::scheduler::types::{Command, HoldError, Input, Message, Settings, Source};

const LATENCY: Duration = Duration::from_millis(2);
/// One in this many transactions is delayed by a busy disk.
const DISK_STALL_ONE_IN: u32 = 2_000;
/// One in this many transactions of a crashed instance still commits.
const COMMIT_AFTER_CRASH_ONE_IN: u32 = 4;

type Action = Box<dyn FnOnce(&mut World)>;

#[derive(Clone, Copy, PartialEq)]
enum TxResult {
    Commits,
    Fails,
    LockTimeout,
}

struct Instance {
    scheduler: Scheduler<Event>,
    generation: u32,
    wake: Option<Instant>,
    in_transaction: BTreeSet<Event>,
    /// Events locked by hung transactions.
    locked: BTreeSet<Event>,
    /// Connections in use.
    busy: usize,
}

pub struct World {
    pub plan: Plan,
    start: Instant,
    now: Instant,
    random: u64,
    agenda: BTreeMap<(Instant, u64), Action>,
    last_action: u64,
    pub records: Vec<EventRecord>,
    queues: Vec<Queue>,
    pub database: Database,
    instances: Vec<Instance>,
    /// Fractional events carried over to the next production step, by type.
    carry: Vec<f64>,
    producing_until: Instant,
    /// Commit latencies in microseconds, by type. Timing starts once an event is received and can
    /// be applied.
    pub waits: Vec<Vec<u32>>,
    pub receives: usize,
    pub polls: usize,
    pub held: usize,
    pub reasons: BTreeMap<HoldReason, usize>,
    /// Real time spent in scheduler code.
    pub scheduler_time: Duration,
    pub transactions: usize,
    pub peak_in_memory: usize,
    pub trace: bool,
    samples: usize,
    last_applied: usize,
    stall: usize,
    /// The most consecutive seconds without a commit while events arrived and the database was up.
    pub longest_stall: usize,
}

impl World {
    pub fn new(plan: Plan) -> Self {
        println!("seed {}", plan.seed);
        // The offset allows backlog timestamps to precede the start.
        let start = Instant::now() + Duration::from_secs(7_200);
        let types = plan.types.len();
        let mut world = Self {
            start,
            now: start,
            random: plan.seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1,
            agenda: BTreeMap::new(),
            last_action: 0,
            records: Vec::new(),
            queues: (0..plan.queues).map(|_| Queue::default()).collect(),
            database: Database::new(types),
            instances: Vec::new(),
            carry: vec![0.0; types],
            producing_until: start,
            waits: vec![Vec::new(); types],
            receives: 0,
            polls: 0,
            held: 0,
            reasons: BTreeMap::new(),
            scheduler_time: Duration::ZERO,
            transactions: 0,
            peak_in_memory: 0,
            trace: std::env::var("TRACE").is_ok(),
            samples: 0,
            last_applied: 0,
            stall: 0,
            longest_stall: 0,
            plan,
        };
        world.populate();
        world
    }

    fn populate(&mut self) {
        // Stagger the producers.
        for event_type in 0..self.carry.len() {
            self.carry[event_type] = (self.random() % 1_000) as f64 / 1_000.0;
        }
        let backlogs: Vec<usize> =
            self.plan.types.iter().map(|workload| workload.backlog).collect();
        for (event_type, backlog) in backlogs.into_iter().enumerate() {
            (0..backlog).for_each(|_| self.send(event_type));
        }
        for index in 0..self.plan.instances {
            self.instances.push(self.new_instance(0));
            self.schedule(Duration::ZERO, move |world| world.drive(index));
            self.schedule_crash(index);
        }
        self.schedule(Duration::ZERO, Self::produce);
        self.schedule(Duration::ZERO, Self::tick);
        self.schedule(Duration::ZERO, Self::sample);
    }

    fn new_instance(&self, generation: u32) -> Instance {
        let settings = Settings {
            queues: self.plan.queues,
            event_types: self.plan.types.len(),
            connections: self.plan.connections,
            visibility: self.plan.visibility,
            max_messages: self.plan.max_messages,
            jitter_seed: self.plan.seed ^ (self.last_action << 16),
            ..Settings::default()
        };
        let scheduler = Scheduler::new(settings, self.now);
        let (in_transaction, locked) = Default::default();
        Instance { scheduler, generation, wake: None, in_transaction, locked, busy: 0 }
    }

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

    fn schedule(&mut self, wait: Duration, action: impl FnOnce(&mut Self) + 'static) {
        self.last_action += 1;
        self.agenda.insert((self.now + wait, self.last_action), Box::new(action));
    }

    /// Runs for up to `seconds`, checking `is_over` once per simulated second.
    pub fn run(&mut self, seconds: f64, is_over: impl Fn(&Self) -> bool) {
        let end = self.now + Duration::from_secs_f64(seconds);
        while self.now < end {
            let ((at, _), action) =
                self.agenda.pop_first().expect("periodic actions are always scheduled");
            self.now = at;
            let samples = self.samples;
            action(self);
            if self.samples > samples && is_over(self) {
                return;
            }
        }
    }

    pub fn produce_for(&mut self, seconds: f64) {
        self.producing_until = self.now + Duration::from_secs_f64(seconds);
    }

    fn produce(&mut self) {
        const STEP: Duration = Duration::from_millis(1);
        if self.now < self.producing_until {
            for event_type in 0..self.plan.types.len() {
                self.carry[event_type] += self.plan.types[event_type].rate * STEP.as_secs_f64();
                while self.carry[event_type] >= 1.0 {
                    self.carry[event_type] -= 1.0;
                    self.send(event_type);
                }
            }
            self.serve_polls();
        }
        self.schedule(STEP, Self::produce);
    }

    fn send(&mut self, event_type: usize) {
        self.send_to(self.records.len() % self.queues.len(), event_type);
    }

    pub fn send_to(&mut self, queue: usize, event_type: usize) -> &mut EventRecord {
        let event = self.records.len() as Event;
        let is_backlog = self.instances.is_empty();
        let age = if is_backlog { self.plan.backlog_age } else { Duration::ZERO };
        let sent_at = self.now.checked_sub(age).expect("the start offset exceeds the backlog age");
        let Workload { rejected, crashing, stuck, hanging, early, .. } =
            self.plan.types[event_type];
        let is_rejected = self.chance(rejected);
        let crashes = self.chance(crashing);
        let is_stuck = self.chance(stuck);
        let hangs = self.chance(hanging);
        let applicable_at = if self.chance(early.0) { self.now + early.1 } else { self.now };
        self.records.push(EventRecord {
            position: None,
            predecessor: None,
            event_type,
            sent_at,
            received_at: None,
            deliveries: 0,
            is_deleted: false,
            is_rejected,
            crashes,
            is_stuck,
            hangs,
            applicable_at,
        });
        self.queues[queue].visible.push_back(event);
        &mut self.records[event as usize]
    }

    fn tick(&mut self) {
        for queue in &mut self.queues {
            queue.redeliver(self.now, &self.records);
        }
        self.serve_polls();
        self.schedule(Duration::from_millis(50), Self::tick);
    }

    fn serve_polls(&mut self) {
        for queue in 0..self.queues.len() {
            while !self.queues[queue].visible.is_empty()
                && let Some(poll) = self.queues[queue].polls.pop_front()
            {
                self.respond_to_poll(poll);
            }
        }
    }

    fn respond_to_poll(&mut self, poll: Poll) {
        let queue = poll.queue;
        let to = poll.to;
        if self.chance(self.plan.faults.failed_poll) {
            let input = Input::PollFailed { queue, wait: Duration::ZERO };
            return self.schedule(LATENCY, move |world| world.deliver(to, input));
        }
        let mut messages = Vec::new();
        while messages.len() < poll.count
            && let Some(event) = self.queues[queue].visible.pop_front()
        {
            messages.extend(self.receive(queue, event));
        }
        let input = Input::Polled { queue, messages, visibility: None };
        self.schedule(LATENCY, move |world| world.deliver(to, input));
    }

    fn receive(&mut self, queue: usize, event: Event) -> Option<Message<Event>> {
        let record = &mut self.records[event as usize];
        if record.is_deleted {
            return None;
        }
        if self.now >= record.sent_at + self.plan.retention {
            let is_in_flight =
                self.instances.iter().any(|instance| instance.locked.contains(&event));
            let is_safe = is_in_flight || self.database.is_stored(event);
            assert!(is_safe, "event {event} expired before it was applied or held");
            record.is_deleted = true;
            return None;
        }
        record.deliveries += 1;
        record.received_at.get_or_insert(self.now);
        self.receives += 1;
        let visible_at = self.now + self.plan.visibility;
        self.queues[queue].invisible.push_back((visible_at, event));
        if self.chance(self.plan.faults.delivered_twice) {
            self.queues[queue].visible.push_back(event);
        }
        let record = &self.records[event as usize];
        let mut message = new_message(event, record.event_type, Source::Queue(queue), visible_at);
        message.deliveries = record.deliveries;
        message.position.clone_from(&record.position);
        Some(message)
    }

    fn delete(&mut self, to: Address, queue: usize, messages: Vec<Message<Event>>) {
        let count = messages.len();
        for message in messages {
            let event = message.body;
            assert!(self.database.is_stored(event), "event {event} was deleted but never stored");
            if !self.chance(self.plan.faults.lost_delete) {
                self.records[event as usize].is_deleted = true;
            }
        }
        self.deliver(to, Input::Deleted { queue, count });
    }

    fn schedule_crash(&mut self, instance: usize) {
        if let Some(interval) = self.plan.faults.crash_interval {
            let wait = interval.mul_f64(0.5 + (self.random() % 1_000) as f64 / 1_000.0);
            self.schedule(wait, move |world| {
                world.crash(instance);
                world.schedule_crash(instance);
            });
        }
    }

    /// Restarts an instance. Most of its transactions roll back, and its poll responses are lost.
    fn crash(&mut self, instance: usize) {
        self.instances[instance] = self.new_instance(self.instances[instance].generation + 1);
        self.drive(instance);
    }

    fn is_alive(&self, to: Address) -> bool {
        self.instances[to.instance].generation == to.generation
    }

    fn deliver(&mut self, to: Address, input: Input<Event>) {
        if self.is_alive(to) {
            if uses_connection(&input) {
                self.instances[to.instance].busy -= 1;
            }
            let began = Instant::now();
            self.instances[to.instance].scheduler.handle(self.now, input);
            self.scheduler_time += began.elapsed();
            self.drive(to.instance);
        }
    }

    /// Executes the scheduler's commands, as the Router does in production.
    fn drive(&mut self, index: usize) {
        let to = Address { instance: index, generation: self.instances[index].generation };
        while let Some(command) = self.next(index) {
            self.begin(to, command);
        }
        let instance = &mut self.instances[index];
        let wake = instance.scheduler.wake_at();
        if instance.wake != Some(wake) {
            assert!(wake > self.now, "the scheduler would busy-loop");
            instance.wake = Some(wake);
            self.schedule(wake - self.now, move |world| world.drive(index));
        }
    }

    fn next(&mut self, index: usize) -> Option<Command<Event>> {
        let began = Instant::now();
        let command = self.instances[index].scheduler.next(self.now);
        self.scheduler_time += began.elapsed();
        command
    }

    fn begin(&mut self, to: Address, command: Command<Event>) {
        if !matches!(command, Command::Poll { .. } | Command::Delete { .. }) {
            self.instances[to.instance].busy += 1;
            assert!(self.instances[to.instance].busy <= self.plan.connections);
        }
        match command {
            Command::Poll { queue, count } => {
                self.polls += 1;
                let poll = Poll { to, queue, count, index: self.polls };
                if self.queues[queue].visible.is_empty() {
                    self.queues[queue].polls.push_back(poll);
                    self.schedule(Duration::from_secs(3), move |world| {
                        if world.queues[queue].stop_waiting(&poll) {
                            world.respond_to_poll(poll);
                        }
                    });
                } else {
                    self.respond_to_poll(poll);
                }
            }
            Command::Apply { batch, event_type, messages, timeout } => {
                self.apply(to, batch, event_type, messages, timeout);
            }
            Command::Delete { queue, messages } => {
                self.schedule(LATENCY, move |world| world.delete(to, queue, messages));
            }
            Command::Hold { messages } => {
                let took = self.database.batch_time(messages.len() * 2) + self.plan.round_trip * 3;
                self.schedule(took, move |world| world.hold(to, messages));
            }
            Command::WakeHeld(wake) => {
                let took =
                    self.database.batch_time(wake.committed.len() / 8) + self.plan.round_trip * 3;
                self.schedule(took, move |world| {
                    let is_up = world.is_alive(to) && !world.is_down();
                    let (messages, remaining) =
                        is_up.then(|| world.database.wake(&wake, world.now)).unzip();
                    let remaining = remaining.unwrap_or_default();
                    world.deliver(to, Input::Woken { wake, messages, remaining });
                });
            }
            Command::ScanHeld => {
                let summary = (!self.is_down()).then(|| self.database.scan(self.now));
                let took = LATENCY + self.plan.round_trip * 3;
                self.schedule(took, move |world| world.deliver(to, Input::Scanned { summary }));
            }
            Command::LeaseHeld { event_type, count, .. } => {
                let took = self.database.batch_time(count) + self.plan.round_trip * 3;
                self.schedule(took, move |world| world.lease(to, event_type, count));
            }
        }
    }

    fn is_down(&self) -> bool {
        self.is_within(self.plan.faults.down)
    }

    fn apply(
        &mut self,
        to: Address,
        batch: u64,
        event_type: usize,
        messages: Vec<Message<Event>>,
        timeout: Duration,
    ) {
        assert!(!messages.is_empty());
        // Copies within a batch only need a duplicate check, so count each event once.
        let events: BTreeSet<Event> = messages.iter().map(|message| message.body).collect();
        for event in &events {
            let is_alone = self.instances[to.instance].in_transaction.insert(*event);
            assert!(
                is_alone || self.database.has_claim(*event),
                "event {event} is in two transactions"
            );
        }
        self.transactions += 1;
        let workload = &self.plan.types[event_type];
        let fault =
            if self.is_within(workload.fault_period) { workload.fault } else { TableFault::None };
        let record = |message: &Message<Event>| &self.records[message.body as usize];
        if messages.iter().any(|message| record(message).crashes) {
            return self.schedule(LATENCY, move |world| {
                if world.is_alive(to) {
                    world.crash(to.instance);
                }
            });
        }
        if messages.iter().any(|message| record(message).hangs) {
            for Message { body: event, .. } in messages {
                self.records[event as usize].hangs = false;
                self.instances[to.instance].in_transaction.remove(&event);
                self.instances[to.instance].locked.insert(event);
            }
            return;
        }
        let has_failing = messages
            .iter()
            .any(|message| record(message).is_rejected || self.now < record(message).applicable_at);
        let is_locked = |message: &Message<Event>| {
            self.instances.iter().any(|instance| instance.locked.contains(&message.body))
        };
        let has_stuck =
            messages.iter().any(|message| record(message).is_stuck || is_locked(message));
        let waits = workload.statement * events.len() as u32;
        let (cpu, took, end) = match fault {
            TableFault::Locked => (false, Duration::from_secs(1), TxResult::LockTimeout),
            _ if has_stuck || self.deadlocks(event_type, events.len()) => {
                (false, Duration::from_secs(1), TxResult::LockTimeout)
            }
            TableFault::Missing => (true, self.database.begin(1), TxResult::Fails),
            TableFault::None if waits > timeout => (false, timeout, TxResult::Fails),
            TableFault::None => {
                let end = if has_failing { TxResult::Fails } else { TxResult::Commits };
                (true, self.database.begin(events.len()) + waits, end)
            }
        };
        let disk_stall = if self.chance(DISK_STALL_ONE_IN) {
            Duration::from_millis(200)
        } else {
            Duration::ZERO
        };
        let took = took + disk_stall + self.plan.round_trip * 4;
        self.schedule(took, move |world| world.commit(to, batch, messages, end, cpu));
    }

    /// Whether the batch deadlocks with another transaction of the same type.
    fn deadlocks(&self, event_type: usize, events: usize) -> bool {
        let is_of_type = |event: &&Event| self.records[**event as usize].event_type == event_type;
        let instances = self.instances.iter();
        let of_type =
            instances.flat_map(|instance| instance.in_transaction.iter().filter(is_of_type));
        self.plan.types[event_type].has_hot_rows && of_type.count() > events
    }

    fn commit(
        &mut self,
        to: Address,
        batch: u64,
        messages: Vec<Message<Event>>,
        end: TxResult,
        cpu: bool,
    ) {
        if cpu {
            self.database.end();
        }
        if !self.is_alive(to) {
            if end == TxResult::Commits && self.chance(COMMIT_AFTER_CRASH_ONE_IN) {
                messages.iter().for_each(|message| _ = self.claim(message.body));
            }
            return;
        }
        let is_down = self.is_down();
        let is_response_lost = self.chance(self.plan.faults.lost_commit_response);
        let is_alone = messages.len() == 1;
        let mut verdicts = Vec::new();
        for message in messages {
            let event = message.body;
            self.instances[to.instance].in_transaction.remove(&event);
            let verdict = match end {
                _ if is_down => Verdict::ConnectionLost,
                TxResult::Fails if is_alone && self.records[event as usize].is_rejected => {
                    Verdict::Held(HoldReason::Rejected)
                }
                TxResult::Fails => Verdict::Transient,
                TxResult::LockTimeout => Verdict::Contended,
                TxResult::Commits => self.claim(event),
            };
            verdicts.push((message, if is_response_lost { Verdict::Transient } else { verdict }));
        }
        self.deliver(to, Input::BatchFinished { batch, messages: verdicts });
    }

    fn claim(&mut self, event: Event) -> Verdict {
        let predecessor = self.records[event as usize].predecessor;
        if predecessor.is_some_and(|predecessor| !self.database.has_claim(predecessor)) {
            return Verdict::Failed;
        }
        if !self.database.claim(event) {
            return Verdict::Duplicate;
        }
        let record = &self.records[event as usize];
        let received_at = record.received_at.expect("an applied event was received");
        let wait = self.now - received_at.max(record.applicable_at);
        self.waits[record.event_type].push(wait.as_micros() as u32);
        Verdict::Applied
    }

    fn hold(&mut self, to: Address, messages: Vec<(Message<Event>, HoldReason)>) {
        if !self.is_alive(to) && !self.chance(COMMIT_AFTER_CRASH_ONE_IN) {
            return;
        }
        let mut result = if self.is_down() { Err(HoldError::Unavailable) } else { Ok(()) };
        if result.is_ok() {
            self.held += messages.len();
            for (message, reason) in &messages {
                let event_type = self.records[message.body as usize].event_type;
                *self.reasons.entry(*reason).or_default() += 1;
                self.database.hold(message, event_type, *reason, self.now);
            }
        }
        if result.is_ok() && self.chance(self.plan.faults.lost_commit_response) {
            result = Err(HoldError::Refused);
        }
        self.deliver(to, Input::Held { messages, result });
    }

    fn lease(&mut self, to: Address, event_type: usize, count: usize) {
        if !self.is_alive(to) {
            return;
        }
        let messages = (!self.is_down()).then(|| self.database.lease(event_type, count, self.now));
        self.deliver(to, Input::Leased { event_type, count, messages });
    }

    fn sample(&mut self) {
        self.samples += 1;
        for instance in &self.instances {
            let memory = instance.scheduler.status(self.now).in_memory;
            assert!(memory <= self.plan.max_messages, "{memory} messages are in memory");
            self.peak_in_memory = self.peak_in_memory.max(memory);
        }
        let is_stalled = self.applied() == self.last_applied;
        let may_work = self.now < self.producing_until && !self.is_down();
        self.stall = if is_stalled && may_work { self.stall + 1 } else { 0 };
        self.longest_stall = self.longest_stall.max(self.stall);
        self.last_applied = self.applied();
        if self.trace {
            self.print_second();
        }
        self.schedule(Duration::from_secs(1), Self::sample);
    }

    fn print_second(&self) {
        let status = self.instances[0].scheduler.status(self.now);
        let suspended = status.types.iter().filter(|workload| workload.is_suspended).count();
        let waiting: usize = status.types.iter().map(|workload| workload.waiting).sum();
        println!(
            "{:.0} s: applied {} held {} rows {} receives {} memory {} waiting {waiting} \
             suspended {suspended} {:?}",
            self.seconds(),
            self.applied(),
            self.held,
            self.database.rows(),
            self.receives,
            status.in_memory,
            status.unready,
        );
    }

    pub fn applied(&self) -> usize {
        self.waits.iter().map(Vec::len).sum()
    }

    pub fn sent(&self) -> usize {
        self.records.len()
    }

    /// Counts expired events that are neither applied nor held.
    pub fn lost(&self) -> usize {
        let is_lost = |(event, record): &(usize, &EventRecord)| {
            self.now >= record.sent_at + self.plan.retention
                && !self.database.is_stored(*event as Event)
        };
        self.records.iter().enumerate().filter(is_lost).count()
    }

    pub fn healthy_dead_letters(&self) -> usize {
        let record = |event: Event| &self.records[event as usize];
        let is_healthy = |event: &Event| !record(*event).is_rejected && !record(*event).crashes;
        self.database.dead_letters().filter(is_healthy).count()
    }

    /// Whether every event is applied or a dead letter.
    pub fn is_done(&self) -> bool {
        self.now >= self.producing_until
            && self.applied() + self.database.dead_letters().count() == self.sent()
    }

    pub fn p99(&self, types: std::ops::Range<usize>) -> Duration {
        self.percentile(99, types)
    }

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
        Input::BatchFinished { .. }
            | Input::Held { .. }
            | Input::Scanned { .. }
            | Input::Leased { .. }
            | Input::Woken { .. }
    )
}
