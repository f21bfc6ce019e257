use std::time::{Duration, Instant};

use super::hold_buffer::HoldBuffer;
use super::polling::POLL_MESSAGES;
use super::state::Scheduler;
use super::status::{Status, Unready};
use super::types::*;
use crate::outcome::{HoldReason, Verdict};

mod routing;

const SECOND: Duration = Duration::from_secs(1);
const VISIBILITY: Duration = Duration::from_secs(30);
const TYPE: EventType = EventType::Known(0);

/// Drives a scheduler. The test completes polls and transactions; other commands complete at once.
struct TestRig {
    scheduler: Scheduler<u32>,
    now: Instant,
    /// The result of every scan. `None` simulates an outage.
    summary: Option<HeldSummary>,
    rows: Vec<Message<u32>>,
    hold_result: Result<(), HoldError>,
    /// The queue index of each poll in flight.
    polls: Vec<usize>,
    running: Vec<(u64, Vec<Message<u32>>)>,
    deleted: Vec<u32>,
    woken: Vec<String>,
    held: Vec<(u32, HoldReason)>,
    /// A queue whose deletes never complete.
    undeletable_queue: Option<usize>,
}

impl TestRig {
    fn new(settings: Settings) -> Self {
        let now = Instant::now();
        let mut rig = Self {
            scheduler: Scheduler::new(settings, now),
            now,
            summary: Some(HeldSummary::default()),
            rows: Vec::new(),
            hold_result: Ok(()),
            polls: Vec::new(),
            running: Vec::new(),
            deleted: Vec::new(),
            woken: Vec::new(),
            held: Vec::new(),
            undeletable_queue: None,
        };
        rig.run_commands();
        rig
    }

    fn run_commands(&mut self) {
        while let Some(command) = self.scheduler.next(self.now) {
            let input = match command {
                Command::Poll { queue, .. } => {
                    self.polls.push(queue);
                    continue;
                }
                Command::Apply { batch, messages, .. } => {
                    self.running.push((batch, messages));
                    continue;
                }
                Command::Delete { queue, messages } => {
                    self.deleted.extend(messages.iter().map(|message| message.body));
                    if self.undeletable_queue == Some(queue) {
                        continue;
                    }
                    Input::Deleted { queue, count: messages.len() }
                }
                Command::Hold { messages } => {
                    if self.hold_result.is_ok() {
                        let held = messages.iter().map(|(message, reason)| (message.body, *reason));
                        self.held.extend(held);
                    }
                    Input::Held { messages, result: self.hold_result }
                }
                Command::WakeHeld(wake) => {
                    self.woken.extend(wake.committed.iter().map(ToString::to_string));
                    Input::Woken { wake, messages: Some(Vec::new()), remaining: Vec::new() }
                }
                Command::ScanHeld => Input::Scanned { summary: self.summary.clone() },
                Command::LeaseHeld { event_type, count, .. } => {
                    let rows = self.rows.drain(..count.min(self.rows.len())).collect();
                    Input::Leased { event_type, count, messages: Some(rows) }
                }
            };
            self.scheduler.handle(self.now, input);
        }
    }

    fn send(&mut self, input: Input<u32>) {
        self.scheduler.handle(self.now, input);
        self.run_commands();
    }

