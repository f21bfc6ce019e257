//! `hapax init`: a configuration for one's own database, queue and event.

mod statement;

use std::io::{IsTerminal, Write};
use std::path::Path;

use clap::Args;
use serde::de::IgnoredAny;

use self::statement::{Draft, Table};
use super::Failure;
use super::try_event::read_event;
use crate::cmq::Endpoint;
use crate::config::Config;
use crate::event::json::{self, Json};
use crate::store::{Column, DatabaseUrl, DbConnection};

/// A text as TOML has it.
fn quoted(text: &str) -> String {
    toml::Value::from(text).to_string()
}

/// An emulator needs some.
const CREDENTIALS: &str = "
[credentials]
secret_id = \"emulator\"
secret_key = \"emulator\"
";
/// Holds the URL where it has a password.
const URL_VARIABLE: &str = "DATABASE_URL";

#[derive(Args)]
pub struct InitArguments {
    /// The database, such as postgres://USER@HOST/DATABASE
    #[arg(long, value_name = "URL")]
    database: Option<String>,
    /// The queue's name
    #[arg(long, value_name = "NAME")]
    queue: Option<String>,
    /// The queue's endpoint, as the console shows it; without one the queue is emulated by `hapax dev`
    #[arg(long, value_name = "URL")]
    endpoint: Option<String>,
    /// An event as a message's body has it, or a file with it; `-` for standard input
    #[arg(long, value_name = "EVENT")]
    event: Option<String>,
}

/// Where events come from and where they go.
pub struct Places {
    database: String,
    queue: String,
    endpoint: String,
}

impl Default for Places {
    /// A file, and a queue that `hapax dev` serves.
    fn default() -> Self {
        Self {
            database: "sqlite://app.db".into(),
            queue: "orders".into(),
            endpoint: "http://127.0.0.1:19324".into(),
        }
    }
}

impl Places {
    fn is_emulated(&self) -> bool {
        Endpoint::parse(&self.endpoint).is_ok_and(|endpoint| endpoint.loopback().is_some())
    }

    /// A password does not belong in the file.
    fn has_password(&self) -> bool {
        self.database.parse().is_ok_and(|url: DatabaseUrl| !url.passwords().is_empty())
    }

    /// A configuration, up to its appliers. `envelope` says how the queue's bodies differ from hapax's own.
    pub fn configuration(&self, envelope: Option<&str>) -> String {
        let database = match self.has_password() {
            true => format!("\"${{{URL_VARIABLE}}}\""),
            false => quoted(&self.database),
        };
        let (credentials, served) = match self.is_emulated() {
            true => (CREDENTIALS, "     # `hapax dev` serves it"),
            false => ("", ""),
        };
        let envelope = envelope.map(|envelope| format!("envelope = {envelope}\n"));
        format!(
            "# It is yours to change; docs/configuration.md has all keys.

consumer = {consumer}             # this service: what it has applied is remembered under this name

[database]
url = {database}
{credentials}
[[queue]]
name = {queue}
endpoint = {endpoint}{served}
{envelope}
",
            consumer = quoted(&self.queue),
            queue = quoted(&self.queue),
            endpoint = quoted(&self.endpoint),
            envelope = envelope.unwrap_or_default(),
        )
    }
}

pub fn init(file: &Path, arguments: InitArguments) -> Result<(), Failure> {
    if file.exists() {
        let text = "exists already; name another file with --config, or remove it";
        return Err(Failure::usage(format!("{} {text}", file.display())));
    }
    let Answers { places, event: given, body } = ask(arguments)?;
    let envelope = envelope(&body)?;
    let text = places.configuration(envelope.as_deref());
    let variable = |name: &str| match name {
        URL_VARIABLE if places.has_password() => Some(places.database.clone()),
        _ => std::env::var(name).ok(),
    };
    // Its mistakes are the answers', not a file's.
    let config = Config::parse(Path::new(""), &text, variable).map_err(Failure::usage)?;
    let event = config.queues[0].envelope.read(&body).map_err(|malformed| {
        Failure::usage(format!("this is no event as hapax knows them: {malformed}"))
    })?;
    let columns = columns(&config);
    let known = columns.as_deref().unwrap_or_default();
    let draft = Draft::new(&event, config.database.url.kind(), known);
    std::fs::write(file, format!("{text}{}", draft.applier())).map_err(|error| {
        Failure::usage(format!("{} cannot be written: {error}", file.display()))
    })?;
    println!("wrote {}", file.display());
    if places.has_password() {
        println!(
            "\nThe database's URL has a password, so it is read from the environment: export {URL_VARIABLE}=…"
        );
    }
    tell_table(&draft, columns.err());
    tell_next(file, &places, &given);
    Ok(())
}

fn tell_table(draft: &Draft<'_>, unknown: Option<String>) {
    if !draft.left_out.is_empty() {
        println!("\nThe statement leaves out: {}", draft.left_out.join(", "));
    }
    match (&draft.table, unknown) {
        (Table::Known(name), _) => println!("\nEvents go into your table {name}."),
        (Table::New(sql), None) => println!(
            "\nNo table fits the event. This one would; make it, or write the statement for one of yours:\n\n  {sql}"
        ),
        (Table::New(sql), Some(reason)) => println!(
            "\nThe database cannot be asked for a table that fits: {}\n\nThis one would:\n\n  {sql}",
            reason.lines().next().unwrap_or_default()
        ),
    }
}

/// What a command needs to find this configuration, as a shell reads it.
pub fn option(file: &Path) -> String {
    match file.to_str() {
        Some("hapax.toml") => String::new(),
        _ => format!(" --config {}", in_shell(&file.display().to_string())),
    }
}

/// A word as a shell reads it.
pub fn in_shell(word: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_./:@+,".contains(letter);
    match !word.is_empty() && word.chars().all(is_plain) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}

