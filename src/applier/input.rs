//! Where a statement's values come from: the event, or an element of its `for_each` array.

use std::collections::BTreeMap;

use super::parameter::{Parameter, ParameterSpec, missing};
use crate::event::Pointer;
use crate::event::json::{Json, Node};
use crate::sql::BATCH;
use crate::store::Step;

const MAX_ITEMS: usize = 10_000;

#[derive(Debug, Clone)]
pub struct DeclaredStep {
    pub step: Step,
    /// One input per parameter occurrence.
    pub inputs: Vec<Input>,
    /// The array of `for_each`.
    pub array: Option<Input>,
}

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
    array: &'j Pointer,
    /// `None` if the payload has a single object instead of an array.
    pub index: Option<i64>,
    pub json: &'j Json<'a>,
}

impl Input {
    fn new(name: &str, repeats: bool, specs: &BTreeMap<String, ParameterSpec>) -> Self {
        let spec = specs.get(name);
        let (scope, parameter) = match name.strip_prefix("item").filter(|_| repeats) {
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

impl DeclaredStep {
    pub fn new(step: Step, array: Option<&str>, specs: &BTreeMap<String, ParameterSpec>) -> Self {
        let names = step.statement.parameter_names().filter(|name| *name != BATCH);
        let inputs = names.map(|name| Input::new(name, step.repeats, specs)).collect();
        Self { step, inputs, array: array.map(|name| Input::new(name, false, specs)) }
    }

    pub fn all_inputs(&self) -> impl Iterator<Item = &Input> {
        self.inputs.iter().chain(&self.array)
    }

    /// The elements to run the statement for, or `None` if it has no `for_each`.
    pub fn items<'j, 'a>(
        &'j self,
        payload: &'j Json<'a>,
    ) -> Result<Option<Vec<Item<'j, 'a>>>, String> {
        let Some(Input {
            name,
            parameter: Parameter::Payload { pointer: array, optional, .. },
            ..
        }) = &self.array
        else {
            return Ok(None);
        };
        let json = match array.find(payload) {
            Some(json) if json.node != Node::Null && !(*optional && json.as_str() == Some("")) => {
                json
            }
            _ if *optional => return Ok(Some(Vec::new())),
            found => return Err(missing(&array.to_string(), name, found.is_some())),
        };
        let item = |index, json| Item { array, index, json };
        let items: Option<Vec<_>> = match &json.node {
            Node::Array(elements) => {
                Some((0..).zip(elements).map(|(index, json)| item(Some(index), json)).collect())
            }
            // PHP encodes a list with gaps as an object whose keys are the indexes.
            Node::Object(members)
                if members.first().is_some_and(|(key, _)| index(key).is_some()) =>
            {
                members.iter().map(|(key, json)| Some(item(Some(index(key)?), json))).collect()
            }
            // XML cannot distinguish a list of one from a single element.
            Node::Object(_) if self.has_required_field(json) => Some(vec![item(None, json)]),
            _ => None,
        };
        let mut items = items.ok_or_else(|| {
            format!(
                "{array} of the payload is {}; expected an array; point for_each at the array, \
                 or fix the event",
                json.kind()
            )
        })?;
        if items.len() > MAX_ITEMS {
            return Err(format!(
                "{array} of the payload has {} elements; for_each takes at most {MAX_ITEMS}; \
                 split the event",
                items.len()
            ));
        }
        items.sort_by_key(|item| item.index);
        Ok(Some(items))
    }

    fn has_required_field(&self, object: &Json<'_>) -> bool {
        let fields = self.inputs.iter().filter(|it| it.scope == Scope::Item && it.name != "item");
        let required = fields.filter(|input| !input.parameter.is_optional());
        required.filter_map(|input| input.parameter.pointer()).any(|it| it.find(object).is_some())
    }
}

fn index(key: &str) -> Option<i64> {
    key.parse().ok().filter(|index: &i64| *index >= 0 && index.to_string() == key)
}
