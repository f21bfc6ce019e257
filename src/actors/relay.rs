//! Sends what appliers have written into the outbox, when its transaction is committed.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use actix::prelude::*;
use chrono::{NaiveDateTime, TimeDelta, Utc};

use super::supervisor::fail;
use crate::event::Tracing;
use crate::outbox::scheduler::{Do, Fate, Input, Message as Waiting, Mind, Order, Settings, Taken};
use crate::outbox::{Letters, Outcome, Outgoing, Room, Rooms, Target, Transport};
use crate::scheduler::TICK;
use crate::store::{
    self, DbConnection, Follower, Hash, Lease, Operator, Store, Subject, Take, TakenMessage,
    TransactionError, Unsent, count_outgoing, due_targets, pause, paused, put_off,
    release_followers, settle_outgoing, take_outgoing,
};
use crate::support::failpoint::{FailPoint, reach};
use crate::telemetry::{Observation, Observer};

/// A look that is not over all goes back so far: longer than it takes to commit what was written, mostly.
const LOOK_BACK: TimeDelta = TimeDelta::seconds(20);

/// The actor.
pub struct Relay {
    mind: Mind<Letter>,
    table: Arc<OutboxTable>,
    carriers: Vec<Arc<Transport>>,
    rooms: Rooms,
    observer: Observer,
    /// Whether each target was said to be in trouble.
    troubled: Vec<bool>,
    /// See [`Supervision`](crate::config::Supervision).
    silent_after: Duration,
}

/// What the Relay's transactions need to know.
pub struct OutboxTable {
    /// Whose messages.
    pub consumer: String,
    /// With connections of its own: the Router counts the others.
    pub store: Store,
    /// By number.
    pub targets: Vec<Target>,
    /// Which traces are recorded.
    pub tracing: Option<Tracing>,
    /// How far the table was taken.
    pub taken: Mutex<TakenUpTo>,
}

/// What was due before a time was taken, but for what the next look finds.
#[derive(Default)]
pub struct TakenUpTo {
    /// By a target's number.
    times: HashMap<usize, NaiveDateTime>,
    /// Looks that found something: what is being taken at the same time says nothing of that.
    finds: u64,
}

/// A message in memory.
pub struct Letter {
    message: Outgoing,
    /// As its row has it, if it was taken from there.
    leased_until: Option<NaiveDateTime>,
    _room: Room,
}

/// What was committed just now.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Committed(pub Letters);

/// Asks whether nothing is under way any more; no new request begins after the first time.
#[derive(Message)]
#[rtype(result = "bool")]
pub struct Finish;

type Work = Waiting<Letter>;

impl Relay {
    /// A relay that sends by `carriers`, which are in the order of the table's targets.
    pub fn new(
        table: Arc<OutboxTable>,
        carriers: Vec<Arc<Transport>>,
        rooms: Rooms,
        give_up_after: Duration,
        silent_after: Duration,
        observer: Observer,
    ) -> Self {
        let settings = |(target, carrier): (&Target, &Arc<Transport>)| Settings {
            max_requests: target.max_requests,
            max_batch: carrier.max_batch(),
            per_second: target.per_second,
            timeout: target.timeout,
            stops_at_dead: target.stops_at_dead,
        };
        let settings = table.targets.iter().zip(&carriers).map(settings).collect();
        let mind = Mind::new(settings, give_up_after, Instant::now());
        let troubled = vec![false; carriers.len()];
        Self { mind, table, carriers, rooms, observer, troubled, silent_after }
    }

    fn proceed(&mut self, context: &mut Context<Self>) {
        while let Some(action) = self.mind.next(Instant::now()) {
            match action {
                Do::Send { target, messages } => self.send(target, messages, context),
                Do::Look { whole } => {
                    let since = (!whole).then_some(LOOK_BACK);
                    let observer = whole.then(|| self.observer.clone());
                    let look = move |table: &OutboxTable| {
                        let found = table.look(since)?;
                        if let Some(Err(error)) = observer.map(|observer| table.count(&observer)) {
                            tracing::debug!(%error, "outgoing messages were not counted");
                        }
                        Ok(found)
                    };
                    self.ask(look, |found| Input::Looked { found: found.ok() }, context);
                }
                Do::Take { target, count } => self.take(target, count, context),
                Do::Settle { messages, free } => self.settle(messages, free, context),
                Do::Pause { target, reason } => self.pause(target, &reason),
            }
        }
        for (number, target) in self.table.targets.iter().enumerate() {
            self.rooms.open(&target.name, self.mind.keeps_up(number));
        }
    }