    /// Advances the clock, waking the scheduler whenever it asks.
    fn wait(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.now = self.scheduler.wake_at().min(end);
            self.run_commands();
        }
    }

    fn message(&self, id: u32) -> Message<u32> {
        Message {
            source: Source::Queue(0),
            event_type: TYPE,
            event_hash: id.into(),
            position: None,
            message_hash: id.into(),
            bytes: 1_000,
            visible_at: self.now + VISIBILITY,
            deliveries: 1,
            has_failed: false,
            is_in_doubt: false,
            body: id,
        }
    }

    fn malformed(&self, id: u32) -> Message<u32> {
        Message { event_type: EventType::Malformed, ..self.message(id) }
    }

    fn row(&self, id: u32) -> Message<u32> {
        Message { source: Source::Table, ..self.message(id) }
    }

    /// Makes scans report due rows, in a table of the given size.
    fn set_due(&mut self, bytes: u64) {
        self.summary =
            Some(HeldSummary { due: vec![0], held: vec![0], bytes, ..Default::default() });
    }

    fn status(&self) -> Status {
        self.scheduler.status(self.now)
    }

    fn receive(&mut self, messages: Vec<Message<u32>>) {
        let queue = self.polls.pop().expect("a poll is in flight");
        self.send(Input::Polled { queue, messages, visibility: None });
    }

    fn receive_ids(&mut self, ids: std::ops::Range<u32>) {
        let ids: Vec<u32> = ids.collect();
        for ids in ids.chunks(POLL_MESSAGES) {
            self.receive(ids.iter().map(|id| self.message(*id)).collect());
        }
    }

    /// Ends the oldest transaction.
    fn end(&mut self, took: Duration, verdict: Verdict) {
        let (batch, messages) = self.running.remove(0);
        self.wait(took);
        let messages = messages.into_iter().map(|message| (message, verdict)).collect();
        self.send(Input::BatchFinished { batch, messages });
    }

    /// Sizes of the batches in flight.
    fn sizes(&self) -> Vec<usize> {
        self.running.iter().map(|(_, messages)| messages.len()).collect()
    }

    /// Applies a few events, so that the scheduler measures their cost.
    fn warm_up(&mut self, each: Duration) {
        for id in 1_000_000..1_000_010 {
            self.receive_ids(id..id + 1);
            self.end(each, Verdict::Applied);
        }
        self.deleted.clear();
    }
}

fn rig() -> TestRig {
    TestRig::new(Settings::default())
}

#[test]
fn final_verdicts_delete_or_hold() {
    for (verdict, deleted, held) in [
        (Verdict::Applied, vec![7], vec![]),
        (Verdict::Duplicate, vec![7], vec![]),
        (Verdict::Held(HoldReason::Conflict), vec![7], vec![(7, HoldReason::Conflict)]),
    ] {
        let mut rig = rig();
        rig.receive_ids(7..8);
        rig.end(SECOND / 100, verdict);
        rig.wait(SECOND);
        assert_eq!((rig.deleted, rig.held), (deleted, held), "{verdict:?}");
    }
}

#[test]
fn transient_failure_is_retried_once_then_held() {
    let mut rig = rig();
    rig.receive_ids(7..8);
    rig.end(SECOND / 100, Verdict::Transient);
    assert!(rig.sizes().is_empty());
    rig.wait(SECOND);
    assert_eq!(rig.sizes(), [1]);
    rig.end(SECOND / 100, Verdict::Transient);
    rig.wait(SECOND);
    assert_eq!((rig.sizes(), rig.held), (vec![], vec![(7, HoldReason::Failing)]));
}

#[test]
fn admission_holds_some_messages_without_an_attempt() {
    let message = rig().message(7);
    let from_queue = |event_type, deliveries| Message { event_type, deliveries, ..message.clone() };
    for (message, held, attempted) in [
        (from_queue(TYPE, 4), None, 1),
        (from_queue(TYPE, 5), Some(HoldReason::Suspect), 0),
        (from_queue(EventType::Unknown, 1), Some(HoldReason::UnknownType), 0),
        (from_queue(EventType::Malformed, 1), Some(HoldReason::Malformed), 0),
        (from_queue(EventType::Ignored, 1), None, 0),
    ] {
        let mut rig = rig();
        let case = format!("{message:?}");
        rig.receive(vec![message]);
        rig.wait(SECOND);
        assert_eq!(rig.held, held.map(|reason| (7, reason)).into_iter().collect::<Vec<_>>());
        assert_eq!(rig.running.len(), attempted, "{case}");
        assert_eq!(rig.deleted.len(), 1 - attempted, "{case}");
    }
}

#[test]
fn suspect_and_failed_rows_run_alone() {
    for (deliveries, has_failed, sizes) in
        [(1, false, vec![2]), (5, false, vec![1, 1]), (1, true, vec![1, 1]), (9, false, vec![])]
    {
        let mut rig = rig();
        rig.warm_up(SECOND / 100);
        let row = |id| Message { deliveries, has_failed, ..rig.row(id) };
        rig.rows = vec![row(1), row(2)];
        rig.set_due(0);
        rig.wait(SECOND);
        assert_eq!(rig.sizes(), sizes, "{deliveries} {has_failed}");
        assert_eq!(rig.held.len(), if sizes.is_empty() { 2 } else { 0 });
    }
}

