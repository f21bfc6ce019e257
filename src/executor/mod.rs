//! One batch of events through the database: claim, compare, apply, commit.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use chrono::NaiveDateTime;

use crate::applier::{AnyApplier, Cause, Error, RawEvent, Registry};
use crate::config::Config;
use crate::event::{Digest, Event, EventTimeSource, Malformed, Payload, hex};
use crate::outbox::{Emissions, Letters, OutboxWriter};
use crate::outcome::HoldReason;
pub use crate::outcome::Verdict;
use crate::store::{
    Abort, Aborted, Action, Claim, DatabaseError, DatedClaim, DbConnection, Decision, ErrorClass,
    EventKey, Failure, Frame, HASH_BYTES, Hash, HeldDecision, HeldMessage, KnownClaim, Locked,
    NewClaim, NotCommitted, Operator, RetentionPolicy, Store, TransactionError, agree_on_rules,
    claim, decide, decisions, deeds_with, event_type_number, forget_claim, keep_payloads, lock,
    lock_event_type, outgoing_by_key, record_audit, release, still_open,
};
use crate::support::failpoint::{FailPoint, reach};
use crate::support::panic_text;

/// How events of one type are applied.
pub struct BatchExecutor {
    /// The event type.
    pub event_type: String,
    /// What is done with an event.
    pub applier: Arc<dyn AnyApplier>,
    /// The consumer whose claims these are.
    pub consumer: String,
    /// The database.
    pub store: Store,
    /// Whether payloads are kept beside the claims, so that a conflicting one can be compared.
    pub keeps_payloads: bool,
    /// Where what the events send goes.
    pub outlet: OutboxWriter,
    /// Whether the last batch had events that were applied before, so that the next one may, too.
    had_known: AtomicBool,
    /// As the database had them last; each commit makes sure that they are still in force.
    rules: Mutex<Option<RetentionPolicy>>,
}

impl BatchExecutor {
    /// Of the applier for an event type.
    pub fn new(
        consumer: &str,
        event_type: &str,
        applier: Arc<dyn AnyApplier>,
        store: Store,
    ) -> Self {
        Self {
            event_type: event_type.to_owned(),
            applier,
            consumer: consumer.to_owned(),
            store,
            keeps_payloads: false,
            outlet: OutboxWriter::to_table(&[]),
            had_known: AtomicBool::new(false),
            rules: Mutex::new(None),
        }
    }

    /// Reads them in a transaction of their own, once at a time.
    fn rules(&self) -> Result<RetentionPolicy, TransactionError> {
        let mut cached = self.rules.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(rules) = &*cached {
            return Ok(rules.clone());
        }
        let rules = agree_on_rules(&self.store, &self.consumer, &self.event_type, None)?;
        Ok(cached.insert(rules).clone())
    }

    /// Whether the rules have changed since they were read; they are read anew.
    fn has_new_rules(&self) -> bool {
        let before = self.rules.lock().unwrap_or_else(PoisonError::into_inner).take();
        self.rules().is_ok_and(|rules| Some(rules) != before)
    }
}

/// An event that wants to be applied.
#[derive(Clone, Copy)]
pub struct Candidate<'a> {
    /// The event.
    pub event: &'a Event,
    /// The queue it came from.
    pub queue: &'a str,
    /// The message that brought it.
    pub message_id: &'a str,
    /// The message's body, as far as a person may have discarded such a one.
    pub body: &'a [u8],
    /// The row of `held_message` that it comes from, if it does.
    pub held: Option<Held<'a>>,
    /// Whether a transaction of it ended before hapax could commit it: then its claim is no proof that it
    /// took effect.
    pub is_doubtful: bool,
    /// If it is applied once more, though it was applied before: with a claim of its own beside the first.
    pub again: Option<Again<'a>>,
}

/// Why an event is not applied again yet.
pub const WAITS_TO_BE_SENT: &str = "messages of it to others wait to be sent (`hapax outbox list`); let them be sent, or discard them, first";

