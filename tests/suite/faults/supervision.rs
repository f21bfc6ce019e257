//! The service keeps working when actors stop, fail, panic or hang.

use std::sync::Mutex;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use diesel::RunQueryDsl;

use crate::common::{
    DEADLINE, Database, Kind, POINTS_APPLIER, Recorder, TestService, block_on, client, config_text,
    emulator, eventually, left_in, parse_config, points, send_all, until_settled,
};
use hapax::emulator::Emulator;
use hapax::internals::actors::{ActorState, ActorStatus, InjectedFault, SupervisorHandle};
use hapax::{Applier, Error, Event, RunningService, Tx};

const ACTORS: [&str; 4] = ["receiver/orders", "router", "applier/points.awarded", "acker/orders"];

/// A restart limit that no test reaches.
const UNLIMITED: usize = 1_000;

struct Fixture {
    database: Database,
    emulator: Emulator,
    recorder: Recorder,
    running: RunningService,
    supervisor: SupervisorHandle,
}

async fn start(max_restarts: usize, frozen_after: Duration) -> Fixture {
    let database = Database::new(Kind::Sqlite).with_accounts(1);
    let emulator = emulator(&["orders:visibility_timeout=2"]);
    let mut config = parse_config(&config_text(&database, &emulator.endpoint(), POINTS_APPLIER));
    config.supervision.frozen_after = frozen_after;
    config.supervision.max_restarts = max_restarts;
    if max_restarts == UNLIMITED {
        // A tiny window makes every exit count as the first, so the backoff does not grow.
        config.supervision.restart_window = Duration::from_millis(1);
    }
    config.drain_timeout = Duration::from_secs(1);
    let recorder = Recorder::default();
    let service = TestService::new(config).observe(recorder.observer());
    let running = service.start().await.unwrap();
    let supervisor = running.board();
    let runs = |actor: &&str| supervisor.statuses().iter().any(|status| status.name == **actor);
    eventually("the actors run", || ACTORS.iter().all(runs)).await;
    eventually("the first scan of held messages ends", || recorder.count("held counted") > 0).await;
    Fixture { database, emulator, recorder, running, supervisor }
}

fn restarts(supervisor: &SupervisorHandle, actor: &str) -> (u64, String) {
    let status = supervisor.statuses().into_iter().find(|status| status.name == actor).unwrap();
    (status.restarts, status.last_ending.unwrap_or_default())
}

fn total_restarts(supervisor: &SupervisorHandle) -> u64 {
    supervisor.statuses().iter().map(|status| status.restarts).sum()
}

/// Injects the fault into each actor in turn and checks that all events are applied once.
fn every_actor_survives(fault: InjectedFault, exit_reason: &str) {
    block_on(async {
        let fixture = start(UNLIMITED, Duration::from_secs(1)).await;
        let client = client(&fixture.emulator.endpoint());
        let mut sent = 0;
        for actor in ACTORS {
            let before = total_restarts(&fixture.supervisor);
            fixture.supervisor.inject_fault(actor, fault);
            eventually(&format!("the fault in {actor} causes a restart"), || {
                total_restarts(&fixture.supervisor) > before
            })
            .await;
            let bodies: Vec<String> =
                (sent..sent + 40).map(|n| points(&format!("evt-{n}"), 1, 1)).collect();
            sent += 40;
            send_all(&client, "orders", &bodies).await;
            client.send_message("orders", &format!("malformed: {actor}"), 0).await.unwrap();
            eventually(&format!("the queue is empty after the fault in {actor}"), || {
                left_in(&fixture.emulator, "orders") == 0
            })
            .await;
            let states = fixture.supervisor.statuses();
            let mut exit_reasons = states.iter().filter_map(|status| status.last_ending.as_ref());
            assert!(exit_reasons.any(|last| last.starts_with(exit_reason)), "{actor}: {states:?}");
            let is_running = |status: &ActorStatus| status.state == ActorState::Running;
            let all_run = || fixture.supervisor.statuses().iter().all(is_running);
            eventually(&format!("all actors run after the fault in {actor}"), all_run).await;
        }
        until_settled(&fixture.emulator, "orders", &fixture.database).await;
        fixture.running.drain().await;
        assert_eq!((fixture.database.balance(1), fixture.database.processed()), (sent, sent));
        assert_eq!(fixture.database.held().len(), ACTORS.len());
        assert_eq!(fixture.recorder.count("applied"), sent as usize);
    });
}

