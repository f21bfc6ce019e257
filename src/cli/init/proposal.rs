use std::collections::BTreeSet;

use toml::Value;

use super::fields::{Field, Record, common, is_in, named};
use super::identity::{self, Id};
use super::layout;
use super::settings::{Choices, Settings, is_pointer, key, pointer};
use crate::cli::event_file::Sample;
use crate::event::Pointer;
use crate::event::json::{self, Json, Node};

const PAYLOADS: &str = "payload data body detail after before eventdata bizcontent content message";
const TIMES: &str = "occurredat eventtime time es timestamp createdat created createtime";
/// Limits that keep the comparison of samples quick.
const MAX_EVENTS: usize = 10_000;
const MAX_FIELDS: usize = 1_000;

struct Group<'a> {
    event_type: String,
    records: Vec<&'a Record<'a>>,
    id: Id,
    time: Option<String>,
    payload: String,
}

/// `queue` names the event type if the samples have none.
pub fn propose(samples: &[Sample], choices: &Choices, queue: &str) -> Result<Settings, String> {
    let mut settings = Settings::default();
    let texts = layout::decode(samples, choices, &mut settings)?;
    let messages: Result<Vec<_>, _> = texts.iter().map(|text| json::parse(text)).collect();
    let messages = messages.map_err(|error| error.to_string())?;
    let split = layout::choose_split(&messages, choices);
    if let Some(split) = &split {
        settings.set("split", split.as_str());
    }
    let records = records(samples, &messages, split.as_deref())?;
    let records: Vec<_> = records.iter().collect();
    settings.has_local_times =
        records.iter().flat_map(|record| &record.fields).any(Field::is_local_time);
    let is_cloudevents = records
        .iter()
        .all(|record| record.get("/specversion").and_then(Field::text) == Some("1.0"));
    if is_cloudevents {
        settings.set("preset", "cloudevents");
    }
    let type_pointers = identity::choose_type(&records, choices, queue, &mut settings);
    let mut groups = Vec::new();
    for (event_type, records) in by_type(&records, &type_pointers, choices)? {
        let given_time = choices.time.as_deref().map(pointer);
        let time = given_time.clone().or_else(|| guess_time(&records, &[]));
        let id = identity::given_id(choices, &event_type, split.is_some())
            .or_else(|| is_cloudevents.then(|| Id::of(vec!["/source".into(), "/id".into()])))
            .or_else(|| identity::guess_id(&records, &type_pointers, time.as_deref()))
            .ok_or_else(|| identity::no_id_error(&records, &event_type, time.as_deref()))?;
        let time = given_time.or_else(|| guess_time(&records, &id.varying(&records)));
        let payload = match &choices.payload {
            Some(given) => pointer(given),
            None if is_cloudevents => "/data".into(),
            None => guess_payload(&records, &id),
        };
        groups.push(Group { event_type, records, id, time, payload });
    }
    set_ids(&mut groups, &records, &type_pointers, &mut settings);
    set_per_type(
        &groups,
        "occurred_at",
        |group| group.time.clone().map(Value::from),
        &mut settings,
    );
    set_per_type(&groups, "payload", |group| Some(group.payload.as_str().into()), &mut settings);
    if !is_cloudevents {
        set_include(&groups, &records, &mut settings);
    }
    set_ignore(&groups, choices, &mut settings);
    Ok(settings)
}

fn records<'a>(
    samples: &[Sample],
    messages: &'a [Json<'a>],
    split: Option<&str>,
) -> Result<Vec<Record<'a>>, String> {
    let split = split.map(str::parse::<Pointer>).transpose();
    let split = split.map_err(|error| format!("--split: {error}"))?;
    let mut records = Vec::new();
    for (Sample { origin, .. }, message) in samples.iter().zip(messages) {
        let (events, outer) = match split.as_ref().map(|split| (split, split.find(message))) {
            None => (std::slice::from_ref(message), None),
            Some((_, Some(Json { node: Node::Array(all), .. }))) => (&all[..], Some(message)),
            Some((split, _)) => {
                return Err(format!("{origin}: no array at \"{split}\"; choose one with --split"));
            }
        };
        for event in events {
            let record = Record::new(event, outer);
            if records.len() == MAX_EVENTS || record.fields.len() > MAX_FIELDS {
                return Err(format!(
                    "{origin}: over the limit of {MAX_EVENTS} events or {MAX_FIELDS} fields per \
                     event; use a smaller sample"
                ));
            }
            records.push(record);
        }
    }
    if records.is_empty() {
        return Err("the samples contain only empty arrays; add one with an event".into());
    }
    Ok(records)
}

