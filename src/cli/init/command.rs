use std::path::Path;

use clap::Args;

use super::proposal;
use super::settings::{Choices, Settings};
use super::statement::{self, Draft, Table};
use super::template::{Template, URL_VARIABLE};
use crate::cli::context::write_config;
use crate::cli::event_file::{self, Sample, is_inline, read_argument};
use crate::cli::failure::{Failure, Result};
use crate::cli::output::{config_flag, printable, shell_quote};
use crate::cli::prompt;
use crate::config::Config;
use crate::event::{DecodedEvent, Zone};
use crate::store::{Column, DbConnection, server_time_zone};

const EVENTS_SHOWN: usize = 5;
const STATEMENT_HELP: &str = "\
# `:name` is the payload's field `name`. A statement can also update rows and require a count:
# sql = \"UPDATE account SET balance = balance + :amount WHERE id = :account_id\"
# rows = 1
";

#[derive(Args)]
pub struct InitArgs {
    /// The database, such as postgres://USER@HOST/DATABASE
    #[arg(long, value_name = "URL")]
    database: Option<String>,
    /// The queue's name
    #[arg(long, value_name = "NAME")]
    queue: Option<String>,
    /// The queue's endpoint from the Tencent Cloud console (default: the `hapax dev` emulator)
    #[arg(long, value_name = "URL")]
    endpoint: Option<String>,
    /// A sample message, or a file of one or more; `-` for standard input. Can be repeated
    #[arg(long, value_name = "EVENT")]
    event: Vec<String>,
    #[command(flatten)]
    choices: Choices,
}

pub fn init(file: &Path, args: InitArgs) -> Result {
    if file.exists() {
        let text = "already exists; remove it, or choose another file with --config";
        return Err(Failure::usage(format!("{} {text}", file.display())));
    }
    let InitArgs { database, queue, endpoint, event, choices } = args;
    let (given, samples) = read_samples(event)?;
    let default = Template::default();
    let mut template = Template {
        database: prompt::ask(database, "Database URL", &default.database)?,
        queue: prompt::ask(queue, "Queue name", &default.queue)?,
        endpoint: prompt::ask(
            endpoint,
            "Queue endpoint (from the Tencent Cloud console)",
            &default.endpoint,
        )?,
        time_zone: None,
    };
    let config = template.parse(&template.render(None))?;
    let mut settings =
        proposal::propose(&samples, &choices, &template.queue).map_err(Failure::usage)?;
    let columns = columns(&config);
    template.time_zone =
        choices.time_zone.or_else(|| time_zone(&config, columns.is_ok(), &mut settings));
    if let Some(zone) = template.time_zone {
        settings.set("time_zone", zone.to_string());
    }
    let events = decode(&samples, &mut settings).map_err(Failure::usage)?;
    let known = columns.as_deref().unwrap_or_default();
    let drafts = statement::drafts(&events, &settings.ignored, config.database.url.kind(), known);
    let text = render(&template, &settings, &drafts)?;
    template.parse(&text)?;
    write_config(file, &text)?;
    println!("wrote {}", file.display());
    if template.has_password() {
        println!(
            "\nThe database URL contains a password, so it is read from the environment: export \
             {URL_VARIABLE}=…"
        );
    }
    print_envelope(&settings, &events, template.time_zone.unwrap_or_default());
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
    print_next_steps(file, &template, &given[0]);
    Ok(())
}

fn read_samples(given: Vec<String>) -> Result<(Vec<String>, Vec<Sample>)> {
    if !given.is_empty() {
        let samples = given.iter().map(|argument| read_argument(argument));
        let samples = samples
            .collect::<Result<Vec<_>, _>>()
            .map_err(|failure| Failure::usage(failure.text))?;
        return Ok((given, samples.into_iter().flatten().collect()));
    }
    loop {
        let reply = prompt::ask(None, "Sample message or file name", "")?;
        if reply.is_empty() {
            return Err(Failure::usage("a sample message is required: --event EVENT"));
        }
        match read_argument(&reply) {
            Ok(samples) => return Ok((vec![reply], samples)),
            Err(Failure { text, .. }) => println!("{text}"),
        }
    }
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
        // Leave the zone unset, so that `check` can still warn about the server's zone.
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

fn decode(samples: &[Sample], settings: &mut Settings) -> Result<Vec<DecodedEvent>, String> {
    let decode_with = |settings: &Settings| event_file::decode(samples, &settings.envelope()?);
    let decoded = decode_with(settings).or_else(|reason| {
        // Accept empty id parts here: such a sample still shows the payload's fields.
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

fn render(template: &Template, settings: &Settings, drafts: &[Draft]) -> Result<String> {
    let appliers: String = drafts.iter().map(Draft::applier).collect();
    let keys = settings.to_toml();
    // The configuration loader would expand `${` as a variable or file reference.
    if keys.contains("${") || appliers.contains("${") {
        return Err(Failure::usage(
            "a type or field name contains `${`; remove it from the samples",
        ));
    }
    let comment = |warning: &String| format!("# Warning: {}\n", printable(warning));
    let envelope = settings.warnings.iter().map(comment).collect::<String>() + &keys;
    Ok(template.render(Some(&envelope)) + STATEMENT_HELP + &appliers)
}

fn print_envelope(settings: &Settings, events: &[DecodedEvent], zone: Zone) {
    println!("\nEnvelope:\n");
    settings.to_toml().lines().for_each(|line| println!("  {}", printable(line)));
    println!("\nEvents in the samples:\n");
    for DecodedEvent { id, event_type, occurred_at, .. } in events.iter().take(EVENTS_SHOWN) {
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

fn print_next_steps(file: &Path, template: &Template, event: &str) {
    let flag = config_flag(file);
    println!("\nNext steps:\n");
    let shown = shell_quote(if event == "-" { "FILE" } else { event.trim() });
    if template.is_emulated() {
        let sent = if is_inline(event) { shown.clone() } else { format!("--file {shown}") };
        println!("  hapax try{flag} {shown}");
        println!("  hapax dev{flag}     # uses an emulated queue; then, in another terminal:");
        println!("  hapax send{flag} {sent}");
    } else {
        println!("  hapax check{flag}   # checks the database and the queue");
        println!("  hapax try{flag} {shown}");
        println!("  hapax run{flag}     # consumes the queue until SIGTERM");
    }
}

/// The columns of all tables. Empty if the SQLite file does not exist yet.
fn columns(config: &Config) -> Result<Vec<Column>, String> {
    if config.database.url.missing_file().is_some() {
        return Ok(Vec::new());
    }
    let query = |connection: &mut DbConnection| connection.backend().columns();
    let found = config.store().run_alone(query).map_err(|error| error.to_string())?;
    found.map_err(|error| error.to_string())
}
