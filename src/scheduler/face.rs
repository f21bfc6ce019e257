//! What goes into the mind and what comes out of it.

use std::time::{Duration, Instant};

use crate::outcome::HoldReason;
use crate::outcome::Verdict;

/// What the mind is told once.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Number of queues; they are numbered from 0.
    pub queues: usize,
    /// Number of event types that have an applier here; they are numbered from 0.
    pub event_types: usize,
    /// Those of them whose events have a transaction each.
    pub lone_types: Vec<usize>,
    /// Connections to the database: 1 on SQLite.
    pub connections: usize,
    /// The visibility time-out of the queues, until their messages tell.
    pub visibility: Duration,
    /// Messages in memory at most, with those that were asked for.
    pub max_messages: usize,
    /// Their bytes at most.
    pub max_bytes: usize,
    /// Bytes in the table of parked messages at most.
    pub max_parked_bytes: u64,
    /// What the table was asked and has not answered for so long, it never will.
    pub silent_after: Duration,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            queues: 1,
            event_types: 1,
            lone_types: Vec::new(),
            connections: 8,
            visibility: Duration::from_secs(30),
            max_messages: 4_096,
            max_bytes: 64 << 20,
            max_parked_bytes: 10 << 30,
            silent_after: Duration::from_secs(120),
        }
    }
}

/// A message that waits for its verdict.
#[derive(Debug, Clone)]
pub struct Message<B> {
    /// Who brought it.
    pub source: Source,
    /// Which applier it is for.
    pub event_type: EventType,
    /// A hash of its event id. Messages of the same hash are never in two transactions.
    pub event_hash: u64,
    /// A hash of the queue's id of it, which is the same each time that it is delivered.
    pub message_hash: u64,
    /// What it takes in memory.
    pub bytes: usize,
    /// When its source may hand it out again: the end of its visibility time-out, or the next try
    /// that stands in its row.
    pub returns_at: Instant,
    /// How often it was handed out without an end that somebody saw, this time included. A queue's
    /// count, or 1; a row keeps the count with which it was parked, and each taking adds one.
    pub deliveries: u32,
    /// Whether it failed alone before. False from a queue; a row keeps what it was parked with.
    pub has_failed: bool,
    /// Whether a transaction of it ended before hapax could end it: then its claim is no proof that it took effect.
    pub is_doubtful: bool,
    /// Whatever the actors need. The mind never looks at it.
    pub body: B,
}

impl<B> Message<B> {
    /// Whether a queue brought the same message again.
    pub fn is_same(&self, other: &Self) -> bool {
        self.source == other.source && self.message_hash == other.message_hash
    }
}

/// Who brought a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// A queue, by number.
    Queue(usize),
    /// The table of parked messages.
    Table,
}

/// Which applier a message is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EventType {
    /// The one of this number.
    Known(usize),
    /// None here. Another instance may have one.
    Unknown,
    /// None, because nobody wants it. It is deleted.
    Ignored,
    /// None can be: it is no event.
    Malformed,
}

/// What is to be done. All but [`Do::Poll`] and [`Do::Delete`] use one connection to the database,
/// and there are never more of them than connections. Each is answered by one [`Input`], but for
/// [`Do::Delete`]: its answers add up to its messages.
#[derive(Debug)]
pub enum Do<B> {
    /// Ask a queue for up to `count` messages. Answer: `Polled` or `PollFailed`.
    Poll {
        /// Its number.
        queue: usize,
        /// Messages at most.
        count: usize,
    },
    /// Apply messages of one type in one transaction that ends by itself after `time_limit`. It also
    /// deletes the rows of those that come from the table, if they are applied or were before. Answer:
    /// `Tried`.
    Apply {
        /// Tells the answer whose it is.
        batch: u64,
        /// Its number.
        event_type: usize,
        /// All of that type.
        messages: Vec<Message<B>>,
        /// How long it may take.
        time_limit: Duration,
    },
    /// Delete messages at their queue. Answers: `Deleted` and `NotDeleted`.
    Delete {
        /// Its number.
        queue: usize,
        /// All of that queue.
        messages: Vec<Message<B>>,
    },
    /// Insert rows into the table, or renew those that come from it, with the next try that
    /// [`HoldReason::next_try`] names. Answer: `Parked`.
    Park {
        /// With the reasons.
        messages: Vec<(Message<B>, HoldReason)>,
    },
    /// Ask the table what is due. While the database is down this also writes, to find out whether it can be used
    /// again. Answer: `Looked`.
    Look,
    /// Take up to `count` due rows of a type from the table. Their next try is put off for longer than
    /// they may be here, and each for another time: if one of them kills the process, the others are
    /// not taken with it again. Answer: `Taken`.
    Take {
        /// Its number.
        event_type: usize,
        /// Rows at most.
        count: usize,
        /// How long they may be here.
        lease: Duration,
    },
}

/// What happened. Messages come back by value, also from a transaction that failed or panicked.
#[derive(Debug)]
pub enum Input<B> {
    /// A queue answered, perhaps with nothing.
    Polled {
        /// Its number.
        queue: usize,
        /// What it gave.
        messages: Vec<Message<B>>,
        /// Its visibility time-out, as its messages tell.
        visibility: Option<Duration>,
    },
    /// Earlier actors had these of a queue, and have ended before they were settled.
    Left {
        /// They.
        messages: Vec<Message<B>>,
    },
    /// A queue could not be asked, or wants to be left alone for at least `wait`.
    PollFailed {
        /// Its number.
        queue: usize,
        /// How long to leave it alone at least.
        wait: Duration,
    },
    /// A transaction ended. If it failed and nobody knows by which message, those that are not settled have the
    /// same verdict.
    Tried {
        /// The one of [`Do::Apply`].
        batch: u64,
        /// All that were in it.
        messages: Vec<(Message<B>, Verdict)>,
    },
    /// So many messages were deleted.
    Deleted {
        /// The number of their queue.
        queue: usize,
        /// How many.
        count: usize,
    },
    /// A queue did not delete what it was told to.
    NotDeleted {
        /// Its number.
        queue: usize,
        /// So many are given up, for their handles are dead. The others are tried again.
        given_up: usize,
    },
    /// Messages were parked, or none of them was.
    Parked {
        /// All that were to be.
        messages: Vec<(Message<B>, HoldReason)>,
        /// Whether they are.
        result: Result<(), ParkError>,
    },
    /// What the table has. `None`: the database cannot be used.
    Looked {
        /// What it has.
        table: Option<Table>,
    },
    /// Due rows of a type; fewer than the `count` asked for if there are no more. `None`: as for
    /// `Looked`.
    Taken {
        /// Its number.
        event_type: usize,
        /// How many were asked for.
        count: usize,
        /// What there was.
        messages: Option<Vec<Message<B>>>,
    },
    /// Poll no more. Apply what waits until `until`, then park the rest.
    Drain {
        /// The end of applying.
        until: Instant,
    },
}

/// Why messages could not be parked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ParkError {
    /// At least one of them cannot be stored.
    Refused,
    /// The database cannot be used.
    Down,
}

/// What the table of parked messages has, and what a person has paused.
#[derive(Debug, Clone, Default)]
pub struct Table {
    /// Event types that have due rows.
    pub due: Vec<usize>,
    /// Event types that have rows which are tried again by themselves.
    pub held: Vec<usize>,
    /// Bytes of all its rows, roughly.
    pub bytes: u64,
    /// Event types whose events are parked untried.
    pub paused_types: Vec<usize>,
    /// Queues that are not polled.
    pub paused_queues: Vec<usize>,
}
