//! What follows from each answer, above all from the verdicts.

use std::time::Duration;

use super::{Message, Mind, ParkError, Source, Table, Verdict};
use crate::outcome::HoldReason;

/// A message that failed alone is tried once more after this time.
const SECOND_TRY_PAUSE: Duration = Duration::from_millis(500);

impl<B: Clone> Mind<B> {
    pub(super) fn polled(&mut self, queue: usize, messages: Vec<Message<B>>) {
        self.queues[queue].answered(messages.len());
        let messages = messages.into_iter().map(|message| self.replace(message)).collect();
        self.came(self.memory.poll_size(), messages);
    }

    pub(super) fn poll_failed(&mut self, queue: usize, wait: Duration) {
        self.queues[queue].failed(wait, self.now);
        self.came(self.memory.poll_size(), Vec::new());
    }

    pub(super) fn taken(
        &mut self,
        event_type: usize,
        count: usize,
        messages: Option<Vec<Message<B>>>,
    ) {
        self.database.end();
        if messages.is_none() {
            self.database.goes_down(self.now);
        }
        let messages = messages.unwrap_or_default();
        let work = &mut self.types[event_type];
        work.taking -= count;
        work.has_due_rows &= !messages.is_empty();
        self.came(count, messages);
    }

    pub(super) fn came(&mut self, asked: usize, messages: Vec<Message<B>>) {
        let bytes = messages.iter().map(|message| message.bytes).sum();
        self.memory.answered(asked, messages.len(), bytes);
        messages.into_iter().for_each(|message| self.admit(message));
        self.park_crowd();
    }

    pub(super) fn looked(&mut self, table: Option<Table>) {
        self.database.end_look(table.is_some(), self.now);
        let Some(table) = table else { return };
        self.parking.table_bytes = table.bytes;
        for (number, queue) in self.queues.iter_mut().enumerate() {
            queue.paused = table.paused_queues.contains(&number);
        }
        for (event_type, work) in self.types.iter_mut().enumerate() {
            work.has_due_rows = table.due.contains(&event_type);
            work.paused = table.paused_types.contains(&event_type);
            if !table.held.contains(&event_type) {
                work.reopen(self.now);
            }
        }
        for event_type in table.paused_types {
            self.park_waiting(event_type, HoldReason::Paused);
        }
    }

    pub(super) fn parked(
        &mut self,
        messages: Vec<(Message<B>, HoldReason)>,
        result: Result<(), ParkError>,
    ) {
        self.database.end();
        match result {
            Ok(()) => {
                self.database.works();
                let new = messages.iter().filter(|(message, _)| message.source != Source::Table);
                self.parking.succeed(new.map(|(message, _)| message.bytes).sum());
                for (message, reason) in messages {
                    if reason == HoldReason::Unclear {
                        self.release_written(&message);
                    }
                    self.settle(message);
                }
            }
            Err(ParkError::Refused) => {
                self.database.look_soon(self.now);
                match messages.len() {
                    1 => self.set_aside(messages),
                    _ => self.parking.divide(messages),
                }
            }
            Err(ParkError::Down) => {
                self.parking.put_back(messages);
                self.database.goes_down(self.now);
            }
        }
    }

    /// What a row says is in the table still, and comes again; but not that it may have taken effect.
    fn set_aside(&mut self, messages: Vec<(Message<B>, HoldReason)>) {
        let (rows, others): (Vec<_>, _) = messages.into_iter().partition(|(message, reason)| {
            message.source == Source::Table
                && *reason != HoldReason::Unclear
                && !message.is_doubtful
        });
        rows.iter().for_each(|(row, _)| self.memory.leave(1, row.bytes));
        self.parking.set_aside(others, self.now);
    }

