//! Scenarios for ordering keys and for fairness between queues.

use std::collections::HashMap;
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;

use super::model::{Event, Faults, Plan, Workload};
use super::scenarios::{plan, queued};
use super::world::World;
use crate::event::{Position, Rank};
use crate::outcome::HoldReason;

/// Versions 1 to `versions` of each order, as (order, version).
fn versions(orders: i64, versions: i64) -> Vec<(i64, i64)> {
    (0..orders).flat_map(|order| (1..=versions).map(move |version| (order, version))).collect()
}

/// Sends the events `pause` seconds apart. Consecutive versions have different types if there are
/// several.
fn send(world: &mut World, events: &[(i64, i64)], pause: f64) {
    let numbers: HashMap<_, Event> = events.iter().copied().zip(0..).collect();
    for &(order, version) in events {
        world.run(pause, |_| false);
        let record = world.send_to(0, version as usize % world.plan.types.len());
        let rank = Some(Rank::of_integer(version));
        record.position = Some(Position { key: order.to_string().into(), rank });
        record.predecessor = numbers.get(&(order, version - 1)).copied();
    }
}

#[test]
fn events_that_arrive_in_order_are_never_held() {
    for (orders, each, types) in [(1, 5_000, 1), (500, 10, 1), (500, 10, 12)] {
        let mut world = World::new(plan(vec![queued(0); types]));
        send(&mut world, &versions(orders, each), 0.0);
        world.run(1.0, |_| false);
        assert_eq!((world.applied(), world.held), (5_000, 0), "{orders} orders, {types} types");
    }
}

#[test]
fn reversed_versions_are_applied_soon_after_the_first_arrives() {
    for (instances, types, pause) in
        [(1, 1, 0.0), (3, 1, 0.0), (1, 3, 0.1), (3, 3, 0.01), (3, 1, 0.1)]
    {
        let mut world = World::new(Plan { instances, ..plan(vec![queued(0); types]) });
        send(&mut world, &Vec::from_iter(versions(1, 100).into_iter().rev()), pause);
        world.run(2.0, |_| false);
        assert_eq!(world.applied(), 100, "{instances} instances, {types} types, {pause} s apart");
    }
}

#[test]
fn shuffled_orders_complete_despite_crashes() {
    let crash_interval = Some(Duration::from_secs(3));
    let faults = Faults {
        crash_interval,
        delivered_twice: 10,
        lost_commit_response: 200,
        down: (2.0, 3.0),
        ..Faults::default()
    };
    let mut world = World::new(Plan { instances: 3, faults, ..plan(vec![queued(0); 3]) });
    let mut events = versions(600, 10);
    events.shuffle(&mut SmallRng::seed_from_u64(world.plan.seed));
    send(&mut world, &events, 0.001);
    world.run(600.0, World::is_done);
    assert_eq!(world.applied(), events.len());
    assert!(!world.reasons.contains_key(&HoldReason::TypeClosed));
}

#[test]
fn a_live_queue_does_not_wait_for_a_bulk_queue() {
    for (millis, live_type) in [(5, 0), (50, 0), (50, 1)] {
        let slow = Workload { statement: Duration::from_millis(millis), ..queued(0) };
        let mut world = World::new(Plan { queues: 2, ..plan(vec![slow; 2]) });
        (0..40_000).for_each(|_| _ = world.send_to(0, 0));
        for event in 40_000..40_020 {
            world.send_to(1, live_type);
            world.run(1.0, |_| false);
            assert!(world.database.has_claim(event), "event {event} at {millis} ms per event");
        }
    }
}
