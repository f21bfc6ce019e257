//! Statements with the type of each value. One field may go into a date, a number and a text column
//! at once, so every occurrence of a parameter is converted separately.

use std::ops::Range;

use diesel::result::QueryResult;

use super::convert::Conversion;
use super::event::RawEvent;
use super::input::{Input, Item, Scope};
use super::parameter::{Kind, Parameter, missing, read};
use super::step::DeclaredStep;
use super::time::Storage;
use crate::event::json::{Json, Node};
use crate::store::{ColumnType, DbConnection, ParameterTarget, Plan, Step, StepValues, Value};

/// The most bytes that one `for_each` statement binds for one event. A large field that is repeated
/// for each element would otherwise multiply the size of the message.
const MAX_REPEATED_BYTES: usize = 8 << 20;

#[derive(Default)]
pub struct Prepared {
    pub parts: Vec<Part>,
    steps: Vec<(DeclaredStep, Vec<Binding>)>,
}

/// Consecutive statements that are sent together.
pub enum Part {
    /// The statements in this range. One event runs all of them before the next event starts.
    Each(Plan, Range<usize>),
    /// A statement that runs once for all events.
    Batch(Step),
}

struct Binding {
    target: ParameterTarget,
    /// The fallback type for an untyped occurrence, taken from the parameter's other uses.
    inherited: Option<ParameterTarget>,
    allows_fraction: bool,
    /// Whether the configuration declares the parameter as a time.
    is_time: bool,
}

impl Prepared {
    pub fn new(tx: &mut DbConnection, declared: &[DeclaredStep]) -> QueryResult<Self> {
        let is_batch = |it: &DeclaredStep| it.step.statement.uses_batch();
        let (mut parts, mut targets) = (Vec::new(), Vec::new());
        for group in declared.chunk_by(|one, next| !is_batch(one) && !is_batch(next)) {
            if is_batch(&group[0]) {
                targets.push(Vec::new());
                parts.push(Part::Batch(group[0].step.clone()));
            } else {
                let steps: Vec<Step> = group.iter().map(|it| it.step.clone()).collect();
                let (plan, first) = (tx.backend().plan(&steps)?, targets.len());
                targets.extend_from_slice(&plan.targets);
                parts.push(Part::Each(plan, first..targets.len()));
            }
        }
        let all = || declared.iter().zip(&targets);
        let steps = all().map(|(step, targets)| {
            let bindings = step.inputs.iter().zip(targets).map(|(input, target)| {
                let others = all()
                    .filter(|(other, _)| input.scope == Scope::Event || other.array == step.array);
                let others = others.flat_map(|(other, targets)| other.inputs.iter().zip(targets));
                let others =
                    others.filter_map(|(other, target)| (other == input).then_some(target));
                Binding::new(&input.parameter, target, &others.collect::<Vec<_>>())
            });
            (step.clone(), bindings.collect())
        });
        Ok(Self { parts, steps: steps.collect() })
    }

    /// Allows fractional numbers. Safe for queries, which store nothing.
    pub fn allowing_fractions(mut self) -> Self {
        for binding in self.steps.iter_mut().flat_map(|(_, bindings)| bindings) {
            binding.allows_fraction = true;
            if binding.target.is_operand {
                binding.target.column_type = ColumnType::Number(None);
            }
        }
        self
    }

    pub fn is_current(&self, tx: &mut DbConnection) -> QueryResult<bool> {
        self.parts.iter().try_fold(true, |is_current, part| match part {
            Part::Each(plan, _) => Ok(is_current && tx.backend().is_current(plan)?),
            Part::Batch(_) => Ok(is_current),
        })
    }

