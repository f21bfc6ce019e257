//! What a declared applier sends: `[[applier.emit]]`.

use std::collections::BTreeMap;

use diesel::result::QueryResult;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value as Template;

use super::input::DeclaredStep;
use super::parameter::{Parameter, ParameterSpec};
use super::prepared::{Part, Prepared};
use super::time::Storage;
use super::{Error, RawEvent};
use crate::event::json::{Json, Node};
use crate::event::{MAX_EVENT_TYPE_BYTES, check_key};
use crate::sql::Statement;
use crate::store::{DbConnection, Kind, Step};

/// `[[applier.emit]]` as it is written.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EmitSpec {
    /// Where to, by the name of a `[[target]]`.
    pub target: String,
    /// The message's own type; the event's if not given.
    pub event_type: Option<String>,
    /// What it says. A text `":name"` in it stands for the payload's member; the payload itself if not given.
    pub body: Option<Template>,
    /// A query instead: each row is a message, and its column `body` the JSON.
    pub sql: Option<String>,
    /// Messages with the same key are sent one after the other.
    pub ordering_key: Option<String>,
}

/// What is sent for each event.
pub struct Emit {
    /// By its name.
    pub target: String,
    /// Its place among those of its applier to this target.
    pub place: u16,
    event_type: Option<String>,
    body: Body,
    ordering_key: Option<Piece>,
}

enum Body {
    Payload,
    /// JSON text with gaps.
    Filled(Vec<Piece>),
    /// One row is one message.
    Query(Box<Query>),
}

enum Piece {
    Text(String),
    /// A parameter, after its name.
    Value(String, Parameter),
}

struct Query {
    declared: DeclaredStep,
    /// The query for what is sent of it, to be read by the database before there are events.
    sent: Step,
}

impl Emit {
    /// Parses a query by the rules of `database`.
    ///
    /// # Errors
    /// The key below `emit[N]`, and what is wrong.
    pub fn new(
        spec: EmitSpec,
        parameters: &BTreeMap<String, ParameterSpec>,
        database: &Kind,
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
                fill(&template, &parameter, &mut pieces);
                Body::Filled(pieces)
            }
            (None, Some(sql)) => {
                let statement = Statement::parse(&sql, database.dialect)
                    .map_err(|error| ("sql", error.to_string()))?;
                if !statement.returns_rows() || statement.is_of_batch() {
                    return Err((
                        "sql",
                        "it must be a SELECT for one event, with a column body".into(),
                    ));
                }
                let query = statement.sql(|name| format!(":{name}"));
                let query = format!("SELECT body FROM ({query}\n) AS hapax");
                let sent = Statement::parse(&query, database.dialect)
                    .map_err(|error| ("sql", error.to_string()))?;
                let step = |statement| Step { statement, rows: None, number: 1, repeats: false };
                let declared = DeclaredStep::new(step(statement), None, parameters);
                Body::Query(Box::new(Query { declared, sent: step(sent) }))
            }
            (Some(_), Some(_)) => return Err(("body", "give body or sql, not both".into())),
        };
        let ordering_key = spec.ordering_key.map(|text| piece(&text, &parameter));
        Ok(Self { target: spec.target, place: 0, event_type: spec.event_type, body, ordering_key })
    }

    pub fn query(&self) -> Option<&Statement> {
        let Body::Query(query) = &self.body else { return None };
        Some(&query.declared.step.statement)
    }

    /// Prepares the query. The result is empty if there is none.
    pub fn prepare(&self, tx: &mut DbConnection) -> QueryResult<Prepared> {
        let Body::Query(query) = &self.body else { return Ok(Prepared::default()) };
        Ok(Prepared::new(tx, std::slice::from_ref(&query.declared))?.allowing_fractions())
    }

    /// Lets the database read the query, and find the column that is sent.
    ///
    /// # Errors
    /// What it says against it.
    pub fn check(&self, tx: &mut DbConnection) -> QueryResult<()> {
        match &self.body {
            Body::Query(query) => tx.database().plan(std::slice::from_ref(&query.sent)).map(drop),
            Body::Payload | Body::Filled(_) => Ok(()),
        }
    }

    /// What it takes from an event, by name.
    pub fn parameters(&self) -> Vec<(&String, &Parameter)> {
        let mut found: Vec<_> = match &self.body {
            Body::Payload => Vec::new(),
            Body::Filled(pieces) => pieces.iter().filter_map(Piece::parameter).collect(),
            Body::Query(query) => {
                query.declared.inputs.iter().map(|input| (&input.name, &input.parameter)).collect()
            }
        };
        found.extend(self.ordering_key.as_ref().and_then(Piece::parameter));
        found
    }

    /// Lets the event send its messages. `prepared` is the query, if there is one.
    ///
    /// # Errors
    /// The payload does not have what is to be sent, or the database refuses the query.
    pub fn run(
        &self,
        tx: &mut DbConnection,
        event: &RawEvent<'_>,
        payload: &Json<'_>,
        prepared: &Prepared,
        storage: Storage,
    ) -> Result<(), Error> {
        let key = self.ordering_key.as_ref().map(|piece| piece.plain(event, payload));
        let ordering_key = key.transpose().map_err(Error::reject)?.flatten();
        let bodies = match &self.body {
            Body::Payload => vec![payload.text.to_owned()],
            Body::Filled(pieces) => {
                let pieces = pieces.iter().map(|piece| piece.json(event, payload));
                vec![pieces.collect::<Result<String, _>>().map_err(Error::reject)?]
            }
            Body::Query(query) => query.bodies(tx, event, payload, prepared, storage)?,
        };
        let event_type = self.event_type.as_deref().unwrap_or(event.event_type);
        for body in bodies {
            event.send((&self.target, self.place), event_type, ordering_key.clone(), body)?;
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
        let bodies =
            tx.database().bodies(&plan.steps[0].statement, &plan.targets[0], &values[0].values)?;
        if bodies.len() > 1 && !self.declared.step.statement.is_ordered() {
            return Err(Error::reject(format!(
                "the query of a message gave {} rows and has no ORDER BY: their place is in their keys, and has to be the \
                 same whenever the event comes",
                bodies.len()
            )));
        }
        let is_json = |body: &String| serde_json::from_str::<IgnoredAny>(body).is_ok();
        match bodies.iter().all(is_json) {
            true => Ok(bodies),
            false => Err(Error::reject("the column body of a message's query is NULL or no JSON")),
        }
    }
}

