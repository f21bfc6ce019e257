//! The Router: its [`Mind`] decides, and it carries the decisions to the other actors.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use actix::prelude::*;

use super::acker::{Acker, Delete};
use super::applier::{Applier, Apply};
use super::delivery::Delivery;
use super::keeper::HeldStore;
use super::received::Received;
use super::receiver::{Poll, Receiver};
use super::supervisor::{SupervisorHandle, fail};
use crate::scheduler::{Do, Input, Mind, Status, Unready};
use crate::telemetry::Observation;

/// The other actors, by the numbers of their queues and event types.
pub struct Others {
    /// By queue.
    pub receivers: Vec<Addr<Receiver>>,
    /// By queue.
    pub ackers: Vec<Addr<Acker>>,
    /// By event type.
    pub appliers: Vec<Addr<Applier>>,
    /// For `held_message`. It is no actor.
    pub keeper: Arc<HeldStore>,
}

/// The actor.
pub struct Router {
    mind: Mind<Delivery>,
    others: Others,
    /// Where one connection that hangs stops all that come later: who ends the process.
    last_resort: Option<SupervisorHandle>,
    received: Received,
    /// What was said last of the database that cannot be used.
    database_said: String,
    /// What was said last of each queue that could not be polled.
    queues_said: Vec<String>,
    /// Transactions that do not end, as it was logged last.
    frozen: usize,
    /// What does not work, as it was logged last.
    troubles: BTreeMap<String, String>,
}

/// An answer to what the mind wanted done.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Happened {
    /// The answer.
    pub input: Input<Delivery>,
    /// Why something does not work, for a person.
    pub said: String,
}

impl Happened {
    /// An answer of which nothing is to be said.
    pub fn now(input: Input<Delivery>) -> Self {
        Self::and_said(input, String::new())
    }

    /// An answer with what was said of it.
    pub fn and_said(input: Input<Delivery>, said: String) -> Self {
        Self { input, said }
    }
}

/// What can be seen of the Router.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct View {
    /// In numbers.
    pub status: Status,
    /// What does not work, and why; empty when work that is offered is done.
    pub troubles: BTreeMap<String, String>,
    /// Whether nothing is in memory.
    pub is_empty: bool,
}

/// Asks for a [`View`].
#[derive(Message)]
#[rtype(result = "View")]
pub struct Watch;

impl Router {
    /// A router that begins to work at once.
    pub fn new(
        mind: Mind<Delivery>,
        others: Others,
        last_resort: Option<SupervisorHandle>,
        received: Received,
    ) -> Self {
        let queues_said = vec![String::new(); others.receivers.len()];
        let (database_said, frozen, troubles) = (String::new(), 0, BTreeMap::new());
        Self { mind, others, last_resort, received, database_said, queues_said, frozen, troubles }
    }

    /// Does what is to be done now, and comes back when time may have brought more.
    fn proceed(&mut self) {
        while let Some(action) = self.mind.next(Instant::now()) {
            self.carry_out(action);
        }
    }

    fn carry_out(&mut self, action: Do<Delivery>) {
        match action {
            Do::Poll { queue, count } => self.others.receivers[queue].do_send(Poll { count }),
            Do::Apply { batch, event_type, messages, time_limit } => {
                self.others.appliers[event_type].do_send(Apply { batch, messages, time_limit });
            }
            Do::Delete { queue, mut messages } => {
                let count = messages.len();
                messages.retain(|message| message.body.settle());
                let settled = messages.iter().map(|message| &*message.body.message);
                let name = &self.others.keeper.queues[queue].name;
                self.received.settle(name, settled);
                messages.retain(|message| self.check_handle(&message.body));
                self.mind.skip_deletes(queue, count - messages.len());
                self.others.ackers[queue].do_send(Delete(messages));
            }
            Do::Park { messages } => self.others.keeper.park(messages),
            Do::Look => self.others.keeper.look(self.mind.is_down()),
            Do::Take { event_type, count, lease } => {
                self.others.keeper.take(event_type, count, lease);
            }
        }
    }

    /// Returns whether a settled message can be deleted, and reports it if not.
    fn check_handle(&self, delivery: &Delivery) -> bool {
        if !delivery.message.receipt_handle.is_empty() {
            return true;
        }
        let (queue, message_id) = (delivery.queue.name.as_str(), delivery.message.msg_id.as_str());
        let why = "the response has no usable receiptHandle";
        tracing::warn!(queue, message_id, why, "not deleted; the queue will deliver it again");
        (self.others.keeper.observer)(&Observation::NotDeleted { queue, message_id, why });
        false
    }

    fn remember(&mut self, happened: &Happened) {
        match happened.input {
            Input::PollFailed { queue, .. } | Input::NotDeleted { queue, .. } => {
                self.queues_said[queue].clone_from(&happened.said);
            }
            _ if !happened.said.is_empty() => self.database_said.clone_from(&happened.said),
            _ => {}
        }
    }

