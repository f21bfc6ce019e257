//! `hapax check`

use std::path::Path;
use std::time::Duration;

use super::reload::can_listen;
use super::try_event::try_with;
use super::{Failure, load};
use crate::applier::DeclaredApplierError;
use crate::cmq::{Client, CmqError, CredentialProvider, CredentialSource, ErrorClass};
use crate::config::{Config, Problem, Queue};
use crate::event::Event;
use crate::outbox::Transport;
use crate::outcome::HoldReason;
use crate::service::mysql_lint;
use crate::service::{
    Retaining, Service, check_retention, forgotten_queues, forgotten_targets, id_changes,
    server_concerns, unknown_types,
};
use crate::store::{
    HeldFilter, Store, TablesState, list_held, newer_tables, tables_state, unsupported_time_zone,
};

/// How long queues are waited for when a running service is to go on with another configuration.
const PATIENCE: Duration = Duration::from_secs(10);

/// What is wrong, and what is no mistake, but seldom meant so.
struct Findings {
    problems: Vec<Problem>,
    notes: Vec<Problem>,
}

pub fn check(service: &Service, file: &Path) -> Result<(), Failure> {
    let config = load(file)?;
    println!("{}: the configuration is valid", file.display());
    let mut found = Findings { problems: Vec::new(), notes: config.warnings() };
    let store = config.store();
    if check_database(&config, &store, &mut found) && check_time_zone(&store, &mut found) {
        for name in service.pending(&store) {
            println!("{name}: a migration of the program, which `run` or `migrate` will apply");
        }
        check_settings(&config, &store, &mut found);
        check_appliers(service, &config, &store, &mut found);
        found.notes.extend(mysql_lint::warnings(&store, &config));
        check_forgetting(service, &config, &store, &mut found);
        found.notes.extend(id_changes(&store, &config));
    }
    check_queues_and_targets(&config, &mut found);
    if let Some(listen) = config.admin.as_ref().map(|admin| admin.listen) {
        let refused = can_listen(listen, Some(listen)).err();
        found.problems.extend(refused.map(|reason| Problem::new("admin.listen", reason)));
    }
    match service.registry(&config) {
        Ok(registry) if registry.is_empty() => {
            let reason = "there is none, so `hapax run` does not start with this; a program with appliers in Rust does";
            found.notes.push(Problem::new("applier", reason));
        }
        Ok(registry) => {
            found.problems.extend(unknown_types(&config, &registry));
            found.notes.extend(config.envelope_warnings(&registry));
        }
        Err(error) => found.problems.push(Problem::new("applier", error.to_string())),
    }
    for Problem { key, reason } in &found.notes {
        println!("{}", config.places.tell(&Problem::new(key, format!("note: {reason}"))));
    }
    if found.problems.is_empty() {
        println!("nothing is wrong");
        return Ok(());
    }
    let lines = found.problems.iter().map(|problem| config.places.tell(problem));
    Err(Failure::running(lines.collect::<Vec<_>>().join("\n")))
}

/// Whether the database could be reached.
fn check_database(config: &Config, store: &Store, found: &mut Findings) -> bool {
    let url = &config.database.url;
    if let Some(file) = url.missing_file() {
        let reason =
            format!("there is no file {file} yet; `hapax run` makes it, without tables of yours");
        found.notes.push(Problem::new("database.url", reason));
        return false;
    }
    let mut add = |reason: String| found.problems.push(Problem::new("database.url", reason));
    match store.run_alone(tables_state) {
        Err(error) => {
            add(error.to_string());
            return false;
        }
        Ok(Err(error)) => add(format!("hapax's tables could not be looked at: {error}")),
        Ok(Ok(TablesState::UpToDate)) => println!("{url}: connected; up to date"),
        Ok(Ok(TablesState::Newer(version))) => add(newer_tables(version)),
        Ok(Ok(TablesState::Old)) => println!(
            "{url}: connected; `hapax run` will bring the tables up to date, or `hapax migrate` with a user \
             who may create tables"
        ),
    }
    true
}

/// Whether the server can use the configured zone. No transaction can begin otherwise.
fn check_time_zone(store: &Store, found: &mut Findings) -> bool {
    let key = "database.time_zone";
    match store.try_connection() {
        Ok(()) => found.notes.extend(store.time_zone_warning().map(|note| Problem::new(key, note))),
        Err((error, _)) => {
            if let Some(reason) = unsupported_time_zone(&error) {
                found.problems.push(Problem::new(key, reason));
                return false;
            }
        }
    }
    true
}

fn check_settings(config: &Config, store: &Store, found: &mut Findings) {
    let concerns = store.transact_here(|tx| server_concerns(tx, config));
    let reasons = concerns.unwrap_or_else(|error| vec![error.to_string()]);
    found.problems.extend(reasons.into_iter().map(|reason| Problem::new("database.url", reason)));
}

fn check_appliers(service: &Service, config: &Config, store: &Store, found: &mut Findings) {
    let of_tables = store.transact_here(|tx| tx.database().notes()).unwrap_or_default();
    found.notes.extend(of_tables.into_iter().map(|note| Problem::new("database.url", note)));
    for (index, applier) in config.appliers.iter().enumerate() {
        let key = |key: &str| format!("applier[{index}].{key}");
        let errors = applier.check(store);
        if errors.is_empty() {
            let lasting = applier.lasting(store);
            // Nothing knows what payloads have; a misspelt name can be seen here.
            println!("applier {}: takes payloads like {}", applier.event_type(), applier.example());
            let held = match lasting {
                Some(_) => None,
                None => held_event(service, config, store, applier.event_type()),
            };
            let failing = held.and_then(|(id, event)| {
                let reason = match try_with(applier, store, &event) {
                    Ok(trial) => trial.statements.into_iter().find_map(Result::err)?.1,
                    Err(reason) => reason,
                };
                let reason = super::tables::printable(&reason);
                Some(format!("the event of the held message {id} would fail: {reason}"))
            });
            let concerns = applier.concerns().into_iter().chain(failing);
            found.notes.extend(concerns.map(|note| Problem::new(key("sql"), note)));
        }
        let problem =
            |DeclaredApplierError { key: place, reason }| Problem::new(key(&place), reason);
        found.problems.extend(errors.into_iter().map(problem));
    }
}

