//! An event that was applied by a wrong statement is applied again, with a claim of its own beside the first.

use super::{Operations, TIME_LIMIT, state, unsent};
use crate::event::{Digest, Event, Payload};
use crate::executor::{self, Candidate, apply_batch};
use crate::outcome::HoldReason;
use crate::outcome::Verdict;
use crate::store::{Operator, inspect};

/// What came of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Again {
    /// It is committed.
    Applied,
    /// It was applied again before, for the same reason.
    DoneBefore,
    /// It was not, for this reason.
    Refused(String),
    /// The connection ended before the answer came: whether it was applied is not known. Doing the same again tells, and applies
    /// nothing twice.
    Unknown(String),
    /// Its applier ended the transaction by itself. Whether it took effect is not known, and doing the same again would not tell.
    Unclear(String),
}

impl Operations {
    /// Applies an event again that was applied before, once for each reason that a person gives. With `payload`, or with its
    /// own, if that was kept; one that differs from what was applied only if it `may_differ`, for it could be another event's. What
    /// it sends to others has the keys that it had, so that nobody takes it for something new. `seen` is how often it had been
    /// applied again when he looked, if he did: two people may have the same wrong event before them. Blocks.
    ///
    /// # Errors
    /// The database cannot be used; nothing has changed.
    pub fn apply_again(
        &self,
        event_id: &str,
        payload: Option<Payload>,
        may_differ: bool,
        person: Operator<'_>,
        seen: Option<usize>,
    ) -> Result<Again, String> {
        let Self { consumer, store, targets, .. } = self;
        let refuse = |reason: &str| Ok(Again::Refused(reason.to_owned()));
        // One reason, however it was typed.
        let person = Operator { note: person.note.trim(), ..person };
        if person.note.is_empty() {
            return refuse("say why: the event is applied once for each reason");
        }
        let look = |tx: &mut _| {
            Ok((inspect(tx, consumer, event_id)?, unsent(tx, consumer, event_id, targets)?))
        };
        let (record, unsent) = store.read_here(look).map_err(|error| error.to_string())?;
        if state(&record) == "unclear" {
            return refuse(
                "it is not known whether it took effect: look, and then `held retry --not-applied` or `held discard`",
            );
        }
        let Some(claim) = record.claim else {
            return refuse(
                "it was not applied before, as far as is known; if it is held, try that message again",
            );
        };
        if !unsent.is_empty() {
            return refuse(executor::WAITS_TO_BE_SENT);
        }
        let Some(executor) = self.executors.get(&claim.event_type) else {
            return refuse("no applier for its type is declared here");
        };
        let is_given = payload.is_some();
        let kept = claim.payload.as_deref().and_then(|kept| Payload::new(kept).ok());
        let Some(payload) = payload.or(kept) else {
            return refuse("its payload was not kept (payloads.keep); give it");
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
        let event = Event {
            id: event_id.to_owned(),
            event_type: claim.event_type,
            occurred_at: claim.occurred_at.map(|at| at.and_utc()),
            payload,
            ignored_fields: None,
            digest,
            traceparent: None,
            time_zone,
        };
        // Applied was what a person had written, and the claim has what came.
        let corrected = record.decisions.iter().find_map(|made| made.payload.as_deref());
        let is_same = match corrected {
            Some(corrected) => executor::has_payload(&event, corrected),
            None => envelopes.iter().any(|envelope| {
                let ignored: Vec<_> = envelope.ignored_fields().cloned().collect();
                let reduced = Digest::without(&ignored, &event.event_type, &event.payload.json());
                let (digest, ignored_fields) = (reduced.unwrap_or(digest), Some(ignored.into()));
                executor::is_of(
                    &Event { digest, ignored_fields, ..event.clone() },
                    &claim.claim.digest,
                )
            }),
        };
        if is_given && !may_differ && !is_same {
            return refuse(
                "this is not the payload that was applied, but perhaps another event's; if it is meant to differ, say so: \
                 `--differs`",
            );
        }
        let candidate = Candidate {
            again: Some(executor::Again { person, seen }),
            ..Candidate::new(&event, "", &claim.message_id)
        };
        let (verdict, reason) = apply_batch(executor, &[candidate], TIME_LIMIT).remove(0);
        Ok(match verdict {
            Verdict::Applied => Again::Applied,
            Verdict::Duplicate => Again::DoneBefore,
            Verdict::Held(HoldReason::Conflict) => Again::Refused(
                "it was applied again before for this reason, with another payload; give another reason".to_owned(),
            ),
            Verdict::Lost => Again::Unknown(reason),
            Verdict::Down => return Err(reason),
            Verdict::Held(HoldReason::Unclear) | Verdict::Doubtful => Again::Unclear(reason),
            _ => Again::Refused(reason),
        })
    }
}
