//! One-for-all supervision: when any actor exits, all restart on a new thread with new connections.
//! The Router tracks all work in flight, so restarting one actor would orphan its requests.
//!
//! actix's own supervisor does not survive a panic. Each actor therefore runs in a task that
//! catches panics, and updates a heartbeat. Heartbeats are checked from another thread, which also
//! detects a blocked actor thread.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use actix::dev::ContextFutureSpawner;
use actix::fut::wrap_future;
use actix::{Actor, ActorContext, Addr, Arbiter, AsyncContext, Context};
use futures_util::FutureExt;
use serde::Serialize;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::config::Supervision;
use crate::support::backoff::{Backoff, Jitter};
use crate::support::panic_text;
use crate::support::sync::lock;

/// Doubles with each exit within the restart window.
const RESTART_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(10));

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ActorState {
    Running,
    BackingOff,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ActorStatus {
    /// For example `receiver/orders` or `applier/points.awarded`.
    pub name: String,
    pub state: ActorState,
    /// Includes restarts caused by other actors.
    pub restarts: u64,
    /// The exit reason, if this actor caused the latest restart.
    pub last_ending: Option<String>,
}

/// A fault that tests inject to exercise the supervisor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InjectedFault {
    Stop,
    Fail,
    Panic,
    /// Blocks the actor forever, but not its thread.
    Hang,
    /// Blocks the actors' thread forever.
    Block,
}

/// When an actor last responded to its timer.
type Heartbeat = Arc<Mutex<Instant>>;

thread_local! {
    /// Passes the reason from [`fail`] to the task that reports the exit.
    static FAILURE: std::cell::RefCell<Option<String>> = const { std::cell::RefCell::new(None) };
}

/// Stops an actor with an error, which restarts all actors.
pub fn fail<A: Actor<Context = Context<A>>>(context: &mut Context<A>, reason: impl Into<String>) {
    FAILURE.set(Some(reason.into()));
    context.stop();
}

struct Exit {
    name: String,
    reason: String,
}

/// Starts actors that share a thread and are restarted together.
pub struct ActorGroup {
    pub handle: SupervisorHandle,
    heartbeat_interval: Duration,
    heartbeats: Arc<Mutex<Vec<(String, Heartbeat)>>>,
    exit: UnboundedSender<Exit>,
}

impl ActorGroup {
    pub fn start<A>(&self, name: String, create: impl FnOnce(&mut Context<A>) -> A) -> Addr<A>
    where
        A: Actor<Context = Context<A>>,
    {
        let heartbeat = Arc::new(Mutex::new(Instant::now()));
        lock(&self.heartbeats).push((name.clone(), heartbeat.clone()));
        let handle = self.handle.clone();
        handle.mark_running(&name);
        let mut context = Context::new();
        let actor = create(&mut context);
        let address = context.address();
        let own_name = name.clone();
        context.run_interval(self.heartbeat_interval, move |_, context| {
            *lock(&heartbeat) = Instant::now();
            if let Some(fault) = handle.take_fault(&own_name) {
                trigger(fault, context);
            }
        });
        let task = AssertUnwindSafe(context.into_future(actor)).catch_unwind();
        let exit = self.exit.clone();
        actix::spawn(async move {
            let reason = match task.await {
                Err(panic) => format!("panicked: {}", panic_text(panic.as_ref())),
                Ok(()) => FAILURE
                    .take()
                    .map_or_else(|| "stopped".to_owned(), |reason| format!("failed: {reason}")),
            };
            _ = exit.send(Exit { name, reason });
        });
        address
    }
}

fn trigger<A: Actor<Context = Context<A>>>(fault: InjectedFault, context: &mut Context<A>) {
    match fault {
        InjectedFault::Stop => context.stop(),
        InjectedFault::Fail => fail(context, "injected fault"),
        InjectedFault::Panic => panic!("injected fault"),
        InjectedFault::Hang => wrap_future::<_, A>(std::future::pending::<()>()).wait(context),
        InjectedFault::Block => loop {
            std::thread::park();
        },
    }
}

/// Observes and controls the supervisor. Cheap to clone.
#[derive(Clone, Default)]
pub struct SupervisorHandle {
    statuses: Arc<Mutex<Vec<ActorStatus>>>,
    fault: Arc<Mutex<Option<(String, InjectedFault)>>>,
    escalation: watch::Sender<Option<String>>,
    closed: watch::Sender<bool>,
}

impl SupervisorHandle {
    pub fn statuses(&self) -> Vec<ActorStatus> {
        lock(&self.statuses).clone()
    }

    /// Asks the service to exit, because only a new process can recover.
    pub fn escalate(&self, reason: String) {
        self.escalation.send_replace(Some(reason));
    }

    pub async fn escalated(&self) -> String {
        let mut escalation = self.escalation.subscribe();
        let reason =
            escalation.wait_for(Option::is_some).await.expect("this handle owns the sender");
        reason.clone().unwrap_or_default()
    }

    /// Stops all actors without restarting them.
    pub fn close(&self) {
        self.closed.send_replace(true);
    }

    /// Injects a fault into the named actor at its next heartbeat.
    pub fn inject_fault(&self, name: &str, fault: InjectedFault) {
        assert!(self.statuses().iter().any(|status| status.name == name), "no actor {name}");
        *lock(&self.fault) = Some((name.to_owned(), fault));
    }

