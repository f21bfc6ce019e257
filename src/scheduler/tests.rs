//! A table of cases for each rule.

use super::*;
use crate::outcome::HoldReason;

const SECOND: Duration = Duration::from_secs(1);
const VISIBILITY: Duration = Duration::from_secs(30);
/// An event type that is always there.
const TYPE: EventType = EventType::Known(0);

/// A mind whose world answers at once, but for transactions: these end when a test says so.
struct Bench {
    mind: Mind<u32>,
    now: Instant,
    /// What the table says when it is looked at; `None` while the database is down.
    table: Option<Table>,
    rows: Vec<Message<u32>>,
    park_result: Result<(), ParkError>,
    /// Polls in the air, by queue.
    polls: Vec<usize>,
    running: Vec<(u64, Vec<Message<u32>>)>,
    deleted: Vec<u32>,
    parked: Vec<(u32, HoldReason)>,
    /// Whose messages are not deleted.
    keeping_queue: Option<usize>,
}

impl Bench {
    fn new(settings: Settings) -> Self {
        let now = Instant::now();
        let mut bench = Self {
            mind: Mind::new(settings, now),
            now,
            table: Some(Table::default()),
            rows: Vec::new(),
            park_result: Ok(()),
            polls: Vec::new(),
            running: Vec::new(),
            deleted: Vec::new(),
            parked: Vec::new(),
            keeping_queue: None,
        };
        bench.go_on();
        bench
    }

    fn go_on(&mut self) {
        while let Some(what) = self.mind.next(self.now) {
            let answer = match what {
                Do::Poll { queue, .. } => {
                    self.polls.push(queue);
                    continue;
                }
                Do::Apply { batch, messages, .. } => {
                    self.running.push((batch, messages));
                    continue;
                }
                Do::Delete { queue, messages } => {
                    self.deleted.extend(messages.iter().map(|message| message.body));
                    if self.keeping_queue == Some(queue) {
                        continue;
                    }
                    Input::Deleted { queue, count: messages.len() }
                }
                Do::Park { messages } => {
                    if self.park_result.is_ok() {
                        let parked = messages.iter().map(|(message, why)| (message.body, *why));
                        self.parked.extend(parked);
                    }
                    Input::Parked { messages, result: self.park_result }
                }
                Do::Look => Input::Looked { table: self.table.clone() },
                Do::Take { event_type, count, .. } => {
                    let rows = self.rows.drain(..count.min(self.rows.len())).collect();
                    Input::Taken { event_type, count, messages: Some(rows) }
                }
            };
            self.mind.handle(self.now, answer);
        }
    }

    fn tell(&mut self, input: Input<u32>) {
        self.mind.handle(self.now, input);
        self.go_on();
    }

    /// Lets time pass, with the wake-ups that the mind asks for.
    fn wait(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.now = self.mind.wake_at().min(end);
            self.go_on();
        }
    }

    fn message(&self, id: u32) -> Message<u32> {
        Message {
            source: Source::Queue(0),
            event_type: TYPE,
            event_hash: id.into(),
            message_hash: id.into(),
            bytes: 1_000,
            returns_at: self.now + VISIBILITY,
            deliveries: 1,
            has_failed: false,
            is_doubtful: false,
            body: id,
        }
    }

    fn receive(&mut self, messages: Vec<Message<u32>>) {
        let queue = self.polls.pop().expect("a poll is in the air");
        self.tell(Input::Polled { queue, messages, visibility: None });
    }

    fn receive_ids(&mut self, ids: std::ops::Range<u32>) {
        let ids: Vec<u32> = ids.collect();
        for ids in ids.chunks(queue::POLL_MESSAGES) {
            self.receive(ids.iter().map(|id| self.message(*id)).collect());
        }
    }

    /// Ends the oldest transaction.
    fn end(&mut self, took: Duration, verdict: Verdict) {
        let (batch, messages) = self.running.remove(0);
        self.wait(took);
        let messages = messages.into_iter().map(|message| (message, verdict)).collect();
        self.tell(Input::Tried { batch, messages });
    }

    /// Sizes of the batches under way.
    fn sizes(&self) -> Vec<usize> {
        self.running.iter().map(|(_, messages)| messages.len()).collect()
    }

    /// Lets the type learn what an event takes. Leaves nothing waiting.
    fn teach(&mut self, each: Duration) {
        for id in 1_000_000..1_000_010 {
            self.receive_ids(id..id + 1);
            self.end(each, Verdict::Applied);
        }
        self.deleted.clear();
    }
}

