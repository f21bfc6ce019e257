use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use diesel::connection::SimpleConnection;
use tokio::signal::unix::{SignalKind, signal};

use super::context::{load_config, write_config};
use super::failure::{Failure, Result};
use super::init::Template;
use super::output::{config_flag, printable, shell_quote};
use super::{emulator, logging};
use crate::config::Config;
use crate::emulator::{Emulator, EmulatorOptions};
use crate::outbox::{Place, Target};
use crate::service::Service;
use crate::store::DbConnection;
use crate::support::http::loopback;
use crate::support::signals::stop_requested;
use crate::telemetry::{Observation, SkippedEvent};

const APPLIER: &str = r#"[[applier]]                             # the SQL to run for one event type
event_type = "points.awarded"
sql = "UPDATE account SET balance = balance + :points WHERE id = :account_id"
rows = 1
"#;
const ACCOUNTS: &str =
    "CREATE TABLE IF NOT EXISTS account (id INTEGER PRIMARY KEY, balance INTEGER NOT NULL);
    INSERT INTO account VALUES (1, 0), (2, 0) ON CONFLICT DO NOTHING";

pub fn dev(service: Service, file: &Path) -> Result {
    let is_new = !file.exists();
    if is_new {
        let text = Template::default().render(None) + APPLIER;
        write_config(file, &text)?;
    }
    let config = load_config(file)?;
    let _log = logging::init_with_filter("warn")?;
    if is_new {
        let work = |connection: &mut DbConnection| connection.batch_execute(ACCOUNTS);
        config.store().run_alone(work)??;
        println!("wrote {} with one queue and one applier", file.display());
        println!("created the table account, with accounts 1 and 2, in the SQLite file app.db");
    }
    actix::System::new().block_on(serve(service, config, &config_flag(file)))
}

async fn serve(service: Service, config: Config, flag: &str) -> Result {
    let emulators = emulate(&config)?;
    let example = example(&service, &config);
    let database = config.database.url.to_string();
    let queues: Vec<String> =
        config.queues.iter().map(|queue| format!("{} at {}", queue.name, queue.endpoint)).collect();
    let service = service.observe(Arc::new(print_observation)).on_skipped(Arc::new(print_skipped));
    let running = service.start(config)?;
    running.ready().await?;
    println!("queue:    {} (emulated; empty at each start)", queues.join(", "));
    println!("database: {database}");
    if let Some(address) = running.admin_address() {
        println!("admin UI: http://{address}");
    }
    println!("service:  running; Ctrl-C stops it");
    println!("\nSend an event from another terminal:\n");
    println!("  hapax send{flag} {}\n", shell_quote(&example));
    let mut hangup = signal(SignalKind::hangup())?;
    tokio::select! {
        _ = stop_requested() => {}
        // SIGHUP means a closed terminal or a reload request. Only `run` can reload.
        _ = hangup.recv() => println!("`hapax dev` cannot reload its configuration; restart it"),
    }
    println!("stopping; waiting for long polls to finish");
    running.drain().await;
    for emulator in emulators {
        emulator.stop().await;
    }
    Ok(())
}

/// A sample event for the first declared applier. Falls back to a Rust applier, with an empty
/// payload because its fields are unknown.
fn example(service: &Service, config: &Config) -> String {
    let first = config.appliers.first();
    let payload =
        first.map_or(serde_json::json!({}), |applier| applier.typed_example(&config.store_with(1)));
    let rust_type = || service.registry(config).ok()?.event_types().into_iter().next();
    let event_type = first.map(|applier| applier.event_type().to_owned()).or_else(rust_type);
    let event_type = event_type.unwrap_or_else(|| "TYPE".to_owned());
    config.queues[0].envelope.example(&event_type, payload)
}

fn emulate(config: &Config) -> Result<Vec<Emulator>> {
    // Queue names and topic names, by address.
    let mut by_address: BTreeMap<SocketAddr, [BTreeSet<String>; 2]> = BTreeMap::new();
    for (index, queue) in config.queues.iter().enumerate() {
        let key = format!("queue[{index}].endpoint");
        let address = require_loopback(&key, queue.endpoint.loopback(), &queue.endpoint)?;
        by_address.entry(address).or_default()[0].insert(queue.name_at_endpoint().to_owned());
    }
    for (index, Target { place, .. }) in config.targets.iter().enumerate() {
        let local = |address| require_loopback(&format!("target[{index}]"), address, place);
        match place {
            Place::Queue(endpoint, name) => {
                by_address.entry(local(endpoint.loopback())?).or_default()[0].insert(name.clone());
            }
            Place::Topic(endpoint, name) => {
                // A topic without a subscriber drops its messages.
                let subscriber = format!("{name:.50}-subscriber");
                let [queues, topics] = by_address.entry(local(endpoint.loopback())?).or_default();
                topics.insert(format!("{name}:{subscriber}"));
                queues.insert(subscriber);
            }
            Place::Http(place) => drop(local(loopback(&place.url))?),
        }
    }
    let start = |(listen, [queues, topics]): (SocketAddr, [BTreeSet<String>; 2])| {
        let options = EmulatorOptions {
            listen,
            credentials: None,
            queues: queues.iter().map(|name| name.parse()).collect::<Result<_, _>>()?,
            topics: topics.iter().map(|topic| topic.parse()).collect::<Result<_, _>>()?,
        };
        emulator::start(options)
            .map_err(|error| format!("{error}; free the port, or change the queue's `endpoint`"))
    };
    by_address.into_iter().map(start).collect::<Result<_, String>>().map_err(Failure::runtime)
}

/// Rejects remote addresses, so that experiments cannot affect other systems.
fn require_loopback(
    key: &str,
    address: Option<SocketAddr>,
    place: &dyn std::fmt::Display,
) -> Result<SocketAddr> {
    address.ok_or_else(|| {
        Failure::usage(format!(
            "{key}: {place} is not a loopback address; use one such as http://127.0.0.1:19324 \
             with `hapax dev`, or use `hapax run` for real queues and targets"
        ))
    })
}

fn print_skipped(SkippedEvent { event_id, message_id, reason, .. }: &SkippedEvent<'_>) {
    println!("{}", printable(&format!("{message_id}: event {event_id:?} skipped: {reason}")));
}

pub fn print_observation(observation: &Observation<'_>) {
    let text = match observation {
        Observation::Applied { event_id, message_id, .. } => {
            format!("{message_id}: event {event_id:?} applied")
        }
        Observation::Duplicate { event_id, message_id, .. } => {
            format!("{message_id}: event {event_id:?} was applied before, nothing to do")
        }
        Observation::Failed { event_id, message_id, reason, .. } => {
            format!("{message_id}: event {event_id:?} rolled back: {reason}")
        }
        Observation::Held { message_id, reason, detail, .. } => {
            let reason = reason.as_str();
            format!("{message_id}: held ({reason}): {detail}; see `hapax held list`")
        }
        Observation::Deleted { message_id, .. } => format!("{message_id}: deleted from the queue"),
        Observation::NotDeleted { message_id, why, .. } => {
            format!("{message_id}: not deleted: {why}")
        }
        Observation::Sent { target, event_id, .. } => {
            format!("event {event_id:?}: outbox message sent to {target}")
        }
        Observation::NotSent { target, event_id, reason, .. } => {
            format!("event {event_id:?}: cannot send outbox message to {target}: {reason}")
        }
        _ => return,
    };
    println!("{}", printable(&text));
}
