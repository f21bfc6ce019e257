//! Runs the relay scheduler's commands and reports their results.

use std::sync::Arc;
use std::time::{Duration, Instant};

use actix::prelude::*;
use chrono::{NaiveDateTime, TimeDelta, Utc};

use super::table::OutboxTable;
use crate::actors::supervisor::fail;
use crate::outbox::scheduler::{
    Command, Disposition, Input, Leased, Message as Scheduled, Order, RelayScheduler, Settings,
};
use crate::outbox::{
    MemoryPermit, OutboxBatch, Outcome, Outgoing, Target, TargetBudgets, Transport,
};
use crate::scheduler::TICK;
use crate::store::{self, Follower, Hash, Lease, TransactionError, Unsent};
use crate::support::backoff::Jitter;
use crate::support::failpoint::{FailPoint, reach};
use crate::telemetry::{Observation, Observer};

/// How far back a partial scan looks. Longer than most transactions take to commit.
const SCAN_WINDOW: TimeDelta = TimeDelta::seconds(20);

pub struct Relay {
    scheduler: RelayScheduler<PendingMessage>,
    table: Arc<OutboxTable>,
    transports: Vec<Arc<Transport>>,
    budgets: TargetBudgets,
    observer: Observer,
    /// The last logged breaker state of each target.
    was_suspended: Vec<bool>,
    /// Timeout for database calls. See [`Supervision`](crate::config::Supervision).
    query_timeout: Duration,
}

/// A message in memory, with its share of the memory budget.
pub struct PendingMessage {
    message: Outgoing,
    /// The lease expiry stored in the row, if the message was read from the table.
    leased_until: Option<NaiveDateTime>,
    _permit: MemoryPermit,
}

/// The outbox messages of a transaction that has just committed.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Committed(pub OutboxBatch);

/// Stops new requests, and returns whether all in-flight work has completed.
#[derive(Message)]
#[rtype(result = "bool")]
pub struct Finish;

type LeasedMessage = Scheduled<PendingMessage>;

impl Relay {
    /// `transports` must be in the same order as `table.targets`.
    pub fn new(
        table: Arc<OutboxTable>,
        transports: Vec<Arc<Transport>>,
        budgets: TargetBudgets,
        give_up_after: Duration,
        query_timeout: Duration,
        observer: Observer,
    ) -> Self {
        let settings = |(target, transport): (&Target, &Arc<Transport>)| Settings {
            max_requests: target.max_requests,
            max_batch: transport.max_batch(),
            per_second: target.per_second,
            timeout: target.timeout,
            stops_at_dead: target.stops_at_dead,
        };
        let settings = table.targets.iter().zip(&transports).map(settings).collect();
        let scheduler =
            RelayScheduler::new(settings, give_up_after, &Jitter::random(), Instant::now());
        let was_suspended = vec![false; transports.len()];
        Self { scheduler, table, transports, budgets, observer, was_suspended, query_timeout }
    }

    fn run_commands(&mut self, context: &mut Context<Self>) {
        while let Some(command) = self.scheduler.next(Instant::now()) {
            match command {
                Command::Send { target, messages } => self.send(target, messages, context),
                Command::Scan { full } => {
                    let since = (!full).then_some(SCAN_WINDOW);
                    let observer = full.then(|| self.observer.clone());
                    let scan = move |table: &OutboxTable| {
                        let found = table.scan(since)?;
                        if let Some(Err(error)) = observer.map(|observer| table.count(&observer)) {
                            tracing::debug!(%error, "cannot count outbox messages");
                        }
                        Ok(found)
                    };
                    self.query(scan, |found| Input::Scanned { found: found.ok() }, context);
                }
                Command::Lease { target, count } => self.lease(target, count, context),
                Command::Settle { messages, free } => self.settle(messages, free, context),
                Command::Pause { target, reason } => self.pause(target, &reason),
            }
        }
        for (index, target) in self.table.targets.iter().enumerate() {
            self.budgets.set_direct(&target.name, self.scheduler.keeps_up(index));
        }
    }

    fn handle_input(&mut self, input: Input<PendingMessage>, context: &mut Context<Self>) {
        self.scheduler.handle(Instant::now(), input);
        self.run_commands(context);
    }

