//! Applies batches of one event type.

use std::sync::Arc;
use std::time::{Duration, Instant};

use actix::prelude::*;

use super::delivery::Delivery;
use super::router::{Happened, Router};
use crate::executor::{BatchExecutor, Candidate, Held, Reasoned, apply_batch};
use crate::outcome::HoldReason;
use crate::outcome::Verdict;
use crate::scheduler::{Input, Message as Waiting, Source};
use crate::telemetry::{Observation, Observer};

/// The actor, one an event type. Its transactions run on threads that may block, as many at the same time as
/// the Router gives it connections.
pub struct Applier {
    executor: Arc<BatchExecutor>,
    router: Addr<Router>,
    observer: Observer,
}

/// To be answered by [`Input::Tried`].
#[derive(actix::Message)]
#[rtype(result = "()")]
pub struct Apply {
    /// The Router's number of the batch.
    pub batch: u64,
    /// What is to be applied.
    pub messages: Vec<Waiting<Delivery>>,
    /// After this time the transaction has to end by itself.
    pub time_limit: Duration,
}

impl Applier {
    /// An applier that tells `router` what came of its batches.
    pub fn new(executor: Arc<BatchExecutor>, router: Addr<Router>, observer: Observer) -> Self {
        Self { executor, router, observer }
    }
}

impl Actor for Applier {
    type Context = Context<Self>;
}

impl Handler<Apply> for Applier {
    type Result = ();

    fn handle(&mut self, apply: Apply, _: &mut Self::Context) {
        let Apply { batch, mut messages, time_limit } = apply;
        let (executor, observer) = (self.executor.clone(), self.observer.clone());
        let router = self.router.clone();
        // Not a future of the actor's: the answer is sent whatever becomes of the actor.
        tokio::task::spawn_blocking(move || {
            let begin = Instant::now();
            let bodies: Vec<_> =
                messages.iter().map(|message| message.body.stored_body()).collect();
            let candidates: Vec<Candidate<'_>> = messages
                .iter()
                .zip(&bodies)
                .filter_map(|(message, body)| candidate(message, body))
                .collect();
            let verdicts = apply_batch(&executor, &candidates, time_limit);
            drop(candidates);
            observe(&executor, &observer, &messages, &verdicts, begin.elapsed());
            let is_of_all = |(verdict, _): &&Reasoned| {
                matches!(verdict, Verdict::Down | Verdict::Lost | Verdict::Contended)
            };
            let said = verdicts.iter().find(is_of_all).map(|(_, reason)| reason.clone());
            let verdicts: Vec<Verdict> = messages
                .iter_mut()
                .zip(verdicts)
                .map(|(message, verdict)| note(message, verdict))
                .collect();
            let messages = messages.into_iter().zip(verdicts).collect();
            let input = Input::Tried { batch, messages };
            router.do_send(Happened::and_said(input, said.unwrap_or_default()));
        });
    }
}

fn candidate<'a>(message: &'a Waiting<Delivery>, body: &'a [u8]) -> Option<Candidate<'a>> {
    let delivery = &message.body;
    Some(Candidate {
        event: delivery.event.as_ref().ok()?,
        queue: &delivery.queue.name,
        message_id: &delivery.message.msg_id,
        body,
        held: delivery.held.as_deref().map(|message| Held {
            message,
            was_not_applied: false,
            correction: None,
        }),
        is_doubtful: message.is_doubtful,
        again: None,
    })
}

/// Keeps what was said, for the case that the message is held.
fn note(message: &mut Waiting<Delivery>, (verdict, detail): Reasoned) -> Verdict {
    message.is_doubtful = match verdict {
        Verdict::Doubtful => true,
        // Its statements ran, so nothing had claimed it.
        Verdict::Failed | Verdict::Held(HoldReason::Rejected) => false,
        _ => message.is_doubtful,
    };
    message.body.detail = detail;
    verdict
}

fn observe(
    executor: &BatchExecutor,
    observer: &Observer,
    messages: &[Waiting<Delivery>],
    verdicts: &[Reasoned],
    took: Duration,
) {
    let event_type = executor.event_type.as_str();
    let is_settled =
        |(verdict, _): &&Reasoned| matches!(verdict, Verdict::Applied | Verdict::Duplicate);
    let events = verdicts.iter().filter(is_settled).count();
    if events > 0 {
        observer(&Observation::Committed { event_type, events, took });
    }
    for (message, (verdict, reason)) in messages.iter().zip(verdicts) {
        let Ok(event) = &message.body.event else { continue };
        let (event_id, message_id) = (event.id.as_str(), message.body.message.msg_id.as_str());
        let (from_table, traceparent) = (message.source == Source::Table, event.traceparent);
        match verdict {
            Verdict::Applied => {
                tracing::debug!(event_id, message_id, "applied");
                let waited = message.body.received_at.elapsed();
                observer(&Observation::Applied {
                    event_type,
                    event_id,
                    message_id,
                    queue: &message.body.queue.name,
                    waited,
                    took,
                    from_table,
                    traceparent,
                });
            }
            Verdict::Duplicate => {
                tracing::debug!(event_id, message_id, "applied before; nothing to do");
                observer(&Observation::Duplicate { event_type, event_id, message_id });
            }
            Verdict::Held(_) => {}
            _ => {
                tracing::debug!(event_id, message_id, reason, "rolled back");
                observer(&Observation::Failed {
                    event_type,
                    event_id,
                    message_id,
                    took,
                    reason,
                    traceparent,
                });
            }
        }
    }
}
