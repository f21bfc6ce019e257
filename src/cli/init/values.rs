//! The values and arrays in the payloads of one event type, and the column types they need.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::fields::{is_key, is_time};
use crate::event::json::{Json, Node};
use crate::event::{DecodedEvent, child_pointer};

const MIN_DECIMAL_SCALE: usize = 6;
/// Leaves 20 of a column's 38 digits for the integer part.
const MAX_DECIMAL_SCALE: usize = 18;
/// An object with a larger numeric key is treated as a map of ids, not as a list.
const MAX_LIST_KEY: u64 = 99;

#[derive(Clone, Copy, PartialEq)]
pub enum ValueType {
    Boolean,
    Integer,
    Decimal {
        scale: usize,
    },
    Time,
    Text,
    /// A string that contains NUL.
    Binary,
}

impl ValueType {
    /// A type that fits the values of both `self` and `other`.
    fn widen(self, other: Self) -> Self {
        match (self, other) {
            _ if self == other => self,
            (Self::Decimal { scale }, Self::Decimal { scale: other }) => {
                Self::Decimal { scale: scale.max(other) }
            }
            (Self::Decimal { .. }, Self::Integer) => self,
            (Self::Integer, Self::Decimal { .. }) => other,
            (Self::Binary, _) | (_, Self::Binary) => Self::Binary,
            _ => Self::Text,
        }
    }
}

#[derive(Clone, Default)]
pub struct Scalar {
    /// The keys from the payload root to this field.
    pub path: Vec<String>,
    /// `None` if the field is null in all samples.
    pub value_type: Option<ValueType>,
    /// The number of samples in which the field has a value.
    pub count: usize,
    pub empty: usize,
    /// Whether a sample number may lose precision as a double.
    pub exceeds_double: bool,
}

impl Scalar {
    pub fn is_key(&self) -> bool {
        self.path.last().is_some_and(|name| is_key(name))
    }

    /// Treats `""` as missing in a number or time field, and as text elsewhere.
    fn resolve_empty(&mut self) {
        use ValueType::{Decimal, Integer, Text, Time};
        if self.empty > 0 && !matches!(self.value_type, Some(Integer | Decimal { .. } | Time)) {
            self.value_type = Some(self.value_type.map_or(Text, |old| old.widen(Text)));
            // A field that is empty in every sample may belong in a numeric column.
            if self.count > 0 {
                self.count += self.empty;
            }
        }
    }
}

#[derive(Default)]
pub struct Array {
    /// The number of samples that contain the array.
    pub count: usize,
    pub elements: usize,
    /// The values in the elements. Their paths have `*` for the index.
    pub values: Values,
}

fn is_list_key(key: &str) -> bool {
    key.parse::<u64>().is_ok_and(|index| index <= MAX_LIST_KEY && index.to_string() == key)
}