#[test]
fn batches_are_sized_to_take_100_ms() {
    for (each, size) in [(1, 100), (10, 10), (40, 2), (200, 1), (2_000, 1)] {
        let mut rig = rig();
        rig.warm_up(Duration::from_millis(each));
        // With one batch in flight, the remaining events accumulate.
        rig.receive_ids(0..1);
        rig.receive_ids(1..257);
        assert_eq!(*rig.sizes().last().unwrap(), size, "{each} ms");
    }
}

#[test]
fn failed_batch_is_split_in_four() {
    let mut rig = rig();
    rig.warm_up(SECOND / 1_000);
    rig.receive_ids(0..1);
    rig.receive_ids(1..64);
    rig.end(SECOND / 100, Verdict::Applied);
    for (attempted, sizes) in [(63, vec![16, 16, 16, 15]), (16, vec![16, 16, 15, 4, 4, 4, 4])] {
        let index = rig.sizes().iter().position(|size| *size == attempted).unwrap();
        rig.running.swap(0, index);
        rig.end(SECOND / 100, Verdict::Transient);
        let mut found = rig.sizes();
        found.sort_by(|a, b| b.cmp(a));
        assert_eq!(found, sizes);
    }
}

#[test]
fn copies_never_run_concurrently() {
    let mut rig = rig();
    rig.warm_up(SECOND / 100);
    rig.receive_ids(7..8);
    rig.wait(SECOND);
    rig.receive_ids(7..9);
    let running: Vec<u32> = rig.running.iter().map(|(_, messages)| messages[0].body).collect();
    assert_eq!(running, [7, 8]);
    rig.end(SECOND, Verdict::Applied);
    let running: Vec<u32> = rig.running.iter().map(|(_, messages)| messages[0].body).collect();
    assert_eq!(running, [8, 7]);
}

#[test]
fn copies_of_an_applied_event_share_transactions() {
    let mut rig = rig();
    rig.warm_up(SECOND / 1_000);
    let copy = |rig: &TestRig, id: u32| Message { event_hash: 7, ..rig.message(id) };
    for id in 0..100 {
        rig.receive(vec![copy(&rig, id)]);
    }
    assert_eq!(rig.sizes(), [1]);
    rig.end(SECOND / 1_000, Verdict::Transient);
    rig.wait(SECOND);
    assert_eq!(rig.sizes(), [1], "the failed event is retried alone");
    rig.end(SECOND / 1_000, Verdict::Applied);
    let mut transactions = 0;
    while !rig.running.is_empty() {
        rig.end(SECOND / 1_000, Verdict::Duplicate);
        transactions += 1;
    }
    assert_eq!(rig.deleted.len(), 100);
    assert!(transactions < 20, "{transactions}");
}

#[test]
fn copies_wait_until_the_in_doubt_state_is_stored() {
    for is_row in [false, true] {
        let mut rig = rig();
        rig.warm_up(SECOND / 100);
        if is_row {
            rig.rows = vec![rig.row(7)];
            rig.set_due(0);
            rig.wait(SECOND);
        } else {
            rig.receive_ids(7..8);
        }
        rig.receive_ids(7..8);
        rig.hold_result = Err(HoldError::Refused);
        rig.end(SECOND / 100, Verdict::Held(HoldReason::Unclear));
        rig.receive(vec![Message { message_hash: 8, ..rig.message(7) }]);
        rig.wait(5 * SECOND);
        assert!(rig.sizes().is_empty(), "{is_row}");
        rig.hold_result = Ok(());
        rig.wait(5 * SECOND);
        assert_eq!(rig.held, [(7, HoldReason::Unclear)]);
        assert_eq!(rig.sizes().len(), 1);
    }
}

