//! Starts the actors anew when one of them ends.
//!
//! They are one crew: what is in memory has one owner, and what one of them was doing nobody else can finish.
//! So all are started anew, in a new thread and with new connections, and begin with what is
//! not settled (see `received`).
//! actix's own Supervisor does not survive a panic, so each actor runs in a task that catches it, with a heart
//! that beats as long as the actor's own context runs. The supervisor watches from another thread, so that
//! a blocked one is noticed, too.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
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
use crate::support::panic_text;

/// First and longest pause before the actors are started again. Each ending within the window doubles it.
const RESTART_PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(10));

/// What an actor is doing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ActorState {
    /// At work.
    Running,
    /// It or another one ended; all will be started again after a pause.
    BackingOff,
}

/// What can be seen of an actor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ActorStatus {
    /// For example `receiver/orders` or `applier/points.awarded`.
    pub name: String,
    /// What it is doing.
    pub state: ActorState,
    /// How often it was started anew, because it or another one ended.
    pub restarts: u64,
    /// How it ended, if it was the last one that did.
    pub last_ending: Option<String>,
}

/// What is done to an actor on purpose, to try the supervisor.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InjectedFault {
    Stop,
    Fail,
    Panic,
    /// The actor's context waits for ever, its thread goes on.
    Hang,
    /// The actor's thread is blocked until the process ends.
    Block,
}

/// The last sign of life of an actor.
type Heart = Arc<Mutex<Instant>>;

thread_local! {
    /// Why an actor of this thread stops, said before it does.
    static FAILURE: std::cell::RefCell<Option<String>> = const { std::cell::RefCell::new(None) };
}

/// Stops an actor because of an error, so that all are started anew.
pub fn fail<A: Actor<Context = Context<A>>>(context: &mut Context<A>, reason: impl Into<String>) {
    FAILURE.set(Some(reason.into()));
    context.stop();
}

/// An actor that ended.
struct Ended {
    name: String,
    ending: String,
}

/// Starts the actors of one crew, in their thread.
pub struct Crew {
    /// Where the supervisor shows what it sees.
    pub board: SupervisorHandle,
    beat: Duration,
    hearts: Arc<Mutex<Vec<(String, Heart)>>>,
    ended: UnboundedSender<Ended>,
}

impl Crew {
    /// Starts an actor.
    pub fn start<A>(&self, name: String, create: impl FnOnce(&mut Context<A>) -> A) -> Addr<A>
    where
        A: Actor<Context = Context<A>>,
    {
        let heart = Arc::new(Mutex::new(Instant::now()));
        lock(&self.hearts).push((name.clone(), heart.clone()));
        let board = self.board.clone();
        board.runs(&name);
        let mut context = Context::new();
        let actor = create(&mut context);
        let address = context.address();
        let own_name = name.clone();
        context.run_interval(self.beat, move |_, context| {
            *lock(&heart) = Instant::now();
            if let Some(disturbance) = board.take_disturbance(&own_name) {
                disturb(disturbance, context);
            }
        });
        let life = AssertUnwindSafe(context.into_future(actor)).catch_unwind();
        let ended = self.ended.clone();
        actix::spawn(async move {
            let ending = match life.await {
                Err(panic) => format!("panicked: {}", panic_text(panic.as_ref())),
                Ok(()) => FAILURE
                    .take()
                    .map_or_else(|| "stopped".to_owned(), |reason| format!("failed: {reason}")),
            };
            _ = ended.send(Ended { name, ending });
        });
        address
    }
}

fn disturb<A: Actor<Context = Context<A>>>(disturbance: InjectedFault, context: &mut Context<A>) {
    match disturbance {
        InjectedFault::Stop => context.stop(),
        InjectedFault::Fail => fail(context, "disturbed on purpose"),
        InjectedFault::Panic => panic!("disturbed on purpose"),
        InjectedFault::Hang => wrap_future::<_, A>(std::future::pending::<()>()).wait(context),
        InjectedFault::Block => loop {
            std::thread::park();
        },
    }
}

/// Where the supervisor shows what it sees. Cheap to clone.
#[derive(Clone)]
pub struct SupervisorHandle {
    statuses: Arc<Mutex<Vec<ActorStatus>>>,
    disturbance: Arc<Mutex<Option<(String, InjectedFault)>>>,
    given_up: watch::Sender<Option<String>>,
    closed: watch::Sender<bool>,
}

impl SupervisorHandle {
    fn new() -> Self {
        let (statuses, disturbance) = (Arc::default(), Arc::default());
        let (given_up, closed) = (watch::Sender::new(None), watch::Sender::new(false));
        Self { statuses, disturbance, given_up, closed }
    }

    /// Every actor's state.
    pub fn statuses(&self) -> Vec<ActorStatus> {
        lock(&self.statuses).clone()
    }

    /// The service is to end, and with it, mostly, the process, for only another one can go on.
    pub fn give_up(&self, reason: String) {
        self.given_up.send_replace(Some(reason));
    }

    /// Waits until the service is to end, and says why.
    pub async fn given_up(&self) -> String {
        let mut given_up = self.given_up.subscribe();
        let reason = given_up.wait_for(Option::is_some).await.expect("the board holds the sender");
        reason.clone().unwrap_or_default()
    }

    /// Ends all actors for good.
    pub fn close(&self) {
        self.closed.send_replace(true);
    }

