//! What a person does with held messages: the same transaction and comparison as for a delivery.

mod again;
mod difference;
mod record;
mod split;
mod unsent;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::applier::Registry;
use crate::config::{Config, Queue};
use crate::event::{Envelope, Event, Payload};
use crate::executor::executors;
use crate::executor::{
    BatchExecutor, Candidate, Held, apply_batch, claim_in_doubt, claim_of, is_of,
};
use crate::outbox::OutboxWriter;
use crate::outcome::HoldReason;
use crate::outcome::Verdict;
use crate::store::{
    Abort, Aborted, Claim, DbConnection, Decision, EventKey, Frame, HeldMessage, MAX_HELD,
    Operator, Renewal, Store, TransactionError, claim, compare_again, decide, event_type_number,
    forget_claim, forgetting_rules, lock, renew, with_copies,
};

pub use again::Again;
pub use difference::{Difference, MAX_DIFFERENCES, differences};
pub use record::{Beside, event_json, state, time, time_utc};
pub use unsent::unsent;

/// So often it is tried to write down that an event may have taken effect, each time until several locks were met.
const DOUBT_TRIES: usize = 3;
/// Longest time that an event may take.
const TIME_LIMIT: Duration = Duration::from_secs(60);

/// How a try ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Tried {
    /// The event is committed, and the message no longer held.
    Applied,
    /// The event was committed before, and the message is no longer held.
    Duplicate,
    /// It is still held, for this reason.
    Held(HoldReason, String),
    /// Its event type has no applier here; a running service that has one tries it now.
    HandedOver,
    /// It cannot be tried as it was asked for, for this reason.
    Refused(&'static str),
}

/// What became of a message that a person gave up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Settlement {
    /// The event is claimed as done by hand: no copy of it will be applied.
    Settled,
    /// The message is gone. There was nothing to claim: it is no event, or its id is applied with another
    /// payload.
    Dismissed,
    /// The message is gone, but its event was applied before, by hapax or by another person's word.
    DoneBefore,
    /// It was no longer held, and its event has not been applied either.
    Gone,
}

/// Between why a message is held and why a person's payload did not help.
const CORRECTION_FAILED: &str = "; a correction failed: ";

/// What is needed to settle held messages.
pub struct Operations {
    /// Whose messages.
    pub consumer: String,
    /// The database.
    pub store: Store,
    /// By event type.
    pub executors: BTreeMap<String, Arc<BatchExecutor>>,
    /// As they are configured.
    pub queues: Vec<Queue>,
    /// The names of those that are declared.
    pub targets: Vec<String>,
}

impl Operations {
    /// With these appliers.
    pub fn new(registry: &Registry, config: &Config, store: Store) -> Self {
        let outlet = OutboxWriter::to_table(&config.targets);
        Self {
            consumer: config.consumer.clone(),
            executors: executors(config, &store, registry, &outlet),
            queues: config.queues_for(registry),
            targets: config.target_names(),
            store,
        }
    }

    /// The event in a message's body.
    ///
    /// # Errors
    /// There is none.
    pub fn event(&self, message: &HeldMessage) -> Result<Event, String> {
        self.envelope(message)?
            .read_held(&message.body, &message.message_id, message.element_index())
            .map_err(|error| error.0)
    }

    fn envelope(&self, message: &HeldMessage) -> Result<&Envelope, String> {
        let queue = self.queues.iter().find(|queue| queue.name == message.queue);
        let unknown = || format!("the queue {:?} is not configured", message.queue);
        Ok(&queue.ok_or_else(unknown)?.envelope)
    }

    /// A payload that a person gives.
    ///
    /// # Errors
    /// It is no JSON, or a whole event.
    pub fn payload(&self, text: &str) -> Result<Payload, String> {
        let payload = Payload::new(text.trim()).map_err(|error| error.0)?;
        let is_event = |queue: &Queue| queue.envelope.wraps_payload(payload.as_str());
        match self.queues.iter().any(is_event) {
            true => Err("this is a whole event; give its payload alone".to_owned()),
            false => Ok(payload),
        }
    }

