//! Builds a sample payload with every field that an applier uses.

use serde_json::{Value, json};

use super::definition::DeclaredApplier;
use crate::applier::condition::Condition;
use crate::applier::input::{Input, Scope};
use crate::applier::parameter::{Kind, Parameter};
use crate::applier::step::DeclaredStep;
use crate::store::{ColumnType, Store};

impl DeclaredApplier {
    /// A sample payload in which fields without a declared type are numbers.
    pub fn example(&self) -> Value {
        self.example_with(&[])
    }

    /// A sample payload in which fields without a declared type match their columns.
    pub fn typed_example(&self, store: &Store) -> Value {
        let mut samples = Vec::new();
        for DeclaredStep { step, inputs, .. } in &self.steps {
            let plan = store.transact_here(|tx| tx.backend().plan(std::slice::from_ref(step)));
            let targets = plan.iter().flat_map(|plan| plan.targets.iter().flatten());
            for (input, target) in inputs.iter().zip(targets) {
                samples.extend(sample(&target.column_type).map(|value| (input, value)));
            }
        }
        // A text column accepts any value, so a field's other columns take precedence.
        samples.sort_by_key(|(_, value)| *value == Kind::example(Some(Kind::Text)));
        self.example_with(&samples)
    }

    fn example_with(&self, samples: &[(&Input, Value)]) -> Value {
        let put = |root: &mut Value, parameter: &Parameter, value| {
            if let Some(pointer) = parameter.pointer() {
                pointer.put(root, value);
            }
        };
        let mut payload = json!({});
        for (_, parameter) in self.other_parameters() {
            put(&mut payload, parameter, Kind::example(parameter.kind()));
        }
        let fill = |root: &mut Value, step: &DeclaredStep, scope| {
            for input in step.inputs.iter().filter(|input| input.scope == scope) {
                let sample = samples.iter().find(|(other, _)| *other == input);
                let value = match (input.parameter.kind(), sample) {
                    _ if self.statements().any(|sql| sql.reads_as_json(&input.name)) => json!([]),
                    (None, Some((_, value))) => value.clone(),
                    (kind, _) => Kind::example(kind),
                };
                put(root, &input.parameter, value);
            }
        };
        self.steps.iter().for_each(|step| fill(&mut payload, step, Scope::Event));
        self.conditions().for_each(|it| satisfy(&mut payload, it, Scope::Event));
        for array in self.steps.iter().filter_map(|step| step.array.as_ref()) {
            let mut item = json!({});
            let steps = self.steps.iter().filter(|step| step.array.as_ref() == Some(array));
            steps.clone().for_each(|step| fill(&mut item, step, Scope::Item));
            steps.for_each(|step| satisfy(&mut item, &step.condition, Scope::Item));
            put(&mut payload, &array.parameter, json!([item]));
        }
        payload
    }
}

/// Sets the fields that `when` requires, and adds the other tested fields as null.
fn satisfy(root: &mut Value, condition: &Condition, scope: Scope) {
    for input in condition.inputs().filter(|input| input.scope == scope) {
        let Some(pointer) = input.parameter.pointer() else { continue };
        let current = root.pointer(&pointer.to_string()).filter(|it| !it.is_null()).cloned();
        let value = match condition.requirements().find(|(required, _)| *required == input) {
            Some((_, Some(text))) => text.into(),
            Some((_, None)) => current.unwrap_or_else(|| Kind::example(input.parameter.kind())),
            None => current.unwrap_or_default(),
        };
        pointer.put(root, value);
    }
}

fn sample(column: &ColumnType) -> Option<Value> {
    let kind = match column {
        ColumnType::Integer(_) | ColumnType::Number(_) | ColumnType::DoubleDecimal => Kind::Integer,
        ColumnType::Text { .. } | ColumnType::Enum | ColumnType::Bytes => Kind::Text,
        ColumnType::Time(_) => Kind::Timestamp,
        ColumnType::Boolean => Kind::Boolean,
        ColumnType::Json | ColumnType::JsonDocument => Kind::Json,
        ColumnType::Uuid => return Some("00000000-0000-0000-0000-000000000001".into()),
        ColumnType::Array(_) => return Some(json!([])),
        ColumnType::Unknown | ColumnType::Other => return None,
    };
    Some(Kind::example(Some(kind)))
}

#[cfg(all(test, feature = "sqlite"))]
#[test]
fn samples_match_the_column_types() {
    use diesel::connection::SimpleConnection;

    let file = tempfile::NamedTempFile::new().unwrap();
    let url: crate::store::DatabaseUrl =
        format!("sqlite://{}", file.path().display()).parse().unwrap();
    let spec = "event_type = 't'\nsql = 'INSERT INTO t VALUES (:name, :n, :n, :at)'";
    let applier = DeclaredApplier::new(toml::from_str(spec).unwrap(), url.kind()).unwrap();
    let store = Store::new(url, 1);
    let table = "CREATE TABLE t (a TEXT, b TEXT, c INTEGER, d TIMESTAMP)";
    store.transact_here(|tx| tx.batch_execute(table)).unwrap();
    let expected = json!({"name": "text", "n": 1, "at": "2026-01-01T00:00:00Z"});
    assert_eq!(applier.typed_example(&store), expected);
}
