//! Deletes settled messages from their queue, in batches.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use tokio::time::Instant;

use super::delivery::Delivery;
use super::router::{Happened, Router};
use crate::cmq::{Client, CmqError, DeleteFailure, ErrorClass, MAX_BATCH_MESSAGES};
use crate::config::Queue;
use crate::scheduler::{Input, Message as Waiting};
use crate::telemetry::{Observation, Observer};

/// How long a handle waits for others to share its request.
const LINGER: Duration = Duration::from_millis(5);
/// Delete requests in the air at the same time: from afar, four would take less than is polled.
const MAX_CONCURRENT_REQUESTS: usize = 16;
/// First and longest pause after a failed request.
const RETRY_PAUSES: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(2));

/// The actor, one a queue.
pub struct Acker {
    /// The queue's place among the service's queues.
    number: usize,
    queue: Arc<Queue>,
    client: Client,
    router: Addr<Router>,
    observer: Observer,
    waiting: Vec<Handle>,
    /// Handles of a request that was refused as a whole: each is tried alone, to find the one to blame.
    suspects: VecDeque<Handle>,
    requests: usize,
    lingering: bool,
    /// No request before this, after one failed.
    paused_until: Option<Instant>,
    /// The next one, if the next request fails, too.
    pause: Duration,
}

struct Handle {
    receipt: String,
    message_id: String,
    /// When the queue hands its message out again, and the handle is dead.
    expires_at: Instant,
    tried: bool,
}

/// Each message is answered in the end by [`Input::Deleted`] or [`Input::NotDeleted`].
#[derive(actix::Message)]
#[rtype(result = "()")]
pub struct Delete(pub Vec<Waiting<Delivery>>);

impl Acker {
    /// Deletes from `queue` through `client`.
    pub fn new(
        number: usize,
        queue: Arc<Queue>,
        client: Client,
        router: Addr<Router>,
        observer: Observer,
    ) -> Self {
        Self {
            number,
            queue,
            client,
            router,
            observer,
            waiting: Vec::new(),
            suspects: VecDeque::new(),
            requests: 0,
            lingering: false,
            paused_until: None,
            pause: RETRY_PAUSES.0,
        }
    }

    /// Sends full batches at once, and what else waits when the linger is over.
    fn flush(&mut self, linger_is_over: bool, context: &mut Context<Self>) {
        if self.paused_until.is_some_and(|until| Instant::now() < until) {
            return;
        }
        self.paused_until = None;
        // As many as one answer had need not wait for others.
        let enough = if linger_is_over { 1 } else { MAX_BATCH_MESSAGES };
        while self.requests < MAX_CONCURRENT_REQUESTS {
            let batch = match self.suspects.pop_front() {
                Some(suspect) => vec![suspect],
                None if self.waiting.len() >= enough => {
                    // The newest first: where there are more than can be deleted in time, the oldest handles are dead anyway.
                    self.waiting.split_off(self.waiting.len().saturating_sub(MAX_BATCH_MESSAGES))
                }
                None => break,
            };
            self.delete(batch, context);
        }
        self.linger(context);
    }

    fn linger(&mut self, context: &mut Context<Self>) {
        let may_send = self.requests < MAX_CONCURRENT_REQUESTS;
        if may_send && !self.waiting.is_empty() && !std::mem::replace(&mut self.lingering, true) {
            context.run_later(LINGER, |acker, context| {
                acker.lingering = false;
                acker.flush(true, context);
            });
        }
    }

    /// A handle that has expired is tried once, for its time is known roughly, and not again.
    fn delete(&mut self, batch: Vec<Handle>, context: &mut Context<Self>) {
        let is_dead = |handle: &Handle| handle.tried && Instant::now() >= handle.expires_at;
        let (dead, batch): (Vec<Handle>, Vec<Handle>) = batch.into_iter().partition(is_dead);
        dead.iter().for_each(|handle| self.give_up(handle, "its receipt handle has expired"));
        if batch.is_empty() {
            return;
        }
        self.requests += 1;
        let (client, queue) = (self.client.clone(), self.queue.clone());
        let request = async move {
            let handles: Vec<&str> = batch.iter().map(|handle| handle.receipt.as_str()).collect();
            let result = client.batch_delete_message(queue.name_at_endpoint(), &handles).await;
            (batch, result)
        };
        context.spawn(request.into_actor(self).map(|(batch, result), acker, context| {
            acker.requests -= 1;
            match result {
                Ok(failures) => acker.deleted(batch, &failures, context),
                Err(error) => acker.failed(batch, &error, context),
            }
            acker.flush(false, context);
        }));
    }

