//! The Router drives the [`Scheduler`] and sends its commands to the other actors.

use std::sync::Arc;
use std::time::Instant;

use actix::prelude::*;

use super::delivery::Delivery;
use super::health::{CONNECTIONS_HUNG, Health};
use super::held_store::HeldStore;
use super::messages::{Apply, Completion, Delete, GetStatus, Poll, RouterStatus};
use super::supervisor::{SupervisorHandle, fail};
use super::unsettled::UnsettledMessages;
use crate::scheduler::{Command, Scheduler};
use crate::telemetry::Observation;

/// The executors of the scheduler's commands, indexed by queue or event type.
pub struct Workers {
    pub receivers: Vec<Recipient<Poll>>,
    pub ackers: Vec<Recipient<Delete>>,
    pub appliers: Vec<Recipient<Apply>>,
    pub held_store: Arc<HeldStore>,
}

pub struct Router {
    scheduler: Scheduler<Delivery>,
    workers: Workers,
    /// Set for SQLite, where only a process restart recovers from a hung connection.
    escalate_to: Option<SupervisorHandle>,
    received: UnsettledMessages,
    health: Health,
}

impl Router {
    pub fn new(
        scheduler: Scheduler<Delivery>,
        workers: Workers,
        escalate_to: Option<SupervisorHandle>,
        received: UnsettledMessages,
    ) -> Self {
        let queues = workers.held_store.queues.iter().map(|queue| queue.name.clone()).collect();
        let health = Health::new(queues, workers.held_store.event_types.clone());
        Self { scheduler, workers, escalate_to, received, health }
    }

    fn run_commands(&mut self) {
        while let Some(command) = self.scheduler.next(Instant::now()) {
            self.execute(command);
        }
    }

    fn execute(&mut self, command: Command<Delivery>) {
        match command {
            Command::Poll { queue, count } => self.workers.receivers[queue].do_send(Poll { count }),
            Command::Apply { batch, event_type, messages, timeout } => {
                self.workers.appliers[event_type].do_send(Apply { batch, messages, timeout });
            }
            Command::Delete { queue, mut messages } => {
                let count = messages.len();
                messages.retain(|message| message.body.settle());
                let settled = messages.iter().map(|message| &*message.body.message);
                let name = &self.workers.held_store.queues[queue].name;
                self.received.settle(name, settled);
                messages.retain(|message| self.check_handle(&message.body));
                self.scheduler.skip_deletes(queue, count - messages.len());
                self.workers.ackers[queue].do_send(Delete(messages));
            }
            Command::Hold { messages } => self.workers.held_store.hold(messages),
            Command::WakeHeld(wake) => self.workers.held_store.wake(wake),
            Command::ScanHeld => self.workers.held_store.scan(self.scheduler.is_down()),
            Command::LeaseHeld { event_type, count, lease } => {
                self.workers.held_store.lease(event_type, count, lease);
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
        tracing::warn!(queue, message_id, why, "cannot delete message; it will be redelivered");
        (self.workers.held_store.observer)(&Observation::NotDeleted { queue, message_id, why });
        false
    }
}

impl Actor for Router {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Self::Context) {
        self.run_commands();
        context.run_interval(crate::scheduler::TICK, |router, context| {
            router.run_commands();
            router.health.log_changes(&router.scheduler.status(Instant::now()));
            match (router.scheduler.is_stuck(Instant::now()), &router.escalate_to) {
                // The hung thread holds the database file's write lock.
                (true, Some(supervisor)) => supervisor.escalate(CONNECTIONS_HUNG.to_owned()),
                // Restart with a new pool. The hung threads leak until they return.
                (true, None) => fail(context, CONNECTIONS_HUNG),
                (false, _) => {}
            }
        });
    }
}

impl Handler<Completion> for Router {
    type Result = ();

    fn handle(&mut self, completion: Completion, _: &mut Self::Context) {
        self.health.record_error(&completion);
        self.scheduler.handle(Instant::now(), completion.input);
        self.run_commands();
    }
}

impl Handler<GetStatus> for Router {
    type Result = MessageResult<GetStatus>;

    fn handle(&mut self, _: GetStatus, _: &mut Self::Context) -> Self::Result {
        let status = self.scheduler.status(Instant::now());
        let health_issues = self.health.issues(&status);
        MessageResult(RouterStatus { status, health_issues, is_empty: self.scheduler.is_empty() })
    }
}
