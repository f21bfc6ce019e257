use std::borrow::Cow;
use std::io::Write;

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};

use super::pipeline::{Content, Envelope, Part};
use super::split::MAX_ELEMENTS;
use crate::event::decoded::DecodedEvent;
use crate::event::{body, json};

fn envelope(keys: &str) -> Envelope {
    format!("{{ {keys} }}").parse::<toml::Value>().unwrap().try_into().unwrap()
}

fn read(text: &str) -> Result<DecodedEvent, String> {
    Envelope::default().read(text).map_err(|malformed| malformed.to_string())
}

#[test]
fn a_native_body_is_an_event() {
    let event = read(
        r#"{"event_id":"e-1","event_type":"points.awarded","extra":1,
                "occurred_at":"2025-12-01T08:00:00+08:00","payload":{"points": 10}}"#,
    )
    .unwrap();
    assert_eq!((event.id.as_str(), event.event_type.as_str()), ("e-1", "points.awarded"));
    assert_eq!(event.occurred_at.unwrap().to_rfc3339(), "2025-12-01T00:00:00+00:00");
    assert_eq!(event.payload.as_str(), r#"{"points": 10}"#);
    let numbered = read(r#"{"event_id":9007199254740993,"event_type":"t","payload":1}"#).unwrap();
    assert_eq!(numbered.id, "9007199254740993");
}

#[test]
fn malformed_bodies_report_the_reason() {
    let id = "x".repeat(10_000);
    for (body, reason) in [
        ("", "not JSON"),
        ("[]", "/event_type is missing"),
        (r#"{"event_type":"t","event_id":4e1,"payload":{}}"#, "/event_id is a number, not"),
        (r#"{"event_type":"t","event_id":-4,"payload":{}}"#, "/event_id is a number, not"),
        (r#"{"event_type":"t","event_id":"","payload":{}}"#, "the event id is empty"),
        (r#"{"event_type":"t","event_id":"\u0000","payload":{}}"#, "the event id contains NUL"),
        (r#"{"event_type":"t\u0000","event_id":"i","payload":{}}"#, "type contains NUL"),
        (r#"{"event_type":null,"event_id":"i","payload":{}}"#, "/event_type is null, not"),
        (r#"{"event_type":"t","event_id":"i"}"#, "/payload (the payload) is missing"),
        (r#"{"event_type":"t","event_id":"i","payload":1,"payload":1}"#, "duplicate key"),
        (r#"{"event_type":"t","event_id":"i","payload":1,"occurred_at":"now"}"#, "RFC 3339"),
        (r#"{"event_type":"t","event_id":"i","payload":1,"occurred_at":17}"#, "RFC 3339"),
        (
            &format!(r#"{{"event_type":"t","event_id":"{id}","payload":{{}}}}"#),
            "the event id is 10000 bytes long; 512 at most",
        ),
    ] {
        let error = read(body).unwrap_err();
        assert!(error.contains(reason), "{error:?} should contain {reason:?}");
    }
}

#[test]
fn pointers_may_deviate_from_the_preset() {
    let envelope = envelope("event_id = ['/a', '/b'], event_type = '/kind', payload = ''");
    let text = r#"{"a":"x y","b":"z","kind":"k"}"#;
    let event = envelope.read(text).unwrap();
    assert_eq!((event.id.as_str(), event.event_type.as_str()), ("x%20y z", "k"));
    assert_eq!(event.payload.as_str(), text);
}

#[test]
fn a_cloudevent_is_identified_by_source_and_id() {
    let envelope = envelope("preset = 'cloudevents'");
    let read = |source: &str, id: &str, rest: &str| {
        envelope.read(&format!(
            r#"{{"specversion":"1.0","type":"t","source":"{source}","id":"{id}"{rest}}}"#
        ))
    };
    let event = read("/shop", "1", r#","time":"2025-01-01T00:00:00Z","data":{"a":1}"#).unwrap();
    assert_eq!((event.id.as_str(), event.payload.as_str()), ("/shop 1", r#"{"a":1}"#));
    assert!(event.occurred_at.is_some());
    assert_ne!(read("a", "b c", "").unwrap().id, read("a b", "c", "").unwrap().id);
    assert_eq!(read("a", "b", "").unwrap().payload.as_str(), "null");
    let text = read("a", "b", r#","data":"AA==""#).unwrap();
    let binary = read("a", "b", r#","data_base64":"AA==""#).unwrap();
    assert_ne!(text.digest, binary.digest);
    assert!(read("", "b", "").is_err());
    assert!(read("a", "b", r#","data":1,"data_base64":"AA==""#).is_err());
    assert!(envelope.read(r#"{"type":"t","source":"a","id":"b"}"#).is_err());
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn base64(bytes: impl AsRef<[u8]>) -> String {
    BASE64_STANDARD.encode(bytes)
}

fn document(keys: &str, body: impl AsRef<[u8]>) -> String {
    envelope(keys).document(body.as_ref()).map_or_else(|error| error.0, Cow::into_owned)
}

/// Each part as `type id payload`, or its error.
fn parts(keys: &str, body: &str) -> Vec<String> {
    let describe = |part: Part| match part.content.into_event() {
        Ok(event) => format!("{} {} {}", event.event_type, event.id, event.payload.as_str()),
        Err(error) => error.0,
    };
    envelope(keys).decode(body.as_bytes(), "M").unwrap().into_iter().map(describe).collect()
}

#[test]
fn transfer_encodings_need_no_setting_in_any_format() {
    for (format, text) in
        [("json", r#"{"a":"绿茶"}"#), ("xml", "<x><a>绿茶</a></x>"), ("form", "a=%E7%BB%BF茶")]
    {
        let encoded = base64(text);
        for body in [
            text.to_owned(),
            format!("\u{feff}{text}"),
            base64(format!("\u{feff}{text}")),
            format!(" {}\r\n{}\r\n", &encoded[..8], &encoded[8..]),
            BASE64_URL_SAFE_NO_PAD.encode(text),
            base64(gzip(text.as_bytes())),
            base64(base64(gzip(text.as_bytes()))),
        ] {
            assert_eq!(
                document(&format!("format = '{format}'"), &body),
                r#"{"a":"绿茶"}"#,
                "{body}"
            );
        }
    }
}

#[test]
fn charsets_are_decoded_exactly_or_reported() {
    let gbk = |text: &str| encoding_rs::GBK.encode(text).0.into_owned();
    // In GBK, 茅台 is also valid UTF-8, and the second byte of 誠 is a backslash.
    for text in ["绿茶", "茅台", "誠"] {
        let json = format!(r#"{{"a":"{text}"}}"#);
        assert_eq!(document("charset = 'gbk'", gbk(&json)), json);
        assert_eq!(document("charset = 'gbk'", base64(gbk(&json))), json);
        assert_eq!(document("charset = 'gbk'", &json), json);
        let xml = format!("<?xml version='1.0' encoding='GBK'?><x><a>{text}</a></x>");
        assert_eq!(document("format = 'xml'", gbk(&xml)), json);
    }
    assert_eq!(document("format = 'form', charset = 'gbk'", "a=%C2%CC+%2B"), r#"{"a":"绿 +"}"#);
    assert!(document("format = 'form'", "charset=GBK&a=%C3%A9%CC%A8").contains("茅台"));
    assert!(document("charset = 'gbk'", gbk(r#"["璐版本"]"#)).contains("both UTF-8 and GBK"));
    assert!(document("format = 'form'", "a=%C2%CC").contains("envelope.charset"));
    assert!(document("", gbk(r#"{"a":"绿茶"}"#)).contains("not valid UTF-8"));
    assert!(document("charset = 'gbk'", b"{\"a\":\"\xff\"}").contains("not valid GBK"));
}

#[test]
fn xml_maps_to_json() {
    for (xml, expected) in [
        ("<x>\n <a> 007 </a><b/></x>\n", r#"{"a":" 007 ","b":""}"#),
        ("<x><a>\n <![CDATA[ <1>]]>\n</a></x>", r#"{"a":" <1>"}"#),
        ("<x><a>&lt; &#x8336;<!-- c -->!</a></x>", r#"{"a":"< 茶!"}"#),
        ("<x><a>1</a><b/><a>2</a><a>3</a></x>", r#"{"a":["1","2","3"],"b":""}"#),
        ("<x v='&amp;'><n:a u='元'>1</n:a></x>", r##"{"@v":"&","n:a":{"#text":"1","@u":"元"}}"##),
        ("<!DOCTYPE x [<!ENTITY e 'v'>]><x>&e;</x>", "DTDs are not allowed"),
        ("<x>&e;</x>", "entity is not defined"),
        ("<x><a></b></x>", "not well formed"),
        ("<x><a>1</a>", "not closed"),
        ("<x/><x/>", "outside the root"),
        ("<x a='1' a='2'/>", "repeated"),
        (&"<a>".repeat(100_000), "deeper than 64"),
        ("{}", "envelope.format = \"json\""),
    ] {
        let found = document("format = 'xml'", xml);
        assert!(found.contains(expected), "{found}");
    }
}

#[test]
fn embedded_json_is_decoded_in_order_and_cannot_escape_its_field() {
    let inner = json::quote(&format!(r#"{{"b":"{}"}}"#, base64(gzip(b"[1.50]"))));
    let keys = "decode = ['/a', '/a/b', '/absent']";
    assert_eq!(document(keys, format!(r#"{{"a":{inner}}}"#)), r#"{"a":{"b":[1.50]}}"#);
    assert!(document(keys, r#"{"a":"{},\"event_id\":1"}"#).contains("cannot decode /a"));
}

#[test]
fn elements_see_the_enclosing_message_and_fail_alone() {
    let keys = "split = '/r', decode = ['/r/*/p'], event_type = ['../t', '/op'], payload = '/p', \
                event_id = [{ message_id = true }, '#'], include = { shop = '../s' }";
    let body = r#"{"t":"pay","r":[{"op":"a","p":"{\"n\":1}"},{"op":"b","p":"{"},
                   {"op":"c","p":{}},{"op":"d","p":{"shop":1}}],"s":7}"#;
    let found = parts(keys, body);
    assert_eq!(found[0], r#"pay.a M 0 {"n":1,"shop":7}"#);
    assert!(found[1].contains("cannot decode /p"), "{found:?}");
    assert_eq!(found[2], r#"pay.c M 2 {"shop":7}"#);
    assert!(found[3].contains("already has a field"), "{found:?}");
    let xml = "format = 'xml', split = '/r', event_type = { value = 't' }, event_id = '/i'";
    assert_eq!(parts(xml, "<x><r><i>1</i></r></x>"), [r#"t 1 {"i":"1"}"#]);
}

#[test]
fn excerpts_of_a_large_message_keep_only_the_enclosing_fields_in_use() {
    let envelope = envelope("split = '/r', event_type = '../h/t', event_id = '', payload = ''");
    let (old, rows) = ("x".repeat(100_000), vec!["7"; 1_000].join(","));
    let body = format!(r#"{{"h":{{"old":"{old}","t":"t"}},"r":[{rows}]}}"#);
    let last = envelope.decode(body.as_bytes(), "M").unwrap().pop().unwrap();
    let excerpt = last.element.unwrap().excerpt();
    assert_eq!(excerpt, r#"{"h":{"t":"t"},"r":[7]}"#);
    let retried = envelope.read_held(excerpt.as_bytes(), "M", Some(999)).unwrap();
    assert_eq!(Content::Event(retried), last.content);
}

#[test]
fn limits_reject_the_whole_message() {
    let array = |element: &str, count| format!("[{}]", vec![element; count].join(","));
    let bomb = base64(gzip(&vec![b' '; body::MAX_DECODED_BYTES + 1]));
    let junk = json::quote(&base64(gzip(&vec![b'x'; 1 << 20])));
    let repeated = format!(r#"{{"p":"{}","r":{}}}"#, "x".repeat(100_000), array("1", 100));
    for (keys, body, expected) in [
        ("", bomb, "limit of 4 MiB"),
        ("split = '', decode = ['/*']", array(&junk, 5), "limit of 4 MiB"),
        ("split = ''", array("1", MAX_ELEMENTS + 1), "more than 10000 elements"),
        ("split = '/r', payload = '../p'", repeated, "limit of 8 MiB"),
        ("split = '/r'", "{}".into(), "is missing"),
        ("split = '/r'", r#"{"r":{}}"#.into(), "is an object, not an array"),
    ] {
        let error = envelope(keys).decode(body.as_bytes(), "M").unwrap_err();
        assert!(error.0.contains(expected), "{error}");
    }
}

#[test]
fn ignored_fields_leave_the_digest_but_earlier_claims_still_match() {
    let read = |ignore: &str, payload: &str| {
        let body = format!(r#"{{"event_id":"e","event_type":"t","payload":{payload}}}"#);
        envelope(&format!("ignore = [{ignore}]")).read(&body).unwrap()
    };
    let (payload, both) = (r#"{"n":1,"sign":"a","l":[{"ts":1}]}"#, "'/sign', '/l/*/ts'");
    let event = read(both, payload);
    assert_eq!(event.payload.as_str(), payload);
    assert_eq!(event.digest, read("", r#"{"n":1,"l":[{}]}"#).digest);
    let expected = [both, "", "'/sign'"].map(|ignore| read(ignore, payload).digest);
    assert_eq!(event.digests().collect::<Vec<_>>(), expected);
}

#[test]
fn settings_that_would_merge_events_are_errors() {
    for (keys, key) in [
        ("event_id = []", "event_id"),
        ("event_id = { value = 'x' }", "event_id"),
        ("event_id = ['/a', '#']", "event_id"),
        ("event_id = '../a'", "split"),
        ("split = '', event_id = '#'", "event_id"),
        ("split = '', event_id = { message_id = true }", "event_id"),
        ("split = '/r', by_type.t.event_id = '../id'", "by_type.t.event_id"),
        ("event_type = { message_id = true }", "event_type"),
        ("ignore = ['']", "ignore"),
    ] {
        let errors = envelope(keys).errors();
        assert_eq!(errors.iter().map(|error| &error.0).collect::<Vec<_>>(), [key], "{keys}");
    }
}

#[test]
fn an_envelope_reads_its_own_example() {
    for keys in [
        "preset = 'cloudevents'",
        "format = 'xml', event_id = '/@id'",
        "format = 'form', event_type = { value = 'a.b' }",
        "split = '/r', event_type = ['../t', '/op'], include = { n = '../n' }",
    ] {
        let envelope = envelope(keys);
        let event =
            envelope.read(&envelope.example("a.b", serde_json::json!({"n": "<&"}))).unwrap();
        assert_eq!(event.event_type, "a.b");
        assert_eq!(event.payload.json().field("n").unwrap().as_str(), Some("<&"));
    }
}