/// Who has an event applied again, and what he knows.
#[derive(Clone, Copy)]
pub struct Again<'a> {
    /// He, and why.
    pub person: Operator<'a>,
    /// How often it had been applied again when he looked, if he did.
    pub seen: Option<usize>,
}

/// An event that was held. Its row goes in the transaction that applies it.
#[derive(Clone, Copy)]
pub struct Held<'a> {
    /// The row.
    pub message: &'a HeldMessage,
    /// Whether a person has looked, and says that it was not applied before.
    pub was_not_applied: bool,
    /// What a person wants to be applied instead of the message's own payload.
    pub correction: Option<Correction<'a>>,
}

/// A corrected payload.
#[derive(Clone, Copy)]
pub struct Correction<'a> {
    /// It.
    pub payload: &'a Payload,
    /// Whose it is.
    pub person: Operator<'a>,
}

/// A verdict, and a sentence where something is wrong.
pub type Reasoned = (Verdict, String);

/// Applies a batch in one transaction that ends by itself after `time_limit`, and gives a verdict for each
/// event. Events that are found to be to blame for a failure are taken out, and the others go on without them.
/// If a batch fails and nobody knows which event is to blame, each has the verdict [`Verdict::Later`]. Blocks.
pub fn apply_batch(
    executor: &BatchExecutor,
    batch: &[Candidate<'_>],
    time_limit: Duration,
) -> Vec<Reasoned> {
    let end = Instant::now() + time_limit;
    let mut verdicts: Vec<Option<Reasoned>> = vec![None; batch.len()];
    loop {
        let open: Vec<usize> = (0..batch.len()).filter(|at| verdicts[*at].is_none()).collect();
        if open.is_empty() {
            return verdicts.into_iter().flatten().collect();
        }
        let candidates: Vec<Candidate<'_>> = open.iter().map(|at| batch[*at]).collect();
        let is_alone = candidates.len() == 1;
        let found: Vec<Option<Reasoned>> = match try_batch(executor, &candidates, time_limit) {
            Ok(found) => found.into_iter().map(Some).collect(),
            Err(Refusal::OfSome(blamed)) => {
                let rest = blamed.of_the_others(Instant::now() > end);
                candidates
                    .iter()
                    .map(|candidate| blamed.verdict(candidate).or_else(|| rest.clone()))
                    .collect()
            }
            Err(Refusal::OfAll((verdict, reason))) => {
                let verdict = match verdict {
                    // Each further try could do again what it did.
                    Verdict::Doubtful if is_alone => Verdict::Held(HoldReason::Unclear),
                    // What failed with others may not be to blame.
                    Verdict::Held(_) | Verdict::Failed if !is_alone => Verdict::Later,
                    verdict => verdict,
                };
                vec![Some((verdict, reason)); candidates.len()]
            }
        };
        open.into_iter().zip(found).for_each(|(at, verdict)| verdicts[at] = verdict);
    }
}

/// The claim of an event, made now and never forgotten.
pub fn claim_of<'a>(
    event: &Event,
    key: EventKey,
    event_type: i32,
    message_id: &'a str,
) -> NewClaim<'a> {
    NewClaim {
        key,
        digest: key.seal(&event.digest.0),
        event_type,
        message_id,
        occurred_at: event.occurred_at.map(|time| time.naive_utc()),
        event_time: None,
        processed_at: None,
    }
}

/// An event that ended its transaction may have taken its claim with it, and copies of it would do again what it did. So it is
/// claimed until a person has looked, in the transaction that holds it. `now`, UTC, is when it is held: a word that it took no
/// effect forgets this claim, too.
///
/// # Errors
/// The database's.
pub fn claim_in_doubt(
    tx: &mut DbConnection,
    consumer: &str,
    event: &Event,
    message_id: &str,
    now: NaiveDateTime,
) -> diesel::QueryResult<()> {
    let key = EventKey::new(consumer, &event.id);
    let event_type = event_type_number(consumer, &event.event_type);
    let new = NewClaim { processed_at: Some(now), ..claim_of(event, key, event_type, message_id) };
    let frame = Frame::new(Duration::ZERO);
    claim(tx, &[new], &frame)?;
    // The message that is held says it now.
    tx.database().forget_mark(&key, &frame)
}

