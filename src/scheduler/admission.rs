//! Admits messages to their type's queue, tracks copies of an event, and holds the overflow.

use std::collections::VecDeque;
use std::time::Duration;

use super::fair_queue::remove_where;
use super::state::Scheduler;
use super::type_index::MANY_TYPES;
use super::types::{EventType, Message, Source};
use crate::outcome::{HoldReason, SUSPECT_DELIVERIES};

/// A held message becomes a dead letter after this many deliveries without a recorded outcome.
const MAX_DELIVERIES: u32 = 9;
/// Messages should wait in memory for at most the visibility timeout divided by this.
const MAX_WAIT_DIVISOR: u32 = 4;

impl<B: Clone> Scheduler<B> {
    /// Queues a message for its type's next batch, unless it must be held or ignored.
    pub(super) fn admit(&mut self, message: Message<B>) {
        let event_type = match message.event_type {
            EventType::Known(event_type) => event_type,
            EventType::Ignored => return self.settle(message),
            EventType::Unknown => {
                return self.hold_buffer.push(message, HoldReason::UnknownType, self.now);
            }
            EventType::Malformed => {
                return self.hold_buffer.push(message, HoldReason::Malformed, self.now);
            }
        };
        if let Some(reason) = self.reason_to_hold(&message, event_type) {
            return self.hold_buffer.push(message, reason, self.now);
        }
        if let Some(copies) = self.in_flight_ids.get_mut(&message.event_hash) {
            match message.source {
                Source::Queue(_) => copies.push_back(message),
                // The attempt in flight may hang, so leave the row available to other instances.
                Source::Table => self.spill(message),
            }
            return;
        }
        self.in_flight_ids.insert(message.event_hash, VecDeque::new());
        if let Some(message) = self.lanes.enter(message) {
            self.enqueue(message, event_type);
        }
    }

    fn enqueue(&mut self, message: Message<B>, event_type: usize) {
        let type_queue = &mut self.types[event_type];
        type_queue.is_ordered |= message.position.is_some();
        if message.runs_alone() {
            type_queue.push_group(vec![message], self.now);
        } else {
            type_queue.waiting.push_back(message);
        }
        self.index.update(event_type, type_queue);
    }

    /// Queues the next event of each ordering key that has none active.
    pub(super) fn advance_lanes(&mut self) {
        while let Some(head) = self.lanes.next_head() {
            let EventType::Known(event_type) = head.event_type else {
                unreachable!("only events with an applier enter a lane")
            };
            match self.reason_to_hold(&head, event_type) {
                Some(reason) => self.hold(head, reason),
                None => self.enqueue(head, event_type),
            }
        }
    }

    /// Holds a message as overflow. This instance leases no rows of its type until the next scan.
    pub(super) fn spill(&mut self, message: Message<B>) {
        if let EventType::Known(event_type) = message.event_type {
            self.types[event_type].has_due_rows = false;
        }
        self.hold_buffer.push(message, HoldReason::Crowded, self.now);
    }

    fn reason_to_hold(&self, message: &Message<B>, event_type: usize) -> Option<HoldReason> {
        let type_queue = &self.types[event_type];
        let is_row = message.source == Source::Table;
        let is_probe = type_queue.is_probe_due(self.now) && (is_row || !type_queue.has_work());
        let reasons = [
            (self.is_drain_over(), HoldReason::Drained),
            (!is_row && message.deliveries >= SUSPECT_DELIVERIES, HoldReason::Suspect),
            (message.deliveries >= MAX_DELIVERIES, HoldReason::GivenUp),
            (type_queue.paused, HoldReason::Paused),
            (type_queue.is_suspended() && !is_probe, HoldReason::TypeClosed),
        ];
        reasons.into_iter().find(|(applies, _)| *applies).map(|(_, reason)| reason)
    }

    /// Marks the event ID as no longer in flight, and admits the next waiting duplicate.
    pub(super) fn release(&mut self, message: &Message<B>) {
        self.lanes.leave(message);
        let event_hash = message.event_hash;
        let mut copies = self.in_flight_ids.remove(&event_hash).unwrap_or_default();
        while let Some(next) = copies.pop_front() {
            self.admit(next);
            if let Some(behind) = self.in_flight_ids.get_mut(&event_hash) {
                return *behind = copies;
            }
        }
    }

