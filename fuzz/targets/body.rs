//! Any body, under any envelope, yields valid events or an error, and always the same result.

use std::sync::LazyLock;

use hapax::event::{Envelope, EventTimeSource};
use hapax::internals::event::{
    Content, MAX_ELEMENTS, MAX_EVENT_ID_BYTES, MAX_EVENT_TYPE_BYTES, Part,
};

const TIME_SOURCES: [EventTimeSource; 4] = [
    EventTimeSource::OccurredAt,
    EventTimeSource::UuidV7,
    EventTimeSource::Ulid,
    EventTimeSource::Snowflake { epoch_millis: 1_288_834_974_657, shift_bits: 22 },
];

static ENVELOPES: LazyLock<[Envelope; 8]> = LazyLock::new(|| {
    [
        "{}",
        r#"{"preset": "cloudevents"}"#,
        r#"{"format": "xml", "time_zone": "Europe/Berlin"}"#,
        r#"{"format": "form", "charset": "gbk", "ignore": ["/sign"]}"#,
        r#"{"decode": ["/payload"], "charset": "gbk", "ignore": ["/a/*/b"]}"#,
        r#"{"split": "", "decode": ["/*/payload"]}"#,
        r##"{"split": "/a", "decode": ["/a"], "event_id": [{"message_id": true}, "#"],
             "event_type": "../t", "payload": "", "include": {"t": "../t"}}"##,
        r#"{"format": "xml", "split": "/a", "event_id": "/@id", "event_type": "../t"}"#,
    ]
    .map(|settings| serde_json::from_str(settings).unwrap())
});

/// The first byte chooses the envelope, and the rest is the body.
pub fn body(input: &[u8]) {
    let Some((choice, body)) = input.split_first() else { return };
    let envelope = &ENVELOPES[usize::from(*choice) % ENVELOPES.len()];
    let Ok(parts) = envelope.decode(body, "m") else { return };
    assert!(parts.len() <= MAX_ELEMENTS);
    for Part { element, content } in parts {
        let Content::Event(event) = content else { continue };
        assert!((1..=MAX_EVENT_ID_BYTES).contains(&event.id.len()));
        assert!((1..=MAX_EVENT_TYPE_BYTES).contains(&event.event_type.len()));
        assert_eq!(event.payload.fields().text, event.payload.as_str());
        TIME_SOURCES.iter().for_each(|source| drop(source.time_of(&event)));
        // A held event must be the same event when it is retried.
        let retried = match element {
            Some(held) => envelope.read_held(held.excerpt().as_bytes(), "m", Some(held.index)),
            None => envelope.read_held(body, "m", None),
        };
        assert_eq!(retried, Ok(event));
    }
}