/// Why nothing was committed.
enum Refusal<'a> {
    /// These events are to blame.
    OfSome(Blamed<'a>),
    /// Nobody knows which is.
    OfAll(Reasoned),
}

impl From<Reasoned> for Refusal<'_> {
    fn from(verdict: Reasoned) -> Self {
        Self::OfAll(verdict)
    }
}

/// Events that failed by themselves.
struct Blamed<'a>(Vec<(&'a Event, Reasoned)>);

impl Blamed<'_> {
    /// `None`: they are tried at once without these.
    fn of_the_others(&self, is_late: bool) -> Option<Reasoned> {
        let has_ended =
            |(_, (verdict, _)): &(_, Reasoned)| *verdict == Verdict::Held(HoldReason::Unclear);
        let verdict = match self.0.iter().any(has_ended) {
            true => Verdict::Doubtful,
            false if is_late => Verdict::Later,
            false => return None,
        };
        Some((verdict, "another event of its batch failed".to_owned()))
    }

    /// Copies of a failed event would fail as well.
    fn verdict(&self, candidate: &Candidate<'_>) -> Option<Reasoned> {
        let Candidate { event, .. } = candidate;
        let is_copy = |blamed: &Event| blamed.id == event.id && blamed.digest == event.digest;
        let found = self.0.iter().find(|(blamed, _)| is_copy(blamed));
        found.map(|(_, verdict)| verdict.clone())
    }
}

/// A panic unwinds through the session's guard, so the pool discards it.
fn try_batch<'a>(
    executor: &BatchExecutor,
    batch: &[Candidate<'a>],
    time_limit: Duration,
) -> Result<Vec<Reasoned>, Refusal<'a>> {
    let firsts = Keyed::all(executor, batch);
    let mut frame = Frame::new(time_limit);
    frame.claims = firsts.iter().map(|keyed| keyed.key).collect();
    frame.number = rand::random();
    frame.expects_known = executor.had_known.load(Ordering::Relaxed);
    let rules = executor.rules().map_err(|error| match error {
        TransactionError::Store(error) => (Verdict::Down, error.to_string()),
        TransactionError::Database(error) => failure(&error),
    })?;
    let transaction = Transaction { executor, rules };
    let attempt = AssertUnwindSafe(|| {
        executor
            .store
            .transact_framed(frame, |tx, frame| transaction.work(tx, frame, batch, &firsts))
    });
    let verdict = match catch_unwind(attempt) {
        Ok(Ok(Ok(_))) if reach(FailPoint::AfterCommit) => {
            (Verdict::Later, "the answer to the commit was lost, for a drill".to_owned())
        }
        Ok(Ok(Ok((verdicts, letters)))) => {
            executor.outlet.committed(letters);
            return Ok(verdicts);
        }
        Ok(Ok(Err(Aborted::Refused(refusal)))) => return Err(refusal),
        Ok(Ok(Err(Aborted::Database(error))))
            if NotCommitted::RulesChanged.is_in(&error.error) && executor.has_new_rules() =>
        {
            return try_batch(executor, batch, time_limit);
        }
        Ok(Ok(Err(Aborted::Database(error)))) => failure(&error),
        Ok(Err(error)) => (Verdict::Down, error.to_string()),
        Err(panic) => {
            let reason = format!("the applier panicked: {}", panic_text(panic.as_ref()));
            (Verdict::Later, reason)
        }
    };
    Err(verdict.into())
}

fn failure(error: &DatabaseError) -> Reasoned {
    (verdict(error.class), error.to_string())
}

