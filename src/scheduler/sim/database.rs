//! A simulated database: claims, held messages, and two CPU cores shared by all transactions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::model::{Event, MESSAGE_BYTES, new_message};
use crate::event::{OrderingKey, Position};
use crate::outcome::{HoldReason, NextTry, SUSPECT_DELIVERIES};
use crate::scheduler::types::{HeldSummary, Message, Source, Wake};

const EVENT_COST: Duration = Duration::from_micros(20);
/// The fixed CPU cost of a transaction, as a number of events.
const TRANSACTION_EVENTS: u32 = 20;
const CORES: u32 = 2;
/// Network and disk time per transaction.
const WAIT: Duration = Duration::from_millis(2);
const MAX_SUSPECTS: usize = 16;
const LEASE: Duration = Duration::from_secs(60);
/// The most extra time added to a lease to stagger expiry.
const MAX_LEASE_JITTER: Duration = Duration::from_secs(30);
const MAX_BACKOFF: Duration = Duration::from_secs(60);

struct Row {
    position: Option<Position>,
    woken: bool,
    event_type: usize,
    next_try: Option<Instant>,
    attempts: u32,
    deliveries: u32,
    has_failed: bool,
}

pub struct Database {
    claims: BTreeSet<Event>,
    rows: BTreeMap<Event, Row>,
    /// By event type, ordered by the time of the next attempt.
    due: Vec<BTreeSet<(Instant, Event)>>,
    by_key: BTreeSet<(OrderingKey, Event)>,
    running: u32,
}

impl Database {
    pub fn new(types: usize) -> Self {
        Self {
            claims: BTreeSet::new(),
            rows: BTreeMap::new(),
            due: vec![BTreeSet::new(); types],
            by_key: BTreeSet::new(),
            running: 0,
        }
    }

    /// Starts a transaction and returns its duration under the current load.
    pub fn begin(&mut self, events: usize) -> Duration {
        self.running += 1;
        self.batch_time(events)
    }

    pub fn end(&mut self) {
        self.running -= 1;
    }

    pub fn batch_time(&self, events: usize) -> Duration {
        let cost = EVENT_COST * (TRANSACTION_EVENTS + events as u32);
        WAIT + cost * self.running.max(CORES) / CORES
    }

    pub fn has_claim(&self, event: Event) -> bool {
        self.claims.contains(&event)
    }

    /// Whether the event is applied or held, so that its message can safely leave the queue.
    pub fn is_stored(&self, event: Event) -> bool {
        self.has_claim(event) || self.rows.contains_key(&event)
    }

    pub fn rows(&self) -> usize {
        self.rows.len()
    }

    /// Excludes events that have since been applied through another copy.
    pub fn dead_letters(&self) -> impl Iterator<Item = Event> {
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
        if let Some(position) = &row.position {
            self.by_key.remove(&(position.key.clone(), event));
        }
        if let Some(at) = row.next_try {
            assert!(self.due[row.event_type].remove(&(at, event)));
        }
        Some(row)
    }

    /// Inserts a queue message unless it is already held, or updates a leased row.
    pub fn hold(
        &mut self,
        message: &Message<Event>,
        event_type: usize,
        reason: HoldReason,
        now: Instant,
    ) {
        let event = message.body;
        let is_row = message.source == Source::Table;
        let attempts = self.rows.get(&event).map(|row| row.attempts);
        if attempts.is_some() != is_row {
            return;
        }
        let attempts = attempts.unwrap_or(0);
        let next_try = match reason.next_try() {
            NextTry::AtOnce => Some(now),
            NextTry::AfterPause
                if message.position.is_some()
                    && self.rows.get(&event).is_none_or(|row| row.woken) =>
            {
                Some(now)
            }
            NextTry::AfterPause => {
                Some(now + Duration::from_secs(1 << attempts.min(6)).min(MAX_BACKOFF))
            }
            NextTry::ByPerson => None,
        };
        self.remove(event);
        self.insert(
            event,
            Row {
                position: message.position.clone(),
                woken: false,
                event_type,
                next_try,
                attempts,
                deliveries: message.deliveries,
                has_failed: message.has_failed,
            },
        );
    }

