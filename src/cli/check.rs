use std::path::Path;

use serde_json::Value;

use super::context::load_config;
use super::failure::{Failure, Result};
use super::output::printable;
use super::preflight::{check_listen_address, key_at_fault, probe_queue};
use super::try_event::dry_run_event;
use crate::applier::DeclaredApplierError;
use crate::cmq::{CmqError, CredentialProvider};
use crate::config::{Config, Problem};
use crate::event::{DecodedEvent, child_pointer};
use crate::outbox::Transport;
use crate::outcome::HoldReason;
use crate::service::mysql_lint;
use crate::service::{
    RetentionMode, Service, check_retention, id_changes, server_warnings, unknown_queue_warning,
    unknown_target_warning, unknown_types,
};
use crate::store::{
    HeldFilter, Store, TablesState, list_held, newer_tables_message, tables_state,
    unsupported_time_zone,
};

/// Only problems fail the check. Notes point out likely mistakes.
struct Findings {
    problems: Vec<Problem>,
    notes: Vec<Problem>,
}

pub fn check(service: &Service, file: &Path) -> Result {
    let config = load_config(file)?;
    println!("{}: the file parses", file.display());
    let mut findings = Findings { problems: Vec::new(), notes: config.warnings() };
    let store = config.store();
    if check_database(&config, &store, &mut findings) && check_time_zone(&store, &mut findings) {
        for name in service.pending_migrations(&store) {
            println!("{name}: pending migration; `run` or `migrate` will apply it");
        }
        check_settings(&config, &store, &mut findings);
        check_appliers(service, &config, &store, &mut findings);
        findings.notes.extend(mysql_lint::warnings(&store, &config));
        check_stored_state(service, &config, &store, &mut findings);
        findings.notes.extend(id_changes(&store, &config));
    }
    check_queues_and_targets(&config, &mut findings);
    if let Some(listen) = config.admin.as_ref().map(|admin| admin.listen) {
        let error = check_listen_address(listen, Some(listen)).err();
        findings.problems.extend(error.map(|reason| Problem::new("admin.listen", reason)));
    }
    match service.registry(&config) {
        Ok(registry) if registry.is_empty() => {
            let reason = "no applier is configured; `hapax run` needs an [[applier]] or an \
                applier registered in Rust";
            findings.notes.push(Problem::new("applier", reason));
        }
        Ok(registry) => {
            findings.problems.extend(unknown_types(&config, &registry));
            findings.notes.extend(config.envelope_warnings(&registry));
        }
        Err(error) => findings.problems.push(Problem::new("applier", error.to_string())),
    }
    for Problem { key, reason } in &findings.notes {
        println!("{}", config.places.tell(&Problem::new(key, format!("note: {reason}"))));
    }
    if findings.problems.is_empty() {
        println!("no problems found");
        return Ok(());
    }
    let lines = findings.problems.iter().map(|problem| config.places.tell(problem));
    Err(Failure::runtime(lines.collect::<Vec<_>>().join("\n")))
}

/// Returns whether the database is reachable.
fn check_database(config: &Config, store: &Store, findings: &mut Findings) -> bool {
    let url = &config.database.url;
    if let Some(file) = url.missing_file() {
        let reason = format!(
            "{file} does not exist; `hapax run` will create it with only hapax's own tables"
        );
        findings.notes.push(Problem::new("database.url", reason));
        return false;
    }
    let mut add = |reason: String| findings.problems.push(Problem::new("database.url", reason));
    match store.run_alone(tables_state) {
        Err(error) => {
            add(error.to_string());
            return false;
        }
        Ok(Err(error)) => add(format!("cannot inspect hapax's tables: {error}")),
        Ok(Ok(TablesState::UpToDate)) => println!("{url}: connected; hapax's schema is up to date"),
        Ok(Ok(TablesState::Newer(version))) => add(newer_tables_message(version)),
        Ok(Ok(TablesState::Old)) => println!(
            "{url}: connected; migrations are pending. `hapax run` applies them, or run `hapax \
             migrate` as a user who can create tables"
        ),
    }
    true
}

/// Whether the server accepts `database.time_zone`. If not, no transaction can begin.
fn check_time_zone(store: &Store, findings: &mut Findings) -> bool {
    let key = "database.time_zone";
    if let Err((error, _)) = store.try_connection() {
        let Some(reason) = unsupported_time_zone(&error) else { return true };
        findings.problems.push(Problem::new(key, reason));
        return false;
    }
    findings.notes.extend(store.time_zone_warning().map(|note| Problem::new(key, note)));
    true
}

fn check_settings(config: &Config, store: &Store, findings: &mut Findings) {
    let warnings = store.transact_here(|tx| server_warnings(tx, config));
    for reason in warnings.unwrap_or_else(|error| vec![error.to_string()]) {
        findings.problems.push(Problem::new("database.url", reason));
    }
}

