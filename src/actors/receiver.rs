//! Polls a queue when the Router says so.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use tokio::time::Instant;

use super::delivery::Delivery;
use super::received::Received;
use super::router::{Happened, Router};
use crate::cmq::{Client, CmqError, MAX_BATCH_MESSAGES, Message};
use crate::config::Queue;
use crate::event::Envelope;
use crate::scheduler::{EventType, Input, Message as Waiting, Source};
use crate::telemetry::{Observation, Observer};

/// Bodies of more bytes in one answer are parsed where that holds up nobody.
const MAX_BYTES_PARSED_HERE: usize = 64 << 10;
/// The part of the maximum unacknowledged time after which a message counts as old.
const OLD_PART: f64 = 0.7;
/// CMQ's default, until a message tells the queue's own.
pub const USUAL_VISIBILITY: Duration = Duration::from_secs(30);
/// Times on the wire are whole seconds, and the clock that tells them can be late by a part of one.
const PRECISION: Duration = Duration::from_secs(1);
/// A visibility time-out above this part of the time after which the queue drops a message leaves it few
/// deliveries.
const MAX_VISIBILITY_PART: u32 = 4;

/// A larger `dequeueCount` is ignored. It could overflow `held_message.tries`.
const MAX_DELIVERIES: u32 = 1_000_000;

/// With `envelope.split`, a poll asks for as many messages as yield about this many events.
const EVENTS_PER_POLL: usize = 2_048;

/// Called with a queue's name for each message whose split array is empty. This is not an
/// [`Observation`], because released programs match that enum exhaustively.
pub type OnEmpty = Arc<dyn Fn(&str) + Send + Sync>;

/// Turns received messages into the scheduler's input.
pub struct Intake {
    /// The numbers of the event types that have an applier here.
    pub known: HashMap<String, usize>,
    pub on_empty: OnEmpty,
}

impl Intake {
    /// Decodes the messages of the queue with this number.
    pub fn read(
        &self,
        number: usize,
        queue: &Arc<Queue>,
        messages: Vec<Arc<Message>>,
        received_at: Instant,
        visibility: Duration,
    ) -> Vec<Waiting<Delivery>> {
        let (source, mut events) = (Source::Queue(number), Vec::with_capacity(messages.len()));
        for message in messages {
            let deliveries = u32::try_from(message.dequeue_count)
                .ok()
                .filter(|count| (1..=MAX_DELIVERIES).contains(count))
                .unwrap_or(1);
            for delivery in Delivery::received(queue, message, received_at, &*self.on_empty) {
                let event_type = self.type_of(&delivery);
                events.push(delivery.into_message(source, event_type, deliveries, visibility));
            }
        }
        events
    }

    fn type_of(&self, delivery: &Delivery) -> EventType {
        match &delivery.event {
            Ok(event) => self
                .known
                .get(&event.event_type)
                .copied()
                .map_or(EventType::Unknown, EventType::Known),
            Err(_) if delivery.is_ignored => EventType::Ignored,
            Err(_) => EventType::Malformed,
        }
    }
}

/// The actor, one a queue.
pub struct Receiver {
    /// The queue's place among the service's queues.
    number: usize,
    queue: Arc<Queue>,
    client: Client,
    intake: Arc<Intake>,
    router: Addr<Router>,
    observer: Observer,
    /// For how long a received message is invisible to others.
    visibility: Duration,
    has_old_messages: bool,
    has_answer: bool,
    /// Messages to ask for at most. Fewer where so many do not come in time, or are too long for one answer.
    most: usize,
    received: Received,
}

/// To be answered by [`Input::Polled`] or [`Input::PollFailed`].
#[derive(actix::Message)]
#[rtype(result = "()")]
pub struct Poll {
    /// Messages at most.
    pub count: usize,
}

impl Receiver {
    /// A receiver that tells `router` what comes.
    pub fn new(
        number: usize,
        queue: Arc<Queue>,
        client: Client,
        intake: Arc<Intake>,
        router: Addr<Router>,
        observer: Observer,
        received: Received,
    ) -> Self {
        // The number of events in a message is not known before the first response.
        let most = if queue.envelope.splits() { 1 } else { MAX_BATCH_MESSAGES };
        Self {
            number,
            queue,
            client,
            intake,
            router,
            observer,
            visibility: USUAL_VISIBILITY,
            has_old_messages: false,
            has_answer: false,
            most,
            received,
        }
    }