    /// A handle that the queue could not delete for the moment is tried again; one that it refuses
    /// is dead.
    fn deleted(
        &mut self,
        batch: Vec<Handle>,
        failures: &[DeleteFailure],
        context: &mut Context<Self>,
    ) {
        let failed: HashMap<&str, &DeleteFailure> =
            failures.iter().map(|failure| (failure.receipt_handle.as_str(), failure)).collect();
        let (mut again, mut count, mut reason) = (Vec::new(), 0, String::new());
        for handle in batch {
            match failed.get(handle.receipt.as_str()) {
                None => {
                    count += 1;
                    let (queue, message_id) = (&self.queue.name, &handle.message_id);
                    (self.observer)(&Observation::Deleted { queue, message_id });
                }
                Some(DeleteFailure { code, message, .. })
                    if ErrorClass::of(*code, message).is_retryable() =>
                {
                    reason = format!("the queue does not delete: {code}: {message}");
                    again.push(handle);
                }
                Some(DeleteFailure { code, message, .. }) => {
                    self.give_up(&handle, &format!("the queue refused it with {code}: {message}"));
                }
            }
        }
        self.router.do_send(Happened::now(Input::Deleted { queue: self.number, count }));
        match again.is_empty() {
            true => self.pause = RETRY_PAUSES.0,
            false => self.try_again(again, ErrorClass::Transient, reason, context),
        }
    }

    fn not_deleted(&self, given_up: usize, why: String) {
        let input = Input::NotDeleted { queue: self.number, given_up };
        self.router.do_send(Happened::and_said(input, why));
    }

    fn failed(&mut self, batch: Vec<Handle>, error: &CmqError, context: &mut Context<Self>) {
        let (queue, reason) = (self.queue.name.as_str(), error.to_string());
        tracing::debug!(queue, reason, "a delete failed; retrying");
        (self.observer)(&Observation::DeleteFailed { queue, reason: &reason });
        match error.class() {
            ErrorClass::Permanent | ErrorClass::HandleExpired if batch.len() > 1 => {
                self.suspects.extend(batch);
            }
            ErrorClass::Permanent | ErrorClass::HandleExpired => self.give_up(&batch[0], &reason),
            class => self.try_again(batch, class, reason, context),
        }
    }

    fn try_again(
        &mut self,
        batch: Vec<Handle>,
        class: ErrorClass,
        reason: String,
        context: &mut Context<Self>,
    ) {
        self.not_deleted(0, reason);
        self.waiting.extend(batch.into_iter().map(|handle| Handle { tried: true, ..handle }));
        // Requests that fail together are one failure.
        if self.paused_until.is_some_and(|until| Instant::now() < until) {
            return;
        }
        let pause = self.pause.max(class.min_pause());
        self.pause = (self.pause * 2).min(RETRY_PAUSES.1);
        self.paused_until = Some(Instant::now() + pause);
        context.run_later(pause, |acker, context| acker.flush(true, context));
    }

    fn give_up(&self, handle: &Handle, why: &str) {
        let (queue, message_id) = (self.queue.name.as_str(), handle.message_id.as_str());
        tracing::info!(queue, message_id, why, "not deleted; it will be when it comes again");
        (self.observer)(&Observation::NotDeleted { queue, message_id, why });
        self.not_deleted(1, why.to_owned());
    }
}

impl Actor for Acker {
    type Context = Context<Self>;
}

impl Handler<Delete> for Acker {
    type Result = ();

    fn handle(&mut self, Delete(messages): Delete, context: &mut Self::Context) {
        self.waiting.extend(messages.into_iter().map(|message| Handle {
            // Not the body, whose bytes are not counted any more.
            receipt: message.body.message.receipt_handle.clone(),
            message_id: message.body.message.msg_id.clone(),
            expires_at: message.returns_at.into(),
            tried: false,
        }));
        self.flush(false, context);
    }
}
