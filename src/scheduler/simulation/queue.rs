//! A queue that hands out the oldest message first, and again what was not deleted.

use std::collections::VecDeque;
use std::time::Instant;

use super::{Address, Event, Fact};

/// A long poll.
#[derive(Clone, Copy)]
pub struct Poll {
    pub to: Address,
    pub queue: usize,
    pub count: usize,
    pub number: usize,
}

#[derive(Default)]
pub struct Queue {
    pub visible: VecDeque<Event>,
    /// With the end of the visibility time-out, which is the same for all: so they are in order.
    pub invisible: VecDeque<(Instant, Event)>,
    /// Polls that wait for a message.
    pub polls: VecDeque<Poll>,
}

impl Queue {
    pub fn bring_again(&mut self, now: Instant, facts: &[Fact]) {
        let mut due = Vec::new();
        while let Some((_, event)) = self.invisible.pop_front_if(|(at, _)| *at <= now) {
            if !facts[event as usize].is_deleted {
                due.push(event);
            }
        }
        due.into_iter().rev().for_each(|event| self.visible.push_front(event));
    }

    /// Whether the poll still waited.
    pub fn stop_waiting(&mut self, poll: &Poll) -> bool {
        let waited = self.polls.len();
        self.polls.retain(|other| other.number != poll.number);
        self.polls.len() < waited
    }
}