    /// Each message tells until when it is invisible, so nobody has to say how the queue is set.
    fn learn_visibility(&mut self, told: Option<Duration>) {
        let Some(told) = told.map(|told| told.max(PRECISION)) else { return };
        if (self.visibility..=self.visibility + PRECISION).contains(&told) {
            return;
        }
        self.visibility = told;
        let (queue, limit) = (self.queue.name.as_str(), self.queue.max_unacked);
        tracing::info!(queue, visibility_timeout = ?told, "the queue's messages tell its visibility time-out");
        if told > limit / MAX_VISIBILITY_PART {
            tracing::warn!(
                queue,
                visibility_timeout = ?told,
                max_unacked = ?limit,
                "the queue brings a message few times before it drops it, and a killed process can lose what \
                 it had in its last delivery; make the visibility time-out a quarter of the other at most"
            );
        }
    }

    /// Says when messages come near the age at which the queue drops them, and when they no longer do.
    fn compare_age(&mut self, oldest: Option<Duration>) {
        let limit = self.queue.max_unacked;
        let is_old = oldest.is_some_and(|age| age > limit.mul_f64(OLD_PART));
        if is_old == std::mem::replace(&mut self.has_old_messages, is_old) {
            return;
        }
        let (queue, age) = (self.queue.name.as_str(), oldest.unwrap_or_default());
        match is_old {
            true => tracing::warn!(
                queue,
                ?age,
                ?limit,
                "messages are nearly as old as the queue lets them get: it may drop some before they are received"
            ),
            false => tracing::info!(queue, ?age, "messages are young enough again"),
        }
    }

    fn came(&mut self, messages: &[Message]) {
        let oldest_age = messages.iter().filter_map(Message::age).max();
        let (queue, received) = (self.queue.name.as_str(), messages.len());
        (self.observer)(&Observation::Polled { queue, received, oldest_age });
        self.compare_age(oldest_age);
        self.learn_visibility(messages.iter().filter_map(Message::visible_after).min());
    }

    /// Reads the events, and lets the Router have them.
    fn answered(&mut self, mut messages: Vec<Message>, context: &mut Context<Self>) {
        if self.queue.envelope.uses_message_id() {
            for message in messages.iter_mut().filter(|message| message.has_derived_id()) {
                message.msg_id =
                    Envelope::placeholder_id(&message.msg_body, &message.receipt_handle);
            }
        }
        self.came(&messages);
        let (number, received_at, visibility) = (self.number, Instant::now(), self.visibility);
        let told = (!messages.is_empty()).then_some(visibility);
        let bytes: usize = messages.iter().map(|message| message.msg_body.len()).sum();
        let is_quick = bytes <= MAX_BYTES_PARSED_HERE
            && messages.iter().all(|message| self.queue.envelope.is_plain(&message.msg_body));
        let count = messages.len();
        let messages = self.received.receive(&self.queue.name, messages);
        let (queue, intake) = (self.queue.clone(), self.intake.clone());
        let read = move || intake.read(number, &queue, messages, received_at, visibility);
        let decoded = async move {
            if is_quick {
                read()
            } else {
                tokio::task::spawn_blocking(read).await.unwrap_or_default()
            }
        };
        context.spawn(decoded.into_actor(self).map(move |messages, receiver, _| {
            if let Some(enough) = (EVENTS_PER_POLL * count).checked_div(messages.len()) {
                receiver.most = receiver.most.min(enough).max(1);
            }
            let input = Input::Polled { queue: number, messages, visibility: told };
            receiver.router.do_send(Happened::now(input));
        }));
    }

    fn poll_failed(&self, error: &CmqError) {
        let reason = error.to_string();
        let queue = self.queue.name.as_str();
        (self.observer)(&Observation::PollFailed { queue, reason: &reason });
        let wait = error.class().min_pause();
        let input = Input::PollFailed { queue: self.number, wait };
        self.router.do_send(Happened::and_said(input, reason));
    }
}

impl Actor for Receiver {
    type Context = Context<Self>;
}

impl Handler<Poll> for Receiver {
    type Result = ();

    fn handle(&mut self, Poll { count }: Poll, context: &mut Self::Context) {
        let (queue, client) = (self.queue.clone(), self.client.clone());
        // The first is answered at once, to show that the queue can be polled.
        let wait = if self.has_answer { queue.polling_wait } else { Duration::ZERO };
        let count = count.min(self.most);
        let poll = async move {
            let wait_seconds = wait.as_secs_f64().ceil() as u32;
            client.batch_receive_message(queue.name_at_endpoint(), count, wait_seconds).await
        };
        context.spawn(poll.into_actor(self).map(|answer, receiver, context| match answer {
            Ok(messages) => {
                receiver.has_answer = true;
                receiver.most = (receiver.most + 1).min(MAX_BATCH_MESSAGES);
                receiver.answered(messages, context);
            }
            Err(error) => {
                if matches!(error, CmqError::Transport { .. } | CmqError::BadAnswer { .. }) {
                    receiver.most = (receiver.most / 2).max(1);
                }
                receiver.poll_failed(&error);
            }
        }));
    }
}
