//! Finds the applier and the ordering key of an event.

use std::collections::HashMap;
use std::sync::Arc;

use crate::applier::{AnyApplier, Registry};
use crate::event::{DecodedEvent, Position};
use crate::scheduler::EventType;

/// The index and applier of each event type in this process.
pub struct Routes(HashMap<String, (usize, Arc<dyn AnyApplier>)>);

impl Routes {
    pub fn new(registry: &Registry) -> Self {
        let types = registry.iter().enumerate();
        Self(types.map(|(index, (name, it))| (name.to_owned(), (index, it.clone()))).collect())
    }

    pub fn route(&self, event: &DecodedEvent) -> (EventType, Option<Position>) {
        match self.0.get(&event.event_type) {
            Some((index, applier)) => (EventType::Known(*index), applier.position(event)),
            None => (EventType::Unknown, None),
        }
    }

    /// The sorted indexes of those of `names` that have an applier.
    pub fn indexes<'a>(&self, names: impl Iterator<Item = &'a str>) -> Vec<usize> {
        let mut indexes: Vec<usize> = names.filter_map(|name| Some(self.0.get(name)?.0)).collect();
        indexes.sort_unstable();
        indexes.dedup();
        indexes
    }

    /// The names of the types that have an ordering key, except those with an `excluded` index.
    pub fn ordered_types(&self, excluded: &[usize]) -> Vec<&str> {
        let ordered = self.0.iter().filter(|(_, (index, applier))| {
            applier.ordering().is_some() && !excluded.contains(index)
        });
        ordered.map(|(name, _)| name.as_str()).collect()
    }
}