    /// Disturbs the actor of that name at its next heartbeat.
    #[doc(hidden)]
    pub fn disturb(&self, name: &str, disturbance: InjectedFault) {
        assert!(self.statuses().iter().any(|status| status.name == name), "no actor {name}");
        *lock(&self.disturbance) = Some((name.to_owned(), disturbance));
    }

    /// Nothing for an actor of a crew that has ended, while it still beats.
    fn take_disturbance(&self, name: &str) -> Option<InjectedFault> {
        let runs =
            |status: &ActorStatus| status.name == name && status.state == ActorState::Running;
        let does_run = lock(&self.statuses).iter().any(runs);
        let taken = lock(&self.disturbance).take_if(|(actor, _)| does_run && actor == name);
        taken.map(|(_, disturbance)| disturbance)
    }

    fn runs(&self, name: &str) {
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

    fn ended(&self, Ended { name, ending }: &Ended) {
        for status in lock(&self.statuses).iter_mut() {
            (status.state, status.restarts) = (ActorState::BackingOff, status.restarts + 1);
            // Of the others it would seem to be why all are started anew.
            status.last_ending = (status.name == *name).then(|| ending.clone());
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Starts a crew, and another one when an actor of it has ended.
pub struct Supervisor {
    supervision: Supervision,
    begin: Arc<dyn Fn(&Crew) + Send + Sync>,
    board: SupervisorHandle,
    endings: VecDeque<Instant>,
}

impl Supervisor {
    /// A supervisor of the actors that `begin` starts.
    pub fn new(supervision: Supervision, begin: impl Fn(&Crew) + Send + Sync + 'static) -> Self {
        Self {
            supervision,
            begin: Arc::new(begin),
            board: SupervisorHandle::new(),
            endings: VecDeque::new(),
        }
    }

    /// Where to see how the actors are.
    pub fn board(&self) -> SupervisorHandle {
        self.board.clone()
    }

    /// Starts the actors and watches them until the board is closed; to be spawned on another thread than
    /// theirs.
    pub async fn watch(mut self) {
        loop {
            let arbiter = match Arbiter::try_new() {
                Ok(arbiter) => arbiter,
                Err(error) => return self.board.give_up(format!("no thread can be had: {error}")),
            };
            let (sender, mut endings) = unbounded_channel();
            let hearts = Arc::new(Mutex::new(Vec::new()));
            self.start(&arbiter, sender, hearts.clone());
            let ended = self.until_one_ends(&mut endings, &hearts).await;
            // If the thread is blocked, it drops its actors when it ever gets to it.
            arbiter.stop();
            let Some(ended) = ended else { return };
            self.board.ended(&ended);
            let pause = self.count(&ended);
            let Ended { name: actor, ending } = ended;
            tracing::error!(actor, ending, ?pause, "an actor ended; starting all anew");
            tokio::time::sleep(pause).await;
        }
    }

    fn start(
        &self,
        arbiter: &Arbiter,
        ended: UnboundedSender<Ended>,
        hearts: Arc<Mutex<Vec<(String, Heart)>>>,
    ) {
        let beat = self.supervision.frozen_after / 4;
        let crew = Crew { board: self.board.clone(), beat, hearts, ended };
        let begin = self.begin.clone();
        arbiter.spawn_fn(move || {
            if let Err(panic) = catch_unwind(AssertUnwindSafe(|| begin(&crew))) {
                let ending = format!("panicked: {}", panic_text(panic.as_ref()));
                let name = "the start".to_owned();
                _ = crew.ended.send(Ended { name, ending });
            }
        });
    }

    /// `None`: the board is closed. After a stop of the whole process (a suspended machine, SIGSTOP) every heart seems to stand
    /// still: then they get one more round.
    async fn until_one_ends(
        &self,
        endings: &mut UnboundedReceiver<Ended>,
        hearts: &Mutex<Vec<(String, Heart)>>,
    ) -> Option<Ended> {
        let mut closed = self.board.closed.subscribe();
        let frozen_after = self.supervision.frozen_after;
        let mut tick = tokio::time::interval(frozen_after / 4);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut last_look = Instant::now();
        loop {
            tokio::select! {
                Some(ended) = endings.recv() => return Some(ended),
                _ = closed.wait_for(|closed| *closed) => return None,
                _ = tick.tick() => {}
            }
            let was_asleep = last_look.elapsed() > frozen_after / 2;
            last_look = Instant::now();
            let hearts = lock(hearts);
            let is_frozen = |(_, heart): &&(String, Heart)| lock(heart).elapsed() > frozen_after;
            if let Some((name, _)) = hearts.iter().find(is_frozen).filter(|_| !was_asleep) {
                let ending = "frozen: no progress within its heartbeat".to_owned();
                return Some(Ended { name: name.clone(), ending });
            }
        }
    }

    /// Returns the pause until the next start.
    fn count(&mut self, Ended { name, ending }: &Ended) -> Duration {
        let Supervision { max_restarts, restart_window, .. } = self.supervision;
        let now = Instant::now();
        self.endings.retain(|at| now.duration_since(*at) <= restart_window);
        self.endings.push_back(now);
        let count = self.endings.len();
        if count > max_restarts {
            self.board.give_up(format!(
                "actors ended {count} times within {restart_window:?}, at last {name}: {ending}"
            ));
        }
        let (first, longest) = RESTART_PAUSES;
        (first * 2_u32.saturating_pow(count as u32 - 1).min(1_000)).min(longest)
    }
}