fn verdict(class: ErrorClass) -> Verdict {
    match class {
        ErrorClass::Never => Verdict::Held(HoldReason::Rejected),
        ErrorClass::Later => Verdict::Later,
        ErrorClass::Contended => Verdict::Contended,
        ErrorClass::Ended => Verdict::Doubtful,
        ErrorClass::Down => Verdict::Down,
        ErrorClass::Lost => Verdict::Lost,
    }
}

/// How the events of each registered type are applied.
pub fn executors(
    config: &Config,
    store: &Store,
    registry: &Registry,
    outlet: &OutboxWriter,
) -> BTreeMap<String, Arc<BatchExecutor>> {
    let executor = |(event_type, applier): (&str, &Arc<_>)| {
        let (applier, store) = (Arc::clone(applier), store.clone());
        let mut executor = BatchExecutor::new(&config.consumer, event_type, applier, store);
        executor.keeps_payloads = config.payloads.keep.iter().any(|kept| kept == event_type);
        executor.outlet = outlet.clone();
        (event_type.to_owned(), Arc::new(executor))
    };
    registry.iter().map(executor).collect()
}

/// The first candidate of each event id, with its key.
struct Keyed<'a> {
    key: EventKey,
    candidate: Candidate<'a>,
}

impl<'a> Keyed<'a> {
    fn all(executor: &BatchExecutor, batch: &[Candidate<'a>]) -> Vec<Self> {
        let mut seen = HashSet::with_capacity(batch.len());
        let is_first = |candidate: &&Candidate<'a>| seen.insert(candidate.event.id.as_str());
        let keyed = |candidate: &Candidate<'a>| Self {
            key: candidate.key(&executor.consumer),
            candidate: *candidate,
        };
        batch.iter().filter(is_first).map(keyed).collect()
    }
}

/// A batch's transaction.
struct Transaction<'a> {
    executor: &'a BatchExecutor,
    rules: RetentionPolicy,
}

