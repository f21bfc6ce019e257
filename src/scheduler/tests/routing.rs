//! Shards and ordering keys.

use super::*;
use crate::event::{Position, Rank};

const QUICK: Duration = Duration::from_millis(1);

fn warm_rig() -> TestRig {
    let mut rig = TestRig::new(Settings { event_types: 2, ..Settings::default() });
    rig.warm_up(QUICK);
    rig
}

fn keyed(rig: &TestRig, id: u32, key: &str, rank: Option<i64>) -> Message<u32> {
    let position = Some(Position { key: key.into(), rank: rank.map(Rank::of_integer) });
    Message { position, ..rig.message(id) }
}

fn batches(rig: &TestRig) -> Vec<Vec<u32>> {
    rig.running.iter().map(|(_, batch)| batch.iter().map(|it| it.body).collect()).collect()
}

#[test]
fn a_shard_has_one_transaction_in_flight() {
    let (mut rig, same_shard) = (warm_rig(), 1 << 16);
    rig.receive_ids(1..2);
    rig.receive(vec![rig.message(same_shard), rig.message(2), rig.message(3)]);
    rig.wait(SECOND / 2);
    assert_eq!(batches(&rig), [vec![1], vec![2, 3]]);
    assert_eq!((rig.status().busy_shards, rig.status().waiting_for_shard), (3, 1));
    rig.end(QUICK, Verdict::Applied);
    assert_eq!(batches(&rig), [vec![2, 3], vec![same_shard]]);
}

#[test]
fn a_key_keeps_its_order_across_types() {
    let mut rig = warm_rig();
    let mut messages: Vec<_> = (1..=4).map(|id| keyed(&rig, id, "a", None)).collect();
    messages[2].event_type = EventType::Known(1);
    rig.receive(messages);
    for expected in [vec![1, 2], vec![3], vec![4]] {
        assert_eq!(batches(&rig), [expected]);
        rig.end(QUICK, Verdict::Applied);
    }
    assert_eq!(rig.woken, ["a"; 3]);
    assert_eq!(rig.status().ordering_keys, 0);
}

#[test]
fn order_by_sorts_waiting_events_but_not_past_an_unranked_one() {
    let mut rig = warm_rig();
    let ranks = [Some(9), Some(8), None, Some(2), Some(1), Some(1)];
    rig.receive((1..).zip(ranks).map(|(id, rank)| keyed(&rig, id, "a", rank)).collect());
    assert_eq!(batches(&rig), [[2, 1, 3, 5, 6, 4]]);
}

#[test]
fn a_split_batch_keeps_the_order_of_its_keys() {
    let mut rig = warm_rig();
    rig.receive((0..16).map(|id| keyed(&rig, id, "a", None)).collect());
    rig.end(QUICK, Verdict::Transient);
    while !rig.running.is_empty() {
        assert_eq!(rig.running.len(), 1);
        rig.end(QUICK, Verdict::Applied);
    }
    assert_eq!(rig.deleted, Vec::from_iter(0..16));
}

#[test]
fn failed_guards_are_reported_without_suspending_the_type() {
    let mut rig = warm_rig();
    rig.summary = Some(HeldSummary { held: vec![0], ..HeldSummary::default() });
    for id in 0..60 {
        rig.receive(vec![keyed(&rig, id, &id.to_string(), None)]);
        rig.end(QUICK, Verdict::Failed);
    }
    assert!(!rig.status().types[0].is_blocked);
    rig.wait(61 * SECOND);
    assert_eq!(rig.held, Vec::from_iter((0..60).map(|id| (id, HoldReason::Failing))));
    assert!(rig.status().types[0].is_blocked && !rig.status().types[0].is_suspended);
    rig.receive(vec![keyed(&rig, 60, "b", None)]);
    rig.end(QUICK, Verdict::Applied);
    assert!(!rig.status().types[0].is_blocked);
}

#[test]
fn a_drain_holds_the_events_that_wait_in_a_lane() {
    let mut rig = warm_rig();
    (1..=3).for_each(|id| rig.receive(vec![keyed(&rig, id, "a", None)]));
    rig.send(Input::Drain { until: rig.now });
    rig.end(QUICK, Verdict::Applied);
    rig.wait(SECOND / 2);
    assert_eq!(rig.held, [(2, HoldReason::Drained), (3, HoldReason::Drained)]);
}
