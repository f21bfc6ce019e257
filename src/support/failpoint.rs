//! Failpoints, at which a drill can block a thread or simulate a lost response. Only the hidden
//! `drill-worker` subcommand can arm one; the configuration and the environment cannot.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(feature = "cli", derive(clap::ValueEnum))]
pub enum FailPoint {
    /// A batch is applied, and not yet committed.
    BeforeCommit,
    /// A batch is committed, and its messages are not yet deleted.
    AfterCommit,
    /// Outbox messages are sent, and their rows are not yet deleted.
    AfterSend,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailAction {
    /// Block the thread until the process is killed.
    Halt,
    /// Block the thread for this duration.
    Pause(Duration),
    /// Treat the completed operation as failed.
    LoseResponse,
}

struct Armed {
    point: FailPoint,
    action: FailAction,
    has_fired: AtomicBool,
}

static ARMED: OnceLock<Armed> = OnceLock::new();

/// Triggers `action` the first time this process reaches `point`. Later calls are ignored.
pub fn arm(point: FailPoint, action: FailAction) {
    _ = ARMED.set(Armed { point, action, has_fired: AtomicBool::new(false) });
}

pub fn announcement(point: FailPoint) -> String {
    format!("fail point {point:?} reached")
}

/// Triggers the failpoint if it is armed. Returns whether the caller must simulate a lost response.
pub fn reach(point: FailPoint) -> bool {
    let Some(armed) = ARMED.get().filter(|armed| armed.point == point) else { return false };
    if armed.has_fired.swap(true, Ordering::SeqCst) {
        return false;
    }
    println!("{}", announcement(point));
    match armed.action {
        FailAction::Halt => loop {
            std::thread::park();
        },
        FailAction::Pause(duration) => {
            std::thread::sleep(duration);
            false
        }
        FailAction::LoseResponse => true,
    }
}
