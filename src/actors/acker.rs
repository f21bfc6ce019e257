//! The Acker deletes settled messages from one queue in batches, and retries failed deletes.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use tokio::time::Instant;

use super::messages::{Completion, Delete};
use crate::cmq::{Client, CmqError, DeleteFailure, ErrorClass, MAX_BATCH_MESSAGES};
use crate::config::Queue;
use crate::scheduler::Input;
use crate::support::backoff::{Backoff, Jitter};
use crate::telemetry::{Observation, Observer};

/// How long to wait for a batch to fill.
const LINGER: Duration = Duration::from_millis(5);
/// High enough for deletes to keep up with polls over a high-latency link.
const MAX_CONCURRENT_REQUESTS: usize = 16;
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));

pub struct Acker {
    queue_index: usize,
    queue: Arc<Queue>,
    client: Client,
    router: Recipient<Completion>,
    observer: Observer,
    waiting: Vec<Handle>,
    /// Receipt handles from a rejected request. Each is retried alone to find the invalid handle.
    suspects: VecDeque<Handle>,
    requests: usize,
    lingering: bool,
    /// No request is sent before this time.
    retry_at: Option<Instant>,
    /// The latest backoff delay since the last successful request.
    backoff: Option<Duration>,
}

struct Handle {
    receipt: String,
    message_id: String,
    /// The end of the visibility timeout, which invalidates the receipt handle.
    expires_at: Instant,
    attempted: bool,
}

impl Acker {
    pub fn new(
        queue_index: usize,
        queue: Arc<Queue>,
        client: Client,
        router: Recipient<Completion>,
        observer: Observer,
    ) -> Self {
        Self {
            queue_index,
            queue,
            client,
            router,
            observer,
            waiting: Vec::new(),
            suspects: VecDeque::new(),
            requests: 0,
            lingering: false,
            retry_at: None,
            backoff: None,
        }
    }

    /// Sends full batches at once, and partial ones after the linger time.
    fn flush(&mut self, linger_is_over: bool, context: &mut Context<Self>) {
        if self.retry_at.is_some_and(|until| Instant::now() < until) {
            return;
        }
        self.retry_at = None;
        let min_len = if linger_is_over { 1 } else { MAX_BATCH_MESSAGES };
        while self.requests < MAX_CONCURRENT_REQUESTS {
            let batch = match self.suspects.pop_front() {
                Some(suspect) => vec![suspect],
                None if self.waiting.len() >= min_len => {
                    // Newest first: if deletes fall behind, the oldest handles have expired anyway.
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

    /// Every handle gets at least one attempt, because its expiry time is only an estimate.
    fn delete(&mut self, batch: Vec<Handle>, context: &mut Context<Self>) {
        let is_expired = |handle: &Handle| handle.attempted && Instant::now() >= handle.expires_at;
        let (expired, batch): (Vec<Handle>, Vec<Handle>) = batch.into_iter().partition(is_expired);
        expired.iter().for_each(|handle| self.abandon(handle, "the receipt handle has expired"));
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
                Ok(failures) => acker.on_response(batch, &failures, context),
                Err(error) => acker.on_error(batch, &error, context),
            }
            acker.flush(false, context);
        }));
    }

    /// Retries the handles that failed with a transient error, and abandons other failed ones.
    fn on_response(
        &mut self,
        batch: Vec<Handle>,
        failures: &[DeleteFailure],
        context: &mut Context<Self>,
    ) {
        let failed: HashMap<&str, &DeleteFailure> =
            failures.iter().map(|failure| (failure.receipt_handle.as_str(), failure)).collect();
        let (mut to_retry, mut count, mut reason) = (Vec::new(), 0, String::new());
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
                    reason = format!("delete failed with code {code}: {message}");
                    to_retry.push(handle);
                }
                Some(DeleteFailure { code, message, .. }) => {
                    self.abandon(&handle, &format!("delete rejected with code {code}: {message}"));
                }
            }
        }
        self.router.do_send(Completion::ok(Input::Deleted { queue: self.queue_index, count }));
        if to_retry.is_empty() {
            self.backoff = None;
        } else {
            self.retry(to_retry, ErrorClass::Transient, reason, context);
        }
    }

    fn not_deleted(&self, abandoned: usize, why: String) {
        let input = Input::NotDeleted { queue: self.queue_index, abandoned };
        self.router.do_send(Completion::new(input, why));
    }

    fn on_error(&mut self, batch: Vec<Handle>, error: &CmqError, context: &mut Context<Self>) {
        let (queue, reason) = (self.queue.name.as_str(), error.to_string());
        tracing::debug!(queue, reason, "delete request failed; retrying");
        (self.observer)(&Observation::DeleteFailed { queue, reason: &reason });
        match error.class() {
            ErrorClass::Permanent | ErrorClass::HandleExpired if batch.len() > 1 => {
                self.suspects.extend(batch);
            }
            ErrorClass::Permanent | ErrorClass::HandleExpired => self.abandon(&batch[0], &reason),
            class => self.retry(batch, class, reason, context),
        }
    }

    fn retry(
        &mut self,
        batch: Vec<Handle>,
        class: ErrorClass,
        reason: String,
        context: &mut Context<Self>,
    ) {
        self.not_deleted(0, reason);
        self.waiting.extend(batch.into_iter().map(|handle| Handle { attempted: true, ..handle }));
        // Concurrent requests that fail together count as one failure.
        if self.retry_at.is_some_and(|until| Instant::now() < until) {
            return;
        }
        let backoff = RETRY_BACKOFF.after(self.backoff);
        self.backoff = Some(backoff);
        let delay = Jitter::random().apply(backoff).max(class.min_pause());
        self.retry_at = Some(Instant::now() + delay);
        context.run_later(delay, |acker, context| acker.flush(true, context));
    }

    fn abandon(&self, handle: &Handle, why: &str) {
        let (queue, message_id) = (self.queue.name.as_str(), handle.message_id.as_str());
        tracing::info!(queue, message_id, why, "cannot delete message; will retry on redelivery");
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
            // Do not keep the body, which no longer counts against the memory budget.
            receipt: message.body.message.receipt_handle.clone(),
            message_id: message.body.message.msg_id.clone(),
            expires_at: message.visible_at.into(),
            attempted: false,
        }));
        self.flush(false, context);
    }
}