#[test]
fn consecutive_failures_suspend_a_type_until_a_probe_succeeds() {
    for (took, failures) in [(SECOND / 100, 20), (SECOND, 3)] {
        let mut rig = rig();
        for id in 0..failures {
            assert!(!rig.status().types[0].is_suspended, "{id} failures in {took:?}");
            rig.receive_ids(id..id + 1);
            rig.end(took, Verdict::Transient);
        }
        assert!(rig.status().types[0].is_suspended, "{failures} failures in {took:?}");
        rig.running.clear();
        rig.receive_ids(100..116);
        assert!(rig.sizes().is_empty(), "the backoff has not elapsed");
        rig.wait(SECOND);
        assert!(rig.held.contains(&(115, HoldReason::TypeClosed)));
        rig.receive_ids(200..216);
        assert_eq!(rig.sizes(), [1], "one event is the probe");
        rig.end(SECOND / 100, Verdict::Applied);
        assert!(!rig.status().types[0].is_suspended);
    }
}

#[test]
fn breaker_resets_when_no_held_messages_remain() {
    let mut rig = rig();
    for id in 0..3 {
        rig.receive_ids(id..id + 1);
        rig.end(SECOND, Verdict::Transient);
    }
    rig.running.clear();
    rig.summary = Some(HeldSummary { held: vec![0], bytes: 9, ..HeldSummary::default() });
    rig.wait(100 * SECOND);
    assert!(rig.status().types[0].is_suspended, "failed rows are still held");
    rig.summary = Some(HeldSummary::default());
    rig.wait(10 * SECOND);
    assert!(!rig.status().types[0].is_suspended, "another instance applied the rows");
}

#[test]
fn outage_does_not_count_as_an_event_failure() {
    let mut rig = rig();
    rig.receive_ids(7..8);
    rig.summary = None;
    rig.end(SECOND / 100, Verdict::Unavailable);
    rig.polls.clear();
    rig.wait(10 * SECOND);
    assert_eq!(rig.status().unready, [Unready::DatabaseDown]);
    assert_eq!((rig.sizes(), rig.polls.len(), rig.held.len()), (vec![], 0, 0));
    rig.summary = Some(HeldSummary::default());
    rig.wait(5 * SECOND);
    assert_eq!(rig.status().unready, []);
    assert_eq!(rig.sizes(), [1]);
}

#[test]
fn long_transactions_leave_connections_for_other_types() {
    let settings = Settings { event_types: 2, ..Settings::default() };
    for (took, others_active, running) in [(200, false, 7), (200, true, 4), (1_000, false, 4)] {
        let mut rig = TestRig::new(settings.clone());
        rig.warm_up(Duration::from_millis(took));
        if others_active {
            let event_type = EventType::Known(1);
            rig.receive(vec![Message { event_type, ..rig.message(1_000) }]);
            rig.end(SECOND / 100, Verdict::Applied);
        }
        rig.receive_ids(0..16);
        assert_eq!(rig.running.len(), running, "{took} ms, {others_active}");
    }
}

#[test]
fn overflow_is_held() {
    // Eight connections apply 300 events of 0.2 s in a quarter of 30 s.
    for (each, held) in [(200, 1_000 - 301 - 8), (10, 0)] {
        let mut rig = rig();
        rig.warm_up(Duration::from_millis(each));
        rig.receive_ids(0..1_000);
        assert_eq!(rig.status().hold_buffer, held, "{each} ms");
    }
}

#[test]
fn hung_type_does_not_monopolize_memory() {
    let mut rig = TestRig::new(Settings { event_types: 2, ..Settings::default() });
    rig.warm_up(Duration::from_millis(1));
    while !rig.polls.is_empty() {
        let first = rig.scheduler.memory.messages as u32;
        rig.receive_ids(first..first + 16);
    }
    let is_polled_within = |rig: &mut TestRig, time| {
        rig.wait(time);
        !rig.polls.is_empty()
    };
    assert!(!is_polled_within(&mut rig, SECOND), "no overflow yet");
    assert!(is_polled_within(&mut rig, 10 * SECOND));
}

#[test]
fn slow_startup_causes_no_overflow() {
    let mut rig = rig();
    for id in 0..7 {
        rig.receive_ids(id..id + 1);
        rig.end(SECOND / 3, Verdict::Applied);
    }
    rig.receive_ids(10..1_000);
    assert_eq!(rig.status().hold_buffer, 0);
}

