//! `when` and `unless`: tests on payload fields that decide whether something runs.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use serde_json::Value;

use super::input::{Input, Item, Scope};
use super::number;
use super::parameter::{ParameterSpec, missing};
use crate::event::json::{Json, Node};

/// Tests by field name. TOML turns a dotted key into nested tables.
pub type ConditionSpec = BTreeMap<String, Value>;

const PRESENT: &str = "present";
const EXPECTED: &str = "expected a string, number or boolean, a non-empty list of those, \
    { present = true } or { present = false }";

/// The default condition skips nothing.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Condition {
    when: Vec<Test>,
    unless: Vec<Test>,
}

#[derive(Debug, Clone, PartialEq)]
struct Test {
    input: Input,
    expected: Expected,
}

#[derive(Debug, Clone, PartialEq)]
enum Expected {
    /// The canonical text of each accepted value. Never empty.
    OneOf(Vec<String>),
    Present(bool),
}

/// The reason for a skip. It quotes only the configuration, so it is safe to log.
pub struct Skip<'a> {
    keyword: &'static str,
    tests: &'a [Test],
    result: &'static str,
}

impl Condition {
    /// With `has_items`, `item` names an element of `for_each`. The error has the invalid key and
    /// the reason.
    pub fn new(
        when: Option<&ConditionSpec>,
        unless: Option<&ConditionSpec>,
        has_items: bool,
        parameters: &BTreeMap<String, ParameterSpec>,
    ) -> Result<Self, (&'static str, String)> {
        let input = |name: &str| Input::new(name, has_items, parameters);
        let tests = |key, spec: Option<&ConditionSpec>| {
            if spec.is_some_and(BTreeMap::is_empty) {
                return Err((key, "has no field to test; add one, or remove the key".to_owned()));
            }
            let mut tests = Vec::new();
            for (name, value) in spec.into_iter().flatten() {
                parse(name, value, &input, &mut tests).map_err(|reason| (key, reason))?;
            }
            Ok(tests)
        };
        Ok(Self { when: tests("when", when)?, unless: tests("unless", unless)? })
    }

    pub fn is_empty(&self) -> bool {
        self.when.is_empty() && self.unless.is_empty()
    }

    pub fn inputs(&self) -> impl Iterator<Item = &Input> {
        self.when.iter().chain(&self.unless).map(|test| &test.input)
    }

    /// The fields that `when` needs, each with an accepted value if the field is compared.
    pub fn requirements(&self) -> impl Iterator<Item = (&Input, Option<&str>)> {
        self.when.iter().filter_map(|Test { input, expected }| match expected {
            Expected::OneOf(texts) => Some((input, Some(texts[0].as_str()))),
            Expected::Present(is_present) => is_present.then_some((input, None)),
        })
    }

    /// Without `item`, returns a skip only if it holds for every element of `for_each`. Fails if a
    /// field cannot be compared, in which case the event must be held.
    pub fn skip<'a>(
        &self,
        payload: &Json<'a>,
        item: Option<&Item<'_, 'a>>,
    ) -> Result<Option<Skip<'_>>, String> {
        let is_decidable = |test: &Test| item.is_some() || test.input.scope == Scope::Event;
        let mut is_excluded = !self.unless.is_empty();
        for test in &self.unless {
            is_excluded &= is_decidable(test)
                && test.matches(payload, item, false).map_err(|it| format!("unless: {it}"))?;
        }
        if is_excluded {
            return Ok(Some(Skip { keyword: "unless", tests: &self.unless, result: "matches" }));
        }
        // Every test runs, so that a mismatch cannot hide a misspelled field.
        let mut skip = None;
        for test in self.when.iter().filter(|test| is_decidable(test)) {
            if !test.matches(payload, item, true).map_err(|it| format!("when: {it}"))? {
                let tests = std::slice::from_ref(test);
                skip.get_or_insert(Skip { keyword: "when", tests, result: "does not match" });
            }
        }
        Ok(skip)
    }
}

