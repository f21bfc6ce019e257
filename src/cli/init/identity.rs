//! Chooses the fields that hold an event's type and id.
//!
//! A wrong id drops events as duplicates. Only a name that can mean nothing but an event id is
//! accepted without a warning, and a guess that the samples contradict is never accepted.

use std::collections::HashMap;

use toml::Value;

use super::fields::{Field, Record, common, is_in, named};
use super::settings::{Choices, Settings, is_pointer, one_or_list, pointer, table};
use crate::cli::output::printable;

// Lists of normalized field names, best first.
pub const EVENT_IDS: &str =
    "eventid eventuuid notifyid notificationid idempotencykey dedupid messageid msgid";
pub const TYPES: &str = "eventtype eventname type event detailtype msgtype messagetype action op \
    operation kind biztype cmd topic tag";
/// Names of operation ids, which several events may share. Refund ids come first, because a refund
/// also carries a payment id.
pub const OPERATION_IDS: &str = "refundid refundno transactionid tradeno taskid jobid activityid \
    paymentid serialno requestid outtradeno orderno orderid ordersn";
/// Fields that together give a position in a log.
const POSITIONS: [&str; 3] = ["file pos row", "topic partition offset", "txid lsn"];
/// Field names that often hold the send time instead of the event time.
const SEND_TIMES: &str = "ts tsms timestamp";
const MAX_CANDIDATES: usize = 15;

pub fn changed_table<'a>(records: &[&'a Record<'a>]) -> Option<&'a Field<'a>> {
    let texts = common(records, |field| field.value.as_str().is_some());
    let database = named(&texts, "database db schema databasename")?;
    let siblings = common(records, |field| field.parent() == database.parent());
    named(&siblings, "table tablename").filter(|_| named(&texts, "eventtype").is_none())
}

/// Sets `event_type`. Returns the type fields' pointers, or none if the type is fixed.
pub fn choose_type(
    records: &[&Record<'_>],
    choices: &Choices,
    queue: &str,
    settings: &mut Settings,
) -> Vec<String> {
    let pointers = match choices.event_type.as_slice() {
        [] => guess_type(records, settings),
        [name] if !is_pointer(name) && records[0].get(&pointer(name)).is_none() => {
            settings.set("event_type", table("value", name.as_str()));
            return Vec::new();
        }
        given => given.iter().map(|text| pointer(text)).collect(),
    };
    if pointers.is_empty() {
        settings.set("event_type", table("value", queue));
        let is_hint = |field: &Field<'_>| {
            ["type", "status", "state", "code"].iter().any(|end| field.name.ends_with(end))
        };
        let hints = common(records, |field| field.text().is_some() && is_hint(field));
        let hints: Vec<_> = hints.iter().take(MAX_CANDIDATES).map(|f| &*f.pointer).collect();
        let hints = if hints.is_empty() { "none".into() } else { hints.join(", ") };
        settings.warn(format!(
            "no field names the event type, so every message gets the type {queue:?}. To change \
             this, pass --type NAME or --type /FIELD (candidates: {hints})."
        ));
    } else {
        settings.set("event_type", one_or_list(pointers.clone()));
    }
    pointers
}

fn guess_type(records: &[&Record<'_>], settings: &mut Settings) -> Vec<String> {
    let mut fields = common(records, |field| field.text().is_some());
    if let Some(table) = changed_table(records) {
        // The changed row may have a column called `type`.
        fields.retain(|field| field.is_outer() == table.is_outer() && field.depth <= table.depth);
        settings.warn(
            "the samples are database changes. Each applier inserts a row; rewrite the statements \
             for updates and deletes. Rows of an initial snapshot may share one log position, and \
             then need their key in --id.",
        );
        let parts = [Some(table), named(&fields, "op operation type action")];
        return parts.into_iter().flatten().map(|field| field.pointer.clone()).collect();
    }
    let nested = named(&fields, "eventtype eventname");
    fields.retain(|field| field.is_header());
    fields.sort_by_key(|field| field.is_outer());
    let is_class = |field: &&Field<'_>| {
        let is_qualified = field.text().is_some_and(|text| text.contains('\\'));
        field.name.ends_with("class") || (field.name.ends_with("name") && is_qualified)
    };
    let is_status = |field: &&Field<'_>| {
        field.name.ends_with("status") || (field.name.ends_with("state") && field.name != "state")
    };
    let found = named(&fields, TYPES)
        .or(nested)
        .or_else(|| fields.iter().copied().find(is_class))
        .or_else(|| fields.iter().copied().find(is_status))
        .or_else(|| named(&fields, "notifytype"));
    found.map(|field| field.pointer.clone()).into_iter().collect()
}

#[derive(Clone, Default)]
pub struct Id {
    pub pointers: Vec<String>,
    pub has_message_id: bool,
    /// Why the id may be wrong, if it is a guess.
    pub risk: Option<&'static str>,
}

impl Id {
    pub fn of(pointers: Vec<String>) -> Self {
        Self { pointers, ..Self::default() }
    }

    pub fn to_value(&self) -> Value {
        let message_id = self.has_message_id.then(|| table("message_id", true));
        let pointers = self.pointers.iter().map(|pointer| Value::from(pointer.as_str()));
        one_or_list(message_id.into_iter().chain(pointers).collect())
    }