    /// Replaces a waiting message with its redelivery, which has the only valid receipt handle. A
    /// message already queued for a batch is not replaced.
    pub(super) fn replace_original(&mut self, mut message: Message<B>) -> Message<B> {
        let is_copy = |old: &Message<B>| old.is_same(&message);
        let behind = self.in_flight_ids.get_mut(&message.event_hash);
        let index = behind.as_ref().and_then(|copies| copies.iter().position(is_copy));
        let old = match (behind, index) {
            (Some(copies), Some(index)) => copies.remove(index),
            _ => self.hold_buffer.take_copy(is_copy),
        };
        if let Some(old) = old {
            self.memory.release(1, old.bytes);
            // The original was in memory all along, so no crash caused the redelivery.
            message.deliveries = 1;
        }
        message
    }

    /// Unblocks waiting duplicates after an in-doubt message is stored. Its own redeliveries are
    /// deleted from the queue, because only the newest receipt handle works.
    pub(super) fn release_in_doubt(&mut self, message: &Message<B>) {
        let behind = self.in_flight_ids.get_mut(&message.event_hash);
        let same = behind.map(|behind| remove_where(behind, |copy| copy.is_same(message)));
        same.into_iter().flatten().for_each(|copy| self.settle(copy));
        self.release(message);
    }

    /// Settles an applied or duplicate message.
    pub(super) fn finish(&mut self, message: Message<B>) {
        self.lanes.leave(&message);
        // A duplicate also wakes its key: the process that applied it may have crashed first.
        if let Some(key) = message.key() {
            self.wakeups.on_commit(key);
        }
        self.progress_at = self.now;
        // The remaining copies only need a duplicate check, so they can run concurrently.
        for copy in self.in_flight_ids.remove(&message.event_hash).unwrap_or_default() {
            self.admit(copy);
            self.in_flight_ids.remove(&message.event_hash);
        }
        self.settle(message);
    }

    /// Holds a message that was admitted earlier.
    pub(super) fn hold(&mut self, message: Message<B>, reason: HoldReason) {
        if reason.is_for_a_person() {
            self.progress_at = self.now;
        }
        // Copies of an in-doubt event must wait until its state is stored.
        if reason != HoldReason::Unclear {
            self.release(&message);
        }
        self.hold_buffer.push(message, reason, self.now);
    }

    /// Frees an applied, held or ignored message. If it came from a queue, schedules its deletion.
    pub(super) fn settle(&mut self, message: Message<B>) {
        match message.source {
            Source::Queue(queue) => self.settled.entry(queue).or_default().push(message),
            Source::Table => self.memory.release(1, message.bytes),
        }
    }

    pub(super) fn hold_waiting(&mut self, event_type: usize, reason: HoldReason) {
        let waiting = self.types[event_type].remove_where(|_| true);
        waiting.into_iter().for_each(|message| self.hold(message, reason));
    }

    /// Checks for overflow after an input. With many busy types, the check is left to the next tick.
    pub(super) fn spill_overflow_if_cheap(&mut self) {
        if self.index.with_work.len() <= MANY_TYPES {
            self.spill_overflow();
        }
    }

    /// Holds the newest messages of the most loaded type until the rest can be applied in time.
    /// Ordered types are exempt, because later events of a key would overtake the held ones.
    pub(super) fn spill_overflow(&mut self) {
        let capacity =
            self.shortest_visibility() / MAX_WAIT_DIVISOR * self.settings.connections as u32;
        let (now, responsive_at) = (self.now, self.database.responsive_at());
        loop {
            let types = self.index.with_work.iter().filter(|index| !self.types[**index].is_ordered);
            let loads = types.map(|&index| (self.types[index].load(responsive_at, now), index));
            if loads.clone().map(|(load, _)| load).sum::<Duration>() <= capacity {
                return;
            }
            let newest =
                loads.max().and_then(|(_, index)| self.types[index].waiting.pop_overflow());
            let newest = newest.expect("a type with load has waiting messages");
            self.release(&newest);
            self.spill(newest);
        }
    }
}
