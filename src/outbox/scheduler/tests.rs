//! The Relay's rules, in modelled time.

use std::time::{Duration, Instant};

use super::*;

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

/// A mind, and the time there.
struct World {
    mind: Mind<u32>,
    now: Instant,
}

impl World {
    /// The first look has told that nothing is due or paused.
    fn new(targets: Vec<Settings>) -> Self {
        let now = Instant::now();
        let mut world = Self { mind: Mind::new(targets, GIVE_UP_AFTER, now), now };
        assert!(matches!(world.next(), Some(Do::Look { whole: true })));
        world.handle(Input::Looked { found: Some((vec![], vec![])) });
        world
    }

    fn next(&mut self) -> Option<Do<u32>> {
        self.mind.next(self.now)
    }

    fn handle(&mut self, input: Input<u32>) {
        self.mind.handle(self.now, input);
    }

    fn message(&self, body: u32) -> Message<u32> {
        let leased_until = self.now + LEASE;
        Message { leased_until, age: Duration::ZERO, tries: 0, order: None, body }
    }

    fn ordered(&self, id: i64, key: &str, behind: Option<i64>) -> Message<u32> {
        let order = Some(Order { key: key.to_owned(), id, behind });
        Message { order, ..self.message(id as u32) }
    }

    fn commit(&mut self, target: usize, bodies: &[u32]) {
        let messages = bodies.iter().map(|body| self.message(*body)).collect();
        self.handle(Input::Committed { target, messages });
    }

    /// The bodies of the next request.
    fn sends(&mut self) -> Option<(usize, Vec<Message<u32>>)> {
        match self.next() {
            Some(Do::Send { target, messages }) => Some((target, messages)),
            None => None,
            other => panic!("{other:?}"),
        }
    }

    fn sends_one(&mut self) -> Message<u32> {
        self.sends().expect("something is sent").1.remove(0)
    }

    fn answer(&mut self, message: Message<u32>, outcome: Outcome) {
        self.handle(Input::Tried { target: 0, messages: vec![(message, outcome)] });
    }

    /// What is written down next: bodies and fates.
    fn settles(&mut self) -> Vec<(u32, Fate)> {
        let Some(Do::Settle { messages, .. }) = self.next() else { panic!("nothing is settled") };
        let fates =
            messages.iter().map(|(_, message, fate)| (message.body, fate.clone())).collect();
        self.handle(Input::Settled { messages, worked: true });
        fates
    }
}

fn taken(messages: Vec<Message<u32>>, has_more: bool) -> Option<Taken<u32>> {
    Some(Taken { messages, has_more, is_full: false })
}

fn trouble() -> Outcome {
    Outcome::Later { reason: "away".into(), wait: Duration::ZERO, is_of_target: true }
}

#[test]
fn what_was_committed_is_sent_at_once_and_its_row_goes() {
    let mut world = World::new(vec![settings()]);
    world.commit(0, &[1, 2, 3]);
    let (one, two) = (world.sends_one(), world.sends_one());
    assert!(world.sends().is_none(), "two requests at most");
    world.answer(one, Outcome::Sent);
    assert_eq!(world.sends_one().body, 3);
    assert_eq!(world.settles(), [(1, Fate::Sent)]);
    world.answer(two, Outcome::Never("422".into()));
    assert!(world.next().is_none(), "a moment later, with others");
    world.now += SETTLE_INTERVAL;
    assert_eq!(world.settles(), [(2, Fate::Dead("422".into()))]);
}

#[test]
fn a_target_that_does_not_work_gets_one_request_at_a_time_and_holds_up_nobody() {
    let mut world = World::new(vec![settings(), settings()]);
    world.commit(0, &[1, 2, 3, 4]);
    let (one, two) = (world.sends_one(), world.sends_one());
    world.answer(one, trouble());
    world.answer(two, trouble());
    assert_eq!(world.settles().len(), 2);
    assert!(world.mind.is_in_trouble(0));
    world.commit(1, &[9]);
    assert_eq!(world.sends().unwrap().0, 1, "the other target's");
    assert!(world.sends().is_none(), "the first has a pause");
    world.now += Duration::from_millis(200);
    let three = world.sends_one();
    assert!(world.sends().is_none(), "one request finds out");
    world.answer(three, Outcome::Sent);
    assert!(!world.mind.is_in_trouble(0));
    assert_eq!(world.sends_one().body, 4);
}

