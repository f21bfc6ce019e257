//! The Receiver polls one queue at the Router's request and decodes the messages.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use tokio::time::Instant;

use super::delivery::Delivery;
use super::messages::{Completion, Poll};
use super::routes::Routes;
use super::unsettled::UnsettledMessages;
use crate::cmq::{self, Client, CmqError, MAX_BATCH_MESSAGES};
use crate::config::Queue;
use crate::event::Envelope;
use crate::scheduler::{Input, Message, Source};
use crate::telemetry::{Observation, Observer};

/// Larger responses are decoded on a blocking thread, to keep the actor thread responsive.
const MAX_INLINE_DECODE_BYTES: usize = 64 << 10;
/// Warn when a message's age exceeds this fraction of `max_unacked`.
const AGE_WARNING_RATIO: f64 = 0.7;
/// CMQ's default visibility timeout, assumed until a message reveals the real one.
pub const DEFAULT_VISIBILITY: Duration = Duration::from_secs(30);
/// CMQ timestamps are whole seconds, so a derived duration can be off by one second.
const PRECISION: Duration = Duration::from_secs(1);
/// Warn if the visibility timeout allows fewer deliveries than this before a message expires.
const MIN_DELIVERIES: u32 = 4;

/// A larger `dequeueCount` is ignored. It could overflow `held_message.tries`.
const MAX_DELIVERIES: u32 = 1_000_000;

/// The target number of events per poll when `envelope.split` is set.
const EVENTS_PER_POLL: usize = 2_048;

/// Called with a queue's name for each message whose split array is empty. This is not an
/// [`Observation`], because released programs match that enum exhaustively.
pub type OnEmpty = Arc<dyn Fn(&str) + Send + Sync>;

/// Turns received messages into the scheduler's input.
pub struct Decoder {
    pub routes: Arc<Routes>,
    pub on_empty: OnEmpty,
}

impl Decoder {
    pub fn decode(
        &self,
        queue_index: usize,
        queue: &Arc<Queue>,
        messages: Vec<Arc<cmq::Message>>,
        received_at: Instant,
        visibility: Duration,
    ) -> Vec<Message<Delivery>> {
        let (source, mut events) = (Source::Queue(queue_index), Vec::with_capacity(messages.len()));
        for message in messages {
            let deliveries = u32::try_from(message.dequeue_count)
                .ok()
                .filter(|count| (1..=MAX_DELIVERIES).contains(count))
                .unwrap_or(1);
            for delivery in Delivery::received(queue, message, received_at, &*self.on_empty) {
                events.push(delivery.into_message(source, &self.routes, deliveries, visibility));
            }
        }
        events
    }
}

pub struct Receiver {
    queue_index: usize,
    queue: Arc<Queue>,
    client: Client,
    decoder: Arc<Decoder>,
    router: Recipient<Completion>,
    observer: Observer,
    visibility: Duration,
    has_old_messages: bool,
    has_responded: bool,
    /// Maximum messages per poll. Reduced when responses time out or are too large.
    poll_limit: usize,
    received: UnsettledMessages,
}

impl Receiver {
    pub fn new(
        queue_index: usize,
        queue: Arc<Queue>,
        client: Client,
        decoder: Arc<Decoder>,
        router: Recipient<Completion>,
        observer: Observer,
        received: UnsettledMessages,
    ) -> Self {
        // The number of events in a message is not known before the first response.
        let poll_limit = if queue.envelope.splits() { 1 } else { MAX_BATCH_MESSAGES };
        Self {
            queue_index,
            queue,
            client,
            decoder,
            router,
            observer,
            visibility: DEFAULT_VISIBILITY,
            has_old_messages: false,
            has_responded: false,
            poll_limit,
            received,
        }
    }

    /// Adopts the visibility timeout seen in a response, so that it need not be configured.
    fn update_visibility(&mut self, observed: Option<Duration>) {
        let Some(observed) = observed.map(|observed| observed.max(PRECISION)) else { return };
        if (self.visibility..=self.visibility + PRECISION).contains(&observed) {
            return;
        }
        self.visibility = observed;
        let (queue, limit) = (self.queue.name.as_str(), self.queue.max_unacked);
        tracing::info!(queue, visibility_timeout = ?observed, "detected the visibility timeout");
        if observed > limit / MIN_DELIVERIES {
            tracing::warn!(
                queue,
                visibility_timeout = ?observed,
                max_unacked = ?limit,
                "the visibility timeout allows few redeliveries before a message expires, so a \
                 crash could lose messages; set it to at most a quarter of max_unacked"
            );
        }
    }

