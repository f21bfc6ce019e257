//! Workloads and faults under which the scheduler must stay correct, fair and fast.

use std::time::{Duration, Instant};

use super::model::TableFault::{Locked, Missing};
use super::model::{Faults, Plan, Workload};
use super::world::World;

const ALWAYS: (f64, f64) = (0.0, f64::MAX);
/// Number of healthy types that run alongside the faulty ones.
const HEALTHY: usize = 10;
const HEALTHY_RATE: f64 = 100.0;

fn seed() -> u64 {
    std::env::var("SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(1)
}

/// The workload multiplier. Set `TEST_SIMULATION=5` for a long run.
fn scale() -> f64 {
    std::env::var("TEST_SIMULATION")
        .map_or(1.0, |scale| scale.parse().expect("TEST_SIMULATION must be a number"))
}

fn healthy(rate: f64) -> Workload {
    Workload { rate, fault_period: ALWAYS, ..Workload::default() }
}

pub fn queued(backlog: usize) -> Workload {
    Workload { backlog, ..healthy(0.0) }
}

pub fn plan(types: Vec<Workload>) -> Plan {
    Plan {
        seed: seed(),
        instances: 1,
        queues: 1,
        connections: 8,
        round_trip: Duration::ZERO,
        visibility: Duration::from_secs(30),
        retention: Duration::from_secs(3_600),
        types,
        faults: Faults::default(),
        backlog_age: Duration::ZERO,
        max_messages: 4_096,
    }
}

/// Checks that healthy types keep a low latency for two minutes alongside `broken` types.
fn assert_isolated_from(label: &str, broken: Vec<Workload>) {
    let began = Instant::now();
    let mut types = vec![healthy(HEALTHY_RATE); HEALTHY];
    types.extend(broken);
    let mut world = World::new(plan(types));
    world.produce_for(120.0);
    world.run(121.0, |_| false);
    let applied: usize = world.waits[..HEALTHY].iter().map(Vec::len).sum();
    let all = world.records.iter().filter(|record| record.event_type < HEALTHY).count();
    let p99 = world.p99(0..HEALTHY);
    println!(
        "beside {label}: {applied} of {all} applied, p99 {p99:?}, held {}, in {:?}",
        world.held,
        began.elapsed()
    );
    assert_eq!(applied, all);
    assert!(p99 <= Duration::from_millis(200), "{p99:?}");
}

fn locked() -> Workload {
    Workload { fault: Locked, fault_period: (10.0, f64::MAX), ..healthy(HEALTHY_RATE) }
}

#[test]
fn healthy_types_are_isolated_from_one_locked_type() {
    assert_isolated_from("one locked type", vec![locked()]);
}

#[test]
fn healthy_types_are_isolated_from_a_busy_locked_type() {
    assert_isolated_from("a busy locked type", vec![Workload { rate: 5_000.0, ..locked() }]);
}

#[test]
fn healthy_types_are_isolated_from_nine_locked_types() {
    assert_isolated_from("nine locked types", vec![locked(); 9]);
}

#[test]
fn healthy_types_are_isolated_from_a_missing_table_with_a_backlog_in_front() {
    let missing = Workload { backlog: 20_000, fault: Missing, ..healthy(HEALTHY_RATE) };
    assert_isolated_from("a missing table", vec![missing]);
}

#[test]
fn healthy_types_are_isolated_from_a_slow_type() {
    let statement = Duration::from_millis(200);
    assert_isolated_from(
        "a type of 0.2 s per event",
        vec![Workload { statement, ..healthy(HEALTHY_RATE) }],
    );
}

/// Some or all events arrive 30 seconds before the data they depend on.
#[test]
fn early_events_are_eventually_applied() {
    for one_in in [10, 2, 1] {
        let early = Workload { early: (one_in, Duration::from_secs(30)), ..healthy(HEALTHY_RATE) };
        let mut world = World::new(plan(vec![early]));
        world.produce_for(120.0);
        world.run(600.0, World::is_done);
        println!(
            "one in {one_in} too early: {:.0} s, held {}, waits {:?}",
            world.seconds(),
            world.held,
            [50, 90, 99].map(|percent| world.percentile(percent, 0..1))
        );
        assert!(world.is_done());
    }
}

#[test]
fn healthy_types_are_isolated_from_ten_slow_types() {
    let statement = Duration::from_millis(200);
    assert_isolated_from(
        "ten types of 0.2 s",
        vec![Workload { statement, ..healthy(HEALTHY_RATE) }; 10],
    );
}

#[test]
fn ten_second_statements_succeed() {
    for connections in [1, 8] {
        let statement = Duration::from_secs(10);
        let mut plan = plan(vec![Workload { statement, ..queued(20) }]);
        plan.connections = connections;
        let mut world = World::new(plan);
        world.run(600.0, World::is_done);
        println!("{connections} connections: 20 events of 10 s in {:.0} s", world.seconds());
        assert!(world.is_done());
    }
}

#[test]
fn locked_rows_do_not_block_other_events() {
    for one_in in [1_000, 300] {
        let mut world = World::new(plan(vec![Workload { stuck: one_in, ..healthy(HEALTHY_RATE) }]));
        world.produce_for(120.0);
        world.run(360.0, |_| false);
        let stuck = world.records.iter().filter(|record| record.is_stuck).count();
        println!(
            "one in {one_in} hits a locked row: {} of {} applied, held {}, waits {:?}",
            world.applied(),
            world.sent() - stuck,
            world.held,
            [50, 90, 99].map(|percent| world.percentile(percent, 0..1))
        );
        assert_eq!(world.applied(), world.sent() - stuck);
    }
}

/// An applier blocks forever, and the messages expire before they can be redelivered.
#[test]
fn transactions_that_never_end_lose_nothing() {
    let mut plan = plan(vec![Workload { hanging: 400, ..queued(1_000) }]);
    plan.backlog_age = plan.retention - Duration::from_secs(10);
    plan.faults.crash_interval = Some(Duration::from_secs(300));
    let mut world = World::new(plan);
    world.run(60.0, |_| false);
    println!("{} of 1,000 applied, held {:?}", world.applied(), world.reasons);
    assert!(world.applied() < 1_000, "no transaction hung");
    assert_eq!(world.lost(), 0);
    world.run(1_000.0, World::is_done);
    assert!(world.is_done());
}

#[test]
fn one_connection_is_shared_fairly() {
    let mut types = vec![healthy(HEALTHY_RATE); 10];
    types.push(Workload { statement: Duration::from_millis(200), ..healthy(HEALTHY_RATE) });
    types.push(Workload { backlog: 20_000, fault: Missing, ..healthy(HEALTHY_RATE) });
    let mut plan = plan(types);
    plan.connections = 1;
    let mut world = World::new(plan);
    world.produce_for(60.0);
    world.run(62.0, |_| false);
    let p99 = world.p99(0..10);
    let p50 = world.percentile(50, 0..10);
    println!("one connection: p50 {p50:?}, p99 {p99:?}, held {}", world.held);
    assert!(p99 <= Duration::from_millis(1_500), "{p99:?}");
}

/// Serial mode avoids the deadlocks and is still fast enough.
#[test]
fn hot_rows_do_not_stall_a_backlog() {
    let few = Workload { has_hot_rows: true, ..queued(200_000) };
    let mut world = World::new(plan(vec![few]));
    world.run(100.0, World::is_done);
    println!("200,000 events of few rows: {:.0} s, held {:?}", world.seconds(), world.reasons);
    assert!(world.is_done());
    assert!(world.seconds() < 20.0);
}

/// Each transaction takes four round trips, so large batches matter more.
#[test]
fn network_latency_causes_no_overflow() {
    let mut plan = plan(vec![queued(100_000); 2]);
    plan.round_trip = Duration::from_millis(50);
    let mut world = World::new(plan);
    world.run(100.0, World::is_done);
    println!("50 ms away: 200,000 events in {:.0} s, held {}", world.seconds(), world.held);
    assert!(world.is_done());
    assert_eq!(world.held, 0);
}

#[test]
fn small_memory_budgets_make_progress() {
    for max_messages in [256, 32, 4] {
        let mut plan = plan(vec![queued(600); 5]);
        plan.max_messages = max_messages;
        let mut world = World::new(plan);
        world.run(100.0, World::is_done);
        println!(
            "{max_messages} message slots: {:.0} s, {} receives of {}",
            world.seconds(),
            world.receives,
            world.sent()
        );
        assert!(world.is_done());
    }
}

#[test]
fn a_single_slow_type_uses_the_whole_pool() {
    let statement = Duration::from_millis(200);
    let mut world = World::new(plan(vec![Workload { statement, ..queued(20_000) }]));
    world.run(300.0, World::is_done);
    let ratio = world.applied() as f64 / world.seconds() / 40.0;
    let redeliveries =
        world.receives - world.records.iter().filter(|record| record.deliveries > 0).count();
    println!(
        "0.2 s per event: rate {ratio:.3} of the maximum, {redeliveries} redeliveries of {}",
        world.receives
    );
    assert!(ratio >= 0.9, "{ratio}");
    assert!(redeliveries * 100 <= world.receives, "{redeliveries} redeliveries");
}

/// Events applied per second during a backlog.
fn throughput(types: usize, instances: usize) -> f64 {
    let seconds = 2.0 * scale();
    let backlog = (seconds * 100_000.0) as usize / types;
    let mut plan = plan(vec![queued(backlog); types]);
    plan.instances = instances;
    let mut world = World::new(plan);
    world.run(seconds, |_| false);
    assert!(!world.is_done());
    assert_eq!(world.held, 0);
    let rate = world.applied() as f64 / seconds;
    println!(
        "{types} types, {instances} instances: {rate:.0} events/s, {} events per transaction, \
         {} ns of scheduler time per event",
        world.applied() / world.transactions,
        world.scheduler_time.as_nanos() / world.applied() as u128
    );
    rate
}

#[test]
fn fifty_types_are_nearly_as_fast_as_one() {
    let ratio = throughput(50, 1) / throughput(1, 1);
    println!("50 types : 1 type = {ratio:.2}");
    assert!(ratio >= 0.8, "{ratio}");
}

/// A table is missing for 30 seconds, so all events are held.
#[test]
fn held_events_are_applied_at_half_the_speed_of_a_queue_or_better() {
    let fault = Missing;
    let missing = Workload { fault, fault_period: (0.0, 30.0), ..queued(400_000) };
    let mut world = World::new(plan(vec![missing]));
    world.run(300.0, |world| world.applied() > 0);
    let (applied, started_at) = (world.applied(), world.seconds());
    println!("first effect after {started_at:.0} s, held {:?}", world.reasons);
    world.run(2.0, |_| false);
    let rate = (world.applied() - applied) as f64 / (world.seconds() - started_at);
    let ratio = rate / throughput(1, 1);
    println!("held events: {rate:.0} per second, {ratio:.2} of queue throughput");
    assert!(ratio >= 0.5, "{ratio}");
}

#[test]
fn four_instances_are_nearly_as_fast_as_one() {
    let ratio = throughput(1, 4) / throughput(1, 1);
    println!("4 instances : 1 instance = {ratio:.2}");
    assert!(ratio >= 0.8, "{ratio}");
}

/// Runs at 90% of the maximum throughput of one type.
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
fn a_plain_backlog_is_never_held() {
    let began = Instant::now();
    let backlog = (20_000.0 * scale()) as usize;
    let mut world = World::new(plan(vec![queued(backlog); 10]));
    world.run(3_000.0, World::is_done);
    println!(
        "{} events: {:.0} s, held {}, {} in memory at most, in {:?}",
        world.sent(),
        world.seconds(),
        world.held,
        world.peak_in_memory,
        began.elapsed()
    );
    assert!(world.is_done());
    assert_eq!(world.held, 0);
}

/// After a long downtime, the whole backlog is one minute from expiring.
#[test]
fn expiring_messages_are_stored_in_time() {
    let backlog = 20_000;
    let slow = Duration::from_millis(200);
    let types = vec![
        Workload { backlog, ..healthy(100.0) },
        Workload { backlog, ..locked() },
        Workload { backlog, fault: Missing, ..healthy(100.0) },
        Workload { backlog, statement: slow, ..healthy(10.0) },
    ];
    let mut plan = plan(types);
    plan.backlog_age = plan.retention - 2 * plan.visibility;
    let mut world = World::new(plan);
    world.run(90.0, |_| false);
    println!("{} of {} lost, held {:?}", world.lost(), world.sent(), world.reasons);
    assert_eq!(world.lost(), 0);
}

#[test]
fn combined_faults_lose_no_events() {
    let began = Instant::now();
    // One million events in a long run.
    let rate = 40.0 * scale();
    let mut types = vec![Workload { rejected: 2_000, ..healthy(rate) }; 15];
    types.push(Workload { crashing: 10_000, ..healthy(rate) });
    types.push(Workload { fault_period: (60.0, 200.0), ..locked() });
    types.push(Workload { fault: Missing, fault_period: (20.0, 250.0), ..healthy(rate) });
    let statement = Duration::from_millis(20);
    types.push(Workload { statement, ..healthy(100.0) });
    let mut plan = plan(types);
    plan.instances = 3;
    plan.queues = 2;
    plan.retention = Duration::from_secs(300);
    plan.faults = Faults {
        lost_delete: 50,
        lost_commit_response: 100,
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
        "{} events with faults: {} applied, {} dead letters ({} healthy), {:.0} s, {} receives, \
         held {:?}, real time {:?}, scheduler time {:?}",
        world.sent(),
        world.applied(),
        world.database.dead_letters().count(),
        world.healthy_dead_letters(),
        world.seconds(),
        world.receives,
        world.reasons,
        began.elapsed(),
        world.scheduler_time
    );
    assert!(world.healthy_dead_letters() <= 10);
    assert!(world.longest_stall <= 5, "{} s", world.longest_stall);
    assert!(world.is_done());
}