#[test]
fn a_request_that_fails_is_one_failure_however_many_messages_it_had() {
    let mut world = World::new(vec![Settings { max_batch: 16, ..settings() }]);
    world.commit(0, &(0..16).collect::<Vec<u32>>());
    let (target, messages) = world.sends().unwrap();
    let messages = messages.into_iter().map(|message| (message, trouble())).collect();
    world.handle(Input::Tried { target, messages });
    assert_eq!(world.settles().len(), 16);
    world.commit(0, &[99]);
    world.now += TARGET_PAUSES.0;
    assert_eq!(world.sends_one().body, 99);
}

#[test]
fn pauses_grow_with_the_message_until_it_is_given_up() {
    // Fourteen pauses are less than an hour, and fifteen are more.
    for (tries, expected) in [(0, Some(1)), (4, Some(16)), (14, Some(600)), (15, None)] {
        let mut world = World::new(vec![settings()]);
        // However long it waited before it was tried.
        let age = Duration::from_secs(1_000_000);
        let message = Message { age, tries, ..world.message(1) };
        world.handle(Input::Committed { target: 0, messages: vec![message] });
        let message = world.sends_one();
        world.answer(message, trouble());
        let fate = match expected {
            Some(pause) => Fate::Later(Duration::from_secs(pause), Some("away".into())),
            None => Fate::Dead("away".into()),
        };
        assert_eq!(world.settles(), [(1, fate)], "{tries}");
    }
}

#[test]
fn what_is_not_sent_within_its_lease_is_left_to_the_table() {
    let mut world = World::new(vec![settings()]);
    world.commit(0, &[1, 2, 3]);
    let (_, _) = (world.sends_one(), world.sends_one());
    world.now += LEASE - settings().timeout + Duration::from_millis(1);
    let late = world.message(1);
    world.answer(late, Outcome::Sent);
    assert_eq!(world.settles(), [(1, Fate::Sent), (3, Fate::Later(Duration::ZERO, None))]);
    assert!(matches!(world.next(), Some(Do::Take { .. })), "it is due at once");
}

#[test]
fn messages_of_a_key_are_sent_one_after_the_other() {
    let mut world = World::new(vec![settings()]);
    let messages = vec![
        world.ordered(1, "a", None),
        world.ordered(2, "a", Some(1)),
        world.ordered(3, "b", None),
        world.ordered(4, "a", Some(2)),
    ];
    world.handle(Input::Taken { target: 0, taken: taken(messages, false) });
    let (first, other) = (world.sends_one(), world.sends_one());
    assert_eq!((first.body, other.body), (1, 3), "another key waits for nobody");
    world.answer(other, Outcome::Sent);
    assert!(matches!(world.next(), Some(Do::Settle { .. })));
    assert!(world.sends().is_none());
    world.answer(first, Outcome::Sent);
    let second = world.sends_one();
    assert_eq!(second.body, 2);
    // It fails: those behind it wait as long as it does.
    world.answer(second, trouble());
    world.handle(Input::Settled { messages: vec![], worked: true });
    let fates = world.settles();
    let pause = Duration::from_secs(1);
    assert_eq!(fates[1], (2, Fate::Later(pause, Some("away".into()))));
    assert_eq!(fates[2], (4, Fate::Later(pause, None)));
}

#[test]
fn a_message_whose_predecessor_is_elsewhere_is_given_back() {
    let mut world = World::new(vec![settings()]);
    let message = world.ordered(5, "a", Some(4));
    world.handle(Input::Taken { target: 0, taken: taken(vec![message], false) });
    assert_eq!(world.settles(), [(5, Fate::Later(ORDER_PAUSES.0, None))]);
    assert!(world.sends().is_none());
}

