//! Creates and connects the actors, and drains them at shutdown.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use actix::{Addr, AsyncContext};

use super::acker::Acker;
use super::applier::Applier;
use super::held_store::{HeldStore, LastSummary};
use super::messages::{Completion, GetStatus, RouterStatus};
use super::purger::{Purge, Purger};
use super::receiver::{DEFAULT_VISIBILITY, Decoder, OnEmpty, Receiver};
use super::relay::{Committed, Finish, OutboxTable, Relay};
use super::router::{Router, Workers};
use super::routes::Routes;
use super::supervisor::{ActorGroup, Supervisor, SupervisorHandle};
use super::unsettled::UnsettledMessages;
use crate::applier::Registry;
use crate::cmq::Client;
use crate::config::{Config, Queue};
use crate::executor::{BatchExecutor, executors};
use crate::outbox::{OutboxWriter, TargetBudgets, Transport};
use crate::scheduler::{Input, Scheduler, Settings};
use crate::store::Store;
use crate::support::sync::lock;
use crate::telemetry::{Observer, OnSkipped};

/// The last quarter of the drain timeout is reserved for holding unapplied messages.
const HOLD_TIME_DIVISOR: u32 = 4;
const DRAIN_CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// One connection scans the outbox; the other leases messages and records results.
pub const RELAY_CONNECTIONS: u32 = 2;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Everything needed to start or restart the actors.
pub struct ActorDependencies {
    pub config: Config,
    pub registry: Registry,
    /// One per queue, in configuration order.
    pub clients: Vec<Client>,
    /// One per outbox target, in configuration order.
    pub transports: Vec<Arc<Transport>>,
    pub observer: Observer,
    /// Counts messages without events.
    pub on_empty: OnEmpty,
    pub on_skipped: OnSkipped,
    /// Messages carried over from before a reload.
    pub received: UnsettledMessages,
}

pub struct Actors {
    supervisor_handle: SupervisorHandle,
    handles: Arc<Mutex<ActorHandles>>,
    received: UnsettledMessages,
    supervisor_task: tokio::task::JoinHandle<()>,
}

/// Addresses of the current actors, and state kept across restarts.
#[derive(Default)]
struct ActorHandles {
    router: Option<Addr<Router>>,
    relay: Option<Addr<Relay>>,
    store: Option<Store>,
    drain_until: Option<Instant>,
}

impl Actors {
    /// Starts the actors on a new thread and supervises them from the current actix system. Polling
    /// starts immediately.
    pub fn start(deps: ActorDependencies) -> Self {
        let handles = Arc::new(Mutex::new(ActorHandles::default()));
        let supervision = deps.config.supervision;
        let shared = handles.clone();
        let (received, last_summary) = (deps.received.clone(), LastSummary::default());
        let supervisor = Supervisor::new(supervision, move |group| {
            let store = deps.config.store();
            let (router, relay) = start_actors(&deps, &store, last_summary.clone(), group);
            let mut handles = lock(&shared);
            if let Some(until) = handles.drain_until {
                router.do_send(Completion::ok(Input::Drain { until }));
            }
            (handles.router, handles.relay, handles.store) = (Some(router), relay, Some(store));
        });
        let supervisor_handle = supervisor.handle();
        let supervisor_task = actix::spawn(supervisor.run());
        Self { supervisor_handle, handles, received, supervisor_task }
    }

    pub fn supervisor(&self) -> SupervisorHandle {
        self.supervisor_handle.clone()
    }

    pub fn status_handle(&self) -> StatusHandle {
        StatusHandle(self.handles.clone())
    }

