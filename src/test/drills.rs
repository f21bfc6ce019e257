//! Applies the same events under different delivery scenarios, and checks that the rows match.

use std::collections::{BTreeMap, HashSet};
use std::panic::resume_unwind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use diesel::connection::SimpleConnection;

use super::tables::{Columns, Snapshot};
use super::verdict::Verdict;
use super::world::{World, decode, envelope};
use crate::applier::{AnyApplier, Error, RawEvent, Tx};
use crate::config::Config;
use crate::event::DecodedEvent;
use crate::service::Service;
use crate::store::Failure;

pub struct Drills<'a> {
    config: &'a Config,
    service: &'a dyn Fn() -> Service,
    schema: &'a str,
    events: Vec<DecodedEvent>,
    /// The baseline: the rows after applying each event once, individually and in order.
    expected: Snapshot,
    /// Nondeterministic columns, which are excluded from comparisons.
    ignored: Columns,
    notes: Vec<String>,
}

/// The fault to inject after an applier succeeds.
#[derive(Clone)]
enum Fault {
    Error,
    Panic,
    /// Injects nothing, and sets the flag to record the success.
    None(Arc<AtomicBool>),
}

struct Faulty(Arc<dyn AnyApplier>, Fault);

impl AnyApplier for Faulty {
    fn skip_reason(&self, event: &RawEvent<'_>) -> Result<Option<String>, String> {
        self.0.skip_reason(event)
    }

    fn apply(&self, tx: &mut Tx, events: &[RawEvent<'_>]) -> Result<Vec<Failure>, Error> {
        let failures = self.0.apply(tx, events)?;
        match &self.1 {
            _ if !failures.is_empty() => Ok(failures),
            Fault::Error => Err(Error::retry("rolled back by the drill")),
            // Unlike `panic!`, `resume_unwind` prints nothing.
            Fault::Panic => resume_unwind(Box::new("panicked for the drill")),
            Fault::None(is_ok) => {
                is_ok.store(true, Ordering::Relaxed);
                Ok(failures)
            }
        }
    }
}

impl<'a> Drills<'a> {
    pub fn new(
        config: &'a Config,
        service: &'a dyn Fn() -> Service,
        schema: &'a str,
        bodies: &[impl AsRef<[u8]>],
    ) -> Result<Self, String> {
        let registry = service().registry(config).map_err(|error| error.to_string())?;
        let envelope = envelope(config, &registry);
        let mut events = Vec::new();
        for (number, body) in (1..).zip(bodies) {
            for event in decode(&envelope, body.as_ref(), number) {
                events.push(
                    event.map_err(|error| format!("event {number} cannot be read: {error}"))?,
                );
            }
        }
        // The drills add their own duplicates, and expect each given event to be new.
        let mut seen = HashSet::new();
        events.retain(|event| seen.insert((event.id.clone(), event.digest)));
        let (expected, ignored) = (Snapshot::default(), Columns::new());
        Ok(Self { config, service, schema, events, expected, ignored, notes: Vec::new() })
    }

    /// Returns warnings about behavior that is allowed but probably unintended.
    pub fn exactly_once(&mut self) -> Result<Vec<String>, String> {
        let changing = self.record_baseline()?;
        self.after_rollbacks()?;
        self.in_batches(usize::MAX)?;
        self.in_batches(2)?;
        self.without_tables(&changing)?;
        Ok(std::mem::take(&mut self.notes))
    }

    pub fn in_any_order(&mut self) -> Result<(), String> {
        self.record_baseline()?;
        let world = self.world()?;
        let mut waiting: Vec<&DecodedEvent> = self.events.iter().rev().collect();
        while !waiting.is_empty() {
            let before = waiting.len();
            let mut open = Vec::new();
            waiting.retain(|event| {
                let verdict = world.apply(&[event], |applier| applier).remove(0);
                let is_pending = verdict != Verdict::Applied;
                open.extend(is_pending.then(|| (event.id.clone(), verdict)));
                is_pending
            });
            let is_final =
                |(_, verdict): &&(String, Verdict)| !matches!(verdict, Verdict::Retried(_));
            if let Some((id, verdict)) = open.iter().find(is_final) {
                return Err(format!(
                    "when delivered out of order, {id:?} is {verdict}\n\nhapax does not retry \
                     such an event automatically; return `Error::retry` if it depends on an event \
                     that may arrive later"
                ));
            }
            if let Some((id, verdict)) = open.last().filter(|_| waiting.len() == before) {
                return Err(format!(
                    "when delivered out of order, {id:?} is never applied; it is {verdict}"
                ));
            }
        }
        self.compare(
            &world,
            "the events produce different rows when delivered in reverse order",
            "hapax does not guarantee order, and a held event can be applied hours after newer \
             ones; compare event times before overwriting a value",
        )
    }

    fn world(&self) -> Result<World, String> {
        World::open(self.config, &(self.service)(), self.schema)
    }

    /// Returns, for each event type, the index of the first event that changes a table.
    fn record_baseline(&mut self) -> Result<BTreeMap<String, usize>, String> {
        let (expected, changing) = self.apply_individually()?;
        self.expected = expected;
        self.ignore_unstable_columns()?;
        Ok(changing)
    }

    fn apply_individually(&self) -> Result<(Snapshot, BTreeMap<String, usize>), String> {
        let world = self.world()?;
        let (mut tables, mut changing) = (world.tables()?, BTreeMap::new());
        for (number, event) in self.events.iter().enumerate() {
            must_apply(&world, event)?;
            let next = world.tables()?;
            if tables.difference(&next, &Columns::new()).is_some() {
                changing.entry(event.event_type.clone()).or_insert(number);
            }
            tables = next;
        }
        let snapshot = world.snapshot()?;
        for event in &self.events {
            match world.apply(&[event], |applier| applier).remove(0) {
                Verdict::Duplicate => {}
                verdict => {
                    return Err(format!(
                        "{:?} should be a duplicate when redelivered, but is {verdict}",
                        event.id
                    ));
                }
            }
        }
        Ok((snapshot, changing))
    }

