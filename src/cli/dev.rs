//! `hapax dev`: the configured service with emulated queues, to try events by hand.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use diesel::connection::SimpleConnection;
use tokio::signal::unix::{SignalKind, signal};

use super::init::{Places, in_shell, option};
use super::{Failure, load, logging, quiet_log};
use crate::config::Config;
use crate::emulator::{Emulator, EmulatorOptions};
use crate::outbox::{Place, Target};
use crate::service::Service;
use crate::store::DbConnection;
use crate::support::http::loopback;
use crate::support::signals::stop_requested;
use crate::telemetry::Observation;

/// What is done with events, where there is no configuration yet.
const APPLIER: &str = r#"[[applier]]                             # what is done with events of a type
event_type = "points.awarded"
sql = "UPDATE account SET balance = balance + :points WHERE id = :account_id"
rows = 1
"#;
/// The table that it needs.
const ACCOUNTS: &str =
    "CREATE TABLE IF NOT EXISTS account (id INTEGER PRIMARY KEY, balance INTEGER NOT NULL);
    INSERT INTO account VALUES (1, 0), (2, 0) ON CONFLICT DO NOTHING";

pub fn dev(service: Service, file: &Path) -> Result<(), Failure> {
    let is_new = !file.exists();
    if is_new {
        let text = Places::default().configuration(None) + APPLIER;
        std::fs::write(file, text).map_err(|error| {
            Failure::usage(format!("{} cannot be written: {error}", file.display()))
        })?;
    }
    let config = load(file)?;
    let _log = logging::set_up(&quiet_log())?;
    if is_new {
        let work = |connection: &mut DbConnection| connection.batch_execute(ACCOUNTS);
        let made = config.store().run_alone(work).map_err(Failure::running)?;
        made.map_err(Failure::running)?;
        let made = "a queue, an applier, and the SQLite file app.db, whose table account has the accounts 1 and 2";
        println!("wrote {}: {made}", file.display());
    }
    actix::System::new().block_on(serve(service, config, &option(file)))
}

async fn serve(service: Service, config: Config, option: &str) -> Result<(), Failure> {
    let emulators = emulate(&config)?;
    let example = example(&service, &config);
    let database = config.database.url.to_string();
    let queues: Vec<String> =
        config.queues.iter().map(|queue| format!("{} at {}", queue.name, queue.endpoint)).collect();
    let service = service.observe(Arc::new(|observation| {
        if let Some(text) = describe(observation) {
            println!("{}", super::tables::printable(&text));
        }
    }));
    let running = service.start(config).map_err(Failure::running)?;
    running.ready().await.map_err(Failure::running)?;
    println!("queue:    {} (emulated; empty at each start)", queues.join(", "));
    println!("database: {database}");
    if let Some(address) = running.admin_address() {
        println!("page:     http://{address}");
    }
    println!("service:  running; Ctrl-C stops it");
    println!("\nSend an event from another terminal, as often as you like:\n");
    println!("  hapax send{option} {}\n", in_shell(&example));
    let mut hangup = signal(SignalKind::hangup()).map_err(Failure::running)?;
    tokio::select! {
        _ = stop_requested() => {}
        // The terminal was closed, or somebody expects what only `run` does.
        _ = hangup.recv() => println!("`hapax dev` does not read its configuration anew; start it again"),
    }
    println!("stopping, when the last long poll has ended");
    running.drain().await;
    for emulator in emulators {
        emulator.stop().await;
    }
    Ok(())
}

/// An event for the first applier of the configuration, or else of the program, whose payloads nobody knows here.
fn example(service: &Service, config: &Config) -> String {
    let first = config.appliers.first();
    let payload = first.map_or(serde_json::json!({}), |applier| applier.example());
    let of_program = || service.registry(config).ok()?.event_types().into_iter().next();
    let event_type = first.map(|applier| applier.event_type().to_owned()).or_else(of_program);
    let event_type = event_type.unwrap_or_else(|| "TYPE".to_owned());
    config.queues[0].envelope.example(&event_type, payload)
}

/// An emulator at each address that queues and targets have.
fn emulate(config: &Config) -> Result<Vec<Emulator>, Failure> {
    // Names of queues and of topics.
    let mut places: BTreeMap<SocketAddr, [BTreeSet<String>; 2]> = BTreeMap::new();
    for (index, queue) in config.queues.iter().enumerate() {
        let key = format!("queue[{index}].endpoint");
        let address = own_address(&key, queue.endpoint.loopback(), &queue.endpoint)?;
        places.entry(address).or_default()[0].insert(queue.name_at_endpoint().to_owned());
    }
    for (index, Target { place, .. }) in config.targets.iter().enumerate() {
        let own_address = |address| own_address(&format!("target[{index}]"), address, place);
        match place {
            Place::Queue(endpoint, name) => {
                places.entry(own_address(endpoint.loopback())?).or_default()[0]
                    .insert(name.clone());
            }
            Place::Topic(endpoint, name) => {
                // A topic keeps nothing that nobody takes.
                let subscriber = format!("{name:.50}-subscriber");
                let [queues, topics] = places.entry(own_address(endpoint.loopback())?).or_default();
                topics.insert(format!("{name}:{subscriber}"));
                queues.insert(subscriber);
            }
            Place::Http(place) => drop(own_address(loopback(&place.url))?),
        }
    }
    let start = |(listen, [queues, topics]): (SocketAddr, [BTreeSet<String>; 2])| {
        let options = EmulatorOptions {
            listen,
            credentials: None,
            queues: queues.iter().map(|name| name.parse()).collect::<Result<_, _>>()?,
            topics: topics.iter().map(|topic| topic.parse()).collect::<Result<_, _>>()?,
        };
        Emulator::start(options).map_err(|error| {
            format!("the emulator cannot listen on {listen}: {error}; end what does, or give the queue another port in its `endpoint`")
        })
    };
    places.into_iter().map(start).collect::<Result<_, String>>().map_err(Failure::running)
}

/// What is tried out has no effect elsewhere.
fn own_address(
    key: &str,
    address: Option<SocketAddr>,
    place: &dyn std::fmt::Display,
) -> Result<SocketAddr, Failure> {
    address.ok_or_else(|| {
        Failure::usage(format!(
            "{key}: {place} is no address of this machine, such as http://127.0.0.1:19324: `hapax dev` works with \
             emulated queues and sends nothing to others, `hapax run` works with real ones"
        ))
    })
}

pub fn describe(observation: &Observation<'_>) -> Option<String> {
    Some(match observation {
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
            format!("{message_id}: held ({reason}): {detail}; `hapax held list` has more")
        }
        Observation::Deleted { message_id, .. } => format!("{message_id}: deleted from the queue"),
        Observation::NotDeleted { message_id, why, .. } => {
            format!("{message_id}: not deleted: {why}")
        }
        Observation::Sent { target, event_id, .. } => {
            format!("event {event_id:?}: its message to {target} was sent")
        }
        Observation::NotSent { target, event_id, reason, .. } => {
            format!("event {event_id:?}: its message to {target} was not sent: {reason}")
        }
        _ => return None,
    })
}