/// `:name`; `::name` is a text that begins with a colon.
fn parameter_name(text: &str) -> Option<&str> {
    text.strip_prefix(':').filter(|name| !name.is_empty() && !name.starts_with(':'))
}

fn piece(text: &str, parameter: &impl Fn(&str) -> Parameter) -> Piece {
    match parameter_name(text) {
        Some(name) => Piece::Value(name.to_owned(), parameter(name)),
        None => Piece::Text(text.strip_prefix(':').unwrap_or(text).to_owned()),
    }
}

/// Writes a template as JSON text with gaps. The last piece is always a text.
fn fill(template: &Template, parameter: &impl Fn(&str) -> Parameter, pieces: &mut Vec<Piece>) {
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
            for (place, element) in elements.iter().enumerate() {
                push(if place == 0 { "" } else { "," }, pieces);
                fill(element, parameter, pieces);
            }
            push("]", pieces);
        }
        Template::Object(members) => {
            push("{", pieces);
            for (place, (name, member)) in members.iter().enumerate() {
                let name = Template::from(name.as_str());
                push(&format!("{}{name}:", if place == 0 { "" } else { "," }), pieces);
                fill(member, parameter, pieces);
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

    /// As it stands in JSON: a number of the payload stays the digits that the producer sent.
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

    /// As it stands in a key; `None` where it is null or missing, for that is nothing that messages have in common.
    fn plain(&self, event: &RawEvent<'_>, payload: &Json<'_>) -> Result<Option<String>, String> {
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

    fn filled(template: &str) -> String {
        let mut pieces = vec![Piece::Text(String::new())];
        let parameter = |name: &str| Parameter::new(name, None);
        fill(&serde_json::from_str(template).unwrap(), &parameter, &mut pieces);
        let text = |piece: &Piece| match piece {
            Piece::Text(text) => text.clone(),
            Piece::Value(_, parameter) => format!("<{parameter}>"),
        };
        pieces.iter().map(text).collect()
    }

    #[test]
    fn a_template_has_gaps_where_it_names_members() {
        for (template, expected) in [
            (
                r#"{"id":":id","n":[1,":a.b"]}"#,
                r#"{"id":</id of the payload>,"n":[1,</a/b of the payload>]}"#,
            ),
            (r#"{"at":":occurred_at","kind":"x"}"#, r#"{"at":<the event's time>,"kind":"x"}"#),
            (r#"["::a",":","a:b"]"#, r#"[":a","","a:b"]"#),
            ("true", "true"),
        ] {
            assert_eq!(filled(template), expected, "{template}");
        }
    }
}