fn bench() -> Bench {
    Bench::new(Settings::default())
}

#[test]
fn a_verdict_deletes_or_parks() {
    for (verdict, deleted, parked) in [
        (Verdict::Applied, vec![7], vec![]),
        (Verdict::Duplicate, vec![7], vec![]),
        (Verdict::Held(HoldReason::Conflict), vec![7], vec![(7, HoldReason::Conflict)]),
    ] {
        let mut bench = bench();
        bench.receive_ids(7..8);
        bench.end(SECOND / 100, verdict);
        bench.wait(SECOND);
        assert_eq!((bench.deleted, bench.parked), (deleted, parked), "{verdict:?}");
    }
}

#[test]
fn later_means_once_more_within_a_second_then_parked() {
    let mut bench = bench();
    bench.receive_ids(7..8);
    bench.end(SECOND / 100, Verdict::Later);
    assert!(bench.sizes().is_empty());
    bench.wait(SECOND);
    assert_eq!(bench.sizes(), [1]);
    bench.end(SECOND / 100, Verdict::Later);
    bench.wait(SECOND);
    assert_eq!((bench.sizes(), bench.parked), (vec![], vec![(7, HoldReason::Failing)]));
}

#[test]
fn what_comes_may_be_parked_untried() {
    let message = bench().message(7);
    let from_queue = |event_type, deliveries| Message { event_type, deliveries, ..message.clone() };
    for (message, parked, tried) in [
        (from_queue(TYPE, 4), None, 1),
        (from_queue(TYPE, 5), Some(HoldReason::Suspect), 0),
        (from_queue(EventType::Unknown, 1), Some(HoldReason::UnknownType), 0),
        (from_queue(EventType::Malformed, 1), Some(HoldReason::Malformed), 0),
        (from_queue(EventType::Ignored, 1), None, 0),
    ] {
        let mut bench = bench();
        let what = format!("{message:?}");
        bench.receive(vec![message]);
        bench.wait(SECOND);
        assert_eq!(bench.parked, parked.map(|why| (7, why)).into_iter().collect::<Vec<_>>());
        assert_eq!(bench.running.len(), tried, "{what}");
        assert_eq!(bench.deleted.len(), 1 - tried, "{what}");
    }
}

#[test]
fn rows_that_may_do_harm_are_tried_alone() {
    for (deliveries, has_failed, sizes) in
        [(1, false, vec![2]), (5, false, vec![1, 1]), (1, true, vec![1, 1]), (9, false, vec![])]
    {
        let mut bench = bench();
        bench.teach(SECOND / 100);
        let row =
            |id| Message { source: Source::Table, deliveries, has_failed, ..bench.message(id) };
        bench.rows = vec![row(1), row(2)];
        bench.table = Some(Table { due: vec![0], held: vec![0], bytes: 0, ..Table::default() });
        bench.wait(SECOND);
        assert_eq!(bench.sizes(), sizes, "{deliveries} {has_failed}");
        assert_eq!(bench.parked.len(), if sizes.is_empty() { 2 } else { 0 });
    }
}

#[test]
fn a_batch_is_what_takes_a_tenth_of_a_second() {
    for (each, size) in [(1, 100), (10, 10), (40, 2), (200, 1), (2_000, 1)] {
        let mut bench = bench();
        bench.teach(Duration::from_millis(each));
        // One batch is under way, so that the others gather.
        bench.receive_ids(0..1);
        bench.receive_ids(1..257);
        assert_eq!(*bench.sizes().last().unwrap(), size, "{each} ms");
    }
}

#[test]
fn a_batch_that_failed_is_divided_by_four() {
    let mut bench = bench();
    bench.teach(SECOND / 1_000);
    bench.receive_ids(0..1);
    bench.receive_ids(1..64);
    bench.end(SECOND / 100, Verdict::Applied);
    for (tried, sizes) in [(63, vec![16, 16, 16, 15]), (16, vec![16, 16, 15, 4, 4, 4, 4])] {
        let index = bench.sizes().iter().position(|size| *size == tried).unwrap();
        bench.running.swap(0, index);
        bench.end(SECOND / 100, Verdict::Later);
        let mut found = bench.sizes();
        found.sort_by(|a, b| b.cmp(a));
        assert_eq!(found, sizes);
    }
}