#[test]
fn an_actor_that_stops_is_restarted() {
    every_actor_survives(InjectedFault::Stop, "stopped");
}

#[test]
fn an_actor_that_fails_is_restarted() {
    every_actor_survives(InjectedFault::Fail, "failed: injected fault");
}

#[test]
fn an_actor_that_panics_is_restarted() {
    every_actor_survives(InjectedFault::Panic, "panicked: injected fault");
}

#[test]
fn an_actor_that_hangs_is_restarted() {
    every_actor_survives(InjectedFault::Hang, "frozen");
}

#[test]
fn an_actor_that_blocks_its_thread_is_restarted_on_a_new_thread() {
    every_actor_survives(InjectedFault::Block, "frozen");
}

#[test]
fn in_flight_events_survive_actor_restarts() {
    block_on(async {
        let fixture = start(UNLIMITED, Duration::from_secs(1)).await;
        let client = client(&fixture.emulator.endpoint());
        let mut sent = 0;
        for actor in ACTORS.iter().cycle().take(2 * ACTORS.len()) {
            let before = restarts(&fixture.supervisor, actor).0;
            fixture.supervisor.inject_fault(actor, InjectedFault::Panic);
            let start = Instant::now();
            while restarts(&fixture.supervisor, actor).0 == before {
                assert!(start.elapsed() < DEADLINE, "{actor} is not restarted");
                if left_in(&fixture.emulator, "orders") > 200 {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                    continue;
                }
                let bodies: Vec<String> =
                    (sent..sent + 16).map(|n| points(&format!("evt-{n}"), 1, 1)).collect();
                sent += 16;
                send_all(&client, "orders", &bodies).await;
            }
        }
        until_settled(&fixture.emulator, "orders", &fixture.database).await;
        fixture.running.drain().await;
        assert_eq!((fixture.database.balance(1), fixture.database.processed()), (sent, sent));
    });
}

#[test]
fn received_messages_survive_actor_restarts_after_the_queue_drops_them() {
    block_on(async {
        const EVENTS: i64 = 40;
        let fixture = start(UNLIMITED, Duration::from_secs(1)).await;
        let store = fixture.database.store();
        let (unlock, wait) = std::sync::mpsc::channel::<()>();
        let (entered, locked) = std::sync::mpsc::channel();
        let lock = std::thread::spawn(move || {
            store.transact_here(|tx| {
                diesel::sql_query("UPDATE account SET balance = balance").execute(tx)?;
                entered.send(()).unwrap();
                _ = wait.recv();
                Ok(())
            })
        });
        locked.recv().unwrap();
        let bodies: Vec<String> = (0..EVENTS).map(|n| points(&format!("evt-{n}"), 1, 1)).collect();
        send_all(&client(&fixture.emulator.endpoint()), "orders", &bodies).await;
        let received = || {
            let entries = fixture.recorder.entries();
            let polled = entries.iter().filter_map(|entry| entry.strip_prefix("polled "));
            polled.map(|count| count.parse::<i64>().unwrap()).sum::<i64>()
        };
        eventually("all messages are received", || received() >= EVENTS).await;
        fixture.emulator.with_broker(|broker, now| {
            let attributes = *broker.queue("orders").unwrap().queue.attributes();
            broker.delete_queue("orders").unwrap();
            broker.create_queue(now, "orders", attributes).unwrap();
        });
        for actor in ACTORS {
            let before = total_restarts(&fixture.supervisor);
            fixture.supervisor.inject_fault(actor, InjectedFault::Panic);
            eventually("the actors are restarted", || total_restarts(&fixture.supervisor) > before)
                .await;
        }
        assert_eq!(fixture.recorder.count("applied"), 0, "the lock must block all events");
        drop(unlock);
        lock.join().unwrap().unwrap();
        eventually("all events are applied", || fixture.database.processed() == EVENTS).await;
        fixture.running.drain().await;
        assert_eq!(fixture.database.balance(1), EVENTS);
    });
}