    fn handle_input(&mut self, input: Input<Letter>, context: &mut Context<Self>) {
        self.mind.handle(Instant::now(), input);
        self.proceed(context);
    }

    /// Runs `work` on a thread that may block, and lets the mind know what `input` makes of the answer.
    fn ask<T: Send + 'static>(
        &self,
        work: impl FnOnce(&OutboxTable) -> Result<T, TransactionError> + Send + 'static,
        input: impl FnOnce(Result<T, String>) -> Input<Letter> + 'static,
        context: &mut Context<Self>,
    ) {
        let table = self.table.clone();
        let asked = tokio::task::spawn_blocking(move || work(&table));
        let asked = tokio::time::timeout(self.silent_after, asked);
        context.spawn(asked.into_actor(self).map(move |answer, relay, context| {
            let answer = match answer {
                Ok(Ok(answer)) => answer.map_err(|error| error.to_string()),
                Ok(Err(panic)) => Err(panic.to_string()),
                Err(_) => return fail(context, "the database does not answer for the outbox"),
            };
            if let Err(reason) = &answer {
                tracing::debug!(reason, "the outbox cannot be used");
            }
            relay.handle_input(input(answer), context);
        }));
    }

    fn send(&self, target: usize, mut messages: Vec<Work>, context: &mut Context<Self>) {
        let carrier = self.carriers[target].clone();
        messages
            .iter_mut()
            .for_each(|waiting| waiting.body.message.trace(self.table.tracing.as_ref()));
        let send = async move {
            let outgoing: Vec<&Outgoing> =
                messages.iter().map(|waiting| &waiting.body.message).collect();
            let outcomes = carrier.send(&outgoing).await;
            messages.into_iter().zip(outcomes).collect::<Vec<_>>()
        };
        context.spawn(send.into_actor(self).map(move |messages, relay, context| {
            reach(FailPoint::AfterSend);
            let last = relay.observe(target, &messages);
            relay.handle_input(Input::Tried { target, messages }, context);
            relay.tell_trouble(target, &last);
        }));
    }

    /// Returns the last reason for which a message was not sent.
    fn observe(&self, target: usize, messages: &[(Work, Outcome)]) -> String {
        let target = self.table.targets[target].name.as_str();
        let mut last = String::new();
        for (waiting, outcome) in messages {
            let message = &waiting.body.message;
            let event_id = message.emission.event_id.as_str();
            let (key, traceparent) = (&message.key, message.emission.traceparent());
            match outcome {
                Outcome::Sent => {
                    let waited = age(message.created_at);
                    let sent = Observation::Sent { target, event_id, key, waited, traceparent };
                    (self.observer)(&sent);
                }
                Outcome::Later { reason, .. } | Outcome::Gone(reason) | Outcome::Never(reason) => {
                    if matches!(outcome, Outcome::Never(_)) {
                        let text = "a message cannot be sent; `hapax outbox list` has it";
                        tracing::warn!(target, event_id, reason, "{text}");
                    }
                    let unsent =
                        Observation::NotSent { target, event_id, key, reason, traceparent };
                    (self.observer)(&unsent);
                    last.clone_from(reason);
                }
            }
        }
        last
    }

    /// Logs changes, not repetitions.
    fn tell_trouble(&mut self, target: usize, reason: &str) {
        let is_in_trouble = self.mind.is_in_trouble(target);
        if is_in_trouble == std::mem::replace(&mut self.troubled[target], is_in_trouble) {
            return;
        }
        let target = self.table.targets[target].name.as_str();
        match is_in_trouble {
            true => tracing::warn!(target, reason, "messages cannot be sent; retrying"),
            false => tracing::info!(target, "messages can be sent again"),
        }
    }

    fn take(&self, target: usize, count: usize, context: &mut Context<Self>) {
        let rooms = self.rooms.clone();
        let lease = self.table.targets[target].lease();
        // It begins at the database, and ends there.
        let leased_until = Instant::now() + lease;
        let take = move |table: &OutboxTable| table.take(target, count, lease, &rooms);
        let input = move |taken: Result<(store::Taken, Vec<Room>), String>| {
            let taken =
                taken.ok().map(|(store::Taken { messages, has_more, is_full, .. }, rooms)| {
                    let with_room = messages.into_iter().zip(rooms);
                    let messages = with_room.map(|(taken, room)| work(taken, room, leased_until));
                    Taken { messages: messages.collect(), has_more, is_full }
                });
            Input::Taken { target, taken }
        };
        self.ask(take, input, context);
    }

    fn settle(
        &self,
        messages: Vec<(usize, Work, Fate)>,
        free: Vec<(usize, String)>,
        context: &mut Context<Self>,
    ) {
        let (mut sent, mut unsent, mut followers) = (Vec::new(), Vec::new(), Vec::new());
        for (target, waiting, fate) in &messages {
            let behind = waiting.order.as_ref().and_then(|order| order.behind);
            let key: Hash = waiting.body.message.key;
            let lease = waiting.body.lease(waiting.leased_until);
            let delta = |pause: &Duration| TimeDelta::from_std(*pause).unwrap_or(TimeDelta::MAX);
            match (fate, behind) {
                (Fate::Sent, _) => sent.push(key),
                (Fate::Later(pause, None), Some(behind)) if !pause.is_zero() => {
                    followers.push(Follower {
                        key,
                        lease,
                        pause: delta(pause),
                        behind,
                        stops_at_dead: self.table.targets[*target].stops_at_dead,
                    });
                }
                (Fate::Later(pause, detail), _) => {
                    let (detail, pause) = (detail.clone(), Some(delta(pause)));
                    unsent.push(Unsent { key, lease, detail, pause });
                }
                (Fate::Dead(detail), _) => {
                    let detail = Some(detail.clone());
                    unsent.push(Unsent { key, lease, detail, pause: None });
                }
            }
        }
        let settle = move |table: &OutboxTable| {
            let name = |target: usize| table.targets[target].name.as_str();
            table.store.transact_here(|tx| {
                settle_outgoing(tx, &sent, &unsent)?;
                let keys = free.iter().map(|(target, key)| (name(*target), key.as_str()));
                release_followers(tx, &table.consumer, keys, TimeDelta::zero())
            })?;
            match followers.is_empty() {
                true => Ok(()),
                false => table.store.transact_here(|tx| put_off(tx, &followers)),
            }
        };
        let input =
            |written: Result<(), String>| Input::Settled { messages, worked: written.is_ok() };
        self.ask(settle, input, context);
    }

    /// Where this is not written down, the next message finds it out again.
    fn pause(&self, target: usize, reason: &str) {
        let name = self.table.targets[target].name.clone();
        let text =
            format!("the target wants no more; `hapax resume --target {name}` goes on with it");
        tracing::warn!(target = name, reason, "{text}");
        let (table, reason) = (self.table.clone(), reason.to_owned());
        tokio::task::spawn_blocking(move || {
            let subject = Subject::Target(name);
            let person = Operator { name: "the target", note: &reason };
            let write = |tx: &mut DbConnection| pause(tx, &table.consumer, &subject, person);
            if let Err(error) = table.store.transact_here(write) {
                tracing::debug!(%error, "a pause was not written down");
            }
        });
    }
}