    /// Runs `work` on a blocking thread, and passes the result to the scheduler through `input`.
    fn query<T: Send + 'static>(
        &self,
        work: impl FnOnce(&OutboxTable) -> Result<T, TransactionError> + Send + 'static,
        input: impl FnOnce(Result<T, String>) -> Input<PendingMessage> + 'static,
        context: &mut Context<Self>,
    ) {
        let table = self.table.clone();
        let task = tokio::task::spawn_blocking(move || work(&table));
        let task = tokio::time::timeout(self.query_timeout, task);
        context.spawn(task.into_actor(self).map(move |result, relay, context| {
            let result = match result {
                Ok(Ok(result)) => result.map_err(|error| error.to_string()),
                Ok(Err(panic)) => Err(panic.to_string()),
                Err(_) => return fail(context, "an outbox database query timed out"),
            };
            if let Err(reason) = &result {
                tracing::debug!(reason, "an outbox database query failed");
            }
            relay.handle_input(input(result), context);
        }));
    }

    fn send(&self, target: usize, mut messages: Vec<LeasedMessage>, context: &mut Context<Self>) {
        let transport = self.transports[target].clone();
        messages
            .iter_mut()
            .for_each(|waiting| waiting.body.message.trace(self.table.tracing.as_ref()));
        let send = async move {
            let outgoing: Vec<&Outgoing> =
                messages.iter().map(|waiting| &waiting.body.message).collect();
            let outcomes = transport.send(&outgoing).await;
            messages.into_iter().zip(outcomes).collect::<Vec<_>>()
        };
        context.spawn(send.into_actor(self).map(move |messages, relay, context| {
            reach(FailPoint::AfterSend);
            let last_error = relay.observe(target, &messages);
            relay.handle_input(Input::Attempted { target, messages }, context);
            relay.log_breaker_change(target, &last_error);
        }));
    }

    /// Reports each outcome to the observer, and returns the last error message.
    fn observe(&self, target: usize, messages: &[(LeasedMessage, Outcome)]) -> String {
        let target = self.table.targets[target].name.as_str();
        let mut last_error = String::new();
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
                Outcome::Transient { reason, .. }
                | Outcome::Gone(reason)
                | Outcome::Permanent(reason) => {
                    if matches!(outcome, Outcome::Permanent(_)) {
                        let text = "the target rejected a message; see `hapax outbox list`";
                        tracing::warn!(target, event_id, reason, "{text}");
                    }
                    let unsent =
                        Observation::NotSent { target, event_id, key, reason, traceparent };
                    (self.observer)(&unsent);
                    last_error.clone_from(reason);
                }
            }
        }
        last_error
    }

    fn log_breaker_change(&mut self, target: usize, reason: &str) {
        let is_suspended = self.scheduler.is_suspended(target);
        if is_suspended == std::mem::replace(&mut self.was_suspended[target], is_suspended) {
            return;
        }
        let target = self.table.targets[target].name.as_str();
        if is_suspended {
            tracing::warn!(target, reason, "target suspended after a failed request; retrying");
        } else {
            tracing::info!(target, "target recovered");
        }
    }

    fn lease(&self, target: usize, count: usize, context: &mut Context<Self>) {
        let budgets = self.budgets.clone();
        let lease = self.table.targets[target].lease();
        // Computed before the query, so the lease expires here no later than in the database.
        let leased_until = Instant::now() + lease;
        let query = move |table: &OutboxTable| table.lease(target, count, lease, &budgets);
        let input = move |leased: Result<(store::LeasedBatch, Vec<MemoryPermit>), String>| {
            let leased = leased.ok().map(
                |(store::LeasedBatch { messages, has_more, is_full, .. }, permits)| {
                    let with_permits = messages.into_iter().zip(permits);
                    let messages =
                        with_permits.map(|(leased, permit)| from_row(leased, permit, leased_until));
                    Leased { messages: messages.collect(), has_more, is_full }
                },
            );
            Input::Leased { target, leased }
        };
        self.query(query, input, context);
    }

    fn settle(
        &self,
        messages: Vec<(usize, LeasedMessage, Disposition)>,
        free: Vec<(usize, String)>,
        context: &mut Context<Self>,
    ) {
        let (mut sent, mut unsent, mut followers) = (Vec::new(), Vec::new(), Vec::new());
        for (target, waiting, disposition) in &messages {
            let predecessor = waiting.order.as_ref().and_then(|order| order.predecessor);
            let key: Hash = waiting.body.message.key;
            let lease = waiting.body.lease(waiting.leased_until);
            let delta = |pause: &Duration| TimeDelta::from_std(*pause).unwrap_or(TimeDelta::MAX);
            match (disposition, predecessor) {
                (Disposition::Sent, _) => sent.push(key),
                (Disposition::Retry(pause, None), Some(predecessor)) if !pause.is_zero() => {
                    followers.push(Follower {
                        key,
                        lease,
                        delay: delta(pause),
                        predecessor,
                        stops_at_dead: self.table.targets[*target].stops_at_dead,
                    });
                }
                (Disposition::Retry(pause, detail), _) => {
                    let (detail, pause) = (detail.clone(), Some(delta(pause)));
                    unsent.push(Unsent { key, lease, detail, delay: pause });
                }
                (Disposition::Dead(detail), _) => {
                    let detail = Some(detail.clone());
                    unsent.push(Unsent { key, lease, detail, delay: None });
                }
            }
        }
        let settle = move |table: &OutboxTable| table.settle(&sent, &unsent, &followers, &free);
        let input =
            |written: Result<(), String>| Input::Settled { messages, succeeded: written.is_ok() };
        self.query(settle, input, context);
    }

    /// Stores the target's pause. If the write fails, the next HTTP 410 triggers another write.
    fn pause(&self, target: usize, reason: &str) {
        let name = self.table.targets[target].name.clone();
        let text =
            format!("target paused after HTTP 410; resume with `hapax resume --target {name}`");
        tracing::warn!(target = name, reason, "{text}");
        let (table, reason) = (self.table.clone(), reason.to_owned());
        tokio::task::spawn_blocking(move || {
            if let Err(error) = table.pause(name, &reason) {
                tracing::debug!(%error, "cannot record that the target is paused");
            }
        });
    }
}

