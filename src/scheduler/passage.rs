//! The ways into memory and out of it.

use std::collections::VecDeque;
use std::time::Duration;

use super::work::take_out;
use super::{EventType, Message, Mind, Source, Work};
use crate::outcome::{HoldReason, SUSPECT_DELIVERIES};

/// A row that was taken this often without anybody seeing what became of it is left to a person.
const MAX_DELIVERIES: u32 = 9;
/// A transaction is not taken for frozen before this time: it may wait for a connection.
const SHORTEST_PATIENCE: Duration = Duration::from_secs(10);
/// A drain leaves a transaction that is under way at its end so much time more.
const LAST_PATIENCE: Duration = Duration::from_secs(1);
/// What waits in memory is applied within this part of the visibility time-out.
const WAITING_PART: u32 = 4;

impl<B: Clone> Mind<B> {
    /// Lets a message wait for its type's next batch, if it may.
    pub(super) fn admit(&mut self, message: Message<B>) {
        let event_type = match message.event_type {
            EventType::Known(event_type) => event_type,
            EventType::Ignored => return self.settle(message),
            EventType::Unknown => {
                return self.parking.push(message, HoldReason::UnknownType, self.now);
            }
            EventType::Malformed => {
                return self.parking.push(message, HoldReason::Malformed, self.now);
            }
        };
        if let Some(reason) = self.reason_to_park(&message, event_type) {
            return self.parking.push(message, reason, self.now);
        }
        if let Some(copies) = self.awaited.get_mut(&message.event_hash) {
            match message.source {
                Source::Queue(_) => copies.push_back(message),
                // The try that is under way may hang, and another process end what it left.
                Source::Table => self.leave_to_others(message),
            }
            return;
        }
        self.awaited.insert(message.event_hash, VecDeque::new());
        let is_suspect = message.deliveries >= SUSPECT_DELIVERIES;
        match is_suspect || message.has_failed {
            true => self.types[event_type].put_group(vec![message], self.now),
            false => self.types[event_type].waiting.push_back(message),
        }
    }

    /// Gives a message to whoever looks first.
    fn leave_to_others(&mut self, message: Message<B>) {
        if let EventType::Known(event_type) = message.event_type {
            self.types[event_type].has_due_rows = false;
        }
        self.parking.push(message, HoldReason::Crowded, self.now);
    }

    fn reason_to_park(&self, message: &Message<B>, event_type: usize) -> Option<HoldReason> {
        let work = &self.types[event_type];
        let is_row = message.source == Source::Table;
        let is_probe = work.is_probe_due(self.now) && (is_row || !work.has_work());
        let reasons = [
            (self.is_drain_over(), HoldReason::Drained),
            (!is_row && message.deliveries >= SUSPECT_DELIVERIES, HoldReason::Suspect),
            (message.deliveries >= MAX_DELIVERIES, HoldReason::GivenUp),
            (work.paused, HoldReason::Paused),
            (work.is_closed() && !is_probe, HoldReason::TypeClosed),
        ];
        reasons.into_iter().find(|(is_so, _)| *is_so).map(|(_, reason)| reason)
    }

    /// An event id has its verdict, or is not waited for any more: the next copy may be tried.
    fn release(&mut self, event_hash: u64) {
        let mut copies = self.awaited.remove(&event_hash).unwrap_or_default();
        while let Some(next) = copies.pop_front() {
            self.admit(next);
            if let Some(behind) = self.awaited.get_mut(&event_hash) {
                return *behind = copies;
            }
        }
    }

    /// A message that its queue brings again takes the place of the one that waits here, for only the last receipt
    /// handle deletes it. One that is about to be tried stays, and finds its copy behind it.
    pub(super) fn replace(&mut self, mut message: Message<B>) -> Message<B> {
        let is_copy = |old: &Message<B>| old.is_same(&message);
        let behind = self.awaited.get_mut(&message.event_hash);
        let place = behind.as_ref().and_then(|copies| copies.iter().position(is_copy));
        let old = match (behind, place) {
            (Some(copies), Some(place)) => copies.remove(place),
            _ => self.parking.take_copy(is_copy),
        };
        if let Some(old) = old {
            self.memory.leave(1, old.bytes);
            // It was here all the time, and ended no process.
            message.deliveries = 1;
        }
        message
    }

    /// That a message may have taken effect is written down: copies of its event may be tried. What its queue brought again
    /// meanwhile is the same message, and its last receipt handle deletes it.
    pub(super) fn release_written(&mut self, message: &Message<B>) {
        let behind = self.awaited.get_mut(&message.event_hash);
        let same = behind.map(|behind| take_out(behind, |copy| copy.is_same(message)));
        same.into_iter().flatten().for_each(|copy| self.settle(copy));
        self.release(message.event_hash);
    }

