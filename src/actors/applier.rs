//! The Applier runs the transactions of one event type.

use std::sync::Arc;
use std::time::{Duration, Instant};

use actix::prelude::*;

use super::delivery::Delivery;
use super::messages::{Apply, Completion};
use crate::executor::{
    BatchExecutor, Candidate, EventOutcome, HeldSource, apply_batch, is_skipped,
};
use crate::outcome::{HoldReason, Verdict};
use crate::scheduler::{Input, Message, Source};
use crate::telemetry::{Observation, Observer, OnSkipped, SkippedEvent};

/// Runs each batch on a blocking thread. The scheduler limits how many run concurrently.
pub struct Applier {
    pub executor: Arc<BatchExecutor>,
    pub router: Recipient<Completion>,
    pub observer: Observer,
    pub on_skipped: OnSkipped,
}

impl Actor for Applier {
    type Context = Context<Self>;
}

impl Handler<Apply> for Applier {
    type Result = ();

    fn handle(&mut self, apply: Apply, _: &mut Self::Context) {
        let Apply { batch, messages, timeout } = apply;
        let (executor, observer) = (self.executor.clone(), self.observer.clone());
        let (router, on_skipped) = (self.router.clone(), self.on_skipped.clone());
        // The task outlives the actor, so the Router gets the result even if the actor stops.
        tokio::task::spawn_blocking(move || {
            let started_at = Instant::now();
            let bodies: Vec<_> =
                messages.iter().map(|message| message.body.stored_body()).collect();
            let candidates: Vec<Candidate<'_>> = messages
                .iter()
                .zip(&bodies)
                .filter_map(|(message, body)| candidate(message, body))
                .collect();
            let verdicts = apply_batch(&executor, &candidates, timeout);
            drop(candidates);
            observe(&executor, &observer, &on_skipped, &messages, &verdicts, started_at.elapsed());
            let error_message = verdicts
                .iter()
                .find(|(verdict, _)| verdict.is_database_error())
                .map(|(_, reason)| reason.clone());
            let messages = messages.into_iter().zip(verdicts).map(record_outcome).collect();
            let input = Input::BatchFinished { batch, messages };
            router.do_send(Completion::new(input, error_message.unwrap_or_default()));
        });
    }
}

fn candidate<'a>(message: &'a Message<Delivery>, body: &'a [u8]) -> Option<Candidate<'a>> {
    let delivery = &message.body;
    Some(Candidate {
        event: delivery.event.as_ref().ok()?,
        queue: &delivery.queue.name,
        message_id: &delivery.message.msg_id,
        body,
        held: delivery.held.as_deref().map(|message| HeldSource {
            message,
            was_not_applied: false,
            correction: None,
        }),
        is_in_doubt: message.is_in_doubt,
        reapply: None,
    })
}

/// Saves the error detail and in-doubt state, which are needed if the message is held later.
fn record_outcome(
    (mut message, (verdict, detail)): (Message<Delivery>, EventOutcome),
) -> (Message<Delivery>, Verdict) {
    message.is_in_doubt = match verdict {
        Verdict::InDoubt => true,
        // The event's statements ran, which proves that it had no earlier claim.
        Verdict::Failed | Verdict::Held(HoldReason::Rejected) => false,
        _ => message.is_in_doubt,
    };
    message.body.detail = detail;
    (message, verdict)
}

fn observe(
    executor: &BatchExecutor,
    observer: &Observer,
    on_skipped: &OnSkipped,
    messages: &[Message<Delivery>],
    verdicts: &[EventOutcome],
    took: Duration,
) {
    let event_type = executor.event_type.as_str();
    let is_settled =
        |(verdict, _): &&EventOutcome| matches!(verdict, Verdict::Applied | Verdict::Duplicate);
    let events = verdicts.iter().filter(is_settled).count();
    if events > 0 {
        observer(&Observation::Committed { event_type, events, took });
    }
    for (message, outcome @ (verdict, reason)) in messages.iter().zip(verdicts) {
        let Ok(event) = &message.body.event else { continue };
        let (event_id, message_id) = (event.id.as_str(), message.body.message.msg_id.as_str());
        let (from_table, traceparent) = (message.source == Source::Table, event.traceparent);
        match verdict {
            Verdict::Applied if is_skipped(outcome) => {
                tracing::debug!(event_id, message_id, reason, "skipped");
                on_skipped(&SkippedEvent { event_type, event_id, message_id, reason, from_table });
            }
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
                tracing::debug!(event_id, message_id, "duplicate event skipped");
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