#[test]
fn copies_never_are_in_two_transactions() {
    let mut bench = bench();
    bench.teach(SECOND / 100);
    bench.receive_ids(7..8);
    bench.wait(SECOND);
    bench.receive_ids(7..9);
    let running: Vec<u32> = bench.running.iter().map(|(_, messages)| messages[0].body).collect();
    assert_eq!(running, [7, 8]);
    bench.end(SECOND, Verdict::Applied);
    let running: Vec<u32> = bench.running.iter().map(|(_, messages)| messages[0].body).collect();
    assert_eq!(running, [8, 7]);
}

#[test]
fn copies_of_an_applied_event_share_transactions() {
    let mut bench = bench();
    bench.teach(SECOND / 1_000);
    let copy = |bench: &Bench, id: u32| Message { event_hash: 7, ..bench.message(id) };
    for id in 0..100 {
        bench.receive(vec![copy(&bench, id)]);
    }
    assert_eq!(bench.sizes(), [1]);
    bench.end(SECOND / 1_000, Verdict::Later);
    bench.wait(SECOND);
    assert_eq!(bench.sizes(), [1], "what failed is tried alone");
    bench.end(SECOND / 1_000, Verdict::Applied);
    let mut transactions = 0;
    while !bench.running.is_empty() {
        bench.end(SECOND / 1_000, Verdict::Duplicate);
        transactions += 1;
    }
    assert_eq!(bench.deleted.len(), 100);
    assert!(transactions < 20, "{transactions}");
}

#[test]
fn copies_of_what_may_have_taken_effect_wait_until_that_is_written_down() {
    for is_row in [false, true] {
        let mut bench = bench();
        bench.teach(SECOND / 100);
        match is_row {
            false => bench.receive_ids(7..8),
            true => {
                bench.rows = vec![Message { source: Source::Table, ..bench.message(7) }];
                bench.table = Some(Table { due: vec![0], held: vec![0], ..Table::default() });
                bench.wait(SECOND);
            }
        }
        bench.receive_ids(7..8);
        bench.park_result = Err(ParkError::Refused);
        bench.end(SECOND / 100, Verdict::Held(HoldReason::Unclear));
        bench.receive(vec![Message { message_hash: 8, ..bench.message(7) }]);
        bench.wait(5 * SECOND);
        assert!(bench.sizes().is_empty(), "{is_row}");
        bench.park_result = Ok(());
        bench.wait(5 * SECOND);
        assert_eq!(bench.parked, [(7, HoldReason::Unclear)]);
        assert_eq!(bench.sizes().len(), 1);
    }
}

#[test]
fn a_type_closes_after_failures_in_a_row_and_opens_with_a_success() {
    for (took, failures) in [(SECOND / 100, 20), (SECOND, 3)] {
        let mut bench = bench();
        for id in 0..failures {
            assert!(!bench.mind.status(bench.now).types[0].is_closed, "{id} failures in {took:?}");
            bench.receive_ids(id..id + 1);
            bench.end(took, Verdict::Later);
        }
        assert!(bench.mind.status(bench.now).types[0].is_closed, "{failures} failures in {took:?}");
        bench.running.clear();
        bench.receive_ids(100..116);
        assert!(bench.sizes().is_empty(), "the pause is not over");
        bench.wait(SECOND);
        assert!(bench.parked.contains(&(115, HoldReason::TypeClosed)));
        bench.receive_ids(200..216);
        assert_eq!(bench.sizes(), [1], "one event is tried");
        bench.end(SECOND / 100, Verdict::Applied);
        assert!(!bench.mind.status(bench.now).types[0].is_closed);
    }
}

