//! What people did, for those who ask later.

use chrono::NaiveDateTime;
use diesel::prelude::*;
use diesel::result::QueryResult;

use super::databases::DbConnection;
use super::held::Operator;
use super::held::text::{Decoded, DecodedOption, storable};
use super::schema::{hapax_activity as a, held_decision as d};

/// What a person did, apart from decisions about single messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// A queue or an event type was paused.
    Paused,
    /// It goes on.
    Resumed,
    /// Held messages were tried again, or messages of the outbox sent again.
    Retried,
    /// An event that was applied was applied again.
    AppliedAgain,
}

impl Action {
    /// The value of the column `action`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Paused => "paused",
            Self::Resumed => "resumed",
            Self::Retried => "retried",
            Self::AppliedAgain => "applied again",
        }
    }
}

/// Something that a person did.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuditEntry {
    /// When, UTC.
    pub done_at: NaiveDateTime,
    /// Who, as far as is known.
    pub done_by: String,
    /// As [`Action::as_str`], or as [`Decision::as_str`](super::Decision::as_str).
    pub action: String,
    /// With what: a queue, an event type, or messages.
    pub subject: String,
    /// Why, in his words.
    pub note: String,
    /// The event that a decision was about.
    pub event_id: Option<String>,
}

/// Writes down what a person does. Belongs in the transaction that does it.
///
/// # Errors
/// The database's.
pub fn record_audit(
    tx: &mut DbConnection,
    consumer: &str,
    person: Operator<'_>,
    action: Action,
    subject: &str,
) -> QueryResult<()> {
    diesel::insert_into(a::table)
        .values((
            a::consumer.eq(consumer),
            a::action.eq(action.as_str()),
            a::subject.eq(storable(tx, subject)?),
            a::done_by.eq(storable(tx, person.name)?),
            a::note.eq(storable(tx, person.note)?),
            a::done_at.eq(chrono::Utc::now().naive_utc()),
        ))
        .execute(tx)?;
    Ok(())
}

/// Each time that somebody did this with this, oldest first.
///
/// # Errors
/// The database's.
pub fn deeds_with(
    tx: &mut DbConnection,
    consumer: &str,
    action: Action,
    subject: &str,
) -> QueryResult<Vec<AuditEntry>> {
    let same = a::table
        .filter(a::consumer.eq(consumer))
        .filter(a::action.eq(action.as_str()))
        .filter(a::subject.eq(storable(tx, subject)?));
    let found: Vec<Row> = same.order(a::id).select(COLUMNS).load(tx)?;
    Ok(found.into_iter().map(deed).collect())
}

type Row = (NaiveDateTime, Decoded, String, Decoded, Decoded);
const COLUMNS: (a::done_at, a::done_by, a::action, a::subject, a::note) =
    (a::done_at, a::done_by, a::action, a::subject, a::note);

fn deed((done_at, Decoded(done_by), action, Decoded(subject), Decoded(note)): Row) -> AuditEntry {
    AuditEntry { done_at, done_by, action, subject, note, event_id: None }
}

/// The last things that people did or decided, newest first, `limit` at most.
///
/// # Errors
/// The database's.
pub fn last_deeds(
    tx: &mut DbConnection,
    consumer: &str,
    limit: i64,
) -> QueryResult<Vec<AuditEntry>> {
    let deeds: Vec<Row> = a::table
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
        let deed = deed(row);
        AuditEntry { subject: format!("message/{held_id} ({})", deed.subject), event_id, ..deed }
    };
    let mut all: Vec<AuditEntry> = decisions.into_iter().map(decision).collect();
    all.extend(deeds.into_iter().map(deed));
    all.sort_by_key(|deed| std::cmp::Reverse(deed.done_at));
    all.truncate(usize::try_from(limit).unwrap_or(0));
    Ok(all)
}
