//! Keeps the events of each ordering key in order, across event types.
//!
//! Each key with events in memory has a lane. Only the lane's first event, its head, is in a type's
//! queue. A batch that takes the head also takes the events of the same type directly behind it.

use std::collections::{BTreeMap, HashMap, VecDeque};

use super::batching::{BatchBuilder, SPLIT_FACTOR};
use super::types::Message;
use crate::event::OrderingKey;

pub struct Lanes<B> {
    lanes: HashMap<OrderingKey, Lane<B>>,
    /// Lanes that need a new head.
    idle: VecDeque<OrderingKey>,
}

struct Lane<B> {
    waiting: VecDeque<Message<B>>,
    /// The number of this key's events that are in a type's queue or in a transaction.
    active: usize,
    /// Limits this key's events per batch. Shrinks after a failed batch, to isolate the cause.
    max_run: usize,
}

/// Events without `order_by` keep their place, and no event overtakes them.
fn precedes<B>(one: &Message<B>, other: &Message<B>) -> bool {
    let rank = |message: &Message<B>| message.position.as_ref()?.rank;
    rank(one).zip(rank(other)).is_some_and(|(one, other)| one < other)
}

impl<B> Lanes<B> {
    pub fn new() -> Self {
        Self { lanes: HashMap::new(), idle: VecDeque::new() }
    }

    pub fn len(&self) -> usize {
        self.lanes.len()
    }

    /// The events that wait behind a head.
    pub fn waiting(&self) -> impl Iterator<Item = &Message<B>> {
        self.lanes.values().flat_map(|lane| &lane.waiting)
    }

    /// Adds a message to its lane. Returns the message if it need not wait for another.
    pub fn enter(&mut self, message: Message<B>) -> Option<Message<B>> {
        let Some(key) = message.key() else { return Some(message) };
        let Some(Lane { waiting, .. }) = self.lanes.get_mut(key) else {
            let lane = Lane { waiting: VecDeque::new(), active: 1, max_run: usize::MAX };
            self.lanes.insert(key.clone(), lane);
            return Some(message);
        };
        let overtaken = waiting.iter().rev().take_while(|other| precedes(&message, other)).count();
        waiting.insert(waiting.len() - overtaken, message);
        None
    }

    /// Records that an active message was applied or is being held.
    pub fn leave(&mut self, message: &Message<B>) {
        let Some(key) = message.key() else { return };
        let lane = self.lanes.get_mut(key).expect("an active message has a lane");
        lane.active -= 1;
        if lane.active == 0 {
            self.idle.push_back(key.clone());
        }
    }

    /// Activates the next event of an idle lane. Removes idle lanes that are empty.
    pub fn next_head(&mut self) -> Option<Message<B>> {
        loop {
            let key = self.idle.pop_front()?;
            let lane = self.lanes.get_mut(&key).expect("an idle lane exists");
            if let Some(head) = lane.waiting.pop_front() {
                lane.active = 1;
                return Some(head);
            }
            self.lanes.remove(&key);
        }
    }

    /// Adds `head` and its successors of the same type to a batch. Adds nothing if an event of
    /// another type has overtaken `head` since it was queued.
    pub fn fill(&mut self, batch: &mut BatchBuilder<B>, head: Message<B>) {
        let Some(key) = head.key().cloned() else { return batch.push(head) };
        let lane = self.lanes.get_mut(&key).expect("a head has a lane");
        let event_type = head.event_type;
        let index = lane.waiting.iter().take_while(|other| precedes(other, &head)).count();
        lane.waiting.insert(index, head);
        lane.active = 0;
        while lane.active < lane.max_run
            && let Some(next) = lane.waiting.front()
            && next.event_type == event_type
            && !next.runs_alone()
            && batch.fits(next)
        {
            lane.waiting.drain(..1).for_each(|next| batch.push(next));
            lane.active += 1;
        }
        lane.max_run = lane.max_run.saturating_mul(2);
        if lane.active == 0 {
            self.idle.push_back(key);
        }
    }

    /// Keeps only the first event of each key from a rolled-back batch, and returns the others to
    /// their lanes. The batch can then be split without changing the order of any key.
    pub fn keep_heads(&mut self, rolled_back: Vec<Message<B>>) -> Vec<Message<B>> {
        let mut successors: BTreeMap<OrderingKey, Vec<Message<B>>> = BTreeMap::new();
        let mut heads = Vec::new();
        for message in rolled_back {
            if let Some(run) = message.key().and_then(|key| successors.get_mut(key)) {
                run.push(message);
            } else {
                successors.extend(message.key().map(|key| (key.clone(), Vec::new())));
                heads.push(message);
            }
        }
        for (key, run) in successors {
            let lane = self.lanes.get_mut(&key).expect("an active message has a lane");
            lane.active -= run.len();
            lane.max_run = (run.len() / SPLIT_FACTOR).max(1);
            run.into_iter().rev().for_each(|message| lane.waiting.push_front(message));
        }
        heads
    }
}
