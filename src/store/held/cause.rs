//! Why messages are held, folded and counted.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use chrono::{NaiveDateTime, TimeDelta};
use diesel::prelude::*;
use diesel::result::{DatabaseErrorKind, Error, QueryResult};

use super::super::claim::EventKey;
use super::super::databases::DbConnection;
use super::super::schema::{held_cause as c, held_message as h};
use super::HoldReason;
use super::text::{Decoded, DecodedOption, storable, storable_option};

/// Until then nobody asks for how long a message has been held.
const LASTING: TimeDelta = TimeDelta::seconds(30);
/// Of so many causes it is asked, and for so long: a look that takes too long is no sign that the database is away.
const MAX_ASKED: usize = 20;
pub const LONGEST_ASKING: Duration = Duration::from_secs(2);
/// Longest folded text, in characters.
const MAX_CAUSE_CHARS: usize = 200;
/// Causes of a consumer with texts of their own, for all are read each second. Texts can have names in them, which nobody can fold.
const MAX_CAUSES: i64 = 200;
/// The text of what is beyond.
const OTHERS: &str = "many texts that differ";

/// A reason that messages have in common, with how many they are.
#[derive(Debug, Clone, PartialEq, Eq, Queryable, Selectable)]
#[diesel(table_name = c)]
#[allow(missing_docs)]
pub struct HeldCause {
    pub id: i64,
    #[diesel(deserialize_as = DecodedOption)]
    pub event_type: Option<String>,
    pub reason: String,
    #[diesel(deserialize_as = Decoded)]
    pub cause: String,
    pub messages: i64,
    pub bytes: i64,
    pub first_held_at: NaiveDateTime,
    pub last_held_at: NaiveDateTime,
}

impl HeldCause {
    /// Whether its messages go on without a person.
    pub fn goes_on(&self) -> bool {
        HoldReason::named(&self.reason).is_some_and(|reason| !reason.is_for_a_person())
    }
}

/// The causes of `consumer`'s held messages, those with most messages first.
///
/// # Errors
/// The database's.
pub fn held_causes(tx: &mut DbConnection, consumer: &str) -> QueryResult<Vec<HeldCause>> {
    let mut causes: Vec<HeldCause> = c::table
        .filter(c::consumer.eq(consumer))
        .filter(c::messages.gt(0))
        .order((c::messages.desc(), c::id))
        .select(HeldCause::as_select())
        .load(tx)?;
    let before = chrono::Utc::now().naive_utc() - LASTING;
    // What came too early goes soon, and more of it comes: that there always is some is not that any of it stays.
    let may_seem_to_last = |cause: &&mut HeldCause| cause.goes_on() && cause.first_held_at < before;
    let begin = Instant::now();
    let has_time = |_: &&mut HeldCause| begin.elapsed() < LONGEST_ASKING;
    let lasting = causes.iter_mut().filter(may_seem_to_last).take(MAX_ASKED);
    for cause in lasting.take_while(has_time) {
        let of_cause = h::table.filter(h::consumer.eq(consumer)).filter(h::cause.eq(cause.id));
        let oldest = of_cause.order((h::cause, h::id)).select(h::first_held_at);
        cause.first_held_at = oldest.first(tx).optional()?.unwrap_or(cause.first_held_at);
    }
    Ok(causes)
}

/// What is counted of some messages of one cause; negative when they go.
#[derive(Debug, Clone, Default)]
pub struct Change {
    pub messages: i64,
    pub bytes: i64,
    /// When the first of those that came was held, UTC.
    pub since: Option<NaiveDateTime>,
}

/// A cause as it is written down when it is new.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cause {
    pub id: i64,
    pub event_type: Option<String>,
    pub reason: String,
    pub text: String,
}

impl Cause {
    pub fn new(consumer: &str, event_type: Option<&str>, reason: &str, detail: &str) -> Self {
        Self::with_text(consumer, event_type, reason, fold(detail))
    }

    fn with_text(consumer: &str, event_type: Option<&str>, reason: &str, text: String) -> Self {
        let name = format!("{}\0{reason}\0{text}", event_type.unwrap_or_default());
        let bytes = EventKey::new(consumer, &name).bytes;
        let id = i64::from_be_bytes(std::array::from_fn(|index| bytes[index]));
        let (event_type, reason) = (event_type.map(str::to_owned), reason.to_owned());
        Self { id, event_type, reason, text }
    }
}

