//! Waiting for conditions with a timeout.

use std::future::Future;
use std::time::{Duration, Instant};

/// The default timeout for waiting on a condition.
pub const DEADLINE: Duration = Duration::from_secs(120);

pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    actix::System::new().block_on(future)
}

/// Polls until `condition` is true. Panics with `description` after [`DEADLINE`].
pub async fn eventually(description: &str, mut condition: impl FnMut() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(
            start.elapsed() < DEADLINE,
            "timed out after {DEADLINE:?} waiting until {description}"
        );
        // Long waits poll less often, which leaves CPU time for the other tests.
        let interval = start.elapsed() / 20;
        tokio::time::sleep(interval.clamp(Duration::from_millis(10), Duration::from_millis(100)))
            .await;
    }
}