impl Test {
    fn matches<'a>(
        &self,
        payload: &Json<'a>,
        item: Option<&Item<'_, 'a>>,
        needs_field: bool,
    ) -> Result<bool, String> {
        let Input { name, parameter, scope } = &self.input;
        let root = item.filter(|_| *scope == Scope::Item).map_or(payload, |item| item.json);
        let found = parameter.pointer().and_then(|pointer| pointer.find(root));
        let value = found.filter(|json| json.node != Node::Null);
        match (&self.expected, value) {
            (Expected::Present(expected), _) => {
                // XML and forms send an absent optional field as an empty string.
                let is_blank =
                    |json: &Json<'_>| parameter.is_optional() && json.as_str() == Some("");
                Ok(value.is_some_and(|json| !is_blank(json)) == *expected)
            }
            (Expected::OneOf(texts), Some(json)) => match canonical_text(json) {
                Some(text) => Ok(texts.iter().any(|expected| *expected == text)),
                None => Err(format!(
                    "{} is {}; expected a string, number or boolean; fix the event, or test a \
                     field inside it",
                    self.input.field(item),
                    json.kind()
                )),
            },
            _ if needs_field && !parameter.is_optional() => {
                Err(missing(&self.input.path(item), name, found.is_some()))
            }
            _ => Ok(false),
        }
    }
}

fn parse(
    name: &str,
    value: &Value,
    input: &impl Fn(&str) -> Input,
    tests: &mut Vec<Test>,
) -> Result<(), String> {
    let is_word = |part: &str| {
        !part.is_empty() && part.chars().all(|c| c.is_alphanumeric() || matches!(c, '_' | '-'))
    };
    if !name.split('.').all(is_word) {
        return Err(format!(
            "{name:?} is not a field name; write a name such as customer.id, without a colon, or \
             declare a pointer in [applier.parameters]"
        ));
    }
    let expected = match value {
        Value::Object(fields) if fields.contains_key(PRESENT) => {
            fields[PRESENT].as_bool().filter(|_| fields.len() == 1).map(Expected::Present)
        }
        Value::Object(fields) if !fields.is_empty() => {
            return fields
                .iter()
                .try_for_each(|(key, value)| parse(&format!("{name}.{key}"), value, input, tests));
        }
        Value::Array(values) if !values.is_empty() => {
            values.iter().map(expected_text).collect::<Option<_>>().map(Expected::OneOf)
        }
        value => expected_text(value).map(|text| Expected::OneOf(vec![text])),
    };
    let expected = expected.ok_or_else(|| format!("{name}: {EXPECTED}"))?;
    let input = input(name);
    if input.parameter.pointer().is_none() || input.scope == Scope::ItemIndex {
        return Err(format!(
            "{name} is not a payload field; to test a field of that name, declare a parameter with \
             pointer = \"/{name}\" in [applier.parameters]"
        ));
    }
    if tests.iter().any(|test| test.input.name == name) {
        return Err(format!("{name} is tested twice; use a list to accept several values"));
    }
    tests.push(Test { input, expected });
    Ok(())
}

fn expected_text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(plain_number(&number.to_string())),
        Value::Bool(value) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

fn canonical_text<'j>(json: &'j Json<'_>) -> Option<Cow<'j, str>> {
    match &json.node {
        Node::String(text) => Some(Cow::Borrowed(text)),
        Node::Number(text) => Some(plain_number(text).into()),
        Node::Bool(value) => Some(value.to_string().into()),
        Node::Null | Node::Array(_) | Node::Object(_) => None,
    }
}

/// A number that is too long to expand keeps its text.
fn plain_number(text: &str) -> String {
    number::from_json(text).map_or_else(|_| text.to_owned(), |number| number.to_string())
}

fn describe(keyword: &str, tests: &[Test]) -> String {
    let test = |Test { input: Input { name, .. }, expected }: &Test| match expected {
        Expected::Present(value) => format!("{name} = {{ {PRESENT} = {value} }}"),
        Expected::OneOf(texts) if texts.len() == 1 => format!("{name} = {:?}", texts[0]),
        Expected::OneOf(texts) => format!("{name} = {texts:?}"),
    };
    format!("{keyword} = {{ {} }}", tests.iter().map(test).collect::<Vec<_>>().join(", "))
}

impl fmt::Display for Skip<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", describe(self.keyword, self.tests), self.result)
    }
}