impl Letter {
    /// In whole seconds where it is reckoned, so that many can be written down at once.
    fn lease(&self, ends_at: Instant) -> Lease {
        let now = Instant::now();
        let seconds = |time: Duration| TimeDelta::seconds(time.as_secs() as i64);
        match self.leased_until {
            Some(until) => Lease::Until(until),
            None if ends_at > now => Lease::EndsIn(seconds(ends_at - now)),
            None => Lease::EndsIn(-seconds(now - ends_at)),
        }
    }
}

fn age(created_at: NaiveDateTime) -> Duration {
    (Utc::now().naive_utc() - created_at).to_std().unwrap_or_default()
}

fn work(taken: TakenMessage, room: Room, leased_until: Instant) -> Work {
    let TakenMessage { message, payload, behind } = taken;
    let order = message.ordering_key.clone().map(|key| Order { key, id: message.id, behind });
    let age = age(message.created_at);
    let tries = message.tries.unsigned_abs();
    let leased = message.next_try;
    let body = Letter { message: (message, payload).into(), leased_until: leased, _room: room };
    Waiting { leased_until, age, tries, order, body }
}

impl OutboxTable {
    fn taken(&self) -> MutexGuard<'_, TakenUpTo> {
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The targets that have due messages, and those that are paused.
    fn look(&self, since: Option<TimeDelta>) -> Result<(Vec<usize>, Vec<usize>), TransactionError> {
        let names: Vec<&str> = self.targets.iter().map(|target| target.name.as_str()).collect();
        self.store.read_here(|tx| {
            let paused = paused(tx, &self.consumer)?;
            let is_paused = |name: &str| {
                let subject = Subject::Target(name.to_owned()).to_string();
                paused.iter().any(|(known, ..)| *known == subject)
            };
            let paused = (0..names.len()).filter(|number| is_paused(names[*number])).collect();
            let due = due_targets(tx, &self.consumer, &names, since)?;
            // What it found may have been due before what was taken last.
            let from = match since {
                Some(since) => Some(tx.database().now()? - since),
                None => None,
            };
            let mut taken = self.taken();
            taken.finds += u64::from(!due.is_empty());
            for target in &due {
                match (from, taken.times.get_mut(target)) {
                    (Some(from), Some(up_to)) => *up_to = from.min(*up_to),
                    (None, Some(_)) => drop(taken.times.remove(target)),
                    (_, None) => {}
                }
            }
            Ok((due, paused))
        })
    }