    /// Stops polling and waits up to `timeout` for every message in memory to be applied or held.
    /// Returns the number of messages left for their queues to redeliver.
    pub async fn drain(self, timeout: Duration) -> usize {
        let end = Instant::now() + timeout;
        let until = end - timeout / HOLD_TIME_DIVISOR;
        {
            let mut handles = lock(&self.handles);
            handles.drain_until = Some(until);
            if let Some(router) = &handles.router {
                router.do_send(Completion::ok(Input::Drain { until }));
            }
        }
        let handle = self.status_handle();
        while handle.snapshot().await.is_none_or(|status| !status.is_empty) && Instant::now() < end
        {
            tokio::time::sleep(DRAIN_CHECK_INTERVAL).await;
        }
        self.finish_sending(end.max(Instant::now() + RESPONSE_TIMEOUT)).await;
        self.supervisor_handle.close();
        _ = tokio::time::timeout(RESPONSE_TIMEOUT, self.supervisor_task).await;
        self.received.count()
    }

    /// Waits until `end` for outbox requests in flight. Unsent messages stay in the outbox.
    async fn finish_sending(&self, end: Instant) {
        let relay = || lock(&self.handles).relay.clone();
        while let Some(relay) = relay()
            && Instant::now() < end
        {
            match tokio::time::timeout(RESPONSE_TIMEOUT, relay.send(Finish)).await {
                Ok(Ok(true)) => return,
                _ => tokio::time::sleep(DRAIN_CHECK_INTERVAL).await,
            }
        }
    }
}

/// Queries the current Router, across restarts.
#[derive(Clone)]
pub struct StatusHandle(Arc<Mutex<ActorHandles>>);

impl StatusHandle {
    /// Returns `None` if the Router is restarting or does not respond in time.
    pub async fn snapshot(&self) -> Option<RouterStatus> {
        let router = lock(&self.0).router.clone()?;
        let response = tokio::time::timeout(RESPONSE_TIMEOUT, router.send(GetStatus)).await;
        response.ok()?.ok()
    }

    /// The numbers of open and of idle connections in the appliers' pool.
    pub fn connections(&self) -> (u32, u32) {
        let handles = lock(&self.0);
        handles.store.as_ref().map_or((0, 0), Store::connections)
    }
}

