use std::time::{Duration, Instant};

use super::dispatch::RelayScheduler;
use super::dispatch::{DATABASE_RETRY_DELAY, LEASE_MARGIN, ORDER_BACKOFF, SETTLE_INTERVAL};
use super::target_queue::{MAX_FOLLOWERS, TARGET_BACKOFF};
use super::types::*;
use crate::outbox::message::Outcome;
use crate::support::backoff::Jitter;

const GIVE_UP_AFTER: Duration = Duration::from_secs(3_600);
const LEASE: Duration = Duration::from_secs(10);

fn settings() -> Settings {
    Settings {
        max_requests: 2,
        max_batch: 1,
        per_second: None,
        timeout: Duration::from_secs(5),
        stops_at_dead: false,
    }
}

struct Harness {
    scheduler: RelayScheduler<u32>,
    now: Instant,
}

impl Harness {
    /// Starts after a first scan that found nothing due or paused.
    fn new(targets: Vec<Settings>) -> Self {
        let now = Instant::now();
        let mut harness = Self {
            scheduler: RelayScheduler::new(targets, GIVE_UP_AFTER, &Jitter::seeded(1), now),
            now,
        };
        assert!(matches!(harness.next(), Some(Command::Scan { full: true })));
        harness.handle(Input::Scanned { found: Some((vec![], vec![])) });
        harness
    }

    fn next(&mut self) -> Option<Command<u32>> {
        self.scheduler.next(self.now)
    }

    fn handle(&mut self, input: Input<u32>) {
        self.scheduler.handle(self.now, input);
    }

    fn message(&self, body: u32) -> Message<u32> {
        let leased_until = self.now + LEASE;
        Message { leased_until, age: Duration::ZERO, attempts: 0, order: None, body }
    }

    fn ordered(&self, id: i64, key: &str, predecessor: Option<i64>) -> Message<u32> {
        let order = Some(Order { key: key.to_owned(), id, predecessor });
        Message { order, ..self.message(id as u32) }
    }

    fn commit(&mut self, target: usize, bodies: &[u32]) {
        let messages = bodies.iter().map(|body| self.message(*body)).collect();
        self.handle(Input::Committed { target, messages });
    }

    fn sends(&mut self) -> Option<(usize, Vec<Message<u32>>)> {
        match self.next() {
            Some(Command::Send { target, messages }) => Some((target, messages)),
            None => None,
            other => panic!("{other:?}"),
        }
    }

    fn sends_one(&mut self) -> Message<u32> {
        self.sends().expect("expected a Send command").1.remove(0)
    }

    fn respond(&mut self, message: Message<u32>, outcome: Outcome) {
        self.handle(Input::Attempted { target: 0, messages: vec![(message, outcome)] });
    }

    /// Completes the next `Settle` command, and returns its bodies and dispositions.
    fn settles(&mut self) -> Vec<(u32, Disposition)> {
        let Some(Command::Settle { messages, .. }) = self.next() else {
            panic!("expected a Settle command")
        };
        let dispositions = messages
            .iter()
            .map(|(_, message, disposition)| (message.body, disposition.clone()))
            .collect();
        self.handle(Input::Settled { messages, succeeded: true });
        dispositions
    }
}

fn leased(messages: Vec<Message<u32>>, has_more: bool) -> Option<Leased<u32>> {
    Some(Leased { messages, has_more, is_full: false })
}

fn target_failure() -> Outcome {
    Outcome::Transient { reason: "unavailable".into(), wait: Duration::ZERO, is_target_wide: true }
}

#[test]
fn a_committed_message_is_sent_immediately_and_settled() {
    let mut harness = Harness::new(vec![settings()]);
    harness.commit(0, &[1, 2, 3]);
    let (one, two) = (harness.sends_one(), harness.sends_one());
    assert!(harness.sends().is_none(), "two requests at most");
    harness.respond(one, Outcome::Sent);
    assert_eq!(harness.sends_one().body, 3);
    assert_eq!(harness.settles(), [(1, Disposition::Sent)]);
    harness.respond(two, Outcome::Permanent("422".into()));
    assert!(harness.next().is_none(), "the update is batched");
    harness.now += SETTLE_INTERVAL;
    assert_eq!(harness.settles(), [(2, Disposition::Dead("422".into()))]);
}