    /// Logs when messages get close to expiry, and again when the risk has passed.
    fn check_age(&mut self, oldest: Option<Duration>) {
        let limit = self.queue.max_unacked;
        let is_old = oldest.is_some_and(|age| age > limit.mul_f64(AGE_WARNING_RATIO));
        if is_old == std::mem::replace(&mut self.has_old_messages, is_old) {
            return;
        }
        let (queue, age) = (self.queue.name.as_str(), oldest.unwrap_or_default());
        if is_old {
            tracing::warn!(
                queue,
                ?age,
                ?limit,
                "message age is close to max_unacked; messages may expire before they are received"
            );
        } else {
            tracing::info!(queue, ?age, "messages are no longer close to expiring");
        }
    }

    fn observe_poll(&mut self, messages: &[cmq::Message]) {
        let oldest_age = messages.iter().filter_map(cmq::Message::age).max();
        let (queue, received) = (self.queue.name.as_str(), messages.len());
        (self.observer)(&Observation::Polled { queue, received, oldest_age });
        self.check_age(oldest_age);
        self.update_visibility(messages.iter().filter_map(cmq::Message::visible_after).min());
    }

    fn on_response(&mut self, mut messages: Vec<cmq::Message>, context: &mut Context<Self>) {
        if self.queue.envelope.uses_message_id() {
            for message in messages.iter_mut().filter(|message| message.has_derived_id()) {
                message.msg_id =
                    Envelope::placeholder_id(&message.msg_body, &message.receipt_handle);
            }
        }
        self.observe_poll(&messages);
        let (queue_index, received_at, visibility) =
            (self.queue_index, Instant::now(), self.visibility);
        let observed = (!messages.is_empty()).then_some(visibility);
        let bytes: usize = messages.iter().map(|message| message.msg_body.len()).sum();
        let is_quick = bytes <= MAX_INLINE_DECODE_BYTES
            && messages.iter().all(|message| self.queue.envelope.is_plain(&message.msg_body));
        let count = messages.len();
        let messages = self.received.receive(&self.queue.name, messages);
        let (queue, decoder) = (self.queue.clone(), self.decoder.clone());
        let decode = move || decoder.decode(queue_index, &queue, messages, received_at, visibility);
        let decoded = async move {
            if is_quick {
                decode()
            } else {
                tokio::task::spawn_blocking(decode).await.unwrap_or_default()
            }
        };
        context.spawn(decoded.into_actor(self).map(move |messages, receiver, _| {
            if let Some(enough) = (EVENTS_PER_POLL * count).checked_div(messages.len()) {
                receiver.poll_limit = receiver.poll_limit.min(enough).max(1);
            }
            let input = Input::Polled { queue: queue_index, messages, visibility: observed };
            receiver.router.do_send(Completion::ok(input));
        }));
    }

    fn poll_failed(&self, error: &CmqError) {
        let reason = error.to_string();
        let queue = self.queue.name.as_str();
        (self.observer)(&Observation::PollFailed { queue, reason: &reason });
        let wait = error.class().min_pause();
        let input = Input::PollFailed { queue: self.queue_index, wait };
        self.router.do_send(Completion::new(input, reason));
    }
}

impl Actor for Receiver {
    type Context = Context<Self>;
}

impl Handler<Poll> for Receiver {
    type Result = ();

    fn handle(&mut self, Poll { count }: Poll, context: &mut Self::Context) {
        let (queue, client) = (self.queue.clone(), self.client.clone());
        // The first poll does not wait, so that readiness is known quickly.
        let wait = if self.has_responded { queue.polling_wait } else { Duration::ZERO };
        let count = count.min(self.poll_limit);
        let poll = async move {
            let wait_seconds = wait.as_secs_f64().ceil() as u32;
            client.batch_receive_message(queue.name_at_endpoint(), count, wait_seconds).await
        };
        context.spawn(poll.into_actor(self).map(|response, receiver, context| match response {
            Ok(messages) => {
                receiver.has_responded = true;
                receiver.poll_limit = (receiver.poll_limit + 1).min(MAX_BATCH_MESSAGES);
                receiver.on_response(messages, context);
            }
            Err(error) => {
                if matches!(error, CmqError::Transport { .. } | CmqError::BadAnswer { .. }) {
                    receiver.poll_limit = (receiver.poll_limit / 2).max(1);
                }
                receiver.poll_failed(&error);
            }
        }));
    }
}