    fn troubles_in(&self, status: &Status) -> BTreeMap<String, String> {
        let trouble = |reason: &Unready| {
            match reason {
            Unready::DatabaseDown => ("database".to_owned(), self.database_said.clone()),
            Unready::DatabaseSilent => ("database".to_owned(), "it does not answer".to_owned()),
            Unready::Stalled => {
                let stuck = self.others.keeper.event_types.iter().zip(&status.types);
                let stuck = stuck.filter(|(_, seen)| seen.is_closed || seen.waiting > 0);
                let names: Vec<&str> = stuck.map(|(name, _)| name.as_str()).collect();
                let names = names.join(", ");
                let reason = format!("none is applied of {names}: `hapax held causes` says why");
                ("events".to_owned(), reason)
            }
            Unready::QueueFails(queue) => {
                let name = &self.others.keeper.queues[*queue].name;
                (format!("queue/{name}"), self.queues_said[*queue].clone())
            }
            Unready::TableFull => (
                "held_message".to_owned(),
                "it has as many bytes as held.max_mib allows; `hapax held causes` says of what; settle \
                 them, or raise the limit"
                    .to_owned(),
            ),
            Unready::ParkingRefused => ("held_message".to_owned(), self.database_said.clone()),
            Unready::Frozen => (
                "database".to_owned(),
                "connections do not come back".to_owned(),
            ),
            Unready::Beginning => {
                ("start".to_owned(), "not every queue has answered yet".to_owned())
            }
            Unready::Draining => ("service".to_owned(), "it is about to end".to_owned()),
        }
        };
        status.unready.iter().map(trouble).collect()
    }

    fn tell_frozen(&mut self, status: &Status) {
        let frozen = status.types.iter().map(|seen| seen.frozen).sum();
        if frozen > std::mem::replace(&mut self.frozen, frozen) {
            let types = self.others.keeper.event_types.iter().zip(&status.types);
            let types: Vec<&String> =
                types.filter(|(_, seen)| seen.frozen > 0).map(|(name, _)| name).collect();
            tracing::error!(
                event_types = ?types,
                "a transaction does not end: its events are held, and its connection is lost until it does, or until the \
                 service is started anew; give all that the applier waits for a time limit"
            );
        }
    }

    /// Logs changes, not repetitions.
    fn tell_troubles(&mut self) {
        let status = self.mind.status(Instant::now());
        self.tell_frozen(&status);
        let troubles = self.troubles_in(&status);
        for (part, reason) in &troubles {
            if !self.troubles.contains_key(part) && !is_said_elsewhere(part) {
                tracing::warn!(part, reason, "{}", begins(part));
            }
        }
        let is_over = |part: &&String| !troubles.contains_key(*part) && !is_said_elsewhere(part);
        for part in self.troubles.keys().filter(is_over) {
            tracing::info!(part, "{}", ends(part));
        }
        self.troubles = troubles;
    }
}

/// That it starts or ends is said by whoever does it.
fn is_said_elsewhere(part: &str) -> bool {
    matches!(part, "start" | "service")
}

fn begins(part: &str) -> &'static str {
    match part {
        "database" => "the database cannot be used; retrying",
        "held_message" => "messages cannot be held",
        "events" => "nothing is applied",
        _ => "the queue does not answer as it should; retrying",
    }
}

fn ends(part: &str) -> &'static str {
    match part {
        "database" => "the database can be used again",
        "held_message" => "messages can be held again",
        "events" => "events are applied again",
        _ => "the queue answers again",
    }
}

impl Actor for Router {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Self::Context) {
        self.proceed();
        context.run_interval(crate::scheduler::TICK, |router, context| {
            router.proceed();
            router.tell_troubles();
            let reason = "connections to the database do not come back";
            match (router.mind.is_stuck(Instant::now()), &router.last_resort) {
                // The thread that hangs keeps the file's only lock.
                (true, Some(board)) => board.give_up(reason.to_owned()),
                // The threads of the old connections are lost until they end.
                (true, None) => fail(context, reason),
                (false, _) => {}
            }
        });
    }
}

impl Handler<Happened> for Router {
    type Result = ();

    fn handle(&mut self, happened: Happened, _: &mut Self::Context) {
        self.remember(&happened);
        self.mind.handle(Instant::now(), happened.input);
        self.proceed();
    }
}

impl Handler<Watch> for Router {
    type Result = MessageResult<Watch>;

    fn handle(&mut self, _: Watch, _: &mut Self::Context) -> Self::Result {
        let status = self.mind.status(Instant::now());
        let troubles = self.troubles_in(&status);
        MessageResult(View { status, troubles, is_empty: self.mind.is_empty() })
    }
}