impl Transaction<'_> {
    fn work<'a>(
        &self,
        tx: &mut DbConnection,
        frame: &mut Frame,
        batch: &[Candidate<'a>],
        firsts: &[Keyed<'a>],
    ) -> Result<(Vec<Reasoned>, Letters), Abort<Refusal<'a>>> {
        let source = time_source(&self.rules)?;
        for Keyed { key, candidate, .. } in firsts {
            let Some(Held { message, was_not_applied: true, .. }) = candidate.held else {
                continue;
            };
            // Only a claim that is no proof goes, and only while nobody else has settled the message.
            match lock(tx, &[message])?.reason(message) {
                Some(reason) if reason == HoldReason::Unclear.as_str() => {
                    forget_claim(tx, key, message.last_held_at, frame)?;
                }
                Some(_) => {}
                None => return Err(refuse((Verdict::Duplicate, String::new()))),
            }
        }
        let claims = self.claims(firsts, source)?;
        let answers = claim(tx, &claims, frame)?;
        let mut known = HashMap::with_capacity(firsts.len());
        let mut fresh = Vec::with_capacity(firsts.len());
        for ((keyed, claim), answer) in firsts.iter().zip(&claims).zip(answers) {
            match answer {
                Claim::Known(found) => drop(known.insert(keyed.key, found)),
                Claim::Fresh => fresh.push((keyed, claim)),
                // The transaction is redone, for a purge came between the claim and the look at it.
                Claim::Vanished => return Err(NotCommitted::RulesChanged.into_error().into()),
            }
        }
        self.executor.had_known.store(!known.is_empty(), Ordering::Relaxed);
        conclude(frame, &self.rules, &fresh)?;
        let letters = self.apply(tx, &fresh)?;
        let mut verdicts = self.verdicts(batch, known, source);
        for (candidate, (verdict, _)) in batch.iter().zip(&mut verdicts) {
            if *verdict == Verdict::Held(HoldReason::Conflict)
                && candidate.again.is_none()
                && was_decided(tx, &self.executor.consumer, candidate)?
            {
                *verdict = Verdict::Duplicate;
            }
        }
        let locked = leave_changed(tx, batch)?;
        release_held(tx, &self.executor.consumer, batch, &verdicts, &locked)?;
        for (candidate, (verdict, _)) in batch.iter().zip(&verdicts) {
            if let (Some(again), Verdict::Applied) = (candidate.again, verdict) {
                self.write_again(tx, candidate.event, again)?;
            }
        }
        reach(FailPoint::BeforeCommit);
        Ok((verdicts, letters))
    }

    /// Two people may have the same wrong event before them, and give different reasons.
    fn write_again<'a>(
        &self,
        tx: &mut DbConnection,
        event: &Event,
        Again { person, seen }: Again<'_>,
    ) -> Result<(), Abort<Refusal<'a>>> {
        let BatchExecutor { consumer, event_type, .. } = self.executor;
        lock_event_type(tx, consumer, event_type)?;
        let before = deeds_with(tx, consumer, Action::AppliedAgain, &event.id)?.len();
        if seen.is_some_and(|seen| seen != before) {
            let reason = "it was applied again since you looked; look at it again".to_owned();
            return Err(refuse((Verdict::Later, reason)));
        }
        Ok(record_audit(tx, consumer, person, Action::AppliedAgain, &event.id)?)
    }

    fn claims<'a>(
        &self,
        firsts: &[Keyed<'a>],
        source: Option<EventTimeSource>,
    ) -> Result<Vec<NewClaim<'a>>, Abort<Refusal<'a>>> {
        let BatchExecutor { consumer, event_type, .. } = self.executor;
        let event_type = event_type_number(consumer, event_type);
        let claim = |Keyed { key, candidate, .. }: &Keyed<'a>| {
            let event = candidate.event;
            // What a person lets through is never forgotten: it may be older than the horizon.
            let is_by_hand = candidate.again.is_some()
                || candidate.held.is_some_and(|held| held.was_not_applied);
            let source = source.filter(|_| !is_by_hand);
            let event_time = source.map(|source| source.time_of(event)).transpose();
            let rejected = Verdict::Held(HoldReason::Rejected);
            let blame = |error: Malformed| blame(event, (rejected, error.0));
            let event_time = event_time.map_err(blame)?.map(|time| time.naive_utc());
            Ok(NewClaim { event_time, ..claim_of(event, *key, event_type, candidate.message_id) })
        };
        firsts.iter().map(claim).collect()
    }

    fn apply<'a>(
        &self,
        tx: &mut DbConnection,
        fresh: &[Fresh<'a, '_>],
    ) -> Result<Letters, Abort<Refusal<'a>>> {
        if fresh.is_empty() {
            return Ok(Letters::default());
        }
        let emissions = Emissions::default();
        let events: Vec<RawEvent<'_>> =
            fresh.iter().map(|(keyed, _)| keyed.candidate.context(&emissions)).collect();
        if self.executor.keeps_payloads {
            let keys = fresh.iter().map(|(keyed, _)| keyed.key);
            keep_payloads(tx, keys.zip(events.iter().map(|event| event.payload.as_str())))?;
        }
        let of = |event: usize| fresh[event].0.candidate.event;
        let applied = match self.executor.applier.apply(tx, &events) {
            Err(Error { cause: Cause::Database(error), .. }) => return Err(error.into()),
            applied => applied,
        };
        let has_ended = |failure: &&Failure| failure.class == ErrorClass::Ended;
        if let Some(Failure { event, reason, .. }) = applied.iter().flatten().find(has_ended) {
            return Err(blame(of(*event), (Verdict::Held(HoldReason::Unclear), reason.clone())));
        }
        // Also where it failed: its own reason says nothing of what it did before.
        still_open(tx)?;
        let failures = match applied {
            Ok(failures) if failures.is_empty() => return self.write(tx, &emissions, fresh),
            Ok(failures) => failures,
            Err(error) => return Err(refuse((Verdict::Later, error.to_string()))),
        };
        let is_own = |class| matches!(class, ErrorClass::Never | ErrorClass::Later);
        match failures.iter().find(|failure| !is_own(failure.class)) {
            Some(Failure { class, reason, .. }) => Err(refuse((verdict(*class), reason.clone()))),
            // What they did before they failed may be committed.
            None if tx.database().has_ended_surely() => {
                Err(NotCommitted::EndedWithin.into_error().into())
            }
            None => {
                let blamed = failures.into_iter().map(|Failure { event, class, reason }| {
                    let verdict = match class {
                        ErrorClass::Never => Verdict::Held(HoldReason::Rejected),
                        _ => Verdict::Failed,
                    };
                    (of(event), (verdict, reason))
                });
                Err(Abort::Refused(Refusal::OfSome(Blamed(blamed.collect()))))
            }
        }
    }

    /// Writes down what the events send.
    fn write<'a>(
        &self,
        tx: &mut DbConnection,
        emissions: &Emissions,
        fresh: &[Fresh<'a, '_>],
    ) -> Result<Letters, Abort<Refusal<'a>>> {
        let BatchExecutor { consumer, outlet, .. } = self.executor;
        let letters =
            outlet.letters(consumer, emissions.take()).map_err(|(event_id, reason)| {
                let events = fresh.iter().map(|(keyed, _)| keyed.candidate.event);
                match events.into_iter().find(|event| event.id == event_id) {
                    Some(event) => blame(event, (Verdict::Failed, reason)),
                    None => refuse((Verdict::Later, reason)),
                }
            })?;
        if letters.rows.is_empty() {
            return Ok(letters);
        }
        if fresh.iter().any(|(keyed, _)| keyed.candidate.again.is_some()) {
            // Whichever of two with one key is sent first takes the other's row with it.
            let keys: Vec<Hash> = letters.rows.iter().map(|row| row.key).collect();
            if !outgoing_by_key(tx, &keys)?.is_empty() {
                return Err(refuse((Verdict::Later, WAITS_TO_BE_SENT.to_owned())));
            }
        }
        tx.database().insert_outgoing(consumer, &letters.rows)?;
        Ok(letters)
    }

    /// The first copy of a fresh event is the one that was applied; the next are compared with it.
    fn verdicts(
        &self,
        batch: &[Candidate<'_>],
        mut known: HashMap<EventKey, KnownClaim>,
        source: Option<EventTimeSource>,
    ) -> Vec<Reasoned> {
        let verdict = |candidate: &Candidate<'_>| {
            let event = candidate.event;
            let key = candidate.key(&self.executor.consumer);
            let time = source.and_then(|source| source.time_of(event).ok());
            let event_time = time.map(|time| time.naive_utc());
            let claim =
                KnownClaim { digest: key.seal(&event.digest.0), event_time, is_unclear: false };
            match known.get(&key) {
                None => {
                    known.insert(key, claim);
                    (Verdict::Applied, String::new())
                }
                Some(found) if !is_copy(&key, event, &claim, found) => conflict(&key, event, found),
                // It cannot be what he means: perhaps a copy was applied, or another try ended half-way.
                Some(found)
                    if candidate.is_doubtful
                        && !found.is_unclear
                        && candidate.held.is_some_and(|held| held.was_not_applied) =>
                (
                    Verdict::Later,
                    "it was claimed since it was held: look whether it took effect by now, and then `held discard`; \
                     if it did not, `apply-again` applies it"
                        .to_owned(),
                ),
                Some(found) if found.is_unclear || candidate.is_doubtful => {
                    let then = match candidate.again {
                        None => "then `held retry --not-applied` or `held discard`",
                        Some(_) => "if it did not, apply it with another note",
                    };
                    let reason = format!(
                        "a statement of its applier ended the transaction, so it is not known whether it \
                         took effect: look, and {then}"
                    );
                    (Verdict::Held(HoldReason::Unclear), reason)
                }
                Some(_) => (Verdict::Duplicate, String::new()),
            }
        };
        batch.iter().map(verdict).collect()
    }
}