    /// A message was applied, now or before.
    pub(super) fn finish(&mut self, message: Message<B>) {
        self.decided_at = self.now;
        // Its copies are only compared from now on, so none of them waits for another.
        for copy in self.awaited.remove(&message.event_hash).unwrap_or_default() {
            self.admit(copy);
            self.awaited.remove(&message.event_hash);
        }
        self.settle(message);
    }

    /// A message that waited is parked.
    pub(super) fn give_up(&mut self, message: Message<B>, reason: HoldReason) {
        if reason.is_for_a_person() {
            self.decided_at = self.now;
        }
        // Copies of what may have taken effect wait until that is written down.
        if reason != HoldReason::Unclear {
            self.release(message.event_hash);
        }
        self.parking.push(message, reason, self.now);
    }

    /// A message has its effect, or its copy in the table, or is not wanted.
    pub(super) fn settle(&mut self, message: Message<B>) {
        match message.source {
            Source::Queue(queue) => self.settled.entry(queue).or_default().push(message),
            Source::Table => self.memory.leave(1, message.bytes),
        }
    }

    pub(super) fn park_waiting(&mut self, event_type: usize, reason: HoldReason) {
        let waiting = self.types[event_type].take_out(|_| true);
        waiting.into_iter().for_each(|message| self.give_up(message, reason));
    }

    /// While there is more than can be applied in time, the type that takes longest parks its newest.
    pub(super) fn park_crowd(&mut self) {
        let in_time = self.shortest_visibility() / WAITING_PART * self.settings.connections as u32;
        let (now, answered_at) = (self.now, self.database.answered_at());
        let load = |work: &Work<B>| work.load(answered_at, now);
        while self.types.iter().map(load).sum::<Duration>() > in_time {
            let longest = self.types.iter_mut().max_by_key(|work| load(work));
            let newest = longest.and_then(|work| work.waiting.pop_back());
            let newest = newest.expect("what takes time has messages");
            self.release(newest.event_hash);
            self.leave_to_others(newest);
        }
    }

    pub(super) fn see_what_time_brings(&mut self) {
        let is_forgotten = self.memory.messages > 0 || self.awaited.is_empty();
        debug_assert!(is_forgotten, "an event id is awaited of which no message is here");
        let all_fail = !self.types.is_empty() && self.types.iter().all(Work::is_failing);
        if self.memory.messages == 0 && !all_fail {
            self.decided_at = self.now;
        }
        self.give_up_frozen();
        if self.is_drain_over() {
            (0..self.types.len())
                .for_each(|event_type| self.park_waiting(event_type, HoldReason::Drained));
        }
        self.renew_rows();
        // While memory is full, nothing else may happen.
        self.park_crowd();
    }

    /// A transaction that does not end keeps its connection, and others of its type may do the same. What is in it is held
    /// as it was received, for nobody knows whether its queue still has it: if it ever is committed, the next try finds a
    /// duplicate.
    fn give_up_frozen(&mut self) {
        let now = self.now;
        let patience = self.longest_visibility().max(SHORTEST_PATIENCE);
        let is_last_moment = self.drain_until.is_some_and(|until| now >= until + LAST_PATIENCE);
        let mut frozen = Vec::new();
        for batch in self.batches.values_mut() {
            if is_last_moment || now >= batch.began_at + patience {
                frozen.extend(batch.messages.take().map(|messages| (batch.event_type, messages)));
            }
        }
        for (event_type, messages) in frozen {
            self.types[event_type].frozen += 1;
            self.types[event_type].close(now);
            self.park_waiting(event_type, HoldReason::TypeClosed);
            messages.iter().for_each(|message| self.release(message.event_hash));
            let is_to_blame = messages.len() == 1 && !is_last_moment;
            for message in messages {
                match message.source {
                    // Its row is there, and comes again.
                    Source::Table => self.settle(message),
                    // It is tried again later each time, as one that fails.
                    Source::Queue(_) if is_to_blame => {
                        let message = Message { has_failed: true, ..message };
                        self.parking.push(message, HoldReason::Failing, now);
                    }
                    Source::Queue(_) => self.admit(message),
                }
            }
        }
    }

    fn is_drain_over(&self) -> bool {
        self.drain_until.is_some_and(|until| self.now >= until)
    }

    /// A row that waits here past its next try would be taken again, and count as a try of which nobody saw the
    /// end: it is renewed. What came from a queue waits for its verdict however long that takes, for nobody knows
    /// whether the queue brings it again.
    fn renew_rows(&mut self) {
        let now = self.now;
        let is_over =
            |message: &Message<B>| message.source == Source::Table && now >= message.returns_at;
        for event_type in 0..self.types.len() {
            for message in self.types[event_type].take_out(is_over) {
                self.release(message.event_hash);
                self.leave_to_others(message);
            }
        }
    }
}
