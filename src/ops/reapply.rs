//! Reapplies an event, for example after its applier was fixed. Each reapplication has its own
//! claim, and the original claim stays.

use super::operations::{APPLY_TIMEOUT, Operations};
use super::record::event_state;
use super::unsent::unsent_messages;
use crate::event::{DecodedEvent, Digest, Payload};
use crate::executor::{self, Candidate, apply_batch};
use crate::outcome::{HoldReason, Verdict};
use crate::store::{Operator, inspect};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReapplyOutcome {
    Applied,
    AlreadyReapplied,
    /// Nothing was changed.
    Refused(String),
    /// The connection was lost, so the commit may or may not have happened. Repeating the request
    /// is safe and reveals the result.
    ConnectionLost(String),
    /// The applier ended the transaction. Repeating the request cannot reveal whether the event
    /// took effect.
    InDoubt(String),
}

impl Operations {
    /// Reapplies an event, at most once per audit note. Blocks. Fails if the database is
    /// unavailable.
    ///
    /// `payload` defaults to the stored payload. A different one requires `may_differ`, because it
    /// could belong to another event. Outbox messages keep their idempotency keys. `seen_count` is
    /// the number of reapplications that the operator saw; it keeps two operators from repeating
    /// each other's fix.
    pub fn reapply(
        &self,
        event_id: &str,
        payload: Option<Payload>,
        may_differ: bool,
        operator: Operator<'_>,
        seen_count: Option<usize>,
    ) -> Result<ReapplyOutcome, String> {
        let Self { consumer, store, targets, .. } = self;
        let refuse = |reason: &str| Ok(ReapplyOutcome::Refused(reason.to_owned()));
        // The note is part of the claim key, so surrounding whitespace must not count.
        let operator = Operator { note: operator.note.trim(), ..operator };
        if operator.note.is_empty() {
            return refuse("a note is required: an event is reapplied once per note");
        }
        let read = |tx: &mut _| {
            Ok((
                inspect(tx, consumer, event_id)?,
                unsent_messages(tx, consumer, event_id, targets)?,
            ))
        };
        let (record, unsent) = store.read_here(read).map_err(|error| error.to_string())?;
        if event_state(&record) == "unclear" {
            return refuse(
                "the event is in doubt; check whether it took effect, then run `hapax held retry \
                 --not-applied` or `hapax held discard`",
            );
        }
        let Some(claim) = record.claim else {
            return refuse(
                "there is no record that the event was applied; if it is held, use `hapax held \
                 retry`",
            );
        };
        if !unsent.is_empty() {
            return refuse(executor::HAS_UNSENT_MESSAGES);
        }
        let Some(executor) = self.executors.get(&claim.event_type) else {
            return refuse("the event's type has no applier; add one to the configuration");
        };
        let is_given = payload.is_some();
        let stored = claim.payload.as_deref().and_then(|stored| Payload::new(stored).ok());
        let Some(payload) = payload.or(stored) else {
            return refuse(
                "the event's payload was not stored (see payloads.keep); supply the payload",
            );
        };
        let digest = match Digest::of(&claim.event_type, &payload.json()) {
            Ok(digest) => digest,
            Err(error) => return refuse(&error.0),
        };
        // A claim does not record its queue.
        let envelopes = self.queues.iter().map(|queue| &queue.envelope);
        let (mut envelopes, others): (Vec<_>, _) =
            envelopes.partition(|envelope| envelope.may_have_type(&claim.event_type));
        if envelopes.is_empty() {
            envelopes = others;
        }
        let time_zone = envelopes.first().map(|envelope| envelope.time_zone()).unwrap_or_default();
        if envelopes.iter().any(|envelope| envelope.time_zone() != time_zone) {
            return refuse(
                "the queues differ in envelope.time_zone; run `hapax apply-again` with a \
                 configuration that lists only the event's queue",
            );
        }
        let event = DecodedEvent {
            id: event_id.to_owned(),
            event_type: claim.event_type,
            occurred_at: claim.occurred_at.map(|at| at.and_utc()),
            payload,
            ignored_fields: None,
            digest,
            traceparent: None,
            time_zone,
        };
        // A corrected event's claim stores the digest of the original payload.
        let corrected = record.decisions.iter().find_map(|entry| entry.payload.as_deref());
        let is_same = match corrected {
            Some(corrected) => executor::has_payload(&event, corrected),
            None => envelopes.iter().any(|envelope| {
                let ignored: Vec<_> = envelope.ignored_fields().cloned().collect();
                let reduced = Digest::without(&ignored, &event.event_type, &event.payload.json());
                let (digest, ignored_fields) = (reduced.unwrap_or(digest), Some(ignored.into()));
                executor::matches_digest(
                    &DecodedEvent { digest, ignored_fields, ..event.clone() },
                    &claim.claim.digest,
                )
            }),
        };
        if is_given && !may_differ && !is_same {
            return refuse(
                "this is not the payload that was applied and may belong to another event; pass \
                 `--differs` if the difference is intended",
            );
        }
        let candidate = Candidate {
            reapply: Some(executor::ReapplyRequest { operator, seen_count }),
            ..Candidate::new(&event, "", &claim.message_id)
        };
        let (verdict, reason) = apply_batch(executor, &[candidate], APPLY_TIMEOUT).remove(0);
        Ok(match verdict {
            Verdict::Applied => ReapplyOutcome::Applied,
            Verdict::Duplicate => ReapplyOutcome::AlreadyReapplied,
            Verdict::Held(HoldReason::Conflict) => ReapplyOutcome::Refused(
                "the event was already reapplied with this note and a different payload; use a \
                 different note"
                    .to_owned(),
            ),
            Verdict::ConnectionLost => ReapplyOutcome::ConnectionLost(reason),
            Verdict::Unavailable => return Err(reason),
            Verdict::Held(HoldReason::Unclear) | Verdict::InDoubt => {
                ReapplyOutcome::InDoubt(reason)
            }
            _ => ReapplyOutcome::Refused(reason),
        })
    }
}
