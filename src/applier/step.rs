//! A declared statement, and how often it runs for an event.

use std::collections::BTreeMap;

use super::condition::Condition;
use super::input::{Input, Item, Scope};
use super::parameter::{Parameter, ParameterSpec, missing};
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
    pub condition: Condition,
}

impl DeclaredStep {
    pub fn new(
        step: Step,
        array: Option<&str>,
        condition: Condition,
        specs: &BTreeMap<String, ParameterSpec>,
    ) -> Self {
        let names = step.statement.parameter_names().filter(|name| *name != BATCH);
        let inputs = names.map(|name| Input::new(name, array.is_some(), specs)).collect();
        Self { step, inputs, condition, array: array.map(|name| Input::new(name, false, specs)) }
    }

    pub fn all_inputs(&self) -> impl Iterator<Item = &Input> {
        self.inputs.iter().chain(&self.array)
    }

    /// The elements to run the statement for, or `None` to run it once. A skipped statement has an
    /// empty list.
    pub fn items<'j, 'a>(
        &'j self,
        payload: &'j Json<'a>,
    ) -> Result<Option<Vec<Item<'j, 'a>>>, String> {
        if self.condition.skip(payload, None)?.is_some() {
            return Ok(Some(Vec::new()));
        }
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
        let mut selected = Vec::with_capacity(items.len());
        for item in items {
            if self.condition.skip(payload, Some(&item))?.is_none() {
                selected.push(item);
            }
        }
        Ok(Some(selected))
    }

    fn has_required_field(&self, object: &Json<'_>) -> bool {
        let inputs = self.inputs.iter().chain(self.condition.inputs());
        let fields = inputs.filter(|it| it.scope == Scope::Item && it.name != "item");
        let required = fields.filter(|input| !input.parameter.is_optional());
        required.filter_map(|input| input.parameter.pointer()).any(|it| it.find(object).is_some())
    }
}

fn index(key: &str) -> Option<i64> {
    key.parse().ok().filter(|index: &i64| *index >= 0 && index.to_string() == key)
}