#[test]
fn a_closed_type_of_which_nothing_is_held_is_open_again() {
    let mut bench = bench();
    for id in 0..3 {
        bench.receive_ids(id..id + 1);
        bench.end(SECOND, Verdict::Later);
    }
    bench.running.clear();
    bench.table = Some(Table { due: Vec::new(), held: vec![0], bytes: 9, ..Table::default() });
    bench.wait(100 * SECOND);
    assert!(bench.mind.status(bench.now).types[0].is_closed, "its rows have failed, and wait");
    bench.table = Some(Table::default());
    bench.wait(10 * SECOND);
    assert!(!bench.mind.status(bench.now).types[0].is_closed, "another instance has applied them");
}

#[test]
fn a_database_that_is_down_is_held_against_no_event() {
    let mut bench = bench();
    bench.receive_ids(7..8);
    bench.table = None;
    bench.end(SECOND / 100, Verdict::Down);
    bench.polls.clear();
    bench.wait(10 * SECOND);
    assert_eq!(bench.mind.status(bench.now).unready, [Unready::DatabaseDown]);
    assert_eq!((bench.sizes(), bench.polls.len(), bench.parked.len()), (vec![], 0, 0));
    bench.table = Some(Table::default());
    bench.wait(5 * SECOND);
    assert_eq!(bench.mind.status(bench.now).unready, []);
    assert_eq!(bench.sizes(), [1]);
}

#[test]
fn long_transactions_leave_connections_to_others() {
    let settings = Settings { event_types: 2, ..Settings::default() };
    for (took, others_work, running) in [(200, false, 7), (200, true, 4), (1_000, false, 4)] {
        let mut bench = Bench::new(settings.clone());
        bench.teach(Duration::from_millis(took));
        if others_work {
            let event_type = EventType::Known(1);
            bench.receive(vec![Message { event_type, ..bench.message(1_000) }]);
            bench.end(SECOND / 100, Verdict::Applied);
        }
        bench.receive_ids(0..16);
        assert_eq!(bench.running.len(), running, "{took} ms, {others_work}");
    }
}

#[test]
fn what_cannot_be_applied_in_time_is_parked() {
    // Eight connections apply 300 events of 0.2 s in a quarter of 30 s.
    for (each, parked) in [(200, 1_000 - 301 - 8), (10, 0)] {
        let mut bench = bench();
        bench.teach(Duration::from_millis(each));
        bench.receive_ids(0..1_000);
        assert_eq!(bench.mind.status(bench.now).parking, parked, "{each} ms");
    }
}

#[test]
fn a_type_that_hangs_does_not_keep_the_memory_from_others() {
    let mut bench = Bench::new(Settings { event_types: 2, ..Settings::default() });
    bench.teach(Duration::from_millis(1));
    while !bench.polls.is_empty() {
        let first = bench.mind.memory.messages as u32;
        bench.receive_ids(first..first + 16);
    }
    let is_polled_within = |bench: &mut Bench, time| {
        bench.wait(time);
        !bench.polls.is_empty()
    };
    assert!(!is_polled_within(&mut bench, SECOND), "what waits may be applied in time");
    assert!(is_polled_within(&mut bench, 10 * SECOND));
}

#[test]
fn a_slow_start_parks_nothing() {
    let mut bench = bench();
    for id in 0..7 {
        bench.receive_ids(id..id + 1);
        bench.end(SECOND / 3, Verdict::Applied);
    }
    bench.receive_ids(10..1_000);
    assert_eq!(bench.mind.status(bench.now).parking, 0);
}

#[test]
fn what_was_received_stays_until_it_is_applied_or_parked() {
    let mut bench = bench();
    bench.receive_ids(0..1);
    bench.park_result = Err(ParkError::Down);
    bench.receive(vec![Message { event_type: EventType::Malformed, ..bench.message(1) }]);
    bench.wait(100 * VISIBILITY);
    let status = bench.mind.status(bench.now);
    assert_eq!((status.memory, status.parking), (2, 2));
    bench.park_result = Ok(());
    bench.wait(10 * SECOND);
    assert_eq!(bench.parked, [(1, HoldReason::Malformed), (0, HoldReason::Failing)]);
}

#[test]
fn a_short_visibility_time_out_does_not_end_the_transactions_of_other_queues() {
    let settings = Settings { queues: 2, ..Settings::default() };
    let mut mind: Mind<u32> = Mind::new(settings, Instant::now());
    for (queue, seconds, longest) in [(0, 30, 30), (1, 1, 30), (0, 43_200, 120)] {
        mind.queues[queue].visibility = Some(seconds * SECOND);
        assert_eq!(mind.longest_visibility(), longest * SECOND);
    }
    assert_eq!(mind.shortest_visibility(), SECOND);
}

