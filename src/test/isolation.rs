//! Keeps a test's SQL away from the real tables on the same server.

use std::sync::Arc;

use diesel::connection::{Connection, InstrumentationEvent};

use crate::applier::{AnyApplier, Error, RawEvent, Tx};
use crate::config::Config;
use crate::sql::names_schema;
use crate::store::{DatabaseUrl, Failure, Store, capture_queries};
use crate::support::sync::lock;

/// Rejects SQL that names or switches to an existing schema, because it would change real tables.
/// Returns the server's schemas.
pub(super) fn check_isolation(
    config: &Config,
    home: &DatabaseUrl,
    schema: &str,
) -> Result<Vec<String>, String> {
    let schemas = Store::new(home.clone(), 1).run_alone(|home| home.backend().schemas());
    let mut schemas =
        schemas.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
    // This schema is read-only, and hapax itself looks up column types there.
    schemas.retain(|name| name != "information_schema");
    let refuse = |subject: &str, name: &str| {
        Err(format!(
            "{subject} names the schema {name}, so a drill would change real tables; remove the \
             schema name and select the schema in database.url"
        ))
    };
    for applier in &config.appliers {
        let is_named = |name: &&String| applier.statements().any(|one| one.names_schema(name));
        if let Some(name) = schemas.iter().find(is_named) {
            return refuse(&format!("a statement for {:?}", applier.event_type()), name);
        }
    }
    if let Some(name) = schemas.iter().find(|name| names_schema(schema, name)) {
        return refuse("the setup SQL", name);
    }
    let switches_schema = |line: &str| {
        let line = line.trim_start().to_lowercase();
        line.contains("search_path") || line.starts_with("use ")
    };
    match schema.lines().find(|line| !schemas.is_empty() && switches_schema(line)) {
        Some(line) => Err(format!("the setup SQL must not switch schemas: {line}")),
        None => Ok(schemas),
    }
}

/// Wraps an applier, and fails its events if its queries name one of the given schemas.
pub(super) struct SchemaGuard(pub Arc<dyn AnyApplier>, pub Vec<String>);

impl AnyApplier for SchemaGuard {
    fn skip_reason(&self, event: &RawEvent<'_>) -> Result<Option<String>, String> {
        self.0.skip_reason(event)
    }

    fn apply(&self, tx: &mut Tx, events: &[RawEvent<'_>]) -> Result<Vec<Failure>, Error> {
        let Self(applier, schemas) = self;
        let queries = Arc::default();
        capture_queries(tx, &queries);
        let applied = applier.apply(tx, events);
        tx.set_instrumentation(|_: InstrumentationEvent<'_>| {});
        let queries = lock(&queries);
        // diesel appends the bind values to the statement text.
        let statements = || queries.iter().filter_map(|sql| sql.split("-- binds").next());
        match schemas.iter().find(|name| statements().any(|sql| names_schema(sql, name))) {
            Some(name) => Err(Error::reject(format!(
                "the applier names the schema {name}, so a test would change real tables; remove \
                 the schema name and select the schema in database.url"
            ))),
            None => applied,
        }
    }
}