/// Signals `entered`, then blocks until the sender of `gate` is dropped.
struct BlockingApplier {
    entered: Mutex<Sender<()>>,
    gate: Mutex<Receiver<()>>,
}

impl Applier for BlockingApplier {
    type Payload = serde_json::Value;

    fn apply(&self, _: &mut Tx, _: &Event<'_, Self::Payload>) -> Result<(), Error> {
        _ = self.entered.lock().unwrap().send(());
        _ = self.gate.lock().unwrap().recv();
        Ok(())
    }
}

/// Exiting would roll back the transaction, and the queue may already have expired the message.
async fn a_hung_event_is_held_at_shutdown(kind: Kind) {
    let (database, emulator) = (Database::new(kind), emulator(&["orders"]));
    let (entered, entered_rx) = channel();
    let (gate_tx, gate) = channel();
    let mut config = parse_config(&config_text(&database, &emulator.endpoint(), ""));
    config.drain_timeout = Duration::from_secs(8);
    let applier = BlockingApplier { entered: Mutex::new(entered), gate: Mutex::new(gate) };
    let service = TestService::new(config.clone()).applier("points.awarded", applier);
    let running = service.start().await.unwrap();
    send_all(&client(&emulator.endpoint()), "orders", &[points("evt-1", 1, 1)]).await;
    eventually("the applier is called", || entered_rx.try_recv().is_ok()).await;
    running.drain().await;
    assert_eq!((database.held(), left_in(&emulator, "orders")), (vec!["drained".to_owned()], 0));
    drop(gate_tx);
    eventually("the blocked transaction commits", || database.processed() == 1).await;
    let (entered, _) = channel();
    let (_, gate) = channel();
    let applier = BlockingApplier { entered: Mutex::new(entered), gate: Mutex::new(gate) };
    let running =
        TestService::new(config).applier("points.awarded", applier).start().await.unwrap();
    eventually("the held message is found to be a duplicate", || database.held().is_empty()).await;
    running.drain().await;
    assert_eq!(database.processed(), 1);
}

#[test]
fn a_hung_event_is_held_at_shutdown_on_postgres() {
    block_on(a_hung_event_is_held_at_shutdown(Kind::Postgres));
}

#[test]
fn a_hung_event_is_held_at_shutdown_on_mysql() {
    block_on(a_hung_event_is_held_at_shutdown(Kind::Mysql));
}

/// The hung thread holds the database file's lock until the process exits.
#[test]
fn an_applier_that_hangs_on_sqlite_ends_the_service() {
    block_on(async {
        let (database, emulator) =
            (Database::new(Kind::Sqlite), emulator(&["orders:visibility_timeout=2"]));
        let (entered, _entered_rx) = channel();
        let (_gate_tx, gate) = channel();
        let mut config = parse_config(&config_text(&database, &emulator.endpoint(), ""));
        config.drain_timeout = Duration::from_secs(1);
        let applier = BlockingApplier { entered: Mutex::new(entered), gate: Mutex::new(gate) };
        let service = TestService::new(config).applier("points.awarded", applier);
        let running = service.start().await.unwrap();
        send_all(&client(&emulator.endpoint()), "orders", &[points("evt-1", 1, 1)]).await;
        let error = running.ended().await.unwrap_err().to_string();
        assert!(error.contains("database connections are hung"), "{error}");
    });
}

#[test]
fn the_supervisor_stops_at_the_restart_limit() {
    block_on(async {
        // With a shorter timeout, a busy machine could cause an extra restart.
        let fixture = start(2, Duration::from_secs(10)).await;
        for round in 1..=3 {
            fixture.supervisor.inject_fault("router", InjectedFault::Panic);
            eventually("the router is restarted", || {
                let (restarts, _) = restarts(&fixture.supervisor, "router");
                let all_run =
                    fixture.supervisor.statuses().iter().all(|s| s.state == ActorState::Running);
                restarts == round && all_run
            })
            .await;
        }
        let given_up =
            tokio::time::timeout(Duration::from_secs(10), fixture.supervisor.escalated());
        let reason = given_up.await.unwrap();
        assert!(
            reason.starts_with(
                "actors exceeded the restart limit of 2 within 900s; last exit: router: panicked"
            ),
            "{reason}"
        );
        assert!(reason.contains("injected fault"), "{reason}");
    });
}