pub fn is_identifier(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

pub fn pointer_to(path: &[String]) -> String {
    path.iter().fold(String::new(), |parent, key| child_pointer(&parent, key))
}

#[derive(Default)]
pub struct Values {
    pub scalars: Vec<Scalar>,
    pub arrays: BTreeMap<Vec<String>, Array>,
    /// The paths of values that do not fit a column.
    pub left_out: BTreeSet<Vec<String>>,
    objects: BTreeSet<Vec<String>>,
    index: HashMap<Vec<String>, usize>,
}

impl Values {
    pub fn of(events: &[&DecodedEvent], ignored: &[String]) -> Self {
        let mut values = Self::default();
        for event in events {
            values.collect(&event.payload.fields(), &[], ignored);
        }
        values.resolve();
        let Self { arrays, left_out, .. } = &mut values;
        arrays.retain(|path, Array { values, .. }| {
            values.resolve();
            // `for_each` does not nest.
            left_out.extend(values.arrays.keys().chain(&values.left_out).cloned());
            if values.scalars.is_empty() {
                left_out.insert(path.clone());
            }
            !values.scalars.is_empty()
        });
        values
    }

    /// Leaves out the fields whose shape differs between samples.
    fn resolve(&mut self) {
        let Self { scalars, arrays, left_out, objects, .. } = self;
        left_out.extend(arrays.keys().filter(|path| objects.contains(*path)).cloned());
        scalars.retain_mut(|scalar| {
            scalar.resolve_empty();
            let is_container = objects.contains(&scalar.path) || arrays.contains_key(&scalar.path);
            if is_container && scalar.count > 0 {
                left_out.insert(scalar.path.clone());
            }
            !is_container && !left_out.contains(&scalar.path)
        });
        arrays.retain(|path, _| !left_out.contains(path));
    }

    fn collect(&mut self, json: &Json<'_>, path: &[String], ignored: &[String]) {
        let value_type = match (&json.node, path.last()) {
            _ if ignored.contains(&pointer_to(path)) => return self.leave_out(path),
            (Node::Array(elements), Some(_)) => {
                return self.collect_array(elements.iter(), path, ignored);
            }
            // PHP encodes a list with gaps as an object.
            (Node::Object(entries), Some(_))
                if !entries.is_empty() && entries.iter().all(|(key, _)| is_list_key(key)) =>
            {
                return self.collect_array(entries.iter().map(|(_, value)| value), path, ignored);
            }
            // These numeric keys vary between events, so they cannot become columns.
            (Node::Object(entries), _)
                if entries.iter().any(|(key, _)| key.parse::<u64>().is_ok())
                    && !path.is_empty() =>
            {
                return self.leave_out(path);
            }
            (Node::Object(entries), _) => {
                self.objects.insert(path.to_vec());
                for (key, value) in entries {
                    self.collect(value, &[path, &[key.to_string()]].concat(), ignored);
                }
                return;
            }
            (_, None) => return self.leave_out(path),
            (Node::String(text), _) if text.contains('\0') => Some(ValueType::Binary),
            (Node::String(text), _) if text.is_empty() => None,
            (_, Some(key)) if is_time(key, json) => Some(ValueType::Time),
            (Node::Number(text), _) if text.parse::<i64>().is_ok() => Some(ValueType::Integer),
            (Node::Number(text), _) => {
                let scale = text.split_once('.').map_or(0, |(_, fraction)| fraction.len());
                Some(ValueType::Decimal {
                    scale: scale.clamp(MIN_DECIMAL_SCALE, MAX_DECIMAL_SCALE),
                })
            }
            (Node::String(_), _) => Some(ValueType::Text),
            (Node::Bool(_), _) => Some(ValueType::Boolean),
            (Node::Null, _) => None,
        };
        let index = *self.index.entry(path.to_vec()).or_insert_with(|| {
            self.scalars.push(Scalar { path: path.to_vec(), ..Scalar::default() });
            self.scalars.len() - 1
        });
        if let Node::Number(text) = &json.node {
            let digits = text.bytes().filter(u8::is_ascii_digit).count();
            self.scalars[index].exceeds_double |= digits > f64::DIGITS as usize;
        }
        self.scalars[index].empty += usize::from(json.as_str() == Some(""));
        if let Some(new) = value_type {
            let scalar = &mut self.scalars[index];
            scalar.value_type = Some(scalar.value_type.map_or(new, |old| old.widen(new)));
            scalar.count += 1;
        }
    }

    fn collect_array<'a>(
        &mut self,
        elements: impl Iterator<Item = &'a Json<'a>>,
        path: &[String],
        ignored: &[String],
    ) {
        let array = self.arrays.entry(path.to_vec()).or_default();
        let path = [path, &["*".into()]].concat();
        array.count += 1;
        for element in elements {
            array.elements += 1;
            array.values.collect(element, &path, ignored);
        }
    }

    fn leave_out(&mut self, path: &[String]) {
        self.left_out.insert(path.to_vec());
    }
}
