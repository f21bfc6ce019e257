//! Where a statement's values come from: the event, or an element of its `for_each` array.

use std::collections::BTreeMap;

use super::parameter::{Parameter, ParameterSpec};
use crate::event::Pointer;
use crate::event::json::Json;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Input {
    pub name: String,
    pub parameter: Parameter,
    pub scope: Scope,
}

/// What a parameter's pointer is relative to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    Event,
    /// `:item` and `:item.field`.
    Item,
    /// `:item_index`, which has no pointer.
    ItemIndex,
}

pub struct Item<'j, 'a> {
    pub array: &'j Pointer,
    /// `None` if the payload has a single object instead of an array.
    pub index: Option<i64>,
    pub json: &'j Json<'a>,
}

impl Input {
    pub fn new(name: &str, has_items: bool, specs: &BTreeMap<String, ParameterSpec>) -> Self {
        let spec = specs.get(name);
        let (scope, parameter) = match name.strip_prefix("item").filter(|_| has_items) {
            Some("_index") => (Scope::ItemIndex, Parameter::at("", None)),
            Some(path) if path.is_empty() || path.starts_with('.') => {
                (Scope::Item, Parameter::at(path, spec))
            }
            _ => (Scope::Event, Parameter::new(name, spec)),
        };
        Self { name: name.to_owned(), parameter, scope }
    }

    /// The pointer from the root of the payload.
    pub fn path(&self, item: Option<&Item<'_, '_>>) -> String {
        let own = self.parameter.pointer().map(Pointer::to_string).unwrap_or_default();
        match item.filter(|_| self.scope != Scope::Event) {
            Some(Item { array, index: Some(index), .. }) => format!("{array}/{index}{own}"),
            Some(Item { array, .. }) => format!("{array}{own}"),
            None => own,
        }
    }

    /// The value's name in error messages.
    pub fn field(&self, item: Option<&Item<'_, '_>>) -> String {
        match self.scope {
            Scope::Event => self.parameter.to_string(),
            Scope::Item => format!("{} of the payload", self.path(item)),
            Scope::ItemIndex => format!("the index of {}", self.path(item)),
        }
    }
}