    /// The fields that differ between samples with the same id.
    pub fn varying<'a>(&self, records: &[&'a Record<'a>]) -> Vec<&'a Field<'a>> {
        let (mut first_seen, mut fields) = (HashMap::new(), Vec::new());
        for record in records.iter().filter(|_| !self.has_message_id) {
            if let Some(id) = record.texts(&self.pointers) {
                fields.extend(first_seen.entry(id).or_insert(*record).differences(record));
            }
        }
        fields
    }

    /// Whether `field` may change when the producer retries. If the id is a guess, a changed time
    /// could also mean a new event.
    pub fn is_retry_field(&self, field: &Field<'_>) -> bool {
        if self.risk.is_some() {
            return field.is_per_delivery() && !field.is_time();
        }
        field.is_per_delivery() || is_in(SEND_TIMES, &field.name)
    }

    /// Whether two different sample events get the same id. Ignores fields of the enclosing batch.
    pub fn merges(&self, records: &[&Record<'_>]) -> bool {
        self.varying(records).iter().any(|field| !field.is_outer() && !self.is_retry_field(field))
    }
}

pub fn given_id(choices: &Choices, event_type: &str, is_split: bool) -> Option<Id> {
    let prefix = format!("{event_type}=");
    let own: Vec<_> = choices.id.iter().filter_map(|id| id.strip_prefix(&prefix)).collect();
    if !own.is_empty() {
        return Some(Id::of(own.into_iter().map(pointer).collect()));
    }
    let shared = choices.id.iter().filter(|id| is_pointer(id) || !id.contains('='));
    let mut pointers: Vec<_> = shared.map(|id| pointer(id)).collect();
    if pointers.is_empty() && choices.message_id && is_split {
        pointers.push("#".into());
    }
    let is_given = choices.message_id || !pointers.is_empty();
    is_given.then_some(Id { pointers, has_message_id: choices.message_id, risk: None })
}

pub fn guess_id(
    records: &[&Record<'_>],
    type_pointers: &[String],
    time: Option<&str>,
) -> Option<Id> {
    let fields = common(records, |field| !field.is_outer() && field.text().is_some());
    let headers: Vec<_> = fields.iter().copied().filter(|field| field.is_header()).collect();
    let position = |fields: &[&Field<'_>]| log_position(fields).filter(|id| !id.merges(records));
    if changed_table(records).is_some() {
        let by_row =
            || guess_change_id(&fields, type_pointers, time).filter(|id| !id.merges(records));
        return position(&fields).or_else(by_row);
    }
    if let Some(field) = named(&headers, EVENT_IDS) {
        return Some(Id::of(vec![field.pointer.clone()]));
    }
    if let Some(position) = position(&headers) {
        return Some(position);
    }
    let generic = "the field may identify a user, a row or a batch rather than an event";
    let operation = "one order, task or request may cause several events";
    let guesses = [
        (named(&headers, "uuid guid"), generic),
        (named(&headers, "id"), generic),
        (named(&fields, EVENT_IDS), "the field may hold the id of a different message"),
        (named(&fields, OPERATION_IDS), operation),
    ];
    let guesses = guesses.into_iter().filter_map(|(field, risk)| {
        Some(Id { risk: Some(risk), ..Id::of(vec![field?.pointer.clone()]) })
    });
    guesses.into_iter().find(|id| !id.merges(records))
}

fn log_position(fields: &[&Field<'_>]) -> Option<Id> {
    POSITIONS.iter().find_map(|names| {
        let last = named(fields, names.rsplit(' ').next()?)?;
        let sibling = |name: &str| {
            let field = fields.iter().find(|f| f.name == name && f.parent() == last.parent())?;
            Some(field.pointer.clone())
        };
        names.split(' ').map(sibling).collect::<Option<_>>().map(Id::of)
    })
}

/// Guesses an id for a row change. The row's key is not enough: all its changes share that key.
fn guess_change_id(
    fields: &[&Field<'_>],
    type_pointers: &[String],
    time: Option<&str>,
) -> Option<Id> {
    // The deepest `id` field identifies the row. An outer `id` identifies the batch.
    let row = fields.iter().rfind(|field| field.name == "id")?;
    let pointers = [type_pointers, &[row.pointer.clone(), time?.to_owned()]].concat();
    let risk = Some("two changes of one row with the same timestamp get the same id");
    Some(Id { risk, ..Id::of(pointers) })
}

pub fn no_id_error(records: &[&Record<'_>], event_type: &str, time: Option<&str>) -> String {
    let mut fields = common(records, |field| field.text().or(field.value.as_str()).is_some());
    fields.sort_by_key(|field| (!field.is_key(), !field.is_time()));
    let suffix =
        if event_type.is_empty() { String::new() } else { format!(" of type {event_type:?}") };
    let mut lines =
        vec![format!("cannot tell which field of an event{suffix} is its id. Candidates:")];
    for field in fields.iter().take(MAX_CANDIDATES) {
        let values: std::collections::HashSet<_> =
            records.iter().map(|record| record.get(&field.pointer).and_then(Field::text)).collect();
        let remark = match records.len() {
            _ if values.contains(&None) => " (empty in a sample)".into(),
            1 => String::new(),
            count => format!(" ({} distinct in {count} samples)", values.len()),
        };
        lines.push(format!("  {}{remark}", printable(&field.pointer)));
    }
    let example = match (fields.iter().find(|f| f.is_key() && f.text().is_some()), time) {
        (Some(key), Some(time)) => printable(&format!("{},{time}", key.pointer)),
        _ => "/FIELD,/FIELD".into(),
    };
    lines.push(format!("Pass --id /FIELD, or several that are unique together: --id {example}"));
    lines.push("If the body has no id, pass --message-id to use the queue's message id.".into());
    lines.join("\n")
}