/// Groups the records, and checks that the flags refer to fields and types that exist.
fn by_type<'a>(
    records: &[&'a Record<'a>],
    type_pointers: &[String],
    choices: &Choices,
) -> Result<Vec<(String, Vec<&'a Record<'a>>)>, String> {
    let mut groups: Vec<(String, Vec<_>)> = Vec::new();
    for record in records {
        let event_type = record.texts(type_pointers).unwrap_or_default().join(".");
        match groups.iter_mut().find(|(name, _)| *name == event_type) {
            Some((_, group)) => group.push(*record),
            None => groups.push((event_type, vec![*record])),
        }
    }
    let typed_ids = choices.id.iter().filter(|id| !is_pointer(id));
    for (event_type, _) in typed_ids.filter_map(|id| id.split_once('=')) {
        if !groups.iter().any(|(name, _)| name == event_type) {
            return Err(format!("--id: no sample has the type {event_type:?}"));
        }
    }
    // Check --time here. Decoding accepts a missing time, so it would not reveal a typo.
    match choices.time.as_deref().map(pointer) {
        Some(time) if records.iter().all(|record| record.get(&time).is_none()) => {
            Err(format!("--time: no sample has the field {time}"))
        }
        _ => Ok(groups),
    }
}

/// `varying` are the fields that differ between copies of an event.
fn guess_time(records: &[&Record<'_>], varying: &[&Field<'_>]) -> Option<String> {
    let table = identity::changed_table(records);
    let mut times = common(records, |field| {
        let describes_event = table.map_or(field.is_header(), |t| t.parent() == field.parent());
        describes_event && !field.is_per_delivery() && field.is_time()
    });
    let is_other = |name: &str| ["expir", "birth", "due", "valid"].iter().any(|s| name.contains(s));
    times.retain(|time| !is_other(&time.name) && varying.iter().all(|f| f.pointer != time.pointer));
    // Prefer the element's own time, because a resent element may get a new batch time.
    if times.iter().any(|time| !time.is_outer()) {
        times.retain(|time| !time.is_outer());
    }
    named(&times, TIMES).or(times.first().copied()).map(|field| field.pointer.clone())
}

