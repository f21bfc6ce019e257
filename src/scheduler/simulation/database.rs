//! Claims, the table of parked messages, and two processor cores that all transactions share.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::{Event, Letter, MESSAGE_BYTES, letter};
use crate::outcome::{HoldReason, NextTry, SUSPECT_DELIVERIES};
use crate::scheduler::{Source, Table};

/// What an event costs in a transaction.
const EVENT_COST: Duration = Duration::from_micros(20);
/// What a transaction costs, in events.
const TRANSACTION_EVENTS: u32 = 20;
const CORES: u32 = 2;
/// What a transaction waits for round trips and the disk.
const WAIT: Duration = Duration::from_millis(2);
const MAX_SUSPECTS: usize = 16;
/// A row that was taken is left alone for so long.
const LEASE: Duration = Duration::from_secs(60);
/// It is left alone for up to this time longer, each row for another.
const MAX_DELAY: Duration = Duration::from_secs(30);
const MAX_PAUSE: Duration = Duration::from_secs(60);

struct Row {
    event_type: usize,
    next_try: Option<Instant>,
    tries: u32,
    deliveries: u32,
    has_failed: bool,
}

pub struct Database {
    claims: BTreeSet<Event>,
    rows: BTreeMap<Event, Row>,
    /// By type, in the order of their next tries.
    due: Vec<BTreeSet<(Instant, Event)>>,
    running: u32,
}

impl Database {
    pub fn new(types: usize) -> Self {
        Self {
            claims: BTreeSet::new(),
            rows: BTreeMap::new(),
            due: vec![BTreeSet::new(); types],
            running: 0,
        }
    }

    /// Begins a transaction and tells how long it takes beside those that run.
    pub fn begin(&mut self, events: usize) -> Duration {
        self.running += 1;
        self.set_time(events)
    }

    pub fn end(&mut self) {
        self.running -= 1;
    }

    pub fn set_time(&self, events: usize) -> Duration {
        let cost = EVENT_COST * (TRANSACTION_EVENTS + events as u32);
        WAIT + cost * self.running.max(CORES) / CORES
    }

    pub fn has_claim(&self, event: Event) -> bool {
        self.claims.contains(&event)
    }

    /// Whether a message may leave its queue.
    pub fn knows(&self, event: Event) -> bool {
        self.has_claim(event) || self.rows.contains_key(&event)
    }

    pub fn rows(&self) -> usize {
        self.rows.len()
    }

    /// Events whose rows wait for a person, but for those that were applied meanwhile.
    pub fn for_persons(&self) -> impl Iterator<Item = Event> {
        let rows = self.rows.iter().filter(|(_, row)| row.next_try.is_none());
        rows.map(|(event, _)| *event).filter(|event| !self.claims.contains(event))
    }

    /// Claims an event and removes its row. False if it was claimed before.
    pub fn claim(&mut self, event: Event) -> bool {
        self.remove(event);
        self.claims.insert(event)
    }

    fn remove(&mut self, event: Event) -> Option<Row> {
        let row = self.rows.remove(&event)?;
        if let Some(at) = row.next_try {
            assert!(self.due[row.event_type].remove(&(at, event)));
        }
        Some(row)
    }

    /// Does nothing if the row is there, unless it is the row itself that comes back.
    pub fn park(&mut self, message: &Letter, event_type: usize, reason: HoldReason, now: Instant) {
        let event = message.body;
        let is_row = message.source == Source::Table;
        let tries = self.rows.get(&event).map(|row| row.tries);
        if tries.is_some() != is_row {
            return;
        }
        let tries = tries.unwrap_or(0);
        let next_try = match reason.next_try() {
            NextTry::AtOnce => Some(now),
            NextTry::AfterPause => {
                Some(now + Duration::from_secs(1 << tries.min(6)).min(MAX_PAUSE))
            }
            NextTry::ByPerson => None,
        };
        self.remove(event);
        self.insert(
            event,
            Row {
                event_type,
                next_try,
                tries,
                deliveries: message.deliveries,
                has_failed: message.has_failed,
            },
        );
    }

    fn insert(&mut self, event: Event, row: Row) {
        if let Some(at) = row.next_try {
            self.due[row.event_type].insert((at, event));
        }
        self.rows.insert(event, row);
    }

    pub fn look(&self, now: Instant) -> Table {
        let is_due =
            |event_type: &usize| self.due[*event_type].first().is_some_and(|(at, _)| *at <= now);
        let due = (0..self.due.len()).filter(is_due).collect();
        // Those that failed for good have no next try, and are in none of these.
        let held = (0..self.due.len()).filter(|event_type| !self.due[*event_type].is_empty());
        let bytes = (self.rows.len() * MESSAGE_BYTES) as u64;
        Table { due, held: held.collect(), bytes, ..Table::default() }
    }

    pub fn take(&mut self, event_type: usize, count: usize, now: Instant) -> Vec<Letter> {
        let due = self.due[event_type].iter().take_while(|(at, _)| *at <= now).take(count);
        let is_suspect = |event: &Event| self.rows[event].deliveries >= SUSPECT_DELIVERIES;
        let mut events: Vec<Event> = due.map(|(_, event)| *event).collect();
        let of_suspects = events.first().is_some_and(is_suspect);
        events.truncate(if of_suspects { MAX_SUSPECTS } else { count });
        events.retain(|event| is_suspect(event) == of_suspects);
        let take = |event: Event| {
            let mut row = self.remove(event).expect("it is due");
            row.tries += 1;
            row.deliveries += 1;
            let mixed = (event ^ row.tries << 20).wrapping_mul(2_654_435_761) >> 16;
            let next_try = now + LEASE + MAX_DELAY * (mixed % 1_000) / 1_000;
            row.next_try = Some(next_try);
            let letter = letter(event, event_type, Source::Table, next_try);
            let (deliveries, has_failed) = (row.deliveries, row.has_failed);
            self.insert(event, row);
            Letter { deliveries, has_failed, ..letter }
        };
        events.into_iter().map(take).collect()
    }
}