/// What was claimed now.
type Fresh<'a, 'b> = (&'b Keyed<'a>, &'b NewClaim<'a>);

fn refuse<'a>(verdict: Reasoned) -> Abort<Refusal<'a>> {
    Abort::Refused(Refusal::OfAll(verdict))
}

fn blame(event: &Event, verdict: Reasoned) -> Abort<Refusal<'_>> {
    Abort::Refused(Refusal::OfSome(Blamed(vec![(event, verdict)])))
}

fn time_source<'a>(rules: &RetentionPolicy) -> Result<Option<EventTimeSource>, Abort<Refusal<'a>>> {
    let Some(text) = &rules.event_time else { return Ok(None) };
    let unknown = |()| {
        let reason = format!(
            "the event time {text:?}, which is in force for its type, is not known to this hapax"
        );
        refuse((Verdict::Later, reason))
    };
    text.parse().map(Some).map_err(unknown)
}

/// What is to be true at the commit. The horizon is compared by the last statement of the transaction: a
/// claim that is fresh because a purge took the old row away sees there the horizon that was committed
/// before the row went. A check before the claims could see the old horizon, and the claim then miss
/// the row.
fn conclude<'a>(
    frame: &mut Frame,
    rules: &RetentionPolicy,
    fresh: &[Fresh<'a, '_>],
) -> Result<(), Abort<Refusal<'a>>> {
    let (mut oldest, mut too_old) = (None, Vec::new());
    for (keyed, claim) in fresh {
        let Some(event_time) = claim.event_time else { continue };
        let (event_type, key) = (claim.event_type, claim.key);
        frame.dated.push(DatedClaim { event_type, key, event_time });
        if let Some(horizon) = rules.horizon.filter(|horizon| event_time < *horizon) {
            let reason = format!(
                "older than the de-duplication horizon: its time is {event_time}, the horizon \
                 {horizon} (UTC), so it cannot be known whether it was applied before"
            );
            too_old.push((keyed.candidate.event, (Verdict::Held(HoldReason::PastHorizon), reason)));
        }
        oldest = oldest.into_iter().chain([event_time]).min();
    }
    if !too_old.is_empty() {
        return Err(Abort::Refused(Refusal::OfSome(Blamed(too_old))));
    }
    if let Some((_, claim)) = fresh.first() {
        frame.condition = Some(rules.condition(claim.event_type, oldest));
    }
    Ok(())
}

