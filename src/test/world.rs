use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use diesel::connection::SimpleConnection;
use diesel::result::QueryResult;

use super::isolation::{SchemaGuard, check_isolation};
use super::tables::{Snapshot, UserTables};
use super::verdict::Verdict;
use crate::applier::{AnyApplier, Registry, Tx};
use crate::config::Config;
use crate::event::{Content, DecodedEvent, Envelope, Malformed};
use crate::executor::{BatchExecutor, Candidate, apply_batch};
use crate::outbox::OutboxWriter;
use crate::service::Service;
use crate::store::{
    OutboxFilter, OutboxMessage, Scratch, Store, find_outgoing, inspect, list_outgoing, migrate,
};

const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(60);
const CONNECTIONS: u32 = 2;
pub(super) const CONSUMER: &str = "test";

/// A temporary test database with a service's appliers. Dropping it deletes the database.
pub struct World {
    appliers: BTreeMap<String, Arc<dyn AnyApplier>>,
    envelope: Envelope,
    /// Counts deliveries, to generate message ids.
    delivered: AtomicUsize,
    scratch: Scratch,
    home: Store,
    pub(super) store: Store,
    pub(super) user_tables: UserTables,
    /// The server's schemas, except those that share a name with a test table.
    schemas: Vec<String>,
}

impl World {
    pub(super) fn open(config: &Config, service: &Service, schema: &str) -> Result<Self, String> {
        let registry = service.registry(config).map_err(|error| error.to_string())?;
        let home = &config.database.url;
        let scratch = Scratch::new(home, &format!("hapax_test_{:016x}", rand::random::<u64>()));
        // SQLite creates a file on opening it, so avoid opening the configured path.
        let home = if home.kind().is_server { home } else { &scratch.url };
        let schemas = check_isolation(config, home, schema)?;
        let (home, failed) = (Store::new(home.clone(), 1), |error| {
            format!("cannot set up the test database: {error}")
        });
        let created = home.run_alone(|home| scratch.create(home));
        created
            .map_err(|error| failed(error.to_string()))?
            .map_err(|error| failed(error.to_string()))?;
        let mut world = Self {
            appliers: registry
                .iter()
                .map(|(name, applier)| (name.to_owned(), applier.clone()))
                .collect(),
            envelope: envelope(config, &registry),
            delivered: AtomicUsize::new(0),
            home,
            store: Store::new(scratch.url.clone(), CONNECTIONS),
            scratch,
            user_tables: UserTables::default(),
            schemas,
        };
        world.set_up(service, schema).map_err(|error| failed(error.to_string()))?;
        Ok(world)
    }