#[test]
fn a_queue_that_says_nothing_at_once_is_polled_five_times_a_second() {
    let mut bench = bench();
    let mut polls = 0;
    for _ in 0..200 {
        if !bench.polls.is_empty() {
            polls += 1;
            bench.receive(Vec::new());
        }
        bench.wait(SECOND / 20);
    }
    assert!((45..=51).contains(&polls), "{polls} polls in 10 s");
}

/// The first answer comes at once, and the next message can.
#[test]
fn only_the_first_empty_answer_is_followed_at_once() {
    let mut bench = bench();
    for polls in [1, 0] {
        bench.receive(Vec::new());
        assert_eq!(bench.polls.len(), polls);
    }
}

#[test]
fn a_queue_that_fails_is_left_alone_for_longer_each_time() {
    let mut bench = bench();
    bench.receive(Vec::new());
    bench.wait(SECOND);
    for (wait, pause) in [(0, 100), (0, 200), (0, 400), (5_000, 5_000), (0, 1_600)] {
        let queue = bench.polls.pop().unwrap();
        bench.tell(Input::PollFailed { queue, wait: Duration::from_millis(wait) });
        let is_ready = bench.mind.status(bench.now).unready.is_empty();
        assert_eq!(is_ready, pause == 100, "{pause} ms");
        bench.wait(Duration::from_millis(pause - 50));
        assert_eq!(bench.polls.len(), 0, "{pause} ms");
        bench.wait(Duration::from_millis(100));
        assert_eq!(bench.polls.len(), 1, "{pause} ms");
    }
    bench.receive(Vec::new());
    assert_eq!(bench.mind.status(bench.now).unready, []);
}

#[test]
fn memory_is_bounded_in_messages_and_bytes() {
    for (bytes, most) in [(1_000, 896), (1 << 20, 64)] {
        let settings = Settings { max_messages: 1_024, ..Settings::default() };
        let mut bench = Bench::new(settings);
        let mut id = 0;
        while !bench.polls.is_empty() {
            let messages = (id..id + 16).map(|id| Message { bytes, ..bench.message(id) });
            let messages = messages.collect();
            id += 16;
            bench.receive(messages);
        }
        let memory = bench.mind.status(bench.now).memory;
        assert!((most / 2..=most).contains(&memory), "{memory} messages of {bytes} bytes");
    }
}

#[test]
fn a_message_that_cannot_be_parked_waits_until_its_queue_brings_it_again() {
    let mut bench = bench();
    bench.park_result = Err(ParkError::Refused);
    bench.receive(vec![Message { event_type: EventType::Malformed, ..bench.message(1) }]);
    bench.wait(SECOND);
    assert_eq!(bench.mind.status(bench.now).unready, [Unready::ParkingRefused]);
    assert_eq!(bench.mind.status(bench.now).parking, 1);
    bench.wait(10 * VISIBILITY);
    bench.receive(vec![Message { event_type: EventType::Malformed, ..bench.message(1) }]);
    bench.wait(SECOND);
    assert_eq!(bench.mind.status(bench.now).parking, 1);
    bench.park_result = Ok(());
    bench.wait(4 * SECOND);
    assert_eq!(bench.mind.status(bench.now).parking, 0);
    assert_eq!(bench.mind.status(bench.now).unready, []);
}

#[test]
fn a_copy_takes_the_place_of_what_waits_behind_or_cannot_be_parked() {
    let mut bench = Bench::new(Settings { queues: 2, ..Settings::default() });
    bench.park_result = Err(ParkError::Refused);
    let unreadable = |bench: &Bench| Message {
        event_type: EventType::Malformed,
        deliveries: 9,
        event_hash: 0,
        ..bench.message(1)
    };
    let in_memory = |bench: &Bench| bench.mind.memory.messages;
    for _ in 0..20 {
        let message = unreadable(&bench);
        bench.tell(Input::Polled { queue: 0, messages: vec![message], visibility: None });
        bench.polls.retain(|queue| *queue != 0);
        bench.wait(SECOND);
        assert_eq!(in_memory(&bench), 1);
    }
    let other = Message { source: Source::Queue(1), ..unreadable(&bench) };
    assert_eq!(bench.mind.replace(other).deliveries, 9, "another queue's is another message");
    assert_eq!(in_memory(&bench), 1);
    let copy = unreadable(&bench);
    assert_eq!(bench.mind.replace(copy).deliveries, 1, "it was here all the time");
    assert_eq!(in_memory(&bench), 0);
}

