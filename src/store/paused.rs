//! What a person has paused. Every running instance sees it within a second or two.

use std::collections::BTreeMap;

use chrono::NaiveDateTime;
use diesel::prelude::*;
use diesel::result::QueryResult;

use super::activity::{Action, record_audit};
use super::databases::DbConnection;
use super::held::text::{Decoded, storable};
use super::held::{Operator, forget_failures};
use super::schema::hapax_paused as p;

/// What can be paused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Subject {
    /// A queue, by its name: it is not polled.
    Queue(String),
    /// An event type: its events are held untried.
    EventType(String),
    /// A target, by its name: it gets no messages.
    Target(String),
}

impl Subject {
    /// Its name, whatever it is.
    pub fn name(&self) -> &str {
        match self {
            Self::Queue(name) | Self::EventType(name) | Self::Target(name) => name,
        }
    }
}

impl std::fmt::Display for Subject {
    /// The column `subject`.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Queue(name) => write!(f, "queue/{name}"),
            Self::EventType(name) => write!(f, "type/{name}"),
            Self::Target(name) => write!(f, "target/{name}"),
        }
    }
}

impl std::str::FromStr for Subject {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        match text.split_once('/') {
            Some(("queue", name)) => Ok(Self::Queue(name.to_owned())),
            Some(("type", name)) => Ok(Self::EventType(name.to_owned())),
            Some(("target", name)) => Ok(Self::Target(name.to_owned())),
            _ => Err(()),
        }
    }
}

/// Pauses something; returns whether it was not paused yet.
///
/// # Errors
/// The database's.
pub fn pause(
    tx: &mut DbConnection,
    consumer: &str,
    subject: &Subject,
    person: Operator<'_>,
) -> QueryResult<bool> {
    let subject = subject.to_string();
    let key = (consumer, storable(tx, &subject)?);
    if p::table.find(key).select(p::paused_at).first::<NaiveDateTime>(tx).optional()?.is_some() {
        return Ok(false);
    }
    let now = tx.database().now()?;
    diesel::insert_into(p::table)
        .values((
            p::consumer.eq(consumer),
            p::subject.eq(storable(tx, &subject)?),
            p::paused_by.eq(storable(tx, person.name)?),
            p::paused_at.eq(now),
        ))
        .execute(tx)?;
    record_audit(tx, consumer, person, Action::Paused, &subject)?;
    Ok(true)
}

/// Lets something go on; returns whether it was paused.
///
/// # Errors
/// The database's.
pub fn resume(
    tx: &mut DbConnection,
    consumer: &str,
    what: &Subject,
    person: Operator<'_>,
) -> QueryResult<bool> {
    let subject = what.to_string();
    if diesel::delete(p::table.find((consumer, storable(tx, &subject)?))).execute(tx)? == 0 {
        return Ok(false);
    }
    if let Subject::EventType(event_type) = what {
        forget_failures(tx, consumer, event_type)?;
    }
    record_audit(tx, consumer, person, Action::Resumed, &subject)?;
    Ok(true)
}

/// Targets that are paused, and since when (UTC).
///
/// # Errors
/// The database's.
pub fn paused_targets(
    tx: &mut DbConnection,
    consumer: &str,
) -> QueryResult<BTreeMap<String, NaiveDateTime>> {
    let target = |(subject, _, since): (String, String, _)| match subject.parse() {
        Ok(Subject::Target(name)) => Some((name, since)),
        _ => None,
    };
    Ok(paused(tx, consumer)?.into_iter().filter_map(target).collect())
}

/// What is paused, by whom and since when (UTC).
///
/// # Errors
/// The database's.
pub fn paused(
    tx: &mut DbConnection,
    consumer: &str,
) -> QueryResult<Vec<(String, String, NaiveDateTime)>> {
    let rows: Vec<(Decoded, Decoded, NaiveDateTime)> = p::table
        .filter(p::consumer.eq(consumer))
        .order(p::subject)
        .select((p::subject, p::paused_by, p::paused_at))
        .load(tx)?;
    Ok(rows.into_iter().map(|(subject, by, at)| (subject.0, by.0, at)).collect())
}