fn guess_payload(records: &[&Record<'_>], id: &Id) -> String {
    let objects = common(records, |field| !field.is_outer() && field.is_object());
    if identity::changed_table(records).is_some()
        && let Some(row) = named(&objects, "after before")
    {
        return row.pointer.clone();
    }
    if !common(records, |field| field.pointer == "/payload").is_empty() {
        return "/payload".into();
    }
    let objects: Vec<_> = objects.into_iter().filter(|field| field.depth == 1).collect();
    // The payload may be a per-type object that also contains the id.
    let around_id = || {
        let id = records[0].get(id.pointers.first()?).filter(|field| !field.is_header())?;
        objects.iter().copied().find(|object| object.pointer == id.parent() && objects.len() == 1)
    };
    named(&objects, PAYLOADS).or_else(around_id).map_or(String::new(), |f| f.pointer.clone())
}

/// Writes the first type's value as the default, and a `by_type` key for each type that differs.
fn set_per_type(
    groups: &[Group<'_>],
    name: &str,
    value: impl Fn(&Group<'_>) -> Option<Value>,
    settings: &mut Settings,
) {
    let default = value(&groups[0]).filter(|_| groups.iter().all(|group| value(group).is_some()));
    if let Some(default) = &default {
        settings.set(name, default.clone());
    }
    for group in groups {
        if let Some(own) = value(group).filter(|own| Some(own) != default.as_ref()) {
            settings.set(&format!("by_type.{}.{name}", key(&group.event_type)), own);
        }
    }
}

fn set_ids(
    groups: &mut [Group<'_>],
    records: &[&Record<'_>],
    type_pointers: &[String],
    settings: &mut Settings,
) {
    for Group { id, .. } in groups.iter_mut() {
        let Some(risk) = id.risk else { continue };
        // The payment and the shipment of one order are different events.
        if !id.pointers.starts_with(type_pointers) && id.merges(records) {
            id.pointers = [type_pointers, &id.pointers].concat();
        }
        settings.warn(format!(
            "the event id {} is a guess: {risk}. Only the first event with a given id is applied. \
             Confirm it with the producer, or choose another with --id or --message-id.",
            id.pointers.join(" + ")
        ));
    }
    set_per_type(groups, "event_id", |group| Some(group.id.to_value()), settings);
    if groups.iter().any(|group| group.id.to_value().is_array()) {
        settings.set("empty_id_parts", "hold");
    }
    if groups.iter().any(|group| group.id.has_message_id) {
        settings.warn(
            "the message id detects only queue redeliveries. An event that the producer sends \
             twice is applied twice.",
        );
    }
}

/// Copies business keys from the id into the payload, because statements usually need them.
fn set_include(groups: &[Group<'_>], records: &[&Record<'_>], settings: &mut Settings) {
    let mut include = toml::Table::new();
    for field in common(records, |field| field.is_key() && field.text().is_some()) {
        let name = field.pointer.rsplit('/').next().unwrap_or_default();
        let is_needed = |Group { id, payload, records, .. }: &Group<'_>| {
            let is_free = |record: &&Record<'_>| {
                record.get(payload).is_none_or(Field::is_object)
                    && record.get(&format!("{payload}/{name}")).is_none()
            };
            let is_entity = id.pointers.len() > 1 || is_in(identity::OPERATION_IDS, &field.name);
            let is_part = is_entity && id.pointers.contains(&field.pointer);
            is_part && field.below(payload).is_none() && records.iter().all(is_free)
        };
        if groups.iter().all(is_needed) {
            include.insert(name.to_owned(), field.pointer.as_str().into());
        }
    }
    if !include.is_empty() {
        settings.set("include", include);
    }
}

fn set_ignore(groups: &[Group<'_>], choices: &Choices, settings: &mut Settings) {
    let mut ignored: BTreeSet<String> = choices.ignore.iter().map(|text| pointer(text)).collect();
    let (mut conflicting, mut merged) = (BTreeSet::new(), BTreeSet::new());
    let mut likely = BTreeSet::new();
    for Group { records, id, payload, .. } in groups {
        for field in id.varying(records) {
            match (field.below(payload), id.is_retry_field(field)) {
                (Some(pointer), true) => ignored.insert(pointer.to_owned()),
                (Some(pointer), false) => conflicting.insert(pointer),
                (None, false) if !field.is_outer() => merged.insert(field.pointer.as_str()),
                (None, _) => false,
            };
        }
        let per_delivery = common(records, |field| field.is_per_delivery() && !id.has_message_id);
        likely.extend(per_delivery.into_iter().filter_map(|field| field.below(payload)));
    }
    let list = |pointers: BTreeSet<&str>| {
        let left: Vec<_> =
            pointers.into_iter().filter(|pointer| !ignored.contains(*pointer)).collect();
        (!left.is_empty()).then(|| left.join(","))
    };
    if let Some(fields) = list(conflicting) {
        settings.warn(format!(
            "samples with the same id differ in {fields} and would be held as conflicts. If they \
             are different events, change --id. If they are retries, pass --ignore {fields}"
        ));
    }
    if let Some(fields) = list(merged) {
        settings.warn(format!(
            "samples with the same id differ in {fields}, outside the payload, and would be \
             applied only once. If they are different events, change --id."
        ));
    }
    if let Some(fields) = list(likely) {
        settings.warn(format!(
            "a retry that changes the payload is held as a conflict. If these fields change with \
             each attempt, pass --ignore {fields}"
        ));
    }
    if !ignored.is_empty() {
        settings.ignored = ignored.into_iter().collect();
        settings.set("ignore", settings.ignored.clone());
    }
}