#[test]
fn what_is_taken_while_its_predecessor_fails_does_not_overtake_it() {
    for outcome in [trouble(), Outcome::Never("no".into())] {
        let mut world = World::new(vec![Settings { stops_at_dead: true, ..settings() }]);
        let first = world.ordered(1, "a", None);
        world.handle(Input::Taken { target: 0, taken: taken(vec![first], false) });
        let first = world.sends_one();
        world.handle(Input::Written { target: 0 });
        assert!(matches!(world.next(), Some(Do::Take { .. })));
        world.answer(first, outcome);
        let second = world.ordered(2, "a", Some(1));
        world.handle(Input::Taken { target: 0, taken: taken(vec![second], false) });
        world.now += Duration::from_millis(500);
        let fates = world.settles();
        assert_eq!(fates[1], (2, Fate::Later(ORDER_PAUSES.0, None)), "{fates:?}");
    }
}

#[test]
fn a_dead_message_stops_its_key_only_where_the_target_says_so() {
    for stops_at_dead in [false, true] {
        let mut world = World::new(vec![Settings { stops_at_dead, ..settings() }]);
        let messages = vec![world.ordered(1, "a", None), world.ordered(2, "a", Some(1))];
        world.handle(Input::Taken { target: 0, taken: taken(messages, false) });
        let first = world.sends_one();
        world.answer(first, Outcome::Never("no".into()));
        match stops_at_dead {
            false => assert_eq!(world.sends_one().body, 2),
            true => assert_eq!(world.settles()[1], (2, Fate::Later(ORDER_PAUSES.0, None))),
        }
    }
}

#[test]
fn a_target_that_wants_no_more_is_paused() {
    let mut world = World::new(vec![settings()]);
    world.commit(0, &[1, 2, 3]);
    let message = world.sends_one();
    world.answer(message, Outcome::Gone("410".into()));
    assert!(matches!(world.next(), Some(Do::Pause { target: 0, .. })));
    assert_eq!(
        world.settles().len(),
        3,
        "whoever discards what waits for it finds all in the table"
    );
    assert!(world.next().is_none() && !world.mind.keeps_up(0));
    world.handle(Input::Looked { found: Some((vec![], vec![])) });
    assert!(matches!(world.next(), Some(Do::Take { .. })), "a person let it go on");
}

#[test]
fn no_more_messages_a_second_are_sent_than_allowed() {
    let mut world =
        World::new(vec![Settings { per_second: Some(10), max_requests: 100, ..settings() }]);
    world.commit(0, &(0..50).collect::<Vec<u32>>());
    let mut sent = 0;
    for _ in 0..1_000 {
        world.now += Duration::from_millis(2);
        while let Some(action) = world.next() {
            match action {
                Do::Send { messages, .. } => sent += messages.len(),
                Do::Look { .. } => world.handle(Input::Looked { found: Some((vec![], vec![])) }),
                other => panic!("{other:?}"),
            }
        }
    }
    assert!((19..=21).contains(&sent), "{sent} in two seconds");
}

#[test]
fn a_drain_lets_others_have_what_waits() {
    let mut world = World::new(vec![settings()]);
    world.commit(0, &[1, 2, 3]);
    let (one, two) = (world.sends_one(), world.sends_one());
    world.handle(Input::Drain);
    assert_eq!(world.settles(), [(3, Fate::Later(Duration::ZERO, None))]);
    assert!(!world.mind.is_idle());
    world.answer(one, Outcome::Sent);
    world.answer(two, Outcome::Sent);
    assert_eq!(world.settles().len(), 2);
    assert!(world.mind.is_idle() && world.next().is_none());
}

#[test]
fn rows_that_could_not_be_written_are_written_later() {
    let mut world = World::new(vec![settings()]);
    world.commit(0, &[1]);
    let message = world.sends_one();
    world.answer(message, Outcome::Sent);
    let Some(Do::Settle { messages, .. }) = world.next() else { panic!() };
    world.handle(Input::Settled { messages, worked: false });
    assert!(world.next().is_none(), "the database has a pause");
    world.now += DATABASE_PAUSE;
    assert_eq!(world.settles(), [(1, Fate::Sent)]);
}