/// A transaction that hangs must not keep the event from a process that could apply it.
#[test]
fn a_row_whose_event_is_being_tried_is_left_to_others_until_the_next_look() {
    let mut bench = bench();
    bench.receive_ids(7..8);
    let row = Message { source: Source::Table, message_hash: 8, ..bench.message(7) };
    bench.rows = vec![row.clone()];
    bench.table = Some(Table { due: vec![0], held: vec![0], bytes: 0, ..Table::default() });
    while bench.parked.is_empty() {
        bench.wait(SECOND / 100);
    }
    assert_eq!(
        (bench.parked.as_slice(), bench.sizes()),
        (&[(7, HoldReason::Crowded)][..], vec![1])
    );
    bench.rows = vec![row];
    bench.wait(SECOND / 2);
    assert_eq!(bench.rows.len(), 1, "it is not taken again at once");
}

#[test]
fn one_message_that_cannot_be_parked_is_tried_for_all() {
    let mut parking = Parking::new(1 << 30, Instant::now());
    let start = Instant::now();
    let message = bench().message(1);
    parking.set_aside((0..100).map(|_| (message.clone(), HoldReason::Failing)).collect(), start);
    assert!(parking.next_set(start).is_none());
    let probe = parking.next_set(start + 2 * SECOND).unwrap();
    assert_eq!(probe.len(), 1);
    parking.set_aside(probe, start + 2 * SECOND);
    assert!(parking.next_set(start + 2 * SECOND).is_none());
    assert_eq!(parking.next_set(start + 4 * SECOND).unwrap().len(), 1);
    parking.succeed(1_000);
    assert_eq!(parking.next_set(start + 4 * SECOND).unwrap().len(), 99);
}

#[test]
fn a_full_table_empties_though_memory_is_full_of_what_it_has_no_room_for() {
    let settings = Settings { max_parked_bytes: 5_000, max_bytes: 10_000, ..Settings::default() };
    let mut bench = Bench::new(settings);
    bench.table = Some(Table { due: vec![0], held: vec![0], bytes: 5_000, ..Table::default() });
    let large = |bench: &Bench, id| Message { bytes: 5_000, ..bench.message(id) };
    let malformed =
        |bench: &Bench, id| Message { event_type: EventType::Malformed, ..large(bench, id) };
    bench.receive(vec![malformed(&bench, 1), malformed(&bench, 2)]);
    bench.rows = vec![Message { source: Source::Table, ..large(&bench, 7) }];
    bench.wait(2 * SECOND);
    assert_eq!(bench.sizes(), [1], "the row is tried");
}

/// A type that works asks for many rows at a time, for which there is no room.
#[test]
fn a_full_table_empties_a_row_at_a_time_where_there_is_no_room_for_more() {
    let settings = Settings { max_parked_bytes: 5_000, max_bytes: 80_000, ..Settings::default() };
    let mut bench = Bench::new(settings);
    (0..3).for_each(|_| bench.teach(SECOND / 1_000));
    bench.table = Some(Table { due: vec![0], held: vec![0], bytes: 5_000, ..Table::default() });
    let large =
        |id| Message { bytes: 5_000, event_type: EventType::Malformed, ..bench.message(id) };
    let malformed: Vec<_> = (1..17).map(large).collect();
    bench.receive(malformed);
    bench.rows = vec![Message { source: Source::Table, ..bench.message(70) }];
    bench.wait(2 * SECOND);
    assert_eq!(bench.sizes(), [1], "the row is tried");
}