#[test]
fn a_suspended_target_is_probed_without_blocking_others() {
    let mut harness = Harness::new(vec![settings(), settings()]);
    harness.commit(0, &[1, 2, 3, 4]);
    let (one, two) = (harness.sends_one(), harness.sends_one());
    harness.respond(one, target_failure());
    harness.respond(two, target_failure());
    assert_eq!(harness.settles().len(), 2);
    assert!(harness.scheduler.is_suspended(0));
    harness.commit(1, &[9]);
    assert_eq!(harness.sends().unwrap().0, 1, "the other target still sends");
    assert!(harness.sends().is_none(), "the first target is suspended");
    harness.now += Duration::from_millis(200);
    let three = harness.sends_one();
    assert!(harness.sends().is_none(), "only one probe at a time");
    harness.respond(three, Outcome::Sent);
    assert!(!harness.scheduler.is_suspended(0));
    assert_eq!(harness.sends_one().body, 4);
}

#[test]
fn a_failed_batch_counts_as_one_failure() {
    let mut harness = Harness::new(vec![Settings { max_batch: 16, ..settings() }]);
    harness.commit(0, &(0..16).collect::<Vec<u32>>());
    let (target, messages) = harness.sends().unwrap();
    let messages = messages.into_iter().map(|message| (message, target_failure())).collect();
    harness.handle(Input::Attempted { target, messages });
    assert_eq!(harness.settles().len(), 16);
    harness.commit(0, &[99]);
    harness.now += TARGET_BACKOFF.initial;
    assert_eq!(harness.sends_one().body, 99);
}

#[test]
fn backoff_grows_until_the_message_becomes_a_dead_letter() {
    // Fourteen delays add up to less than an hour, and fifteen to more.
    for (attempts, expected) in [(0, Some(1)), (4, Some(16)), (14, Some(600)), (15, None)] {
        let mut harness = Harness::new(vec![settings()]);
        // Time spent before the first attempt does not count.
        let age = Duration::from_secs(1_000_000);
        let message = Message { age, attempts, ..harness.message(1) };
        harness.handle(Input::Committed { target: 0, messages: vec![message] });
        let message = harness.sends_one();
        harness.respond(message, target_failure());
        let disposition = match expected {
            Some(delay) => {
                Disposition::Retry(Duration::from_secs(delay), Some("unavailable".into()))
            }
            None => Disposition::Dead("unavailable".into()),
        };
        assert_eq!(harness.settles(), [(1, disposition)], "{attempts}");
    }
}

#[test]
fn a_message_is_released_before_its_lease_expires() {
    let mut harness = Harness::new(vec![settings()]);
    harness.commit(0, &[1, 2, 3]);
    let (_, _) = (harness.sends_one(), harness.sends_one());
    harness.now += LEASE - settings().timeout + Duration::from_millis(1);
    let late = harness.message(1);
    harness.respond(late, Outcome::Sent);
    assert_eq!(
        harness.settles(),
        [(1, Disposition::Sent), (3, Disposition::Retry(Duration::ZERO, None))]
    );
    assert!(matches!(harness.next(), Some(Command::Lease { .. })), "it is due at once");
}

#[test]
fn messages_with_one_ordering_key_are_sent_sequentially() {
    let mut harness = Harness::new(vec![settings()]);
    let messages = vec![
        harness.ordered(1, "a", None),
        harness.ordered(2, "a", Some(1)),
        harness.ordered(3, "b", None),
        harness.ordered(4, "a", Some(2)),
    ];
    harness.handle(Input::Leased { target: 0, leased: leased(messages, false) });
    let (first, other) = (harness.sends_one(), harness.sends_one());
    assert_eq!((first.body, other.body), (1, 3), "keys are independent");
    harness.respond(other, Outcome::Sent);
    assert!(matches!(harness.next(), Some(Command::Settle { .. })));
    assert!(harness.sends().is_none());
    harness.respond(first, Outcome::Sent);
    let second = harness.sends_one();
    assert_eq!(second.body, 2);
    // The followers of a failed message are delayed as long as that message.
    harness.respond(second, target_failure());
    harness.handle(Input::Settled { messages: vec![], succeeded: true });
    let dispositions = harness.settles();
    let delay = Duration::from_secs(1);
    assert_eq!(dispositions[1], (2, Disposition::Retry(delay, Some("unavailable".into()))));
    assert_eq!(dispositions[2], (4, Disposition::Retry(delay, None)));
}