    /// Why it cannot be told here what giving this message up would settle, if it cannot: a later copy would be applied.
    pub fn cannot_settle(&self, message: &HeldMessage) -> Option<String> {
        let knows_queue = self.envelope(message).is_ok();
        self.event(message).err().filter(|_| message.event_id.is_some() || !knows_queue)
    }

    /// Tries a message once. Blocks.
    ///
    /// # Errors
    /// The database cannot be used; nothing has changed.
    pub fn retry(&self, held: Held<'_>) -> Result<Tried, String> {
        let Held { message, was_not_applied, correction } = held;
        if let (Ok(envelope), None) = (self.envelope(message), message.element)
            && envelope.splits()
        {
            return self.split_and_retry(envelope, held);
        }
        let event = match self.event(message) {
            Ok(event) => event,
            // Nothing is written down: another program with this consumer may know its queue.
            Err(detail) => return Ok(Tried::Held(HoldReason::Malformed, detail)),
        };
        let Some(executor) = self.executors.get(&event.event_type) else {
            return self.without_applier(held, &event);
        };
        if held_for(message) == HoldReason::Unclear && !was_not_applied {
            return Ok(Tried::Held(HoldReason::Unclear, message.detail.clone()));
        }
        if correction.is_some() {
            self.take_in_hand(message)?;
        }
        let candidate = Candidate {
            held: Some(held),
            is_doubtful: held_for(message) == HoldReason::Unclear,
            ..Candidate::new(&event, &message.queue, &message.message_id)
        };
        let (verdict, detail) = apply_batch(executor, &[candidate], TIME_LIMIT).remove(0);
        let reason = match verdict {
            Verdict::Applied => {
                self.compare_others(&event, false);
                return Ok(Tried::Applied);
            }
            Verdict::Duplicate => {
                // He has looked at nothing but what he wanted to correct.
                self.compare_others(&event, true);
                return Ok(Tried::Duplicate);
            }
            Verdict::Lost | Verdict::Down => return Err(detail),
            Verdict::Held(reason) => reason,
            Verdict::Doubtful => HoldReason::Unclear,
            Verdict::Failed | Verdict::Later | Verdict::Contended => HoldReason::Failing,
        };
        match correction {
            _ if reason == HoldReason::Unclear => {
                self.in_doubt(message, &event, &detail)?;
                Ok(Tried::Held(reason, detail))
            }
            Some(_) => self.not_corrected(message, &event, reason, detail),
            None => self.not_applied(message, &event, reason, detail),
        }
    }

    /// His own payload may fail, too, and no service is to apply the wrong one then, by this message or another.
    fn take_in_hand(&self, message: &HeldMessage) -> Result<(), String> {
        let take = |tx: &mut DbConnection| {
            let held = with_copies(tx, &self.consumer, message, MAX_HELD as i64)?;
            lock(tx, &held.iter().collect::<Vec<_>>())?;
            // As they are now, until this is written.
            let held = with_copies(tx, &self.consumer, message, MAX_HELD as i64)?;
            let renewals = held.iter().map(|held| Renewal::of(held, in_hand_as(held)));
            renew(tx, &self.consumer, &renewals.collect::<Vec<_>>())
        };
        self.store.transact_here(take).map_err(|error| error.to_string())
    }

    /// Other held messages of an event that is claimed by a person's word. If that fails they wait for a person, as before.
    fn compare_others(&self, Event { id, event_type, .. }: &Event, only_in_hand: bool) {
        if self.executors.contains_key(event_type) {
            let compare =
                |tx: &mut _| compare_again(tx, &self.consumer, id, event_type, only_in_hand);
            _ = self.store.transact_here(compare);
        }
    }

