//! The ways in which an event can come to its effect. All of them have to end in the same rows.

use std::collections::{BTreeMap, HashSet};
use std::panic::resume_unwind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use diesel::connection::SimpleConnection;

use super::tables::{Columns, State};
use super::{Verdict, World, decode, envelope};
use crate::applier::{AnyApplier, Error, RawEvent, Tx};
use crate::config::Config;
use crate::event::Event;
use crate::service::Service;
use crate::store::Failure;

pub struct Drills<'a> {
    config: &'a Config,
    service: &'a dyn Fn() -> Service,
    schema: &'a str,
    events: Vec<Event>,
    /// What the events leave when each comes once, alone, in their order.
    expected: State,
    /// What is different each time.
    ignored: Columns,
    notes: Vec<String>,
}

/// What happens when an applier has returned `Ok`.
#[derive(Clone)]
enum Fault {
    Error,
    Panic,
    /// It is written down.
    None(Arc<AtomicBool>),
}

struct Faulty(Arc<dyn AnyApplier>, Fault);

impl AnyApplier for Faulty {
    fn apply(&self, tx: &mut Tx, events: &[RawEvent<'_>]) -> Result<Vec<Failure>, Error> {
        let failures = self.0.apply(tx, events)?;
        match &self.1 {
            _ if !failures.is_empty() => Ok(failures),
            Fault::Error => Err(Error::retry("rolled back by the drill")),
            // Unlike `panic!` it prints nothing.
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
        let (expected, ignored) = (State::default(), Columns::new());
        Ok(Self { config, service, schema, events, expected, ignored, notes: Vec::new() })
    }

    /// Returns what is seldom meant so.
    pub fn exactly_once(&mut self) -> Result<Vec<String>, String> {
        let changing = self.take_as_expected()?;
        self.after_rollbacks()?;
        self.together(usize::MAX)?;
        self.together(2)?;
        self.without_tables(&changing)?;
        Ok(std::mem::take(&mut self.notes))
    }

    pub fn in_any_order(&mut self) -> Result<(), String> {
        self.take_as_expected()?;
        let world = self.world()?;
        let mut waiting: Vec<&Event> = self.events.iter().rev().collect();
        while !waiting.is_empty() {
            let before = waiting.len();
            let mut open = Vec::new();
            waiting.retain(|event| {
                let verdict = world.apply(&[event], |applier| applier).remove(0);
                let is_open = verdict != Verdict::Applied;
                open.extend(is_open.then(|| (event.id.clone(), verdict)));
                is_open
            });
            let is_final =
                |(_, verdict): &&(String, Verdict)| !matches!(verdict, Verdict::Retried(_));
            if let Some((id, verdict)) = open.iter().find(is_final) {
                return Err(format!(
                    "delivered before what it needs, {id:?} is {verdict}\n\nNobody tries that again by itself: return \
                     `Error::retry` where something may still come"
                ));
            }
            if let Some((id, verdict)) = open.last().filter(|_| waiting.len() == before) {
                return Err(format!(
                    "delivered in another order, {id:?} is never applied, but {verdict}"
                ));
            }
        }
        self.compare(
            &world,
            "delivered in the reverse order, the events leave other rows",
            "hapax promises no order, and an event that was held can come hours after younger ones: compare \
             the events' times before a value is set",
        )
    }

    fn world(&self) -> Result<World, String> {
        World::open(self.config, &(self.service)(), self.schema)
    }

    /// Returns the first event of each type that changes a table.
    fn take_as_expected(&mut self) -> Result<BTreeMap<String, usize>, String> {
        let (expected, changing) = self.alone()?;
        self.expected = expected;
        self.leave_out_unsteady()?;
        Ok(changing)
    }

    fn alone(&self) -> Result<(State, BTreeMap<String, usize>), String> {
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
        let state = world.state()?;
        for event in &self.events {
            match world.apply(&[event], |applier| applier).remove(0) {
                Verdict::Duplicate => {}
                verdict => {
                    return Err(format!(
                        "delivered again, {:?} is no duplicate, but {verdict}",
                        event.id
                    ));
                }
            }
        }
        Ok((state, changing))
    }

    fn after_rollbacks(&mut self) -> Result<(), String> {
        let world = self.world()?;
        for event in &self.events {
            let before = world.state()?;
            for fault in [Fault::Error, Fault::Panic] {
                world.apply(&[event], |applier| Arc::new(Faulty(applier, fault)));
                if let Some(difference) = before.difference(&world.state()?, &Columns::new()) {
                    let what = format!("{:?} was rolled back, and has changed something", event.id);
                    return Err(report(
                        &what,
                        "its applier writes outside the transaction, or commits it: all changes have to go through \
                         the connection that it is given",
                        &difference,
                    ));
                }
            }
            must_apply(&world, event)?;
        }
        self.compare(
            &world,
            "applied after they were rolled back twice, the events leave other rows",
            "an applier keeps something between events, which no rollback takes back: keep it in a table",
        )
    }

    /// Events of one type that follow each other, so many in a transaction at most.
    fn together(&mut self, size: usize) -> Result<(), String> {
        let world = self.world()?;
        let events: Vec<&Event> = self.events.iter().collect();
        let mut notes = Vec::new();
        let of_one_type = |one: &&Event, other: &&Event| one.event_type == other.event_type;
        for batch in events.chunk_by(of_one_type).flat_map(|events| events.chunks(size)) {
            let verdicts = world.apply(batch, |applier| applier);
            for (event, verdict) in
                batch.iter().zip(verdicts).filter(|(_, found)| *found != Verdict::Applied)
            {
                // As the service does it: smaller batches, at last alone.
                must_apply(&world, event)?;
                notes.push(format!("{:?} is applied alone, but with others {verdict}", event.id));
            }
        }
        self.notes.extend(notes);
        let what = match size {
            usize::MAX => "all in one transaction, the events leave other rows".to_owned(),
            size => format!("{size} in a transaction, the events leave other rows"),
        };
        self.compare(
            &world,
            &what,
            "`apply_batch` does not do what `apply` does for each event; mind several events for one row",
        )
    }

    /// Without its tables, an applier that returns its errors fails.
    fn without_tables(&self, changing: &BTreeMap<String, usize>) -> Result<(), String> {
        let world = self.world()?;
        let names = world.own.names(&world.store).map_err(|error| error.to_string())?;
        for name in names {
            let quote = world.store.kind().quote();
            let sql =
                format!("ALTER TABLE {quote}{name}{quote} RENAME TO {quote}{name}_gone{quote}");
            // Not in a transaction, which MySQL would end.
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
                    "{:?} succeeded though its tables were gone\n\nThe applier of {event_type:?} swallows the database's \
                     errors, and the event would be lost: return them, with `?`",
                    event.id
                ));
            }
        }
        Ok(())
    }

    fn compare(&mut self, world: &World, what: &str, meaning: &str) -> Result<(), String> {
        let found = world.state()?;
        if self.expected.difference(&found, &self.ignored).is_none() {
            return Ok(());
        }
        // Runs within one second tell nothing of a clock that counts them.
        self.leave_out_unsteady()?;
        match self.expected.difference(&found, &self.ignored) {
            None => Ok(()),
            Some(difference) => Err(report(what, meaning, &difference)),
        }
    }

    /// Finds out by another equal run what is different each time.
    fn leave_out_unsteady(&mut self) -> Result<(), String> {
        let (again, _) = self.alone()?;
        let Some(unsteady) = self.expected.unsteady(&again) else {
            let difference = self.expected.difference(&again, &Columns::new()).unwrap_or_default();
            return Err(report(
                "two equal runs leave different rows",
                "what an event does must follow from the event and the tables, not from the clock, a random number or a \
                 `static`",
                &difference,
            ));
        };
        let new = unsteady.difference(&self.ignored);
        self.notes.extend(new.map(|(table, column)| {
            format!(
                "{table}.{column} is another each time: it comes from the clock, a random number or a `static`, so it is \
                 not compared; take such a value from the event if it matters"
            )
        }));
        self.ignored.extend(unsteady);
        Ok(())
    }
}

fn report(what: &str, meaning: &str, difference: &str) -> String {
    format!("{what}\n\n{difference}\n\n{meaning}")
}

fn must_apply(world: &World, event: &Event) -> Result<(), String> {
    match world.apply(&[event], |applier| applier).remove(0) {
        Verdict::Applied => Ok(()),
        verdict => Err(format!("{:?} is not applied, but {verdict}", event.id)),
    }
}
