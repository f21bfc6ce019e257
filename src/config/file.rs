//! The top level of the file, and its conversion to a [`Config`].

use std::path::PathBuf;
use std::sync::Arc;

use secrecy::{ExposeSecret, SecretString};
use serde::Deserialize;

use super::document::Document;
use super::error::Problem;
use super::model::{Config, DEFAULT_DRAIN_TIMEOUT, DEFAULT_MEMORY_MIB};
use super::sections::{
    Admin, Database, Held, Log, Payloads, Queue, Retention, Traces, default_pool_size,
};
use crate::applier::{DeclaredApplier, DeclaredApplierSpec};
use crate::cmq::{CredentialSource, Credentials};
use crate::event::Zone;
use crate::outbox::Target;
use crate::store::DatabaseUrl;
#[cfg(test)]
use crate::support::bounded::schema::one_of;
use crate::support::bounded::{Integer, Seconds};

/// The configuration of hapax. Run `hapax check` for the rules that a schema cannot express.
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(title = "hapax.toml", deny_unknown_fields))]
pub struct ConfigFile {
    /// The name that claims are stored under: unique to a service, and shared by its instances.
    #[cfg_attr(test, schemars(required, length(min = 1, max = super::validate::MAX_CONSUMER_BYTES)))]
    consumer: Option<String>,
    #[cfg_attr(test, schemars(required))]
    database: Option<DatabaseTable>,
    #[cfg_attr(test, schemars(with = "Option<CredentialsTable>"))]
    credentials: CredentialSource,
    #[cfg_attr(test, schemars(length(min = 1)))]
    queue: Vec<Queue>,
    #[cfg_attr(test, schemars(with = "Option<Vec<DeclaredApplierSpec>>"))]
    applier: Vec<(usize, DeclaredApplierSpec)>,
    #[cfg_attr(test, schemars(default))]
    target: Vec<Target>,
    #[cfg_attr(test, schemars(default))]
    retention: Vec<Retention>,
    held: Option<Held>,
    /// Event types that are deleted from the queue without being applied.
    ignored_event_types: Option<Vec<String>>,
    payloads: Option<Payloads>,
    /// The maximum total size of message bodies in memory, in MiB.
    #[cfg_attr(test, schemars(extend("default" = DEFAULT_MEMORY_MIB)))]
    max_memory_mib: Option<Integer<usize, 1, 65_536>>,
    /// How long shutdown waits for in-flight messages.
    #[cfg_attr(test, schemars(extend("default" = format!("{DEFAULT_DRAIN_TIMEOUT:?}"))))]
    drain_timeout: Option<Seconds<0, 3_600>>,
    admin: Option<Admin>,
    log: Option<Log>,
    #[cfg_attr(test, schemars(with = "Option<super::sections::TracesTable>"))]
    traces: Option<Traces>,
}

/// The database that events are applied to.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct DatabaseTable {
    /// The connection URL: sqlite://FILE, postgres://USER@HOST/DB or mysql://USER@HOST/DB.
    #[cfg_attr(
        test,
        schemars(with = "String", pattern("^(sqlite:|(postgres(ql)?|mysql|mariadb)://)"))
    )]
    url: DatabaseUrl,
    /// The password. Unlike one in the URL, it needs no percent-encoding.
    #[cfg_attr(test, schemars(with = "Option<String>"))]
    password: Option<SecretString>,
    /// The maximum number of connections.
    #[serde(default = "default_pool_size", with = "Integer::<u32, 1, 1_000>")]
    pool_size: u32,
    /// The zone of NOW() and of columns without a zone: an offset or IANA name. Defaults to UTC.
    time_zone: Option<Zone>,
}

/// CMQ credentials: `secret_id` and `secret_key`, or `file`, or `role`. Without this table they are
/// read from the environment.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(transform = one_of(&["secret_id secret_key", "file", "role"])))]
#[serde(deny_unknown_fields)]
struct CredentialsTable {
    /// The ID of the API key.
    secret_id: Option<String>,
    /// The key that signs requests. Use `${NAME}` or `${file:PATH}` to keep it out of this file.
    #[cfg_attr(test, schemars(with = "Option<String>"))]
    secret_key: Option<SecretString>,
    /// The session token of temporary credentials.
    #[cfg_attr(test, schemars(with = "Option<String>"))]
    token: Option<SecretString>,
    /// A JSON file with `secret_id`, `secret_key` and, if temporary, `token` and `expires_at`.
    file: Option<PathBuf>,
    /// The instance role whose credentials are read from the metadata service.
    role: Option<String>,
}