/// Its queue may have dropped it long ago.
#[test]
fn a_drain_holds_what_a_full_table_had_no_room_for() {
    let mut bench = Bench::new(Settings { max_parked_bytes: 5_000, ..Settings::default() });
    bench.table = Some(Table { bytes: 5_000, ..Table::default() });
    bench.wait(SECOND);
    bench.receive(vec![Message { event_type: EventType::Malformed, ..bench.message(1) }]);
    bench.wait(SECOND);
    assert!(bench.parked.is_empty());
    bench.mind.handle(bench.now, Input::Drain { until: bench.now + 10 * SECOND });
    bench.wait(SECOND);
    assert_eq!(bench.parked, [(1, HoldReason::Malformed)]);
}

#[test]
fn a_full_table_stops_the_queues_that_need_it() {
    let settings = Settings { queues: 2, max_parked_bytes: 5_000, ..Settings::default() };
    let mut bench = Bench::new(settings);
    bench.table =
        Some(Table { due: Vec::new(), held: Vec::new(), bytes: 5_000, ..Table::default() });
    bench.wait(SECOND);
    bench.polls.sort_by(|a, b| b.cmp(a));
    bench.receive(vec![Message { event_type: EventType::Malformed, ..bench.message(1) }]);
    bench.receive(Vec::new());
    bench.wait(SECOND);
    assert_eq!((bench.polls.as_slice(), bench.parked.len()), ([1].as_slice(), 0));
    assert_eq!(bench.mind.status(bench.now).unready, [Unready::TableFull]);
    bench.table = Some(Table::default());
    bench.wait(SECOND);
    assert_eq!(bench.parked, [(1, HoldReason::Malformed)]);
    assert_eq!((bench.polls.len(), bench.mind.status(bench.now).unready), (2, vec![]));
}

#[test]
fn what_is_paused_waits_elsewhere() {
    let mut bench = bench();
    bench.table = Some(Table { paused_types: vec![0], paused_queues: vec![0], ..Table::default() });
    bench.wait(2 * SECOND);
    bench.receive_ids(7..8);
    bench.wait(SECOND);
    assert_eq!(
        (bench.polls.len(), bench.parked.as_slice()),
        (0, [(7, HoldReason::Paused)].as_slice())
    );
    bench.table = Some(Table::default());
    bench.wait(2 * SECOND);
    bench.receive_ids(8..9);
    assert_eq!(bench.sizes(), [1]);
}

#[test]
fn a_transaction_that_does_not_end_closes_its_type() {
    let mut bench = Bench::new(Settings { connections: 2, ..Settings::default() });
    bench.receive_ids(0..1);
    bench.wait(VISIBILITY);
    let status = bench.mind.status(bench.now);
    assert_eq!((status.types[0].frozen, status.unready), (1, vec![Unready::Frozen]));
    bench.receive_ids(1..2);
    bench.wait(SECOND);
    assert_eq!((bench.running.len(), bench.parked.len()), (1, 2), "what is in it, and the next");
    bench.end(Duration::ZERO, Verdict::Applied);
    assert_eq!(bench.mind.status(bench.now).types[0].frozen, 0);
    assert!(bench.deleted.contains(&0) && bench.mind.is_empty() == bench.polls.is_empty());
}

#[test]
fn a_drain_holds_what_is_in_a_transaction_that_does_not_end() {
    let mut bench = bench();
    bench.receive_ids(0..1);
    bench.tell(Input::Drain { until: bench.now + SECOND });
    bench.receive(Vec::new());
    bench.wait(3 * SECOND);
    assert_eq!(bench.parked, [(0, HoldReason::Drained)]);
    assert!(bench.mind.is_empty());
}

#[test]
fn a_queue_that_deletes_nothing_is_in_no_other_s_way() {
    let mut bench = Bench::new(Settings { queues: 2, ..Settings::default() });
    bench.keeping_queue = Some(0);
    for id in 0.. {
        let Some(place) = bench.polls.iter().position(|queue| *queue == 0) else { break };
        assert!(id < 4_000, "it is polled for ever");
        let queue = bench.polls.remove(place);
        let messages = vec![bench.message(id)];
        bench.tell(Input::Polled { queue, messages, visibility: None });
        while !bench.running.is_empty() {
            bench.end(Duration::ZERO, Verdict::Applied);
        }
    }
    assert_eq!(bench.polls, [1]);
    assert_eq!(
        bench.mind.status(bench.now).unready,
        [Unready::Beginning],
        "the other one is asked"
    );
    bench.receive(Vec::new());
    bench.tell(Input::NotDeleted { queue: 0, given_up: 0 });
    assert_eq!(bench.mind.status(bench.now).unready, [], "once is chance");
    bench.wait(5 * SECOND);
    bench.tell(Input::NotDeleted { queue: 0, given_up: 1 });
    assert_eq!(bench.mind.status(bench.now).unready, [Unready::QueueFails(0)]);
    bench.tell(Input::Deleted { queue: 0, count: 1 });
    assert_eq!(bench.mind.status(bench.now).unready, []);
}