    fn count(&self, observer: &Observer) -> Result<(), TransactionError> {
        for Target { name, .. } in &self.targets {
            let count = |tx: &mut DbConnection| count_outgoing(tx, &self.consumer, name);
            let (waiting, dead) = self.store.read_here(count)?;
            observer(&Observation::OutboxCounted { target: name, waiting, dead });
        }
        Ok(())
    }

    fn take(
        &self,
        target: usize,
        count: usize,
        lease: Duration,
        rooms: &Rooms,
    ) -> Result<(store::Taken, Vec<Room>), TransactionError> {
        let Target { name, stops_at_dead, .. } = &self.targets[target];
        let (from, finds) = {
            let taken = self.taken();
            (taken.times.get(&target).copied(), taken.finds)
        };
        let take = Take {
            consumer: &self.consumer,
            target: name,
            from,
            limit: i64::try_from(count).unwrap_or(i64::MAX),
            lease: TimeDelta::from_std(lease).unwrap_or(TimeDelta::MAX),
            stops_at_dead: *stops_at_dead,
        };
        let taken = self.store.transact_here(|tx| {
            let mut found = HashMap::new();
            let has_room = |id, bytes| match rooms.take(name, bytes) {
                Some(room) => found.insert(id, room).is_none(),
                None => false,
            };
            let taken = take_outgoing(tx, take, has_room)?;
            let room_of = |taken: &TakenMessage| found.remove(&taken.message.id);
            let rooms = taken.messages.iter().filter_map(room_of).collect();
            Ok((taken, rooms))
        })?;
        let mut known = self.taken();
        if let Some(up_to) = taken.0.up_to.filter(|_| known.finds == finds) {
            known.times.insert(target, up_to);
        }
        drop(known);
        Ok(taken)
    }
}

impl Actor for Relay {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Self::Context) {
        self.proceed(context);
        context.run_interval(TICK, Self::proceed);
    }
}

impl Handler<Committed> for Relay {
    type Result = ();

    fn handle(&mut self, Committed(letters): Committed, context: &mut Self::Context) {
        let now = Instant::now();
        let mut by_target: Vec<Vec<Work>> = self.carriers.iter().map(|_| Vec::new()).collect();
        for (row, room) in letters.rows.into_iter().zip(letters.rooms) {
            let place =
                self.table.targets.iter().position(|target| target.name == row.emission.target);
            let Some(target) = place else { continue };
            let Some(room) = room else {
                self.mind.handle(now, Input::Written { target });
                continue;
            };
            // The lease began when the row was written.
            let age = age(row.created_at);
            let leased_until = now + row.lease.saturating_sub(age);
            let body = Letter { message: row.into(), leased_until: None, _room: room };
            by_target[target].push(Waiting { leased_until, age, tries: 0, order: None, body });
        }
        for (target, messages) in by_target.into_iter().enumerate() {
            self.mind.handle(now, Input::Committed { target, messages });
        }
        self.proceed(context);
    }
}

impl Handler<Finish> for Relay {
    type Result = bool;

    fn handle(&mut self, _: Finish, context: &mut Self::Context) -> bool {
        self.handle_input(Input::Drain, context);
        self.mind.is_idle()
    }
}
