//! The worlds that a mind must do well in.

use std::time::{Duration, Instant};

use super::{Faults, Plan, Trouble, Type, World};

const ALWAYS: (f64, f64) = (0.0, f64::MAX);
/// Healthy types beside the others, and their events a second.
const HEALTHY: usize = 10;
const HEALTHY_RATE: f64 = 100.0;

fn seed() -> u64 {
    std::env::var("SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(1)
}

/// How much more is simulated than usual: `TEST_SIMULATION=5` for the long form.
fn scale() -> f64 {
    std::env::var("TEST_SIMULATION").map_or(1.0, |scale| scale.parse().expect("a number"))
}

fn healthy(rate: f64) -> Type {
    Type {
        backlog: 0,
        rate,
        statement: Duration::ZERO,
        trouble: Trouble::None,
        from_to: ALWAYS,
        poison: 0,
        killers: 0,
        stuck: 0,
        hanging: 0,
        has_few_rows: false,
        early: (0, Duration::ZERO),
    }
}

fn plan(types: Vec<Type>) -> Plan {
    Plan {
        seed: seed(),
        instances: 1,
        queues: 1,
        connections: 8,
        distance: Duration::ZERO,
        visibility: Duration::from_secs(30),
        retention: Duration::from_secs(3_600),
        types,
        faults: Faults::default(),
        backlog_age: Duration::ZERO,
        max_messages: 4_096,
    }
}

/// Healthy types beside broken ones for two minutes.
fn run_beside(what: &str, broken: Vec<Type>) {
    let began = Instant::now();
    let mut types = vec![healthy(HEALTHY_RATE); HEALTHY];
    types.extend(broken);
    let mut world = World::new(plan(types));
    world.produce_for(120.0);
    world.run(121.0, |_| false);
    let applied: usize = world.waits[..HEALTHY].iter().map(Vec::len).sum();
    let all = world.facts.iter().filter(|fact| fact.event_type < HEALTHY).count();
    let p99 = world.p99(0..HEALTHY);
    println!(
        "beside {what}: {applied} of {all} applied, p99 {p99:?}, parked {}, in {:?}",
        world.parked,
        began.elapsed()
    );
    assert_eq!(applied, all);
    assert!(p99 <= Duration::from_millis(200), "{p99:?}");
}

fn locked() -> Type {
    Type { trouble: Trouble::Locked, from_to: (10.0, f64::MAX), ..healthy(HEALTHY_RATE) }
}

#[test]
fn beside_one_locked_type() {
    run_beside("one locked type", vec![locked()]);
}

#[test]
fn beside_a_busy_locked_type() {
    run_beside("a busy locked type", vec![Type { rate: 5_000.0, ..locked() }]);
}

#[test]
fn beside_nine_locked_types() {
    run_beside("nine locked types", vec![locked(); 9]);
}

#[test]
fn beside_a_missing_table_with_a_backlog_in_front() {
    let missing = Type { backlog: 20_000, trouble: Trouble::Missing, ..healthy(HEALTHY_RATE) };
    run_beside("a missing table", vec![missing]);
}

#[test]
fn beside_a_slow_type() {
    let statement = Duration::from_millis(200);
    run_beside("a type of 0.2 s an event", vec![Type { statement, ..healthy(HEALTHY_RATE) }]);
}

/// Some or all events of a type come half a minute before what they need.
#[test]
fn events_that_come_too_early() {
    for one_in in [10, 2, 1] {
        let early = Type { early: (one_in, Duration::from_secs(30)), ..healthy(HEALTHY_RATE) };
        let mut world = World::new(plan(vec![early]));
        world.produce_for(120.0);
        world.run(600.0, World::is_done);
        println!(
            "one in {one_in} too early: {:.0} s, parked {}, waits {:?}",
            world.seconds(),
            world.parked,
            [50, 90, 99].map(|percent| world.percentile(percent, 0..1))
        );
        assert!(world.is_done());
    }
}

#[test]
fn beside_ten_slow_types() {
    let statement = Duration::from_millis(200);
    run_beside("ten types of 0.2 s", vec![Type { statement, ..healthy(HEALTHY_RATE) }; 10]);
}

#[test]
fn a_statement_of_many_seconds_works() {
    for connections in [1, 8] {
        let statement = Duration::from_secs(10);
        let mut plan = plan(vec![Type { statement, backlog: 20, ..healthy(0.0) }]);
        plan.connections = connections;
        let mut world = World::new(plan);
        world.run(600.0, World::is_done);
        println!("{connections} connections: 20 events of 10 s in {:.0} s", world.seconds());
        assert!(world.is_done());
    }
}

#[test]
fn events_that_meet_locked_rows() {
    for one_in in [1_000, 300] {
        let mut world = World::new(plan(vec![Type { stuck: one_in, ..healthy(HEALTHY_RATE) }]));
        world.produce_for(120.0);
        world.run(360.0, |_| false);
        let stuck = world.facts.iter().filter(|fact| fact.is_stuck).count();
        println!(
            "one in {one_in} meets a locked row: {} of {} applied, parked {}, waits {:?}",
            world.applied(),
            world.sent() - stuck,
            world.parked,
            [50, 90, 99].map(|percent| world.percentile(percent, 0..1))
        );
        assert_eq!(world.applied(), world.sent() - stuck);
    }
}

/// An applier waits for something without a time limit, and the queues drop the events before they bring them again.
#[test]
fn transactions_that_never_end_lose_nothing() {
    let mut plan = plan(vec![Type { backlog: 1_000, hanging: 400, ..healthy(0.0) }]);
    plan.backlog_age = plan.retention - Duration::from_secs(10);
    plan.faults.crash_interval = Some(Duration::from_secs(300));
    let mut world = World::new(plan);
    world.run(60.0, |_| false);
    println!("{} of 1,000 applied, parked {:?}", world.applied(), world.reasons);
    assert!(world.applied() < 1_000, "none hangs");
    assert_eq!(world.lost(), 0);
    world.run(1_000.0, World::is_done);
    assert!(world.is_done());
}

#[test]
fn with_one_connection() {
    let mut types = vec![healthy(HEALTHY_RATE); 10];
    types.push(Type { statement: Duration::from_millis(200), ..healthy(HEALTHY_RATE) });
    types.push(Type { backlog: 20_000, trouble: Trouble::Missing, ..healthy(HEALTHY_RATE) });
    let mut plan = plan(types);
    plan.connections = 1;
    let mut world = World::new(plan);
    world.produce_for(60.0);
    world.run(62.0, |_| false);
    let p99 = world.p99(0..10);
    let p50 = world.percentile(50, 0..10);
    println!("one connection: p50 {p50:?}, p99 {p99:?}, parked {}", world.parked);
    assert!(p99 <= Duration::from_millis(1_500), "{p99:?}");
}

/// Its transactions take turns, which is quick enough.
#[test]
fn with_events_of_the_same_few_rows() {
    let few = Type { backlog: 200_000, has_few_rows: true, ..healthy(0.0) };
    let mut world = World::new(plan(vec![few]));
    world.run(100.0, World::is_done);
    println!("200,000 events of few rows: {:.0} s, parked {:?}", world.seconds(), world.reasons);
    assert!(world.is_done());
    assert!(world.seconds() < 20.0);
}

/// Four round trips a transaction, so a batch is worth more.
#[test]
fn with_a_database_far_away() {
    let mut plan = plan(vec![Type { backlog: 100_000, ..healthy(0.0) }; 2]);
    plan.distance = Duration::from_millis(50);
    let mut world = World::new(plan);
    world.run(100.0, World::is_done);
    println!("50 ms away: 200,000 events in {:.0} s, parked {}", world.seconds(), world.parked);
    assert!(world.is_done());
    assert_eq!(world.parked, 0);
}

#[test]
fn with_a_small_memory() {
    for max_messages in [256, 32, 4] {
        let mut plan = plan(vec![Type { backlog: 600, ..healthy(0.0) }; 5]);
        plan.max_messages = max_messages;
        let mut world = World::new(plan);
        world.run(100.0, World::is_done);
        println!(
            "{max_messages} places: {:.0} s, {} receives of {}",
            world.seconds(),
            world.receives,
            world.sent()
        );
        assert!(world.is_done());
    }
}

#[test]
fn a_slow_type_alone() {
    let statement = Duration::from_millis(200);
    let mut world = World::new(plan(vec![Type { statement, backlog: 20_000, ..healthy(0.0) }]));
    world.run(300.0, World::is_done);
    let part = world.applied() as f64 / world.seconds() / 40.0;
    let again = world.receives - world.facts.iter().filter(|fact| fact.deliveries > 0).count();
    println!(
        "0.2 s an event: rate {part:.3} of the greatest, {again} redeliveries of {}",
        world.receives
    );
    assert!(part >= 0.9, "{part}");
    assert!(again * 100 <= world.receives, "{again} redeliveries");
}

/// Events a second at the begin of a backlog that lasts for longer.
fn throughput(types: usize, instances: usize) -> f64 {
    let seconds = 2.0 * scale();
    let backlog = (seconds * 100_000.0) as usize / types;
    let mut plan = plan(vec![Type { backlog, ..healthy(0.0) }; types]);
    plan.instances = instances;
    let mut world = World::new(plan);
    world.run(seconds, |_| false);
    assert!(!world.is_done());
    assert_eq!(world.parked, 0);
    let rate = world.applied() as f64 / seconds;
    println!(
        "{types} types, {instances} instances: {rate:.0} events/s, {} events a transaction, \
         {} ns of a mind for an event",
        world.applied() / world.transactions,
        world.thinking.as_nanos() / world.applied() as u128
    );
    rate
}

#[test]
fn fifty_types_are_nearly_as_fast_as_one() {
    let part = throughput(50, 1) / throughput(1, 1);
    println!("50 types : 1 type = {part:.2}");
    assert!(part >= 0.8, "{part}");
}

/// A table was missing for half a minute, so all events are parked.
#[test]
fn parked_events_are_applied_at_half_the_speed_of_a_queue_or_better() {
    let trouble = Trouble::Missing;
    let missing = Type { backlog: 400_000, trouble, from_to: (0.0, 30.0), ..healthy(0.0) };
    let mut world = World::new(plan(vec![missing]));
    world.run(300.0, |world| world.applied() > 0);
    let (applied, began_at) = (world.applied(), world.seconds());
    println!("first effect after {began_at:.0} s, parked {:?}", world.reasons);
    world.run(2.0, |_| false);
    let rate = (world.applied() - applied) as f64 / (world.seconds() - began_at);
    let part = rate / throughput(1, 1);
    println!("parked events: {rate:.0} a second, {part:.2} of a queue's");
    assert!(part >= 0.5, "{part}");
}

#[test]
fn four_instances_are_nearly_as_fast_as_one() {
    let part = throughput(1, 4) / throughput(1, 1);
    println!("4 instances : 1 instance = {part:.2}");
    assert!(part >= 0.8, "{part}");
}

/// At nine tenths of what one type can do.
#[test]
fn a_busy_type_is_quick() {
    let mut world = World::new(plan(vec![healthy(33_000.0)]));
    let seconds = 5.0 * scale();
    world.produce_for(seconds);
    world.run(seconds + 1.0, |_| false);
    let p99 = world.p99(0..1);
    println!("33,000 events/s: {} of {} applied, p99 {p99:?}", world.applied(), world.sent());
    assert!(p99 <= Duration::from_millis(50));
}

#[test]
fn a_plain_backlog_is_never_parked() {
    let began = Instant::now();
    let backlog = (20_000.0 * scale()) as usize;
    let mut world = World::new(plan(vec![Type { backlog, ..healthy(0.0) }; 10]));
    world.run(3_000.0, World::is_done);
    println!(
        "{} events: {:.0} s, parked {}, {} in memory at most, in {:?}",
        world.sent(),
        world.seconds(),
        world.parked,
        world.most_in_memory,
        began.elapsed()
    );
    assert!(world.is_done());
    assert_eq!(world.parked, 0);
}

/// The service was away for so long that the queue drops everything in a minute.
#[test]
fn what_a_queue_is_about_to_drop_is_saved() {
    let backlog = 20_000;
    let slow = Duration::from_millis(200);
    let types = vec![
        Type { backlog, ..healthy(100.0) },
        Type { backlog, ..locked() },
        Type { backlog, trouble: Trouble::Missing, ..healthy(100.0) },
        Type { backlog, statement: slow, ..healthy(10.0) },
    ];
    let mut plan = plan(types);
    plan.backlog_age = plan.retention - 2 * plan.visibility;
    let mut world = World::new(plan);
    world.run(90.0, |_| false);
    println!("{} of {} lost, parked {:?}", world.lost(), world.sent(), world.reasons);
    assert_eq!(world.lost(), 0);
}

#[test]
fn events_with_faults() {
    let began = Instant::now();
    // A million in the long form.
    let rate = 40.0 * scale();
    let mut types = vec![Type { poison: 2_000, ..healthy(rate) }; 15];
    types.push(Type { killers: 10_000, ..healthy(rate) });
    types.push(Type { from_to: (60.0, 200.0), ..locked() });
    types.push(Type { trouble: Trouble::Missing, from_to: (20.0, 250.0), ..healthy(rate) });
    let statement = Duration::from_millis(20);
    types.push(Type { statement, ..healthy(100.0) });
    let mut plan = plan(types);
    plan.instances = 3;
    plan.queues = 2;
    plan.retention = Duration::from_secs(300);
    plan.faults = Faults {
        lost_delete: 50,
        lost_commit_answer: 100,
        failed_poll: 200,
        delivered_twice: 100,
        crash_interval: Some(Duration::from_secs(20)),
        down: (100.0, 130.0),
    };
    let mut world = World::new(plan);
    world.produce_for(280.0);
    world.run(300.0, |_| false);
    world.plan.faults.crash_interval = None;
    world.run(3_000.0, World::is_done);
    println!(
        "{} events with faults: {} applied, {} for a person ({} of them innocent), {:.0} s, {} receives, parked {:?}, in {:?}, \
         of which minds {:?}",
        world.sent(),
        world.applied(),
        world.database.for_persons().count(),
        world.innocents(),
        world.seconds(),
        world.receives,
        world.reasons,
        began.elapsed(),
        world.thinking
    );
    assert!(world.innocents() <= 10);
    assert!(world.longest_standstill <= 5, "{} s", world.longest_standstill);
    assert!(world.is_done());
}
