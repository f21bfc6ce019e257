//! Builds the outbox messages of `[[applier.emit]]`.

use std::collections::BTreeMap;

use diesel::result::QueryResult;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value as Template;

use super::condition::{Condition, ConditionSpec};
use super::error::Error;
use super::event::RawEvent;
use super::parameter::{Parameter, ParameterSpec};
use super::prepared::{Part, Prepared};
use super::step::DeclaredStep;
use super::time::Storage;
use crate::event::json::{Json, Node};
use crate::event::{MAX_EVENT_TYPE_BYTES, check_key};
use crate::sql::Statement;
use crate::store::{BackendInfo, DbConnection, Step, check_deadline};

/// A message that is sent to a target after the event is committed.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(extend("not" = {"required": ["body", "sql"]})))]
#[serde(deny_unknown_fields)]
pub struct EmitSpec {
    /// The name of a `[[target]]`.
    pub target: String,
    /// The event type of the message. Defaults to that of the applied event.
    pub event_type: Option<String>,
    /// A template in which each string `":name"` is replaced by that payload field. Defaults to the
    /// whole payload.
    pub body: Option<Template>,
    /// A query to use instead of `body`. Each row is a message, with its JSON in the column `body`.
    pub sql: Option<String>,
    /// Messages with the same key are sent one at a time, in order. Example: `":customer.id"`.
    pub ordering_key: Option<String>,
    /// Skips the message if any of these payload fields does not match. Each test is a value, a
    /// list of values, `{ present = true }` or `{ present = false }`.
    pub when: Option<ConditionSpec>,
    /// Skips the message if all of these payload fields match. Takes the same tests as `when`.
    pub unless: Option<ConditionSpec>,
}

pub struct Emit {
    pub target: String,
    /// The index among the applier's entries for this target; part of the idempotency key.
    pub position: u16,
    pub condition: Condition,
    event_type: Option<String>,
    body: Body,
    ordering_key: Option<Piece>,
}

enum Body {
    Payload,
    /// JSON text with placeholders.
    Template(Vec<Piece>),
    Query(Box<Query>),
}

enum Piece {
    Text(String),
    Value(String, Parameter),
}

struct Query {
    declared: DeclaredStep,
    /// Selects `body` from the query, so that `check` can verify that the column exists.
    probe: Step,
}

impl Emit {
    /// On failure, returns the invalid key within `emit[N]` and the reason.
    pub fn new(
        spec: EmitSpec,
        parameters: &BTreeMap<String, ParameterSpec>,
        database: &BackendInfo,
    ) -> Result<Self, (&'static str, String)> {
        if let Some(event_type) = &spec.event_type {
            check_key("event type", event_type, MAX_EVENT_TYPE_BYTES)
                .map_err(|error| ("event_type", error.0))?;
        }
        let parameter = |name: &str| Parameter::new(name, parameters.get(name));
        let body = match (spec.body, spec.sql) {
            (None, None) => Body::Payload,
            (Some(template), None) => {
                let mut pieces = vec![Piece::Text(String::new())];
                compile(&template, &parameter, &mut pieces);
                Body::Template(pieces)
            }
            (None, Some(sql)) => {
                let statement = Statement::parse(&sql, database.dialect)
                    .map_err(|error| ("sql", error.to_string()))?;
                if !statement.returns_rows() || statement.uses_batch() {
                    return Err((
                        "sql",
                        "expected a SELECT with a body column and no :batch".into(),
                    ));
                }
                let query = statement.sql(|name| format!(":{name}"));
                let query = format!("SELECT body FROM ({query}\n) AS hapax");
                let probe = Statement::parse(&query, database.dialect)
                    .map_err(|error| ("sql", error.to_string()))?;
                let step = |statement| Step { statement, rows: None, number: 1, repeats: false };
                let declared =
                    DeclaredStep::new(step(statement), None, Condition::default(), parameters);
                Body::Query(Box::new(Query { declared, probe: step(probe) }))
            }
            (Some(_), Some(_)) => return Err(("body", "set body or sql, not both".into())),
        };
        let ordering_key = spec.ordering_key.map(|text| piece(&text, &parameter));
        Ok(Self {
            target: spec.target,
            position: 0,
            condition: Condition::new(spec.when.as_ref(), spec.unless.as_ref(), false, parameters)?,
            event_type: spec.event_type,
            body,
            ordering_key,
        })
    }