/// Counts messages that came or went, always in the order of the causes, so that nobody waits in a circle.
pub fn count(
    tx: &mut DbConnection,
    consumer: &str,
    changes: &BTreeMap<i64, (Change, Option<Cause>)>,
) -> QueryResult<()> {
    let now = chrono::Utc::now().naive_utc();
    for (id, (change, cause)) in changes {
        let Change { messages, bytes, since } = change;
        let since = since.unwrap_or(now);
        let row = c::table.find(id);
        let counted = diesel::update(row)
            .set((c::messages.eq(c::messages + messages), c::bytes.eq(c::bytes + bytes)))
            .execute(tx)?;
        if *messages > 0 && counted == 1 {
            diesel::update(row).set(c::last_held_at.eq(now)).execute(tx)?;
            let was_empty = c::messages.eq(messages);
            let is_first = row.filter(was_empty.or(c::first_held_at.gt(since)));
            diesel::update(is_first).set(c::first_held_at.eq(since)).execute(tx)?;
        }
        if *messages < 0 {
            diesel::delete(row.filter(c::messages.le(0))).execute(tx)?;
        }
        let (0, Some(cause)) = (counted, cause) else { continue };
        let new = diesel::insert_into(c::table).values((
            c::id.eq(id),
            c::consumer.eq(consumer),
            c::event_type.eq(storable_option(tx, cause.event_type.as_deref())?),
            c::reason.eq(&cause.reason),
            c::cause.eq(storable(tx, &cause.text)?),
            c::messages.eq(messages),
            c::bytes.eq(bytes),
            c::first_held_at.eq(since),
            c::last_held_at.eq(now),
        ));
        match tx.transaction(|tx| new.execute(tx)) {
            // Somebody else has begun to count it at the same moment.
            Err(Error::DatabaseError(DatabaseErrorKind::UniqueViolation, _)) => {
                count(
                    tx,
                    consumer,
                    &BTreeMap::from([(*id, (change.clone(), Some(cause.clone())))]),
                )?;
            }
            counted => _ = counted?,
        }
    }
    Ok(())
}

/// The same causes in their order, but for such as would be too many: they are taken for one.
pub fn bounded(
    tx: &mut DbConnection,
    consumer: &str,
    causes: Vec<Cause>,
) -> QueryResult<Vec<Cause>> {
    let ids: BTreeSet<i64> = causes.iter().map(|cause| cause.id).collect();
    let known: Vec<i64> = c::table.filter(c::id.eq_any(&ids)).select(c::id).load(tx)?;
    if known.len() == ids.len() {
        return Ok(causes);
    }
    let counted = c::table.filter(c::consumer.eq(consumer)).filter(c::messages.gt(0));
    let count: i64 = counted.count().get_result(tx)?;
    let mut room = MAX_CAUSES - count;
    let mut admitted = BTreeSet::from_iter(known);
    let admit = |cause: Cause| {
        if !admitted.contains(&cause.id) && room > 0 {
            room -= 1;
            admitted.insert(cause.id);
        }
        match admitted.contains(&cause.id) {
            true => cause,
            false => Cause::with_text(
                consumer,
                cause.event_type.as_deref(),
                &cause.reason,
                OTHERS.to_owned(),
            ),
        }
    };
    Ok(causes.into_iter().map(admit).collect())
}

/// A text without what differs from message to message: numbers, ids and what stands in quotes, but for names of columns and tables.
fn fold(detail: &str) -> String {
    let mut folded = String::new();
    let mut rest = detail;
    while let Some(first) = rest.chars().next() {
        let length = match first {
            '"' | '\'' | '`' => rest[1..].find(first).map_or(1, |end| end + 2),
            c if c.is_alphanumeric() => {
                rest.find(|c: char| !is_part_of_id(c)).unwrap_or(rest.len())
            }
            c => c.len_utf8(),
        };
        let (word, after) = rest.split_at(length);
        let is_quoted = length > 1 && matches!(first, '"' | '\'' | '`');
        // "changed 0 rows" says more than "changed … rows", and no id is 0.
        let is_name = |c: char| c.is_ascii_lowercase() || matches!(c, '_' | '.');
        let is_value = is_quoted && !word[1..word.len() - 1].chars().all(is_name);
        let varies = is_value || (word != "0" && word.contains(|c: char| c.is_ascii_digit()));
        folded.push_str(if varies { "…" } else { word });
        rest = after;
        if folded.chars().count() >= MAX_CAUSE_CHARS {
            break;
        }
    }
    folded.chars().filter(|c| !c.is_control()).take(MAX_CAUSE_CHARS).collect()
}

fn is_part_of_id(c: char) -> bool {
    c.is_alphanumeric() || c == '-' || c == '_'
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_differs_from_message_to_message_is_folded() {
        for (detail, cause) in [
            ("account 7 is closed", "account … is closed"),
            ("changed 0 rows instead of 1", "changed 0 rows instead of …"),
            ("the event \"evt-1\" was applied", "the event … was applied"),
            ("no 0191c8f2-7d3a-7cc3-98c4-dc0c0c07398f here", "no … here"),
            ("statement 1 changed 0 rows", "statement … changed 0 rows"),
            ("it's over", "it's over"),
            ("没有\u{fffd}这个客户 “7”", "没有\u{fffd}这个客户 “…”"),
            ("column \"cents\" of \"order_item\"", "column \"cents\" of \"order_item\""),
        ] {
            assert_eq!(fold(detail), cause);
        }
        assert!(fold(&"word ".repeat(1_000)).chars().count() <= MAX_CAUSE_CHARS);
    }
}
