//! `hapax init`: writes a configuration from sample messages.

mod children;
mod fields;
mod identity;
mod layout;
mod prompt;
mod proposal;
mod schema;
mod settings;
mod statement;
mod values;

use std::path::Path;

use clap::Args;

use self::settings::{Choices, Settings};
use self::statement::{Draft, Table};
use super::Failure;
use super::event_file::{self, Sample, is_inline};
use super::tables::printable;
use crate::cmq::Endpoint;
use crate::config::Config;
use crate::event::{Event, Zone};
use crate::store::{Column, DatabaseUrl, DbConnection, server_time_zone};

const EVENTS_SHOWN: usize = 5;
const STATEMENT_HELP: &str = "\
# `:name` is the payload's field `name`. A statement can also update rows and require a count:
# sql = \"UPDATE account SET balance = balance + :amount WHERE id = :account_id\"
# rows = 1
";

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
    /// A sample message, or a file of one or more; `-` for standard input. Can be repeated
    #[arg(long, value_name = "EVENT")]
    event: Vec<String>,
    #[command(flatten)]
    choices: Choices,
}

/// Where events come from and where they go.
pub struct Places {
    database: String,
    queue: String,
    endpoint: String,
    time_zone: Option<Zone>,
}

impl Default for Places {
    /// A file, and a queue that `hapax dev` serves.
    fn default() -> Self {
        Self {
            database: "sqlite://app.db".into(),
            queue: "orders".into(),
            endpoint: "http://127.0.0.1:19324".into(),
            time_zone: None,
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

    /// Errors name no file, because they come from the arguments.
    fn parse(&self, text: &str) -> Result<Config, Failure> {
        let variable = |name: &str| match name {
            URL_VARIABLE if self.has_password() => Some(self.database.clone()),
            _ => std::env::var(name).ok(),
        };
        Config::parse(Path::new(""), text, variable).map_err(Failure::usage)
    }

    /// A configuration, up to its appliers. `envelope` holds the lines of `[queue.envelope]`.
    pub fn configuration(&self, envelope: Option<&str>) -> String {
        let database = match self.has_password() {
            true => format!("\"${{{URL_VARIABLE}}}\""),
            false => quoted(&self.database),
        };
        let (credentials, served) = match self.is_emulated() {
            true => (CREDENTIALS, "     # `hapax dev` serves it"),
            false => ("", ""),
        };
        let envelope = envelope.map(|envelope| format!("\n[queue.envelope]\n{envelope}"));
        let zone =
            self.time_zone.map(|zone| format!("time_zone = \"{zone}\"\n")).unwrap_or_default();
        format!(
            "# It is yours to change; docs/configuration.md has all keys.

consumer = {consumer}             # this service: what it has applied is remembered under this name

[database]
url = {database}
{zone}{credentials}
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
    let InitArguments { database, queue, endpoint, event, choices } = arguments;
    let (given, samples) = prompt::samples(event)?;
    let default = Places::default();
    let mut places = Places {
        database: prompt::ask(database, "The database's URL", &default.database)?,
        queue: prompt::ask(queue, "The queue's name", &default.queue)?,
        endpoint: prompt::ask(
            endpoint,
            "Its endpoint, as the console shows it",
            &default.endpoint,
        )?,
        time_zone: None,
    };
    let config = places.parse(&places.configuration(None))?;
    let mut settings =
        proposal::propose(&samples, &choices, &places.queue).map_err(Failure::usage)?;
    let columns = columns(&config);
    places.time_zone =
        choices.time_zone.or_else(|| time_zone(&config, columns.is_ok(), &mut settings));
    if let Some(zone) = places.time_zone {
        settings.set("time_zone", zone.to_string());
    }
    let events = decode(&samples, &mut settings).map_err(Failure::usage)?;
    let known = columns.as_deref().unwrap_or_default();
    let drafts = statement::drafts(&events, &settings.ignored, config.database.url.kind(), known);
    let text = render(&places, &settings, &drafts)?;
    places.parse(&text)?;
    std::fs::write(file, text).map_err(|error| {
        Failure::usage(format!("{} cannot be written: {error}", file.display()))
    })?;
    println!("wrote {}", file.display());
    if places.has_password() {
        println!(
            "\nThe database's URL has a password, so it is read from the environment: export {URL_VARIABLE}=…"
        );
    }
    print_envelope(&settings, &events, places.time_zone.unwrap_or_default());
    if let Err(reason) = &columns {
        println!("\nCannot list your tables: {}", reason.lines().next().unwrap_or_default());
    }
    drafts.iter().for_each(print_draft);
    for warning in &settings.warnings {
        println!("\nwarning: {}", printable(warning));
    }
    if !settings.warnings.is_empty() {
        println!("\nTo change a choice, edit the file, or remove it and run `hapax init` again.");
    }
    print_next_steps(file, &places, &given[0]);
    Ok(())
}

fn time_zone(config: &Config, is_reachable: bool, settings: &mut Settings) -> Option<Zone> {
    if !config.database.url.kind().is_server {
        if settings.has_local_times {
            settings.warn(
                "the samples have times without a zone, which are read as UTC. For Beijing time, \
                 pass --time-zone +08:00.",
            );
        }
        return Some(Zone::UTC);
    }
    let zone = is_reachable.then(|| server_time_zone(&config.store())).flatten();
    match zone {
        // Writing UTC would silence the warning that `check` gives once it reaches the server.
        None => settings.warn(
            "the server's time zone is unknown, so UTC applies. Set database.time_zone, or pass \
             --time-zone.",
        ),
        Some(Zone::UTC) if settings.has_local_times => settings.warn(
            "the samples have times without a zone, and the server uses UTC. If the producer \
             writes Beijing time, set envelope.time_zone to \"+08:00\".",
        ),
        Some(_) => {}
    }
    zone
}

/// Decodes the samples as the service would.
fn decode(samples: &[Sample], settings: &mut Settings) -> Result<Vec<Event>, String> {
    let decode_with = |settings: &Settings| event_file::decode(samples, &settings.envelope()?);
    let decoded = decode_with(settings).or_else(|reason| {
        // A sample with an empty id part is rightly held, but still shows the payload's fields.
        let mut lenient = settings.clone();
        lenient.remove("empty_id_parts");
        settings.warn(format!("a sample would be held: {reason}"));
        decode_with(&lenient)
    })?;
    if let Some(conflict) = decoded.conflict {
        settings.warn(conflict);
    }
    Ok(decoded.events)
}

fn render(places: &Places, settings: &Settings, drafts: &[Draft]) -> Result<String, Failure> {
    let appliers: String = drafts.iter().map(Draft::applier).collect();
    let keys = settings.to_toml();
    // Loading the file would replace this by an environment variable or a file's content.
    if keys.contains("${") || appliers.contains("${") {
        return Err(Failure::usage(
            "a type or field name contains `${`; remove it from the samples",
        ));
    }
    let comment = |warning: &String| format!("# Warning: {}\n", printable(warning));
    let envelope = settings.warnings.iter().map(comment).collect::<String>() + &keys;
    Ok(places.configuration(Some(&envelope)) + STATEMENT_HELP + &appliers)
}

fn print_envelope(settings: &Settings, events: &[Event], zone: Zone) {
    println!("\nEnvelope:\n");
    settings.to_toml().lines().for_each(|line| println!("  {}", printable(line)));
    println!("\nEvents in the samples:\n");
    for Event { id, event_type, occurred_at, .. } in events.iter().take(EVENTS_SHOWN) {
        let time = occurred_at.map_or("none".into(), |time| zone.local(time).to_rfc3339());
        println!("  id {id:?}, type {event_type:?}, time {time}");
    }
    if events.len() > EVENTS_SHOWN {
        println!("  and {} more", events.len() - EVENTS_SHOWN);
    }
}

fn print_draft(Draft { event_type, table, children, left_out, .. }: &Draft) {
    match table {
        Table::Known(name) => {
            println!("\nEvents of type {event_type:?} go into your table {name}.");
        }
        Table::New(sql) => println!(
            "\nNo table matches {event_type:?}. Create this one, or edit the statement:\n\n  {sql}"
        ),
    }
    for (array, table) in children {
        match table {
            Table::Known(name) => println!("\nThe elements of {array} go into your table {name}."),
            Table::New(sql) => {
                println!("\nCreate this table for the elements of {array}:\n\n  {sql}");
            }
        }
    }
    if !left_out.is_empty() {
        println!("\nThe statement leaves out: {}", left_out.join(", "));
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

fn print_next_steps(file: &Path, places: &Places, event: &str) {
    let option = option(file);
    println!("\nThen:\n");
    let shown = in_shell(if event == "-" { "FILE" } else { event.trim() });
    if places.is_emulated() {
        let sent = if is_inline(event) { shown.clone() } else { format!("--file {shown}") };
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

/// What the tables have, where they can be looked at.
fn columns(config: &Config) -> Result<Vec<Column>, String> {
    if config.database.url.missing_file().is_some() {
        return Ok(Vec::new());
    }
    let look = |connection: &mut DbConnection| connection.database().columns();
    let found = config.store().run_alone(look).map_err(|error| error.to_string())?;
    found.map_err(|error| error.to_string())
}