fn tell_next(file: &Path, places: &Places, event: &str) {
    let option = option(file);
    println!("\nThen:\n");
    let shown = in_shell(event.trim());
    if places.is_emulated() {
        let sent = if event.trim_start().starts_with('{') {
            shown.clone()
        } else {
            format!("--file {shown}")
        };
        println!("  hapax try{option} {shown}");
        println!(
            "  hapax dev{option}     # runs it with an emulated queue; then, from another terminal:"
        );
        println!("  hapax send{option} {sent}");
    } else {
        println!("  hapax check{option}   # lists what is wrong");
        println!("  hapax try{option} {shown}");
        println!("  hapax run{option}     # consumes the queue until SIGTERM");
    }
}

struct Answers {
    places: Places,
    /// As it was given, or its text if it came from standard input.
    event: String,
    body: String,
}

/// What was not given as an argument is asked for, where somebody is there.
fn ask(arguments: InitArguments) -> Result<Answers, Failure> {
    let is_asked = arguments.event.is_none() && std::io::stdin().is_terminal();
    let question = "An event as a message's body has it, or a file with it";
    let (event, body) = loop {
        let event = answer(arguments.event.clone(), question, "")?;
        if event.is_empty() {
            let text = "an event is needed, for the statement that applies it: --event EVENT";
            return Err(Failure::usage(text));
        }
        let read = |body: String| envelope(&body).map(|_| body);
        match read_event(Some(&event)).and_then(read) {
            Ok(body) => break (if event == "-" { body.clone() } else { event }, body),
            Err(Failure { text, .. }) if is_asked => println!("{text}"),
            Err(failure) => return Err(failure),
        }
    };
    let usual = Places::default();
    let endpoint = "Its endpoint, as the console shows it";
    let places = Places {
        database: answer(arguments.database, "The database's URL", &usual.database)?,
        queue: answer(arguments.queue, "The queue's name", &usual.queue)?,
        endpoint: answer(arguments.endpoint, endpoint, &usual.endpoint)?,
    };
    Ok(Answers { places, event, body })
}

fn answer(given: Option<String>, question: &str, usual: &str) -> Result<String, Failure> {
    if let Some(given) = given {
        return Ok(given);
    }
    if !std::io::stdin().is_terminal() {
        return Ok(usual.to_owned());
    }
    let hint = if usual.is_empty() { String::new() } else { format!(" [{usual}]") };
    print!("{question}{hint}: ");
    std::io::stdout().flush().map_err(Failure::running)?;
    let mut answer = String::new();
    // A value in JSON may have several lines.
    while std::io::stdin().read_line(&mut answer).map_err(Failure::running)? > 0 {
        let read = serde_json::from_str::<IgnoredAny>(&answer);
        if !answer.trim_start().starts_with('{') || !read.is_err_and(|error| error.is_eof()) {
            break;
        }
    }
    let answer = answer.trim();
    Ok(if answer.is_empty() { usual } else { answer }.to_owned())
}

/// What the tables have, where they can be looked at.
fn columns(config: &Config) -> Result<Vec<Column>, String> {
    if config.database.url.missing_file().is_some() {
        return Ok(Vec::new());
    }
    let look = |connection: &mut DbConnection| connection.database().columns();
    let found = config.store().run_alone(look).map_err(|error| error.to_string())?;
    found.map_err(|error| error.to_string())
}

/// How the body differs from hapax's own envelope: nothing where it does not. Members are known by the names that
/// producers give them.
fn envelope(body: &str) -> Result<Option<String>, Failure> {
    let text = crate::event::Envelope::default().document(body.as_bytes()).unwrap_or(body.into());
    let json = json::parse(&text)
        .map_err(|malformed| Failure::usage(format!("the event cannot be read: {malformed}")))?;
    if json.member("specversion").is_some() {
        return Ok(Some("{ preset = \"cloudevents\" }".into()));
    }
    let id = ["event_id", "eventId", "eventID", "uuid", "message_id", "messageId", "id"];
    let of_type = ["event_type", "eventType", "type", "event", "action"];
    let time =
        ["occurred_at", "occurredAt", "time", "timestamp", "created_at", "createdAt", "created"];
    let any = |_: &Json<'_>| true;
    let is_time = |value: &Json<'_>| {
        value.as_str().is_some_and(|text| chrono::DateTime::parse_from_rfc3339(text).is_ok())
    };
    let missing = |what: &str| {
        Failure::usage(format!(
            "no member of the event is known to be its {what}; `envelope` in docs/configuration.md says how to name one"
        ))
    };
    let id = pointer(&json, "event_id", &id, any)
        .ok_or_else(|| missing("id, by which a copy is known"))?;
    let event_type = pointer(&json, "event_type", &of_type, any).ok_or_else(|| missing("type"))?;
    let time = pointer(&json, "occurred_at", &time, is_time).flatten();
    // The whole body, if no part of it is the payload.
    let payload = pointer(&json, "payload", &["payload", "data", "body", "detail"], any)
        .unwrap_or_else(|| Some("payload = \"\"".into()));
    let differing: Vec<String> = [id, event_type, time, payload].into_iter().flatten().collect();
    Ok((!differing.is_empty()).then(|| format!("{{ {} }}", differing.join(", "))))
}

/// Where the first of these names stands that has a fitting value; within, nothing if that is where hapax looks anyway.
fn pointer(
    json: &Json<'_>,
    key: &str,
    names: &[&str],
    fits: impl Fn(&Json<'_>) -> bool,
) -> Option<Option<String>> {
    let name = names.iter().find(|name| json.member(name).is_some_and(&fits))?;
    Some((*name != key).then(|| format!("{key} = {}", quoted(&format!("/{name}")))))
}