    fn set_up(
        &mut self,
        service: &Service,
        schema: &str,
    ) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        self.store.run_alone(|db| migrate(db).map(drop))??;
        self.user_tables = UserTables::excluding_existing(&self.store)?;
        service.migrate(&self.store)?;
        if !schema.trim().is_empty() {
            self.store.run_alone(|db| db.batch_execute(schema))??;
        }
        self.user_tables.record_initial_ids(&self.store)?;
        let tables = self.user_tables.names(&self.store)?;
        self.schemas.retain(|schema| !tables.contains(schema));
        Ok(())
    }

    /// Delivers a message that contains one event. Without `configured`, the body has the native
    /// envelope: `{"event_id": …, "event_type": …, "payload": …}`.
    ///
    /// # Panics
    /// Panics unless the message contains exactly one event. See also [`Self::deliver_bytes`].
    #[track_caller]
    pub fn deliver(&self, body: &str) -> Verdict {
        let mut verdicts = self.deliver_bytes(body.as_bytes());
        assert!(
            verdicts.len() == 1,
            "the message has {} events; use deliver_bytes",
            verdicts.len()
        );
        verdicts.remove(0)
    }

    /// Delivers any message under a new message id. Returns a verdict for each of its events,
    /// except those of ignored types.
    pub fn deliver_bytes(&self, body: &[u8]) -> Vec<Verdict> {
        self.deliver_all(&[body])
    }

    /// Delivers several messages together, and returns a verdict for each event. Consecutive events
    /// of one type are applied in one transaction.
    pub fn deliver_together(&self, bodies: &[&str]) -> Vec<Verdict> {
        self.deliver_all(bodies)
    }

    fn deliver_all(&self, bodies: &[impl AsRef<[u8]>]) -> Vec<Verdict> {
        let number = || self.delivered.fetch_add(1, Ordering::Relaxed);
        let events: Vec<Result<DecodedEvent, _>> = bodies
            .iter()
            .flat_map(|body| decode(&self.envelope, body.as_ref(), number()))
            .collect();
        let type_of = |event: &Result<DecodedEvent, _>| {
            event.as_ref().ok().map(|event| event.event_type.clone())
        };
        let same_type =
            |one: &_, other: &_| type_of(one).is_some() && type_of(one) == type_of(other);
        let verdicts = events.chunk_by(same_type).flat_map(|chunk| match chunk {
            [Err(malformed)] => vec![Verdict::Held(malformed.to_string())],
            chunk => {
                let events: Vec<&DecodedEvent> = chunk.iter().flatten().collect();
                self.apply(&events, |applier| applier)
            }
        });
        verdicts.collect()
    }

    /// Runs `query` in its own transaction and commits it. Use it to set up or inspect rows.
    ///
    /// # Panics
    /// Panics if the query fails.
    #[track_caller]
    pub fn query<T>(&self, query: impl FnOnce(&mut Tx) -> QueryResult<T>) -> T {
        match self.store.transact_with(self.store.frame(), |tx, _| query(tx)) {
            Ok(value) => value,
            Err(error) => panic!("the query failed: {error}"),
        }
    }

    /// Returns the payloads emitted to `target` with [`Event::emit`](crate::Event::emit), oldest
    /// first. Tests only record these messages and never send them.
    pub fn sent(&self, target: &str) -> Vec<String> {
        let filter = OutboxFilter { target: Some(target.to_owned()), ..OutboxFilter::default() };
        let sent = self.query(|tx| sent_messages(tx, &filter));
        sent.into_iter().map(|(_, payload)| payload).collect()
    }

    /// Whether the applier's `when` or `unless` skipped the delivered event with this id.
    pub fn was_skipped(&self, event_id: &str) -> bool {
        self.query(|tx| inspect(tx, CONSUMER, event_id)).is_skipped
    }

    /// Applies events of one type in one transaction. `wrap` can inject faults into the applier.
    pub(super) fn apply(
        &self,
        events: &[&DecodedEvent],
        wrap: impl FnOnce(Arc<dyn AnyApplier>) -> Arc<dyn AnyApplier>,
    ) -> Vec<Verdict> {
        let event_type = &events[0].event_type;
        let Some(applier) = self.appliers.get(event_type) else {
            let reason = format!("there is no applier for the event type {event_type:?}");
            return vec![Verdict::Held(reason); events.len()];
        };
        let applier = wrap(Arc::new(SchemaGuard(applier.clone(), self.schemas.clone())));
        let mut executor = BatchExecutor::new(CONSUMER, event_type, applier, self.store.clone());
        executor.outbox = OutboxWriter::to_test();
        let candidates: Vec<Candidate<'_>> =
            events.iter().map(|event| Candidate::new(event, "test", "test")).collect();
        let verdicts = apply_batch(&executor, &candidates, TRANSACTION_TIMEOUT);
        verdicts.into_iter().map(Verdict::of).collect()
    }

    pub(super) fn tables(&self) -> Result<Snapshot, String> {
        self.user_tables
            .snapshot(&self.store)
            .map_err(|error| format!("the tables cannot be read: {error}"))
    }

    pub(super) fn snapshot(&self) -> Result<Snapshot, String> {
        let read_error = |error| format!("the tables cannot be read: {error}");
        let mut snapshot = self.tables()?;
        let sent = |tx: &mut Tx| sent_messages(tx, &OutboxFilter::default());
        for (message, payload) in self.store.transact_here(sent).map_err(read_error)? {
            let OutboxMessage { target, event_type, .. } = message;
            let row = [("to", target), ("type", event_type), ("payload", payload)];
            snapshot.add("(messages sent)", row);
        }
        Ok(snapshot)
    }
}

fn sent_messages(tx: &mut Tx, filter: &OutboxFilter) -> QueryResult<Vec<(OutboxMessage, String)>> {
    let sent = list_outgoing(tx, CONSUMER, filter, i64::MAX)?;
    sent.into_iter()
        .filter_map(|message| find_outgoing(tx, CONSUMER, message.id).transpose())
        .collect()
}

impl Drop for World {
    fn drop(&mut self) {
        if let Ok(Err(error)) = self.home.run_alone(|home| self.scratch.remove(home)) {
            eprintln!("cannot remove the test database: {error}");
        }
    }
}

/// The first queue's envelope, or the native envelope if there is no queue.
pub(super) fn envelope(config: &Config, registry: &Registry) -> Envelope {
    config.queues_for(registry).into_iter().next().map(|queue| queue.envelope).unwrap_or_default()
}

/// Decodes a message, skipping ignored event types. `number` determines the message id.
pub(super) fn decode(
    envelope: &Envelope,
    body: &[u8],
    number: usize,
) -> Vec<Result<DecodedEvent, Malformed>> {
    let parts = match envelope.decode(body, &format!("test-{number}")) {
        Ok(parts) => parts.into_iter().map(|part| part.content),
        Err(error) => return vec![Err(error)],
    };
    parts.filter(|part| !matches!(part, Content::Ignored(_))).map(Content::into_event).collect()
}
