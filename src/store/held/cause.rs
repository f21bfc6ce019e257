//! Groups held messages by cause (event type, reason and normalized error), and counts them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use chrono::{NaiveDateTime, TimeDelta};
use diesel::prelude::*;
use diesel::result::{DatabaseErrorKind, Error};

use super::browse::HeldMessage;
use crate::outcome::HoldReason;
use crate::store::connection::DbConnection;
use crate::store::schema::{held_cause as c, held_message as h};
use crate::store::text::{Decoded, DecodedOption, storable, storable_option};
use crate::store::types::EventKey;

/// A cause younger than this is reported without looking up its oldest message.
const MIN_AGE_FOR_LOOKUP: TimeDelta = TimeDelta::seconds(30);
/// Limits the lookups per scan, because a slow scan would look like an outage.
const MAX_LOOKUPS: usize = 20;
pub const LOOKUP_TIME_BUDGET: Duration = Duration::from_secs(2);
const MAX_CAUSE_CHARS: usize = 200;
/// Limits the distinct causes per consumer, because all are read every second. Normalizing is not
/// enough: error messages can contain arbitrary names.
const MAX_CAUSES: i64 = 200;
/// The text shared by causes beyond [`MAX_CAUSES`]. It is hashed into stored cause ids.
const CATCH_ALL_TEXT: &str = "many texts that differ";

/// A group of held messages with the same event type, reason and normalized error.
#[derive(Debug, Clone, PartialEq, Eq, Queryable, Selectable)]
#[diesel(table_name = c)]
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
    /// Whether the messages are retried without operator action.
    pub fn goes_on(&self) -> bool {
        HoldReason::named(&self.reason).is_some_and(|reason| !reason.is_for_a_person())
    }
}

/// The causes of a consumer's held messages, most frequent first.
pub fn held_causes(tx: &mut DbConnection, consumer: &str) -> QueryResult<Vec<HeldCause>> {
    let mut causes: Vec<HeldCause> = c::table
        .filter(c::consumer.eq(consumer))
        .filter(c::messages.gt(0))
        .order((c::messages.desc(), c::id))
        .select(HeldCause::as_select())
        .load(tx)?;
    let before = chrono::Utc::now().naive_utc() - MIN_AGE_FOR_LOOKUP;
    // Report the age of the oldest message still held. The cause itself can be much older if new
    // messages keep arriving.
    let needs_lookup = |cause: &&mut HeldCause| cause.goes_on() && cause.first_held_at < before;
    let started = Instant::now();
    let has_time = |_: &&mut HeldCause| started.elapsed() < LOOKUP_TIME_BUDGET;
    let candidates = causes.iter_mut().filter(needs_lookup).take(MAX_LOOKUPS);
    for cause in candidates.take_while(has_time) {
        let of_cause = h::table.filter(h::consumer.eq(consumer)).filter(h::cause.eq(cause.id));
        let oldest = of_cause.order((h::cause, h::id)).select(h::first_held_at);
        cause.first_held_at = oldest.first(tx).optional()?.unwrap_or(cause.first_held_at);
    }
    Ok(causes)
}

/// A change to the counters of one cause; negative when messages are removed.
#[derive(Debug, Clone, Default)]
pub struct CauseDelta {
    pub messages: i64,
    pub bytes: i64,
    /// The earliest `first_held_at` among the added messages.
    pub since: Option<NaiveDateTime>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cause {
    pub id: i64,
    pub event_type: Option<String>,
    pub reason: String,
    pub text: String,
}

impl Cause {
    pub fn new(consumer: &str, event_type: Option<&str>, reason: &str, detail: &str) -> Self {
        Self::with_text(consumer, event_type, reason, normalize(detail))
    }