/// An event of this type that is held, if any is: a real one shows what no plan does.
fn held_event(
    service: &Service,
    config: &Config,
    store: &Store,
    event_type: &str,
) -> Option<(i64, Event)> {
    let filter = HeldFilter { event_type: Some(event_type.to_owned()), ..HeldFilter::default() };
    let found = store.read_here(|tx| list_held(tx, &config.consumer, &filter, 10)).ok()?;
    let ops = service.ops(config, store.clone()).ok()?;
    // One that conflicts would fail by its own fault, not by the statement's.
    let message = found.iter().find(|held| held.reason != HoldReason::Conflict.as_str())?;
    Some((message.id, ops.event(message).ok()?))
}

fn check_forgetting(service: &Service, config: &Config, store: &Store, found: &mut Findings) {
    let is_up_to_date = matches!(store.run_alone(tables_state), Ok(Ok(TablesState::UpToDate)));
    let Ok(registry) = service.registry(config) else { return };
    let types = registry.event_types();
    // Appliers of another program are not known here.
    if !is_up_to_date || types.is_empty() {
        return;
    }
    if let Ok(Some(concern)) = store.read_here(|tx| forgotten_targets(tx, config)) {
        found.problems.push(Problem::new("target", concern));
    }
    if let Ok(Some(concern)) = store.read_here(|tx| forgotten_queues(tx, config)) {
        found.notes.push(Problem::new("queue", concern));
    }
    if let Err(error) =
        check_retention(store, &config.consumer, &types, &config.retention, Retaining::IsAsked)
    {
        found.problems.push(Problem::new("retention", error.to_string()));
    }
}

fn check_queues_and_targets(config: &Config, found: &mut Findings) {
    actix::System::new().block_on(async {
        let credentials = match CredentialProvider::read(config.credentials.clone()).await {
            Ok(credentials) => credentials,
            Err(error) => {
                return found.problems.push(Problem::new("credentials", error.to_string()));
            }
        };
        for (index, queue) in config.queues.iter().enumerate() {
            match ask(queue, &credentials).await {
                Ok(()) => println!("queue {} at {}: reached", queue.name, queue.endpoint),
                Err(error) => {
                    let key = format!("queue[{index}].{}", culprit(&error).unwrap_or("endpoint"));
                    let is_emulated = matches!(error, CmqError::Transport { .. })
                        && queue.endpoint.loopback().is_some();
                    let hint = match is_emulated {
                        true => "`hapax dev` serves it while it runs, and nobody does now: ",
                        false => "",
                    };
                    found.problems.push(Problem::new(key, format!("{hint}{error}")));
                }
            }
        }
        for (index, target) in config.targets.iter().enumerate() {
            let carrier = Transport::new(target, &credentials).map_err(|error| error.to_string());
            let reached = match carrier {
                Ok(carrier) => carrier.reach().await,
                Err(reason) => Err(reason),
            };
            match reached {
                Ok(()) => println!("target {}, {}: reached", target.name, target.place),
                Err(reason) => {
                    found.problems.push(Problem::new(format!("target[{index}]"), reason));
                }
            }
        }
    });
}

async fn ask(queue: &Queue, credentials: &CredentialProvider) -> Result<(), CmqError> {
    let client = Client::new(queue.endpoint.clone(), credentials.clone())?;
    client.query_queue_route(queue.name_at_endpoint()).await.map(drop)
}

/// What no waiting mends of queues: a wrong key, a missing permission, a name that is not there; as far as they answer in time,
/// and do not refuse the same to `now`, the configuration at work. Blocks.
///
/// # Errors
/// The first of them, with its key.
pub fn refusals(config: &Config, now: &Config) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let read = async |config: &Config| {
        let credentials = CredentialProvider::read(config.credentials.clone()).await;
        credentials.map_err(|error| format!("credentials: {error}"))
    };
    let look = async {
        let credentials = read(config).await?;
        for (index, queue) in config.queues.iter().enumerate() {
            let Err(error) = ask(queue, &credentials).await else { continue };
            let Some(key) = culprit(&error) else { continue };
            // Those in a file or of a role may be others by now than the service has.
            let is_known = !matches!(
                now.credentials,
                CredentialSource::File(_) | CredentialSource::InstanceRole(_)
            );
            let before = now
                .queue(&queue.name)
                .filter(|_| is_known || error.class() != ErrorClass::Authentication);
            if let (Some(before), Ok(credentials)) = (before, read(now).await)
                && ask(before, &credentials).await.is_err_and(|error| culprit(&error) == Some(key))
            {
                continue;
            }
            return Err(format!("queue[{index}].{key}: {error}"));
        }
        Ok(())
    };
    let runtime = runtime.map_err(|error| error.to_string())?;
    runtime.block_on(async { tokio::time::timeout(PATIENCE, look).await }).unwrap_or(Ok(()))
}

/// The key that has to be changed, where the queue itself has answered that.
fn culprit(error: &CmqError) -> Option<&'static str> {
    match error.class() {
        ErrorClass::NoSuchQueue => Some("name"),
        ErrorClass::Authentication | ErrorClass::NotPermitted => Some("endpoint (credentials)"),
        _ => None,
    }
}