#[test]
fn a_paused_target_keeps_no_room() {
    let mut world = World::new(vec![settings()]);
    world.handle(Input::Looked { found: Some((vec![], vec![0])) });
    world.commit(0, &[1, 2, 3]);
    world.now += LEASE;
    assert_eq!(world.settles().len(), 3, "they are given back");
    while let Some(action) = world.next() {
        assert!(
            matches!(action, Do::Look { .. }),
            "nothing is sent, and nothing taken: {action:?}"
        );
    }
    assert!(world.mind.targets[0].waiting.is_empty());
}

/// An hour of `Retry-After` may be a mistake.
#[test]
fn who_lets_a_target_go_on_ends_the_pause_that_it_asked_for() {
    let mut world = World::new(vec![settings()]);
    world.commit(0, &[1]);
    let message = world.sends_one();
    let wait = Duration::from_secs(3_600);
    world.answer(message, Outcome::Later { reason: String::new(), wait, is_of_target: true });
    world.settles();
    world.commit(0, &[2]);
    assert!(world.sends().is_none(), "it is left alone");
    for paused in [vec![0], vec![]] {
        world.handle(Input::Looked { found: Some((vec![], paused)) });
    }
    assert_eq!(world.sends_one().body, 2);
}

/// What began before the first failure was known says nothing new.
#[test]
fn requests_that_fail_together_are_one_failure() {
    let mut world = World::new(vec![Settings { max_requests: 9, ..settings() }]);
    world.commit(0, &(0..9).collect::<Vec<u32>>());
    let sent: Vec<_> = (0..9).map(|_| world.sends_one()).collect();
    for (number, message) in sent.into_iter().enumerate() {
        world.answer(message, if number < 8 { trouble() } else { Outcome::Sent });
    }
    world.settles();
    world.commit(0, &[99]);
    world.now += TARGET_PAUSES.0;
    assert_eq!(world.sends_one().body, 99);
}

/// They could not be sent within their lease, and would be taken again and again.
#[test]
fn of_a_key_only_so_many_messages_wait_here() {
    let mut world = World::new(vec![settings()]);
    let behind = |id: i64| (id > 1).then(|| id - 1);
    let last = MAX_BEHIND as i64 + 10;
    let messages = (1..=last).map(|id| world.ordered(id, "a", behind(id))).collect();
    world.handle(Input::Taken { target: 0, taken: taken(messages, true) });
    assert_eq!(world.sends_one().body, 1);
    let given_back: Vec<u32> = world.settles().into_iter().map(|(body, _)| body).collect();
    assert_eq!(given_back, (MAX_BEHIND as u32 + 2..=last as u32).collect::<Vec<_>>());
}