#[test]
fn a_drain_applies_what_it_can_and_parks_the_rest() {
    for (took, applied, parked) in [(SECOND / 10, 3, 0), (3 * SECOND / 2, 1, 2)] {
        let mut bench = Bench::new(Settings { connections: 1, ..Settings::default() });
        (0..3).for_each(|id| bench.receive_ids(id..id + 1));
        bench.tell(Input::Drain { until: bench.now + SECOND });
        bench.receive(Vec::new());
        assert!(!bench.mind.is_empty());
        while !bench.running.is_empty() {
            bench.end(took, Verdict::Applied);
        }
        bench.wait(SECOND);
        assert_eq!((bench.deleted.len(), bench.parked.len()), (applied + parked, parked));
        assert!(bench.mind.is_empty() && bench.polls.is_empty());
    }
}

#[test]
fn transactions_that_meet_each_other_s_locks_take_turns() {
    let mut bench = bench();
    bench.teach(SECOND / 1_000);
    bench.receive_ids(0..1);
    bench.receive_ids(1..1_000);
    assert_eq!(bench.sizes().len(), 8);
    bench.end(SECOND, Verdict::Contended);
    while bench.sizes().len() > 1 {
        bench.end(SECOND / 1_000, Verdict::Applied);
    }
    for _ in 0..3 {
        bench.end(SECOND / 1_000, Verdict::Applied);
        assert_eq!(bench.sizes().len(), 1);
    }
    assert_eq!(bench.parked, []);
}

#[test]
fn connections_that_end_are_held_against_no_type() {
    let mut bench = bench();
    bench.teach(SECOND / 1_000);
    bench.receive_ids(0..1);
    bench.receive_ids(1..1_000);
    for _ in 0..7 {
        bench.running.rotate_left(1);
        bench.end(SECOND, Verdict::Lost);
    }
    assert!(!bench.mind.status(bench.now).types[0].is_closed);
    assert_eq!(bench.parked, []);
}

#[test]
fn a_type_whose_first_transaction_does_not_end_is_tried_again() {
    let mut bench = bench();
    bench.receive_ids(0..1);
    bench.wait(VISIBILITY + SECOND);
    bench.receive_ids(1..2);
    assert_eq!(bench.sizes(), [1, 1]);
}

#[test]
fn ready_means_that_something_is_done() {
    let unready = |bench: &Bench| bench.mind.status(bench.now).unready;
    let mut bench = bench();
    assert_eq!(unready(&bench), [Unready::Beginning], "the queue has not answered yet");
    bench.receive(Vec::new());
    bench.wait(100 * SECOND);
    assert_eq!(unready(&bench), [], "nothing is there to do");
    bench.receive_ids(0..2);
    bench.wait(29 * SECOND);
    assert_eq!(unready(&bench), []);
    bench.wait(2 * SECOND);
    assert_eq!(unready(&bench), [Unready::Stalled]);
    bench.end(Duration::ZERO, Verdict::Applied);
    assert_eq!(unready(&bench), []);
}

#[test]
fn a_database_that_does_not_answer_is_noticed_before_its_connections_are_given_up() {
    let now = Instant::now();
    let mut mind: Mind<u32> = Mind::new(Settings::default(), now);
    assert!(matches!(mind.next(now), Some(Do::Look)));
    for (seconds, unready, is_stuck) in [
        (7, vec![Unready::Beginning], false),
        (9, vec![Unready::DatabaseSilent], false),
        (20, vec![Unready::DatabaseSilent, Unready::Frozen], true),
    ] {
        let later = now + seconds * SECOND;
        assert_eq!((mind.status(later).unready, mind.is_stuck(later)), (unready, is_stuck));
    }
}
