//! The executor's input: events, with any operator overrides.

use std::collections::HashSet;

use crate::applier::RawEvent;
use crate::event::{DecodedEvent, Payload};
use crate::outbox::Emissions;
use crate::store::{EventKey, HeldMessage, Operator};

#[derive(Clone, Copy)]
pub struct Candidate<'a> {
    pub event: &'a DecodedEvent,
    pub queue: &'a str,
    pub message_id: &'a str,
    /// The raw message body, used to recognize a message that an operator has discarded.
    pub body: &'a [u8],
    /// Set if the event was read from `held_message`.
    pub held: Option<HeldSource<'a>>,
    /// Whether an earlier transaction for this event ended before hapax could commit it. If so, the
    /// event's claim does not prove that the event took effect.
    pub is_in_doubt: bool,
    /// Set if an operator is reapplying the event, which creates an additional claim.
    pub reapply: Option<ReapplyRequest<'a>>,
}

impl<'a> Candidate<'a> {
    /// A newly received event without operator overrides.
    pub fn new(event: &'a DecodedEvent, queue: &'a str, message_id: &'a str) -> Self {
        let body = &[];
        Self { event, queue, message_id, body, held: None, is_in_doubt: false, reapply: None }
    }

    pub(super) fn key(&self, consumer: &str) -> EventKey {
        match self.reapply {
            None => EventKey::new(consumer, &self.event.id),
            Some(ReapplyRequest { operator, .. }) => {
                EventKey::for_reapply(consumer, &self.event.id, operator.note)
            }
        }
    }

    pub(super) fn raw_event<'b>(&self, emissions: &'b Emissions) -> RawEvent<'b>
    where
        'a: 'b,
    {
        RawEvent::new(self.event, self.queue, self.message_id, emissions).with(self.payload())
    }

    /// The operator's correction, or else the received payload.
    pub(super) fn payload(&self) -> &'a Payload {
        self.held.and_then(|held| held.correction).map_or(&self.event.payload, |it| it.payload)
    }
}

#[derive(Clone, Copy)]
pub struct ReapplyRequest<'a> {
    pub operator: Operator<'a>,
    /// The number of earlier reapplications that the operator saw. If set, the request fails when
    /// the current number differs.
    pub seen_count: Option<usize>,
}

/// The held message that an event was read from. The transaction that applies the event also
/// deletes this row.
#[derive(Clone, Copy)]
pub struct HeldSource<'a> {
    pub message: &'a HeldMessage,
    /// Whether an operator has confirmed that the event did not take effect.
    pub was_not_applied: bool,
    pub correction: Option<Correction<'a>>,
}

/// A payload that an operator supplies in place of the received one.
#[derive(Clone, Copy)]
pub struct Correction<'a> {
    pub payload: &'a Payload,
    pub operator: Operator<'a>,
}

pub(super) struct KeyedCandidate<'a> {
    pub(super) key: EventKey,
    pub(super) candidate: Candidate<'a>,
}

impl<'a> KeyedCandidate<'a> {
    pub(super) fn first_per_id(consumer: &str, batch: &[Candidate<'a>]) -> Vec<Self> {
        let mut seen = HashSet::with_capacity(batch.len());
        let is_first = |candidate: &&Candidate<'a>| seen.insert(candidate.event.id.as_str());
        let keyed = |candidate: &Candidate<'a>| Self {
            key: candidate.key(consumer),
            candidate: *candidate,
        };
        batch.iter().filter(is_first).map(keyed).collect()
    }
}
