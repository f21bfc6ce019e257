//! Limits invalid tokens per client address.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::time::Duration;

use tokio::time::Instant;

const WINDOW: Duration = Duration::from_secs(1);
/// Invalid tokens allowed per address within the window.
pub const MAX_FAILURES: usize = 10;
/// The most failures remembered. Beyond this limit, the oldest failure is dropped.
const CAPACITY: usize = 4096;

/// Recent authentication failures, oldest first.
#[derive(Default)]
pub struct Throttle(VecDeque<(Instant, Option<IpAddr>)>);

impl Throttle {
    pub fn is_blocked(&self, peer: Option<IpAddr>) -> bool {
        let now = Instant::now();
        let recent = self.0.iter().rev().take_while(|(at, _)| now - *at < WINDOW);
        recent.filter(|(_, address)| *address == peer).count() >= MAX_FAILURES
    }

    pub fn record_failure(&mut self, peer: Option<IpAddr>) {
        if self.0.len() == CAPACITY {
            self.0.pop_front();
        }
        self.0.push_back((Instant::now(), peer));
    }
}
