use chrono::NaiveDateTime;
use diesel::prelude::*;

use super::connection::DbConnection;
use super::held::Operator;
use super::schema::{hapax_activity as a, held_decision as d};
use super::text::{Decoded, DecodedOption, storable};

/// An operator action, other than a decision about a single message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuditAction {
    Paused,
    Resumed,
    /// Held or outbox messages were scheduled for an immediate retry.
    Retried,
    Reapplied,
}

impl AuditAction {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Paused => "paused",
            Self::Resumed => "resumed",
            Self::Retried => "retried",
            Self::Reapplied => "applied again",
        }
    }
}

/// An operator action or decision. `done_at` is in UTC.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuditEntry {
    pub done_at: NaiveDateTime,
    pub done_by: String,
    /// From [`AuditAction::as_str`] or [`Decision::as_str`](super::Decision::as_str).
    pub action: String,
    /// The queue, event type, target or messages that the action affected.
    pub subject: String,
    pub note: String,
    /// Set only for decisions about a single event.
    pub event_id: Option<String>,
}

/// Adds an audit log entry. Call this in the transaction that performs the action.
pub fn record_audit(
    tx: &mut DbConnection,
    consumer: &str,
    operator: Operator<'_>,
    action: AuditAction,
    subject: &str,
) -> QueryResult<()> {
    diesel::insert_into(a::table)
        .values((
            a::consumer.eq(consumer),
            a::action.eq(action.as_str()),
            a::subject.eq(storable(tx, subject)?),
            a::done_by.eq(storable(tx, operator.name)?),
            a::note.eq(storable(tx, operator.note)?),
            a::done_at.eq(chrono::Utc::now().naive_utc()),
        ))
        .execute(tx)?;
    Ok(())
}

/// The entries with this action and subject, oldest first.
pub fn find_audit_entries(
    tx: &mut DbConnection,
    consumer: &str,
    action: AuditAction,
    subject: &str,
) -> QueryResult<Vec<AuditEntry>> {
    let matching = a::table
        .filter(a::consumer.eq(consumer))
        .filter(a::action.eq(action.as_str()))
        .filter(a::subject.eq(storable(tx, subject)?));
    let found: Vec<Row> = matching.order(a::id).select(COLUMNS).load(tx)?;
    Ok(found.into_iter().map(to_entry).collect())
}

type Row = (NaiveDateTime, Decoded, String, Decoded, Decoded);
const COLUMNS: (a::done_at, a::done_by, a::action, a::subject, a::note) =
    (a::done_at, a::done_by, a::action, a::subject, a::note);

fn to_entry(
    (done_at, Decoded(done_by), action, Decoded(subject), Decoded(note)): Row,
) -> AuditEntry {
    AuditEntry { done_at, done_by, action, subject, note, event_id: None }
}

/// Up to `limit` actions and decisions, newest first.
pub fn recent_audit_entries(
    tx: &mut DbConnection,
    consumer: &str,
    limit: i64,
) -> QueryResult<Vec<AuditEntry>> {
    let actions: Vec<Row> = a::table
        .filter(a::consumer.eq(consumer))
        .order(a::id.desc())
        .limit(limit)
        .select(COLUMNS)
        .load(tx)?;
    let decisions: Vec<(Row, DecodedOption, i64)> = d::table
        .filter(d::consumer.eq(consumer))
        .order(d::id.desc())
        .limit(limit)
        .select((
            (d::decided_at, d::decided_by, d::decision, d::reason, d::note),
            d::event_id,
            d::held_id,
        ))
        .load(tx)?;
    let decision = |(row, DecodedOption(event_id), held_id): (Row, DecodedOption, i64)| {
        let entry = to_entry(row);
        AuditEntry { subject: format!("message/{held_id} ({})", entry.subject), event_id, ..entry }
    };
    let mut all: Vec<AuditEntry> = decisions.into_iter().map(decision).collect();
    all.extend(actions.into_iter().map(to_entry));
    all.sort_by_key(|entry| std::cmp::Reverse(entry.done_at));
    all.truncate(usize::try_from(limit).unwrap_or(0));
    Ok(all)
}