    fn after_rollbacks(&mut self) -> Result<(), String> {
        let world = self.world()?;
        for event in &self.events {
            let before = world.snapshot()?;
            for fault in [Fault::Error, Fault::Panic] {
                world.apply(&[event], |applier| Arc::new(Faulty(applier, fault)));
                if let Some(difference) = before.difference(&world.snapshot()?, &Columns::new()) {
                    let subject = format!("{:?} left changes behind after a rollback", event.id);
                    return Err(report(
                        &subject,
                        "the applier commits the transaction or writes outside it; make all \
                         changes through the given connection, and do not commit",
                        &difference,
                    ));
                }
            }
            // A skipped event never reaches the faulty applier, so it is already committed.
            if !world.was_skipped(&event.id) {
                must_apply(&world, event)?;
            }
        }
        self.compare(
            &world,
            "the events produce different rows when applied after two rollbacks",
            "an applier keeps state between events that a rollback does not undo; store that \
             state in a table",
        )
    }

    /// Applies consecutive events of one type in batches of up to `size`.
    fn in_batches(&mut self, size: usize) -> Result<(), String> {
        let world = self.world()?;
        let events: Vec<&DecodedEvent> = self.events.iter().collect();
        let mut notes = Vec::new();
        let same_type =
            |one: &&DecodedEvent, other: &&DecodedEvent| one.event_type == other.event_type;
        for batch in events.chunk_by(same_type).flat_map(|events| events.chunks(size)) {
            let verdicts = world.apply(batch, |applier| applier);
            for (event, verdict) in
                batch.iter().zip(verdicts).filter(|(_, found)| *found != Verdict::Applied)
            {
                // Like the service, fall back to applying the event individually.
                must_apply(&world, event)?;
                notes
                    .push(format!("{:?} succeeds alone, but in a batch it is {verdict}", event.id));
            }
        }
        self.notes.extend(notes);
        let subject = match size {
            usize::MAX => "the events produce different rows in a single batch".to_owned(),
            size => format!("the events produce different rows in batches of {size}"),
        };
        self.compare(
            &world,
            &subject,
            "`apply_batch` must have the same effect as calling `apply` for each event; check how \
             it handles several events for the same row",
        )
    }

    /// Detects swallowed database errors: an applier must fail when its tables are missing.
    fn without_tables(&self, changing: &BTreeMap<String, usize>) -> Result<(), String> {
        let world = self.world()?;
        let names = world.user_tables.names(&world.store).map_err(|error| error.to_string())?;
        for name in names {
            let quote = world.store.kind().quote();
            let sql =
                format!("ALTER TABLE {quote}{name}{quote} RENAME TO {quote}{name}_gone{quote}");
            // Runs outside a transaction, because DDL commits implicitly on MySQL.
            let renamed = world.store.run_alone(|db| db.batch_execute(&sql));
            renamed.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
        }
        for (event_type, number) in changing {
            let event = &self.events[*number];
            let is_ok = Arc::new(AtomicBool::new(false));
            let fault = Fault::None(is_ok.clone());
            world.apply(&[event], |applier| Arc::new(Faulty(applier, fault)));
            if is_ok.load(Ordering::Relaxed) {
                return Err(format!(
                    "{:?} succeeded although its tables were missing\n\nThe applier for \
                     {event_type:?} ignores database errors, so the event would be lost; \
                     propagate them with `?`",
                    event.id
                ));
            }
        }
        Ok(())
    }

    fn compare(&mut self, world: &World, subject: &str, advice: &str) -> Result<(), String> {
        let found = world.snapshot()?;
        if self.expected.difference(&found, &self.ignored).is_none() {
            return Ok(());
        }
        // Check again: a timestamp column looks stable if both earlier runs fell in the same
        // second.
        self.ignore_unstable_columns()?;
        match self.expected.difference(&found, &self.ignored) {
            None => Ok(()),
            Some(difference) => Err(report(subject, advice, &difference)),
        }
    }

    /// Repeats the baseline run to find nondeterministic columns.
    fn ignore_unstable_columns(&mut self) -> Result<(), String> {
        let (again, _) = self.apply_individually()?;
        let Some(unstable_columns) = self.expected.unstable_columns(&again) else {
            let difference = self.expected.difference(&again, &Columns::new()).unwrap_or_default();
            return Err(report(
                "two identical runs produce different rows",
                "an event's effect must depend only on the event and the tables, not on the \
                 clock, a random number or a `static`",
                &difference,
            ));
        };
        let new = unstable_columns.difference(&self.ignored);
        self.notes.extend(new.map(|(table, column)| {
            format!(
                "{table}.{column} differs between runs and is not compared; if the value matters, \
                 take it from the event instead of the clock, a random number or a `static`"
            )
        }));
        self.ignored.extend(unstable_columns);
        Ok(())
    }
}

fn report(subject: &str, advice: &str, difference: &str) -> String {
    format!("{subject}\n\n{difference}\n\n{advice}")
}

fn must_apply(world: &World, event: &DecodedEvent) -> Result<(), String> {
    match world.apply(&[event], |applier| applier).remove(0) {
        Verdict::Applied => Ok(()),
        verdict => Err(format!("{:?} is not applied; it is {verdict}", event.id)),
    }
}