    pub(super) fn tried(&mut self, batch: u64, messages: Vec<(Message<B>, Verdict)>) {
        let batch = self.batches.remove(&batch).expect("a batch comes back once");
        let event_type = batch.event_type;
        self.database.end();
        self.types[event_type].running -= 1;
        if batch.messages.is_none() {
            self.types[event_type].frozen -= 1;
            if messages.iter().any(|(_, verdict)| *verdict == Verdict::Applied) {
                self.decided_at = self.now;
                self.types[event_type].succeed();
            }
            return;
        }
        let company = messages.len();
        let is_of_all = |verdict: &Verdict| {
            matches!(verdict, Verdict::Down | Verdict::Lost | Verdict::Contended)
        };
        let met = messages.iter().map(|(_, verdict)| *verdict).find(is_of_all);
        let failed = self.follow_verdicts(event_type, messages);
        let took = (self.now - batch.began_at).saturating_sub(self.database.distance());
        let work = &mut self.types[event_type];
        match met {
            // The second time, though it could be used in between, an event may be what it cannot do.
            Some(Verdict::Down) if !batch.was_down => {
                self.database.goes_down(self.now);
                work.put_back(failed.all(), self.now);
            }
            // Perhaps the server ended, so this says nothing of the events.
            Some(Verdict::Lost) if company > 1 => {
                self.database.look_soon(self.now);
                work.divide(failed.all(), company, self.now);
            }
            // Its own type's transactions may have been in its way.
            Some(Verdict::Contended) if !batch.had_turn => {
                work.learn_pace(took);
                work.begin_turns(self.now);
                work.divide(failed.all(), company, self.now);
            }
            _ => {
                work.learn_pace(took);
                work.learn_size(company, took);
                self.follow_failures(event_type, failed, company);
            }
        }
        match &self.types[event_type] {
            work if work.paused => self.park_waiting(event_type, HoldReason::Paused),
            work if work.is_closed() => self.park_waiting(event_type, HoldReason::TypeClosed),
            _ => {}
        }
        self.park_crowd();
    }

    /// Returns what is to be tried again.
    fn follow_verdicts(
        &mut self,
        event_type: usize,
        messages: Vec<(Message<B>, Verdict)>,
    ) -> Failed<B> {
        let mut failed =
            Failed { alone: Vec::new(), together: Vec::new(), is_mixed: false, is_doubtful: false };
        for (message, verdict) in messages {
            match verdict {
                Verdict::Applied => {
                    self.types[event_type].succeed();
                    self.database.works();
                    failed.is_mixed = true;
                    self.finish(message);
                }
                Verdict::Duplicate => self.finish(message),
                Verdict::Held(reason) => self.give_up(message, reason),
                Verdict::Failed => failed.alone.push(message),
                _ => {
                    failed.is_doubtful |= verdict == Verdict::Doubtful;
                    failed.together.push(message);
                }
            }
        }
        failed
    }

    /// What failed in company is tried in smaller company, until it is known which event is to blame.
    fn follow_failures(&mut self, event_type: usize, failed: Failed<B>, company: usize) {
        let Failed { mut alone, mut together, is_mixed, is_doubtful } = failed;
        if company == 1 {
            alone.append(&mut together);
        }
        let work = &mut self.types[event_type];
        let is_new = |message: &&Message<B>| !message.has_failed;
        let news = alone.iter().filter(is_new).count();
        // Where some succeed, it is not the type.
        if !is_mixed {
            (0..news).for_each(|_| work.fail(self.now));
        }
        if news == 0 && work.was_slow() && together.iter().any(|message| !message.has_failed) {
            work.fail(self.now);
        }
        // Each further try of what ends its transaction could do again what it did.
        work.divide(together, if is_doubtful { 1 } else { company }, self.now);
        self.failed_alone(event_type, alone);
    }

    /// They are tried once more, if there is time and they kept no connection from others; then parked.
    fn failed_alone(&mut self, event_type: usize, messages: Vec<Message<B>>) {
        let work = &mut self.types[event_type];
        let may_stay = !work.is_closed() && !work.was_slow();
        let (mut again, mut parked) = (Vec::new(), Vec::new());
        for mut message in messages {
            let is_first_failure = !std::mem::replace(&mut message.has_failed, true);
            match is_first_failure && may_stay {
                true => again.push(message),
                false => parked.push(message),
            }
        }
        if !again.is_empty() {
            work.put_group(again, self.now + SECOND_TRY_PAUSE);
        }
        parked.into_iter().for_each(|message| self.give_up(message, HoldReason::Failing));
    }
}

/// What is left of a batch.
struct Failed<B> {
    /// Each is to blame itself.
    alone: Vec<Message<B>>,
    /// Nobody knows which is to blame.
    together: Vec<Message<B>>,
    /// Whether others were applied.
    is_mixed: bool,
    /// Whether it is not known if they took effect.
    is_doubtful: bool,
}

impl<B> Failed<B> {
    fn all(mut self) -> Vec<Message<B>> {
        self.alone.append(&mut self.together);
        self.alone
    }
}