    fn insert(&mut self, event: Event, row: Row) {
        if let Some(at) = row.next_try {
            self.due[row.event_type].insert((at, event));
        }
        self.by_key.extend(row.position.iter().map(|position| (position.key.clone(), event)));
        self.rows.insert(event, row);
    }

    pub fn scan(&self, now: Instant) -> HeldSummary {
        let is_due =
            |event_type: &usize| self.due[*event_type].first().is_some_and(|(at, _)| *at <= now);
        let due = (0..self.due.len()).filter(is_due).collect();
        // Dead letters have no next attempt, so `self.due` excludes them.
        let held = (0..self.due.len()).filter(|event_type| !self.due[*event_type].is_empty());
        let bytes = (self.rows.len() * MESSAGE_BYTES) as u64;
        HeldSummary { due, held: held.collect(), bytes, ..HeldSummary::default() }
    }

    pub fn lease(&mut self, event_type: usize, count: usize, now: Instant) -> Vec<Message<Event>> {
        let due = self.due[event_type].iter().take_while(|(at, _)| *at <= now).take(count);
        let is_suspect = |event: &Event| self.rows[event].deliveries >= SUSPECT_DELIVERIES;
        let mut events: Vec<Event> = due.map(|(_, event)| *event).collect();
        let of_suspects = events.first().is_some_and(is_suspect);
        events.truncate(if of_suspects { MAX_SUSPECTS } else { count });
        events.retain(|event| is_suspect(event) == of_suspects);
        self.lease_rows(events, now)
    }

    /// Returns the leased messages and the keys that have more due rows.
    pub fn wake(&mut self, wake: &Wake, now: Instant) -> (Vec<Message<Event>>, Vec<OrderingKey>) {
        let mut due = BTreeSet::new();
        let committed = wake.committed.iter().map(|key| (key, true));
        for (key, is_committed) in committed.chain(wake.rechecks.iter().map(|key| (key, false))) {
            let events = self.by_key.range((key.clone(), 0)..=(key.clone(), Event::MAX));
            for event in events.map(|(_, event)| *event).collect::<Vec<_>>() {
                let mut row = self.remove(event).expect("an indexed event has a row");
                row.woken |= is_committed;
                if is_committed && row.deliveries == 0 {
                    row.next_try = row.next_try.map(|_| now);
                }
                if row.next_try.is_some_and(|at| at <= now)
                    && !wake.suspended_types.contains(&row.event_type)
                {
                    due.insert((key, row.position.as_ref().and_then(|it| it.rank), event));
                }
                self.insert(event, row);
            }
        }
        let events = due.iter().take(wake.count).map(|(.., event)| *event).collect();
        let remaining = due.into_iter().skip(wake.count).map(|(key, ..)| key.clone());
        (self.lease_rows(events, now), remaining.collect())
    }

    fn lease_rows(&mut self, events: Vec<Event>, now: Instant) -> Vec<Message<Event>> {
        let lease = |event: Event| {
            let mut row = self.remove(event).expect("a due event has a row");
            row.attempts += 1;
            row.woken = false;
            row.deliveries += 1;
            let mixed = (event ^ row.attempts << 20).wrapping_mul(2_654_435_761) >> 16;
            let next_try = now + LEASE + MAX_LEASE_JITTER * (mixed % 1_000) / 1_000;
            row.next_try = Some(next_try);
            let message = new_message(event, row.event_type, Source::Table, next_try);
            let message = Message { position: row.position.clone(), ..message };
            let (deliveries, has_failed) = (row.deliveries, row.has_failed);
            self.insert(event, row);
            Message { deliveries, has_failed, ..message }
        };
        events.into_iter().map(lease).collect()
    }
}