fn check_appliers(service: &Service, config: &Config, store: &Store, findings: &mut Findings) {
    let table_notes = store.transact_here(|tx| tx.backend().notes()).unwrap_or_default();
    findings.notes.extend(table_notes.into_iter().map(|note| Problem::new("database.url", note)));
    for (index, applier) in config.appliers.iter().enumerate() {
        let key = |key: &str| format!("applier[{index}].{key}");
        let errors = applier.check(store);
        if errors.is_empty() {
            // Payloads have no schema, so print the field names for the user to check.
            let fields = leaf_pointers(&applier.example(), "").join(", ");
            let fields = if fields.is_empty() { "(no named fields)" } else { &fields };
            println!("applier {}: reads payload fields: {fields}", applier.event_type());
            let can_roll_back = applier.lasting(store).is_none();
            let held = can_roll_back
                .then(|| held_event(service, config, store, applier.event_type()))
                .flatten();
            let failing = held.and_then(|(id, event)| {
                let reason = match dry_run_event(applier, store, &event) {
                    Ok(dry_run) => dry_run.statements.into_iter().find_map(Result::err)?.1,
                    Err(reason) => reason,
                };
                Some(format!("held message {id} would fail: {}", printable(&reason)))
            });
            let warnings = applier.concerns().into_iter().chain(failing);
            findings.notes.extend(warnings.map(|note| Problem::new(key("sql"), note)));
        }
        let problem =
            |DeclaredApplierError { key: field, reason }| Problem::new(key(&field), reason);
        findings.problems.extend(errors.into_iter().map(problem));
    }
}

/// The JSON pointers of the leaves of `value`, with `*` for an array index.
fn leaf_pointers(value: &Value, pointer: &str) -> Vec<String> {
    match value {
        Value::Object(fields) if !fields.is_empty() => fields
            .iter()
            .flat_map(|(key, value)| leaf_pointers(value, &child_pointer(pointer, key)))
            .collect(),
        Value::Array(items) if !items.is_empty() => {
            leaf_pointers(&items[0], &child_pointer(pointer, "*"))
        }
        _ => vec![pointer.to_owned()],
    }
}

/// Finds a held event to dry-run. Real data reveals errors that planning a statement does not.
fn held_event(
    service: &Service,
    config: &Config,
    store: &Store,
    event_type: &str,
) -> Option<(i64, DecodedEvent)> {
    let filter = HeldFilter { event_type: Some(event_type.to_owned()), ..HeldFilter::default() };
    let messages = store.read_here(|tx| list_held(tx, &config.consumer, &filter, 10)).ok()?;
    let ops = service.ops(config, store.clone()).ok()?;
    // Skip conflicts: they come from a reused event id, not from faulty SQL.
    let message = messages.iter().find(|held| held.reason != HoldReason::Conflict.as_str())?;
    Some((message.id, ops.event(message).ok()?))
}

fn check_stored_state(service: &Service, config: &Config, store: &Store, findings: &mut Findings) {
    let is_migrated = matches!(store.run_alone(tables_state), Ok(Ok(TablesState::UpToDate)));
    let Ok(registry) = service.registry(config) else { return };
    let types = registry.event_types();
    // `types` can be empty if another program registers the appliers.
    if !is_migrated || types.is_empty() {
        return;
    }
    if let Ok(Some(warning)) = store.read_here(|tx| unknown_target_warning(tx, config)) {
        findings.problems.push(Problem::new("target", warning));
    }
    if let Ok(Some(warning)) = store.read_here(|tx| unknown_queue_warning(tx, config)) {
        findings.notes.push(Problem::new("queue", warning));
    }
    if let Err(error) =
        check_retention(store, &config.consumer, &types, &config.retention, RetentionMode::DryRun)
    {
        findings.problems.push(Problem::new("retention", error.to_string()));
    }
}

fn check_queues_and_targets(config: &Config, findings: &mut Findings) {
    actix::System::new().block_on(async {
        let credentials = match CredentialProvider::read(config.credentials.clone()).await {
            Ok(credentials) => credentials,
            Err(error) => {
                return findings.problems.push(Problem::new("credentials", error.to_string()));
            }
        };
        for (index, queue) in config.queues.iter().enumerate() {
            match probe_queue(queue, &credentials).await {
                Ok(()) => println!("queue {} at {}: reachable", queue.name, queue.endpoint),
                Err(error) => {
                    let key =
                        format!("queue[{index}].{}", key_at_fault(&error).unwrap_or("endpoint"));
                    let is_emulated = matches!(error, CmqError::Transport { .. })
                        && queue.endpoint.loopback().is_some();
                    let hint = if is_emulated {
                        "no emulator is running (start `hapax dev`): "
                    } else {
                        ""
                    };
                    findings.problems.push(Problem::new(key, format!("{hint}{error}")));
                }
            }
        }
        for (index, target) in config.targets.iter().enumerate() {
            let probe = match Transport::new(target, &credentials) {
                Ok(transport) => transport.probe().await,
                Err(error) => Err(error.to_string()),
            };
            match probe {
                Ok(()) => println!("target {}, {}: reachable", target.name, target.place),
                Err(reason) => {
                    findings.problems.push(Problem::new(format!("target[{index}]"), reason));
                }
            }
        }
    });
}
