//! Puts the actors together.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use actix::{Addr, AsyncContext};

use super::acker::Acker;
use super::applier::Applier;
use super::keeper::{HeldStore, Seen};
use super::purger::{Purge, Purger};
use super::received::Received;
use super::receiver::{Intake, OnEmpty, Receiver, USUAL_VISIBILITY};
use super::relay::{Committed, Finish, OutboxTable, Relay};
use super::router::{Happened, Others, Router, View, Watch};
use super::supervisor::{Crew, Supervisor, SupervisorHandle};
use crate::applier::Registry;
use crate::cmq::Client;
use crate::config::{Config, Queue};
use crate::executor::BatchExecutor;
use crate::executor::executors;
use crate::outbox::{OutboxWriter, Rooms, Transport};
use crate::scheduler::{Input, Mind, Settings};
use crate::store::Store;
use crate::telemetry::Observer;

/// Of the time for a drain, what is left for holding what could not be applied.
const HOLDING_PART: u32 = 4;
/// Between two looks whether a drain is over.
const DRAIN_LOOK: Duration = Duration::from_millis(10);
/// Of the Relay: one to look, and one to take messages or write down what became of them.
pub const RELAY_CONNECTIONS: u32 = 2;
/// Longest wait for the Router's answer to a question.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// What the actors are made of.
pub struct Parts {
    /// The queues and all that is set.
    pub config: Config,
    /// The appliers.
    pub registry: Registry,
    /// Of the queues' endpoints, in their order.
    pub clients: Vec<Client>,
    /// To the targets, in their order.
    pub carriers: Vec<Arc<Transport>>,
    /// Who is told what happens.
    pub observer: Observer,
    /// Counts messages without events.
    pub on_empty: OnEmpty,
    /// What others have left.
    pub received: Received,
}

/// The running actors.
pub struct Actors {
    board: SupervisorHandle,
    way: Arc<Mutex<Way>>,
    received: Received,
    watch: tokio::task::JoinHandle<()>,
}

/// The way to the actors of the day, and what each next ones have to know.
#[derive(Default)]
struct Way {
    router: Option<Addr<Router>>,
    relay: Option<Addr<Relay>>,
    store: Option<Store>,
    drain_until: Option<Instant>,
}

impl Actors {
    /// Starts all actors in a thread of their own and supervises them from the current actix system;
    /// consumption begins at once.
    pub fn start(parts: Parts) -> Self {
        let way = Arc::new(Mutex::new(Way::default()));
        let supervision = parts.config.supervision;
        let shown = way.clone();
        let (received, seen) = (parts.received.clone(), Seen::default());
        let supervisor = Supervisor::new(supervision, move |crew| {
            let store = parts.config.store();
            let (router, relay) = begin(&parts, &store, seen.clone(), crew);
            let mut way = shown.lock().unwrap_or_else(PoisonError::into_inner);
            if let Some(until) = way.drain_until {
                router.do_send(Happened::now(Input::Drain { until }));
            }
            (way.router, way.relay, way.store) = (Some(router), relay, Some(store));
        });
        let board = supervisor.board();
        let watch = actix::spawn(supervisor.watch());
        Self { board, way, received, watch }
    }

    /// Where to see how the actors are.
    pub fn board(&self) -> SupervisorHandle {
        self.board.clone()
    }

    /// How to ask what the Router sees.
    pub fn eye(&self) -> StatusHandle {
        StatusHandle(self.way.clone())
    }

    /// Stops polling and waits until every message in memory is applied, or else held, `timeout` at most.
    /// Returns how many were left to their queues.
    pub async fn drain(self, timeout: Duration) -> usize {
        let end = Instant::now() + timeout;
        let until = end - timeout / HOLDING_PART;
        {
            let mut way = self.way.lock().unwrap_or_else(PoisonError::into_inner);
            way.drain_until = Some(until);
            if let Some(router) = &way.router {
                router.do_send(Happened::now(Input::Drain { until }));
            }
        }
        let eye = self.eye();
        while eye.look().await.is_none_or(|view| !view.is_empty) && Instant::now() < end {
            tokio::time::sleep(DRAIN_LOOK).await;
        }
        self.finish_sending(end.max(Instant::now() + ANSWER_TIMEOUT)).await;
        self.board.close();
        _ = tokio::time::timeout(ANSWER_TIMEOUT, self.watch).await;
        self.received.count()
    }

    /// Lets requests that are under way come to their end, until `end` at most. What was not sent is in the table.
    async fn finish_sending(&self, end: Instant) {
        let relay = || self.way.lock().unwrap_or_else(PoisonError::into_inner).relay.clone();
        while let Some(relay) = relay()
            && Instant::now() < end
        {
            match tokio::time::timeout(ANSWER_TIMEOUT, relay.send(Finish)).await {
                Ok(Ok(true)) => return,
                _ => tokio::time::sleep(DRAIN_LOOK).await,
            }
        }
    }
}

/// Sees what the Router sees.
#[derive(Clone)]
pub struct StatusHandle(Arc<Mutex<Way>>);

impl StatusHandle {
    /// Nothing while there is no Router, or none that answers.
    pub async fn look(&self) -> Option<View> {
        let router = self.0.lock().unwrap_or_else(PoisonError::into_inner).router.clone()?;
        let answer = tokio::time::timeout(ANSWER_TIMEOUT, router.send(Watch)).await;
        answer.ok()?.ok()
    }

    /// Connections that apply events: how many are open, and how many of these are idle.
    pub fn connections(&self) -> (u32, u32) {
        let way = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        way.store.as_ref().map_or((0, 0), Store::connections)
    }
}