impl PendingMessage {
    /// An estimated expiry is rounded to whole seconds, so that one statement can update many rows.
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

fn from_row(
    leased: crate::store::LeasedMessage,
    permit: MemoryPermit,
    leased_until: Instant,
) -> LeasedMessage {
    let crate::store::LeasedMessage { message, payload, predecessor } = leased;
    let order = message.ordering_key.clone().map(|key| Order { key, id: message.id, predecessor });
    let age = age(message.created_at);
    let attempts = message.tries.unsigned_abs();
    let expiry = message.next_try;
    let body = PendingMessage {
        message: (message, payload).into(),
        leased_until: expiry,
        _permit: permit,
    };
    Scheduled { leased_until, age, attempts, order, body }
}

impl Actor for Relay {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Self::Context) {
        self.run_commands(context);
        context.run_interval(TICK, Self::run_commands);
    }
}

impl Handler<Committed> for Relay {
    type Result = ();

    fn handle(&mut self, Committed(outgoing): Committed, context: &mut Self::Context) {
        let now = Instant::now();
        let mut by_target: Vec<Vec<LeasedMessage>> =
            self.transports.iter().map(|_| Vec::new()).collect();
        for (row, permit) in outgoing.rows.into_iter().zip(outgoing.permits) {
            let index =
                self.table.targets.iter().position(|target| target.name == row.emission.target);
            let Some(target) = index else { continue };
            let Some(permit) = permit else {
                self.scheduler.handle(now, Input::Written { target });
                continue;
            };
            // The lease began when the row was written.
            let age = age(row.created_at);
            let leased_until = now + row.lease.saturating_sub(age);
            let body = PendingMessage { message: row.into(), leased_until: None, _permit: permit };
            by_target[target].push(Scheduled { leased_until, age, attempts: 0, order: None, body });
        }
        for (target, messages) in by_target.into_iter().enumerate() {
            self.scheduler.handle(now, Input::Committed { target, messages });
        }
        self.run_commands(context);
    }
}

impl Handler<Finish> for Relay {
    type Result = bool;

    fn handle(&mut self, _: Finish, context: &mut Self::Context) -> bool {
        self.handle_input(Input::Drain, context);
        self.scheduler.is_idle()
    }
}