    fn with_text(consumer: &str, event_type: Option<&str>, reason: &str, text: String) -> Self {
        let name = format!("{}\0{reason}\0{text}", event_type.unwrap_or_default());
        let bytes = EventKey::new(consumer, &name).bytes;
        let id = i64::from_be_bytes(std::array::from_fn(|index| bytes[index]));
        let (event_type, reason) = (event_type.map(str::to_owned), reason.to_owned());
        Self { id, event_type, reason, text }
    }
}

pub fn add_delta(
    changes: &mut BTreeMap<i64, (CauseDelta, Option<Cause>)>,
    id: i64,
    added: Option<(Cause, NaiveDateTime)>,
    messages: i64,
    bytes: i64,
) {
    let (change, known) = changes.entry(id).or_default();
    let (cause, since) = added.unzip();
    change.since = change.since.into_iter().chain(since).min();
    change.messages += messages;
    change.bytes += bytes;
    if known.is_none() {
        *known = cause;
    }
}

/// Assigns causes to messages that were held by a release without the `held_cause` table.
pub fn assign_causes(
    tx: &mut DbConnection,
    consumer: &str,
    messages: &[HeldMessage],
) -> QueryResult<()> {
    let mut changes = BTreeMap::new();
    let cause = |message: &HeldMessage| {
        Cause::new(consumer, message.event_type.as_deref(), &message.reason, &message.detail)
    };
    let causes = limit_causes(tx, consumer, messages.iter().map(cause).collect())?;
    for (message, cause) in messages.iter().zip(causes) {
        let row_cause = cause.id;
        diesel::update(h::table.find(message.id)).set(h::cause.eq(row_cause)).execute(tx)?;
        let added = Some((cause, message.first_held_at));
        add_delta(&mut changes, row_cause, added, 1, message.body.len() as i64);
    }
    apply_deltas(tx, consumer, &changes)
}

/// Updates the counters. Rows are locked in id order to avoid deadlocks.
pub fn apply_deltas(
    tx: &mut DbConnection,
    consumer: &str,
    changes: &BTreeMap<i64, (CauseDelta, Option<Cause>)>,
) -> QueryResult<()> {
    let now = chrono::Utc::now().naive_utc();
    for (id, (change, cause)) in changes {
        let CauseDelta { messages, bytes, since } = change;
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
            // Another transaction inserted the cause concurrently, so update that row.
            Err(Error::DatabaseError(DatabaseErrorKind::UniqueViolation, _)) => {
                apply_deltas(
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

/// Replaces new causes beyond [`MAX_CAUSES`] with a catch-all cause. Preserves the order.
pub fn limit_causes(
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
    let mut free_slots = MAX_CAUSES - count;
    let mut admitted = BTreeSet::from_iter(known);
    let admit = |cause: Cause| {
        if !admitted.contains(&cause.id) && free_slots > 0 {
            free_slots -= 1;
            admitted.insert(cause.id);
        }
        if admitted.contains(&cause.id) {
            return cause;
        }
        let text = CATCH_ALL_TEXT.to_owned();
        Cause::with_text(consumer, cause.event_type.as_deref(), &cause.reason, text)
    };
    Ok(causes.into_iter().map(admit).collect())
}

/// Replaces the numbers, ids and quoted values in an error message with `…`. Keeps quoted column
/// and table names.
fn normalize(detail: &str) -> String {
    let mut normalized = String::new();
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
        // 0 is kept: it is not an id, and "changed 0 rows" is more useful than "changed … rows".
        let is_name = |c: char| c.is_ascii_lowercase() || matches!(c, '_' | '.');
        let is_value = is_quoted && !word[1..word.len() - 1].chars().all(is_name);
        let varies = is_value || (word != "0" && word.contains(|c: char| c.is_ascii_digit()));
        normalized.push_str(if varies { "…" } else { word });
        rest = after;
        if normalized.chars().count() >= MAX_CAUSE_CHARS {
            break;
        }
    }
    normalized.chars().filter(|c| !c.is_control()).take(MAX_CAUSE_CHARS).collect()
}

fn is_part_of_id(c: char) -> bool {
    c.is_alphanumeric() || c == '-' || c == '_'
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn normalizing_replaces_numbers_ids_and_quoted_values() {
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
            assert_eq!(normalize(detail), cause);
        }
        assert!(normalize(&"word ".repeat(1_000)).chars().count() <= MAX_CAUSE_CHARS);
    }
}
