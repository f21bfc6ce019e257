//! The appliers by event type, their types erased, so that nobody else knows a concrete one.

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::Arc;

use serde::de::DeserializeOwned;

use super::{Applier, Cause, Error, Event, RawEvent, Tx};
use crate::event::Decoder;
use crate::store::{Connection, ErrorClass, Failure, Kind, NotCommitted};

/// An applier of any kind.
pub trait AnyApplier: Send + Sync {
    /// The only database that it works on.
    fn database(&self) -> Option<&'static Kind> {
        None
    }

    /// Whether it can commit by itself what others in its transaction have begun, so that each event has to have its own.
    fn may_commit(&self) -> bool {
        false
    }

    /// Applies the events of one transaction, all of them or none. Returns those that are to blame, if that is
    /// known: the others can be applied without them.
    ///
    /// # Errors
    /// As [`Applier::apply_batch`].
    fn apply(&self, tx: &mut Tx, events: &[RawEvent<'_>]) -> Result<Vec<Failure>, Error>;
}

struct Typed<A, C>(A, PhantomData<fn(C)>);

impl<A: Applier<C>, C: Connection> AnyApplier for Typed<A, C> {
    fn database(&self) -> Option<&'static Kind> {
        C::KIND
    }

    fn apply(&self, tx: &mut Tx, events: &[RawEvent<'_>]) -> Result<Vec<Failure>, Error> {
        let Self(applier, _) = self;
        let Some(tx) = C::within(tx) else {
            return Err(Error::retry("the applier is written for another database"));
        };
        let mut parsed: Vec<(usize, Event<'_, A::Payload>)> = Vec::with_capacity(events.len());
        let mut failures = Vec::new();
        for (number, event) in events.iter().enumerate() {
            match event.payload.parse() {
                Ok(payload) => parsed.push((number, event.with(payload))),
                Err(error) => {
                    let reason =
                        format!("the payload does not fit what the applier expects: {error}");
                    failures.push(Failure { event: number, class: ErrorClass::Never, reason });
                }
            }
        }
        if !failures.is_empty() {
            return Ok(failures);
        }
        let text = |number: usize| events[number].payload.as_str();
        parsed.sort_by_cached_key(|(number, event)| (applier.row(&event.payload), text(*number)));
        let (order, parsed): (Vec<usize>, Vec<Event<'_, A::Payload>>) = parsed.into_iter().unzip();
        let applied = match parsed.as_slice() {
            [event] => applier.apply(tx, event).map_err(|error| Error { event: Some(0), ..error }),
            events => applier.apply_batch(tx, events),
        };
        match applied {
            Ok(()) => Ok(Vec::new()),
            Err(Error { cause, event: Some(event) }) => {
                let event = order[event];
                let (class, reason) = match cause {
                    Cause::Rejected(reason) => (ErrorClass::Never, reason),
                    Cause::Retry(reason) => (ErrorClass::Later, reason),
                    Cause::Database(error) if NotCommitted::EndedWithin.is_in(&error) => {
                        (ErrorClass::Ended, error.to_string())
                    }
                    Cause::Database(error) => return Err(error.into()),
                };
                Ok(vec![Failure { event, class, reason }])
            }
            Err(error) => Err(error),
        }
    }
}

/// A function as an applier.
struct Function<F, P>(F, PhantomData<fn() -> P>);

impl<F, C, P> Applier<C> for Function<F, P>
where
    F: Fn(&mut C, &Event<'_, P>) -> Result<(), Error> + Send + Sync + 'static,
    C: Connection,
    P: DeserializeOwned + 'static,
{
    type Payload = P;

    fn apply(&self, tx: &mut C, event: &Event<'_, P>) -> Result<(), Error> {
        self.0(tx, event)
    }
}

/// The appliers of a service.
#[derive(Default, Clone)]
pub struct Registry {
    appliers: BTreeMap<String, Arc<dyn AnyApplier>>,
    /// Event types for which there were two.
    twice: Vec<String>,
    /// The decoders of the program, by queue name.
    pub(crate) decoders: BTreeMap<String, Decoder>,
}

impl Registry {
    /// Adds a function.
    pub fn on<C: Connection, P: DeserializeOwned + 'static>(
        &mut self,
        event_type: &str,
        apply: impl Fn(&mut C, &Event<'_, P>) -> Result<(), Error> + Send + Sync + 'static,
    ) {
        self.applier(event_type, Function(apply, PhantomData));
    }

    /// Adds an applier written in Rust.
    pub fn applier<C: Connection>(&mut self, event_type: &str, applier: impl Applier<C>) {
        self.insert(event_type, Arc::new(Typed(applier, PhantomData)));
    }

    /// Adds an applier of any kind.
    pub fn insert(&mut self, event_type: &str, applier: Arc<dyn AnyApplier>) {
        if self.appliers.insert(event_type.to_owned(), applier).is_some() {
            self.twice.push(event_type.to_owned());
        }
    }

    /// Event types that have two appliers: nobody can say which one is meant.
    pub fn twice(&self) -> &[String] {
        &self.twice
    }

    /// The appliers by event type.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Arc<dyn AnyApplier>)> {
        self.appliers.iter().map(|(event_type, applier)| (event_type.as_str(), applier))
    }

    /// The event types that have an applier, in the order in which they are numbered.
    pub fn event_types(&self) -> Vec<String> {
        self.appliers.keys().cloned().collect()
    }

    /// How many event types have an applier.
    pub fn len(&self) -> usize {
        self.appliers.len()
    }

    /// Whether no event type has an applier.
    pub fn is_empty(&self) -> bool {
        self.appliers.is_empty()
    }
}
