//! A service at work: on a thread with an actix system of its own, whatever runtime the program has, or none.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::{Plan, ServiceError, begin, metrics, serve_admin};
use crate::actors::{Actors, SupervisorHandle};
use crate::admin::{AdminServer, Window};

/// How long a stop waits until the last spans were sent.
const LAST_SPANS: Duration = Duration::from_secs(2);

/// A service that is running, or will be as soon as its database is there. Cheap to clone.
///
/// [`Self::drain`] ends it in order. When the last clone is dropped it ends at once, and the queues bring again what
/// it had in memory.
#[derive(Clone)]
#[must_use = "the service ends when this is dropped"]
pub struct RunningService {
    /// Each message is the wish to drain.
    wishes: UnboundedSender<()>,
    phase: watch::Receiver<Phase>,
    window: Window,
}

#[derive(Clone)]
enum Phase {
    Beginning,
    Begun(SupervisorHandle, Option<SocketAddr>),
    Ended(Result<(), ServiceError>),
}

/// What has begun.
pub(super) struct Begun {
    pub actors: Actors,
    /// Sends the spans of traces.
    pub sending: Option<JoinHandle<()>>,
    pub drain_timeout: Duration,
}

impl RunningService {
    pub(super) fn start(plan: Plan) -> Self {
        let (wishes, wanted) = unbounded_channel();
        let (sender, phase) = watch::channel(Phase::Beginning);
        let window = Window::new();
        let shown = window.clone();
        let work = move || {
            actix::System::new().block_on(async {
                let end = live(plan, wanted, &sender, shown).await;
                sender.send_replace(Phase::Ended(end));
            });
        };
        let thread = std::thread::Builder::new().name("hapax".to_owned());
        thread.spawn(work).expect("the machine has room for another thread");
        Self { wishes, phase, window }
    }

    /// Waits until events are consumed. The database is waited for as long as it takes.
    ///
    /// # Errors
    /// What no waiting mends: a credential is missing, or the database refuses the user or cannot be brought up to
    /// date.
    pub async fn ready(&self) -> Result<(), ServiceError> {
        match self.once(|phase| !matches!(phase, Phase::Beginning)).await {
            Phase::Ended(Err(error)) => Err(error),
            _ => Ok(()),
        }
    }

    /// What does not work now, by part, with the reasons, as `/readyz` tells it; nothing while events are applied. Needs a
    /// tokio runtime.
    pub async fn troubles(&self) -> BTreeMap<String, String> {
        match &*self.phase.borrow() {
            Phase::Ended(Ok(())) => return trouble("it was ended".to_owned()),
            Phase::Ended(Err(error)) => return trouble(error.to_string()),
            _ => {}
        }
        self.window.troubles().await
    }

    /// Stops polling, and waits until what was received is settled, or the drain time-out is over.
    pub async fn drain(&self) {
        self.begin_to_drain();
        _ = self.ended().await;
    }

    /// As [`Self::drain`], without waiting.
    pub(crate) fn begin_to_drain(&self) {
        // Nobody listens any more if it has ended.
        _ = self.wishes.send(());
    }

    /// [`Self::drain`] for programs without a runtime.
    ///
    /// # Panics
    /// On a thread of a tokio runtime.
    pub fn blocking_drain(&self) {
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        runtime.expect("a runtime can be made").block_on(self.drain());
    }

    /// Waits until it has ended.
    ///
    /// # Errors
    /// It could not begin, or a part of it ended again and again.
    pub async fn ended(&self) -> Result<(), ServiceError> {
        match self.once(|phase| matches!(phase, Phase::Ended(_))).await {
            Phase::Ended(end) => end,
            _ => Ok(()),
        }
    }

    /// Where metrics, health and status are served, if they are; known when it is ready.
    pub fn admin_address(&self) -> Option<SocketAddr> {
        match &*self.phase.borrow() {
            Phase::Begun(_, address) => *address,
            _ => None,
        }
    }

    /// Where to see how the actors are, when it is ready.
    #[doc(hidden)]
    pub fn board(&self) -> SupervisorHandle {
        match &*self.phase.borrow() {
            Phase::Begun(board, _) => board.clone(),
            _ => panic!("the service has not begun, or has ended"),
        }
    }

    async fn once(&self, is_wanted: impl Fn(&Phase) -> bool) -> Phase {
        let mut phase = self.phase.clone();
        let found = phase.wait_for(|phase| is_wanted(phase)).await.map(|phase| phase.clone());
        let panicked = "its thread panicked; the log says why".to_owned();
        found.unwrap_or(Phase::Ended(Err(ServiceError::GivenUp(panicked))))
    }
}

fn trouble(reason: String) -> BTreeMap<String, String> {
    BTreeMap::from([("service".to_owned(), reason)])
}

/// From the begin to the end. The admin address is served all the while, and free again before the end is told: who goes on with
/// another configuration may need it.
async fn live(
    plan: Plan,
    mut wishes: UnboundedReceiver<()>,
    phase: &watch::Sender<Phase>,
    window: Window,
) -> Result<(), ServiceError> {
    let metrics = Arc::new(metrics(&plan.config));
    let admin = serve_admin(&plan.config, &metrics, &window)?;
    let address = admin.as_ref().map(AdminServer::address);
    let end = tokio::select! {
        _ = wishes.recv() => Ok(()),
        begun = begin(plan, metrics, window) => match begun {
            Ok(begun) => {
                phase.send_replace(Phase::Begun(begun.actors.board(), address));
                work(begun, wishes).await
            }
            Err(error) => Err(error),
        },
    };
    if let Some(admin) = admin {
        admin.stop().await;
    }
    end
}

async fn work(mut begun: Begun, mut wishes: UnboundedReceiver<()>) -> Result<(), ServiceError> {
    let board = begun.actors.board();
    tokio::select! {
        wish = wishes.recv() => {
            if wish.is_none() {
                begun.drain_timeout = Duration::ZERO;
            }
            drain(begun).await;
            Ok(())
        }
        reason = board.given_up() => {
            tracing::error!(reason, "giving up, so that the platform starts hapax anew");
            drain(begun).await;
            Err(ServiceError::GivenUp(reason))
        }
    }
}

async fn drain(Begun { actors, sending, drain_timeout }: Begun) {
    let seconds = drain_timeout.as_secs();
    match actors.drain(drain_timeout).await {
        0 => tracing::info!("drained; nothing is left in memory"),
        left => tracing::warn!(
            left,
            "not drained within {seconds} s; the queue brings the messages again, and if it has dropped some for their \
             age by then, rewind it, if it can be: what was applied is not applied twice"
        ),
    }
    // It ends when it has sent what the actors, which are gone, have left to it.
    if let Some(sending) = sending {
        _ = tokio::time::timeout(LAST_SPANS, sending).await;
    }
}