#[test]
fn a_message_whose_predecessor_is_elsewhere_is_given_back() {
    let mut harness = Harness::new(vec![settings()]);
    let message = harness.ordered(5, "a", Some(4));
    harness.handle(Input::Leased { target: 0, leased: leased(vec![message], false) });
    assert_eq!(harness.settles(), [(5, Disposition::Retry(ORDER_BACKOFF.initial, None))]);
    assert!(harness.sends().is_none());
}

#[test]
fn a_message_does_not_overtake_a_failed_predecessor() {
    for outcome in [target_failure(), Outcome::Permanent("no".into())] {
        let mut harness = Harness::new(vec![Settings { stops_at_dead: true, ..settings() }]);
        let first = harness.ordered(1, "a", None);
        harness.handle(Input::Leased { target: 0, leased: leased(vec![first], false) });
        let first = harness.sends_one();
        harness.handle(Input::Written { target: 0 });
        assert!(matches!(harness.next(), Some(Command::Lease { .. })));
        harness.respond(first, outcome);
        let second = harness.ordered(2, "a", Some(1));
        harness.handle(Input::Leased { target: 0, leased: leased(vec![second], false) });
        harness.now += Duration::from_millis(500);
        let dispositions = harness.settles();
        assert_eq!(
            dispositions[1],
            (2, Disposition::Retry(ORDER_BACKOFF.initial, None)),
            "{dispositions:?}"
        );
    }
}

#[test]
fn a_dead_letter_blocks_its_key_only_if_configured() {
    for stops_at_dead in [false, true] {
        let mut harness = Harness::new(vec![Settings { stops_at_dead, ..settings() }]);
        let messages = vec![harness.ordered(1, "a", None), harness.ordered(2, "a", Some(1))];
        harness.handle(Input::Leased { target: 0, leased: leased(messages, false) });
        let first = harness.sends_one();
        harness.respond(first, Outcome::Permanent("no".into()));
        if stops_at_dead {
            assert_eq!(harness.settles()[1], (2, Disposition::Retry(ORDER_BACKOFF.initial, None)));
        } else {
            assert_eq!(harness.sends_one().body, 2);
        }
    }
}

#[test]
fn a_410_response_pauses_the_target() {
    let mut harness = Harness::new(vec![settings()]);
    harness.commit(0, &[1, 2, 3]);
    let message = harness.sends_one();
    harness.respond(message, Outcome::Gone("410".into()));
    assert!(matches!(harness.next(), Some(Command::Pause { target: 0, .. })));
    assert_eq!(harness.settles().len(), 3, "all leases are released");
    assert!(harness.next().is_none() && !harness.scheduler.keeps_up(0));
    harness.handle(Input::Scanned { found: Some((vec![], vec![])) });
    assert!(matches!(harness.next(), Some(Command::Lease { .. })), "the target was resumed");
}

#[test]
fn the_rate_limit_is_enforced() {
    let mut harness =
        Harness::new(vec![Settings { per_second: Some(10), max_requests: 100, ..settings() }]);
    harness.commit(0, &(0..50).collect::<Vec<u32>>());
    let mut sent = 0;
    for _ in 0..1_000 {
        harness.now += Duration::from_millis(2);
        while let Some(command) = harness.next() {
            match command {
                Command::Send { messages, .. } => sent += messages.len(),
                Command::Scan { .. } => {
                    harness.handle(Input::Scanned { found: Some((vec![], vec![])) });
                }
                other => panic!("{other:?}"),
            }
        }
    }
    assert!((19..=21).contains(&sent), "{sent} in two seconds");
}

#[test]
fn draining_releases_waiting_messages() {
    let mut harness = Harness::new(vec![settings()]);
    harness.commit(0, &[1, 2, 3]);
    let (one, two) = (harness.sends_one(), harness.sends_one());
    harness.handle(Input::Drain);
    assert_eq!(harness.settles(), [(3, Disposition::Retry(Duration::ZERO, None))]);
    assert!(!harness.scheduler.is_idle());
    harness.respond(one, Outcome::Sent);
    harness.respond(two, Outcome::Sent);
    assert_eq!(harness.settles().len(), 2);
    assert!(harness.scheduler.is_idle() && harness.next().is_none());
}

