//! A simulated FIFO queue that redelivers messages until they are deleted.

use std::collections::VecDeque;
use std::time::Instant;

use super::model::{Address, Event, EventRecord};

#[derive(Clone, Copy)]
pub struct Poll {
    pub to: Address,
    pub queue: usize,
    pub count: usize,
    pub index: usize,
}

#[derive(Default)]
pub struct Queue {
    pub visible: VecDeque<Event>,
    /// Ordered by the time at which each message becomes visible again.
    pub invisible: VecDeque<(Instant, Event)>,
    pub polls: VecDeque<Poll>,
}

impl Queue {
    pub fn redeliver(&mut self, now: Instant, records: &[EventRecord]) {
        let mut due = Vec::new();
        while let Some((_, event)) = self.invisible.pop_front_if(|(at, _)| *at <= now) {
            if !records[event as usize].is_deleted {
                due.push(event);
            }
        }
        due.into_iter().rev().for_each(|event| self.visible.push_front(event));
    }

    /// Returns whether the poll was still waiting.
    pub fn stop_waiting(&mut self, poll: &Poll) -> bool {
        let waited = self.polls.len();
        self.polls.retain(|other| other.index != poll.index);
        self.polls.len() < waited
    }
}