    /// Returns `None` during a restart, so that an outgoing actor cannot consume the fault.
    fn take_fault(&self, name: &str) -> Option<InjectedFault> {
        let runs =
            |status: &ActorStatus| status.name == name && status.state == ActorState::Running;
        let is_running = lock(&self.statuses).iter().any(runs);
        let taken = lock(&self.fault).take_if(|(actor, _)| is_running && actor == name);
        taken.map(|(_, fault)| fault)
    }

    fn mark_running(&self, name: &str) {
        let mut statuses = lock(&self.statuses);
        match statuses.iter_mut().find(|status| status.name == name) {
            Some(status) => status.state = ActorState::Running,
            None => statuses.push(ActorStatus {
                name: name.to_owned(),
                state: ActorState::Running,
                restarts: 0,
                last_ending: None,
            }),
        }
    }

    fn record_exit(&self, Exit { name, reason }: &Exit) {
        for status in lock(&self.statuses).iter_mut() {
            (status.state, status.restarts) = (ActorState::BackingOff, status.restarts + 1);
            // Clear older reasons, which would look like the cause of this restart.
            status.last_ending = (status.name == *name).then(|| reason.clone());
        }
    }
}

pub struct Supervisor {
    supervision: Supervision,
    start_actors: Arc<dyn Fn(&ActorGroup) + Send + Sync>,
    handle: SupervisorHandle,
    exits: VecDeque<Instant>,
}

impl Supervisor {
    /// `start_actors` runs on the actors' thread, at startup and on every restart.
    pub fn new(
        supervision: Supervision,
        start_actors: impl Fn(&ActorGroup) + Send + Sync + 'static,
    ) -> Self {
        Self {
            supervision,
            start_actors: Arc::new(start_actors),
            handle: SupervisorHandle::default(),
            exits: VecDeque::new(),
        }
    }

    pub fn handle(&self) -> SupervisorHandle {
        self.handle.clone()
    }

    /// Starts the actors and supervises them until the handle is closed.
    pub async fn run(mut self) {
        loop {
            let arbiter = match Arbiter::try_new() {
                Ok(arbiter) => arbiter,
                Err(error) => {
                    return self.handle.escalate(format!("cannot start the actor thread: {error}"));
                }
            };
            let (sender, mut exits) = unbounded_channel();
            let heartbeats = Arc::new(Mutex::new(Vec::new()));
            self.start(&arbiter, sender, heartbeats.clone());
            let exit = self.wait_for_exit(&mut exits, &heartbeats).await;
            // If the thread is blocked, its actors leak until it unblocks.
            arbiter.stop();
            let Some(exit) = exit else { return };
            self.handle.record_exit(&exit);
            let backoff = self.count_restart(&exit);
            let Exit { name: actor, reason: ending } = exit;
            tracing::error!(actor, ending, pause = ?backoff, "actor exited; restarting all actors");
            tokio::time::sleep(backoff).await;
        }
    }

    fn start(
        &self,
        arbiter: &Arbiter,
        exit: UnboundedSender<Exit>,
        heartbeats: Arc<Mutex<Vec<(String, Heartbeat)>>>,
    ) {
        let heartbeat_interval = self.supervision.frozen_after / 4;
        let group =
            ActorGroup { handle: self.handle.clone(), heartbeat_interval, heartbeats, exit };
        let start_actors = self.start_actors.clone();
        arbiter.spawn_fn(move || {
            if let Err(panic) = catch_unwind(AssertUnwindSafe(|| start_actors(&group))) {
                let reason = format!("panicked: {}", panic_text(panic.as_ref()));
                let name = "startup".to_owned();
                _ = group.exit.send(Exit { name, reason });
            }
        });
    }

    /// Returns `None` when the handle is closed. After the whole process was suspended (by SIGSTOP,
    /// for example), every heartbeat looks stale, so one check is skipped.
    async fn wait_for_exit(
        &self,
        exits: &mut UnboundedReceiver<Exit>,
        heartbeats: &Mutex<Vec<(String, Heartbeat)>>,
    ) -> Option<Exit> {
        let mut closed = self.handle.closed.subscribe();
        let frozen_after = self.supervision.frozen_after;
        let mut tick = tokio::time::interval(frozen_after / 4);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut last_check = Instant::now();
        loop {
            tokio::select! {
                Some(exit) = exits.recv() => return Some(exit),
                _ = closed.wait_for(|closed| *closed) => return None,
                _ = tick.tick() => {}
            }
            let was_suspended = last_check.elapsed() > frozen_after / 2;
            last_check = Instant::now();
            let heartbeats = lock(heartbeats);
            let is_frozen =
                |(_, heartbeat): &&(String, Heartbeat)| lock(heartbeat).elapsed() > frozen_after;
            if let Some((name, _)) = heartbeats.iter().find(is_frozen).filter(|_| !was_suspended) {
                let reason = "frozen: the actor stopped sending heartbeats".to_owned();
                return Some(Exit { name: name.clone(), reason });
            }
        }
    }

    /// Enforces the restart limit and returns the delay before the next start.
    fn count_restart(&mut self, Exit { name, reason }: &Exit) -> Duration {
        let Supervision { max_restarts, restart_window, .. } = self.supervision;
        let now = Instant::now();
        self.exits.retain(|at| now.duration_since(*at) <= restart_window);
        self.exits.push_back(now);
        let count = self.exits.len();
        if count > max_restarts {
            self.handle.escalate(format!(
                "actors exceeded the restart limit of {max_restarts} within {restart_window:?}; \
                 last exit: {name}: {reason}"
            ));
        }
        Jitter::random().apply(RESTART_BACKOFF.nth(count as u32 - 1))
    }
}