/// What is no longer held as it was read is not settled: perhaps a person is about to correct it, or has to look whether it took
/// effect.
fn leave_changed<'a>(
    tx: &mut DbConnection,
    batch: &[Candidate<'a>],
) -> Result<Locked, Abort<Refusal<'a>>> {
    let held = batch.iter().filter_map(|candidate| candidate.held);
    let locked = lock(tx, &held.map(|held| held.message).collect::<Vec<_>>())?;
    let has_changed = |held: Held<'_>| {
        let reason = locked.reason(held.message);
        held.correction.is_none() && reason.is_some_and(|reason| reason != held.message.reason)
    };
    let is_meant = |candidate: &&Candidate<'a>| candidate.held.is_some_and(has_changed);
    let rejected = Verdict::Held(HoldReason::Rejected);
    let verdict = || (rejected, "somebody did something with it meanwhile".to_owned());
    let blamed: Vec<_> =
        batch.iter().filter(is_meant).map(|candidate| (candidate.event, verdict())).collect();
    match blamed.is_empty() {
        true => Ok(locked),
        false => Err(Abort::Refused(Refusal::OfSome(Blamed(blamed)))),
    }
}

/// Takes what is settled out of `held_message`.
fn release_held(
    tx: &mut DbConnection,
    consumer: &str,
    batch: &[Candidate<'_>],
    verdicts: &[Reasoned],
    locked: &Locked,
) -> diesel::QueryResult<()> {
    let mut settled = Vec::new();
    for (candidate, (verdict, _)) in batch.iter().zip(verdicts) {
        let Some(Held { message, correction, .. }) = candidate.held else { continue };
        match (verdict, correction) {
            (Verdict::Applied, Some(Correction { payload, person })) => {
                let decision = Decision::Corrected(payload.as_str());
                decide(tx, consumer, message, person, decision)?;
            }
            (Verdict::Applied | Verdict::Duplicate, _) => settled.push(message),
            _ => {}
        }
    }
    release(tx, consumer, &settled, locked)
}

impl<'a> Candidate<'a> {
    /// One that comes for the first time, and not from the table.
    pub fn new(event: &'a Event, queue: &'a str, message_id: &'a str) -> Self {
        let body = &[];
        Self { event, queue, message_id, body, held: None, is_doubtful: false, again: None }
    }

    fn key(&self, consumer: &str) -> EventKey {
        match self.again {
            None => EventKey::new(consumer, &self.event.id),
            Some(Again { person, .. }) => EventKey::again(consumer, &self.event.id, person.note),
        }
    }

    fn context<'b>(&self, emissions: &'b Emissions) -> RawEvent<'b>
    where
        'a: 'b,
    {
        let context = RawEvent::new(self.event, self.queue, self.message_id, emissions);
        match self.held.and_then(|held| held.correction) {
            Some(correction) => context.with(correction.payload),
            None => context,
        }
    }
}