impl ConfigFile {
    /// Reads each key separately, because a derived `Deserialize` would stop at the first error.
    pub fn read(document: &mut Document<'_>, unset_credentials: Vec<Problem>) -> Self {
        Self {
            consumer: document.require("consumer", "set it to the name of the service"),
            database: document.require("database", "add a [database] table with url = \"…\""),
            credentials: read_credentials(document, unset_credentials),
            queue: document.list("queue").into_iter().map(|(_, queue)| queue).collect(),
            applier: document.list("applier"),
            target: document.list("target").into_iter().map(|(_, target)| target).collect(),
            retention: document.list("retention").into_iter().map(|(_, rule)| rule).collect(),
            held: document.take("held"),
            ignored_event_types: document.take("ignored_event_types"),
            payloads: document.take("payloads"),
            max_memory_mib: document.take("max_memory_mib"),
            drain_timeout: document.take("drain_timeout"),
            admin: document.take("admin"),
            log: document.take("log"),
            traces: document.take("traces"),
        }
    }

    /// Returns `None` if a required key is missing or invalid.
    pub fn build(self, document: &mut Document<'_>) -> Option<Config> {
        let consumer = self.consumer?;
        let DatabaseTable { url, password, pool_size, time_zone } = self.database?;
        let mut url = url.with_time_zone(time_zone);
        if let Some(password) = password {
            url = url.with_password(password.expose_secret()).unwrap_or_else(|| {
                let reason = "this database does not use a password; remove the key";
                document.problems.push(Problem::new("database.password", reason));
                url
            });
        }
        Some(Config {
            database: Database { url: url.clone(), pool_size },
            credentials: self.credentials,
            queues: self.queue,
            appliers: read_appliers(document, &url, self.applier),
            targets: self.target,
            ignored_event_types: self.ignored_event_types.unwrap_or_default(),
            held: self.held.unwrap_or_default(),
            retention: self.retention,
            payloads: self.payloads.unwrap_or_default(),
            max_memory_bytes: self.max_memory_mib.map_or(DEFAULT_MEMORY_MIB, |mib| mib.0) << 20,
            drain_timeout: self.drain_timeout.map_or(DEFAULT_DRAIN_TIMEOUT, |timeout| timeout.0),
            admin: self.admin,
            log: self.log.unwrap_or_default(),
            traces: self.traces,
            ..Config::new(&consumer, url)
        })
    }
}

fn read_appliers(
    document: &mut Document<'_>,
    url: &DatabaseUrl,
    specs: Vec<(usize, DeclaredApplierSpec)>,
) -> Vec<Arc<DeclaredApplier>> {
    let mut appliers = Vec::with_capacity(specs.len());
    for (index, spec) in specs {
        match DeclaredApplier::new(spec, url.kind()) {
            Ok(applier) => appliers.push(Arc::new(applier.with_time_zone(url.time_zone()))),
            Err(error) => {
                let key = format!("applier[{index}].{}", error.key);
                document.problems.push(Problem::new(key, error.reason));
            }
        }
    }
    appliers
}

/// An unset secret is reported only on first use, so that database-only commands work without it.
fn read_credentials(document: &mut Document<'_>, unset: Vec<Problem>) -> CredentialSource {
    let table: Option<CredentialsTable> = document.take("credentials");
    if let Some(Problem { key, reason }) = unset.into_iter().next() {
        return CredentialSource::Missing(format!("{key}: {reason}"));
    }
    let Some(CredentialsTable { secret_id, secret_key, token, file, role }) = table else {
        return CredentialSource::Environment;
    };
    match (secret_id, secret_key, token, file, role) {
        (Some(id), Some(key), token, None, None) => {
            CredentialSource::Fixed(Credentials::new(id, key, token))
        }
        (None, None, None, Some(file), None) => CredentialSource::File(file),
        (None, None, None, None, Some(role)) => CredentialSource::of_role(&role),
        _ => {
            let reason =
                "set one of: secret_id and secret_key (plus token if temporary), file, role";
            document.problems.push(Problem::new("credentials", reason));
            CredentialSource::Environment
        }
    }
}