#[test]
fn messages_stay_in_memory_until_applied_or_held() {
    let mut rig = rig();
    rig.receive_ids(0..1);
    rig.hold_result = Err(HoldError::Unavailable);
    rig.receive(vec![rig.malformed(1)]);
    rig.wait(100 * VISIBILITY);
    let status = rig.status();
    assert_eq!((status.in_memory, status.hold_buffer), (2, 2));
    rig.hold_result = Ok(());
    rig.wait(10 * SECOND);
    assert_eq!(rig.held, [(1, HoldReason::Malformed), (0, HoldReason::Failing)]);
}

#[test]
fn transaction_timeouts_use_the_longest_visibility_timeout() {
    let settings = Settings { queues: 2, ..Settings::default() };
    let mut scheduler: Scheduler<u32> = Scheduler::new(settings, Instant::now());
    for (queue, seconds, longest) in [(0, 30, 30), (1, 1, 30), (0, 43_200, 120)] {
        scheduler.queues[queue].visibility = Some(seconds * SECOND);
        assert_eq!(scheduler.longest_visibility(), longest * SECOND);
    }
    assert_eq!(scheduler.shortest_visibility(), SECOND);
}

#[test]
fn empty_queue_is_polled_at_most_five_times_a_second() {
    let mut rig = rig();
    let mut polls = 0;
    for _ in 0..200 {
        if !rig.polls.is_empty() {
            polls += 1;
            rig.receive(Vec::new());
        }
        rig.wait(SECOND / 20);
    }
    assert!((45..=51).contains(&polls), "{polls} polls in 10 s");
}

/// The first poll is not a long poll, so an empty response must not delay the second.
#[test]
fn only_the_first_empty_response_is_followed_by_an_immediate_poll() {
    let mut rig = rig();
    for polls in [1, 0] {
        rig.receive(Vec::new());
        assert_eq!(rig.polls.len(), polls);
    }
}

#[test]
fn failed_polls_back_off_exponentially() {
    let mut rig = rig();
    rig.receive(Vec::new());
    rig.wait(SECOND);
    for (wait, backoff) in [(0, 100), (0, 200), (0, 400), (5_000, 5_000), (0, 1_600)] {
        let queue = rig.polls.pop().unwrap();
        rig.send(Input::PollFailed { queue, wait: Duration::from_millis(wait) });
        let is_ready = rig.status().unready.is_empty();
        assert_eq!(is_ready, backoff == 100, "{backoff} ms");
        // Jitter shortens the backoff by up to 20%, but never the wait that the error demands.
        let earliest = (backoff * 4 / 5).max(wait);
        rig.wait(Duration::from_millis(earliest - 1));
        assert_eq!(rig.polls.len(), 0, "{backoff} ms");
        rig.wait(Duration::from_millis(backoff - earliest + 1));
        assert_eq!(rig.polls.len(), 1, "{backoff} ms");
    }
    rig.receive(Vec::new());
    assert_eq!(rig.status().unready, []);
}

#[test]
fn memory_is_bounded_in_messages_and_bytes() {
    for (bytes, limit) in [(1_000, 896), (1 << 20, 64)] {
        let settings = Settings { max_messages: 1_024, ..Settings::default() };
        let mut rig = TestRig::new(settings);
        let mut id = 0;
        while !rig.polls.is_empty() {
            let messages = (id..id + 16).map(|id| Message { bytes, ..rig.message(id) });
            let messages = messages.collect();
            id += 16;
            rig.receive(messages);
        }
        let memory = rig.status().in_memory;
        assert!((limit / 2..=limit).contains(&memory), "{memory} messages of {bytes} bytes");
    }
}

#[test]
fn refused_message_stays_in_memory_until_it_can_be_held() {
    let mut rig = rig();
    rig.hold_result = Err(HoldError::Refused);
    rig.receive(vec![rig.malformed(1)]);
    rig.wait(SECOND);
    assert_eq!(rig.status().unready, [Unready::HoldRefused]);
    assert_eq!(rig.status().hold_buffer, 1);
    rig.wait(10 * VISIBILITY);
    rig.receive(vec![rig.malformed(1)]);
    rig.wait(SECOND);
    assert_eq!(rig.status().hold_buffer, 1);
    rig.hold_result = Ok(());
    rig.wait(4 * SECOND);
    assert_eq!(rig.status().hold_buffer, 0);
    assert_eq!(rig.status().unready, []);
}