/// Whether an event is the one that was claimed.
fn is_copy(key: &EventKey, event: &Event, claim: &KnownClaim, known: &KnownClaim) -> bool {
    let same_time = match (claim.event_time, known.event_time) {
        (Some(now), Some(then)) => now == then,
        _ => true,
    };
    same_time && is_of(event, &key.open(known.digest))
}

/// Whether a claim with this digest, opened, is of an event with this type and payload. Digests of claims from before version 3 of
/// the tables cover the event's time, where that is fixed with the id.
pub fn is_of(event: &Event, claimed: &Hash) -> bool {
    event.digests().any(|digest| {
        let is_with_time = |time| digest.with_time(time).0.starts_with(claimed);
        digest.0.starts_with(claimed) || event.occurred_at.is_some_and(is_with_time)
    })
}

/// Whether a payload that a person had written is this event's.
pub fn has_payload(event: &Event, written: &str) -> bool {
    let ignored = event.ignored_fields.as_deref().unwrap_or_default();
    let digest =
        |payload: Payload| Digest::without(ignored, &event.event_type, &payload.json()).ok();
    Payload::new(written).ok().and_then(digest) == Some(event.digest)
}

/// Whether a person had this very payload applied instead of the one that was received, or discarded this very message.
fn was_decided(
    tx: &mut DbConnection,
    consumer: &str,
    Candidate { event, body, held, .. }: &Candidate<'_>,
) -> diesel::QueryResult<bool> {
    let body = held.map_or(*body, |held| &held.message.body);
    let was_so = |made: HeldDecision| match made.payload.as_deref() {
        Some(payload) => has_payload(event, payload),
        None => {
            made.decision == Decision::Dismissed.as_str()
                && made.body_digest == Digest::of_bytes(body).0
        }
    };
    Ok(decisions(tx, consumer, &event.id)?.into_iter().any(was_so))
}

fn conflict(key: &EventKey, event: &Event, known: &KnownClaim) -> Reasoned {
    let applied = short_digest(&key.open(known.digest));
    let reason = format!(
        "the event {:?} was applied before with another type, payload or time: its digest was {applied} and \
         is {} now",
        event.id,
        short_digest(&event.digest.0)
    );
    (Verdict::Held(HoldReason::Conflict), reason)
}

/// As much of a digest as a claim keeps, in hexadecimal digits.
pub fn short_digest(digest: &[u8]) -> String {
    hex(&digest[..HASH_BYTES])
}