/// A slow database would otherwise be asked for nothing else: what is ordered, or has failed before, comes from the table alone.
#[test]
fn settling_leaves_the_table_a_turn() {
    let mut world = World::new(vec![settings(), settings()]);
    let mut takes = 0;
    for body in 0..10 {
        world.handle(Input::Written { target: 0 });
        world.commit(1, &[body]);
        let (target, messages) = world.sends().unwrap();
        let messages = messages.into_iter().map(|message| (message, Outcome::Sent)).collect();
        world.handle(Input::Tried { target, messages });
        // As long as it takes, the next one is due when it ends.
        world.now += SETTLE_INTERVAL;
        match world.next() {
            Some(Do::Settle { messages, .. }) => {
                world.handle(Input::Settled { messages, worked: true });
            }
            Some(Do::Take { target, .. }) => {
                takes += 1;
                world.handle(Input::Taken { target, taken: taken(vec![], false) });
            }
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(takes, 5);
}

/// While more comes than it takes, new messages go by the table, where the oldest is first.
#[test]
fn a_target_with_too_much_gets_the_oldest_first() {
    let mut world = World::new(vec![Settings { per_second: Some(10), ..settings() }]);
    world.handle(Input::Written { target: 0 });
    let (mut old, mut new, mut given_back) = (0, 0, 0);
    for _ in 0..1_200 {
        world.now += Duration::from_millis(50);
        match world.mind.keeps_up(0) {
            true => world.commit(0, &[1, 1, 1]),
            false => world.handle(Input::Written { target: 0 }),
        }
        while let Some(action) = world.next() {
            match action {
                Do::Look { .. } => world.handle(Input::Looked { found: Some((vec![0], vec![])) }),
                Do::Take { count, .. } => {
                    let messages = (0..count).map(|_| world.message(0)).collect();
                    world.handle(Input::Taken { target: 0, taken: taken(messages, true) });
                }
                Do::Settle { messages, .. } => {
                    let of_table = messages.iter().filter(|(_, message, fate)| {
                        message.body == 0 && matches!(fate, Fate::Later(..))
                    });
                    given_back += of_table.count();
                    world.handle(Input::Settled { messages, worked: true });
                }
                Do::Send { messages, .. } => {
                    for message in messages {
                        *(if message.body == 0 { &mut old } else { &mut new }) += 1;
                        world.answer(message, Outcome::Sent);
                    }
                }
                other => panic!("{other:?}"),
            }
        }
    }
    assert!(old + new > 590 && new < 70, "{old} of the table, {new} new ones");
    assert_eq!(given_back, 0, "no more are taken than are sent");
}

#[test]
fn new_messages_come_directly_again_when_the_table_has_no_more() {
    let mut world = World::new(vec![settings()]);
    assert!(world.mind.keeps_up(0));
    world.commit(0, &[1, 2, 3]);
    let (one, _) = (world.sends_one(), world.sends_one());
    world.now += LEASE - settings().timeout - SPARE_TIME + Duration::from_millis(1);
    assert!(matches!(world.next(), Some(Do::Look { .. })));
    world.handle(Input::Looked { found: Some((vec![], vec![])) });
    assert!(!world.mind.keeps_up(0), "the third waits for too long");
    world.answer(one, Outcome::Sent);
    world.handle(Input::Written { target: 0 });
    assert_eq!(world.sends_one().body, 3);
    assert_eq!(world.settles(), [(1, Fate::Sent)]);
    assert!(matches!(world.next(), Some(Do::Take { .. })));
    world.handle(Input::Taken { target: 0, taken: taken(vec![], true) });
    assert!(!world.mind.keeps_up(0));
    world.handle(Input::Taken { target: 0, taken: taken(vec![], false) });
    assert!(world.mind.keeps_up(0));
}

/// One of those that were under way together may be answered after the one by which the target asked for a pause.
#[test]
fn what_began_before_a_pause_does_not_end_it() {
    let mut world = World::new(vec![settings()]);
    world.commit(0, &[1, 2]);
    let (one, two) = (world.sends_one(), world.sends_one());
    let wait = Duration::from_secs(3_600);
    world.answer(one, Outcome::Later { reason: String::new(), wait, is_of_target: true });
    world.answer(two, Outcome::Sent);
    assert!(world.mind.is_in_trouble(0));
    world.settles();
    world.handle(Input::Written { target: 0 });
    assert!(world.next().is_none(), "nothing is taken that cannot be sent");
}

/// Until there is room again, which a message that leaves makes.
#[test]
fn nothing_is_taken_while_there_is_no_memory_for_it() {
    let mut world = World::new(vec![settings()]);
    world.commit(0, &[1]);
    let message = world.sends_one();
    world.handle(Input::Written { target: 0 });
    assert!(matches!(world.next(), Some(Do::Take { .. })));
    let taken = Some(Taken { messages: vec![], has_more: true, is_full: true });
    world.handle(Input::Taken { target: 0, taken });
    assert!(world.next().is_none());
    world.answer(message, Outcome::Sent);
    world.now += SETTLE_INTERVAL;
    assert_eq!(world.settles(), [(1, Fate::Sent)]);
    assert!(matches!(world.next(), Some(Do::Take { .. })));
}