#[test]
fn redelivery_replaces_the_waiting_original() {
    let mut rig = TestRig::new(Settings { queues: 2, ..Settings::default() });
    rig.hold_result = Err(HoldError::Refused);
    let unreadable = |rig: &TestRig| Message { deliveries: 9, event_hash: 0, ..rig.malformed(1) };
    let in_memory = |rig: &TestRig| rig.scheduler.memory.messages;
    for _ in 0..20 {
        let message = unreadable(&rig);
        rig.send(Input::Polled { queue: 0, messages: vec![message], visibility: None });
        rig.polls.retain(|queue| *queue != 0);
        rig.wait(SECOND);
        assert_eq!(in_memory(&rig), 1);
    }
    let other = Message { source: Source::Queue(1), ..unreadable(&rig) };
    assert_eq!(rig.scheduler.replace_original(other).deliveries, 9, "message IDs are per queue");
    assert_eq!(in_memory(&rig), 1);
    let copy = unreadable(&rig);
    assert_eq!(
        rig.scheduler.replace_original(copy).deliveries,
        1,
        "the original was still in memory"
    );
    assert_eq!(in_memory(&rig), 0);
}

/// A hung transaction must not stop another instance from applying the event.
#[test]
fn row_of_an_in_flight_event_is_returned_until_the_next_scan() {
    let mut rig = rig();
    rig.receive_ids(7..8);
    let row = Message { message_hash: 8, ..rig.row(7) };
    rig.rows = vec![row.clone()];
    rig.set_due(0);
    while rig.held.is_empty() {
        rig.wait(SECOND / 100);
    }
    assert_eq!((rig.held.as_slice(), rig.sizes()), (&[(7, HoldReason::Crowded)][..], vec![1]));
    rig.rows = vec![row];
    rig.wait(SECOND / 2);
    assert_eq!(rig.rows.len(), 1, "the row is not leased again at once");
}

#[test]
fn refused_messages_are_probed_one_at_a_time() {
    let mut hold_buffer = HoldBuffer::new(1 << 30, Instant::now());
    let start = Instant::now();
    let message = rig().message(1);
    hold_buffer
        .set_aside((0..100).map(|_| (message.clone(), HoldReason::Failing)).collect(), start);
    assert!(hold_buffer.next_batch(start).is_none());
    let probe = hold_buffer.next_batch(start + 2 * SECOND).unwrap();
    assert_eq!(probe.len(), 1);
    hold_buffer.set_aside(probe, start + 2 * SECOND);
    assert!(hold_buffer.next_batch(start + 2 * SECOND).is_none());
    assert_eq!(hold_buffer.next_batch(start + 4 * SECOND).unwrap().len(), 1);
    hold_buffer.on_stored(1_000);
    assert_eq!(hold_buffer.next_batch(start + 4 * SECOND).unwrap().len(), 99);
}

#[test]
fn full_table_and_full_memory_do_not_deadlock() {
    let settings = Settings { max_held_bytes: 5_000, max_bytes: 10_000, ..Settings::default() };
    let mut rig = TestRig::new(settings);
    rig.set_due(5_000);
    let large = |rig: &TestRig, id| Message { bytes: 5_000, ..rig.message(id) };
    let malformed =
        |rig: &TestRig, id| Message { event_type: EventType::Malformed, ..large(rig, id) };
    rig.receive(vec![malformed(&rig, 1), malformed(&rig, 2)]);
    rig.rows = vec![Message { source: Source::Table, ..large(&rig, 7) }];
    rig.wait(2 * SECOND);
    assert_eq!(rig.sizes(), [1], "the row is attempted");
}

/// A healthy type normally leases many rows at once, which would not fit.
#[test]
fn rows_are_leased_singly_when_memory_is_full() {
    let settings = Settings { max_held_bytes: 5_000, max_bytes: 80_000, ..Settings::default() };
    let mut rig = TestRig::new(settings);
    (0..3).for_each(|_| rig.warm_up(SECOND / 1_000));
    rig.set_due(5_000);
    let large = |id| Message { bytes: 5_000, event_type: EventType::Malformed, ..rig.message(id) };
    let malformed: Vec<_> = (1..17).map(large).collect();
    rig.receive(malformed);
    rig.rows = vec![rig.row(70)];
    rig.wait(2 * SECOND);
    assert_eq!(rig.sizes(), [1], "the row is attempted");
}

