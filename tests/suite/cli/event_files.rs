//! Event files and size limits, through the commands that read them.

use std::process::Command;

use base64::prelude::{BASE64_STANDARD, Engine};

use crate::common::{
    Database, Kind, POINTS_APPLIER, block_on, config_text, emulator, hapax, points, run,
};

fn sample(name: &str) -> Vec<u8> {
    std::fs::read(format!("{}/tests/data/messages/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(order).collect()
}

fn indented(json: &str) -> String {
    format!("{:#}", serde_json::from_str::<serde_json::Value>(json).unwrap())
}

struct Project(Database);

impl Project {
    fn new(endpoint: &str) -> Self {
        let project = Self(Database::new(Kind::Sqlite).with_accounts(1));
        project.write("hapax.toml", config_text(&project.0, endpoint, POINTS_APPLIER));
        project
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        std::fs::write(self.0.folder.path().join(name), content).unwrap();
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = hapax();
        command.current_dir(self.0.folder.path()).args(arguments.split(' '));
        command
    }

    fn run(&self, arguments: &str) -> (i32, String, String) {
        run(&mut self.command(arguments))
    }
}

/// Sends a file. Returns the exit code, standard error and the bodies that reached the queue.
fn send(content: impl AsRef<[u8]>) -> (i32, String, Vec<Vec<u8>>) {
    block_on(async {
        let emulator = emulator(&["orders"]);
        let project = Project::new(&emulator.endpoint());
        project.write("events", content);
        let mut command = project.command("send --file events");
        let (code, _, errors) =
            tokio::task::spawn_blocking(move || run(&mut command)).await.unwrap();
        let received = emulator
            .with_broker(|broker, now| broker.queue("orders").unwrap().queue.receive(now, 16));
        emulator.stop().await;
        (code, errors, received.iter().map(|message| message.body.to_vec()).collect())
    })
}

#[test]
fn encodings_and_line_endings_give_the_same_messages() {
    let bodies = [
        "{\n  \"note\": \"绿茶 }\",\n\n  \"items\": [\n{\"a\":1}\n]\n}",
        r#"{"n":2}"#,
        "<?xml version=\"1.0\"?>\n<xml>\n<a><![CDATA[</xml>\n\n茶]]></a>\n<b/>\n</xml>",
        "<xml><a>1</a></xml>",
        "a=1+2&b=%C2%CC",
    ];
    let text = bodies.join("\n");
    let windows = format!("\u{feff}{}\r\n", text.replace('\n', "\r\n"));
    for content in [
        text.clone().into_bytes(),
        text.replace('\n', "\r").into_bytes(),
        bodies.join("\n \n\n\u{feff}").into_bytes(),
        utf16(&windows, u16::to_le_bytes),
        utf16(&windows, u16::to_be_bytes),
        utf16(&text, u16::to_le_bytes),
        windows.into_bytes(),
    ] {
        let (code, errors, sent) = send(content);
        assert_eq!((code, errors.as_str()), (0, "sent 5 messages to orders\n"));
        assert_eq!(sent, bodies.map(str::as_bytes));
    }
}

#[test]
fn samples_are_sent_byte_for_byte() {
    let names = ["bom-pretty.json", "gbk.txt", "base64-wrapped.txt", "gzip-base64.txt"];
    let mut files = names.map(sample).to_vec();
    // The second byte of this GBK character is a backslash.
    files.push(b"{\n\"name\": \"\xd5\x5c\"\n}\n".to_vec());
    let bodies = files.iter().map(|file| file.strip_prefix(b"\xef\xbb\xbf").unwrap_or(file));
    let bodies: Vec<_> = bodies.map(<[u8]>::trim_ascii).collect();
    assert_eq!(send(files.concat()).2, bodies);
}

#[test]
fn base64_messages_that_fill_their_last_line_stay_separate() {
    // 57 bytes are one full line without padding.
    let encode = |length: usize| {
        let text = BASE64_STANDARD.encode(format!(r#"{{"a":"{}"}}"#, "{".repeat(length - 8)));
        text.as_bytes().chunks(76).collect::<Vec<_>>().join(&b'\n')
    };
    let bodies = [57, 57, 114, 171, 30, 60, 58, 57].map(encode);
    assert_eq!(send(bodies.join(&b'\n')).2, bodies);
}

#[test]
fn a_broken_document_is_reported_with_its_line_and_nothing_is_sent() {
    let long = format!("[\n{}1]", format!("\"{}\",\n", "x".repeat(1000)).repeat(1100));
    for (broken, expected) in [
        ("{\n \"a\": 1\n \"b\": 2\n}", "line 5: invalid JSON"),
        ("{ \"a\": 1,\n \"b\": 2", "line 4: invalid JSON"),
        ("{ a: 1,\n b: 2\n}", "line 3: invalid JSON"),
        ("{\n \"a\": 1}\n \"b\": 2\n}", "line 5: JSON outside a document"),
        (" \"a\": 1,\n \"b\": 2\n}", "line 3: JSON outside a document"),
        ("<xml>\n<a>1</b>\n</xml>", "line 4: invalid XML"),
        ("PK\0\0", "line 3: found a NUL byte"),
        (&long, "line 3: the message is larger than the limit of 1 MiB"),
    ] {
        let (code, errors, sent) = send(format!("{{}}\r\n\r\n{broken}\n"));
        assert_eq!((code, sent.len()), (1, 0), "{errors}");
        assert!(errors.contains(&format!("events: {expected}")), "{errors}");
    }
    let (code, errors, _) = send(b"\xff\xfe{\0\"\0\x00\xd8\"\0:\x001\0}\0");
    assert!(code == 1 && errors.contains("line 1: invalid UTF-16"), "{errors}");
}

#[test]
fn an_invalid_single_line_is_sent_with_a_warning() {
    let (code, errors, sent) = send("# comment\n{101:2}\n{}");
    assert_eq!((code, sent.len()), (0, 3));
    assert!(errors.contains("warning: events: line 1: not JSON"), "{errors}");
    assert!(errors.contains("warning: events: line 2: invalid JSON"), "{errors}");
}

#[test]
fn try_and_drill_read_a_file_of_several_messages() {
    let project = Project::new("http://127.0.0.1:1");
    let events = [indented(&points("a", 1, 5)), points("b", 1, 3), points("a", 1, 5)];
    project.write("events", utf16(&format!("\u{feff}{}", events.join("\r\n")), u16::to_le_bytes));
    let (code, output, errors) = project.run("try events");
    assert_eq!((code, output.matches("the event would be applied").count()), (0, 2), "{errors}");
    assert_eq!(output.matches("a duplicate of events: line 1").count(), 1, "{output}");
    assert_eq!(project.0.balance(1), 0);

    let schema = "\u{feff}CREATE TABLE account (id BIGINT, balance BIGINT);
                  INSERT INTO account VALUES (1, 0)";
    project.write("schema", utf16(schema, u16::to_be_bytes));
    let (code, output, errors) = project.run("drill --events events --schema schema");
    assert!(code == 0 && output.contains("2 events applied exactly once"), "{output}{errors}");

    let incomplete = points("b", 1, 5).replace("account_id", "other");
    project.write("events", format!("{}\n{incomplete}", points("a", 1, 5)));
    let (code, _, errors) = project.run("try events");
    assert!(code == 1 && errors.contains("events: line 2: "), "{errors}");

    for (second, expected) in [
        ("{}".into(), "is missing"),
        ("// note".into(), "remove the comment"),
        (points("a", 1, 6), "conflict"),
    ] {
        project.write("events", format!("{}\n\n{second}", points("a", 1, 5)));
        for command in ["try events", "drill --events events --schema schema"] {
            let (code, _, errors) = project.run(command);
            assert_ne!(code, 0);
            assert!(errors.contains("events: line 3") && errors.contains(expected), "{errors}");
        }
    }
}

#[test]
fn a_payload_file_holds_one_document() {
    let project = Project::new("http://127.0.0.1:1");
    assert_eq!(project.run("migrate").0, 0);
    project.write("payload", utf16("\u{feff}{\r\n}\r\n{}", u16::to_le_bytes));
    let (code, _, errors) = project.run("apply-again a --note n --yes --payload payload");
    assert!(code == 2 && errors.contains("line 3: expected one document"), "{errors}");
}

#[test]
fn endless_input_hits_a_stated_limit() {
    let project = Project::new("http://127.0.0.1:1");
    assert_eq!(project.run("migrate").0, 0);
    project.write("events", points("a", 1, 5));
    let config = config_text(&project.0, "http://127.0.0.1:1", POINTS_APPLIER);
    let target = "[[target]]\nname = 't'\nurl = 'https://127.0.0.1:1'\nca = '/dev/zero'";
    project.write("ca.toml", format!("{config}\n{target}"));
    let lines: Vec<_> = config.lines().filter(|line| !line.contains("secret_")).collect();
    let from_file = lines.join("\n").replace("[credentials]", "[credentials]\nfile = '/dev/zero'");
    project.write("credentials.toml", from_file);
    for arguments in [
        "send",
        "send --file /dev/zero",
        "check --config /dev/zero",
        "try",
        "try /dev/zero",
        "init --config new.toml --event /dev/zero",
        "drill --events /dev/zero",
        "drill --events events --schema /dev/zero",
        "held retry 1 --note n --payload /dev/zero",
        "apply-again a --note n --payload /dev/zero",
        "apply-again a --note n",
        "try events --config ca.toml",
        "send x --config credentials.toml",
    ] {
        let zero = std::fs::File::open("/dev/zero").unwrap();
        let output = project.command(arguments).stdin(zero).output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(matches!(output.status.code(), Some(1 | 2)), "{arguments}: {errors}");
        assert!(errors.contains("than the limit of"), "{arguments}: {errors}");
    }
}
