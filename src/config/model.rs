use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::error::{Places, Problem};
use super::sections::{
    Admin, Database, Held, Log, Payloads, Queue, Retention, Supervision, Traces,
};
use crate::applier::DeclaredApplier;
use crate::cmq::CredentialSource;
use crate::outbox::Target;
use crate::store::{DatabaseUrl, Store};

pub const DEFAULT_MEMORY_MIB: usize = 64;
pub const DEFAULT_DRAIN_TIMEOUT: Duration = Duration::from_secs(30);

/// The service configuration. Read it with [`Config::load`], or build it with [`Config::new`].
#[derive(Debug, Clone)]
pub struct Config {
    /// The name that claims are stored under, 1 to 64 bytes. Instances of one service must use the
    /// same name; different services that share a database must not.
    pub consumer: String,
    /// The database that events are applied to.
    pub database: Database,
    /// Where the CMQ credentials come from.
    pub credentials: CredentialSource,
    /// The queues to consume.
    pub queues: Vec<Queue>,
    /// Appliers declared in SQL.
    pub appliers: Vec<Arc<DeclaredApplier>>,
    /// The destinations of outbox messages.
    pub targets: Vec<Target>,
    /// Event types that are deleted from the queue without being applied.
    pub ignored_event_types: Vec<String>,
    /// Retry and storage limits for held messages.
    pub held: Held,
    /// Retention periods of claims. Claims of unlisted event types are never purged.
    pub retention: Vec<Retention>,
    /// Which payloads are kept once they are applied.
    pub payloads: Payloads,
    /// The maximum total size of message bodies in memory.
    pub max_memory_bytes: usize,
    /// How long shutdown waits for in-flight messages.
    pub drain_timeout: Duration,
    /// The HTTP server for the admin UI, metrics and health checks. `None` disables it.
    pub admin: Option<Admin>,
    /// Actor timeouts and restart limits.
    pub supervision: Supervision,
    /// The log filter and format.
    pub log: Log,
    /// Trace export. `None` disables it.
    pub traces: Option<Traces>,
    /// The source location of each key, for error messages.
    pub places: Places,
    /// Warnings from loading the file.
    pub notes: Vec<Problem>,
    /// The files read through `${file:PATH}`, each with a hash of its content to detect changes.
    pub secret_files: Vec<(PathBuf, u64)>,
}

impl Config {
    /// Creates a configuration with default settings. Add at least one queue before running it.
    pub fn new(consumer: &str, database: DatabaseUrl) -> Self {
        Self {
            consumer: consumer.to_owned(),
            database: Database::new(database),
            credentials: CredentialSource::default(),
            queues: Vec::new(),
            appliers: Vec::new(),
            targets: Vec::new(),
            ignored_event_types: Vec::new(),
            held: Held::default(),
            retention: Vec::new(),
            payloads: Payloads::default(),
            max_memory_bytes: DEFAULT_MEMORY_MIB << 20,
            drain_timeout: DEFAULT_DRAIN_TIMEOUT,
            admin: None,
            supervision: Supervision::default(),
            log: Log::default(),
            traces: None,
            places: Places::default(),
            notes: Vec::new(),
            secret_files: Vec::new(),
        }
    }

    /// Creates a connection pool of the configured size.
    pub fn store(&self) -> Store {
        self.store_with(self.database.pool_size)
    }

    /// Creates a connection pool with at most `connections` connections.
    pub fn store_with(&self, connections: u32) -> Store {
        Store::new(self.database.url.clone(), connections)
    }

    pub(crate) fn target_names(&self) -> Vec<String> {
        self.targets.iter().map(|target| target.name.clone()).collect()
    }

    /// Looks up a queue by name.
    pub fn queue(&self, name: &str) -> Option<&Queue> {
        self.queues.iter().find(|queue| queue.name == name)
    }
}