/// The queue may already have expired the message.
#[test]
fn drain_ignores_the_table_size_limit() {
    let mut rig = TestRig::new(Settings { max_held_bytes: 5_000, ..Settings::default() });
    rig.summary = Some(HeldSummary { bytes: 5_000, ..HeldSummary::default() });
    rig.wait(SECOND);
    rig.receive(vec![rig.malformed(1)]);
    rig.wait(SECOND);
    assert!(rig.held.is_empty());
    rig.scheduler.handle(rig.now, Input::Drain { until: rig.now + 10 * SECOND });
    rig.wait(SECOND);
    assert_eq!(rig.held, [(1, HoldReason::Malformed)]);
}

#[test]
fn full_table_blocks_only_queues_with_messages_to_hold() {
    let settings = Settings { queues: 2, max_held_bytes: 5_000, ..Settings::default() };
    let mut rig = TestRig::new(settings);
    rig.summary = Some(HeldSummary { bytes: 5_000, ..HeldSummary::default() });
    rig.wait(SECOND);
    rig.polls.sort_by(|a, b| b.cmp(a));
    rig.receive(vec![rig.malformed(1)]);
    rig.receive(Vec::new());
    rig.wait(SECOND);
    assert_eq!((rig.polls.as_slice(), rig.held.len()), ([1].as_slice(), 0));
    assert_eq!(rig.status().unready, [Unready::TableFull]);
    rig.summary = Some(HeldSummary::default());
    rig.wait(SECOND);
    assert_eq!(rig.held, [(1, HoldReason::Malformed)]);
    assert_eq!((rig.polls.len(), rig.status().unready), (2, vec![]));
}

#[test]
fn pause_holds_events_and_stops_polling() {
    let mut rig = rig();
    rig.summary = Some(HeldSummary {
        paused_types: vec![0],
        paused_queues: vec![0],
        ..HeldSummary::default()
    });
    rig.wait(2 * SECOND);
    rig.receive_ids(7..8);
    rig.wait(SECOND);
    assert_eq!((rig.polls.len(), rig.held.as_slice()), (0, [(7, HoldReason::Paused)].as_slice()));
    rig.summary = Some(HeldSummary::default());
    rig.wait(2 * SECOND);
    rig.receive_ids(8..9);
    assert_eq!(rig.sizes(), [1]);
}

#[test]
fn hung_transaction_suspends_its_type() {
    let mut rig = TestRig::new(Settings { connections: 2, ..Settings::default() });
    rig.receive_ids(0..1);
    rig.wait(VISIBILITY);
    let status = rig.status();
    assert_eq!((status.types[0].hung, status.unready), (1, vec![Unready::ConnectionsHung]));
    rig.receive_ids(1..2);
    rig.wait(SECOND);
    assert_eq!((rig.running.len(), rig.held.len()), (1, 2), "both events are held");
    rig.end(Duration::ZERO, Verdict::Applied);
    assert_eq!(rig.status().types[0].hung, 0);
    assert!(rig.deleted.contains(&0) && rig.scheduler.is_empty() == rig.polls.is_empty());
}

#[test]
fn drain_holds_the_messages_of_a_hung_transaction() {
    let mut rig = rig();
    rig.receive_ids(0..1);
    rig.send(Input::Drain { until: rig.now + SECOND });
    rig.receive(Vec::new());
    rig.wait(3 * SECOND);
    assert_eq!(rig.held, [(0, HoldReason::Drained)]);
    assert!(rig.scheduler.is_empty());
}

#[test]
fn failing_deletes_do_not_block_other_queues() {
    let mut rig = TestRig::new(Settings { queues: 2, ..Settings::default() });
    rig.undeletable_queue = Some(0);
    for id in 0.. {
        let Some(index) = rig.polls.iter().position(|queue| *queue == 0) else { break };
        assert!(id < 4_000, "polling never stopped");
        let queue = rig.polls.remove(index);
        let messages = vec![rig.message(id)];
        rig.send(Input::Polled { queue, messages, visibility: None });
        while !rig.running.is_empty() {
            rig.end(Duration::ZERO, Verdict::Applied);
        }
    }
    assert_eq!(rig.polls, [1]);
    assert_eq!(rig.status().unready, [Unready::Starting], "the second queue has not responded yet");
    rig.receive(Vec::new());
    rig.send(Input::NotDeleted { queue: 0, abandoned: 0 });
    assert_eq!(rig.status().unready, [], "one failure is tolerated");
    rig.wait(5 * SECOND);
    rig.send(Input::NotDeleted { queue: 0, abandoned: 1 });
    assert_eq!(rig.status().unready, [Unready::QueueFailing(0)]);
    rig.send(Input::Deleted { queue: 0, count: 1 });
    assert_eq!(rig.status().unready, []);
}