#[test]
fn rows_that_could_not_be_written_are_written_later() {
    let mut harness = Harness::new(vec![settings()]);
    harness.commit(0, &[1]);
    let message = harness.sends_one();
    harness.respond(message, Outcome::Sent);
    let Some(Command::Settle { messages, .. }) = harness.next() else { panic!() };
    harness.handle(Input::Settled { messages, succeeded: false });
    assert!(harness.next().is_none(), "no query until the retry delay has passed");
    harness.now += DATABASE_RETRY_DELAY;
    assert_eq!(harness.settles(), [(1, Disposition::Sent)]);
}

#[test]
fn a_paused_target_releases_its_messages() {
    let mut harness = Harness::new(vec![settings()]);
    harness.handle(Input::Scanned { found: Some((vec![], vec![0])) });
    harness.commit(0, &[1, 2, 3]);
    harness.now += LEASE;
    assert_eq!(harness.settles().len(), 3, "they are given back");
    while let Some(command) = harness.next() {
        assert!(matches!(command, Command::Scan { .. }), "expected only scans: {command:?}");
    }
    assert!(harness.scheduler.targets[0].waiting.is_empty());
}

/// An operator must be able to override an excessive `Retry-After`.
#[test]
fn resuming_a_target_cancels_retry_after() {
    let mut harness = Harness::new(vec![settings()]);
    harness.commit(0, &[1]);
    let message = harness.sends_one();
    let wait = Duration::from_secs(3_600);
    harness
        .respond(message, Outcome::Transient { reason: String::new(), wait, is_target_wide: true });
    harness.settles();
    harness.commit(0, &[2]);
    assert!(harness.sends().is_none(), "Retry-After is respected");
    for paused in [vec![0], vec![]] {
        harness.handle(Input::Scanned { found: Some((vec![], paused)) });
    }
    assert_eq!(harness.sends_one().body, 2);
}

#[test]
fn requests_that_fail_together_are_one_failure() {
    let mut harness = Harness::new(vec![Settings { max_requests: 9, ..settings() }]);
    harness.commit(0, &(0..9).collect::<Vec<u32>>());
    let sent: Vec<_> = (0..9).map(|_| harness.sends_one()).collect();
    for (index, message) in sent.into_iter().enumerate() {
        harness.respond(message, if index < 8 { target_failure() } else { Outcome::Sent });
    }
    harness.settles();
    harness.commit(0, &[99]);
    harness.now += TARGET_BACKOFF.initial;
    assert_eq!(harness.sends_one().body, 99);
}

#[test]
fn the_queue_per_ordering_key_is_bounded() {
    let mut harness = Harness::new(vec![settings()]);
    let predecessor = |id: i64| (id > 1).then(|| id - 1);
    let last = MAX_FOLLOWERS as i64 + 10;
    let messages = (1..=last).map(|id| harness.ordered(id, "a", predecessor(id))).collect();
    harness.handle(Input::Leased { target: 0, leased: leased(messages, true) });
    assert_eq!(harness.sends_one().body, 1);
    let given_back: Vec<u32> = harness.settles().into_iter().map(|(body, _)| body).collect();
    assert_eq!(given_back, (MAX_FOLLOWERS as u32 + 2..=last as u32).collect::<Vec<_>>());
}