    fn without_applier(&self, held: Held<'_>, event: &Event) -> Result<Tried, String> {
        let Held { message, was_not_applied, correction } = held;
        match held_for(message) {
            _ if was_not_applied || correction.is_some() => Ok(Tried::Refused(
                "no applier for it is declared here, so it can neither be corrected nor declared not applied; \
                 declare the type in the configuration",
            )),
            HoldReason::Unclear => Ok(Tried::Refused(
                "it is not known whether it took effect; look, and then discard it or send the event again with \
                 another id",
            )),
            HoldReason::InHand => Ok(Tried::Refused(
                "its payload is being corrected, and no applier for it is declared here; declare the type in the \
                 configuration",
            )),
            _ => self.hand_over(message, event),
        }
    }

    /// It failed as it is.
    fn not_applied(
        &self,
        message: &HeldMessage,
        event: &Event,
        reason: HoldReason,
        detail: String,
    ) -> Result<Tried, String> {
        let reason = match held_for(message) {
            _ if reason == HoldReason::Conflict => reason,
            // Its claim is still there, and a service would take that for a proof; or it would apply the wrong payload.
            kept @ (HoldReason::Unclear | HoldReason::InHand) => kept,
            _ => reason,
        };
        // A service tries it by itself, perhaps with a better applier, unless it has read another event in it.
        let is_read_so = message.event_type.as_ref() == Some(&event.event_type)
            && message.event_id.as_ref() == Some(&event.id);
        let is_of_applier = matches!(reason, HoldReason::Rejected | HoldReason::Failing);
        if message.next_try.is_none() || !is_read_so || !is_of_applier {
            self.renew(message, event, reason, &detail, reason == HoldReason::Failing)?;
        }
        Ok(Tried::Held(reason, detail))
    }

    /// It failed with a person's payload. Why the message itself is held is still to be read.
    fn not_corrected(
        &self,
        message: &HeldMessage,
        event: &Event,
        reason: HoldReason,
        detail: String,
    ) -> Result<Tried, String> {
        let taken_as = in_hand_as(message);
        let own = message.detail.split(CORRECTION_FAILED).next().unwrap_or_default();
        let written = format!("{own}{CORRECTION_FAILED}{detail}");
        let taken = HeldMessage { reason: taken_as.as_str().to_owned(), ..message.clone() };
        // Another payload of it was applied meanwhile, so there is nothing left to correct.
        let is_conflict = reason == HoldReason::Conflict;
        let reason = if is_conflict { reason } else { taken_as };
        self.renew(&taken, event, reason, &written, false)?;
        if is_conflict {
            self.compare_others(event, true);
        }
        Ok(Tried::Held(reason, detail))
    }

    /// Lets whoever has an applier for it try it.
    fn hand_over(&self, message: &HeldMessage, event: &Event) -> Result<Tried, String> {
        self.renew(message, event, held_for(message), &message.detail, true)?;
        Ok(Tried::HandedOver)
    }

    /// This try left it unclear whether it took effect. That is written down at all costs, for a service would apply it again.
    fn in_doubt(&self, message: &HeldMessage, event: &Event, detail: &str) -> Result<(), String> {
        let write = |tx: &mut DbConnection| {
            let now = tx.database().now()?;
            claim_in_doubt(tx, &self.consumer, event, &message.message_id, now)?;
            let renewal = Renewal {
                event: Some((event.id.as_str(), event.event_type.as_str())),
                detail,
                in_doubt_since: Some(now),
                ..Renewal::of(message, HoldReason::Unclear)
            };
            renew(tx, &self.consumer, &[renewal])
        };
        let mut written = self.store.transact_here(write);
        for _ in 1..DOUBT_TRIES {
            written = written.or_else(|_| self.store.transact_here(write));
        }
        written.map_err(|error| {
            format!("{detail}; it may have taken effect, and that could not be written down ({error}): pause its type and look")
        })
    }

    /// Writes down why it is held. `is_due`: the next service tries it, as if it had never failed.
    fn renew(
        &self,
        message: &HeldMessage,
        event: &Event,
        reason: HoldReason,
        detail: &str,
        is_due: bool,
    ) -> Result<(), String> {
        let event = Some((event.id.as_str(), event.event_type.as_str()));
        let next_try = if reason.is_for_a_person() { None } else { message.next_try };
        let renewal = Renewal { event, detail, next_try, ..Renewal::of(message, reason) };
        let write = |tx: &mut DbConnection| {
            let mut renewal = renewal.clone();
            if is_due {
                let next_try = Some(tx.database().now()?);
                renewal = Renewal { tries: 0, next_try, failing_since: None, ..renewal };
            }
            renew(tx, &self.consumer, &[renewal])
        };
        self.store.transact_here(write).map_err(|error| error.to_string())
    }

