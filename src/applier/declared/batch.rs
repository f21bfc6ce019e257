use crate::applier::event::RawEvent;
use crate::applier::parameter::METADATA_PARAMETERS;
use crate::applier::time::Storage;
use crate::event::json::{Json, Node, quote};
use crate::sql::BATCH;
use crate::store::{ErrorClass, Failure};

/// Builds a JSON array of the payloads. Each gets the event's `event_id`, `event_type`,
/// `occurred_at` and `message_id`, which replace payload fields with those names.
pub fn batch(
    events: &[RawEvent<'_>],
    payloads: &[Json<'_>],
    order: &[usize],
    storage: Storage,
) -> Result<String, Failure> {
    let mut text = String::from("[");
    for event in order {
        let (context, payload) = (&events[*event], &payloads[*event]);
        let Node::Object(members) = &payload.node else {
            let reason = format!("the payload is {}; :{BATCH} takes objects", payload.kind());
            return Err(Failure { event: *event, class: ErrorClass::Permanent, reason });
        };
        let time = context.occurred_at.map(|time| storage.batch_text(time));
        let metadata = [
            ("event_id", Some(context.event_id)),
            ("event_type", Some(context.event_type)),
            ("occurred_at", time.as_deref()),
            ("message_id", Some(context.message_id)),
        ];
        let metadata = metadata
            .into_iter()
            .map(|(name, value)| format!("\"{name}\":{}", value.map_or("null".to_owned(), quote)));
        let fields =
            members.iter().filter(|(name, _)| !METADATA_PARAMETERS.contains(&name.as_ref()));
        let fields = fields.map(|(name, value)| format!("{}:{}", quote(name), value.text));
        text.push_str(if text.len() == 1 { "{" } else { ",{" });
        text.push_str(&metadata.chain(fields).collect::<Vec<_>>().join(","));
        text.push('}');
    }
    text.push(']');
    Ok(text)
}