    /// An event's values for each statement.
    ///
    /// # Errors
    /// A value is missing or does not fit. The text names the field and omits the value.
    pub fn values<'a>(
        &self,
        event: &RawEvent<'a>,
        payload: &Json<'a>,
        storage: Storage,
    ) -> Result<Vec<StepValues<'a>>, String> {
        let mut all = Vec::with_capacity(self.steps.len());
        for (step, bindings) in &self.steps {
            let items = step.items(payload)?;
            let count = items.as_ref().map_or(1, Vec::len);
            let (mut values, mut bytes) = (Vec::with_capacity(count * bindings.len()), 0);
            for index in 0..count {
                let item = items.as_ref().map(|items| &items[index]);
                for (input, binding) in step.inputs.iter().zip(bindings) {
                    let value = binding.value(input, event, payload, item, storage)?;
                    bytes += value.size();
                    values.push(value);
                }
                if count > 1 && bytes > MAX_REPEATED_BYTES {
                    return Err(format!(
                        "statement {} would bind more than {MAX_REPEATED_BYTES} bytes for this event; \
                         store large fields in a statement without for_each",
                        step.step.number
                    ));
                }
            }
            all.push(StepValues { count, values });
        }
        Ok(all)
    }
}

impl Binding {
    /// `all` holds the target of each occurrence of the parameter.
    fn new(parameter: &Parameter, target: &ParameterTarget, all: &[&ParameterTarget]) -> Self {
        let any = |test: fn(&ColumnType) -> bool| all.iter().any(|it| test(&it.column_type));
        let is_open =
            target.column_type == ColumnType::Unknown && !all.iter().any(|it| it.is_conditional);
        let inherited =
            match (any(ColumnType::is_numeric), any(|it| matches!(it, ColumnType::Text { .. }))) {
                (true, false) if is_open => Some(ColumnType::Number(None)),
                (false, true) if is_open => Some(ColumnType::TEXT),
                _ => None,
            };
        // If no target is a time column, `time_format` alone marks the parameter as a time.
        let has_time_column = any(|it| matches!(it, ColumnType::Time(_) | ColumnType::Array(_)));
        let has_spare_format = parameter.time_format().is_some() && !has_time_column;
        Self {
            target: target.clone(),
            inherited: inherited.map(|column_type| ParameterTarget::new(column_type, "")),
            allows_fraction: parameter.kind().is_some()
                || target.column_type == ColumnType::Unknown
                    && any(|it| *it != ColumnType::Unknown),
            is_time: parameter.kind().map_or(has_spare_format, |kind| kind == Kind::Timestamp),
        }
    }

    fn value<'a>(
        &self,
        input: &Input,
        event: &RawEvent<'a>,
        payload: &Json<'a>,
        item: Option<&Item<'_, 'a>>,
        storage: Storage,
    ) -> Result<Value<'a>, String> {
        let Input { name, parameter, scope } = input;
        let zones = storage.zones(event.time_zone);
        let value = match parameter {
            _ if *scope == Scope::ItemIndex => {
                Ok(Value::Integer(item.and_then(|item| item.index).unwrap_or(0)))
            }
            Parameter::EventId => Ok(Value::Text(event.event_id.into())),
            Parameter::EventType => Ok(Value::Text(event.event_type.into())),
            Parameter::MessageId => Ok(Value::Text(event.message_id.into())),
            Parameter::OccurredAt { .. } => Ok(parameter
                .time(event)?
                .map_or(Value::Null, |time| Value::Time(zones.database.local(*time)))),
            Parameter::Payload { pointer, kind, optional, .. } => {
                let root = item.filter(|_| *scope == Scope::Item).map_or(payload, |item| item.json);
                match pointer.find(root) {
                    Some(json) if json.node != Node::Null => read(json, *kind, *optional),
                    // Reading a field of a scalar element is an error, even if the field is
                    // optional.
                    None if *scope == Scope::Item
                        && !matches!(root.node, Node::Object(_) | Node::Array(_)) =>
                    {
                        return Err(format!(
                            "the payload has no {}, because the element is {}; expected an object; \
                             write :item for the element itself, or fix the event",
                            input.path(item),
                            root.kind()
                        ));
                    }
                    _ if *optional => Ok(Value::Null),
                    found => return Err(missing(&input.path(item), name, found.is_some())),
                }
            }
        };
        let conversion =
            Conversion { parameter, storage, zones, allows_fraction: self.allows_fraction };
        let converted = value.and_then(|mut value| {
            if self.is_time {
                value = conversion.declared_time(value, &self.target)?;
            }
            if let Some(inherited) = &self.inherited {
                value = conversion.convert(value.clone(), inherited).unwrap_or(value);
            }
            conversion.convert(value, &self.target)
        });
        converted.map_err(|rejection| rejection.explain(&input.field(item), name))
    }
}
