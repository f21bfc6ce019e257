//! The scalar values in the payloads of one event type, and the column types they need.

use std::collections::{BTreeSet, HashMap};

use super::fields::is_time;
use crate::event::json::{Json, Node};
use crate::event::{Event, below};

const MIN_DECIMAL_SCALE: usize = 6;
/// Leaves 20 of a column's 38 digits for the integer part.
const MAX_DECIMAL_SCALE: usize = 18;

#[derive(Clone, Copy, PartialEq)]
pub enum ValueType {
    Boolean,
    Integer,
    Decimal { scale: usize },
    Time,
    Text,
}

impl ValueType {
    /// A type that holds the values of both.
    fn widen(self, other: Self) -> Self {
        match (self, other) {
            _ if self == other => self,
            (Self::Decimal { scale }, Self::Decimal { scale: other }) => {
                Self::Decimal { scale: scale.max(other) }
            }
            (Self::Decimal { .. }, Self::Integer) => self,
            (Self::Integer, Self::Decimal { .. }) => other,
            _ => Self::Text,
        }
    }
}

#[derive(Clone, Default)]
pub struct Scalar {
    /// The keys that lead to it in the payload.
    pub path: Vec<String>,
    /// `None` if it is null in all samples.
    pub value_type: Option<ValueType>,
    /// The number of samples in which it has a value.
    pub count: usize,
}

pub fn pointer_to(path: &[String]) -> String {
    path.iter().fold(String::new(), |parent, key| below(&parent, key))
}

#[derive(Default)]
pub struct Values {
    pub scalars: Vec<Scalar>,
    /// The paths of values that do not fit a column.
    pub left_out: BTreeSet<Vec<String>>,
    objects: BTreeSet<Vec<String>>,
    index: HashMap<Vec<String>, usize>,
}

impl Values {
    pub fn of(events: &[&Event], ignored: &[String]) -> Self {
        let mut values = Self::default();
        for event in events {
            values.collect(&event.payload.fields(), &[], ignored);
        }
        let Self { scalars, left_out, objects, .. } = &mut values;
        scalars.retain(|one| !left_out.contains(&one.path) && !objects.contains(&one.path));
        values
    }

    fn collect(&mut self, json: &Json<'_>, path: &[String], ignored: &[String]) {
        let value_type = match (&json.node, path.last()) {
            _ if ignored.contains(&pointer_to(path)) => return self.leave_out(path),
            // Numeric keys are data, as in a PHP list with gaps, and differ in the next event.
            (Node::Object(members), _)
                if members.iter().any(|(key, _)| key.parse::<u64>().is_ok())
                    && !path.is_empty() =>
            {
                return self.leave_out(path);
            }
            (Node::Object(members), _) => {
                self.objects.insert(path.to_vec());
                for (key, value) in members {
                    self.collect(value, &[path, &[key.to_string()]].concat(), ignored);
                }
                return;
            }
            (Node::Array(_), _) | (_, None) => return self.leave_out(path),
            (Node::String(text), _) if text.contains('\0') => return self.leave_out(path),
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
        if let Some(new) = value_type {
            let scalar = &mut self.scalars[index];
            scalar.value_type = Some(scalar.value_type.map_or(new, |old| old.widen(new)));
            scalar.count += 1;
        }
    }

    fn leave_out(&mut self, path: &[String]) {
        self.left_out.insert(path.to_vec());
    }
}
