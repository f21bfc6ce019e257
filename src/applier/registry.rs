//! Type-erased appliers, by event type.

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::Arc;

use serde::de::DeserializeOwned;

use super::api::{Applier, Tx};
use super::error::{Cause, Error};
use super::event::{Event, RawEvent};
use super::ordering::OrderingRule;
use crate::event::{DecodedEvent, Decoder, Position};
use crate::outbox::Emissions;
use crate::store::{BackendInfo, Connection, ErrorClass, Failure, NotCommitted};

/// The object-safe interface of Rust and SQL appliers.
pub trait AnyApplier: Send + Sync {
    /// The database that the applier requires, or `None` if it works on all.
    fn database(&self) -> Option<&'static BackendInfo> {
        None
    }

    /// Whether the applier might commit the transaction itself. If so, its events are not batched.
    fn may_commit(&self) -> bool {
        false
    }

    /// Why the event must be claimed without being passed to [`Self::apply`], if it must. An error
    /// rejects the event.
    fn skip_reason(&self, _: &RawEvent<'_>) -> Result<Option<String>, String> {
        Ok(None)
    }

    /// Applies a batch. Failures that can be attributed to specific events are returned in `Ok`;
    /// the caller must then roll back, and can retry the batch without those events.
    fn apply(&self, tx: &mut Tx, events: &[RawEvent<'_>]) -> Result<Vec<Failure>, Error>;

    /// Like [`Self::apply`], without sorting the batch for locks.
    fn apply_in_order(&self, tx: &mut Tx, events: &[RawEvent<'_>]) -> Result<Vec<Failure>, Error> {
        self.apply(tx, events)
    }

    fn ordering(&self) -> Option<&OrderingRule> {
        None
    }

    /// Returns `None` if the event has no valid ordering key. Applying the event reports the error.
    fn position(&self, event: &DecodedEvent) -> Option<Position> {
        let (rule, emissions) = (self.ordering()?, Emissions::default());
        rule.position(&RawEvent::new(event, "", "", &emissions), &event.payload.fields()).ok()?
    }
}

/// A Rust applier with an ordering key.
struct Ordered(Arc<dyn AnyApplier>, OrderingRule);

impl AnyApplier for Ordered {
    fn database(&self) -> Option<&'static BackendInfo> {
        self.0.database()
    }

    fn ordering(&self) -> Option<&OrderingRule> {
        Some(&self.1)
    }

    fn apply(&self, tx: &mut Tx, events: &[RawEvent<'_>]) -> Result<Vec<Failure>, Error> {
        let payloads: Vec<_> = events.iter().map(|event| event.payload.fields()).collect();
        let keys = match self.1.keys(events, &payloads) {
            Ok(keys) => keys,
            Err(failures) => return Ok(failures),
        };
        // The sort is stable, so it orders the locks and keeps the order within each key.
        let mut order: Vec<usize> = (0..events.len()).collect();
        order.sort_by_key(|index| &keys[*index]);
        let sorted: Vec<_> = order.iter().map(|index| events[*index]).collect();
        let mut failures = self.0.apply_in_order(tx, &sorted)?;
        failures.iter_mut().for_each(|failure| failure.event = order[failure.event]);
        Ok(failures)
    }
}

struct Typed<A, C>(A, PhantomData<fn(C)>);

impl<A: Applier<C>, C: Connection> AnyApplier for Typed<A, C> {
    fn database(&self) -> Option<&'static BackendInfo> {
        C::KIND
    }

    fn apply(&self, tx: &mut Tx, events: &[RawEvent<'_>]) -> Result<Vec<Failure>, Error> {
        self.run(tx, events, true)
    }

    fn apply_in_order(&self, tx: &mut Tx, events: &[RawEvent<'_>]) -> Result<Vec<Failure>, Error> {
        self.run(tx, events, false)
    }
}

impl<A: Applier<C>, C: Connection> Typed<A, C> {
    fn run(
        &self,
        tx: &mut Tx,
        events: &[RawEvent<'_>],
        sort_for_locks: bool,
    ) -> Result<Vec<Failure>, Error> {
        let Self(applier, _) = self;
        let Some(tx) = C::within(tx) else {
            return Err(Error::retry("the applier is written for another database"));
        };
        let mut parsed: Vec<(usize, Event<'_, A::Payload>)> = Vec::with_capacity(events.len());
        let mut failures = Vec::new();
        for (index, event) in events.iter().enumerate() {
            match event.payload.parse() {
                Ok(payload) => parsed.push((index, event.with(payload))),
                Err(error) => {
                    let reason =
                        format!("the payload does not fit what the applier expects: {error}");
                    failures.push(Failure { event: index, class: ErrorClass::Permanent, reason });
                }
            }
        }
        if !failures.is_empty() {
            return Ok(failures);
        }
        let text = |index: usize| events[index].payload.as_str();
        if sort_for_locks {
            parsed.sort_by_cached_key(|(index, event)| (applier.row(&event.payload), text(*index)));
        }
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
                    Cause::Rejected(reason) => (ErrorClass::Permanent, reason),
                    Cause::Retry(reason) => (ErrorClass::Transient, reason),
                    Cause::Database(error) if NotCommitted::EndedByApplier.matches(&error) => {
                        (ErrorClass::InDoubt, error.to_string())
                    }
                    Cause::Database(error) => return Err(error.into()),
                };
                Ok(vec![Failure { event, class, reason }])
            }
            Err(error) => Err(error),
        }
    }
}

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

#[derive(Default, Clone)]
pub struct Registry {
    appliers: BTreeMap<String, Arc<dyn AnyApplier>>,
    duplicates: Vec<String>,
    /// Custom decoders, by queue name.
    pub(crate) decoders: BTreeMap<String, Decoder>,
}

impl Registry {
    pub fn on<C: Connection, P: DeserializeOwned + 'static>(
        &mut self,
        event_type: &str,
        apply: impl Fn(&mut C, &Event<'_, P>) -> Result<(), Error> + Send + Sync + 'static,
    ) {
        self.applier(event_type, Function(apply, PhantomData));
    }

    pub fn applier<C: Connection>(&mut self, event_type: &str, applier: impl Applier<C>) {
        self.insert(event_type, Arc::new(Typed(applier, PhantomData)));
    }

    /// Gives a registered applier an ordering key. The error has the setting and the reason.
    pub fn order(
        &mut self,
        event_type: &str,
        key: Option<&str>,
        order_by: Option<&str>,
    ) -> Result<(), (&'static str, &'static str)> {
        let Some(rule) = OrderingRule::new(key, order_by, &BTreeMap::new())? else { return Ok(()) };
        let unknown = ("ordering_key", "the program has no Rust applier for this event type");
        let applier = self.appliers.get_mut(event_type).ok_or(unknown)?;
        *applier = Arc::new(Ordered(applier.clone(), rule));
        Ok(())
    }

    pub fn insert(&mut self, event_type: &str, applier: Arc<dyn AnyApplier>) {
        if self.appliers.insert(event_type.to_owned(), applier).is_some() {
            self.duplicates.push(event_type.to_owned());
        }
    }

    pub fn duplicate_types(&self) -> &[String] {
        &self.duplicates
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &Arc<dyn AnyApplier>)> {
        self.appliers.iter().map(|(event_type, applier)| (event_type.as_str(), applier))
    }

    /// The registered event types, sorted. Callers identify a type by its index in this list.
    pub fn event_types(&self) -> Vec<String> {
        self.appliers.keys().cloned().collect()
    }

    pub fn len(&self) -> usize {
        self.appliers.len()
    }

    pub fn is_empty(&self) -> bool {
        self.appliers.is_empty()
    }
}
