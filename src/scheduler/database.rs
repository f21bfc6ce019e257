//! The connections, and whether the database can be used.

use std::time::{Duration, Instant};

/// Between two looks at the table while all is well.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// First and longest pause before a look that finds out whether the database can be used again.
const DOWN_PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));

/// The server ends each statement of a look after so long.
pub const LOOK_TIME_LIMIT: Duration = Duration::from_secs(10);
/// A look that takes longer goes nowhere.
const LONGEST_LOOK: Duration = Duration::from_secs(20);
/// A look that takes longer is not answered, or there is a long queue for the server.
const PATIENCE: Duration = Duration::from_secs(8);
/// A look that takes longer than half of this says nothing of the way.
const MAX_DISTANCE: Duration = Duration::from_millis(400);

/// The state of the database, as seen from here.
pub struct Database {
    connections: usize,
    /// Connections in use.
    busy: usize,
    is_down: bool,
    /// The last pause. It grows until something was applied, not only until a look worked.
    pause: Duration,
    next_look: Instant,
    is_looking: bool,
    /// Whether a look worked ever. Before, nobody knows what is paused.
    is_known: bool,
    looked_at: Instant,
    /// When the last look began that worked.
    answered_at: Instant,
    /// What the last two looks took.
    looks: [Duration; 2],
}

impl Database {
    pub fn new(connections: usize, now: Instant) -> Self {
        let pause = DOWN_PAUSES.0;
        Self {
            connections,
            busy: 0,
            is_down: false,
            pause,
            next_look: now,
            is_looking: false,
            is_known: false,
            looked_at: now,
            answered_at: now,
            looks: [MAX_DISTANCE / 2; 2],
        }
    }

    /// What a transaction takes without its work: the way to the database and back, for each statement. A
    /// look is such a transaction, with fewer statements than others.
    pub fn distance(&self) -> Duration {
        (self.looks[0].min(self.looks[1]) * 2).min(MAX_DISTANCE)
    }

    pub fn is_down(&self) -> bool {
        self.is_down
    }

    /// Whether a transaction may begin. While the database is down, only looks may.
    pub fn has_free_connection(&self) -> bool {
        self.is_usable() && self.busy < self.connections
    }

    /// Whether one connection is free, and no more.
    pub fn has_last_connection(&self) -> bool {
        self.busy + 1 == self.connections
    }

    pub fn is_usable(&self) -> bool {
        self.is_known && !self.is_down
    }

    /// Whether a look does not come to an end: its connection leads nowhere, and the others most likely, too.
    pub fn hangs(&self, now: Instant) -> bool {
        self.is_looking && now >= self.looked_at + LONGEST_LOOK
    }

    /// Whether a look is not answered.
    pub fn is_silent(&self, now: Instant) -> bool {
        self.is_looking && now >= self.looked_at + PATIENCE
    }

    /// The database has answered to a question of then.
    pub fn answered_at(&self) -> Instant {
        self.answered_at
    }

    pub fn begin(&mut self) {
        assert!(self.busy < self.connections, "no connection is free");
        self.busy += 1;
    }

    pub fn end(&mut self) {
        self.busy -= 1;
    }

    /// Begins a look if it is time for one.
    pub fn begin_look(&mut self, now: Instant) -> bool {
        let may_look = !self.is_looking && now >= self.next_look && self.busy < self.connections;
        if may_look {
            self.begin();
            self.is_looking = true;
            self.looked_at = now;
        }
        may_look
    }

    pub fn end_look(&mut self, worked: bool, now: Instant) {
        self.end();
        self.is_looking = false;
        self.next_look = now + LOOK_INTERVAL;
        self.is_down = false;
        if !worked {
            return self.goes_down(now);
        }
        self.is_known = true;
        self.answered_at = self.looked_at;
        self.looks = [self.looks[1], now - self.looked_at];
    }

    pub fn was_asleep(&mut self, time: Duration) {
        self.looked_at += time;
    }

    /// A connection ended: perhaps all did.
    pub fn look_soon(&mut self, now: Instant) {
        self.next_look = self.next_look.min(now);
    }

    /// A transaction found that the database cannot be used.
    pub fn goes_down(&mut self, now: Instant) {
        if self.is_down {
            return;
        }
        self.is_down = true;
        self.next_look = now + self.pause;
        self.pause = (self.pause * 2).min(DOWN_PAUSES.1);
    }

    /// A transaction changed something.
    pub fn works(&mut self) {
        self.pause = DOWN_PAUSES.0;
    }
}