/// Starts the actors of one crew, with connections of their own. Who is sent to is started before who sends.
fn begin(
    parts: &Parts,
    store: &Store,
    seen: Seen,
    crew: &Crew,
) -> (Addr<Router>, Option<Addr<Relay>>) {
    let Parts { config, registry, clients, observer, received, .. } = parts;
    let event_types = registry.event_types();
    let queues: Vec<Arc<Queue>> = config.queues_for(registry).into_iter().map(Arc::new).collect();
    let numbers = event_types.iter().cloned().enumerate().map(|(number, name)| (name, number));
    let intake = Arc::new(Intake { known: numbers.collect(), on_empty: parts.on_empty.clone() });
    let now = Instant::now();
    let names: Vec<&str> = queues.iter().map(|queue| queue.name.as_str()).collect();
    let messages = received.elsewhere(&names);
    if messages > 0 {
        let text = "messages were received from queues that are not configured any more, and are neither applied nor held; \
                    this goes on with them if their queues are configured again";
        tracing::warn!(messages, "{text}");
    }
    let mut mind = Mind::new(settings(parts, store), now);
    for (number, queue) in queues.iter().enumerate() {
        let left = received.unsettled(&queue.name);
        if !left.is_empty() {
            let (queue, messages) = (queue.name.as_str(), left.len());
            tracing::info!(queue, messages, "going on with what was received before");
        }
        let messages = intake.read(number, queue, left, now.into(), USUAL_VISIBILITY);
        mind.handle(now, Input::Left { messages });
    }
    let relay = begin_relay(parts, crew);
    let outlet = match &relay {
        None => OutboxWriter::to_table(&config.targets),
        Some((relay, rooms)) => {
            let (relay, rooms) = (relay.clone(), rooms.clone());
            let tell = move |letters| relay.do_send(Committed(letters));
            OutboxWriter::to_relay(&config.targets, rooms, tell)
        }
    };
    let executors = executors(config, store, registry, &outlet);
    let purge = Arc::new(Purge::new(config, store.clone()));
    crew.start("purger".to_owned(), |_| Purger::new(purge, observer.clone()));
    let router = crew.start("router".to_owned(), |context| {
        let router = context.address();
        let keeper = HeldStore {
            consumer: config.consumer.clone(),
            store: store.clone(),
            queues: queues.clone(),
            event_types,
            settings: config.held.clone(),
            seen,
            router: router.clone(),
            observer: observer.clone(),
        };
        let applier = |(event_type, executor): (&String, &Arc<BatchExecutor>)| {
            let applier = Applier::new(executor.clone(), router.clone(), observer.clone());
            crew.start(format!("applier/{event_type}"), |_| applier)
        };
        let acker = |(number, (queue, client)): (usize, (&Arc<Queue>, &Client))| {
            let client = client.with_own_connections();
            let (router, observer) = (router.clone(), observer.clone());
            let acker = Acker::new(number, queue.clone(), client, router, observer);
            crew.start(format!("acker/{}", queue.name), |_| acker)
        };
        let receiver = |(number, (queue, client)): (usize, (&Arc<Queue>, &Client))| {
            let (name, queue) = (format!("receiver/{}", queue.name), queue.clone());
            let (client, intake) = (client.with_own_connections(), intake.clone());
            let (router, observer, received) = (router.clone(), observer.clone(), received.clone());
            crew.start(name, |_| {
                Receiver::new(number, queue, client, intake, router, observer, received)
            })
        };
        let others = Others {
            keeper: Arc::new(keeper),
            appliers: executors.iter().map(applier).collect(),
            ackers: queues.iter().zip(clients).enumerate().map(acker).collect(),
            receivers: queues.iter().zip(clients).enumerate().map(receiver).collect(),
        };
        let last_resort = store.kind().has_one_writer.then(|| crew.board.clone());
        Router::new(mind, others, last_resort, received.clone())
    });
    (router, relay.map(|(relay, _)| relay))
}

/// Nobody sends where there is no target.
fn begin_relay(parts: &Parts, crew: &Crew) -> Option<(Addr<Relay>, Rooms)> {
    let Parts { config, carriers, observer, .. } = parts;
    if carriers.is_empty() {
        return None;
    }
    let table = OutboxTable {
        consumer: config.consumer.clone(),
        store: config.store_with(RELAY_CONNECTIONS),
        targets: config.targets.clone(),
        tracing: config.traces.as_ref().map(|traces| traces.tracing(&config.consumer)),
        taken: Mutex::default(),
    };
    let rooms = Rooms::new(&config.targets);
    let relay = Relay::new(
        Arc::new(table),
        carriers.clone(),
        rooms.clone(),
        config.held.give_up_after,
        config.supervision.silent_after,
        observer.clone(),
    );
    Some((crew.start("relay".to_owned(), |_| relay), rooms))
}

/// Messages in memory for each event type, if there are many: half of them gather for a transaction while other types have theirs, and
/// with fewer than a hundred events it costs more than they do.
const PLACES_A_TYPE: usize = 200;

fn settings(parts: &Parts, store: &Store) -> Settings {
    let appliers = parts.registry.iter().enumerate();
    let lone_types = appliers.filter(|(_, (_, applier))| applier.may_commit());
    Settings {
        lone_types: lone_types.map(|(number, _)| number).collect(),
        queues: parts.config.queues.len(),
        event_types: parts.registry.len(),
        connections: store.concurrency(),
        max_bytes: parts.config.max_memory_bytes,
        max_parked_bytes: parts.config.held.max_mib << 20,
        silent_after: parts.config.supervision.silent_after,
        max_messages: Settings::default().max_messages.max(PLACES_A_TYPE * parts.registry.len()),
        ..Settings::default()
    }
}
