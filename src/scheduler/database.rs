//! Tracks connection use and database availability. Scans of the held table act as health checks.

use std::time::{Duration, Instant};

use crate::support::backoff::{Backoff, Jitter};
use crate::support::breaker::CircuitBreaker;

const SCAN_INTERVAL: Duration = Duration::from_secs(1);
const OUTAGE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

/// The server-side statement timeout of a scan.
pub const SCAN_TIMEOUT: Duration = Duration::from_secs(10);
/// After this long, the scan's connection is presumed dead.
const HUNG_AFTER: Duration = Duration::from_secs(20);
/// A scan that runs this long raises a health issue.
const UNRESPONSIVE_AFTER: Duration = Duration::from_secs(8);
/// Caps the estimate, because a slower scan indicates server load rather than network latency.
const MAX_NETWORK_OVERHEAD: Duration = Duration::from_millis(400);

pub struct Database {
    connections: usize,
    /// Connections in use.
    busy: usize,
    is_down: bool,
    /// Reset by a committed write. A successful scan is not enough, as writes may still fail.
    breaker: CircuitBreaker,
    next_scan: Instant,
    is_scanning: bool,
    /// Nothing may start before the first successful scan, which loads the operators' pauses.
    has_scanned: bool,
    scan_started_at: Instant,
    responsive_at: Instant,
    recent_scan_times: [Duration; 2],
}

impl Database {
    pub fn new(connections: usize, now: Instant, jitter: Jitter) -> Self {
        Self {
            connections,
            busy: 0,
            is_down: false,
            breaker: CircuitBreaker::new(OUTAGE_BACKOFF, jitter),
            next_scan: now,
            is_scanning: false,
            has_scanned: false,
            scan_started_at: now,
            responsive_at: now,
            recent_scan_times: [MAX_NETWORK_OVERHEAD / 2; 2],
        }
    }

    /// Estimates the round-trip time in a transaction. A scan does little work and has fewer
    /// statements than a batch, so its duration is doubled.
    pub fn network_overhead(&self) -> Duration {
        (self.recent_scan_times[0].min(self.recent_scan_times[1]) * 2).min(MAX_NETWORK_OVERHEAD)
    }

    pub fn is_down(&self) -> bool {
        self.is_down
    }

    /// Whether a transaction may start. Only scans run during an outage.
    pub fn has_free_connection(&self) -> bool {
        self.is_usable() && self.busy < self.connections
    }

    pub fn has_last_connection(&self) -> bool {
        self.busy + 1 == self.connections
    }

    pub fn is_usable(&self) -> bool {
        self.has_scanned && !self.is_down
    }

    /// Whether the scan's connection is presumed dead. The rest of the pool probably is too.
    pub fn hangs(&self, now: Instant) -> bool {
        self.is_scanning && now >= self.scan_started_at + HUNG_AFTER
    }

    pub fn is_unresponsive(&self, now: Instant) -> bool {
        self.is_scanning && now >= self.scan_started_at + UNRESPONSIVE_AFTER
    }

    /// When the last successful scan started.
    pub fn responsive_at(&self) -> Instant {
        self.responsive_at
    }

    pub fn begin(&mut self) {
        assert!(self.busy < self.connections, "no connection is free");
        self.busy += 1;
    }

    pub fn end(&mut self) {
        self.busy -= 1;
    }

    pub fn try_begin_scan(&mut self, now: Instant) -> bool {
        let may_scan = !self.is_scanning && now >= self.next_scan && self.busy < self.connections;
        if may_scan {
            self.begin();
            self.is_scanning = true;
            self.scan_started_at = now;
        }
        may_scan
    }

    pub fn end_scan(&mut self, succeeded: bool, now: Instant) {
        self.end();
        self.is_scanning = false;
        self.next_scan = now + SCAN_INTERVAL;
        self.is_down = false;
        if !succeeded {
            return self.mark_down(now);
        }
        self.has_scanned = true;
        self.responsive_at = self.scan_started_at;
        self.recent_scan_times = [self.recent_scan_times[1], now - self.scan_started_at];
    }

    pub fn extend_deadlines(&mut self, time: Duration) {
        self.scan_started_at += time;
    }

    /// Brings the next scan forward, to check whether an error was the start of an outage.
    pub fn scan_soon(&mut self, now: Instant) {
        self.next_scan = self.next_scan.min(now);
    }

    pub fn mark_down(&mut self, now: Instant) {
        if self.is_down {
            return;
        }
        self.is_down = true;
        self.breaker.trip(now, Duration::ZERO);
        self.next_scan = self.breaker.probe_at().unwrap_or(now);
    }

    pub fn on_commit(&mut self) {
        self.breaker.reset();
    }
}