    pub fn query(&self) -> Option<&Statement> {
        let Body::Query(query) = &self.body else { return None };
        Some(&query.declared.step.statement)
    }

    /// Returns an empty `Prepared` if this entry has no query.
    pub fn prepare(&self, tx: &mut DbConnection) -> QueryResult<Prepared> {
        let Body::Query(query) = &self.body else { return Ok(Prepared::default()) };
        Ok(Prepared::new(tx, std::slice::from_ref(&query.declared))?.allowing_fractions())
    }

    /// Has the database validate the query and its `body` column.
    pub fn check(&self, tx: &mut DbConnection) -> QueryResult<()> {
        match &self.body {
            Body::Query(query) => tx.backend().plan(std::slice::from_ref(&query.probe)).map(drop),
            Body::Payload | Body::Template(_) => Ok(()),
        }
    }

    pub fn parameters(&self) -> Vec<(&String, &Parameter)> {
        let mut found: Vec<_> = match &self.body {
            Body::Payload => Vec::new(),
            Body::Template(pieces) => pieces.iter().filter_map(Piece::parameter).collect(),
            Body::Query(query) => {
                query.declared.inputs.iter().map(|input| (&input.name, &input.parameter)).collect()
            }
        };
        found.extend(self.ordering_key.as_ref().and_then(Piece::parameter));
        found
    }

    /// Adds the event's messages to the outbox. `prepared` is the result of [`Self::prepare`].
    pub fn run(
        &self,
        tx: &mut DbConnection,
        event: &RawEvent<'_>,
        payload: &Json<'_>,
        prepared: &Prepared,
        storage: Storage,
    ) -> Result<(), Error> {
        if self.condition.skip(payload, None).map_err(Error::reject)?.is_some() {
            return Ok(());
        }
        let key = self.ordering_key.as_ref().map(|piece| piece.key(event, payload));
        let ordering_key = key.transpose().map_err(Error::reject)?.flatten();
        let bodies = match &self.body {
            Body::Payload => vec![payload.text.to_owned()],
            Body::Template(pieces) => {
                let pieces = pieces.iter().map(|piece| piece.json(event, payload));
                vec![pieces.collect::<Result<String, _>>().map_err(Error::reject)?]
            }
            Body::Query(query) => query.bodies(tx, event, payload, prepared, storage)?,
        };
        let event_type = self.event_type.as_deref().unwrap_or(event.event_type);
        for body in bodies {
            event.send((&self.target, self.position), event_type, ordering_key.clone(), body)?;
        }
        Ok(())
    }
}

impl Query {
    fn bodies(
        &self,
        tx: &mut DbConnection,
        event: &RawEvent<'_>,
        payload: &Json<'_>,
        prepared: &Prepared,
        storage: Storage,
    ) -> Result<Vec<String>, Error> {
        let values = prepared.values(event, payload, storage).map_err(Error::reject)?;
        let [Part::Each(plan, _)] = &prepared.parts[..] else {
            unreachable!("the query is one statement without :batch")
        };
        check_deadline()?;
        let bodies = tx.backend().query_bodies(
            &plan.steps[0].statement,
            &plan.targets[0],
            &values[0].values,
        )?;
        if bodies.len() > 1 && !self.declared.step.statement.is_ordered() {
            return Err(Error::reject(format!(
                "the emit query returned {} rows but has no ORDER BY; add one, because the row \
                 order determines the idempotency keys",
                bodies.len()
            )));
        }
        let is_json = |body: &String| serde_json::from_str::<IgnoredAny>(body).is_ok();
        if !bodies.iter().all(is_json) {
            return Err(Error::reject("the emit query returned a body that is NULL or not JSON"));
        }
        Ok(bodies)
    }
}

/// Parses `:name`. A doubled colon escapes a literal one.
fn parameter_name(text: &str) -> Option<&str> {
    text.strip_prefix(':').filter(|name| !name.is_empty() && !name.starts_with(':'))
}