/// Ordered and retried messages come only from the table, so leasing must continue even when the
/// database is slow.
#[test]
fn settling_does_not_starve_leasing() {
    let mut harness = Harness::new(vec![settings(), settings()]);
    let mut leases = 0;
    for body in 0..10 {
        harness.handle(Input::Written { target: 0 });
        harness.commit(1, &[body]);
        let (target, messages) = harness.sends().unwrap();
        let messages = messages.into_iter().map(|message| (message, Outcome::Sent)).collect();
        harness.handle(Input::Attempted { target, messages });
        // Each write takes so long that the next settle is already due.
        harness.now += SETTLE_INTERVAL;
        match harness.next() {
            Some(Command::Settle { messages, .. }) => {
                harness.handle(Input::Settled { messages, succeeded: true });
            }
            Some(Command::Lease { target, .. }) => {
                leases += 1;
                harness.handle(Input::Leased { target, leased: leased(vec![], false) });
            }
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(leases, 5);
}

#[test]
fn a_backlogged_target_gets_the_oldest_messages_first() {
    let mut harness = Harness::new(vec![Settings { per_second: Some(10), ..settings() }]);
    harness.handle(Input::Written { target: 0 });
    let (mut old, mut new, mut given_back) = (0, 0, 0);
    for _ in 0..1_200 {
        harness.now += Duration::from_millis(50);
        if harness.scheduler.keeps_up(0) {
            harness.commit(0, &[1, 1, 1]);
        } else {
            harness.handle(Input::Written { target: 0 });
        }
        while let Some(command) = harness.next() {
            match command {
                Command::Scan { .. } => {
                    harness.handle(Input::Scanned { found: Some((vec![0], vec![])) });
                }
                Command::Lease { count, .. } => {
                    let messages = (0..count).map(|_| harness.message(0)).collect();
                    harness.handle(Input::Leased { target: 0, leased: leased(messages, true) });
                }
                Command::Settle { messages, .. } => {
                    let from_table = messages.iter().filter(|(_, message, disposition)| {
                        message.body == 0 && matches!(disposition, Disposition::Retry(..))
                    });
                    given_back += from_table.count();
                    harness.handle(Input::Settled { messages, succeeded: true });
                }
                Command::Send { messages, .. } => {
                    for message in messages {
                        *(if message.body == 0 { &mut old } else { &mut new }) += 1;
                        harness.respond(message, Outcome::Sent);
                    }
                }
                other => panic!("{other:?}"),
            }
        }
    }
    assert!(old + new > 590 && new < 70, "{old} from the table, {new} new");
    assert_eq!(given_back, 0, "every leased message is sent");
}

#[test]
fn direct_sending_resumes_when_the_backlog_is_cleared() {
    let mut harness = Harness::new(vec![settings()]);
    assert!(harness.scheduler.keeps_up(0));
    harness.commit(0, &[1, 2, 3]);
    let (one, _) = (harness.sends_one(), harness.sends_one());
    harness.now += LEASE - settings().timeout - LEASE_MARGIN + Duration::from_millis(1);
    assert!(matches!(harness.next(), Some(Command::Scan { .. })));
    harness.handle(Input::Scanned { found: Some((vec![], vec![])) });
    assert!(!harness.scheduler.keeps_up(0), "the third message has waited too long");
    harness.respond(one, Outcome::Sent);
    harness.handle(Input::Written { target: 0 });
    assert_eq!(harness.sends_one().body, 3);
    assert_eq!(harness.settles(), [(1, Disposition::Sent)]);
    assert!(matches!(harness.next(), Some(Command::Lease { .. })));
    harness.handle(Input::Leased { target: 0, leased: leased(vec![], true) });
    assert!(!harness.scheduler.keeps_up(0));
    harness.handle(Input::Leased { target: 0, leased: leased(vec![], false) });
    assert!(harness.scheduler.keeps_up(0));
}

/// A concurrent request may succeed after another one has received `Retry-After`.
#[test]
fn an_earlier_request_does_not_close_the_breaker() {
    let mut harness = Harness::new(vec![settings()]);
    harness.commit(0, &[1, 2]);
    let (one, two) = (harness.sends_one(), harness.sends_one());
    let wait = Duration::from_secs(3_600);
    harness.respond(one, Outcome::Transient { reason: String::new(), wait, is_target_wide: true });
    harness.respond(two, Outcome::Sent);
    assert!(harness.scheduler.is_suspended(0));
    harness.settles();
    harness.handle(Input::Written { target: 0 });
    assert!(harness.next().is_none(), "nothing is leased for a suspended target");
}

#[test]
fn leasing_waits_for_free_memory() {
    let mut harness = Harness::new(vec![settings()]);
    harness.commit(0, &[1]);
    let message = harness.sends_one();
    harness.handle(Input::Written { target: 0 });
    assert!(matches!(harness.next(), Some(Command::Lease { .. })));
    let leased = Some(Leased { messages: vec![], has_more: true, is_full: true });
    harness.handle(Input::Leased { target: 0, leased });
    assert!(harness.next().is_none());
    harness.respond(message, Outcome::Sent);
    harness.now += SETTLE_INTERVAL;
    assert_eq!(harness.settles(), [(1, Disposition::Sent)]);
    assert!(matches!(harness.next(), Some(Command::Lease { .. })));
}
