//! Operator pauses. Running instances notice a change within a second or two.

use std::collections::BTreeMap;

use chrono::NaiveDateTime;
use diesel::prelude::*;

use super::audit::{AuditAction, record_audit};
use super::connection::DbConnection;
use super::held::{Operator, reset_retry_deadlines};
use super::schema::hapax_paused as p;
use super::text::{Decoded, storable};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PauseSubject {
    Queue(String),
    /// Events of a paused type are held without an attempt.
    EventType(String),
    Target(String),
}

impl PauseSubject {
    pub fn name(&self) -> &str {
        match self {
            Self::Queue(name) | Self::EventType(name) | Self::Target(name) => name,
        }
    }
}

impl std::fmt::Display for PauseSubject {
    /// The format of the column `subject`.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Queue(name) => write!(f, "queue/{name}"),
            Self::EventType(name) => write!(f, "type/{name}"),
            Self::Target(name) => write!(f, "target/{name}"),
        }
    }
}

impl std::str::FromStr for PauseSubject {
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

/// Returns `false` if the subject was already paused.
pub fn pause(
    tx: &mut DbConnection,
    consumer: &str,
    subject: &PauseSubject,
    operator: Operator<'_>,
) -> QueryResult<bool> {
    let subject = subject.to_string();
    let key = (consumer, storable(tx, &subject)?);
    if p::table.find(key).select(p::paused_at).first::<NaiveDateTime>(tx).optional()?.is_some() {
        return Ok(false);
    }
    let now = tx.backend().now()?;
    diesel::insert_into(p::table)
        .values((
            p::consumer.eq(consumer),
            p::subject.eq(storable(tx, &subject)?),
            p::paused_by.eq(storable(tx, operator.name)?),
            p::paused_at.eq(now),
        ))
        .execute(tx)?;
    record_audit(tx, consumer, operator, AuditAction::Paused, &subject)?;
    Ok(true)
}

/// Returns `false` if the subject was not paused.
pub fn resume(
    tx: &mut DbConnection,
    consumer: &str,
    resumed: &PauseSubject,
    operator: Operator<'_>,
) -> QueryResult<bool> {
    let subject = resumed.to_string();
    if diesel::delete(p::table.find((consumer, storable(tx, &subject)?))).execute(tx)? == 0 {
        return Ok(false);
    }
    if let PauseSubject::EventType(event_type) = resumed {
        reset_retry_deadlines(tx, consumer, event_type)?;
    }
    record_audit(tx, consumer, operator, AuditAction::Resumed, &subject)?;
    Ok(true)
}

pub fn paused_targets(
    tx: &mut DbConnection,
    consumer: &str,
) -> QueryResult<BTreeMap<String, NaiveDateTime>> {
    let target = |(subject, _, since): (String, String, _)| match subject.parse() {
        Ok(PauseSubject::Target(name)) => Some((name, since)),
        _ => None,
    };
    Ok(paused(tx, consumer)?.into_iter().filter_map(target).collect())
}

/// All pauses, as `(subject, operator, time)`.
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