fn piece(text: &str, parameter: &impl Fn(&str) -> Parameter) -> Piece {
    match parameter_name(text) {
        Some(name) => Piece::Value(name.to_owned(), parameter(name)),
        None => Piece::Text(text.strip_prefix(':').unwrap_or(text).to_owned()),
    }
}

fn compile(template: &Template, parameter: &impl Fn(&str) -> Parameter, pieces: &mut Vec<Piece>) {
    let push = |text: &str, pieces: &mut Vec<Piece>| match pieces.last_mut() {
        Some(Piece::Text(last)) => last.push_str(text),
        _ => pieces.push(Piece::Text(text.to_owned())),
    };
    match template {
        Template::String(text) => match piece(text, parameter) {
            Piece::Text(text) => push(&Template::from(text).to_string(), pieces),
            value @ Piece::Value(..) => pieces.push(value),
        },
        Template::Array(elements) => {
            push("[", pieces);
            for (index, element) in elements.iter().enumerate() {
                push(if index == 0 { "" } else { "," }, pieces);
                compile(element, parameter, pieces);
            }
            push("]", pieces);
        }
        Template::Object(members) => {
            push("{", pieces);
            for (index, (name, value)) in members.iter().enumerate() {
                let name = Template::from(name.as_str());
                push(&format!("{}{name}:", if index == 0 { "" } else { "," }), pieces);
                compile(value, parameter, pieces);
            }
            push("}", pieces);
        }
        Template::Null | Template::Bool(_) | Template::Number(_) => {
            push(&template.to_string(), pieces);
        }
    }
}

impl Piece {
    fn parameter(&self) -> Option<(&String, &Parameter)> {
        match self {
            Self::Text(_) => None,
            Self::Value(name, parameter) => Some((name, parameter)),
        }
    }

    /// The value as JSON text. Numbers keep the exact digits that the producer sent.
    fn json(&self, event: &RawEvent<'_>, payload: &Json<'_>) -> Result<String, String> {
        let parameter = match self {
            Self::Text(text) => return Ok(text.clone()),
            Self::Value(_, parameter) => parameter,
        };
        let quoted = |text: &str| Template::from(text).to_string();
        Ok(match parameter {
            Parameter::EventId => quoted(event.event_id),
            Parameter::EventType => quoted(event.event_type),
            Parameter::MessageId => quoted(event.message_id),
            Parameter::OccurredAt { .. } => {
                parameter.time(event)?.map_or("null".to_owned(), |time| quoted(&time.to_rfc3339()))
            }
            Parameter::Payload { pointer, optional, .. } => match pointer.find(payload) {
                Some(json) => json.text.to_owned(),
                None if *optional => "null".to_owned(),
                None => return Err(format!("the payload has no {pointer}")),
            },
        })
    }

    /// The value as an ordering key. Null gives `None`, so unrelated messages do not share a key.
    fn key(&self, event: &RawEvent<'_>, payload: &Json<'_>) -> Result<Option<String>, String> {
        if let Self::Value(_, Parameter::Payload { pointer, .. }) = self
            && let Some(Json { node: Node::String(text), .. }) = pointer.find(payload)
        {
            return Ok(Some(text.clone().into_owned()));
        }
        let json = self.json(event, payload)?;
        Ok((json != "null").then(|| json.trim_matches('"').to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compiled(template: &str) -> String {
        let mut pieces = vec![Piece::Text(String::new())];
        let parameter = |name: &str| Parameter::new(name, None);
        compile(&serde_json::from_str(template).unwrap(), &parameter, &mut pieces);
        let text = |piece: &Piece| match piece {
            Piece::Text(text) => text.clone(),
            Piece::Value(_, parameter) => format!("<{parameter}>"),
        };
        pieces.iter().map(text).collect()
    }

    #[test]
    fn parameter_names_in_a_template_become_placeholders() {
        for (template, expected) in [
            (
                r#"{"id":":id","n":[1,":a.b"]}"#,
                r#"{"id":</id of the payload>,"n":[1,</a/b of the payload>]}"#,
            ),
            (r#"{"at":":occurred_at","kind":"x"}"#, r#"{"at":<the event's time>,"kind":"x"}"#),
            (r#"["::a",":","a:b"]"#, r#"[":a","","a:b"]"#),
            ("true", "true"),
        ] {
            assert_eq!(compiled(template), expected, "{template}");
        }
    }
}