    /// Gives a message up, because a person says so. That is a claim like any other: whoever tries to apply
    /// a copy of the event at the same time, or later, finds it. Blocks.
    ///
    /// # Errors
    /// The database cannot be used; nothing has changed.
    pub fn settle(
        &self,
        message: &HeldMessage,
        person: Operator<'_>,
    ) -> Result<Settlement, TransactionError> {
        let event = self.event(message).ok();
        let key = event.as_ref().map(|event| EventKey::new(&self.consumer, &event.id));
        let mut frame = self.store.frame();
        frame.claims.extend(key);
        frame.number = rand::random();
        frame.expects_known = true;
        let settled = self.store.transact_framed(frame, |tx, frame| {
            let settlement = match event.as_ref().zip(key) {
                Some((event, key)) => self.claim_by_hand(tx, frame, message, event, key)?,
                None => Settlement::Dismissed,
            };
            let decision = match settlement {
                Settlement::Settled => Decision::Settled,
                Settlement::Dismissed | Settlement::DoneBefore => Decision::Dismissed,
                Settlement::Gone => return Ok(settlement),
            };
            let was_held = decide(tx, &self.consumer, message, person, decision)?;
            if !was_held && settlement != Settlement::DoneBefore {
                return Err(Abort::Refused(Settlement::Gone));
            }
            Ok(settlement)
        })?;
        let settlement = match settled {
            Ok(settlement) | Err(Aborted::Refused(settlement)) => settlement,
            Err(Aborted::Database(error)) => return Err(error.into()),
        };
        if let (Settlement::Settled, Some(event)) = (settlement, &event) {
            self.compare_others(event, false);
        }
        Ok(settlement)
    }

    fn claim_by_hand(
        &self,
        tx: &mut DbConnection,
        frame: &Frame,
        message: &HeldMessage,
        event: &Event,
        key: EventKey,
    ) -> diesel::QueryResult<Settlement> {
        match lock(tx, &[message])?.reason(message) {
            Some(reason) if reason == HoldReason::Unclear.as_str() => {
                forget_claim(tx, &key, message.last_held_at, frame)?;
            }
            Some(_) => {}
            // Perhaps a service has applied it since the person looked, who must not believe that he has settled it.
            None => {
                let found = tx.database().find_claim(&key)?;
                return Ok(
                    match found.is_some_and(|found| is_of(event, &key.open(found.claim.digest))) {
                        true => Settlement::DoneBefore,
                        false => Settlement::Gone,
                    },
                );
            }
        }
        forgetting_rules(tx, &self.consumer, &event.event_type, None)?;
        // Copies can differ in their time alone.
        let is_conflict = message.reason == HoldReason::Conflict.as_str();
        let event_type = event_type_number(&self.consumer, &event.event_type);
        let new = claim_of(event, key, event_type, &message.message_id);
        Ok(match claim(tx, &[new], frame)?.as_slice() {
            [Claim::Known(known)] if is_of(event, &key.open(known.digest)) && !is_conflict => {
                Settlement::DoneBefore
            }
            [Claim::Known(_)] => Settlement::Dismissed,
            _ => Settlement::Settled,
        })
    }
}

fn held_for(message: &HeldMessage) -> HoldReason {
    HoldReason::named(&message.reason).unwrap_or(HoldReason::UnknownType)
}

/// Why a message is held while a person corrects it.
fn in_hand_as(message: &HeldMessage) -> HoldReason {
    match held_for(message) {
        // No service applies them either.
        kept @ (HoldReason::Unclear | HoldReason::PastHorizon | HoldReason::Conflict) => kept,
        _ => HoldReason::InHand,
    }
}