#[test]
fn drain_applies_until_the_deadline_and_holds_the_rest() {
    for (took, applied, held) in [(SECOND / 10, 3, 0), (3 * SECOND / 2, 1, 2)] {
        let mut rig = TestRig::new(Settings { connections: 1, ..Settings::default() });
        (0..3).for_each(|id| rig.receive_ids(id..id + 1));
        rig.send(Input::Drain { until: rig.now + SECOND });
        rig.receive(Vec::new());
        assert!(!rig.scheduler.is_empty());
        while !rig.running.is_empty() {
            rig.end(took, Verdict::Applied);
        }
        rig.wait(SECOND);
        assert_eq!((rig.deleted.len(), rig.held.len()), (applied + held, held));
        assert!(rig.scheduler.is_empty() && rig.polls.is_empty());
    }
}

#[test]
fn lock_contention_starts_serial_mode() {
    let mut rig = rig();
    rig.warm_up(SECOND / 1_000);
    rig.receive_ids(0..1);
    rig.receive_ids(1..1_000);
    assert_eq!(rig.sizes().len(), 8);
    rig.end(SECOND, Verdict::Contended);
    while rig.sizes().len() > 1 {
        rig.end(SECOND / 1_000, Verdict::Applied);
    }
    for _ in 0..3 {
        rig.end(SECOND / 1_000, Verdict::Applied);
        assert_eq!(rig.sizes().len(), 1);
    }
    assert_eq!(rig.held, []);
}

#[test]
fn lost_connections_do_not_suspend_a_type() {
    let mut rig = rig();
    rig.warm_up(SECOND / 1_000);
    rig.receive_ids(0..1);
    rig.receive_ids(1..1_000);
    for _ in 0..7 {
        rig.running.rotate_left(1);
        rig.end(SECOND, Verdict::ConnectionLost);
    }
    assert!(!rig.status().types[0].is_suspended);
    assert_eq!(rig.held, []);
}

#[test]
fn type_is_probed_after_its_first_transaction_hangs() {
    let mut rig = rig();
    rig.receive_ids(0..1);
    rig.wait(VISIBILITY + SECOND);
    rig.receive_ids(1..2);
    assert_eq!(rig.sizes(), [1, 1]);
}

#[test]
fn readiness_requires_progress() {
    let mut rig = rig();
    assert_eq!(rig.status().unready, [Unready::Starting], "the queue has not responded yet");
    rig.receive(Vec::new());
    rig.wait(100 * SECOND);
    assert_eq!(rig.status().unready, [], "an idle service is ready");
    rig.receive_ids(0..2);
    rig.wait(29 * SECOND);
    assert_eq!(rig.status().unready, []);
    rig.wait(2 * SECOND);
    assert_eq!(rig.status().unready, [Unready::Stalled]);
    rig.end(Duration::ZERO, Verdict::Applied);
    assert_eq!(rig.status().unready, []);
}

#[test]
fn unresponsive_database_is_reported_before_reconnecting() {
    let now = Instant::now();
    let mut scheduler: Scheduler<u32> = Scheduler::new(Settings::default(), now);
    assert!(matches!(scheduler.next(now), Some(Command::ScanHeld)));
    for (seconds, unready, is_stuck) in [
        (7, vec![Unready::Starting], false),
        (9, vec![Unready::DatabaseUnresponsive], false),
        (20, vec![Unready::DatabaseUnresponsive, Unready::ConnectionsHung], true),
    ] {
        let later = now + seconds * SECOND;
        assert_eq!(
            (scheduler.status(later).unready, scheduler.is_stuck(later)),
            (unready, is_stuck)
        );
    }
}