fn start_actors(
    deps: &ActorDependencies,
    store: &Store,
    last_summary: LastSummary,
    group: &ActorGroup,
) -> (Addr<Router>, Option<Addr<Relay>>) {
    let ActorDependencies { config, registry, clients, observer, received, .. } = deps;
    let event_types = registry.event_types();
    let queues: Vec<Arc<Queue>> = config.queues_for(registry).into_iter().map(Arc::new).collect();
    let routes = Arc::new(Routes::new(registry));
    let decoder = Arc::new(Decoder { routes: routes.clone(), on_empty: deps.on_empty.clone() });
    let now = Instant::now();
    let names: Vec<&str> = queues.iter().map(|queue| queue.name.as_str()).collect();
    let messages = received.count_excluding(&names);
    if messages > 0 {
        tracing::warn!(
            messages,
            "queues removed from the configuration still have unprocessed messages in memory; \
             add the queues back and reload"
        );
    }
    let mut scheduler = Scheduler::new(settings(deps, store), now);
    for (index, queue) in queues.iter().enumerate() {
        let recovered = received.of_queue(&queue.name);
        if !recovered.is_empty() {
            let (queue, messages) = (queue.name.as_str(), recovered.len());
            tracing::info!(queue, messages, "resuming work on previously received messages");
        }
        let messages = decoder.decode(index, queue, recovered, now.into(), DEFAULT_VISIBILITY);
        scheduler.handle(now, Input::Recovered { messages });
    }
    let relay = start_relay(deps, group);
    let writer = match &relay {
        None => OutboxWriter::to_table(&config.targets),
        Some((relay, budgets)) => {
            let (relay, budgets) = (relay.clone(), budgets.clone());
            let notify = move |messages| relay.do_send(Committed(messages));
            OutboxWriter::to_relay(&config.targets, budgets, notify)
        }
    };
    let executors = executors(config, store, registry, &writer);
    let purge = Arc::new(Purge::new(config, store.clone()));
    group.start("purger".to_owned(), |_| Purger::new(purge, observer.clone()));
    let router = group.start("router".to_owned(), |context| {
        let router = context.address().recipient();
        let held_store = HeldStore {
            consumer: config.consumer.clone(),
            store: store.clone(),
            queues: queues.clone(),
            event_types,
            routes,
            settings: config.held.clone(),
            last_summary,
            router: router.clone(),
            observer: observer.clone(),
        };
        let applier = |(event_type, executor): (&String, &Arc<BatchExecutor>)| {
            let (router, observer) = (router.clone(), observer.clone());
            let on_skipped = deps.on_skipped.clone();
            let applier = Applier { executor: executor.clone(), router, observer, on_skipped };
            group.start(format!("applier/{event_type}"), |_| applier).recipient()
        };
        let acker = |(index, (queue, client)): (usize, (&Arc<Queue>, &Client))| {
            let client = client.with_own_connections();
            let (router, observer) = (router.clone(), observer.clone());
            let acker = Acker::new(index, queue.clone(), client, router, observer);
            group.start(format!("acker/{}", queue.name), |_| acker).recipient()
        };
        let receiver = |(index, (queue, client)): (usize, (&Arc<Queue>, &Client))| {
            let (name, queue) = (format!("receiver/{}", queue.name), queue.clone());
            let (client, decoder) = (client.with_own_connections(), decoder.clone());
            let (router, observer, received) = (router.clone(), observer.clone(), received.clone());
            group
                .start(name, |_| {
                    Receiver::new(index, queue, client, decoder, router, observer, received)
                })
                .recipient()
        };
        let workers = Workers {
            held_store: Arc::new(held_store),
            appliers: executors.iter().map(applier).collect(),
            ackers: queues.iter().zip(clients).enumerate().map(acker).collect(),
            receivers: queues.iter().zip(clients).enumerate().map(receiver).collect(),
        };
        let escalate_to = store.kind().has_one_writer.then(|| group.handle.clone());
        Router::new(scheduler, workers, escalate_to, received.clone())
    });
    (router, relay.map(|(relay, _)| relay))
}

/// Returns `None` if no outbox target is configured.
fn start_relay(
    deps: &ActorDependencies,
    group: &ActorGroup,
) -> Option<(Addr<Relay>, TargetBudgets)> {
    let ActorDependencies { config, transports, observer, .. } = deps;
    if transports.is_empty() {
        return None;
    }
    let table = OutboxTable {
        consumer: config.consumer.clone(),
        store: config.store_with(RELAY_CONNECTIONS),
        targets: config.targets.clone(),
        tracing: config.traces.as_ref().map(|traces| traces.tracing(&config.consumer)),
        cursors: Mutex::default(),
    };
    let budgets = TargetBudgets::new(&config.targets);
    let relay = Relay::new(
        Arc::new(table),
        transports.clone(),
        budgets.clone(),
        config.held.give_up_after,
        config.supervision.silent_after,
        observer.clone(),
    );
    Some((group.start("relay".to_owned(), |_| relay), budgets))
}

/// Memory budget per event type, in messages. A batch can use half of this, and batches below about
/// 100 events are inefficient.
const MESSAGES_PER_TYPE: usize = 200;

fn settings(deps: &ActorDependencies, store: &Store) -> Settings {
    let appliers = deps.registry.iter().enumerate();
    let unbatched_types = appliers.filter(|(_, (_, applier))| applier.may_commit());
    Settings {
        unbatched_types: unbatched_types.map(|(index, _)| index).collect(),
        queues: deps.config.queues.len(),
        event_types: deps.registry.len(),
        connections: store.concurrency(),
        max_bytes: deps.config.max_memory_bytes,
        max_held_bytes: deps.config.held.max_mib << 20,
        query_timeout: deps.config.supervision.silent_after,
        jitter_seed: rand::random(),
        max_messages: Settings::default().max_messages.max(MESSAGES_PER_TYPE * deps.registry.len()),
        ..Settings::default()
    }
}
